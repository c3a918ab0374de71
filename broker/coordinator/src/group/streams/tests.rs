//! Unit tests of the assignor and the record formats. Tests of whole groups are in `group/tests/streams`.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kafka_protocol::messages::streams_group_heartbeat_request::{self as wire, Subtopology};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::assignor::{AssignorMember, SubtopologySpec, assign};
use super::member::{CurrentAssignment, Profile, Role, Task, Tasks};
use super::records::{self, Epoch, Value};
use super::topology::Topology;
use super::{StreamsGroup, reconcile};
use crate::group::assigned::epochs::MemberState;
use crate::group::records::RecordKind;

fn run_assignor(members: &[(String, Tasks)], work: &[SubtopologySpec], replicas: usize) -> Vec<Tasks> {
    let specs = members
        .iter()
        .map(|(process_id, previous)| AssignorMember { process_id, previous });
    assign(&specs.collect::<Vec<_>>(), work, replicas)
}

fn active(tasks: &Tasks) -> BTreeSet<Task> {
    tasks.iter().filter(|it| it.0 == Role::Active).map(|it| it.1).collect()
}

fn task(role: Role, subtopology: usize, partition: i32) -> (Role, Task) {
    (role, Task { subtopology, partition })
}

#[test]
fn assignment_is_complete_balanced_and_sticky() {
    for seed in 0..200 {
        let mut random = StdRng::seed_from_u64(seed);
        let work = (0..random.random_range(1..4)).map(|_| SubtopologySpec {
            tasks: random.random_range(1..9),
            has_state: random.random(),
        });
        let work: Vec<SubtopologySpec> = work.collect();
        let all: usize = work.iter().map(|it| it.tasks as usize).sum();
        let mut members: Vec<(String, Tasks)> = Vec::new();
        for _ in 0..12 {
            match members.len() > 1 && random.random_bool(0.35) {
                true => drop(members.remove(random.random_range(0..members.len()))),
                false => members.push((random.random_range(0..4).to_string(), Tasks::new())),
            }
            let replicas = random.random_range(0..3);
            let targets = run_assignor(&members, &work, replicas);

            let processes: BTreeSet<_> = members.iter().map(|it| &it.0).collect();
            let mut copies: BTreeMap<(Role, Task), usize> = BTreeMap::new();
            let mut placed = BTreeSet::new();
            for ((process, _), target) in members.iter().zip(&targets) {
                for it in target {
                    *copies.entry(*it).or_default() += 1;
                    assert!(placed.insert((process, it.1)), "seed {seed}: twice in a process");
                }
            }
            for (index, it) in work.iter().enumerate() {
                let standbys = usize::from(it.has_state) * replicas.min(processes.len() - 1);
                for partition in 0..it.tasks {
                    let count = |role| copies.get(&task(role, index, partition)).copied().unwrap_or(0);
                    assert_eq!(
                        (count(Role::Active), count(Role::Standby)),
                        (1, standbys),
                        "seed {seed}"
                    );
                }
            }
            let (quota, extras) = (all / members.len(), all % members.len());
            let is_even = |target| (quota..=quota + 1).contains(&active(target).len());
            assert!(targets.iter().all(is_even), "seed {seed}");
            let had = || members.iter().map(|it| active(&it.1));
            let kept = had()
                .zip(&targets)
                .map(|(had, now)| had.intersection(&active(now)).count());
            let max_kept = had().map(|had| had.len().min(quota)).sum::<usize>()
                + had().filter(|had| had.len() > quota).count().min(extras);
            assert_eq!(kept.sum::<usize>(), max_kept, "seed {seed}");
            members.iter_mut().zip(targets).for_each(|(it, target)| it.1 = target);
        }
    }
}

