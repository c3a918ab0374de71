//! Property tests of the planner.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use proptest::sample::subsequence;

use super::{applied, broker, cluster, copies, round_robin};
use crate::{Broker, BrokerState, Cluster, Goal, Load, Partition, Plan, Topic, plan};

const RACKS: [&str; 4] = ["", "a", "b", "c"];

fn goals() -> impl Strategy<Value = Goal> {
    prop_oneof![4 => Just(Goal::Balance), 1 => Just(Goal::Evacuate)]
}

fn sizes() -> impl Strategy<Value = u64> {
    prop_oneof![2 => Just(0), 8 => 1..1_000u64, 1 => 1_000..100_000u64]
}

/// `count` of the brokers from 1 to `brokers`, in any order.
fn replicas(brokers: usize, count: usize) -> impl Strategy<Value = Vec<i32>> {
    subsequence((1..=brokers as i32).collect::<Vec<_>>(), count.min(brokers)).prop_shuffle()
}

fn any_topic(brokers: usize) -> impl Strategy<Value = Topic> {
    (1..=4usize, 0..10, any::<bool>()).prop_flat_map(move |(count, kind, has_tie_breaker)| {
        let partition = (replicas(brokers, count), sizes(), 0..30).prop_map(move |(replicas, bytes, pin)| Partition {
            has_tie_breaker: has_tie_breaker && replicas.len() == 3,
            replicas,
            bytes,
            pinned: pin == 0,
        });
        prop::collection::vec(partition, 1..14).prop_map(move |mut partitions| {
            // Some topics have the same brokers throughout.
            let first = partitions[0].replicas.clone();
            for partition in partitions.iter_mut().filter(|_| kind < 2) {
                partition.replicas = first.clone();
            }
            Topic { partitions }
        })
    })
}

fn any_broker(racks: usize) -> impl Strategy<Value = Broker> {
    use BrokerState::{Active, Leaving, Unavailable};
    let state = prop_oneof![8 => Just(Active), 2 => Just(Leaving), 1 => Just(Unavailable)];
    let room = prop_oneof![3 => Just(1i64 << 40), 1 => -500..5_000i64];
    (0..racks, state, room).prop_map(|(rack, state, room)| Broker {
        state,
        room,
        ..broker(0, RACKS[rack])
    })
}

/// An arbitrary cluster, with some empty brokers.
fn any_cluster() -> impl Strategy<Value = Cluster> {
    (1..=6usize, 0..=4usize, 1..=RACKS.len()).prop_flat_map(|(old, new, racks)| {
        let brokers = prop::collection::vec(any_broker(racks), old + new);
        let topics = prop::collection::vec(any_topic(old), 0..8);
        (brokers, topics, 0..200u64).prop_map(|(mut brokers, topics, byte_tolerance)| {
            (1..).zip(&mut brokers).for_each(|(id, broker)| broker.id = id);
            Cluster {
                brokers,
                topics,
                byte_tolerance,
            }
        })
    })
}

/// A cluster without racks, full disks or other constraints that could prevent an even assignment. All
/// partitions have three replicas.
fn free_cluster(partitions: std::ops::Range<usize>, bytes: std::ops::Range<u64>) -> impl Strategy<Value = Cluster> {
    (3..=6usize, 0..=4usize).prop_flat_map(move |(old, new)| {
        let partition = (replicas(old, 3), bytes.clone()).prop_map(|(replicas, bytes)| Partition {
            replicas,
            bytes,
            ..Partition::default()
        });
        let topic = prop::collection::vec(partition, partitions.clone()).prop_map(|partitions| Topic { partitions });
        prop::collection::vec(topic, 1..6).prop_map(move |topics| cluster(&vec![""; old + new], topics))
    })
}

/// Each partition before and after.
fn pairs<'c>(before: &'c Cluster, after: &'c Cluster) -> impl Iterator<Item = (&'c Partition, &'c Partition)> {
    let partitions = |cluster: &'c Cluster| cluster.topics.iter().flat_map(|topic| &topic.partitions);
    partitions(before).zip(partitions(after))
}

fn broker_of(cluster: &Cluster, id: i32) -> &Broker {
    &cluster.brokers[id as usize - 1]
}

