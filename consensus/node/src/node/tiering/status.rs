//! The status of tiered partitions and of the remote store. Never accesses the store or locks a replica.

use std::ops::Range;

use tiered_storage::{Bucket, ObjectId, Pointer, RemoteError};
use uuid::Uuid;

use super::{Tiering, not_configured};
use crate::node::Node;
use crate::store::partition::Partition;

/// A failed read is reported this long after the last attempt.
const READ_FAILURE_TTL_MS: u64 = 60_000;

/// A tiered partition on this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemoteStatus {
    /// The committed pointer; `None` until the first round has switched tiering on.
    pub pointer: Option<Pointer>,
    /// The first offset in either tier.
    pub log_start: i64,
    /// The first offset on the local disk.
    pub local_start: i64,
    /// Bytes on the local disk.
    pub local_bytes: u64,
    /// On the leader: about how many bytes are due for upload.
    pub lag_bytes: u64,
    /// On the leader: how long the oldest records have been due for upload.
    pub lag_ms: u64,
    /// On the leader: why its last attempt to upload, expire or delete failed.
    pub upload_error: Option<String>,
    /// Why remote reads on this node fail.
    pub read_error: Option<String>,
}

/// The remote store as this node sees it.
#[derive(Clone)]
pub struct StoreStatus {
    /// Provides the request counters.
    pub bucket: Bucket,
    /// Bytes that count against `weir.remote.cache.bytes`.
    pub cached_bytes: usize,
    /// On the controller: why the store cannot be used.
    pub error: Option<String>,
    /// On the controller: topic ids in the store that the metadata does not know. They are never deleted.
    pub unknown_topics: Vec<Uuid>,
}

/// A leader's upload backlog.
#[derive(Debug, Default)]
pub(super) struct UploadProgress {
    due_end: i64,
    /// The end offset of the oldest records that are due for upload, and when they became due.
    oldest: Option<(i64, u64)>,
    /// The last stable offset, and when it was first seen.
    stable: Option<(i64, u64)>,
    pub(super) error: Option<String>,
    /// The result of the divergence check: `None` before the first attempt, `Err` with the reason if the remote log
    /// differs from the local one.
    pub(super) comparison: Option<Result<(), String>>,
}

pub(super) struct ReadFailure {
    manifest: ObjectId,
    error: RemoteError,
    at_ms: u64,
}

impl UploadProgress {
    /// Returns how long the last stable offset has been unchanged.
    pub(super) fn record_stable_offset(&mut self, offset: i64, now_ms: u64) -> u64 {
        self.stable.take_if(|(noted, _)| *noted != offset);
        now_ms.saturating_sub(self.stable.get_or_insert((offset, now_ms)).1)
    }

    pub(super) fn record_due_offsets(&mut self, offsets: Range<i64>, now_ms: u64) {
        self.due_end = offsets.end;
        self.record_uploaded(offsets.start, now_ms);
    }

    pub(super) fn record_uploaded(&mut self, end: i64, now_ms: u64) {
        let oldest = self.oldest.filter(|(oldest_end, _)| *oldest_end > end);
        self.oldest = (self.due_end > end).then(|| oldest.unwrap_or((self.due_end, now_ms)));
    }
}

