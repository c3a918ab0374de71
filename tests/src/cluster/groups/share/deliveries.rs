//! What leaders have answered about each record of the queue, and what must follow from that.
//!
//! A leader that was deposed, and does not know it, delivers what it has in its memory. So locks count under one leader, and what is
//! settled counts for the leader that has said so and for all later ones.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};

use node::Isolation;
use storage::record_batch::Record;
use weir_coordinator::share::Rules;
use weir_coordinator::share::queue::{AcknowledgeType, Acknowledgement, Acquired};

use super::{DELIVERY_LIMIT, LOCK_MS};
use crate::simulation::Broken;

const ONE_HOLDER: &str = "a record has one holder within its lock";
const NOT_AGAIN: &str = "a record that was settled without an error does not come again";
const COUNTED: &str = "a record's deliveries are counted, up to their limit";
const COMMITTED: &str = "who reads what is committed gets no record that is aborted or open";
const NONE_LOST: &str = "each record is accepted, rejected, or has used up its deliveries";

/// A partition's index, and the epoch of a leader.
pub(super) type Lead = (i32, i32);

/// What is known of one offset.
#[derive(Debug, Default)]
struct Fate {
    deliveries: i16,
    /// The newest leader that has delivered it.
    newest_epoch: i32,
    /// A leader has taken such a verdict of its holder.
    is_accepted: bool,
    is_rejected: bool,
    /// The oldest leader that has answered one of the two without an error.
    settled_in: Option<i32>,
    has_letter: bool,
}

/// Who has acquired an offset.
#[derive(Debug, Clone)]
pub(super) struct Holder {
    pub(super) member: Arc<str>,
    /// The leader's node.
    pub(super) node: i32,
    /// The connection of its session. The lock may end at any time after that is closed.
    pub(super) connection: Weak<()>,
}

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Deliveries {
    reads_committed: bool,
    has_letters: bool,
    /// By the partition's index, and the offset.
    fates: BTreeMap<(i32, i64), Fate>,
    /// Who was the last to get an offset, and before when its lock cannot end.
    locks: BTreeMap<(Lead, i64), (Holder, u64)>,
    /// The transactions whose writers have begun to commit, as their records name them.
    pub(super) committed: BTreeSet<Vec<u8>>,
}

impl Deliveries {
    pub(super) fn new(rules: &Rules) -> Self {
        Deliveries {
            reads_committed: rules.isolation == Isolation::Committed,
            has_letters: rules.dead_letter_topic.is_some(),
            ..Deliveries::default()
        }
    }

    /// A leader has locked offsets for a member.
    pub(super) fn lock(&mut self, lead: Lead, holder: &Holder, lot: &Acquired, now: u64) -> Result<(), Broken> {
        for offset in lot.offsets.clone() {
            let fate = self.fates.entry((lead.0, offset)).or_default();
            (fate.deliveries, fate.newest_epoch) = (fate.deliveries + 1, fate.newest_epoch.max(lead.1));
            let before = self.locks.insert((lead, offset), (holder.clone(), end_of_lock(now)));
            let invariant = match &before {
                Some((last, until)) if now < *until && last.connection.strong_count() > 0 => ONE_HOLDER,
                _ if fate.settled_in.is_some_and(|epoch| epoch <= lead.1) => NOT_AGAIN,
                _ if !(1..=fate.deliveries.min(DELIVERY_LIMIT)).contains(&lot.deliveries) => COUNTED,
                _ => continue,
            };
            let what = format!("{holder:?} gets {offset} in {lot:?} of {lead:?}, after {before:?}: {fate:?}");
            return Err(Broken::new(invariant, what));
        }
        Ok(())
    }

    /// A member hands a record to its application.
    pub(super) fn hand_out(&self, record: &Record) -> Result<(), Broken> {
        match self.is_due(record) {
            true => Ok(()),
            false => Err(Broken::new(COMMITTED, format!("{record:?}"))),
        }
    }

    /// A leader has taken a verdict. It says nothing of offsets that others have got since.
    pub(super) fn take(&mut self, lead: Lead, member: &str, said: &Acknowledgement, now: u64) {
        for offset in said.offsets.clone() {
            let lock = self.locks.get_mut(&(lead, offset));
            let Some((_, until)) = lock.filter(|(holder, _)| *holder.member == *member) else {
                continue;
            };
            *until = if said.verdict == AcknowledgeType::Renew {
                end_of_lock(now)
            } else {
                0
            };
            let fate = self.fates.entry((lead.0, offset)).or_default();
            fate.is_accepted |= said.verdict == AcknowledgeType::Accept;
            fate.is_rejected |= said.verdict == AcknowledgeType::Reject;
        }
    }

    /// It answers that without an error.
    pub(super) fn answer(&mut self, lead: Lead, said: &Acknowledgement) -> Result<(), Broken> {
        let settles = matches!(said.verdict, AcknowledgeType::Accept | AcknowledgeType::Reject);
        for offset in said.offsets.clone().filter(|_| settles) {
            let fate = self.fates.entry((lead.0, offset)).or_default();
            fate.settled_in = Some(fate.settled_in.map_or(lead.1, |epoch| epoch.min(lead.1)));
            if fate.newest_epoch > lead.1 {
                return Err(Broken::new(NOT_AGAIN, format!("{lead:?} settles {offset}: {fate:?}")));
            }
        }
        Ok(())
    }

    /// A member's session with a leader is over, and with it its locks.
    pub(super) fn release(&mut self, node: i32, member: &str) {
        self.locks
            .values_mut()
            .filter(|(holder, _)| holder.node == node && *holder.member == *member)
            .for_each(|(_, until)| *until = 0);
    }

    /// A dead letter is committed.
    pub(super) fn post(&mut self, letter: &Record) {
        let number = |name: &str| -> Option<i64> {
            let header = letter.headers.iter().find(|it| it.key == name)?;
            std::str::from_utf8(header.value.as_ref()?).ok()?.parse().ok()
        };
        let record = number("__dlq.errors.partition").zip(number("__dlq.errors.offset"));
        let (index, offset) = record.expect("a letter names its record");
        self.fates.entry((index as i32, offset)).or_default().has_letter = true;
    }

    /// In the end, when the group has gone past these records of a partition.
    pub(super) fn audit(&self, index: i32, records: &[Record]) -> Result<(), Broken> {
        for record in records.iter().filter(|record| self.is_due(record)) {
            let fate = self.fates.get(&(index, record.offset));
            let is_given_up = |fate: &Fate| fate.is_rejected || fate.deliveries >= DELIVERY_LIMIT;
            if !fate.is_some_and(|it| it.is_accepted || (is_given_up(it) && it.has_letter == self.has_letters)) {
                return Err(Broken::new(
                    NONE_LOST,
                    format!("{record:?} of partition {index}: {fate:?}"),
                ));
            }
        }
        Ok(())
    }

    /// Whether the group is to get a record. Those of a transaction have its name as their key.
    fn is_due(&self, record: &Record) -> bool {
        !self.reads_committed || record.key.as_ref().is_none_or(|key| self.committed.contains(&key[..]))
    }
}

/// A leader's clock may be fast.
fn end_of_lock(now: u64) -> u64 {
    now + LOCK_MS * 9 / 10
}