/// The number of racks that have a replica, and the maximum replicas per rack. Ignores leaving brokers.
fn racks_of(cluster: &Cluster, partition: &Partition) -> (usize, usize) {
    let mut racks: BTreeMap<_, usize> = BTreeMap::new();
    let brokers = partition.replicas.iter().map(|id| broker_of(cluster, *id));
    for broker in brokers.filter(|it| it.state != BrokerState::Leaving) {
        *racks.entry(&broker.rack).or_default() += 1;
    }
    (racks.len(), racks.into_values().max().unwrap_or(0))
}

fn spread(counts: impl Iterator<Item = u64> + Clone) -> u64 {
    counts.clone().max().unwrap_or(0) - counts.min().unwrap_or(0)
}

fn counts_of(cluster: &Cluster, topic: &Topic) -> Vec<u64> {
    let count = |broker: &Broker| {
        topic
            .partitions
            .iter()
            .filter(|it| it.replicas.contains(&broker.id))
            .count()
    };
    cluster.brokers.iter().map(|it| count(it) as u64).collect()
}

/// The fewest moves after which the counts differ by at most one.
fn fewest_moves(mut counts: Vec<u64>) -> usize {
    let (sum, brokers) = (counts.iter().sum::<u64>(), counts.len() as u64);
    counts.sort_unstable_by(|a, b| b.cmp(a));
    let share = |rank: u64| sum / brokers + u64::from(rank < sum % brokers);
    let excess = counts
        .iter()
        .zip(0..)
        .map(|(count, rank)| count.saturating_sub(share(rank)));
    excess.sum::<u64>() as usize
}

fn replica_counts(loads: &[Load]) -> Vec<u64> {
    loads.iter().map(|it| it.replicas).collect()
}

