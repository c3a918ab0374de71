//! Reads file ranges into the page cache on a bounded pool, so that no connection's task waits for a device.
//!
//! A device error is the read's errno here, before any byte of the range is promised to the socket by `sendfile`.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use storage::disk::{DiskFile, read_into_cache};
use tokio::sync::Semaphore;
use weir_metrics::{Limit, LimitCounters};

/// A read that takes longer no longer counts against the limit: a disk that hangs must not use up the reads of the others.
const COUNTED_FOR: Duration = Duration::from_secs(2);

/// A read under way.
pub(super) type Reading = Pin<Box<dyn Future<Output = io::Result<()>> + Send>>;

/// The pool: tokio's blocking threads, of which so many are used for this at the same time.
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

    /// Reads a range and throws it away: it is in the page cache then. `UnexpectedEof` where the file is shorter.
    pub(super) fn read(&self, file: Arc<dyn DiskFile>, position: u64, len: u64) -> Reading {
        let permits = self.permits.clone();
        if permits.available_permits() == 0 {
            self.counters.reached(Limit::MaxColdReads);
        }
        Box::pin(async move {
            let permit = permits.acquire_owned().await.map_err(io::Error::other)?;
            let mut reading = tokio::task::spawn_blocking(move || read_into_cache(&*file, position..position + len));
            let in_time = tokio::time::timeout(COUNTED_FOR, &mut reading).await;
            drop(permit);
            match in_time {
                Ok(read) => read,
                Err(_) => reading.await,
            }
            .map_err(io::Error::other)?
        })
    }
}
