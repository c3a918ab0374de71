//! Randomized test of one share group with members and admin requests. Members join, leave, crash and lose responses;
//! topics are created, expanded and deleted; appends fail or are delayed; share state requests fail or arrive long
//! after their timeout; the coordinator restarts from its log, a compacted log or a checkpoint.
//!
//! At every step: only initialized partitions are assigned; only an admin request resets state that is in use; the log
//! lists every state; every request gets one response. With no append pending, the group matches its records. After the
//! faults stop, every subscribed partition is eventually consumed by subscribers. After the group is deleted, no state
//! remains.
//!
//! `WEIR_SEEDS=10000` runs more seeds, `WEIR_SEED=7` one.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use kafka_protocol::ResponseError;
use kafka_protocol::messages::ShareGroupHeartbeatResponse;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::rig::{alter_request, assignment, delete_request, group_id, heartbeat, logged_states, subscribe};
use crate::group::group_entry::Kind;
use crate::group::records::{GroupRecordKey, RecordKind};
use crate::group::tests::consumer::rig::{CLIENT, Topics};
use crate::group::tests::harness::{GROUP, Record, uuids};
use crate::group::topics::TopicPartition;
use crate::group::*;
use crate::machine::Machine;

const SEEDS: u64 = 60;
const STEPS: usize = 400;
const MEMBERS: usize = 4;
const TOPICS: [&str; 3] = ["a", "b", "c"];

#[derive(Debug, Clone, Default)]
struct Member {
    /// Empty while the member is stopped.
    topics: Vec<&'static str>,
    epoch: i32,
    /// The next heartbeat includes the subscription.
    sends_full: bool,
    in_flight: Option<Token>,
    reading: Vec<TopicPartition>,
}

/// A partition's state in `__share_group_state`.
#[derive(Debug)]
struct State {
    epoch: i32,
    /// The partition was assigned to a member.
    is_used: bool,
}

struct World {
    random: StdRng,
    config: GroupConfig,
    topics: Topics,
    shard: Shard,
    now: Now,
    members: Vec<Member>,
    has_faults: bool,
    last_token: u64,
    unanswered: BTreeSet<Token>,
    uncommitted: VecDeque<(AppendId, Vec<Record>)>,
    log: Vec<Record>,
    order: Option<StateOrder>,
    states: BTreeMap<TopicPartition, State>,
    /// Timed-out initializations that may still arrive. Admin requests are never delayed.
    delayed: Vec<(TopicPartition, StateChange)>,
}

impl World {
    fn new(seed: u64) -> Self {
        let mut random = StdRng::seed_from_u64(seed);
        let mut config = GroupConfig {
            offsets_retention_check_interval_ms: 20_000,
            ..GroupConfig::default()
        };
        config.share.timing.session_timeout.default_ms = 10_000;
        config.share.max_retry_pause_ms = 2_000;
        config.share.timing.assignment_interval.default_ms = *[0, 1_000].choose(&mut random).unwrap();
        let topics = Topics::new();
        topics.grow(TOPICS[0], 2);
        let mut world = Self {
            shard: topics.shard(&config, uuids(), &[]),
            now: Now {
                monotonic_ms: 0,
                wall_ms: 1_000_000,
            },
            members: vec![Member::default(); MEMBERS],
            has_faults: true,
            last_token: 0,
            unanswered: BTreeSet::new(),
            uncommitted: VecDeque::new(),
            log: Vec::new(),
            order: None,
            states: BTreeMap::new(),
            delayed: Vec::new(),
            random,
            config,
            topics,
        };
        world.shard.load_finished(world.now);
        world
    }

    fn token(&mut self) -> Token {
        self.last_token += 1;
        self.unanswered.insert(Token(self.last_token));
        Token(self.last_token)
    }

    fn injects_fault(&mut self, chance: f64) -> bool {
        self.has_faults && self.random.random_bool(chance)
    }

    fn step(&mut self) {
        let number = self.random.random_range(0..MEMBERS);
        let topic = *TOPICS.choose(&mut self.random).unwrap();
        match self.random.random_range(0..200) {
            0..60 => self.send(number),
            60..120 => self.commit(),
            120..140 => self.execute_order(),
            140..158 => self.advance(300),
            158..160 => self.advance(6_000),
            160..170 => self.subscribe(number),
            170 => self.members[number] = Member::default(),
            171..174 => self.leave(number),
            174..177 => (0..MEMBERS).for_each(|number| self.leave(number)),
            177..187 => self.send_admin_request(topic),
            187..191 => drop(self.topics.grow(topic, 1)),
            191 => self.delete_topic(topic),
            192..197 => self.deliver_delayed_request(),
            _ => self.restart(),
        }
        self.run_effects();
        if self.uncommitted.is_empty() {
            self.check_records();
        }
    }

    fn subscribe(&mut self, number: usize) {
        let count = self.random.random_range(1..=TOPICS.len());
        self.members[number].topics = TOPICS.sample(&mut self.random, count).copied().collect();
        self.members[number].sends_full = true;
    }