fn planned(cluster: &Cluster, goal: Goal) -> (Plan, Cluster) {
    let plan = plan(cluster, goal);
    let after = applied(cluster, &plan);
    (plan, after)
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn planning_again_gives_an_empty_plan(before in any_cluster(), goal in goals()) {
        let (first, after) = planned(&before, goal);
        prop_assert_eq!(&plan(&before, goal), &first, "not deterministic");
        let second = plan(&after, goal);
        prop_assert_eq!(second.moves, []);
        prop_assert_eq!((second.before, second.stuck), (first.after, first.stuck));
    }

    #[test]
    fn moves_respect_pins_and_broker_states(before in any_cluster(), goal in goals()) {
        let (plan, after) = planned(&before, goal);
        let mut added = 0;
        for (old, new) in pairs(&before, &after) {
            prop_assert!(!old.pinned || old == new);
            prop_assert_eq!(BTreeSet::from_iter(&new.replicas).len(), old.replicas.len());
            for id in new.replicas.iter().filter(|id| !old.replicas.contains(id)) {
                prop_assert_eq!(broker_of(&before, *id).state, BrokerState::Active);
                added += 1;
            }
            for id in old.replicas.iter().filter(|id| !new.replicas.contains(id)) {
                let state = broker_of(&before, *id).state;
                prop_assert!(state == BrokerState::Leaving || (state == BrokerState::Active && goal == Goal::Balance));
            }
        }
        prop_assert_eq!(copies(&plan), added);
    }

    #[test]
    fn plan_never_exceeds_disk_space(before in any_cluster(), goal in goals()) {
        let (_, after) = planned(&before, goal);
        for (old, new) in before.brokers.iter().zip(&after.brokers) {
            prop_assert!(new.room >= old.room.min(0), "{:?} became {:?}", old, new);
        }
    }

    #[test]
    fn rack_diversity_never_falls(before in any_cluster(), goal in goals()) {
        let (_, after) = planned(&before, goal);
        for (old, new) in pairs(&before, &after) {
            let ((racks, most), (racks_after, most_after)) = (racks_of(&before, old), racks_of(&before, new));
            let has_leaving = old.replicas.iter().any(|id| broker_of(&before, *id).state == BrokerState::Leaving);
            prop_assert!(racks_after >= racks && (has_leaving || most_after <= most), "{:?} became {:?}", old, new);
        }
    }

    #[test]
    fn evacuation_preserves_rack_count(mut before in any_cluster(), goal in goals()) {
        before.brokers.iter_mut().for_each(|broker| broker.room = 1 << 40);
        let (_, after) = planned(&before, goal);
        let state = |id: &i32| broker_of(&before, *id).state;
        let active = || before.brokers.iter().filter(|it| it.state == BrokerState::Active);
        for (old, new) in pairs(&before, &after).filter(|(old, _)| !old.pinned) {
            if new.replicas.iter().any(|id| state(id) == BrokerState::Leaving) {
                prop_assert!(active().all(|it| new.replicas.contains(&it.id)), "{:?} could move", new);
                let electable = &new.replicas[..new.replicas.len() - usize::from(new.has_tie_breaker)];
                prop_assert!(electable.iter().map(state).is_sorted_by_key(|it| it == BrokerState::Leaving));
            }
            let racks = BTreeSet::from_iter(old.replicas.iter().map(|id| &broker_of(&before, *id).rack));
            let left = racks.into_iter().filter(|rack| active().any(|it| it.rack == **rack));
            prop_assert!(racks_of(&before, new).0 >= left.count(), "{:?} became {:?}", old, new);
        }
    }

    #[test]
    fn leader_balancing_keeps_tie_breaker_last(mut before in any_cluster()) {
        // Only leaders can change.
        before.brokers.iter_mut().for_each(|broker| broker.room = 0);
        before.topics.iter_mut().flat_map(|it| &mut it.partitions).for_each(|it| it.bytes += 1);
        let (_, after) = planned(&before, Goal::Balance);
        for (old, new) in pairs(&before, &after).filter(|(old, _)| old.has_tie_breaker) {
            prop_assert_eq!(old.replicas.last(), new.replicas.last());
        }
    }

    #[test]
    fn replicas_leaders_and_large_topics_become_even(before in free_cluster(1..30, 0..1_000)) {
        let (plan, after) = planned(&before, Goal::Balance);
        prop_assert!(spread(plan.after.iter().map(|it| it.replicas)) <= 1);
        // With few partitions, brokers may share too few of them to pass leaderships on.
        let few = plan.after.iter().any(|it| it.replicas < 12);
        prop_assert!(spread(plan.after.iter().map(|it| it.leaders)) <= 1 + u64::from(few), "{:?}", plan.after);
        for topic in after.topics.iter().filter(|it| it.partitions.len() >= after.brokers.len()) {
            let tolerance = (3 * topic.partitions.len() / after.brokers.len() / 10).max(3) as u64;
            prop_assert!(spread(counts_of(&after, topic).into_iter()) <= tolerance);
        }
    }

    #[test]
    fn bytes_come_within_a_tenth_of_the_mean(before in free_cluster(40..60, 0..1_000)) {
        let bytes: Vec<u64> = plan(&before, Goal::Balance).after.iter().map(|it| it.bytes).collect();
        let mean = bytes.iter().sum::<u64>() / bytes.len() as u64;
        prop_assert!(bytes.iter().all(|it| it.abs_diff(mean) <= mean / 10), "{:?}", bytes);
    }

    #[test]
    fn even_totals_take_the_fewest_possible_moves(before in free_cluster(1..3, 0..1)) {
        let plan = plan(&before, Goal::Balance);
        prop_assert_eq!(copies(&plan), fewest_moves(replica_counts(&plan.before)));
    }

    /// The lower bound is the larger of the moves needed to balance the totals and the large topics.
    #[test]
    fn all_goals_take_at_most_twice_the_fewest_moves(before in free_cluster(1..40, 500..1_000)) {
        let plan = plan(&before, Goal::Balance);
        let large = before.topics.iter().filter(|it| it.partitions.len() >= before.brokers.len());
        let for_topics = large.map(|topic| fewest_moves(counts_of(&before, topic))).sum();
        let fewest = fewest_moves(replica_counts(&plan.before)).max(for_topics);
        // Allow one swap per broker for balancing bytes.
        let most = 2 * fewest + 2 * before.brokers.len();
        prop_assert!(copies(&plan) <= most, "{} moves, and {} are needed", copies(&plan), fewest);
    }

    #[test]
    fn a_balanced_cluster_gives_an_empty_plan(
        racks in 1..=3usize,
        per_rack in 1..5usize,
        topics in prop::collection::vec((1..4i32, 1..=3i32, sizes()), 0..6),
    ) {
        let names: Vec<&str> = (0..racks * per_rack).map(|it| RACKS[it % racks]).collect();
        let brokers = names.len() as i32;
        let topic = |(rounds, replicas, bytes): (i32, i32, u64)| {
            round_robin(rounds * brokers, replicas.min(brokers), brokers, bytes)
        };
        let balanced = cluster(&names, topics.into_iter().map(topic).collect());
        prop_assert_eq!(plan(&balanced, Goal::Balance).moves, []);
    }
}
