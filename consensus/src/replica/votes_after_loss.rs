//! Elections with replicas that may have lost unsynced batches after acknowledging them: see [`write_caching`](super::write_caching).
//!
//! Such a replica cannot tell whether a candidate has every committed entry. Its vote names the term of the possible loss, and
//! counts for a candidate that led that term or has an entry of a later one. Otherwise it counts only if all voters vote: then the
//! longest log wins, and nothing that any of them still has is lost.
//!
//! Invariant: no replica ever has to retract a record that it has exposed to readers.

use std::collections::BTreeSet;

use bytes::Bytes;
use raft::StateRole;
use raft::eraftpb::{Message, MessageType};

use super::Core;

/// The votes that a candidate has received in one election.
#[derive(Debug, Default)]
pub(super) struct VoteTally {
    /// The vote type (pre-vote or vote) and term.
    election: Option<(MessageType, u64)>,
    granted: BTreeSet<u64>,
    /// The last term in which this replica was leader since it was opened. It has all entries of that term.
    last_led_term: u64,
}

impl Core {
    /// Whether this replica's log may lack entries that were lost in term `lost_in`.
    fn may_lack_entries(&self, lost_in: u64) -> bool {
        lost_in > self.votes.last_led_term && self.node.raft.raft_log.last_term() <= lost_in
    }

    /// Adds the term of a possible data loss, if any, to votes and append responses.
    pub(super) fn attach_loss_term(&self, messages: &mut [Message]) {
        let lost_in = self.cache.journaled.lost_in;
        if self.may_lack_entries(lost_in) {
            let needs_term = |it: &&mut Message| is_vote(it) || it.msg_type == MessageType::MsgAppendResponse;
            for message in messages.iter_mut().filter(needs_term) {
                message.context = Bytes::copy_from_slice(&lost_in.to_be_bytes());
            }
        }
    }

    /// Passes a message to Raft, but holds back votes until it is safe to count them.
    pub(super) fn step_loss_aware(&mut self, message: Message) -> raft::Result<()> {
        if is_vote(&message) {
            return self
                .tally_vote(message)
                .into_iter()
                .try_for_each(|vote| self.node.step(vote));
        }
        let raft = &self.node.raft;
        if raft.state == StateRole::Leader {
            self.votes.last_led_term = raft.term;
        }
        let ends_term = message.msg_type == MessageType::MsgAppendResponse
            && raft.state == StateRole::Leader
            && message.term == raft.term + 1
            && loss_term(&message) > 0;
        self.node.step(message)?;
        if ends_term && self.node.store().conf_state.voters.len() > 1 {
            // A follower has ended this leader's term to report a possible data loss. There is no other candidate, so
            // campaign now instead of waiting for an election timeout.
            let msg_type = MessageType::MsgTimeoutNow;
            self.node.raft.step(Message {
                msg_type,
                ..Message::default()
            })?;
        }
        Ok(())
    }

    /// Records `vote` and returns the votes that Raft may now count.
    fn tally_vote(&mut self, vote: Message) -> Vec<Message> {
        let raft = &self.node.raft;
        let election = match raft.state {
            StateRole::PreCandidate => (MessageType::MsgRequestPreVoteResponse, raft.term + 1),
            StateRole::Candidate => (MessageType::MsgRequestVoteResponse, raft.term),
            StateRole::Follower | StateRole::Leader => return Vec::new(),
        };
        if election != (vote.msg_type, vote.term) {
            return Vec::new();
        }
        if self.votes.election.replace(election) != Some(election) {
            self.votes.granted.clear();
        }
        self.votes.granted.insert(vote.from);
        let members = &self.node.store().conf_state;
        let mut voters = members.voters.iter().chain(&members.voters_outgoing);
        if voters.all(|id| *id == raft.id || self.votes.granted.contains(id)) {
            if raft.state == StateRole::Candidate && self.may_lack_entries(self.cache.journaled.lost_in) {
                let end = self.node.store().log.end().offset;
                tracing::warn!(group = %self.group, end, "elected the longest log after a power loss with write.caching; records after its end may be lost");
            }
            let granted = std::mem::take(&mut self.votes.granted).into_iter();
            return granted.map(|from| Message { from, ..vote.clone() }).collect();
        }
        // Raft has counted this replica's own vote already.
        match self.may_lack_entries(loss_term(&vote).max(self.cache.journaled.lost_in)) {
            true => Vec::new(),
            false => vec![vote],
        }
    }
}

/// Whether the message grants a vote or pre-vote.
fn is_vote(message: &Message) -> bool {
    use MessageType::{MsgRequestPreVoteResponse, MsgRequestVoteResponse};
    matches!(message.msg_type, MsgRequestPreVoteResponse | MsgRequestVoteResponse) && !message.reject
}

/// The term in which the sender may have lost batches, or 0.
fn loss_term(response: &Message) -> u64 {
    response.context[..].try_into().map_or(0, u64::from_be_bytes)
}
