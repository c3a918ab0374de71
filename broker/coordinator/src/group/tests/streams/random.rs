//! The threads of three processes at random in one group. They come, go, fall silent, lose answers and are slow to give tasks up; topics
//! grow and go; standbys are asked for and not; appends fail or are late; the coordinator restarts from its log, from a compacted
//! one, or from a checkpoint.
//!
//! Checked at every step, among the threads that the group has as members: no task is active at two; no two threads of a process have the same task; no two
//! members have the same instance id; an old epoch commits for no task that is another's. Whenever nothing is under way: the group is what its records say. Once the faults have
//! ended: every task is active, evenly, with its standbys. When all have gone nothing is left.
//!
//! `WEIR_SEEDS=10000` runs more seeds, `WEIR_SEED=7` one. From seed 1,000,000 on, some threads are static members.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use client::streams::{StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::OffsetCommitRequest;
use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use node::metadata::image::ResourceType;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use storage::planted::{Bug, Defect, plant};

use super::rig::*;
use crate::group::group_entry::Kind;
use crate::group::records::Part;
use crate::group::tests::consumer::rig::Topics;
use crate::group::tests::harness::{GROUP, Record, text, topic_name, uuids};
use crate::group::*;

const SEEDS: u64 = 15;
const FIRST_STATIC_SEED: u64 = 1_000_000;
const STEPS: usize = 500;
/// The process of each thread.
const PROCESSES: [&str; 5] = ["one", "one", "two", "two", "three"];

/// A thread, which does what Kafka Streams' does.
#[derive(Debug, Clone, Default)]
struct Thread {
    /// Set while it runs.
    id: Option<String>,
    epoch: i32,
    /// What it works on: active tasks, and standbys.
    owned: [Set; 2],
    /// What it was told last. It takes tasks on at once, and gives them up later.
    told: [Set; 2],
    /// What it has said that it owns; it says so again after a failure.
    said: Option<[Set; 2]>,
    awaited: Option<Token>,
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
    fn hear(&mut self, answer: &StreamsGroupHeartbeatResponse) {
        self.awaited = None;
        match ResponseError::try_from_code(answer.error_code) {
            None => self.epoch = answer.member_epoch,
            Some(
                ResponseError::UnknownMemberId | ResponseError::FencedMemberEpoch | ResponseError::FencedInstanceId,
            ) => {
                *self = Thread {
                    id: self.id.take(),
                    ..Thread::default()
                };
            }
            // It tries again until the session of its predecessor has ended.
            Some(ResponseError::UnreleasedInstanceId) => {}
            Some(error) if error.is_retriable() => self.said = None,
            Some(error) => panic!("{error:?}: {:?}", answer.error_message),
        }
        if let Some(told) = told(answer) {
            for (owned, told) in self.owned.iter_mut().zip(&told) {
                owned.extend(told.iter().cloned());
            }
            self.told = told;
        }
    }

