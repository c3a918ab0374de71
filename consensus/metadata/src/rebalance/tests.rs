//! Runs the executor against an image, with simulated partition leaders.

use std::collections::BTreeMap;

use storage::journal::GroupId;
use uuid::Uuid;

use super::*;
use crate::decide::{Registration, move_replicas, register_broker, set_fenced, settle};
use crate::image::{CORDONED, Image, Partition, ResourceType};
use crate::record::{BrokerEndpoint, PartitionChangeRecord, Record, RemoveTopicRecord, TopicRecord};

const PASS_MS: u64 = 200;
const GIB: u64 = 1 << 30;

struct Rig {
    image: Image,
    settings: Settings,
    executor: Executor,
    liveness: Liveness,
    now_ms: u64,
    leaders: BTreeMap<GroupId, i32>,
    /// The size of every partition.
    bytes: u64,
    /// Free bytes by broker, out of 1,000 GiB. Unlisted brokers have empty disks.
    free: BTreeMap<i32, u64>,
    lagging: Option<i32>,
}

impl Rig {
    fn new(brokers: i32) -> Self {
        let mut rig = Rig {
            image: Image::empty("cluster"),
            settings: Settings {
                interval_ms: 1_000,
                dead_broker_ms: 10_000,
                is_continuous: false,
                bytes_per_second: 50 << 20,
                moves_per_broker: 4,
                reserve_percent: 15,
                byte_tolerance: 16 << 20,
                stall_ms: 60_000,
            },
            executor: Executor::default(),
            liveness: Liveness::default(),
            now_ms: 0,
            leaders: BTreeMap::new(),
            bytes: GIB,
            free: BTreeMap::new(),
            lagging: None,
        };
        (1..=brokers).for_each(|id| rig.register(id));
        rig
    }

    fn apply(&mut self, records: Vec<Record>) {
        let offset = self.image.offset() + records.len() as i64;
        self.image = self.image.after(&records, offset, 1).expect("the records apply");
    }

    fn register(&mut self, node_id: i32) {
        let endpoint = BrokerEndpoint {
            name: "PLAINTEXT".into(),
            host: "test".into(),
            port: 9092,
            security_protocol: 0,
        };
        let registration = Registration {
            node_id,
            incarnation_id: Uuid::from_u128(7),
            endpoints: vec![endpoint],
            rack: None,
        };
        self.apply(register_broker(&self.image, &registration).records);
    }

    fn fence(&mut self, id: i32, fenced: bool) {
        self.apply(set_fenced(&self.image, id, fenced).records);
    }

    fn cordon(&mut self, id: i32) {
        self.apply(vec![Record::config(
            ResourceType::Broker,
            &id.to_string(),
            CORDONED,
            Some(&"*".to_owned()),
        )]);
    }

    /// A topic whose partitions all have these replicas. Returns its first partition.
    fn create(&mut self, name: &str, partitions: i32, replicas: &[i32]) -> GroupId {
        let topic_id = Uuid::from_u128(self.image.offset() as u128 + 100);
        let name = name.to_owned();
        let mut records = vec![Record::Topic(TopicRecord { name, topic_id })];
        let partition = Partition::created(replicas, replicas);
        records.extend((0..partitions).map(|index| Record::Partition(partition.record(topic_id, index))));
        self.apply(records);
        GroupId::new(topic_id, 0)
    }

    fn command(&mut self, command: Command) {
        let decision = carry_out(&self.image, &command);
        assert_eq!(decision.response, Ok(()));
        self.apply(decision.records);
    }

    fn start(&mut self) {
        self.command(Command::Start { bytes_per_second: None });
    }

    fn groups(&self) -> Vec<(GroupId, Partition)> {
        let topics = self.image.topics();
        let all = topics.flat_map(|it| (0..).map(|index| GroupId::new(it.id, index)).zip(it.partitions.clone()));
        all.collect()
    }

