//! The uniform assignor: balances partition counts with as few moves as possible.
//!
//! With homogeneous subscriptions, counts differ by at most one, and the cost is linear in partitions and members.
//! Otherwise partitions move until no subscriber has at least two fewer than a partition's owner, or for at most
//! `MAX_ROUNDS`.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};

use super::{GroupSpec, IndexedPartition};

/// Maximum number of balancing passes over all topics, for heterogeneous subscriptions.
const MAX_ROUNDS: usize = 32;

/// The member index that each partition is assigned to, by topic and partition.
type Owners = Vec<Vec<Option<usize>>>;

pub(super) fn assign(spec: &GroupSpec<'_>) -> Vec<Vec<IndexedPartition>> {
    let (targets, owners) = retained_targets(spec);
    match spec.is_homogeneous() {
        true => assign_homogeneous(targets, &owners),
        false => assign_heterogeneous(spec, &targets, owners),
    }
}

/// Returns the part of each previous target that is still valid: the partition exists, is subscribed, and is not kept
/// by an earlier member.
fn retained_targets(spec: &GroupSpec<'_>) -> (Vec<Vec<IndexedPartition>>, Owners) {
    let mut owners: Owners = spec.topics.iter().map(|&(_, count)| vec![None; count]).collect();
    let mut targets = Vec::with_capacity(spec.members.len());
    for (member, candidate) in spec.members.iter().enumerate() {
        let mut target = Vec::with_capacity(candidate.target.len() + 1);
        for of_topic in candidate.target.chunk_by(|one, next| one.0 == next.0) {
            let is_subscribed = |topic: &usize| spec.subscriptions[candidate.subscription].binary_search(topic).is_ok();
            let Some(topic) = spec.topic_index(of_topic[0].0).filter(is_subscribed) else {
                continue;
            };
            for partition in of_topic.iter().filter_map(|&(_, index)| usize::try_from(index).ok()) {
                if let Some(owner @ None) = owners[topic].get_mut(partition) {
                    *owner = Some(member);
                    target.push((topic, partition));
                }
            }
        }
        targets.push(target);
    }
    (targets, owners)
}

fn assign_homogeneous(mut targets: Vec<Vec<IndexedPartition>>, owners: &Owners) -> Vec<Vec<IndexedPartition>> {
    if targets.is_empty() {
        return targets;
    }
    let total: usize = owners.iter().map(Vec::len).sum();
    let (min, mut extras) = (total / targets.len(), total % targets.len());
    let mut free = Vec::new();
    for (topic, owners) in owners.iter().enumerate() {
        free.extend(unowned_partitions(owners).map(|partition| (topic, partition)));
    }
    // `extras` members get `min + 1` partitions. Prefer those that already have more than `min`.
    for target in targets.iter_mut().filter(|target| target.len() > min) {
        free.extend(target.drain(min + usize::from(extras > 0)..));
        extras = extras.saturating_sub(1);
    }
    let mut free = free.into_iter();
    for target in targets.iter_mut().filter(|target| target.len() <= min) {
        let missing = min + usize::from(extras > 0) - target.len();
        target.extend(free.by_ref().take(missing));
        extras = extras.saturating_sub(1);
    }
    assert_eq!(free.len(), 0, "the shares add up to all partitions");
    targets
}

fn assign_heterogeneous(
    spec: &GroupSpec<'_>,
    kept: &[Vec<IndexedPartition>],
    mut owners: Owners,
) -> Vec<Vec<IndexedPartition>> {
    let subscribers = spec.subscribers(0..kept.len());
    let mut loads: Vec<usize> = kept.iter().map(Vec::len).collect();
    let before = owners.clone();
    // Topics with the fewest subscribers come first.
    let mut order: Vec<usize> = (0..owners.len()).collect();
    order.sort_by_key(|&topic| (subscribers[topic].len(), Reverse(owners[topic].len())));
    for &topic in &order {
        assign_unowned(&mut owners[topic], &subscribers[topic], &mut loads);
    }
    for _ in 0..MAX_ROUNDS {
        let mut has_moved = false;
        for &topic in &order {
            has_moved |= balance_topic(&mut owners[topic], &before[topic], &subscribers[topic], &mut loads);
        }
        if !has_moved {
            break;
        }
    }
    let mut targets = vec![Vec::new(); kept.len()];
    for (topic, owners) in owners.iter().enumerate() {
        for (partition, owner) in owners.iter().enumerate() {
            targets[owner.expect("every topic has a subscriber")].push((topic, partition));
        }
    }
    targets
}

/// Assigns each unassigned partition of a topic to the least loaded subscriber.
fn assign_unowned(owners: &mut [Option<usize>], subscribers: &[usize], loads: &mut [usize]) {
    if owners.iter().all(Option::is_some) {
        return;
    }
    let mut lightest: BinaryHeap<_> = subscribers
        .iter()
        .map(|&member| Reverse((loads[member], member)))
        .collect();
    for owner in owners.iter_mut().filter(|owner| owner.is_none()) {
        if let Some(mut first) = lightest.peek_mut() {
            let Reverse((load, member)) = &mut *first;
            *owner = Some(*member);
            *load += 1;
            loads[*member] += 1;
        }
    }
}

/// Moves a topic's partitions from the most to the least loaded subscribers. Returns whether any moved.
fn balance_topic(
    owners: &mut [Option<usize>],
    before: &[Option<usize>],
    subscribers: &[usize],
    loads: &mut [usize],
) -> bool {
    let min = subscribers.iter().map(|&member| loads[member]).min().unwrap_or(0);
    if owners.iter().flatten().all(|&owner| loads[owner] < min + 2) {
        return false;
    }
    let mut owned: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
    for (partition, owner) in owners.iter().enumerate() {
        owned
            .entry(owner.expect("every partition is assigned"))
            .or_default()
            .push(partition);
    }
    // Move newly assigned partitions first, to keep the assignment sticky.
    for (&member, partitions) in &mut owned {
        partitions.sort_by_key(|&partition| before[partition] != Some(member));
    }
    let mut givers: BTreeSet<(usize, usize)> = owned.keys().map(|&member| (loads[member], member)).collect();
    let mut takers: BTreeSet<(usize, usize)> = subscribers.iter().map(|&member| (loads[member], member)).collect();
    while let (Some(&(max, giver)), Some(&(min, taker))) = (givers.last(), takers.first())
        && max >= min + 2
    {
        let partition = owned
            .get_mut(&giver)
            .and_then(Vec::pop)
            .expect("the donor owns a partition");
        owned.entry(taker).or_default().push(partition);
        owners[partition] = Some(taker);
        for (member, load) in [(giver, max - 1), (taker, min + 1)] {
            givers.remove(&(loads[member], member));
            takers.remove(&(loads[member], member));
            loads[member] = load;
            takers.insert((load, member));
            if !owned[&member].is_empty() {
                givers.insert((load, member));
            }
        }
    }
    true
}

fn unowned_partitions(owners: &[Option<usize>]) -> impl Iterator<Item = usize> {
    (0..owners.len()).filter(|&partition| owners[partition].is_none())
}