    fn give_up(&mut self) {
        if self.awaited.take().is_some() {
            self.said = None;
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

    fn number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    fn step(&mut self) {
        let number = self.random.random_range(0..PROCESSES.len());
        match self.random.random_range(0..300) {
            0..130 => self.send(number),
            130..190 => self.commit(),
            190..220 => self.release(number),
            220..245 => self.pass(300),
            245 => self.pass(4_000),
            246..264 => self.start(number),
            264..268 => self.stop(number),
            268..271 => self.threads[number] = Thread::default(),
            271..280 => self.threads[number].give_up(),
            280..289 => self.mend_topics(),
            289 => drop(self.topics.grow("lines", 1)),
            290 => self.topics.delete(INTERNAL[number % 2]),
            291..294 => {
                self.standbys = number % 3;
                let (name, value) = ("streams.num.standby.replicas", self.standbys.to_string());
                self.topics.configure(ResourceType::Group, GROUP, name, &value);
            }
            294..298 => {
                self.run();
                for (id, _) in std::mem::take(&mut self.uncommitted) {
                    let error = ResponseError::NotLeaderOrFollower;
                    self.shard.appended(id, Err(error), self.now);
                }
            }
            _ => self.restart(),
        }
        // At times requests come in while effects wait.
        if self.random.random_bool(0.7) {
            self.run();
            self.check();
        }
    }

    fn start(&mut self, number: usize) {
        let id = format!("m{}", self.number());
        self.threads[number].id.get_or_insert(id);
    }

    fn stop(&mut self, number: usize) {
        if let Some(id) = std::mem::take(&mut self.threads[number]).id {
            let token = Token(self.number());
            let instance_id = self.instance_id(number);
            let epoch = if instance_id.is_some() { -2 } else { -1 };
            let request = StreamsGroupHeartbeatRequest {
                instance_id,
                ..beat(&id, epoch)
            };
            post(&mut self.shard, token, &request, self.now);
        }
    }

    fn instance_id(&self, number: usize) -> Option<std::sync::Arc<str>> {
        (self.has_static_members && number != 1).then(|| format!("instance-{number}").into())
    }

    fn release(&mut self, number: usize) {
        let thread = &mut self.threads[number];
        thread.owned = thread.told.clone();
    }

    fn send(&mut self, number: usize) {
        let (token, instance_id) = (Token(self.number()), self.instance_id(number));
        let thread = &mut self.threads[number];
        let (Some(id), None) = (&thread.id, thread.awaited) else {
            return;
        };
        let request = match thread.epoch {
            0 => joining(id, PROCESSES[number]),
            epoch if thread.said.as_ref() == Some(&thread.owned) => beat(id, epoch),
            epoch => owning(id, epoch, &thread.owned),
        };
        let request = StreamsGroupHeartbeatRequest { instance_id, ..request };
        (thread.said, thread.awaited) = (Some(thread.owned.clone()), Some(token));
        post(&mut self.shard, token, &request, self.now);
        make_missing(&mut self.shard, &self.topics, self.now);
    }

    /// As an operator would, who has given the source more partitions.
    fn mend_topics(&mut self) {
        let image = self.topics.image();
        let size = |name| image.topic(name).map(|topic| topic.partitions.len() as i32);
        for name in INTERNAL {
            if let (Some(has), Some(needs)) = (size(name), size("lines")) {
                self.topics.grow(name, needs - has);
            }
        }
    }

    fn run(&mut self) {
        while let Some(effect) = self.shard.poll_effect() {
            match effect {
                Effect::Append { id, records } => self.uncommitted.push_back((id, records)),
                Effect::Respond {
                    token,
                    response: Response::StreamsGroupHeartbeat(answer),
                } => {
                    let mut waiting = self.threads.iter_mut().filter(|it| it.awaited == Some(token));
                    waiting.next().into_iter().for_each(|thread| thread.hear(&answer));
                }
                other => panic!("nobody has asked for {other:?}"),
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
        self.run();
        while !self.uncommitted.is_empty() {
            self.commit();
            self.run();
        }
        self.check();
    }

    fn pass(&mut self, ms: u64) {
        self.now.monotonic_ms += ms;
        self.now.wall_ms += ms as i64;
        self.shard.tick(self.now);
    }

    /// Some of what was under way has reached the log.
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
        self.threads.iter_mut().for_each(Thread::give_up);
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
                let checked = streams::offsets::check_commit(streams, 9, &request, false);
                assert!(checked.is_err(), "an old epoch commits for {task:?}");
            }
        }
        if self.uncommitted.is_empty() {
            let loaded = streams::StreamsGroup::from_records(&group.id, &group.stored, &self.config).unwrap();
            for part in group.parts() {
                let Part::Streams(own) = &part else {
                    panic!("{part:?} is left")
                };
                // It has no record while it is the first.
                let is_unwritten = !group.stored.contains_key(&part) && described.assignment_epoch == 1;
                let value = streams.value(own);
                assert!(
                    is_unwritten || value.as_ref() == group.stored.get(&part),
                    "{part:?} is not stored"
                );
                assert_eq!(value, loaded.value(own), "{part:?} is not loaded");
            }
        }
    }

    fn converge(&mut self) {
        self.start(0);
        for _ in 0..50 {
            self.mend_topics();
            for number in 0..PROCESSES.len() {
                self.release(number);
                self.send(number);
            }
            self.commit_all();
            self.pass(600);
        }
        self.commit_all();
        let described = describe(&self.shard);
        assert_eq!(&*described.group_state, "Stable", "it does not converge");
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

    fn end(&mut self) {
        (0..PROCESSES.len()).for_each(|number| self.stop(number));
        self.commit_all();
        // Static members stay until their sessions end.
        self.pass(10_000);
        self.commit_all();
        self.pass(1_000_000);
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

/// What was found, if anything.
fn run(seed: u64) -> Option<String> {
    let ran = std::panic::catch_unwind(|| {
        let mut world = World::new(seed);
        (0..STEPS).for_each(|_| world.step());
        world.converge();
        world.end();
    });
    let panic = ran.err()?;
    Some(panic.downcast_ref::<String>().cloned().unwrap_or_default())
}

#[test]
fn threads_at_random_never_share_a_task() {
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

#[test]
fn planted_bugs_are_caught() {
    // Each with the first seed that has caught it.
    for (bug, first, sign) in [
        (Bug::HeldTaskGiven, 0, "is active at"),
        (Bug::SilenceTakenForRevocation, 1, "is active at"),
        (Bug::TaskTwiceInProcess, 0, "twice"),
        (Bug::OldEpochCommitsAnyTask, 0, "an old epoch commits"),
        (Bug::TasksToldOnce, 203, "tasks are missing"),
    ] {
        plant(Some(bug));
        let caught = (first..first + 1_000).find(|seed| run(*seed).is_some_and(|found| found.contains(sign)));
        plant(None);
        eprintln!("{bug:?}: seed {caught:?}");
        assert!(caught.is_some(), "{bug:?} is not caught");
    }
}

#[test]
fn a_predecessor_that_stays_is_caught() {
    Defect::plant(Some(Defect::StaticPredecessorKept));
    let is_caught = |seed| run(seed).is_some_and(|found| found.contains("have the instance id"));
    let caught = (FIRST_STATIC_SEED..FIRST_STATIC_SEED + 100).any(is_caught);
    Defect::plant(None);
    assert!(caught);
}
