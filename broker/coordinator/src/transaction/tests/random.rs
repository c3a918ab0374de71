//! Requests of version 2 from any epoch that was ever given, among lost records, refused markers and new coordinators.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::ResponseError;
use proptest::prelude::*;

use super::rig::{BEGIN_MS, Rig, TIMEOUT_MS, add, end, init};
use crate::machine::Token;
use crate::transaction::{Producer, Transaction, TransactionRequest};

/// What clients were told.
#[derive(Default)]
struct Told {
    producers: Vec<Producer>,
    asked: BTreeMap<Token, TransactionRequest>,
    /// By producer id and epoch: the partitions that were added, and how the transaction has ended.
    added: BTreeSet<((i64, i16), i32)>,
    ended: BTreeMap<(i64, i16), bool>,
}

impl Told {
    fn hear(&mut self, rig: &mut Rig) {
        for (token, reply) in std::mem::take(&mut rig.replies) {
            let ask = self.asked.remove(&token).expect("each is answered once");
            let Ok(granted) = reply.result else { continue };
            self.producers.push(granted.producer);
            match ask {
                TransactionRequest::Add {
                    producer, partitions, ..
                } => {
                    let key = (producer.id, producer.epoch);
                    assert!(!self.ended.contains_key(&key), "{producer:?} goes on after its end");
                    self.added.extend(partitions.iter().map(|(_, index)| (key, *index)));
                }
                TransactionRequest::End { producer, commits, .. } => {
                    let before = self.ended.insert((producer.id, producer.epoch), commits);
                    assert_ne!(before, Some(!commits), "{producer:?} has ended both ways");
                }
                _ => {}
            }
        }
    }
}

proptest! {
    #[test]
    fn each_transaction_ends_one_way_in_all_its_partitions(
        epochs_left in 0_i16..6,
        steps in prop::collection::vec((0_u8..16, any::<u8>()), 1..120),
    ) {
        let first = Producer { id: 7, epoch: Producer::LAST_EPOCH - epochs_left };
        let mut rig = Rig::with(&Transaction::empty(first, None, TIMEOUT_MS as i32, BEGIN_MS));
        let mut told = Told { producers: vec![first], ..Told::default() };
        for (step, chance) in steps {
            // Mostly the last one.
            let back = usize::from(chance.saturating_sub(200)) % told.producers.len();
            let producer = told.producers[told.producers.len() - 1 - back];
            let ask = match step {
                0 => Some(init((chance % 2 == 0).then_some(producer))),
                1..=3 => Some(add(producer, &[i32::from(chance % 3)], true)),
                4..=5 => Some(end(producer, chance % 3 != 0, true)),
                _ => None,
            };
            match (step, ask) {
                (_, Some(ask)) => _ = told.asked.insert(rig.ask(ask.clone()), ask),
                (6..=9, _) => rig.commit(),
                (10..=12, _) => rig.carry_out(|index| (chance >> index) & 9 != 0),
                (13, _) => rig.fail(ResponseError::NotEnoughReplicas),
                (14, _) => rig.pass(if chance < 30 { TIMEOUT_MS } else { 400 }),
                _ => rig.reload(chance % 2 == 0),
            }
            told.hear(&mut rig);
        }
        for _ in 0..3 {
            rig.settle();
            rig.pass(TIMEOUT_MS);
        }
        told.hear(&mut rig);
        prop_assert!(told.asked.is_empty());
        // A marker names the epoch after its transaction's.
        let mut marked = BTreeMap::new();
        for (producer, commits, _) in &rig.markers {
            prop_assert_ne!(marked.insert((producer.id, producer.epoch - 1), *commits), Some(!commits));
        }
        for ((id, epoch), index) in told.added {
            let commits = told.ended.get(&(id, epoch)).or(marked.get(&(id, epoch))).copied();
            let marker = commits.map(|commits| (Producer { id, epoch: epoch + 1 }, commits, index));
            prop_assert!(marker.is_some_and(|marker| rig.markers.contains(&marker)), "{marker:?} of {id}, {epoch}");
        }
    }
}
