//! Reads a partition over both tiers.
//!
//! Invariant: an offset is out of range only if it is below the log start offset or after the log's end. A store that is slow, down or
//! wrong gives `Pending` or an error, and no record is skipped.

use std::task::{Poll, Waker};

use storage::log::{Fetched, LogError, LogPosition, TimestampedOffset};
use storage::planted::Bug;
use tiered_storage::{Batches, ReadRequest, RemoteError};

use crate::Isolation;
use crate::node::Node;
use crate::store::partition::Partition;

/// The result of a read across both tiers.
#[derive(Debug)]
pub enum TieredRead {
    /// The result of [`Partition::fetch_isolated`].
    Local(Option<Fetched>),
    /// Batches from the remote store. Includes the aborted transactions at any isolation level.
    Remote(Batches),
    /// A download is in progress and wakes the waker when it ends, unless too many downloads are queued.
    Pending,
}

/// Why a read failed.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The local read failed, or the offset is out of range.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The remote read failed. Clients should retry.
    #[error(transparent)]
    Remote(#[from] RemoteError),
}

impl Node {
    /// As [`Partition::fetch_isolated`], from the log start offset on. It never waits for the store.
    pub fn fetch_tiered(
        &self,
        partition: &Partition,
        mut from: i64,
        (limit, isolation): (LogPosition, Isolation),
        max_bytes: u64,
        waker: &Waker,
    ) -> Result<TieredRead, ReadError> {
        loop {
            let (start, first_local, pointer) = partition.tier_boundaries();
            let out_of_range = LogError::OutOfRange {
                offset: from,
                start,
                end: limit.offset,
            };
            if from < start {
                partition.reader().check_available()?;
                return Err(out_of_range.into());
            }
            if let Some(pointer) = pointer.filter(|_| from < first_local) {
                let request = ReadRequest {
                    offset: from,
                    limit: limit.offset,
                    max_bytes,
                };
                let read = match self.remote_reader() {
                    Ok(reader) => reader.poll_read(partition.id, &pointer, request, waker),
                    Err(error) => Poll::Ready(Err(error)),
                };
                let Poll::Ready(read) = read else {
                    return Ok(TieredRead::Pending);
                };
                self.record_remote_read(partition, &pointer, read.as_ref().err());
                match read {
                    Ok(Some(batches)) => return Ok(TieredRead::Remote(batches)),
                    // Compaction left no remote records from this offset on.
                    Ok(None) => from = first_local,
                    Err(_) if Bug::RemoteErrorAsOutOfRange.is_planted() => return Err(out_of_range.into()),
                    Err(error) => return Err(error.into()),
                }
            }
            match partition.fetch_isolated(from, (limit, isolation), max_bytes) {
                // Local retention has just removed the segment.
                Err(LogError::OutOfRange { .. }) if from < partition.reader().start_offset() => {}
                fetched => return Ok(TieredRead::Local(fetched?)),
            }
        }
    }

    /// The first record of the remote part whose timestamp is at least `timestamp`. Search the local log first, and use that result if
    /// this is `None`: in that order, a segment that moves in between is not missed.
    pub async fn remote_offset_for_timestamp(
        &self,
        partition: &Partition,
        timestamp: i64,
        limit: LogPosition,
        max_decompressed: usize,
    ) -> Result<Option<TimestampedOffset>, RemoteError> {
        let (start, first_local, Some(pointer)) = partition.tier_boundaries() else {
            return Ok(None);
        };
        let (log, offsets) = ((partition.id, &pointer), start..first_local.min(limit.offset));
        let found = self
            .remote_reader()?
            .offset_for_timestamp(log, offsets, timestamp, max_decompressed)
            .await;
        self.record_remote_read(partition, &pointer, found.as_ref().err());
        found
    }

    /// The first record with the largest timestamp in both tiers, given that of the local log.
    pub async fn max_timestamp_of_tiers(
        &self,
        partition: &Partition,
        local: Option<TimestampedOffset>,
        limit: LogPosition,
        max_decompressed: usize,
    ) -> Result<Option<TimestampedOffset>, RemoteError> {
        let (start, first_local, Some(pointer)) = partition.tier_boundaries() else {
            return Ok(local);
        };
        let (log, offsets) = ((partition.id, &pointer), start..first_local.min(limit.offset));
        let at_least = local.map_or(0, |it| it.timestamp.max(0));
        let found = self
            .remote_reader()?
            .max_timestamp(log, offsets, at_least, max_decompressed)
            .await;
        self.record_remote_read(partition, &pointer, found.as_ref().err());
        Ok(found?.or(local))
    }
}
