//! Raft membership and membership changes.
//!
//! Invariant: at most one change is in progress, and there is always a voter. Voters are replaced by joint consensus,
//! so the group tolerates the loss of any minority throughout. A change takes effect when committed, at the same entry
//! on every replica. Only the [demotion](Replica::propose_demotion) of one of two voters takes a single step.
//!
//! Changes use Weir's own encoding on disk and on the wire. Raft's protobuf is parsed only if this node has just
//! encoded it.

use bytes::Buf;
use raft::StateRole;
use raft::eraftpb::{
    ConfChangeSingle, ConfChangeTransition, ConfChangeType, ConfChangeV2, ConfState, Entry, EntryType,
};
use storage::planted::Bug;

use super::{Core, Replica, State};
use crate::error::{AppendError, MembershipError, ReplicaError};

/// A membership change. See [`crate::member_of`] for the member ids.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MembershipChange {
    AddLearner(u64),
    RemoveLearner(u64),
    /// Enters joint consensus with these new voters. Each must already be a voter or learner.
    Enter(Vec<u64>),
    /// Leaves joint consensus, removing the outgoing voters.
    Leave,
    /// Makes this member the only one (unclean recovery). Never proposed: see [`Replica::unclean_recovery_records`].
    RecoverUnclean(u64),
}

impl std::fmt::Display for MembershipChange {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let broker = |member: &u64| crate::node_of(*member).unwrap_or(-1);
        match self {
            Self::AddLearner(member) => write!(f, "add broker {} as a learner", broker(member)),
            Self::RemoveLearner(member) => write!(f, "remove the learner on broker {}", broker(member)),
            Self::Enter(voters) => write!(
                f,
                "make brokers {:?} the voters",
                Vec::from_iter(voters.iter().map(broker))
            ),
            Self::Leave => f.write_str("remove the outgoing voters"),
            Self::RecoverUnclean(member) => write!(f, "make broker {} the only member", broker(member)),
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Membership {
    pub voters: Vec<u64>,
    /// During joint consensus, the old voters, whose majority is also required.
    pub outgoing: Vec<u64>,
    pub learners: Vec<u64>,
}

/// An empty entry after the last membership change: see [`Replica::confirm_members`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Confirmation {
    term: u64,
    index: u64,
}

/// Whether a membership, in the journal's encoding, has more than one voter.
pub fn has_other_voters(membership: &[u8]) -> bool {
    // If the membership is unreadable, assume that there are other voters.
    !membership.is_empty()
        && decode_membership(membership).map_or(true, |members| {
            members.voters.len() > 1 || !members.voters_outgoing.is_empty()
        })
}

/// Encodes a single-voter membership for the journal.
pub fn sole_voter(member: u64) -> Vec<u8> {
    encode_membership(&ConfState::from((vec![member], Vec::new())))
}

/// Decodes a membership in the journal's encoding.
pub fn stored_membership(membership: &[u8]) -> Result<Membership, ReplicaError> {
    let state = decode_membership(membership)?;
    Ok(Membership {
        voters: state.voters,
        outgoing: state.voters_outgoing,
        learners: state.learners,
    })
}

/// Whether a membership, in the journal's encoding, includes `member`.
pub fn is_member(membership: &[u8], member: u64) -> bool {
    decode_membership(membership).is_ok_and(|all| {
        [all.voters, all.voters_outgoing, all.learners]
            .iter()
            .any(|some| some.contains(&member))
    })
}

impl Replica {
    /// Proposes a membership change, which takes effect when committed: see [`Replica::membership`].
    pub fn propose_membership(&mut self, change: &MembershipChange) -> Result<(), MembershipError> {
        if let State::Up(core) = &mut self.state {
            core.check_can_change_membership()?;
            if let Some(reason) = validation_error(change, &core.node.store().conf_state) {
                return Err(MembershipError::Mismatch(reason));
            }
        }
        self.propose_change(change)
    }

    /// As the leader of two voters, proposes to make the other one a learner. Both must store the change for it to commit; after
    /// that this replica commits alone. It is logged as [`MembershipChange::AddLearner`].
    pub fn propose_demotion(&mut self, voter: u64) -> Result<(), MembershipError> {
        if let State::Up(core) = &mut self.state {
            core.check_can_change_membership()?;
            let members = &core.node.store().conf_state;
            let is_pair = members.voters.len() == 2 && members.voters_outgoing.is_empty();
            if !is_pair || !members.voters.contains(&voter) || voter == core.node.raft.id {
                return Err(MembershipError::Mismatch(
                    "only the follower of two voters can be demoted",
                ));
            }
        }
        self.propose_change(&MembershipChange::AddLearner(voter))
    }

