//! Common sequences of journal writes for one Raft group.

use consensus::Replica;
use storage::journal::{GroupId, Journal, JournalError, Record};

pub(crate) trait JournalExt {
    /// Appends a group's records in one write, and syncs them.
    fn commit(&self, group: GroupId, records: impl IntoIterator<Item = Record>) -> Result<(), JournalError>;

    /// Appends records that include those of [`Replica::take_mark`]. After an error, the replica offers its mark again.
    fn append_with_mark(&self, replica: &mut Replica, records: Vec<Record>) -> Result<(), JournalError>;
}

impl JournalExt for Journal {
    fn commit(&self, group: GroupId, records: impl IntoIterator<Item = Record>) -> Result<(), JournalError> {
        self.append(&Vec::from_iter(records.into_iter().map(|it| (group, it))))?;
        self.sync().map(drop)
    }

    fn append_with_mark(&self, replica: &mut Replica, records: Vec<Record>) -> Result<(), JournalError> {
        let records: Vec<_> = records.into_iter().map(|it| (replica.group(), it)).collect();
        self.append(&records).map(drop).inspect_err(|_| replica.mark_refused())
    }
}
