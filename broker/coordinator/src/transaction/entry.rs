//! One transactional id in its shard: what is stored, what is under way, and who waits.

use std::collections::VecDeque;

use storage::planted::{Bug, is_planted};

use super::TransactionConfig;
use super::decide::TransactionRequest;
use super::state::{Partitions, Status, Transaction};
use crate::machine::{Now, Token};

/// What an id takes in memory beside its name and its partitions, about.
const ENTRY_BYTES: usize = 400;
/// The same for a partition beside its topic's name.
const PARTITION_BYTES: usize = 48;

/// Until markers were ordered so often in vain, requests wait for them.
const PATIENT_TRIES: u32 = 3;

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Entry {
    /// As the log has committed it, or complete where the log says prepared.
    pub(super) stored: Option<Transaction>,
    pub(super) busy: Option<Busy>,
    pub(super) waiting: VecDeque<Waiting>,
    /// When the coordinator acts by itself: aborts what is open, orders markers, or forgets the id. On the monotonic clock.
    pub(super) due_ms: u64,
    /// While it is prepared: the partitions that may lack their marker.
    pub(super) unmarked: Partitions,
    /// How often the coordinator has acted in vain in this state.
    pub(super) tries: u32,
    /// A producer id that was ordered for it.
    pub(super) new_id: Option<i64>,
    /// As the shard has them noted.
    pub(super) timer_ms: Option<u64>,
    pub(super) bytes: usize,
}

/// What is under way for an id.
#[derive(Debug)]
pub(super) enum Busy {
    /// A record is appended; none for a tombstone.
    Writing {
        next: Option<Box<Transaction>>,
        token: Option<Token>,
    },
    /// Markers are ordered.
    WritingMarkers,
    /// A producer id is.
    AllocatingProducerId,
}

/// A request that waits for its turn.
#[derive(Debug)]
pub(super) struct Waiting {
    pub(super) token: Token,
    pub(super) ask: TransactionRequest,
    /// On the monotonic clock.
    pub(super) until_ms: u64,
}

impl Entry {
    pub(super) fn status(&self) -> Option<Status> {
        self.stored.as_ref().map(|stored| stored.status)
    }

    /// Takes a change into the state.
    pub(super) fn set(&mut self, next: Option<Transaction>, config: &TransactionConfig, now: Now) {
        let was_open = self.status() == Some(Status::Ongoing);
        self.stored = next;
        if !(was_open && self.status() == Some(Status::Ongoing)) {
            self.begin_state(config, now, |_, whole_ms, _| whole_ms);
        }
    }

    /// What is stored was loaded: the time that has passed since it was written counts. From here on no clock that is set does.
    pub(super) fn resume(&mut self, config: &TransactionConfig, now: Now, is_time_agreed: bool) {
        self.begin_state(config, now, |since_ms, whole_ms, least_ms| {
            if !is_time_agreed {
                return whole_ms;
            }
            let passed_ms = u64::try_from(now.wall_ms.saturating_sub(since_ms)).unwrap_or(0);
            whole_ms.saturating_sub(passed_ms).max(least_ms.min(whole_ms))
        });
        if is_planted(Bug::MarkersNotResumed) {
            self.unmarked.clear();
        }
        if is_planted(Bug::LoadedNeverTimesOut) && self.status() == Some(Status::Ongoing) {
            self.due_ms = u64::MAX;
        }
    }

    /// `left` says how long a state lasts yet, of: since when on the wall clock, how long in all, and how long after a load.
    fn begin_state(&mut self, config: &TransactionConfig, now: Now, left: impl FnOnce(i64, u64, u64) -> u64) {
        let Some(stored) = &self.stored else { return };
        self.tries = 0;
        let left_ms = match stored.status {
            Status::Ongoing => {
                let timeout_ms = u64::try_from(stored.timeout_ms).unwrap_or(0);
                left(stored.started_ms, timeout_ms, config.grace_ms)
            }
            Status::PrepareCommit | Status::PrepareAbort => {
                self.unmarked = stored.partitions.clone();
                0
            }
            _ => left(stored.updated_ms, config.id_expiration_ms, config.grace_ms),
        };
        self.due_ms = now.monotonic_ms.saturating_add(left_ms);
    }

    /// Whether its markers will take a while: who would wait for them holds a connection between brokers meanwhile.
    pub(super) fn is_stuck(&self) -> bool {
        self.tries >= PATIENT_TRIES
    }

    /// When it is to be looked at next.
    pub(super) fn deadline_ms(&self) -> Option<u64> {
        let own = (self.busy.is_none() && self.stored.is_some()).then_some(self.due_ms);
        own.into_iter().chain(self.waiting.front().map(|it| it.until_ms)).min()
    }

    /// Whether nothing would be lost with it.
    pub(super) fn is_vacant(&self) -> bool {
        self.stored.is_none() && self.busy.is_none() && self.waiting.is_empty()
    }

    /// What it takes in memory, about.
    pub(super) fn weigh(&self, id: &str) -> usize {
        let partitions = self.stored.iter().flat_map(|stored| &stored.partitions);
        let bytes = partitions.map(|(topic, _)| PARTITION_BYTES + topic.len());
        ENTRY_BYTES + id.len() + bytes.sum::<usize>()
    }
}