    /// Whether this leader has a membership change in its log that it has not applied yet.
    pub fn is_changing_members(&self) -> bool {
        self.core().is_some_and(|core| core.node.raft.has_pending_conf())
    }

    fn propose_change(&mut self, change: &MembershipChange) -> Result<(), MembershipError> {
        self.with_core(|core| {
            let conf_change = to_conf_change(change, &core.node.store().conf_state);
            let proposed = core.node.propose_conf_change(encode(change), conf_change);
            core.drive_raft()?;
            Ok(proposed.map_err(|error| {
                tracing::debug!(group = %core.group, %error, "Raft rejected a membership change");
                MembershipError::NotLeader
            }))
        })?
    }

    /// The committed membership as known to this replica. Empty if the replica is out of service.
    pub fn membership(&self) -> Membership {
        let State::Up(core) = &self.state else {
            return Membership::default();
        };
        let sorted = |members: &[u64]| {
            let mut members = members.to_vec();
            members.sort_unstable();
            members
        };
        let state = &core.node.store().conf_state;
        Membership {
            voters: sorted(&state.voters),
            outgoing: sorted(&state.voters_outgoing),
            learners: sorted(&state.learners),
        }
    }

    /// Proposes an empty entry after the last membership change. Every replica with that entry knows that the change is
    /// committed, so after it is [confirmed](Replica::confirmed), a removed member may delete its state.
    pub fn confirm_members(&mut self) -> Result<Confirmation, MembershipError> {
        if let State::Up(core) = &mut self.state {
            core.check_can_change_membership()?;
        }
        let proposed = self.drive_after(|core| {
            let (term, index) = (core.node.raft.term, core.node.raft.raft_log.last_index() + 1);
            let proposed = core.node.propose(Vec::new(), Vec::new());
            proposed.map(|()| Confirmation { term, index })
        })?;
        proposed.map_err(|_| MembershipError::NotLeader)
    }

    /// Whether the confirmation entry is committed. Returns `None` if the leadership or membership has changed since;
    /// the caller must then request a new confirmation.
    pub fn confirmed(&self, confirmation: Confirmation) -> Option<bool> {
        let core = self.leader_core()?;
        let raft = &core.node.raft;
        let can_tell = raft.term == confirmation.term && raft.pending_conf_index < confirmation.index;
        can_tell.then_some(core.applied >= confirmation.index || Bug::SettledWithoutConfirmation.is_planted())
    }

    /// Whether the leader knows that `member` has all committed entries, so that it can become a voter without delaying
    /// commits.
    pub fn has_caught_up(&self, member: u64) -> bool {
        let State::Up(core) = &self.state else { return false };
        let raft = &core.node.raft;
        let progress = raft.prs().get(member);
        raft.state == StateRole::Leader && progress.is_some_and(|progress| progress.matched >= raft.raft_log.committed)
    }
}

impl Core {
    /// Fails unless this replica is the leader and no change is in progress.
    fn check_can_change_membership(&mut self) -> Result<(), MembershipError> {
        match self.check_can_propose() {
            Ok(()) if !self.node.raft.has_pending_conf() => Ok(()),
            Err(AppendError::NotLeader) => Err(MembershipError::NotLeader),
            _ => Err(MembershipError::NotReady),
        }
    }

    /// Applies a committed change. Every replica skips an invalid change in the same way.
    pub(super) fn apply_membership(&mut self, entry: &Entry) -> Result<(), ReplicaError> {
        // An installed snapshot already included this change.
        if entry.index <= self.node.store().members_index {
            return Ok(());
        }
        let unreadable = || ReplicaError::Panicked(format!("unreadable membership change at index {}", entry.index));
        let change = decode(&entry.data).ok_or_else(unreadable)?;
        for step in expand_unclean_recovery(&change, &self.node.store().conf_state) {
            let conf_change = to_conf_change(&step, &self.node.store().conf_state);
            match self.node.apply_conf_change(&conf_change) {
                Ok(state) => {
                    assert!(state.learners_next.is_empty(), "a voter was made a learner: {state:?}");
                    self.raft_log().conf_state = state;
                }
                Err(error) => {
                    tracing::warn!(group = %self.group, %change, %error, "cannot apply a membership change");
                    return Ok(());
                }
            }
        }
        tracing::info!(group = %self.group, %change, "the Raft group's membership changed");
        self.resign_if_removed();
        let record = self.checkpoint_record(entry.index);
        self.write_journal(vec![record])?;
        Ok(())
    }

