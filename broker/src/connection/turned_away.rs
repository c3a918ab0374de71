//! What a connection's batches were last told to come again for.
//!
//! A producer sends up to five batches of a partition without waiting. Where one is turned away for a moment (the leader is
//! not ready yet, say) and the moment ends, the next leaves a gap. Told of the gap, librdkafka takes a new epoch and sends
//! all that is unanswered under new numbers, also what an earlier leader has written: it would be in the log twice. So the
//! batches behind one that was turned away are told what that one was told.

use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};

use kafka_protocol::error::ResponseError;
use uuid::Uuid;

/// So many batches can be on their way behind one. A gap that outlasts them is a true one.
const BEHIND: u8 = 4;

/// A partition as a request names it: by its topic's name or id, and its index.
type Named = (String, Uuid, i32);

/// The partitions whose last batch on a connection was turned away: with which error, and how many more may be told it.
#[derive(Debug, Default)]
pub struct TurnedAway(Mutex<HashMap<Named, (ResponseError, u8)>>);

impl TurnedAway {
    /// Notes the error code that a batch has got, and gives the error to tell in its place, if there is one.
    pub(crate) fn instead(&self, topic: &str, id: Uuid, index: i32, code: i16) -> Option<ResponseError> {
        let mut turned = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if code == 0 && turned.is_empty() {
            return None;
        }
        let named = (topic.to_owned(), id, index);
        let last = turned.remove(&named);
        match (ResponseError::try_from_code(code)?, last) {
            (
                error @ (ResponseError::NotLeaderOrFollower
                | ResponseError::NotEnoughReplicas
                | ResponseError::RequestTimedOut),
                _,
            ) => {
                turned.insert(named, (error, BEHIND));
                None
            }
            (ResponseError::OutOfOrderSequenceNumber, Some((error, left @ 1..))) => {
                turned.insert(named, (error, left - 1));
                Some(error)
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GAP: i16 = 45;
    const NOT_LEADER: i16 = 6;

    fn told(turned: &TurnedAway, index: i32, code: i16) -> i16 {
        let instead = turned.instead("t", Uuid::nil(), index, code);
        instead.map_or(code, |error| error.code())
    }

    #[test]
    fn a_gap_is_told_once_no_batch_can_be_behind_the_one_turned_away() {
        let turned = TurnedAway::default();
        assert_eq!(told(&turned, 0, NOT_LEADER), NOT_LEADER);
        assert_eq!(told(&turned, 1, GAP), GAP);
        assert_eq!([GAP; 6].map(|code| told(&turned, 0, code)), [6, 6, 6, 6, GAP, GAP]);
    }

    #[test]
    fn a_batch_that_is_taken_ends_it() {
        let turned = TurnedAway::default();
        let codes = [NOT_LEADER, 0, GAP];
        assert_eq!(codes.map(|code| told(&turned, 0, code)), codes);
    }
}
