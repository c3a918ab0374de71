//! Unclean recovery: a group that has permanently lost its majority restarts from the log of one replica.
//!
//! That whole log counts as committed. An entry appended to it makes the replica the only member, so that replicas which join later
//! and replay all membership changes arrive at the same members.

use storage::journal::{Checkpoint, EntryKind, GroupState, HardState, RaftEntry, Record};

use super::membership::{encode, sole_voter};
use super::{MembershipChange, Replica};

/// A recovered group skips at least this many terms, because the lost replicas may have held elections among themselves.
/// [`storage::leader_epochs::recovery_epoch`] gives its first term.
pub const TERMS_SKIPPED: u64 = storage::leader_epochs::RECOVERY_GAP as u64;

/// How far a replica's log has advanced. A greater value is more up to date.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct LogProgress {
    pub last_term: u64,
    pub last_index: u64,
    /// The replica's current term.
    pub term: u64,
}

impl Replica {
    /// Returns the log's progress, or `None` if the replica is out of service.
    pub fn reach(&self) -> Option<LogProgress> {
        let raft = &self.core()?.node.raft;
        Some(LogProgress {
            last_term: raft.raft_log.last_term(),
            last_index: raft.raft_log.last_index(),
            term: raft.term,
        })
    }

    /// Returns the journal records that make a replica, just opened from `state`, its group's only member in `term` or
    /// later. Append them in one write, sync, and reopen the replica. For a corrupt replica they only remove the other
    /// members, so that it can be repaired; call this again after the repair.
    pub fn unclean_recovery_records(self, state: &GroupState, member: u64, term: u64) -> Vec<Record> {
        let (commit, applied) = state.checkpoint.as_ref().map_or((0, 0), |it| (it.commit, it.applied));
        let members = sole_voter(member);
        let members = match self.leadership.remote().get() {
            Some(remote) => remote.with_membership(&members),
            None => members,
        };
        let checkpoint = |last: u64, membership_index| {
            Record::Checkpoint(Checkpoint {
                commit: commit.min(last),
                applied: applied.min(last),
                membership: members.clone().into(),
                membership_index,
            })
        };
        let Some(progress) = self.reach() else {
            return vec![checkpoint(commit, applied)];
        };
        let (index, term) = (progress.last_index + 1, term.max(progress.term + 1));
        let entry = RaftEntry {
            index,
            term,
            next_offset: self.reader.end_offset(),
            kind: EntryKind::ConfChange,
            payload: encode(&MembershipChange::RecoverUnclean(member)).into(),
        };
        vec![
            Record::Member(member),
            Record::HardState(HardState { term, vote: member }),
            Record::Entry(entry),
            checkpoint(progress.last_index, index),
        ]
    }
}
