//! Prepares the next fetch of a consumer that is behind, while it receives and processes this one.

use std::ops::RangeInclusive;
use std::sync::Arc;

use node::Partition;
use storage::log::Fetched;
use tokio::sync::Semaphore;

/// A smaller read costs less than the switch to another thread.
const BYTES: RangeInclusive<u64> = 256 << 10..=16 << 20;
/// How many consumers are read ahead for at a time. The others do without, so a hung disk blocks few threads.
pub(in crate::api) const MAX_READS_AHEAD: usize = 8;

/// What a consumer will probably ask of a partition next.
pub(super) struct NextFetch {
    partition: Arc<Partition>,
    offset: i64,
    max_bytes: u64,
}

impl NextFetch {
    /// `None` unless another full fetch of stored batches follows this one.
    pub(super) fn after(fetched: &Fetched, partition: &Arc<Partition>, max_bytes: u64) -> Option<Self> {
        let slice = &fetched.slice;
        let is_behind = BYTES.contains(&max_bytes)
            && fetched.available > slice.len + max_bytes
            && slice.position + slice.len < slice.file.buffered_from();
        fetched.next_offset().filter(|_| is_behind).map(|offset| NextFetch {
            partition: partition.clone(),
            offset,
            max_bytes,
        })
    }
}

/// Runs the fetches on a blocking thread, if there is a permit.
pub(super) fn start(fetches: Vec<NextFetch>, permits: &Arc<Semaphore>) {
    if !fetches.is_empty()
        && let Ok(permit) = permits.clone().try_acquire_owned()
    {
        tokio::task::spawn_blocking(move || {
            for fetch in fetches {
                fetch.partition.read_ahead(fetch.offset, fetch.max_bytes);
            }
            drop(permit);
        });
    }
}