    /// raft-rs lets a leader that is no longer a voter remain leader, although it cannot propose anything.
    fn resign_if_removed(&mut self) {
        let members = &self.node.store().conf_state;
        let own = self.node.raft.id;
        let votes = members.voters.contains(&own) || members.voters_outgoing.contains(&own);
        if !votes && self.node.raft.state == StateRole::Leader && !Bug::LeaderOutsideItsMembers.is_planted() {
            self.resign();
        }
    }

    /// Whether this replica is the only member, with no learners or outgoing voters.
    pub(super) fn is_sole_member(&self) -> bool {
        let members = &self.node.store().conf_state;
        members.voters == [self.node.raft.id] && members.learners.is_empty() && members.voters_outgoing.is_empty()
    }
}

/// Returns the reason if `change` is invalid for `members`.
fn validation_error(change: &MembershipChange, members: &ConfState) -> Option<&'static str> {
    let is_voter = |id: &u64| members.voters.contains(id) || members.voters_outgoing.contains(id);
    let is_joint = !members.voters_outgoing.is_empty();
    match change {
        MembershipChange::AddLearner(id) if is_voter(id) => Some("a voter cannot become a learner"),
        MembershipChange::RemoveLearner(id) if is_voter(id) => {
            Some("a voter can be removed only by changing the voter set")
        }
        MembershipChange::Enter(_) if is_joint => Some("a change of voters is already in progress"),
        MembershipChange::Enter(voters) if voters.is_empty() => Some("a group needs at least one voter"),
        MembershipChange::Enter(voters) if !voters.iter().all(|id| is_voter(id) || members.learners.contains(id)) => {
            Some("a new voter is not a member yet: add it as a learner first")
        }
        MembershipChange::Leave if !is_joint => Some("no change of voters is in progress"),
        MembershipChange::RecoverUnclean(_) => Some("unclean recovery is not allowed while the group has a leader"),
        _ => None,
    }
}

/// Expands an unclean recovery into changes that Raft supports. Other changes are returned as they are.
fn expand_unclean_recovery(change: &MembershipChange, members: &ConfState) -> Vec<MembershipChange> {
    use MembershipChange::{Enter, Leave, RecoverUnclean, RemoveLearner};
    let RecoverUnclean(only) = *change else {
        return vec![change.clone()];
    };
    let mut steps = Vec::from_iter((!members.voters_outgoing.is_empty()).then_some(Leave));
    steps.extend([Enter(vec![only]), Leave]);
    let learners = members.learners.iter().filter(|id| **id != only);
    steps.extend(learners.map(|id| RemoveLearner(*id)));
    steps
}

/// Converts a change of `members` to raft-rs's type.
fn to_conf_change(change: &MembershipChange, members: &ConfState) -> ConfChangeV2 {
    let single = |change_type, node_id| ConfChangeSingle {
        change_type,
        node_id,
        ..ConfChangeSingle::default()
    };
    let mut transition = ConfChangeTransition::Auto;
    let changes = match change {
        MembershipChange::AddLearner(id) => vec![single(ConfChangeType::AddLearnerNode, *id)],
        MembershipChange::RemoveLearner(id) => vec![single(ConfChangeType::RemoveNode, *id)],
        MembershipChange::Enter(voters) => {
            let new = voters.iter().filter(|id| !members.voters.contains(id));
            let old = members.voters.iter().filter(|id| !voters.contains(id));
            let new = new.map(|&id| single(ConfChangeType::AddNode, id));
            let old = old.map(|&id| single(ConfChangeType::RemoveNode, id));
            // raft-rs may fail to leave joint consensus automatically after a leader change.
            transition = ConfChangeTransition::Explicit;
            new.chain(old).collect()
        }
        MembershipChange::Leave => Vec::new(),
        MembershipChange::RecoverUnclean(_) => unreachable!("an unclean recovery is expanded into other changes first"),
    };
    ConfChangeV2 {
        transition,
        changes: changes.into(),
        ..ConfChangeV2::default()
    }
}

/// A proposed change has Raft's protobuf in `data` and Weir's encoding in `context`. Keeps only the latter, as `data`.
pub(super) fn strip_protobuf(entry: &mut Entry) {
    if entry.entry_type != EntryType::EntryNormal && !entry.context.is_empty() {
        entry.data = std::mem::take(&mut entry.context);
    }
}