    fn changing(&self) -> Vec<GroupId> {
        let changing = self.groups().into_iter().filter(|(_, it)| it.is_changing());
        changing.map(|(group, _)| group).collect()
    }

    fn targets(&self) -> Vec<Vec<i32>> {
        self.groups().iter().map(|(_, it)| it.target().collect()).collect()
    }

    fn is_up(&self, id: i32) -> bool {
        self.image.broker(id).is_some_and(|it| !it.fenced)
    }

    /// Replicas by broker, counting moves as complete.
    fn counts(&self) -> Vec<usize> {
        let count = |id| self.targets().iter().filter(|it| it.contains(&id)).count();
        self.image.brokers().map(|broker| count(broker.id)).collect()
    }

    fn job(&self) -> Job {
        Job::of(&self.image).expect("a job was started")
    }

    /// One pass of the executor. A partition keeps its leader as long as it can.
    fn pass(&mut self) {
        self.now_ms += PASS_MS;
        self.liveness.observe(&self.image, self.now_ms);
        let mut leaderships = BTreeMap::new();
        for (group, partition) in self.groups() {
            let up = partition.replicas.iter().copied().filter(|id| self.is_up(*id));
            let up: Vec<i32> = up.filter(|id| !partition.adding_replicas.contains(id)).collect();
            let known = self.leaders.get(&group).filter(|id| up.contains(id));
            if let Some(&leader) = known.or(up.first()) {
                self.leaders.insert(group, leader);
                let in_sync = up.into_iter().filter(|id| Some(*id) != self.lagging);
                leaderships.insert(group, (leader, in_sync.collect::<Box<[i32]>>()));
            }
        }
        let replicas = self.groups().into_iter();
        let replicas: Vec<_> = replicas
            .map(|(it, _)| (it.topic_id, it.partition, self.bytes))
            .collect();
        let usage = |id: &i32| DiskUsage {
            total: 1_000 * GIB,
            free: self.free.get(id).copied().unwrap_or(1_000 * GIB),
            replicas: replicas.clone(),
        };
        let facts = Facts {
            settings: &self.settings,
            now_ms: self.now_ms,
            liveness: &self.liveness,
            leader_of: &|group| leaderships.get(&group).cloned(),
        };
        let source = |ids: &[i32]| ids.iter().map(|id| (*id, usage(id))).collect();
        if self.executor.prepare(&self.image, &facts, &source) {
            let decision = self.executor.advance(&self.image, &facts);
            self.leaders.extend(decision.response);
            self.apply(decision.records);
        }
    }

    fn complete(&mut self, group: GroupId) {
        let partition = self.image.partition(group).expect("it exists");
        if partition.adding_replicas.iter().all(|id| self.is_up(*id)) {
            self.apply(settle(&self.image, group, partition.partition_epoch).records);
        }
    }

    /// Runs executor passes for `ms`, completing the executor's moves after each.
    fn run(&mut self, ms: u64) {
        for _ in 0..ms / PASS_MS {
            self.pass();
            let own = self.changing().into_iter().filter(|it| is_moving(&self.image, *it));
            own.collect::<Vec<_>>().into_iter().for_each(|it| self.complete(it));
        }
    }
}

#[test]
fn a_job_keeps_its_limits_survives_failovers_and_elects_the_preferred_leaders() {
    let mut rig = Rig::new(6);
    rig.create("orders", 24, &[1, 2, 3]);
    rig.start();
    let id = rig.job().id;
    for round in 0..200 {
        rig.pass();
        for broker in 4..=6 {
            let adding = rig
                .groups()
                .into_iter()
                .filter(|(_, it)| it.adding_replicas.contains(&broker));
            assert!(adding.count() <= rig.settings.moves_per_broker);
        }
        for group in rig.changing().into_iter().take(1) {
            assert_eq!(throttle(&rig.image, group, || 7), Some(7));
            rig.complete(group);
        }
        if round == 5 || round == 9 {
            rig.executor = Executor::default();
        }
    }
    let job = rig.job();
    assert_eq!((job.id, job.state, job.moved), (id, JobState::Done, job.planned));
    assert_eq!((rig.counts(), job.moved.bytes), (vec![12; 6], 36 * GIB));
    assert!(
        rig.groups()
            .iter()
            .all(|(group, it)| rig.leaders[group] == it.replicas[0])
    );
    assert!((1..=6).all(|id| rig.leaders.values().filter(|it| **it == id).count() == 4));
    assert!(!moves::has_moves(&rig.image));
}

