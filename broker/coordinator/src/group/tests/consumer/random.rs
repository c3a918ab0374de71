//! Randomized test of one group with consumers of both protocols. Consumers join, leave, crash and lose responses;
//! topics are created, expanded and deleted; appends fail or are delayed; the coordinator restarts from its log, a
//! compacted log or a checkpoint.
//!
//! At every step, no two stored members consume the same partition, and no request gets two responses. With no append
//! pending, the group matches its records. After the faults stop, every subscribed partition is eventually consumed by
//! a subscriber. After all members leave, no state remains.
//!
//! `WEIR_SEEDS=10000` runs more seeds, `WEIR_SEED=7` one.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use kafka_protocol::ResponseError;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use uuid::Uuid;

use super::clients::{Consumer, NextRequest, TOPICS};
use super::rig::{Topics, describe};
use crate::group::group_entry::Kind;
use crate::group::records::{GroupMetadata, GroupRecordKey, RecordKind};
use crate::group::tests::harness::{GROUP, Record};
use crate::group::*;

const SEEDS: u64 = 60;
const STEPS: usize = 500;
const CONSUMERS: usize = 5;

struct World {
    random: StdRng,
    config: GroupConfig,
    topics: Topics,
    deleted: BTreeSet<&'static str>,
    shard: Shard,
    now: Now,
    consumers: Vec<Consumer>,
    /// Probability that a starting consumer uses the classic protocol.
    classic_ratio: f64,
    has_faults: bool,
    last_number: u64,
    unanswered: BTreeSet<Token>,
    lookups: Vec<Lookup>,
    uncommitted: VecDeque<(AppendId, Vec<Record>)>,
    log: Vec<Record>,
    /// The history of the group's type.
    types: Vec<&'static str>,
}

impl World {
    fn new(seed: u64) -> Self {
        let mut random = StdRng::seed_from_u64(seed);
        let mut config = GroupConfig {
            initial_rebalance_delay_ms: 500,
            offsets_retention_check_interval_ms: 20_000,
            ..GroupConfig::default()
        };
        config.consumer.timing.session_timeout.default_ms = 10_000;
        config.consumer.timing.assignment_interval.default_ms = *[0, 1_000].choose(&mut random).unwrap();
        config.consumer.may_downgrade = random.random_bool(0.8);
        let topics = Topics::new();
        topics.grow(TOPICS[0], 4);
        let mut world = Self {
            shard: Shard::new(config.clone(), Box::new(Uuid::nil)),
            classic_ratio: *[0.0, 0.4, 0.8].choose(&mut random).unwrap(),
            consumers: vec![Consumer::default(); CONSUMERS],
            now: Now {
                monotonic_ms: 0,
                wall_ms: 1_000_000,
            },
            deleted: BTreeSet::new(),
            has_faults: true,
            last_number: 0,
            unanswered: BTreeSet::new(),
            lookups: Vec::new(),
            uncommitted: VecDeque::new(),
            log: Vec::new(),
            types: Vec::new(),
            random,
            config,
            topics,
        };
        for number in 0..CONSUMERS {
            world.subscribe(number);
            world.consumers[number].instance = world.random.random_bool(0.3).then(|| format!("i{number}"));
        }
        world.restart();
        world
    }

    fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    fn token(&mut self) -> Token {
        let token = Token(self.next_number());
        self.unanswered.insert(token);
        token
    }

    fn step(&mut self) {
        let number = self.random.random_range(0..CONSUMERS);
        let topic = *TOPICS.choose(&mut self.random).unwrap();
        match self.random.random_range(0..200) {
            0..100 => self.send(number),
            100..140 => self.commit(),
            140..160 => self.advance(300),
            160..162 => self.advance(4_000),
            162..172 => self.run_regex_lookup(),
            172..180 if !self.consumers[number].is_running => self.start(number),
            180..186 => self.stop(number),
            // A classic group ignores a changed subscription when a static member returns.
            186..190 if self.consumers[number].instance.is_none() => self.subscribe(number),
            190..193 if !self.deleted.contains(topic) => drop(self.topics.grow(topic, 2)),
            193 if self.random.random_bool(0.3) => {
                self.deleted.insert(topic);
                self.topics.delete(topic);
            }
            194..196 => self.consumers[number].abandon_request(),
            196..198 => {
                for (id, _) in std::mem::take(&mut self.uncommitted) {
                    self.shard
                        .appended(id, Err(ResponseError::NotLeaderOrFollower), self.now);
                }
            }
            198 => self.restart(),
            _ => {}
        }
        // Sometimes let requests arrive while effects are still queued.
        if self.random.random_bool(0.7) {
            self.run_effects();
        }
    }

    fn subscribe(&mut self, number: usize) {
        let (random, consumer) = (&mut self.random, &mut self.consumers[number]);
        consumer.topics = TOPICS
            .into_iter()
            .filter(|topic| random.random_bool(if *topic == TOPICS[0] { 0.8 } else { 0.3 }))
            .collect();
        consumer.prefix = *[None, None, Some('a'), Some('b')].choose(random).unwrap();
        consumer.assignor = *[None, Some("range"), Some("uniform")].choose(random).unwrap();
        consumer.abandon_request();
        consumer.next = NextRequest::Join;
    }