/// Format: tag u8 (1 `RemoveLearner`, 2 `AddLearner`, 3 `Enter`, 4 `Leave`, 5 `RecoverUnclean`), then the member ids as
/// big-endian u64.
pub(super) fn encode(change: &MembershipChange) -> Vec<u8> {
    let (tag, members) = match change {
        MembershipChange::RemoveLearner(id) => (1, std::slice::from_ref(id)),
        MembershipChange::AddLearner(id) => (2, std::slice::from_ref(id)),
        MembershipChange::Enter(voters) => (3, &voters[..]),
        MembershipChange::Leave => (4, &[][..]),
        MembershipChange::RecoverUnclean(id) => (5, std::slice::from_ref(id)),
    };
    let mut bytes = vec![tag];
    bytes.extend(members.iter().flat_map(|id| id.to_be_bytes()));
    bytes
}

/// Returns `None` if `bytes` is not an encoded change.
pub(super) fn decode(bytes: &[u8]) -> Option<MembershipChange> {
    let (tag, rest) = bytes.split_first()?;
    let (members, rest) = rest.as_chunks::<8>();
    let members: Vec<u64> = members.iter().map(|id| u64::from_be_bytes(*id)).collect();
    if !rest.is_empty() || members.contains(&raft::INVALID_ID) {
        return None;
    }
    match (tag, &members[..]) {
        (1, &[id]) => Some(MembershipChange::RemoveLearner(id)),
        (2, &[id]) => Some(MembershipChange::AddLearner(id)),
        (3, [_, ..]) => Some(MembershipChange::Enter(members)),
        (4, []) => Some(MembershipChange::Leave),
        (5, &[id]) => Some(MembershipChange::RecoverUnclean(id)),
        _ => None,
    }
}

/// Checkpoint format: the voters, the learners and, during joint consensus, the outgoing voters. Each list is a u16
/// count followed by u64 ids, big-endian.
pub(super) fn encode_membership(state: &ConfState) -> Vec<u8> {
    let mut bytes = Vec::new();
    let mut put = |members: &[u64]| {
        bytes.extend_from_slice(&(members.len() as u16).to_be_bytes());
        members.iter().for_each(|id| bytes.extend_from_slice(&id.to_be_bytes()));
    };
    put(&state.voters);
    put(&state.learners);
    if !state.voters_outgoing.is_empty() {
        put(&state.voters_outgoing);
    }
    bytes
}

pub(super) fn decode_membership(bytes: &[u8]) -> Result<ConfState, ReplicaError> {
    let unreadable = || ReplicaError::Damaged("the journal's membership record is unreadable".to_string());
    Ok(decode_membership_prefix(bytes).ok_or_else(unreadable)?.0)
}

/// Decodes the membership and returns the remaining bytes: see [`crate::RemoteState`].
pub(super) fn decode_membership_prefix(bytes: &[u8]) -> Option<(ConfState, &[u8])> {
    let mut rest = bytes;
    let mut members =
        || -> Option<Vec<u64>> { (0..rest.try_get_u16().ok()?).map(|_| rest.try_get_u64().ok()).collect() };
    let state = ConfState {
        voters: members()?,
        learners: members()?,
        voters_outgoing: members().unwrap_or_default(),
        ..ConfState::default()
    };
    Some((state, rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_and_membership_round_trip() {
        let changes = [
            MembershipChange::AddLearner(7),
            MembershipChange::RemoveLearner(u64::MAX),
            MembershipChange::Enter(vec![1, 1 << 40]),
            MembershipChange::Leave,
            MembershipChange::RecoverUnclean(3),
        ];
        for change in changes {
            let bytes = encode(&change);
            assert_eq!(decode(&bytes), Some(change));
            assert_eq!(decode(&[&bytes[..], &[0]].concat()), None);
        }
        for bytes in [&[][..], &[0], &[3], &[1], &[2, 0, 0, 0, 0, 0, 0, 0, 0], &[5]] {
            assert_eq!(decode(bytes), None, "{bytes:?}");
        }
        let mut state = ConfState {
            voters: vec![1, 2],
            learners: vec![3],
            ..ConfState::default()
        };
        let alone = encode_membership(&state);
        assert_eq!(
            alone.len(),
            2 + 16 + 2 + 8,
            "the released format has no outgoing voters"
        );
        assert_eq!(decode_membership(&alone).expect("readable"), state);
        state.voters_outgoing = vec![1, 4];
        assert_eq!(decode_membership(&encode_membership(&state)).expect("readable"), state);
    }
}
