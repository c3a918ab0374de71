//! Randomized test of one streams group with the threads of three processes. Threads join, leave, crash, lose responses
//! and revoke slowly; topics are expanded and deleted; the standby count changes; appends fail or are delayed; the
//! coordinator restarts from its log, a compacted log or a checkpoint.
//!
//! At every step, among the group's members: no task is active twice; no two threads of a process have the same task;
//! no two members have the same instance id; an old epoch cannot commit for another member's task. With no append
//! pending, the group matches its records. After the faults stop, all tasks and standbys are assigned, with active
//! tasks balanced. After all members leave, no state remains.
//!
//! `WEIR_SEEDS=10000` runs more seeds, `WEIR_SEED=7` one. From seed 1,000,000 on, some threads are static members.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use kafka_protocol::ResponseError;
use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::{OffsetCommitRequest, StreamsGroupHeartbeatResponse};
use kafka_protocol::protocol::StrBytes;
use node::metadata::image::ResourceType;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::rig::*;
use crate::group::group_entry::Kind;
use crate::group::records::GroupRecordKey;
use crate::group::tests::consumer::rig::Topics;
use crate::group::tests::harness::{GROUP, Record, text, topic_name, uuids};
use crate::group::*;

const SEEDS: u64 = 15;
const FIRST_STATIC_SEED: u64 = 1_000_000;
const STEPS: usize = 500;
/// The process of each thread.
const PROCESSES: [&str; 5] = ["one", "one", "two", "two", "three"];

/// A simulated Kafka Streams thread.
#[derive(Debug, Clone, Default)]
struct Thread {
    /// The member id, while the thread is running.
    id: Option<String>,
    epoch: i32,
    /// The running tasks: active, then standby.
    owned: [TaskSet; 2],
    /// The last assignment received. New tasks start immediately; revocation is delayed.
    assigned: [TaskSet; 2],
    /// The tasks last reported as owned. Cleared after a failure, so that they are reported again.
    reported: Option<[TaskSet; 2]>,
    in_flight: Option<Token>,
}

struct World {
    random: StdRng,
    config: GroupConfig,
    topics: Topics,
    standbys: usize,
    has_static_members: bool,
    shard: Shard,
    now: Now,
    threads: Vec<Thread>,
    last_number: u64,
    uncommitted: VecDeque<(AppendId, Vec<Record>)>,
    log: Vec<Record>,
}

impl Thread {
    fn handle_response(&mut self, response: &StreamsGroupHeartbeatResponse) {
        self.in_flight = None;
        match ResponseError::try_from_code(response.error_code) {
            None => self.epoch = response.member_epoch,
            Some(
                ResponseError::UnknownMemberId | ResponseError::FencedMemberEpoch | ResponseError::FencedInstanceId,
            ) => {
                *self = Thread {
                    id: self.id.take(),
                    ..Thread::default()
                };
            }
            // The thread retries until its predecessor's session expires.
            Some(ResponseError::UnreleasedInstanceId) => {}
            Some(error) if error.is_retriable() => self.reported = None,
            Some(error) => panic!("{error:?}: {:?}", response.error_message),
        }
        if let Some(assigned) = assignment(response) {
            for (owned, assigned) in self.owned.iter_mut().zip(&assigned) {
                owned.extend(assigned.iter().cloned());
            }
            self.assigned = assigned;
        }
    }

    fn abandon_request(&mut self) {
        if self.in_flight.take().is_some() {
            self.reported = None;
        }
    }
}