    fn start(&mut self, number: usize) {
        let is_classic = self.random.random_bool(self.classic_ratio);
        let id = if is_classic {
            String::new()
        } else {
            format!("m{}", self.next_number())
        };
        let before = std::mem::take(&mut self.consumers[number]);
        self.consumers[number] = Consumer {
            is_running: true,
            is_classic,
            id,
            instance: before.instance,
            topics: before.topics,
            prefix: before.prefix,
            assignor: before.assignor,
            ..Consumer::default()
        };
    }

    fn stop(&mut self, number: usize) {
        if self.consumers[number].is_running && self.random.random_bool(0.7) {
            let token = self.token();
            self.consumers[number].leave(&mut self.shard, token, self.now);
        }
        let consumer = &mut self.consumers[number];
        consumer.is_running = false;
        consumer.reading.clear();
        consumer.abandon_request();
    }

    fn send(&mut self, number: usize) {
        if self.consumers[number].is_running && self.consumers[number].in_flight.is_none() {
            let (token, image) = (self.token(), self.topics.image());
            let follows = !self.has_faults || self.random.random_bool(0.5);
            self.consumers[number].send(&mut self.shard, token, follows, &image, self.now);
            self.lookups.extend(self.shard.take_lookup(GROUP, self.now));
        }
    }

    fn run_regex_lookup(&mut self) {
        if let Some(lookup) = self.lookups.pop() {
            self.shard.apply_lookup(lookup.run(|_| true), self.now);
        }
    }

    fn advance(&mut self, ms: u64) {
        self.now.monotonic_ms += ms;
        self.now.wall_ms += ms as i64;
        self.shard.tick(self.now);
    }

    fn commit(&mut self) {
        for _ in 0..self.random.random_range(1..6) {
            if let Some((id, records)) = self.uncommitted.pop_front() {
                let offset = self.log.len() as i64;
                self.log.extend(records);
                self.shard.appended(id, Ok(offset), self.now);
            }
        }
    }

    /// Executes the effects, as the coordinator runtime does.
    fn run_effects(&mut self) {
        while let Some(effect) = self.shard.poll_effect() {
            let is_faulty = self.has_faults && self.random.random_bool(0.04);
            match effect {
                Effect::Append { id, .. } if is_faulty => {
                    self.shard.appended(id, Err(ResponseError::NotEnoughReplicas), self.now);
                }
                Effect::Append { id, records } => self.uncommitted.push_back((id, records)),
                Effect::Respond { token, response } => {
                    assert!(self.unanswered.remove(&token), "{token:?} was answered twice");
                    match self.consumers.iter_mut().find(|it| it.in_flight == Some(token)) {
                        Some(consumer) if is_faulty => consumer.abandon_request(),
                        Some(consumer) => consumer.receive(response, &self.topics.image()),
                        None => {}
                    }
                }
                other => panic!("unexpected effect {other:?}"),
            }
        }
        self.check_exclusive_ownership();
        if self.uncommitted.is_empty() {
            self.check_records();
        }
    }

    /// Restarts the coordinator. A random prefix of the uncommitted appends survives.
    fn restart(&mut self) {
        let checkpoint = self.random.random_bool(0.3).then(|| self.shard.checkpoint());
        let survivors = self.random.random_range(0..=self.uncommitted.len());
        let survivors = std::mem::take(&mut self.uncommitted).into_iter().take(survivors);
        self.log.extend(survivors.flat_map(|(_, records)| records));
        if checkpoint.is_none() && self.random.random_bool(0.5) {
            let last: BTreeMap<_, _> = self
                .log
                .iter()
                .enumerate()
                .map(|(at, (key, _))| (key.clone(), at))
                .collect();
            let kept = self
                .log
                .iter()
                .enumerate()
                .filter(|(at, (key, value))| last[key] == *at && value.is_some());
            self.log = kept.map(|(_, record)| record.clone()).collect();
        }
        let mut next = u128::from(self.next_number()) << 64;
        let uuids = Box::new(move || {
            next += 1;
            Uuid::from_u128(next)
        });
        self.shard = self.topics.shard(&self.config, uuids, &[]);
        if let Some(checkpoint) = checkpoint {
            self.shard.restore(&checkpoint).unwrap();
        }
        for (offset, (key, value)) in self.log.iter().enumerate() {
            self.shard.load_record(key, value.as_deref(), offset as i64).unwrap();
        }
        self.shard.load_finished(self.now);
        self.unanswered.clear();
        self.consumers.iter_mut().for_each(Consumer::abandon_request);
    }