#[test]
fn tasks_of_departed_process_move_to_their_standbys() {
    let work = [SubtopologySpec {
        tasks: 6,
        has_state: true,
    }];
    let mut members = ["a", "b", "c"].map(|process| (process.to_owned(), Tasks::new()));
    let targets = run_assignor(&members, &work, 2);
    members.iter_mut().zip(targets).for_each(|(it, target)| it.1 = target);
    let again = run_assignor(&members, &work, 2);
    assert!(again.iter().eq(members.iter().map(|it| &it.1)));

    let standby = |partition| task(Role::Standby, 0, partition);
    let own = |partitions: [i32; 2]| partitions.map(|partition| task(Role::Active, 0, partition));
    let left = [("a", own([0, 1]), 5), ("b", own([2, 3]), 4)];
    let left = left.map(|(id, own, copy)| (id.to_owned(), own.into_iter().chain([standby(copy)]).collect()));
    let partitions = |target: &Tasks| active(target).iter().map(|it| it.partition).collect::<Vec<_>>();
    let targets = run_assignor(&left, &work, 1);
    assert_eq!(
        targets.iter().map(partitions).collect::<Vec<_>>(),
        [[0, 1, 5], [2, 3, 4]]
    );
}

#[test]
fn standby_waits_while_another_thread_of_its_process_owns_the_task() {
    for (process, expected) in [("one", MemberState::Waiting), ("two", MemberState::Stable)] {
        let mut group = StreamsGroup::new("g".into(), &Default::default());
        for (member, process) in [("a", "one"), ("b", process)] {
            group.store_profile(
                &member.into(),
                Profile {
                    process_id: process.into(),
                    ..Profile::default()
                },
            );
        }
        let active = CurrentAssignment {
            assigned: [(task(Role::Active, 0, 0), 1)].into(),
            ..CurrentAssignment::default()
        };
        group.set_current("a", active);
        group.set_target("b", [task(Role::Standby, 0, 0)].into());
        let next = reconcile::next_assignment(&group, group.member("b").unwrap(), None).unwrap();
        assert_eq!((next.state, next.assigned.is_empty()), (expected, process == "one"));
    }
}

#[test]
fn records_match_kafka_schemas() {
    let epoch = Epoch {
        number: 2,
        metadata_hash: 3,
        ready_topology_epoch: Some(0),
        standby_replicas: Some(1),
    };
    let settings = [&b"\x01\x19\x02\x15"[..], b"num.standby.replicas", b"\x021\0"].concat();
    let head = b"\0\0\0\0\0\x02\0\0\0\0\0\0\0\x03\x02\0\x04\0\0\0\0";
    assert_eq!(records::encode_epoch(&epoch), [&head[..], &settings].concat());

    let subtopologies = vec![Subtopology::default().with_subtopology_id("s".into())];
    let topology = Topology::new(
        wire::Topology::default()
            .with_epoch(0)
            .with_subtopologies(subtopologies),
    );
    let current = CurrentAssignment {
        epoch: 5,
        previous_epoch: 4,
        state: MemberState::Revoking,
        assigned: [(task(Role::Active, 0, 7), 3)].into(),
        revoking: [(task(Role::Standby, 0, 8), 0)].into(),
    };
    let value = records::encode_current_assignment(&current, &topology);
    let assigned = b"\x02\x02s\x02\0\0\0\x07\x01\0\x05\x02\0\0\0\x03\x01\x01";
    let revoking = b"\x01\x02\x02s\x02\0\0\0\x08\0\x01";
    assert_eq!(
        value,
        [&b"\0\0\0\0\0\x05\0\0\0\x04\x02"[..], assigned, revoking, b"\0"].concat()
    );
    let part = RecordKind::Current("m".into());
    assert!(matches!(Value::decode(&part, &value), Ok(Value::Current(it)) if it.resolve(&topology) == current));

    for (part, value) in [(part, value), (RecordKind::Epoch, records::encode_epoch(&epoch))] {
        for index in 0..value.len() {
            assert!(index + 1 == value.len() || Value::decode(&part, &value.slice(..index)).is_err());
            let mut corrupt = value.to_vec();
            corrupt[index] ^= 0xff;
            if let Ok(Value::Current(it)) = Value::decode(&part, &Bytes::from(corrupt)) {
                records::encode_current_assignment(&it.resolve(&topology), &topology);
            }
        }
    }
}
