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

const LOG_TARGET: &str = "consensus::replica::doubt";

/// The votes that a candidate has got in one election.
#[derive(Debug, Default)]
pub(super) struct Ballot {
    /// Whether they are pre-votes, and the term.
    of: Option<(MessageType, u64)>,
    granted: BTreeSet<u64>,
    /// The last term that it has led in this life: of that it has all.
    led: u64,
}

impl Core {
    /// Whether this replica's log may lack what was lost in that term.
    fn may_lack(&self, lost_in: u64) -> bool {
        lost_in > self.ballot.led && self.node.raft.raft_log.last_term() <= lost_in
    }

    /// Has its answers say that it is in doubt, if it is.
    pub(super) fn tell_doubt(&self, messages: &mut [Message]) {
        let lost_in = self.cache.noted.lost_in;
        if self.may_lack(lost_in) {
            let tells = |it: &&mut Message| is_vote(it) || it.msg_type == MessageType::MsgAppendResponse;
            for message in messages.iter_mut().filter(tells) {
                message.context = Bytes::copy_from_slice(&lost_in.to_be_bytes());
            }
        }
    }

    /// Has Raft take a peer's message; a vote once it counts.
    pub(super) fn step_in_doubt(&mut self, message: Message) -> raft::Result<()> {
        if is_vote(&message) {
            return self
                .count(message)
                .into_iter()
                .try_for_each(|vote| self.node.step(vote));
        }
        let raft = &self.node.raft;
        if raft.state == StateRole::Leader {
            self.ballot.led = raft.term;
        }
        let ends_term = message.msg_type == MessageType::MsgAppendResponse
            && raft.state == StateRole::Leader
            && message.term == raft.term + 1
            && lost_in(&message) > 0;
        self.node.step(message)?;
        if ends_term && self.node.store().conf_state.voters.len() > 1 {
            // Nobody else wants to lead: the others need not wait until they miss this one.
            let msg_type = MessageType::MsgTimeoutNow;
            self.node.raft.step(Message {
                msg_type,
                ..Message::default()
            })?;
        }
        Ok(())
    }

    /// The votes that count, now that this one has come.
    fn count(&mut self, vote: Message) -> Vec<Message> {
        let raft = &self.node.raft;
        let election = match raft.state {
            StateRole::PreCandidate => (MessageType::MsgRequestPreVoteResponse, raft.term + 1),
            StateRole::Candidate => (MessageType::MsgRequestVoteResponse, raft.term),
            StateRole::Follower | StateRole::Leader => return Vec::new(),
        };
        if election != (vote.msg_type, vote.term) {
            return Vec::new();
        }
        if self.ballot.of.replace(election) != Some(election) {
            self.ballot.granted.clear();
        }
        self.ballot.granted.insert(vote.from);
        let members = &self.node.store().conf_state;
        let mut voters = members.voters.iter().chain(&members.voters_outgoing);
        if voters.all(|id| *id == raft.id || self.ballot.granted.contains(id)) {
            if raft.state == StateRole::Candidate && self.may_lack(self.cache.noted.lost_in) {
                let end = self.node.store().log.end().offset;
                tracing::warn!(target: LOG_TARGET, group = %self.group, end, "elected the longest log after a power loss with write.caching; records after its end may be lost");
            }
            let granted = std::mem::take(&mut self.ballot.granted).into_iter();
            return granted.map(|from| Message { from, ..vote.clone() }).collect();
        }
        // Raft has counted this replica's own vote already.
        match self.may_lack(lost_in(&vote).max(self.cache.noted.lost_in)) {
            true => Vec::new(),
            false => vec![vote],
        }
    }
}

/// Whether it grants a vote, or a pre-vote.
fn is_vote(message: &Message) -> bool {
    use MessageType::{MsgRequestPreVoteResponse, MsgRequestVoteResponse};
    matches!(message.msg_type, MsgRequestPreVoteResponse | MsgRequestVoteResponse) && !message.reject
}

/// The term of which who answers may have lost batches; 0 for none.
fn lost_in(answer: &Message) -> u64 {
    answer.context[..].try_into().map_or(0, u64::from_be_bytes)
}
