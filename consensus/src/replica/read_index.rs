//! ReadIndex: the offset that a linearizable read must see.
//!
//! A deposed leader may not know that it is deposed. So a reader starts a round: the leader, which may be another member, confirms
//! its leadership with a majority and returns its commit index. That index covers everything committed before the round began.

use bytes::Bytes;
use raft::ReadState;
use raft::eraftpb::{Entry, Message, MessageType};
use storage::planted::{Bug, is_planted};

use super::{Core, Replica, State};
use crate::error::ReplicaError;

/// Bytes of what a round is known by: whose it is, and its number.
const CONTEXT: usize = 16;

/// The unfinished ReadIndex rounds of one replica.
#[derive(Debug)]
pub(super) struct ReadIndexRounds {
    /// No other replica has this, nor this one in another life: an old round must not answer for a new one.
    asker: u64,
    /// Rounds that were answered, each with the index that has to be applied.
    answered: Vec<(u64, u64)>,
}

impl ReadIndexRounds {
    pub(super) fn new(asker: u64) -> Self {
        ReadIndexRounds {
            asker,
            answered: Vec::new(),
        }
    }

    /// The context of a round.
    fn context(&self, round: u64) -> Vec<u8> {
        [self.asker.to_be_bytes(), round.to_be_bytes()].concat()
    }

    /// Raft has the answers to some rounds.
    pub(super) fn note(&mut self, states: Vec<ReadState>) {
        for state in states {
            let context: Result<[u8; CONTEXT], _> = state.request_ctx.try_into();
            let Ok(context) = context else { continue };
            let (asker, round) = context.split_at(CONTEXT / 2);
            if asker == self.asker.to_be_bytes() {
                let round = u64::from_be_bytes(round.try_into().expect("8 bytes"));
                self.answered.push((round, state.index));
            }
        }
    }

    /// The last of the rounds whose index is applied.
    fn take(&mut self, applied: u64) -> Option<u64> {
        let is_there = |(_, index): &(u64, u64)| *index <= applied;
        let last = self
            .answered
            .iter()
            .filter(|it| is_there(it))
            .map(|(round, _)| *round)
            .max();
        self.answered.retain(|it| !is_there(it));
        last
    }
}

impl Replica {
    /// Begins a round, whose number is higher than those before. It may be lost, as any message: then a later one does.
    pub fn begin_reading(&mut self, round: u64) -> Result<(), ReplicaError> {
        self.run(|core| {
            let context = core.reading.context(round);
            if is_planted(Bug::ReadWithoutMajority) && core.leadership.established_epoch().is_some() {
                let index = core.applied;
                core.note_read(vec![ReadState {
                    index,
                    request_ctx: context,
                }]);
                return Ok(());
            }
            core.node.read_index(context);
            core.pump()
        })
    }

    /// The last round that is over: all is applied here that was committed anywhere when it began.
    pub fn take_read(&mut self) -> Option<u64> {
        match &mut self.state {
            State::Up(core) => {
                let applied = core.applied;
                core.reading.take(applied)
            }
            _ => None,
        }
    }

    /// Whether this replica leads, nobody else has a say in that, and all is applied that was committed before.
    pub fn leads_alone(&self) -> bool {
        self.is_alone() && self.leadership.established_epoch().is_some()
    }
}

impl Core {
    pub(super) fn note_read(&mut self, states: Vec<ReadState>) {
        if !states.is_empty() {
            self.reading.note(states);
        }
    }
}

/// Whether it is about a round.
pub(super) fn is_of_reading(message: &Message) -> bool {
    matches!(
        message.msg_type,
        MessageType::MsgReadIndex | MessageType::MsgReadIndexResp
    )
}

/// Raft has a round's context where batches are named. Between nodes it stands apart.
pub(super) fn to_be_sent(message: &mut Message) {
    if is_of_reading(message) {
        let entry = message.take_entries().into_iter().next();
        message.context = entry.map_or_else(Bytes::new, |entry| entry.data);
    }
}

/// The same back.
pub(super) fn as_raft_has_it(message: &mut Message) {
    if is_of_reading(message) {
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
    fn a_round_is_over_when_what_it_needs_is_applied() {
        let mut reading = ReadIndexRounds::new(7);
        let state = |asker: u64, round: u64, index| ReadState {
            index,
            request_ctx: ReadIndexRounds::new(asker).context(round),
        };
        reading.note(vec![state(7, 1, 10), state(7, 2, 12), state(8, 9, 1)]);
        assert_eq!(reading.take(9), None);
        assert_eq!(reading.take(11), Some(1));
        assert_eq!(reading.take(11), None);
        reading.note(vec![state(7, 3, 12)]);
        assert_eq!(reading.take(12), Some(3));
        assert!(reading.answered.is_empty());
    }

    #[test]
    fn a_round_goes_to_the_leader_and_back() {
        let mut message = Message {
            msg_type: MessageType::MsgReadIndex,
            entries: vec![Entry {
                data: Bytes::from_static(b"round"),
                ..Entry::default()
            }]
            .into(),
            ..Message::default()
        };
        let as_it_was = message.clone();
        to_be_sent(&mut message);
        assert!(message.entries.is_empty() && &message.context[..] == b"round");
        as_raft_has_it(&mut message);
        assert_eq!(message, as_it_was);
    }
}
