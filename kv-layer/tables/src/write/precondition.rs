//! Preconditions of writes, evaluated against the newest version of a row, including uncommitted records.

use bytes::Bytes;

use crate::store::{Blocked, KeyHash, OnlyIf, Outcome, Write};
use crate::table::Table;

impl Table {
    /// Checks the preconditions of atomic reads and writes. Returns all their outcomes if any fails.
    pub(crate) fn check_preconditions(
        &self,
        reads: &[(Bytes, OnlyIf)],
        writes: &[Write],
        now_ms: i64,
    ) -> Option<Vec<Outcome>> {
        let check = |key: &Bytes, only_if: OnlyIf| {
            let newest = self.newest_visible_offset(self.keydir.hash(key), only_if, now_ms);
            match is_met(only_if, newest) {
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

    /// Returns an error if memory is full and a write would insert a new key. The caller must hold the gate.
    pub(crate) fn check_memory_for_inserts(&self, writes: &[Write]) -> Result<(), Blocked> {
        let may_be_new = |write: &&Write| write.value.is_some() && is_met(write.only_if, None);
        self.reject_new_keys_if_full(writes.iter().filter(may_be_new).map(|write| &write.key))
            .map_or(Ok(()), |full| Err(Blocked::Failed(full)))
    }

    /// The outcomes of validated reads and writes, with placeholder offsets. The caller must hold the gate.
    pub(crate) fn outcomes_with_placeholder_offsets(
        &self,
        reads: usize,
        writes: &[Write],
        now_ms: i64,
    ) -> Vec<Outcome> {
        let writes = writes.iter().map(|write| {
            let newest = self.newest_visible_offset(self.keydir.hash(&write.key), write.only_if, now_ms);
            no_op_outcome(write.only_if, newest, write.value.is_none()).unwrap_or(Outcome::Written(0))
        });
        std::iter::repeat_n(Outcome::Unneeded, reads).chain(writes).collect()
    }

    /// The offset of a row's newest version, if it is visible to this precondition. The caller must hold the gate.
    pub(super) fn newest_visible_offset(&self, hash: KeyHash, only_if: OnlyIf, now_ms: i64) -> Option<i64> {
        let (offset, expiry_ms) = self.newest_record(hash)?;
        let is_expired = expiry_ms.is_some_and(|expiry_ms| expiry_ms <= now_ms);
        (is_expired == matches!(only_if, OnlyIf::Ended(_))).then_some(offset)
    }

    /// The offset and expiry time of a row's newest version, even if it has expired. The caller must hold the gate.
    pub(crate) fn newest_record(&self, hash: KeyHash) -> Option<(i64, Option<i64>)> {
        let pending = self.pending.lock().newest(hash).cloned();
        if let Some(pending) = pending {
            return pending.value.map(|_| (pending.offset, pending.expiry_ms));
        }
        let location = self.keydir.find(hash)?;
        Some((location.offset, self.expiries.get(hash, location.offset)))
    }
}

/// Evaluates a precondition on a row that is at offset `newest`, or absent.
fn is_met(only_if: OnlyIf, newest: Option<i64>) -> bool {
    match only_if {
        OnlyIf::Always => true,
        OnlyIf::Absent => newest.is_none(),
        OnlyIf::Present => newest.is_some(),
        OnlyIf::At(offset) | OnlyIf::Ended(offset) => newest == Some(offset),
    }
}

/// The outcome of a write that appends nothing. `None` if it must be appended.
pub(super) fn no_op_outcome(only_if: OnlyIf, newest: Option<i64>, deletes: bool) -> Option<Outcome> {
    match (is_met(only_if, newest), newest) {
        (false, _) => Some(Outcome::Refused(newest)),
        (true, None) if deletes => Some(Outcome::Unneeded),
        (true, _) => None,
    }
}
