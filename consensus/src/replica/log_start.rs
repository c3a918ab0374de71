//! Where the log is to begin, as an entry of Raft's own: what was deleted under one leader stays deleted under the next.
//!
//! The entry says what is wanted. The owner has each replica's log begin there once that can be noted in the journal, and until
//! then goes by [`Replica::wanted_start`]. A restart finds it in the entry, which retention drops only with all batches before it.
//! Compaction keeps batches, so it [writes the offset to the journal](Replica::note_replacement) first.

use raft::StateRole;
use raft::eraftpb::{Entry, EntryType};

use storage::journal::{EntryKind, RaftEntry};
use storage::planted::{Bug, is_planted};

use super::remote_state::pointer_of;
use super::{Core, Replica, State};
use crate::error::AppendError;

/// What such an entry begins with; an offset follows, i64, big-endian. None is as long as a batch's descriptor.
const START: u8 = b'S';

/// What is known of the log's beginning.
#[derive(Debug, Default)]
pub(super) struct LogStart {
    /// By the entries that are committed and applied.
    wanted: i64,
    /// What this replica has proposed last as a leader: the term, and the offset.
    proposed: (u64, i64),
}

impl LogStart {
    /// As the journal's entries say that were applied before. Raft's log may begin behind one of them while older batches are there:
    /// those that came as files.
    pub(super) fn of(own: &[RaftEntry], applied: u64) -> Self {
        let is_applied = |own: &&RaftEntry| own.kind == EntryKind::Empty && own.index <= applied;
        let entries = own.iter().filter(is_applied);
        let starts = entries.filter_map(|own| decode(&own.payload));
        LogStart {
            wanted: starts.max().unwrap_or(0),
            ..LogStart::default()
        }
    }

    /// Where the log is to begin, by what is committed.
    pub(super) fn wanted(&self) -> i64 {
        self.wanted
    }

    /// Takes a committed log start offset.
    pub(super) fn raise(&mut self, offset: i64) {
        self.wanted = self.wanted.max(offset);
    }
}

impl Replica {
    /// Proposes as the leader that the log begins at this offset, which is committed. It holds once [`Replica::wanted_start`] says
    /// so; what is under way is not proposed again.
    pub fn propose_start(&mut self, offset: i64) -> Result<(), AppendError> {
        if let State::Up(core) = &mut self.state {
            let (term, last) = core.log_start.proposed;
            if core.node.raft.state == StateRole::Leader && term == core.node.raft.term && last >= offset {
                return Ok(());
            }
            match core.check_writable() {
                // It takes no room.
                Ok(()) | Err(AppendError::Backlog { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        let is_taken = self.run(|core| {
            let is_taken = core.node.propose(Vec::new(), encode(offset)).is_ok();
            if is_taken {
                core.log_start.proposed = (core.node.raft.term, offset);
            }
            core.pump()?;
            Ok(is_taken)
        })?;
        match is_taken {
            true => Ok(()),
            false => Err(AppendError::NotLeader),
        }
    }

    /// Where the log is to begin, by what is committed; 0 where nobody has said that.
    pub fn wanted_start(&self) -> i64 {
        self.core().map_or(0, |core| core.log_start.wanted)
    }
}

impl Core {
    /// A committed entry that is no batch, and no change of members.
    pub(super) fn apply_start(&mut self, entry: &Entry) {
        if is_planted(Bug::DeletionKeptToItself) && self.node.raft.state != StateRole::Leader {
            return;
        }
        if let Some(offset) = decode(&entry.data) {
            self.log_start.raise(offset);
        }
        self.merge_remote_state(pointer_of(entry));
    }
}

/// Whether an entry says where the log is to begin.
pub(super) fn is_start(entry: &Entry) -> bool {
    entry.entry_type == EntryType::EntryNormal && decode(&entry.data).is_some()
}

fn encode(offset: i64) -> Vec<u8> {
    let mut bytes = vec![START];
    bytes.extend_from_slice(&offset.to_be_bytes());
    bytes
}

fn decode(bytes: &[u8]) -> Option<i64> {
    let (kind, offset) = bytes.split_first()?;
    let offset = i64::from_be_bytes(offset.try_into().ok()?);
    (*kind == START && offset >= 0).then_some(offset)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replica::{MembershipChange, membership};

    #[test]
    fn a_start_finds_what_was_applied_among_all_of_the_journal_s_entries() {
        let own = [(1, 173), (9, 200)].map(|(index, offset)| RaftEntry {
            index,
            term: 1,
            next_offset: 278,
            kind: EntryKind::Empty,
            payload: encode(offset).into(),
        });
        assert_eq!([0, 8, 9].map(|it| LogStart::of(&own, it).wanted()), [0, 173, 200]);
    }

    #[test]
    fn no_other_entry_passes_for_a_start() {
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
