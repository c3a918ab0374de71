//! Holds back a batch while its leader syncs a pointer to the remote log.
//!
//! A replica takes no batch between a write to the journal and its sync. On a tiered partition that happens with each upload. Refusing
//! the batch would make producers back off, and would lose it with `acks=0`.

use std::time::{Duration, Instant};

use consensus::{Append, AppendError};
use node::Partition;

/// Far longer than a sync. After that the producer is told to retry.
const MAX_WAIT: Duration = Duration::from_secs(5);
const RECHECK: Duration = Duration::from_micros(200);

/// Whether [`AppendError::NotReady`] may be due to a pointer.
pub(super) fn applies(partition: &Partition) -> bool {
    partition.leader_epoch().is_some() && (partition.remote_rules().is_enabled || partition.remote_pointer().is_some())
}

/// Retries an append until the replica is ready. It blocks, so it is for the threads of the pool.
pub(super) fn when_synced(append: impl Fn() -> Result<Append, AppendError>) -> Result<Append, AppendError> {
    let deadline = Instant::now() + MAX_WAIT;
    loop {
        std::thread::sleep(RECHECK);
        match append() {
            Err(AppendError::NotReady) if Instant::now() < deadline => {}
            appended => return appended,
        }
    }
}