#[test]
fn a_cancellation_restores_the_replicas_and_leaves_no_throttle() {
    let mut rig = Rig::new(2);
    rig.create("orders", 8, &[1]);
    let before = rig.targets();
    rig.command(Command::Start {
        bytes_per_second: Some(99),
    });
    rig.pass();
    let moving = rig.changing();
    assert_eq!((moving.len(), throttle(&rig.image, moving[0], || 7)), (4, Some(99)));
    rig.command(Command::Cancel);
    rig.run(5_000);
    assert_eq!((rig.targets(), rig.job().state), (before, JobState::Cancelled));
    assert!(!moves::has_moves(&rig.image) && throttle(&rig.image, moving[0], || 7).is_none());
}

#[test]
fn moved_tie_breaker_stays_tie_breaker() {
    let mut rig = Rig::new(4);
    let group = rig.create("pair", 1, &[1, 2, 3]);
    rig.apply(move_replicas(&rig.image, group, &[1, 2, 3], Some(3)));
    rig.cordon(3);
    rig.start();
    rig.run(2_000);
    assert_eq!(
        (rig.targets(), rig.image.tie_breaker(group)),
        (vec![vec![1, 2, 4]], Some(4))
    );
}

#[test]
fn operator_reassignment_overrides_rebalance() {
    let mut rig = Rig::new(3);
    let first = rig.create("orders", 30, &[1]);
    rig.settings.moves_per_broker = 1;
    rig.apply(move_replicas(&rig.image, first, &[1, 2], None));
    rig.start();
    rig.pass();
    // Reassign the partition that the rebalance is moving, and all that it has not started.
    for (group, _) in rig.groups() {
        rig.apply(move_replicas(&rig.image, group, &[1, 2], None));
    }
    rig.run(5_000);
    assert_eq!((rig.counts(), rig.changing().len()), (vec![30, 30, 0], 30));
    assert!(!moves::has_moves(&rig.image) && !rig.job().is_running());
}

#[test]
fn rebalance_skips_partition_that_operator_is_reassigning() {
    let mut rig = Rig::new(3);
    let group = rig.create("orders", 1, &[1]);
    rig.apply(move_replicas(&rig.image, group, &[2], None));
    rig.cordon(2);
    rig.start();
    rig.run(2_000);
    assert_eq!(rig.targets(), [[2]]);
}

#[test]
fn a_deleted_topic_ends_its_moves() {
    let mut rig = Rig::new(2);
    let topic_id = rig.create("orders", 20, &[1]).topic_id;
    rig.start();
    rig.pass();
    rig.apply(vec![Record::RemoveTopic(RemoveTopicRecord { topic_id })]);
    rig.run(3_000);
    assert_eq!((rig.job().state, moves::has_moves(&rig.image)), (JobState::Done, false));
}

#[test]
fn small_moves_are_spaced_out_to_the_throttle() {
    let mut rig = Rig::new(2);
    rig.create("orders", 40, &[1]);
    (rig.bytes, rig.settings.bytes_per_second) = (1 << 20, 1 << 20);
    rig.start();
    rig.run(10_000);
    assert_eq!(rig.counts(), [30, 10]);
}

#[test]
fn moves_wait_for_lagging_replicas_and_disk_space() {
    for is_full in [false, true] {
        let mut rig = Rig::new(4);
        rig.create("orders", 20, &[1, 2, 3]);
        rig.cordon(3);
        rig.start();
        rig.pass();
        match is_full {
            true => _ = rig.free.insert(4, 150 * GIB),
            false => rig.lagging = Some(2),
        }
        // Run until the disk usage is refreshed.
        (0..10).for_each(|_| rig.pass());
        rig.run(rig.settings.stall_ms + 2_000);
        assert_eq!(rig.counts(), [20, 20, 16, 4]);
        assert_eq!((rig.job().state, rig.job().unfinished), (JobState::Incomplete, 16));
    }
}

