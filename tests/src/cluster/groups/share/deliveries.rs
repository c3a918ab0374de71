//! Tracks the deliveries and acknowledgements of each record, and checks the share group invariants.
//!
//! A deposed leader may keep delivering from memory. So a lock is valid only within one leader epoch, and an
//! acknowledgement binds only the leader that confirmed it and later leaders.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};

use node::Isolation;
use storage::record_batch::Record;
use weir_coordinator::share::Rules;
use weir_coordinator::share::queue::{AcknowledgeType, Acknowledgement, Acquired};

use super::{DELIVERY_LIMIT, LOCK_MS};
use crate::simulation::Broken;

const ONE_HOLDER: &str = "a locked record has one owner";
const NO_REDELIVERY: &str = "a successfully settled record is not redelivered";
const DELIVERY_COUNT: &str = "delivery counts increase up to the limit";
const READ_COMMITTED: &str = "read_committed delivers no aborted or uncommitted record";
const NONE_LOST: &str = "each record is accepted, rejected, or reaches the delivery limit";

/// Partition index and leader epoch.
pub(super) type Leadership = (i32, i32);

/// The delivery history of one offset.
#[derive(Debug, Default)]
struct RecordState {
    deliveries: i16,
    /// The highest leader epoch in which the record was delivered.
    newest_epoch: i32,
    /// A leader has applied an Accept from the lock's holder.
    is_accepted: bool,
    is_rejected: bool,
    /// The lowest leader epoch in which an Accept or Reject was confirmed.
    acked_in_epoch: Option<i32>,
    has_dead_letter: bool,
}

/// The member that has acquired an offset.
#[derive(Debug, Clone)]
pub(super) struct Holder {
    pub(super) member: Arc<str>,
    /// The leader's node.
    pub(super) node: i32,
    /// The share session's connection. The lock may be released at any time after the connection closes.
    pub(super) connection: Weak<()>,
}

#[derive(Debug, Default)]
pub(super) struct Deliveries {
    reads_committed: bool,
    has_dlq: bool,
    /// Keyed by partition index and offset.
    states: BTreeMap<(i32, i64), RecordState>,
    /// Each offset's last holder, and the earliest time at which the lock can expire.
    locks: BTreeMap<(Leadership, i64), (Holder, u64)>,
    /// The record keys of the transactions that have started to commit.
    pub(super) committed: BTreeSet<Vec<u8>>,
}

impl Deliveries {
    pub(super) fn new(rules: &Rules) -> Self {
        Deliveries {
            reads_committed: rules.isolation == Isolation::Committed,
            has_dlq: rules.dead_letter_topic.is_some(),
            ..Deliveries::default()
        }
    }

    /// Records and checks a member's acquisition of offsets.
    pub(super) fn lock(&mut self, lead: Leadership, holder: &Holder, lot: &Acquired, now: u64) -> Result<(), Broken> {
        for offset in lot.offsets.clone() {
            let state = self.states.entry((lead.0, offset)).or_default();
            (state.deliveries, state.newest_epoch) = (state.deliveries + 1, state.newest_epoch.max(lead.1));
            let before = self
                .locks
                .insert((lead, offset), (holder.clone(), earliest_expiry(now)));
            let invariant = match &before {
                Some((last, until)) if now < *until && last.connection.strong_count() > 0 => ONE_HOLDER,
                _ if state.acked_in_epoch.is_some_and(|epoch| epoch <= lead.1) => NO_REDELIVERY,
                _ if !(1..=state.deliveries.min(DELIVERY_LIMIT)).contains(&lot.deliveries) => DELIVERY_COUNT,
                _ => continue,
            };
            let what = format!("{holder:?} gets {offset} in {lot:?} of {lead:?}, after {before:?}: {state:?}");
            return Err(Broken::new(invariant, what));
        }
        Ok(())
    }

    /// Checks the isolation level when a member passes a record to its application.
    pub(super) fn check_isolation(&self, record: &Record) -> Result<(), Broken> {
        match self.is_deliverable(record) {
            true => Ok(()),
            false => Err(Broken::new(READ_COMMITTED, format!("{record:?}"))),
        }
    }

    /// Records that a leader applied an acknowledgement. Ignores offsets that other members have acquired since.
    pub(super) fn apply_ack(&mut self, lead: Leadership, member: &str, ack: &Acknowledgement, now: u64) {
        for offset in ack.offsets.clone() {
            let lock = self.locks.get_mut(&(lead, offset));
            let Some((_, until)) = lock.filter(|(holder, _)| *holder.member == *member) else {
                continue;
            };
            *until = if ack.verdict == AcknowledgeType::Renew {
                earliest_expiry(now)
            } else {
                0
            };
            let state = self.states.entry((lead.0, offset)).or_default();
            state.is_accepted |= ack.verdict == AcknowledgeType::Accept;
            state.is_rejected |= ack.verdict == AcknowledgeType::Reject;
        }
    }

    /// Records that a leader responded to an acknowledgement without an error.
    pub(super) fn confirm_ack(&mut self, lead: Leadership, ack: &Acknowledgement) -> Result<(), Broken> {
        let settles = matches!(ack.verdict, AcknowledgeType::Accept | AcknowledgeType::Reject);
        for offset in ack.offsets.clone().filter(|_| settles) {
            let state = self.states.entry((lead.0, offset)).or_default();
            state.acked_in_epoch = Some(state.acked_in_epoch.map_or(lead.1, |epoch| epoch.min(lead.1)));
            if state.newest_epoch > lead.1 {
                return Err(Broken::new(
                    NO_REDELIVERY,
                    format!("{lead:?} settles {offset}: {state:?}"),
                ));
            }
        }
        Ok(())
    }

    /// Releases a member's locks on `node` when its share session ends.
    pub(super) fn release(&mut self, node: i32, member: &str) {
        self.locks
            .values_mut()
            .filter(|(holder, _)| holder.node == node && *holder.member == *member)
            .for_each(|(_, until)| *until = 0);
    }

    pub(super) fn add_dead_letter(&mut self, letter: &Record) {
        let number = |name: &str| -> Option<i64> {
            let header = letter.headers.iter().find(|it| it.key == name)?;
            std::str::from_utf8(header.value.as_ref()?).ok()?.parse().ok()
        };
        let record = number("__dlq.errors.partition").zip(number("__dlq.errors.offset"));
        let (index, offset) = record.expect("a dead letter identifies its record");
        self.states.entry((index as i32, offset)).or_default().has_dead_letter = true;
    }

    /// Final check, after the group has moved past `records`: none of them was skipped.
    pub(super) fn check_none_lost(&self, index: i32, records: &[Record]) -> Result<(), Broken> {
        for record in records.iter().filter(|record| self.is_deliverable(record)) {
            let state = self.states.get(&(index, record.offset));
            let is_abandoned = |state: &RecordState| state.is_rejected || state.deliveries >= DELIVERY_LIMIT;
            if !state.is_some_and(|it| it.is_accepted || (is_abandoned(it) && it.has_dead_letter == self.has_dlq)) {
                return Err(Broken::new(
                    NONE_LOST,
                    format!("{record:?} of partition {index}: {state:?}"),
                ));
            }
        }
        Ok(())
    }

    /// Whether the group should receive the record. A transactional record's key identifies its transaction.
    fn is_deliverable(&self, record: &Record) -> bool {
        !self.reads_committed || record.key.as_ref().is_none_or(|key| self.committed.contains(&key[..]))
    }
}

/// A leader's clock may be fast.
fn earliest_expiry(now: u64) -> u64 {
    now + LOCK_MS * 9 / 10
}