impl World {
    fn new(seed: u64) -> Self {
        let mut random = StdRng::seed_from_u64(seed);
        let mut config = GroupConfig {
            offsets_retention_check_interval_ms: 1_000_000,
            ..GroupConfig::default()
        };
        config.streams.timing.session_timeout.default_ms = 10_000;
        config.streams.timing.assignment_interval.default_ms = *[0, 1_000].choose(&mut random).unwrap();
        config.streams.initial_rebalance_delay_ms = *[0, 500].choose(&mut random).unwrap();
        config.streams.standby_replicas = random.random_range(0..3);
        let topics = Topics::new();
        topics.grow("lines", 3);
        let mut world = Self {
            shard: topics.shard(&config, uuids(), &[]),
            standbys: config.streams.standby_replicas as usize,
            has_static_members: seed >= FIRST_STATIC_SEED,
            now: Now {
                monotonic_ms: 0,
                wall_ms: 1_000_000,
            },
            threads: vec![Thread::default(); PROCESSES.len()],
            last_number: 0,
            uncommitted: VecDeque::new(),
            log: Vec::new(),
            random,
            config,
            topics,
        };
        world.shard.load_finished(world.now);
        world
    }

    fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    fn step(&mut self) {
        let number = self.random.random_range(0..PROCESSES.len());
        match self.random.random_range(0..300) {
            0..130 => self.send(number),
            130..190 => self.commit(),
            190..220 => self.release(number),
            220..245 => self.advance(300),
            245 => self.advance(4_000),
            246..264 => self.start(number),
            264..268 => self.stop(number),
            268..271 => self.threads[number] = Thread::default(),
            271..280 => self.threads[number].abandon_request(),
            280..289 => self.resize_internal_topics(),
            289 => drop(self.topics.grow("lines", 1)),
            290 => self.topics.delete(INTERNAL[number % 2]),
            291..294 => {
                self.standbys = number % 3;
                let (name, value) = ("streams.num.standby.replicas", self.standbys.to_string());
                self.topics.configure(ResourceType::Group, GROUP, name, &value);
            }
            294..298 => {
                self.run_effects();
                for (id, _) in std::mem::take(&mut self.uncommitted) {
                    let error = ResponseError::NotLeaderOrFollower;
                    self.shard.appended(id, Err(error), self.now);
                }
            }
            _ => self.restart(),
        }
        // Sometimes let requests arrive while effects are still queued.
        if self.random.random_bool(0.7) {
            self.run_effects();
            self.check();
        }
    }

    fn start(&mut self, number: usize) {
        let id = format!("m{}", self.next_number());
        self.threads[number].id.get_or_insert(id);
    }

    fn stop(&mut self, number: usize) {
        if let Some(id) = std::mem::take(&mut self.threads[number]).id {
            let token = Token(self.next_number());
            let instance_id = self.instance_id(number);
            let epoch = if instance_id.is_some() { -2 } else { -1 };
            let request = heartbeat(&id, epoch).with_instance_id(instance_id);
            submit(&mut self.shard, token, &request, self.now);
        }
    }

    fn instance_id(&self, number: usize) -> Option<StrBytes> {
        (self.has_static_members && number != 1).then(|| format!("instance-{number}").into())
    }

    fn release(&mut self, number: usize) {
        let thread = &mut self.threads[number];
        thread.owned = thread.assigned.clone();
    }

    fn send(&mut self, number: usize) {
        let (token, instance_id) = (Token(self.next_number()), self.instance_id(number));
        let thread = &mut self.threads[number];
        let (Some(id), None) = (&thread.id, thread.in_flight) else {
            return;
        };
        let request = match thread.epoch {
            0 => join_request(id, PROCESSES[number]),
            epoch if thread.reported.as_ref() == Some(&thread.owned) => heartbeat(id, epoch),
            epoch => heartbeat_owning(id, epoch, &thread.owned),
        };
        let request = request.with_instance_id(instance_id);
        (thread.reported, thread.in_flight) = (Some(thread.owned.clone()), Some(token));
        submit(&mut self.shard, token, &request, self.now);
        create_missing_topics(&mut self.shard, &self.topics, self.now);
    }

    /// Expands the internal topics to match the source topic, as an operator would.
    fn resize_internal_topics(&mut self) {
        let image = self.topics.image();
        let size = |name| image.topic(name).map(|topic| topic.partitions.len() as i32);
        for name in INTERNAL {
            if let (Some(has), Some(needs)) = (size(name), size("lines")) {
                self.topics.grow(name, needs - has);
            }
        }
    }

