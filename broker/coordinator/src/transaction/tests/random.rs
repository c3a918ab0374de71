//! Randomized version 2 requests from current and stale epochs, with lost records, failed markers and coordinator
//! failovers.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::ResponseError;
use proptest::prelude::*;

use super::rig::{BEGIN_MS, Rig, TIMEOUT_MS, add, end, init};
use crate::machine::Token;
use crate::transaction::{Producer, Transaction, TransactionRequest};

/// The requests and responses as the clients saw them.
#[derive(Default)]
struct ClientHistory {
    producers: Vec<Producer>,
    pending: BTreeMap<Token, TransactionRequest>,
    /// By producer id and epoch: the partitions that were added, and how the transaction has ended.
    added: BTreeSet<((i64, i16), i32)>,
    ended: BTreeMap<(i64, i16), bool>,
}

impl ClientHistory {
    fn record_replies(&mut self, rig: &mut Rig) {
        for (token, reply) in std::mem::take(&mut rig.replies) {
            let request = self.pending.remove(&token).expect("each request gets one response");
            let Ok(response) = reply.result else { continue };
            self.producers.push(response.producer);
            match request {
                TransactionRequest::Add {
                    producer, partitions, ..
                } => {
                    let key = (producer.id, producer.epoch);
                    assert!(
                        !self.ended.contains_key(&key),
                        "{producer:?} continues after its transaction ended"
                    );
                    self.added.extend(partitions.iter().map(|(_, index)| (key, *index)));
                }
                TransactionRequest::End { producer, commits, .. } => {
                    let before = self.ended.insert((producer.id, producer.epoch), commits);
                    assert_ne!(before, Some(!commits), "{producer:?} both committed and aborted");
                }
                _ => {}
            }
        }
    }
}

proptest! {
    #[test]
    fn transaction_has_same_outcome_in_all_partitions(
        epochs_left in 0_i16..6,
        steps in prop::collection::vec((0_u8..16, any::<u8>()), 1..120),
    ) {
        let first = Producer { id: 7, epoch: Producer::LAST_EPOCH - epochs_left };
        let mut rig = Rig::with(&Transaction::empty(first, None, TIMEOUT_MS as i32, BEGIN_MS));
        let mut history = ClientHistory { producers: vec![first], ..ClientHistory::default() };
        for (step, chance) in steps {
            // Usually picks the newest producer.
            let back = usize::from(chance.saturating_sub(200)) % history.producers.len();
            let producer = history.producers[history.producers.len() - 1 - back];
            let request = match step {
                0 => Some(init((chance % 2 == 0).then_some(producer))),
                1..=3 => Some(add(producer, &[i32::from(chance % 3)], true)),
                4..=5 => Some(end(producer, chance % 3 != 0, true)),
                _ => None,
            };
            match (step, request) {
                (_, Some(request)) => _ = history.pending.insert(rig.submit(request.clone()), request),
                (6..=9, _) => rig.commit(),
                (10..=12, _) => rig.execute_order(|index| (chance >> index) & 9 != 0),
                (13, _) => rig.fail(ResponseError::NotEnoughReplicas),
                (14, _) => rig.advance(if chance < 30 { TIMEOUT_MS } else { 400 }),
                _ => rig.reload(chance % 2 == 0),
            }
            history.record_replies(&mut rig);
        }
        for _ in 0..3 {
            rig.run_until_idle();
            rig.advance(TIMEOUT_MS);
        }
        history.record_replies(&mut rig);
        prop_assert!(history.pending.is_empty());
        // A marker carries its transaction's epoch plus one.
        let mut marked = BTreeMap::new();
        for (producer, commits, _) in &rig.markers {
            prop_assert_ne!(marked.insert((producer.id, producer.epoch - 1), *commits), Some(!commits));
        }
        for ((id, epoch), index) in history.added {
            let commits = history.ended.get(&(id, epoch)).or(marked.get(&(id, epoch))).copied();
            let marker = commits.map(|commits| (Producer { id, epoch: epoch + 1 }, commits, index));
            prop_assert!(marker.is_some_and(|marker| rig.markers.contains(&marker)), "{marker:?} of {id}, {epoch}");
        }
    }
}
