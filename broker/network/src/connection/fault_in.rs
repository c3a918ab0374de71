//! Reads file ranges into the page cache on a bounded pool, so that no connection's task waits for a device.
//!
//! Disk errors surface here, before `sendfile` has sent any byte of the range.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use storage::disk::{DiskFile, read_into_cache};
use tokio::sync::Semaphore;
use weir_metrics::{Limit, LimitCounters};

/// A slower read releases its permit, so that a hung disk cannot block reads from other disks.
const PERMIT_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) type PendingRead = Pin<Box<dyn Future<Output = io::Result<()>> + Send>>;

/// Limits the concurrent reads on tokio's blocking threads.
#[derive(Debug, Clone)]
pub struct FaultIn {
    permits: Arc<Semaphore>,
    counters: Arc<LimitCounters>,
}

impl FaultIn {
    /// At most `limit` reads at the same time.
    pub fn new(limit: usize, counters: Arc<LimitCounters>) -> Self {
        Self {
            counters,
            permits: Arc::new(Semaphore::new(limit.clamp(1, Semaphore::MAX_PERMITS))),
        }
    }

    /// Reads a range into the page cache. Fails with `UnexpectedEof` if the file is too short.
    pub(super) fn read(&self, file: Arc<dyn DiskFile>, position: u64, len: u64) -> PendingRead {
        let permits = self.permits.clone();
        if permits.available_permits() == 0 {
            self.counters.reached(Limit::MaxColdReads);
        }
        Box::pin(async move {
            let permit = permits.acquire_owned().await.map_err(io::Error::other)?;
            let mut reading = tokio::task::spawn_blocking(move || read_into_cache(&*file, position..position + len));
            let in_time = tokio::time::timeout(PERMIT_TIMEOUT, &mut reading).await;
            drop(permit);
            match in_time {
                Ok(read) => read,
                Err(_) => reading.await,
            }
            .map_err(io::Error::other)?
        })
    }
}