    fn run_effects(&mut self) {
        while let Some(effect) = self.shard.poll_effect() {
            match effect {
                Effect::Append { id, records } => self.uncommitted.push_back((id, records)),
                Effect::Respond {
                    token,
                    response: Response::StreamsGroupHeartbeat(response),
                } => {
                    let mut waiting = self.threads.iter_mut().filter(|it| it.in_flight == Some(token));
                    waiting
                        .next()
                        .into_iter()
                        .for_each(|thread| thread.handle_response(&response));
                }
                other => panic!("unexpected response {other:?}"),
            }
        }
    }

    fn commit(&mut self) {
        if let Some((id, records)) = self.uncommitted.pop_front() {
            self.shard.appended(id, Ok(self.log.len() as i64), self.now);
            self.log.extend(records);
        }
    }

    fn commit_all(&mut self) {
        self.run_effects();
        while !self.uncommitted.is_empty() {
            self.commit();
            self.run_effects();
        }
        self.check();
    }

    fn advance(&mut self, ms: u64) {
        self.now.monotonic_ms += ms;
        self.now.wall_ms += ms as i64;
        self.shard.tick(self.now);
    }

    /// Restarts the coordinator. A random prefix of the uncommitted appends survives.
    fn restart(&mut self) {
        let checkpoint = self.shard.checkpoint();
        let written = self.random.random_range(0..=self.uncommitted.len());
        let written = std::mem::take(&mut self.uncommitted).into_iter().take(written);
        self.log.extend(written.flat_map(|(_, records)| records));
        self.shard = self.topics.shard(&self.config, uuids(), &[]);
        match self.random.random_range(0..3) {
            0 => self.log = self.compacted(),
            1 => drop(self.shard.restore(&checkpoint).unwrap()),
            _ => {}
        }
        for (offset, (key, value)) in (0..).zip(&self.log) {
            self.shard.load_record(key, value.as_deref(), offset).unwrap();
        }
        self.shard.load_finished(self.now);
        self.threads.iter_mut().for_each(Thread::abandon_request);
    }

    fn compacted(&self) -> Vec<Record> {
        let last: BTreeMap<_, _> = self.log.iter().map(|record| &record.0).zip(0..).collect();
        let kept = (0..).zip(&self.log);
        let kept = kept.filter(|(offset, (key, value))| last[key] == *offset && value.is_some());
        kept.map(|(_, record)| record.clone()).collect()
    }

    fn check(&self) {
        let Some(group) = self.shard.groups.get(GROUP) else {
            return;
        };
        let Kind::Streams(streams) = &group.kind else {
            return;
        };
        let described = describe(&self.shard);
        let members = self.threads.iter().zip(PROCESSES).filter_map(|(thread, process)| {
            let is_it = |id: &str| thread.id.as_deref() == Some(id);
            Some((
                described.members.iter().find(|it| is_it(&it.member_id))?,
                thread,
                process,
            ))
        });
        let mut instances = BTreeSet::new();
        for id in described
            .members
            .iter()
            .filter_map(|member| member.instance_id.as_ref())
        {
            assert!(instances.insert(id), "two members have the instance id {id}");
        }
        let (mut active, mut in_process) = (BTreeMap::new(), BTreeSet::new());
        for (member, thread, process) in members.clone() {
            for task in &thread.owned[0] {
                let other = active.insert(task, &member.member_id);
                assert_eq!(other, None, "{task:?} is active at {} as well", member.member_id);
            }
            // While a task changes its role, its thread has it in both.
            for task in thread.owned[0].union(&thread.owned[1]) {
                assert!(
                    in_process.insert((process, task)),
                    "process {process} has {task:?} twice"
                );
            }
        }
        for (member, _, _) in members {
            let of_other = active.iter().find(|(_, owner)| **owner != &member.member_id);
            if let Some((task, _)) = of_other {
                let topic = if &*task.0 == "0" { "lines" } else { "words" };
                let request = commit_request(&member.member_id, member.member_epoch - 1, topic, task.1);
                let checked = streams.check_commit(9, &request, false);
                assert!(checked.is_err(), "an old epoch commits for {task:?}");
            }
        }
        if self.uncommitted.is_empty() {
            let loaded = streams::StreamsGroup::from_records(&group.id, &group.stored, &self.config).unwrap();
            for part in group.record_keys() {
                let GroupRecordKey::Streams(own) = &part else {
                    panic!("{part:?} is left")
                };
                // The initial assignment epoch has no record.
                let is_unwritten = !group.stored.contains_key(&part) && described.assignment_epoch == 1;
                let value = streams.record_value(own);
                assert!(
                    is_unwritten || value.as_ref() == group.stored.get(&part),
                    "{part:?} is not stored"
                );
                assert_eq!(value, loaded.record_value(own), "{part:?} is not loaded");
            }
        }
    }