#[test]
fn a_dead_broker_is_replaced_after_the_grace_period_even_if_its_successor_dies() {
    let mut rig = Rig::new(8);
    rig.settings.is_continuous = true;
    rig.create("orders", 1, &[1, 2, 3]);
    rig.fence(3, true);
    rig.run(9_000);
    rig.fence(3, false);
    rig.pass();
    rig.fence(3, true);
    rig.run(9_000);
    assert_eq!(Job::of(&rig.image), None);
    (0..15).for_each(|_| rig.pass());
    assert_eq!(rig.targets(), [[1, 2, 4]]);
    rig.fence(4, true);
    rig.run(15_000);
    assert_eq!((rig.targets(), rig.job().state), (vec![vec![1, 2, 5]], JobState::Done));
}

#[test]
fn a_broker_that_dies_while_it_rebuilds_a_replica_is_replaced() {
    let mut rig = Rig::new(4);
    rig.settings.is_continuous = true;
    let group = rig.create("orders", 1, &[1, 2, 3]);
    rig.apply(vec![Record::PartitionChange(PartitionChangeRecord {
        adding_replicas: Some(vec![3]),
        ..PartitionChangeRecord::unchanged(group.partition, group.topic_id)
    })]);
    rig.fence(3, true);
    (0..45).for_each(|_| rig.pass());
    assert_eq!(rig.targets(), [[1, 2, 3]]);
    (0..30).for_each(|_| rig.pass());
    assert_eq!(rig.targets(), [[1, 2, 4]]);
}

#[test]
fn a_move_to_a_dead_broker_is_reverted_if_no_other_can_take_it() {
    let mut rig = Rig::new(4);
    let group = rig.create("orders", 1, &[1, 2, 3]);
    rig.cordon(3);
    rig.start();
    rig.pass();
    rig.fence(4, true);
    rig.run(15_000);
    assert_eq!(rig.targets(), [[1, 2, 3]]);
    // The revert is an ordinary reassignment.
    rig.complete(group);
    rig.run(2_000);
    assert!(rig.changing().is_empty() && !moves::has_moves(&rig.image));
    assert_eq!(rig.job().state, JobState::Incomplete);
}

#[test]
fn a_reverted_move_is_planned_again_after_the_revert_has_ended() {
    let mut rig = Rig::new(8);
    let group = rig.create("orders", 1, &[1, 2, 3]);
    rig.cordon(3);
    rig.start();
    rig.pass();
    rig.fence(4, true);
    rig.run(12_000);
    assert_eq!(rig.targets(), [[1, 2, 3]]);
    rig.complete(group);
    rig.run(3_000);
    assert_eq!((rig.targets(), rig.job().state), (vec![vec![1, 2, 5]], JobState::Done));
}

#[test]
fn a_move_gets_a_new_target_if_its_broker_is_cordoned() {
    let mut rig = Rig::new(5);
    rig.create("orders", 1, &[1, 2, 3]);
    rig.cordon(3);
    rig.start();
    rig.pass();
    assert_eq!(rig.targets(), [[1, 2, 4]]);
    rig.cordon(4);
    rig.pass();
    assert_eq!(rig.targets(), [[1, 2, 5]]);
}

#[test]
fn a_table_is_spread_like_any_topic() {
    let mut rig = Rig::new(3);
    rig.create("users", 12, &[1]);
    let enabled = "true".to_owned();
    rig.apply(vec![Record::config(
        ResourceType::Topic,
        "users",
        "kv.enable",
        Some(&enabled),
    )]);
    rig.start();
    rig.run(10_000);
    assert_eq!((rig.counts(), rig.job().state), (vec![4, 4, 4], JobState::Done));
}