    fn send(&mut self, number: usize) {
        let member = &self.members[number];
        if member.topics.is_empty() || member.in_flight.is_some() {
            return;
        }
        let request = match member.sends_full {
            true => subscribe(&number.to_string(), member.epoch, &member.topics),
            false => heartbeat(&number.to_string(), member.epoch),
        };
        let token = self.token();
        (self.members[number].in_flight, self.members[number].sends_full) = (Some(token), false);
        let checked = CheckedShareHeartbeat::new(&request, CLIENT).unwrap();
        self.shard.share_group_heartbeat(token, &checked, self.now);
    }

    fn leave(&mut self, number: usize) {
        self.members[number] = Member::default();
        let (token, request) = (self.token(), heartbeat(&number.to_string(), -1));
        let checked = CheckedShareHeartbeat::new(&request, CLIENT).unwrap();
        self.shard.share_group_heartbeat(token, &checked, self.now);
    }

    fn send_admin_request(&mut self, topic: &str) {
        let (token, now) = (self.token(), self.now);
        match self.random.random_range(0..3) {
            0 => self
                .shard
                .alter_share_group_offsets(token, &alter_request(topic, 0, 7), now),
            1 => self
                .shard
                .delete_share_group_offsets(token, &delete_request(topic), now),
            _ => self.shard.delete_share_group(token, &group_id(), now),
        }
    }

    fn delete_topic(&mut self, topic: &str) {
        let id = self.topics.image().topic(topic).map(|topic| topic.id);
        self.topics.delete(topic);
        if let Some(id) = id.filter(|_| self.random.random_bool(0.7)) {
            self.shard.forget_share_states(id, self.now);
        }
    }

    fn advance(&mut self, ms: u64) {
        self.now.monotonic_ms += ms;
        self.now.wall_ms += ms as i64;
        self.shard.tick(self.now);
    }

    fn commit(&mut self) {
        if let Some((id, records)) = self.uncommitted.pop_front() {
            let offset = self.log.len() as i64;
            self.log.extend(records);
            self.shard.appended(id, Ok(offset), self.now);
        }
    }

    fn run_effects(&mut self) {
        while let Some(effect) = self.shard.poll_effect() {
            match effect {
                Effect::Append { id, .. } if self.injects_fault(0.05) => {
                    self.shard.appended(id, Err(ResponseError::NotEnoughReplicas), self.now);
                }
                Effect::Append { id, records } => self.uncommitted.push_back((id, records)),
                Effect::Respond { token, response } => {
                    assert!(self.unanswered.remove(&token), "{token:?} was answered twice");
                    if let Response::ShareGroupHeartbeat(body) = response {
                        self.handle_response(token, &body);
                    }
                }
                other => panic!("unexpected effect {other:?}"),
            }
        }
        while let Some(order) = self.shard.poll_order() {
            assert_eq!(self.order.replace(order), None, "two orders at a time");
        }
    }

    fn handle_response(&mut self, token: Token, response: &ShareGroupHeartbeatResponse) {
        for partition in assignment(response).into_iter().flatten() {
            let state = self.states.get_mut(&partition);
            state.expect("a partition without share state is assigned").is_used = true;
        }
        let is_lost = self.injects_fault(0.05);
        let Some(member) = self.members.iter_mut().find(|it| it.in_flight == Some(token)) else {
            return;
        };
        member.in_flight = None;
        match ResponseError::try_from_code(response.error_code) {
            None if !is_lost => {
                member.epoch = response.member_epoch;
                member.reading = assignment(response).unwrap_or_else(|| member.reading.clone());
            }
            Some(error) if !error.is_retriable() => (member.epoch, member.sends_full) = (0, true),
            _ => member.sends_full = true,
        }
    }

    fn execute_order(&mut self) {
        if let Some(order) = self.order.take() {
            let failures = self.try_changes(&order);
            self.shard.states_changed(&order.group, &failures, self.now);
        }
    }

    /// A change reported as failed may have been applied, lost or delayed.
    fn try_changes(&mut self, order: &StateOrder) -> BTreeMap<TopicPartition, GroupError> {
        let mut failures = BTreeMap::new();
        for (&partition, &change) in &order.changes {
            let fails = self.injects_fault(0.25);
            if !fails || self.random.random_bool(0.3) {
                assert!(self.change(partition, change), "a coordinator's own order is fenced");
            } else if matches!(change, StateChange::Initialize { start_offset: -1, .. }) {
                self.delayed.push((partition, change));
            }
            failures.extend(fails.then(|| (partition, ResponseError::RequestTimedOut.into())));
        }
        failures
    }

    fn deliver_delayed_request(&mut self) {
        if !self.delayed.is_empty() {
            let index = self.random.random_range(0..self.delayed.len());
            let (partition, change) = self.delayed.swap_remove(index);
            self.change(partition, change);
        }
    }