    fn converge(&mut self) {
        self.start(0);
        for _ in 0..50 {
            self.resize_internal_topics();
            for number in 0..PROCESSES.len() {
                self.release(number);
                self.send(number);
            }
            self.commit_all();
            self.advance(600);
        }
        self.commit_all();
        let described = describe(&self.shard);
        assert_eq!(&*described.group_state, "Stable", "the group does not converge");
        let mut replayed = self.topics.shard(&self.config, uuids(), &self.log);
        replayed.load_finished(self.now);
        assert_eq!(describe(&replayed), described);

        let running = || self.threads.iter().zip(PROCESSES).filter(|it| it.0.id.is_some());
        let partitions = self.topics.image().topic("lines").unwrap().partitions.len();
        let processes: BTreeSet<_> = running().map(|it| it.1).collect();
        let sizes = |role: usize| running().map(move |it| it.0.owned[role].len());
        let standbys = partitions * self.standbys.min(processes.len() - 1);
        assert_eq!(
            (sizes(0).sum(), sizes(1).sum()),
            (2 * partitions, standbys),
            "tasks are missing"
        );
        assert!(sizes(0).max().unwrap() - sizes(0).min().unwrap() <= 1);
    }

    fn finish(&mut self) {
        (0..PROCESSES.len()).for_each(|number| self.stop(number));
        self.commit_all();
        // Static members stay until their sessions end.
        self.advance(10_000);
        self.commit_all();
        self.advance(1_000_000);
        self.commit_all();
        let left = (self.shard.group_count(), self.config.member_memory.used());
        assert_eq!((left, self.compacted()), ((0, 0), Vec::new()));
    }
}

fn commit_request(member: &str, epoch: i32, topic: &str, partition: i32) -> OffsetCommitRequest {
    let partition = OffsetCommitRequestPartition::default().with_partition_index(partition);
    let topic = OffsetCommitRequestTopic::default().with_name(topic_name(topic));
    OffsetCommitRequest::default()
        .with_member_id(text(member))
        .with_generation_id_or_member_epoch(epoch)
        .with_topics(vec![topic.with_partitions(vec![partition])])
}

/// Runs one seed, and returns the panic message if it fails.
fn run(seed: u64) -> Option<String> {
    let ran = std::panic::catch_unwind(|| {
        let mut world = World::new(seed);
        (0..STEPS).for_each(|_| world.step());
        world.converge();
        world.finish();
    });
    let panic = ran.err()?;
    Some(panic.downcast_ref::<String>().cloned().unwrap_or_default())
}

#[test]
fn random_workload_preserves_streams_group_invariants() {
    let number = |name| {
        std::env::var(name)
            .ok()
            .map(|text: String| text.parse::<u64>().unwrap())
    };
    let count = number("WEIR_SEEDS").unwrap_or(SEEDS);
    let all = (0..count).chain(FIRST_STATIC_SEED..FIRST_STATIC_SEED + count / 2);
    let seeds: Vec<u64> = number("WEIR_SEED").map_or_else(|| all.collect(), |seed| vec![seed]);
    for seed in seeds {
        assert_eq!(run(seed), None, "WEIR_SEED={seed}");
    }
}
