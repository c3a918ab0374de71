//! Preconditions of writes, evaluated against the newest version of a row, including uncommitted records.

use bytes::Bytes;
use model::Error;

use crate::store::{KeyHash, OnlyIf, Outcome, Write};
use crate::table::Table;

impl Table {
    /// The outcomes of writes that are done all or not at all, if one of them does not hold, or something that they rest on.
    pub(crate) fn refuse(&self, reads: &[(Bytes, OnlyIf)], writes: &[Write], ends_now: i64) -> Option<Vec<Outcome>> {
        let check = |key: &Bytes, only_if: OnlyIf| {
            let newest = self.newest_for(self.keydir.hash(key), only_if, ends_now);
            match holds(only_if, newest) {
                true => Outcome::Unneeded,
                false => Outcome::Refused(newest),
            }
        };
        let reads = reads.iter().map(|(key, only_if)| check(key, *only_if));
        let writes = writes.iter().map(|write| check(&write.key, write.only_if));
        let checked: Vec<_> = reads.chain(writes).collect();
        let is_refused = checked.iter().any(|outcome| matches!(outcome, Outcome::Refused(_)));
        is_refused.then_some(checked)
    }

    /// Why writes may not come in for lack of memory. Only under the gate.
    pub(crate) fn refuse_new_of(&self, writes: &[Write]) -> Option<Error> {
        let may_be_new = |write: &&Write| write.value.is_some() && holds(write.only_if, None);
        self.refuse_new(writes.iter().filter(may_be_new).map(|write| &write.key))
    }

    /// What becomes of writes whose conditions hold, behind so many reads: the offsets are still to be given. Only under the gate.
    pub(crate) fn outcomes(&self, reads: usize, writes: &[Write], ends_now: i64) -> Vec<Outcome> {
        let writes = writes.iter().map(|write| {
            let newest = self.newest_for(self.keydir.hash(&write.key), write.only_if, ends_now);
            unwritten(write.only_if, newest, write.value.is_none()).unwrap_or(Outcome::Written(0))
        });
        std::iter::repeat_n(Outcome::Unneeded, reads).chain(writes).collect()
    }

    /// The newest record of a row, as a condition looks at it. Only under the gate.
    pub(super) fn newest_for(&self, hash: KeyHash, only_if: OnlyIf, ends_now: i64) -> Option<i64> {
        let (offset, ends_ms) = self.newest_record(hash)?;
        let has_ended = ends_ms.is_some_and(|ends_ms| ends_ms <= ends_now);
        (has_ended == matches!(only_if, OnlyIf::Ended(_))).then_some(offset)
    }

    /// The newest record of a row, and when that ends, whether it has ended or not. Only under the gate.
    pub(crate) fn newest_record(&self, hash: KeyHash) -> Option<(i64, Option<i64>)> {
        let pending = self.pending.lock().newest(hash).cloned();
        if let Some(pending) = pending {
            return pending.value.map(|_| (pending.offset, pending.ends_ms));
        }
        let place = self.keydir.find(hash)?;
        Some((place.offset, self.ends.of(hash, place.offset)))
    }
}

/// Whether a condition is true of a row that is at `newest`, or not there.
fn holds(only_if: OnlyIf, newest: Option<i64>) -> bool {
    match only_if {
        OnlyIf::Always => true,
        OnlyIf::Absent => newest.is_none(),
        OnlyIf::Present => newest.is_some(),
        OnlyIf::At(offset) | OnlyIf::Ended(offset) => newest == Some(offset),
    }
}

/// What becomes of a write that is none, where the row is at `newest`, or there is none.
pub(super) fn unwritten(only_if: OnlyIf, newest: Option<i64>, deletes: bool) -> Option<Outcome> {
    match (holds(only_if, newest), newest) {
        (false, _) => Some(Outcome::Refused(newest)),
        (true, None) if deletes => Some(Outcome::Unneeded),
        (true, _) => None,
    }
}
