//! Example-based tests, and helpers shared with the property tests.

mod properties;

use std::collections::BTreeMap;

use crate::{Broker, BrokerState, Cluster, Goal, Load, Partition, Plan, Topic, plan};

fn broker(id: i32, rack: &str) -> Broker {
    Broker {
        id,
        rack: Some(rack.to_owned()).filter(|rack| !rack.is_empty()),
        state: BrokerState::Active,
        room: i64::MAX / 2,
    }
}

/// One broker per entry of `racks`, with ids from 1.
fn cluster(racks: &[&str], topics: Vec<Topic>) -> Cluster {
    Cluster {
        brokers: (1..).zip(racks).map(|(id, rack)| broker(id, rack)).collect(),
        topics,
        byte_tolerance: 0,
    }
}

fn topic(partitions: &[(&[i32], u64)]) -> Topic {
    let partition = |(replicas, bytes): &(&[i32], u64)| Partition {
        replicas: replicas.to_vec(),
        bytes: *bytes,
        ..Partition::default()
    };
    Topic {
        partitions: partitions.iter().map(partition).collect(),
    }
}

/// A topic placed round-robin on the first `brokers` brokers.
fn round_robin(partitions: i32, replicas: i32, brokers: i32, bytes: u64) -> Topic {
    let partition = |index: i32| Partition {
        replicas: (0..replicas).map(|it| 1 + (index + it) % brokers).collect(),
        bytes,
        ..Partition::default()
    };
    Topic {
        partitions: (0..partitions).map(partition).collect(),
    }
}

fn applied(cluster: &Cluster, plan: &Plan) -> Cluster {
    let mut after = cluster.clone();
    let mut gained: BTreeMap<i32, i64> = BTreeMap::new();
    for it in &plan.moves {
        let partition = &mut after.topics[it.topic].partitions[it.partition];
        for (replicas, sign) in [(&partition.replicas, -1), (&it.replicas, 1)] {
            for id in replicas {
                *gained.entry(*id).or_default() += sign * partition.bytes as i64;
            }
        }
        partition.replicas = it.replicas.clone();
    }
    for broker in &mut after.brokers {
        broker.room -= gained.get(&broker.id).unwrap_or(&0);
    }
    after
}

fn copies(plan: &Plan) -> usize {
    plan.moves.iter().map(|it| it.copies).sum()
}

fn column(loads: &[Load], of: fn(&Load) -> u64) -> Vec<u64> {
    loads.iter().map(of).collect()
}

#[test]
fn rebalances_from_three_to_six_brokers_and_back() {
    let topics = vec![
        round_robin(48, 3, 3, 1_000),
        round_robin(6, 3, 3, 50_000),
        round_robin(2, 3, 3, 0),
    ];
    let three = cluster(&["a", "b", "c", "a", "b", "c"], topics);
    let growth = plan(&three, Goal::Balance);
    assert_eq!(column(&growth.after, |it| it.replicas), [28; 6]);
    assert_eq!(column(&growth.after, |it| it.bytes), [174_000; 6]);
    assert!(growth.after.iter().all(|it| (9..=10).contains(&it.leaders)));
    assert_eq!(copies(&growth), 84);
    assert!(growth.is_significant(8, 0) && !growth.evacuates());

    let mut six = applied(&three, &growth);
    six.brokers[3..]
        .iter_mut()
        .for_each(|it| it.state = BrokerState::Leaving);
    let shrinking = plan(&six, Goal::Balance);
    assert_eq!(column(&shrinking.after, |it| it.replicas), [56, 56, 56, 0, 0, 0]);
    assert_eq!(copies(&shrinking), 84);
    assert!(shrinking.evacuates() && shrinking.stuck.is_empty());
}

#[test]
fn swaps_large_replica_with_small_replica() {
    let sizes: [(&[i32], u64); 4] = [(&[1], 900), (&[1], 800), (&[2], 100), (&[2], 200)];
    let balanced = plan(&cluster(&["", ""], vec![topic(&sizes)]), Goal::Balance);
    assert_eq!(column(&balanced.after, |it| it.bytes), [1_000, 1_000]);
    assert_eq!(copies(&balanced), 2);
}

#[test]
fn skips_swaps_with_negligible_gain() {
    let sizes: [(&[i32], u64); 4] = [(&[1], 1_000_000), (&[1], 90), (&[2], 10), (&[2], 20)];
    assert_eq!(plan(&cluster(&["", ""], vec![topic(&sizes)]), Goal::Balance).moves, []);
}

#[test]
fn topics_are_spread_although_the_totals_are_even() {
    let topics = vec![topic(&[(&[1][..], 5); 4]), topic(&[(&[2][..], 5); 4])];
    let moves = plan(&cluster(&["", ""], topics), Goal::Balance).moves;
    assert_eq!(moves.iter().map(|it| it.topic).collect::<Vec<_>>(), [0, 0, 1, 1]);
}

#[test]
fn moves_replica_to_unused_rack() {
    let crowded = cluster(&["a", "a", "b", "c"], vec![topic(&[(&[1, 2, 3], 5)])]);
    assert_eq!(plan(&crowded, Goal::Balance).moves[0].replicas, [4, 2, 3]);
    assert_eq!(plan(&crowded, Goal::Evacuate).moves, []);
}

#[test]
fn evacuation_stays_in_rack_unless_whole_rack_is_leaving() {
    let mut full = cluster(&["a", "b", "a", "b"], vec![topic(&[(&[1, 2], 5)])]);
    full.brokers[1].state = BrokerState::Leaving;
    full.brokers[3].room = 4;
    assert_eq!(plan(&full, Goal::Evacuate).stuck, [(0, 0)]);
    full.brokers[3].state = BrokerState::Leaving;
    assert_eq!(plan(&full, Goal::Evacuate).moves[0].replicas, [1, 3]);
}

#[test]
fn balances_leaders_through_intermediate_broker() {
    let ring: [&[i32]; 3] = [&[1, 2], &[1, 2], &[2, 3]];
    let mut chain = cluster(&["", "", ""], ring.map(|it| topic(&[(it, 1)])).into());
    // No replica can move.
    chain.brokers.iter_mut().for_each(|it| it.room = 0);
    assert_eq!(column(&plan(&chain, Goal::Balance).after, |it| it.leaders), [1, 1, 1]);
}

#[test]
fn tie_breaker_is_never_preferred_leader() {
    let mut two = topic(&[(&[1, 2, 3][..], 1); 6]);
    two.partitions.iter_mut().for_each(|it| it.has_tie_breaker = true);
    let balanced = plan(&cluster(&["", "", ""], vec![two]), Goal::Balance);
    assert_eq!(column(&balanced.after, |it| it.leaders), [3, 3, 0]);
}

#[test]
fn a_small_difference_is_not_significant() {
    let mut topics = vec![round_robin(90, 1, 3, 10)];
    topics.push(topic(&[(&[1][..], 10); 3]));
    let small = plan(&cluster(&["", "", ""], topics), Goal::Balance);
    assert!(copies(&small) == 2 && !small.is_significant(1, 1));
}

#[test]
fn unknown_brokers_and_empty_clusters_give_empty_plans() {
    assert_eq!(plan(&Cluster::default(), Goal::Balance), Plan::default());
    let unknown = cluster(
        &[],
        vec![topic(&[(&[7, 8], u64::MAX), (&[7], 1), (&[], 1)]), Topic::default()],
    );
    assert_eq!(plan(&unknown, Goal::Balance).moves, []);
}