#[test]
fn a_preview_names_the_brokers_below_the_disk_reserve() {
    let rig = Rig::new(3);
    let facts = Facts {
        settings: &rig.settings,
        now_ms: 0,
        liveness: &rig.liveness,
        leader_of: &|_| None,
    };
    let usage = |id: &i32| DiskUsage {
        total: 1_000 * GIB,
        free: if *id == 2 { 149 * GIB } else { 151 * GIB },
        replicas: Vec::new(),
    };
    let source = |ids: &[i32]| ids.iter().map(|id| (*id, usage(id))).collect();
    assert_eq!(preview(&rig.image, &facts, &source, false).without_room, [2]);
}

#[test]
fn raising_throttle_starts_delayed_moves() {
    let mut rig = Rig::new(2);
    rig.create("orders", 8, &[1]);
    (rig.bytes, rig.settings.bytes_per_second) = (1 << 20, 1);
    rig.start();
    rig.run(2_000);
    assert_eq!(rig.counts(), [7, 1]);
    rig.command(Command::Start {
        bytes_per_second: Some(GIB),
    });
    rig.run(2_000);
    assert_eq!(rig.counts(), [4, 4]);
}

#[test]
fn cordoned_brokers_are_emptied_even_if_a_third_are_down() {
    let mut rig = Rig::new(6);
    rig.create("a", 2, &[1, 2, 3]);
    rig.create("b", 2, &[4, 2, 3]);
    for id in [1, 4] {
        rig.fence(id, true);
        rig.cordon(id);
    }
    rig.start();
    rig.run(5_000);
    assert_eq!(
        (rig.counts()[0], rig.counts()[3], rig.job().state),
        (0, 0, JobState::Done)
    );
}

#[test]
fn nothing_moves_while_a_third_of_brokers_are_down() {
    let mut rig = Rig::new(6);
    rig.settings.is_continuous = true;
    rig.create("a", 6, &[1, 2, 3]);
    rig.create("b", 6, &[4, 2, 3]);
    rig.fence(1, true);
    rig.fence(4, true);
    let before = rig.targets();
    rig.run(30_000);
    assert_eq!(Job::of(&rig.image), None);
    rig.start();
    rig.run(rig.settings.stall_ms + 2_000);
    assert_eq!((rig.targets(), rig.job().waiting_for), (before, vec![1, 4]));
    rig.fence(4, false);
    rig.run(5_000);
    assert_eq!((rig.counts()[0], rig.job().state), (0, JobState::Done));
}

#[test]
fn continuous_rebalancing_yields_to_operators_and_converges() {
    let mut rig = Rig::new(3);
    rig.settings.is_continuous = true;
    let first = rig.create("orders", 60, &[1]);
    rig.apply(move_replicas(&rig.image, first, &[2], None));
    rig.run(5_000);
    assert_eq!(Job::of(&rig.image), None);
    rig.complete(first);
    rig.run(10_000);
    assert_eq!((rig.counts(), rig.job().state), (vec![20; 3], JobState::Done));
    rig.create("small", 2, &[1]);
    let offset = rig.image.offset();
    rig.run(10_000);
    assert_eq!(rig.image.offset(), offset);

    rig.register(4);
    (0..12).for_each(|_| rig.pass());
    assert!(rig.job().is_running() && !rig.changing().is_empty());
    rig.settings.is_continuous = false;
    rig.pass();
    assert_eq!(
        (rig.counts(), rig.job().state),
        (vec![22, 20, 20, 0], JobState::Cancelled)
    );
}

#[test]
fn rebalance_start_requires_positive_throttle() {
    let decision = carry_out(
        &Rig::new(2).image,
        &Command::Start {
            bytes_per_second: Some(0),
        },
    );
    assert!(decision.response.is_err() && decision.records.is_empty());
    assert_eq!(decode::<Command>(br#"{"start":{"bytes_per_second":-1}}"#), None);
}