impl Node {
    /// `None` if the partition is not tiered.
    pub fn remote_status(&self, partition: &Partition) -> Option<RemoteStatus> {
        let (pointer, rules) = (partition.remote_pointer(), partition.remote_rules());
        if pointer.is_none() && !rules.is_enabled {
            return None;
        }
        let mut status = RemoteStatus {
            pointer,
            log_start: partition.log_start_offset(),
            local_start: partition.start_offset(),
            local_bytes: partition.reader().size(),
            lag_bytes: 0,
            lag_ms: 0,
            upload_error: None,
            read_error: None,
        };
        let Some(tiering) = self.tiering.get() else {
            status.upload_error = Some(not_configured().to_string());
            return Some(status);
        };
        let progress = tiering
            .leaderships
            .lock()
            .get(&partition.id)
            .map(|led| led.progress.clone());
        if let Some(progress) = progress.filter(|_| partition.leader_epoch().is_some()) {
            let progress = progress.lock();
            let from = pointer.map_or(0, |it| it.end()).max(status.local_start);
            status.lag_bytes = estimate_bytes(partition, from..progress.due_end);
            let since_ms = progress.oldest.map(|(_, since_ms)| since_ms);
            status.lag_ms = since_ms.map_or(0, |since_ms| tiering.runtime.monotonic_ms().saturating_sub(since_ms));
            status.upload_error = progress.error.clone();
        }
        // A reader with an old pointer may miss objects that were rightly deleted.
        let is_current = |it: &&ReadFailure| {
            !matches!(it.error, RemoteError::Missing(_))
                || pointer.is_some_and(|pointer| pointer.manifest == it.manifest)
        };
        let failures = tiering.read_failures.lock();
        status.read_error = failures
            .get(&partition.id)
            .filter(is_current)
            .map(|it| it.error.to_string());
        Some(status)
    }

    /// Whether a remote read of this partition failed recently, and no later read has cleared that failure.
    pub fn is_remote_read_failing(&self, partition: &Partition) -> bool {
        let tiering = self.tiering.get();
        tiering.is_some_and(|it| it.read_failures.lock().contains_key(&partition.id))
    }

    /// `None` if tiered storage is not configured.
    pub fn store_status(&self) -> Option<StoreStatus> {
        let tiering = self.tiering.get()?;
        let controller = tiering.controller.lock();
        Some(StoreStatus {
            bucket: tiering.bucket.clone(),
            cached_bytes: tiering.reader.get().map_or(0, tiered_storage::Reader::cached_bytes),
            error: controller.error.clone().or_else(|| controller.saving_error.clone()),
            unknown_topics: controller.purges.unknown.clone(),
        })
    }

    pub(super) fn record_remote_read(&self, partition: &Partition, pointer: &Pointer, error: Option<&RemoteError>) {
        let Some(tiering) = self.tiering.get() else { return };
        let mut failures = tiering.read_failures.lock();
        let Some(error) = error else {
            // A successful read of one object does not clear the loss of another.
            let is_lost = |it: &ReadFailure| matches!(it.error, RemoteError::Missing(_) | RemoteError::Corrupt { .. });
            if failures.get(&partition.id).is_some_and(|it| !is_lost(it)) {
                failures.remove(&partition.id);
            }
            return;
        };
        let failure = ReadFailure {
            manifest: pointer.manifest,
            error: error.clone(),
            at_ms: tiering.runtime.monotonic_ms(),
        };
        failures.insert(partition.id, failure);
        drop(failures);
        if let Some(repeated) = self.allow_log("a remote read", &"it failed") {
            tracing::warn!(%partition, %error, repeated, "cannot read from the remote store");
        }
    }
}

impl Tiering {
    pub(super) fn expire_read_failures(&self, now_ms: u64) {
        self.read_failures
            .lock()
            .retain(|_, it| now_ms < it.at_ms + READ_FAILURE_TTL_MS);
    }
}

/// Estimates the bytes of a range of the local log from the segments' sizes.
fn estimate_bytes(partition: &Partition, offsets: Range<i64>) -> u64 {
    let (segments, log_end) = (partition.reader().segments(), partition.reader().end_offset());
    let ends = segments.iter().skip(1).map(|it| it.base_offset()).chain([log_end]);
    let parts = segments.iter().zip(ends).map(|(segment, end)| {
        let start = segment.base_offset();
        let inside = (end.min(offsets.end) - start.max(offsets.start)).max(0);
        (i128::from(segment.size()) * i128::from(inside) / i128::from((end - start).max(1))) as u64
    });
    parts.sum()
}
