//! Reads file ranges into the page cache on a bounded pool, so that no connection's task waits for a device.
//!
//! Disk errors surface here, before `sendfile` has sent any byte of the range.

use std::io;
use std::ops::{Range, RangeInclusive};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use storage::disk::{DiskFile, read_into_cache};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use weir_metrics::{Limit, LimitCounters};
use weir_wire::Part;

/// A slower read releases its permit, so that a hung disk cannot block reads from other disks.
const PERMIT_TIMEOUT: Duration = Duration::from_secs(2);

/// After a range of at least this size, the consumer is probably behind, and asks for as much again. The maximum is what is read ahead.
const READ_AHEAD_BYTES: RangeInclusive<u64> = 256 << 10..=4 << 20;

pub(super) type PendingRead = Pin<Box<dyn Future<Output = io::Result<()>> + Send>>;

/// Limits the concurrent reads on tokio's blocking threads.
#[derive(Debug, Clone)]
pub struct FaultIn {
    permits: Arc<Semaphore>,
    /// Reads ahead leave this many permits to the reads that a response waits for.
    reserved: usize,
    counters: Arc<LimitCounters>,
}

impl FaultIn {
    /// At most `limit` reads at the same time.
    pub fn new(limit: usize, counters: Arc<LimitCounters>) -> Self {
        Self {
            counters,
            reserved: limit.div_ceil(2),
            permits: Arc::new(Semaphore::new(limit.clamp(1, Semaphore::MAX_PERMITS))),
        }
    }

    /// Starts to load what follows a part of a response, so that the disk works while the consumer does.
    pub(super) fn read_ahead(&self, part: &Part) {
        let Part::File { file, position, len } = part else {
            return;
        };
        if len < READ_AHEAD_BYTES.start() || self.permits.available_permits() <= self.reserved {
            return;
        }
        let (start, len) = (position + len, *len.min(READ_AHEAD_BYTES.end()));
        // A byte past the end of the file counts as resident.
        if matches!(file.is_resident(start + len - 1, 1), Ok(false))
            && let Ok(permit) = self.permits.clone().try_acquire_owned()
        {
            // The next fetch reports an error.
            tokio::spawn(read_with_permit(file.clone(), start..start + len, permit));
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
            read_with_permit(file, position..position + len, permit).await
        })
    }
}

async fn read_with_permit(file: Arc<dyn DiskFile>, range: Range<u64>, permit: OwnedSemaphorePermit) -> io::Result<()> {
    let mut reading = tokio::task::spawn_blocking(move || read_into_cache(&*file, range));
    let in_time = tokio::time::timeout(PERMIT_TIMEOUT, &mut reading).await;
    drop(permit);
    match in_time {
        Ok(read) => read,
        Err(_) => reading.await,
    }
    .map_err(io::Error::other)?
}
