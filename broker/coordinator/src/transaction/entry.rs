//! One transactional id in a shard: its stored state, the operation in flight, and the queued requests.

use std::collections::VecDeque;

use storage::planted::Bug;

use super::TransactionConfig;
use super::decide::TransactionRequest;
use super::state::{Partitions, Status, Transaction};
use crate::machine::{Now, Token};

/// Approximate memory per transactional id, excluding its name and partitions.
const ENTRY_BYTES: usize = 400;
/// Approximate memory per partition, excluding the topic name.
const PARTITION_BYTES: usize = 48;

/// After this many failed attempts to write markers, new requests are rejected instead of queued.
const STUCK_AFTER_TRIES: u32 = 3;

#[derive(Debug, Default)]
pub(super) struct Entry {
    /// The committed state, except that it may be Complete while the log still has Prepare.
    pub(super) stored: Option<Transaction>,
    pub(super) in_flight: Option<InFlight>,
    pub(super) waiting: VecDeque<QueuedRequest>,
    /// Monotonic time of the next automatic action: aborting an open transaction, sending markers, or expiring the id.
    pub(super) due_ms: u64,
    /// In a Prepare state, the partitions that may still lack their marker.
    pub(super) pending_markers: Partitions,
    /// Number of failed automatic actions in the current state.
    pub(super) tries: u32,
    /// A producer id allocated for this entry and not used yet.
    pub(super) new_id: Option<i64>,
    /// The deadline currently registered in the shard's timers.
    pub(super) timer_ms: Option<u64>,
    /// The size currently included in the shard's memory usage.
    pub(super) bytes: usize,
}

/// The operation in flight for a transactional id.
#[derive(Debug)]
pub(super) enum InFlight {
    /// A record is being appended; `next` is `None` for a tombstone.
    Writing {
        next: Option<Box<Transaction>>,
        token: Option<Token>,
    },
    WritingMarkers,
    AllocatingProducerId,
}

#[derive(Debug)]
pub(super) struct QueuedRequest {
    pub(super) token: Token,
    pub(super) request: TransactionRequest,
    /// When the request times out, on the monotonic clock.
    pub(super) deadline_ms: u64,
}

impl Entry {
    pub(super) fn status(&self) -> Option<Status> {
        self.stored.as_ref().map(|stored| stored.status)
    }

    /// Applies a new state, and resets the deadline unless the transaction stays open.
    pub(super) fn set_state(&mut self, next: Option<Transaction>, config: &TransactionConfig, now: Now) {
        let was_open = self.status() == Some(Status::Ongoing);
        self.stored = next;
        if !(was_open && self.status() == Some(Status::Ongoing)) {
            self.reset_deadline(config, now, |_, full_ms, _| full_ms);
        }
    }

    /// Sets the deadline after a load, subtracting the wall-clock time since the state was written. Later clock changes
    /// have no effect.
    pub(super) fn restore_deadline(&mut self, config: &TransactionConfig, now: Now, is_time_agreed: bool) {
        self.reset_deadline(config, now, |since_ms, full_ms, grace_ms| {
            if !is_time_agreed {
                return full_ms;
            }
            let elapsed_ms = u64::try_from(now.wall_ms.saturating_sub(since_ms)).unwrap_or(0);
            full_ms.saturating_sub(elapsed_ms).max(grace_ms.min(full_ms))
        });
        if Bug::MarkersNotResumed.is_planted() {
            self.pending_markers.clear();
        }
        if self.status() == Some(Status::Ongoing) && Bug::LoadedNeverTimesOut.is_planted() {
            self.due_ms = u64::MAX;
        }
    }

    /// Sets the deadline of a new state. `remaining` computes the time left from the timeout's wall-clock start, its
    /// full length, and the grace period after a load.
    fn reset_deadline(&mut self, config: &TransactionConfig, now: Now, remaining: impl FnOnce(i64, u64, u64) -> u64) {
        let Some(stored) = &self.stored else { return };
        self.tries = 0;
        let left_ms = match stored.status {
            Status::Ongoing => {
                let timeout_ms = u64::try_from(stored.timeout_ms).unwrap_or(0);
                remaining(stored.started_ms, timeout_ms, config.grace_ms)
            }
            Status::PrepareCommit | Status::PrepareAbort => {
                self.pending_markers = stored.partitions.clone();
                0
            }
            _ => remaining(stored.updated_ms, config.id_expiration_ms, config.grace_ms),
        };
        self.due_ms = now.monotonic_ms.saturating_add(left_ms);
    }

    /// Whether marker delivery keeps failing. A request that waited for it would tie up an inter-broker connection.
    pub(super) fn is_marker_delivery_stuck(&self) -> bool {
        self.tries >= STUCK_AFTER_TRIES
    }

    /// The earliest of the next automatic action and the first queued request's timeout.
    pub(super) fn deadline_ms(&self) -> Option<u64> {
        let own = (self.in_flight.is_none() && self.stored.is_some()).then_some(self.due_ms);
        own.into_iter()
            .chain(self.waiting.front().map(|it| it.deadline_ms))
            .min()
    }

    /// Whether the entry can be dropped without losing state.
    pub(super) fn is_unused(&self) -> bool {
        self.stored.is_none() && self.in_flight.is_none() && self.waiting.is_empty()
    }

    /// Approximate memory usage.
    pub(super) fn memory_bytes(&self, id: &str) -> usize {
        let partitions = self.stored.iter().flat_map(|stored| &stored.partitions);
        let bytes = partitions.map(|(topic, _)| PARTITION_BYTES + topic.len());
        ENTRY_BYTES + id.len() + bytes.sum::<usize>()
    }
}
