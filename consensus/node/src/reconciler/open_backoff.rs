//! Exponential backoff for reopening partitions that failed or could not be opened.

use std::collections::BTreeMap;

use consensus::ReplicaError;
use storage::journal::GroupId;
use uuid::Uuid;

use crate::metadata::fault::PartitionFault;

/// The delay before the second attempt. It doubles with each further failure.
const INITIAL_BACKOFF_MS: u64 = 1_000;
/// Caps the backoff at about 17 minutes.
const MAX_DOUBLINGS: u32 = 10;
/// Caps the backoff after I/O errors at 8 seconds.
const MAX_IO_ERROR_DOUBLINGS: u32 = 3;
/// The backoff starts over if a replica has not failed for this long after its last delay.
const RESET_AFTER_MS: u64 = 3_600_000;

/// The attempts to reopen partitions since the node started.
#[derive(Default)]
pub(crate) struct OpenBackoff {
    /// For each reopened replica: the attempt count and the earliest time of the next attempt.
    reopened: BTreeMap<GroupId, (u32, u64)>,
    /// Partitions that could not be opened.
    unopened: BTreeMap<GroupId, OpenFailure>,
    /// Replicas that were closed after a failure, and are not open again yet.
    reopening: BTreeMap<GroupId, PartitionFault>,
}

struct OpenFailure {
    fault: PartitionFault,
    attempts: u32,
    next_ms: u64,
}

impl OpenBackoff {
    /// Whether a failed replica may be reopened at `now_ms`. If so, doubles its backoff.
    pub(crate) fn try_reopen(&mut self, id: GroupId, failure: &ReplicaError, now_ms: u64) -> bool {
        let max_doublings = match failure {
            ReplicaError::Unavailable(_) => MAX_IO_ERROR_DOUBLINGS,
            _ => MAX_DOUBLINGS,
        };
        let (count, next_ms) = self.reopened.entry(id).or_default();
        if now_ms >= *next_ms + RESET_AFTER_MS {
            *count = 0;
        }
        let allowed = *next_ms <= now_ms;
        if allowed {
            *next_ms = now_ms + (INITIAL_BACKOFF_MS << max_doublings.min(*count));
            *count = (*count + 1).min(max_doublings);
            self.reopening.insert(id, failure.into());
        }
        allowed
    }

    /// Records that a replica is reopened without having failed, so that it is recovered as after a process kill.
    pub(crate) fn mark_reopened(&mut self, id: GroupId) {
        self.reopened.entry(id).or_default();
    }

    pub(crate) fn was_reopened(&self, id: GroupId) -> bool {
        self.reopened.contains_key(&id)
    }

    /// Records that a partition could not be opened. Returns whether the reason is new.
    pub(crate) fn record_failure(&mut self, id: GroupId, fault: PartitionFault, now_ms: u64) -> bool {
        let attempts = self.unopened.get(&id).map_or(0, |entry| entry.attempts);
        let failure = OpenFailure {
            fault: fault.clone(),
            attempts: (attempts + 1).min(MAX_IO_ERROR_DOUBLINGS),
            next_ms: now_ms + (INITIAL_BACKOFF_MS << attempts),
        };
        let entry = self.unopened.insert(id, failure);
        entry.is_none_or(|entry| entry.fault != fault)
    }

    /// Records that a partition was opened. Returns whether earlier attempts had failed.
    pub(crate) fn record_success(&mut self, id: GroupId) -> bool {
        self.reopening.remove(&id);
        self.unopened.remove(&id).is_some()
    }

    /// Whether a partition that could not be opened is to be tried again at `now_ms`, or was never tried.
    pub(crate) fn may_open(&self, id: GroupId, now_ms: u64) -> bool {
        self.unopened.get(&id).is_none_or(|entry| entry.next_ms <= now_ms)
    }

    /// The fault that keeps a partition closed. One that is only being replaced or removed has none.
    pub(crate) fn open_fault(&self, id: GroupId) -> Option<PartitionFault> {
        let unopened = self.unopened.get(&id).map(|entry| &entry.fault);
        unopened.or_else(|| self.reopening.get(&id)).cloned()
    }

    /// Whether some partition waits to be opened.
    pub(crate) fn has_unopened(&self) -> bool {
        !self.unopened.is_empty()
    }

    /// Forgets that the partitions of a deleted topic were reopened.
    pub(crate) fn forget_topic(&mut self, topic_id: Uuid) {
        self.reopened.retain(|id, _| id.topic_id != topic_id);
        self.reopening.retain(|id, _| id.topic_id != topic_id);
    }

    /// Drops the failures of partitions that no longer exist.
    pub(crate) fn retain(&mut self, exists: impl Fn(GroupId) -> bool) {
        self.unopened.retain(|&id, _| exists(id));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: GroupId = GroupId::new(Uuid::nil(), 0);

    #[test]
    fn reopen_backoff_doubles() {
        let (mut backoff, failure) = (OpenBackoff::default(), ReplicaError::Panicked("broken".to_owned()));
        for (now_ms, allowed) in [(0, true), (999, false), (1_000, true), (2_999, false), (3_000, true)] {
            assert_eq!(backoff.try_reopen(ID, &failure, now_ms), allowed, "{now_ms}");
        }
    }

    #[test]
    fn only_a_failed_replica_has_a_fault_while_it_is_reopened() {
        let (mut backoff, failure) = (OpenBackoff::default(), ReplicaError::Panicked("broken".to_owned()));
        assert!(backoff.try_reopen(ID, &failure, 0));
        assert_eq!(backoff.open_fault(ID), Some((&failure).into()));
        backoff.record_success(ID);
        backoff.mark_reopened(ID);
        assert_eq!(backoff.open_fault(ID), None);
    }

    #[test]
    fn backoff_resets_after_an_hour_without_failures() {
        let (mut backoff, failure) = (OpenBackoff::default(), ReplicaError::Panicked("broken".to_owned()));
        for now_ms in [0, 1_000, 3_000, 2 * RESET_AFTER_MS, 2 * RESET_AFTER_MS + 1_000] {
            assert!(backoff.try_reopen(ID, &failure, now_ms), "{now_ms}");
        }
    }

    #[test]
    fn backoff_after_io_errors_is_capped_at_eight_seconds() {
        let (mut backoff, failure) = (OpenBackoff::default(), ReplicaError::Unavailable("full".to_owned()));
        assert!((0..1_000).all(|attempt| backoff.try_reopen(ID, &failure, attempt * 8_000)));
    }
}