    /// Returns false if the change is fenced.
    fn change(&mut self, partition: TopicPartition, change: StateChange) -> bool {
        let StateChange::Initialize {
            state_epoch,
            start_offset,
        } = change
        else {
            self.delayed.retain(|(stray, _)| *stray != partition);
            self.states.remove(&partition);
            return true;
        };
        let before = self.states.get(&partition);
        if self.topics.image().topic_by_id(partition.0).is_some() {
            if before.is_some_and(|before| before.epoch > state_epoch) {
                return false;
            }
            let is_wiped = start_offset == -1 && before.is_some_and(|before| before.is_used);
            assert!(!is_wiped, "the state of {partition:?} is wiped while it is in use");
            let logged = logged_states(&self.log);
            let lists = [&logged.initializing, &logged.initialized];
            let is_listed = lists.iter().any(|list| list.contains_key(&partition.0));
            assert!(
                is_listed || logged.deleting.contains_key(&partition.0),
                "the log does not list {partition:?}"
            );
        }
        let (epoch, is_used) = (state_epoch, false);
        self.states.insert(partition, State { epoch, is_used });
        true
    }

    fn restart(&mut self) {
        while !self.uncommitted.is_empty() && self.random.random_bool(0.5) {
            self.log.extend(self.uncommitted.pop_front().unwrap().1);
        }
        self.uncommitted.clear();
        if let Some(order) = self.order.take() {
            self.try_changes(&order);
        }
        let checkpoint = self.shard.checkpoint();
        self.shard.unload(self.now);
        self.run_effects();
        assert_eq!(self.unanswered, BTreeSet::new());
        self.shard = self.topics.shard(&self.config, uuids(), &[]);
        let how = self.random.random_range(0..3);
        if how == 0 {
            self.shard.restore(&checkpoint).unwrap();
        }
        let latest: BTreeMap<_, _> = self.log.iter().enumerate().map(|(at, (key, _))| (key, at)).collect();
        for (at, (key, value)) in self.log.iter().enumerate() {
            if how != 1 || latest[key] == at {
                self.shard.load_record(key, value.as_deref(), at as i64).unwrap();
            }
        }
        self.shard.load_finished(self.now);
    }

    fn check_records(&self) {
        let Some(group) = self.shard.groups.get(GROUP) else {
            return;
        };
        let Kind::Share(share) = &group.kind else {
            panic!("what is left of a share group stays");
        };
        for part in group.record_keys() {
            let stored = group.stored.get(&part).cloned();
            let GroupRecordKey::Share(part) = part else {
                panic!("unexpected record {part:?}")
            };
            // These records are written only after their first change.
            let is_unwritten = stored.is_none() && matches!(part, RecordKind::TargetEpoch | RecordKind::States);
            assert!(
                is_unwritten || share.record_value(&part) == stored,
                "{part:?} is not what is stored"
            );
        }
    }

    fn fault_free_round(&mut self) {
        self.advance(500);
        for number in 0..MEMBERS {
            self.send(number);
            self.run_effects();
            while !self.uncommitted.is_empty() || self.order.is_some() {
                self.commit();
                self.execute_order();
                self.run_effects();
            }
        }
    }

    fn finish(&mut self) {
        self.has_faults = false;
        (0..40).for_each(|_| self.fault_free_round());
        for topic in self.topics.image().topics() {
            let is_subscriber = |member: &Member| member.topics.contains(&&*topic.name);
            for index in 0..topic.partitions.len() as i32 {
                let mut readers = self.members.iter().filter(|it| it.reading.contains(&(topic.id, index)));
                let is_read = readers.clone().next().is_some();
                assert_eq!(
                    is_read,
                    self.members.iter().any(is_subscriber),
                    "{}-{index}",
                    topic.name
                );
                assert!(readers.all(is_subscriber));
            }
        }
        assert!(
            logged_states(&self.log).deleting.is_empty(),
            "a deletion is not finished"
        );
        let mut replayed = self.topics.shard(&self.config, uuids(), &self.log);
        replayed.load_finished(self.now);
        assert_eq!(replayed.checkpoint(), self.shard.checkpoint());
        let seen = |shard: &Shard| (shard.describe_share_group(&group_id()), shard.share_partitions(GROUP));
        assert_eq!(seen(&replayed), seen(&self.shard));
        drop(replayed);

        (0..MEMBERS).for_each(|number| self.leave(number));
        let token = self.token();
        self.shard.delete_share_group(token, &group_id(), self.now);
        self.fault_free_round();
        assert_eq!(self.unanswered, BTreeSet::new());
        assert_eq!((self.shard.group_count(), self.config.member_memory.used()), (0, 0));
        let left: BTreeMap<_, _> = self.log.iter().cloned().collect();
        assert!(left.values().all(Option::is_none), "records are left: {left:?}");
        let image = self.topics.image();
        self.states.retain(|(topic, _), _| image.topic_by_id(*topic).is_some());
        assert!(self.states.is_empty(), "states are left: {:?}", self.states);
    }
}

fn run(seed: u64) {
    let mut world = World::new(seed);
    (0..STEPS).for_each(|_| world.step());
    world.finish();
}

#[test]
fn random_workload_preserves_share_group_invariants() {
    let number = |name| std::env::var(name).ok().map(|text| text.parse::<u64>().unwrap());
    for seed in number("WEIR_SEED").map_or(0..number("WEIR_SEEDS").unwrap_or(SEEDS), |seed| seed..seed + 1) {
        eprintln!("seed {seed}");
        run(seed);
    }
}
