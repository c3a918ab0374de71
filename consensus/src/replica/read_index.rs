//! ReadIndex: the offset that a linearizable read must see.
//!
//! A deposed leader may not know that it is deposed. So a reader starts a round: the leader, which may be another member, confirms
//! its leadership with a majority and returns its commit index. That index covers everything committed before the round began.

use bytes::Bytes;
use raft::ReadState;
use raft::eraftpb::{Entry, Message, MessageType};
use storage::planted::Bug;

use super::{Replica, State};
use crate::error::ReplicaError;

/// The unfinished ReadIndex rounds of one replica.
#[derive(Debug)]
pub(super) struct ReadIndexRounds {
    /// Unique per replica and restart, so that a stale response cannot complete a new round.
    requester_id: u64,
    /// Rounds that the leader has confirmed, each with its read index.
    confirmed: Vec<(u64, u64)>,
}

impl ReadIndexRounds {
    pub(super) fn new(requester_id: u64) -> Self {
        ReadIndexRounds {
            requester_id,
            confirmed: Vec::new(),
        }
    }

    fn context(&self, round: u64) -> Vec<u8> {
        [self.requester_id.to_be_bytes(), round.to_be_bytes()].concat()
    }

    /// Records the read indexes that Raft returned for this replica's rounds.
    pub(super) fn record(&mut self, states: Vec<ReadState>) {
        for state in states {
            if let ([requester_id, round], []) = state.request_ctx.as_chunks()
                && *requester_id == self.requester_id.to_be_bytes()
            {
                self.confirmed.push((u64::from_be_bytes(*round), state.index));
            }
        }
    }

    /// Removes the rounds whose read index is applied, and returns the latest.
    fn take_completed(&mut self, applied: u64) -> Option<u64> {
        let completed = self.confirmed.extract_if(.., |(_, index)| *index <= applied);
        completed.map(|(round, _)| round).max()
    }
}

impl Replica {
    /// Starts a ReadIndex round. Round numbers must increase. If a round's message is lost, a later round covers it.
    pub fn begin_reading(&mut self, round: u64) -> Result<(), ReplicaError> {
        self.with_core(|core| {
            if core.leadership.established_epoch().is_some() && Bug::ReadWithoutMajority.is_planted() {
                core.read_rounds.confirmed.push((round, core.applied));
                return Ok(());
            }
            core.node.read_index(core.read_rounds.context(round));
            core.drive_raft()
        })
    }

    /// Returns the latest completed round: every entry committed before that round began is applied on this replica.
    pub fn take_read(&mut self) -> Option<u64> {
        match &mut self.state {
            State::Up(core) => core.read_rounds.take_completed(core.applied),
            _ => None,
        }
    }

    /// Whether this replica is the leader and only member, and has applied all entries of earlier terms.
    pub fn is_sole_leader(&self) -> bool {
        self.is_alone() && self.leadership.established_epoch().is_some()
    }
}

pub(super) fn is_read_index(message: &Message) -> bool {
    matches!(
        message.msg_type,
        MessageType::MsgReadIndex | MessageType::MsgReadIndexResp
    )
}

/// raft-rs puts a ReadIndex context in `entries`. On the wire, entries refer to batches, so it moves to `context`.
pub(super) fn read_context_to_wire(message: &mut Message) {
    if is_read_index(message) {
        let entry = message.take_entries().into_iter().next();
        message.context = entry.map_or_else(Bytes::new, |entry| entry.data);
    }
}

/// The inverse of [`read_context_to_wire`].
pub(super) fn read_context_from_wire(message: &mut Message) {
    if is_read_index(message) {
        let entry = Entry {
            data: std::mem::take(&mut message.context),
            ..Entry::default()
        };
        message.entries = vec![entry].into();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn round_completes_when_read_index_is_applied() {
        let mut rounds = ReadIndexRounds::new(7);
        let state = |requester_id: u64, round: u64, index| ReadState {
            index,
            request_ctx: ReadIndexRounds::new(requester_id).context(round),
        };
        rounds.record(vec![state(7, 1, 10), state(7, 2, 12), state(8, 9, 1)]);
        assert_eq!(rounds.take_completed(9), None);
        assert_eq!(rounds.take_completed(11), Some(1));
        assert_eq!(rounds.take_completed(11), None);
        rounds.record(vec![state(7, 3, 12)]);
        assert_eq!(rounds.take_completed(12), Some(3));
        assert!(rounds.confirmed.is_empty());
    }

    #[test]
    fn read_context_round_trips() {
        let mut message = Message {
            msg_type: MessageType::MsgReadIndex,
            entries: vec![Entry {
                data: Bytes::from_static(b"round"),
                ..Entry::default()
            }]
            .into(),
            ..Message::default()
        };
        let original = message.clone();
        read_context_to_wire(&mut message);
        assert!(message.entries.is_empty() && &message.context[..] == b"round");
        read_context_from_wire(&mut message);
        assert_eq!(message, original);
    }
}
