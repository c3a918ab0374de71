//! Replicates the log start offset as a Raft entry, so that deleted records stay deleted after a leader change.
//!
//! The entry sets a target. The owner advances each replica's log start offset as soon as it can be journaled, and uses
//! [`Replica::wanted_start`] until then. A restart recovers the target from the entry, which retention drops only with
//! all earlier batches. Compaction keeps batches, so it [journals the offset](Replica::note_replacement) first.

use raft::StateRole;
use raft::eraftpb::{Entry, EntryType};

use storage::journal::{EntryKind, RaftEntry};
use storage::planted::Bug;

use super::remote_state::decode_remote_pointer;
use super::{Core, Replica, State};
use crate::error::AppendError;

/// The first byte of a log start entry, followed by the offset as a big-endian i64. The entry is shorter than a batch
/// descriptor.
const START_TAG: u8 = b'S';

#[derive(Debug, Default)]
pub(super) struct LogStart {
    /// The highest start offset in the applied entries.
    committed: i64,
    /// The term and offset of this leader's last proposal.
    proposed: (u64, i64),
}

impl LogStart {
    /// Restores the offset from the applied journal entries, including those before the start of the Raft log: batches
    /// installed from a snapshot may be older than such an entry.
    pub(super) fn restore(own: &[RaftEntry], applied: u64) -> Self {
        let is_applied = |own: &&RaftEntry| own.kind == EntryKind::Empty && own.index <= applied;
        let entries = own.iter().filter(is_applied);
        let starts = entries.filter_map(|own| decode(&own.payload));
        LogStart {
            committed: starts.max().unwrap_or(0),
            ..LogStart::default()
        }
    }

    pub(super) fn committed(&self) -> i64 {
        self.committed
    }

    /// Applies a committed log start offset.
    pub(super) fn raise(&mut self, offset: i64) {
        self.committed = self.committed.max(offset);
    }
}

impl Replica {
    /// As the leader, proposes a new log start offset within the committed log. It takes effect when
    /// [`Replica::wanted_start`] returns it. A pending proposal is not repeated.
    pub fn propose_start(&mut self, offset: i64) -> Result<(), AppendError> {
        if let State::Up(core) = &mut self.state {
            let (term, last) = core.log_start.proposed;
            if core.node.raft.state == StateRole::Leader && term == core.node.raft.term && last >= offset {
                return Ok(());
            }
            core.check_can_propose()?;
        }
        let proposed = self.drive_after(|core| {
            let proposed = core.node.propose(Vec::new(), encode(offset));
            proposed.map(|()| core.log_start.proposed = (core.node.raft.term, offset))
        })?;
        proposed.map_err(|_| AppendError::NotLeader)
    }

    /// The committed log start offset, or 0 if none was committed.
    pub fn wanted_start(&self) -> i64 {
        self.core().map_or(0, |core| core.log_start.committed)
    }
}

impl Core {
    /// Applies a committed entry that is neither a batch nor a membership change.
    pub(super) fn apply_log_start_entry(&mut self, entry: &Entry) {
        if self.node.raft.state != StateRole::Leader && Bug::DeletionKeptToItself.is_planted() {
            return;
        }
        if let Some(offset) = decode(&entry.data) {
            self.log_start.raise(offset);
        }
        self.merge_remote_state(decode_remote_pointer(entry));
    }
}

pub(super) fn is_start_entry(entry: &Entry) -> bool {
    entry.entry_type == EntryType::EntryNormal && decode(&entry.data).is_some()
}

fn encode(offset: i64) -> Vec<u8> {
    [&[START_TAG][..], &offset.to_be_bytes()].concat()
}

fn decode(bytes: &[u8]) -> Option<i64> {
    let (kind, offset) = bytes.split_first()?;
    let offset = i64::from_be_bytes(offset.try_into().ok()?);
    (*kind == START_TAG && offset >= 0).then_some(offset)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replica::{MembershipChange, membership};

    #[test]
    fn restores_start_offset_from_applied_entries() {
        let entries = [(1, 173), (9, 200)].map(|(index, offset)| RaftEntry {
            index,
            term: 1,
            next_offset: 278,
            kind: EntryKind::Empty,
            payload: encode(offset).into(),
        });
        assert_eq!(
            [0, 8, 9].map(|it| LogStart::restore(&entries, it).committed()),
            [0, 173, 200]
        );
    }

    #[test]
    fn other_entries_do_not_decode_as_start_offset() {
        assert_eq!(decode(&encode(7)), Some(7));
        for change in [
            MembershipChange::AddLearner(7),
            MembershipChange::RemoveLearner(7),
            MembershipChange::Enter(vec![7]),
            MembershipChange::Leave,
        ] {
            assert_eq!(decode(&membership::encode(&change)), None, "{change:?}");
        }
        assert_eq!(decode(&[]), None);
    }
}