    fn check_exclusive_ownership(&mut self) {
        let Some(group) = self.shard.groups.get(GROUP) else {
            return;
        };
        if self.types.last() != Some(&group.kind.name()) && !group.kind.is_empty() {
            self.types.push(group.kind.name());
        }
        let classic = group
            .stored_metadata
            .as_deref()
            .map(|value| GroupMetadata::decode(value).unwrap());
        assert!(
            classic.is_none() || group.stored.is_empty(),
            "the log has a group of both types"
        );
        let mut readers = BTreeMap::new();
        for consumer in &mut self.consumers {
            let is_member = match &classic {
                Some(classic) => {
                    // A classic group rebalances without a late static member and rejects its requests, so its reads do
                    // not count.
                    if consumer.instance.is_some() && consumer.epoch != classic.generation && consumer.is_classic {
                        consumer.reading.clear();
                    }
                    classic.members.iter().any(|member| member.member_id == consumer.id)
                }
                None => group.stored.contains_key(&GroupRecordKey::Consumer(RecordKind::Member(
                    consumer.id.as_str().into(),
                ))),
            };
            for partition in consumer.reading.iter().filter(|_| is_member) {
                if let Some(other) = readers.insert(*partition, consumer.id.clone()) {
                    panic!("{partition:?} is read by {other} and by {}", consumer.id);
                }
            }
        }
    }

    fn check_records(&self) {
        let Some(group) = self.shard.groups.get(GROUP) else {
            return;
        };
        let Kind::Consumer(consumer) = &group.kind else {
            return assert!(
                group.stored.is_empty(),
                "a classic group has records of another group type"
            );
        };
        for part in group.record_keys() {
            let stored = group.stored.get(&part).cloned();
            let GroupRecordKey::Consumer(part) = part else {
                panic!("unexpected record {part:?}");
            };
            // A new group's epochs are not written.
            let is_unwritten = stored.is_none() && matches!(part, RecordKind::Epoch | RecordKind::TargetEpoch);
            assert!(
                is_unwritten || consumer.record_value(&part) == stored,
                "{part:?} is not what is stored"
            );
        }
    }

    fn fault_free_round(&mut self) {
        self.advance(500);
        for number in 0..CONSUMERS {
            self.send(number);
            self.run_regex_lookup();
            self.run_effects();
            while !self.uncommitted.is_empty() {
                self.commit();
                self.run_effects();
            }
        }
    }

    fn has_converged(&self) -> bool {
        let running = || self.consumers.iter().filter(|consumer| consumer.is_running);
        let is_settled = self
            .shard
            .groups
            .get(GROUP)
            .is_none_or(|group| ["Stable", "Empty"].contains(&group.kind.state_name()));
        is_settled
            && self.topics.image().topics().all(|topic| {
                let is_wanted = running().any(|consumer| consumer.subscribes_to(&topic.name));
                (0..topic.partitions.len() as i32).all(|index| {
                    let readers = running().filter(|consumer| consumer.reading.contains(&(topic.id, index)));
                    readers
                        .map(|it| it.subscribes_to(&topic.name))
                        .eq(is_wanted.then_some(true))
                })
            })
    }

    fn finish(&mut self) {
        self.has_faults = false;
        (0..60).for_each(|_| self.fault_free_round());
        let converges = (0..200).any(|_| {
            self.fault_free_round();
            self.has_converged()
        });
        assert!(converges, "{:#?}\n{:#?}", self.consumers, self.shard.groups.get(GROUP));

        let mut replayed = self.topics.shard(&self.config, Box::new(Uuid::nil), &self.log);
        replayed.load_finished(self.now);
        assert_eq!(replayed.checkpoint(), self.shard.checkpoint());
        assert_eq!(describe(&replayed).members, describe(&self.shard).members);
        assert_eq!(describe(&replayed).group_epoch, describe(&self.shard).group_epoch);
        drop(replayed);

        self.consumers
            .iter_mut()
            .for_each(|consumer| consumer.is_running = false);
        for _ in 0..20 {
            self.advance(30_000);
            self.fault_free_round();
        }
        assert_eq!(self.unanswered, BTreeSet::new());
        assert_eq!((self.shard.group_count(), self.config.member_memory.used()), (0, 0));
        let left: BTreeMap<_, _> = self.log.iter().cloned().collect();
        assert!(left.values().all(Option::is_none), "records are left: {left:?}");
    }
}

#[test]
fn random_workload_preserves_consumer_group_invariants() {
    let number = |name| std::env::var(name).ok().map(|text| text.parse::<u64>().unwrap());
    let seeds = number("WEIR_SEED").map_or(0..number("WEIR_SEEDS").unwrap_or(SEEDS), |seed| seed..seed + 1);
    let mut migrations = 0;
    for seed in seeds.clone() {
        eprintln!("seed {seed}");
        let mut world = World::new(seed);
        (0..STEPS).for_each(|_| world.step());
        world.finish();
        migrations += world.types.len().saturating_sub(1);
    }
    assert!(
        migrations >= seeds.count() / 2,
        "groups changed their type only {migrations} times"
    );
}

#[test]
fn same_seed_produces_same_log() {
    let log = |seed| {
        let mut world = World::new(seed);
        (0..STEPS).for_each(|_| world.step());
        world.log
    };
    assert_eq!(log(7), log(7));
    assert_ne!(log(7), log(8));
}
