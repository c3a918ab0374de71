//! About as many partitions for each member, with as few moves as that takes.
//!
//! Where all subscribe to the same, shares differ by one at most, and the work is linear in partitions and members. Elsewhere
//! partitions move until none could go to a subscriber that has two less than its holder, or the rounds are used up.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};

use super::{Slot, Task};

/// So often all topics are gone through, at most, where subscriptions differ.
const MAX_ROUNDS: usize = 32;

/// For each topic and partition, the member that it is for.
type Holders = Vec<Vec<Option<usize>>>;

pub(super) fn assign(task: &Task<'_>) -> Vec<Vec<Slot>> {
    let (shares, holders) = kept(task);
    match task.is_homogeneous() {
        true => among_equals(shares, &holders),
        false => among_unequals(task, &shares, holders),
    }
}

/// What members can keep of their targets: what exists, they subscribe to, and nobody before them keeps.
fn kept(task: &Task<'_>) -> (Vec<Vec<Slot>>, Holders) {
    let mut holders: Holders = task.topics.iter().map(|&(_, count)| vec![None; count]).collect();
    let mut shares = Vec::with_capacity(task.members.len());
    for (member, candidate) in task.members.iter().enumerate() {
        let mut share = Vec::with_capacity(candidate.target.len() + 1);
        for of_topic in candidate.target.chunk_by(|one, next| one.0 == next.0) {
            let is_subscribed = |topic: &usize| task.subscriptions[candidate.subscription].binary_search(topic).is_ok();
            let Some(topic) = task.place(of_topic[0].0).filter(is_subscribed) else {
                continue;
            };
            for partition in of_topic.iter().filter_map(|&(_, index)| usize::try_from(index).ok()) {
                if let Some(holder @ None) = holders[topic].get_mut(partition) {
                    *holder = Some(member);
                    share.push((topic, partition));
                }
            }
        }
        shares.push(share);
    }
    (shares, holders)
}

fn among_equals(mut shares: Vec<Vec<Slot>>, holders: &Holders) -> Vec<Vec<Slot>> {
    if shares.is_empty() {
        return shares;
    }
    let total: usize = holders.iter().map(Vec::len).sum();
    let (least, mut larger) = (total / shares.len(), total % shares.len());
    let mut free = Vec::new();
    for (topic, holders) in holders.iter().enumerate() {
        free.extend(unheld(holders).map(|partition| (topic, partition)));
    }
    // The larger shares go to those who have that much already.
    for share in shares.iter_mut().filter(|share| share.len() > least) {
        free.extend(share.drain(least + usize::from(larger > 0)..));
        larger = larger.saturating_sub(1);
    }
    let mut free = free.into_iter();
    for share in shares.iter_mut().filter(|share| share.len() <= least) {
        let lacking = least + usize::from(larger > 0) - share.len();
        share.extend(free.by_ref().take(lacking));
        larger = larger.saturating_sub(1);
    }
    assert_eq!(free.len(), 0, "the shares add up to all partitions");
    shares
}

fn among_unequals(task: &Task<'_>, kept: &[Vec<Slot>], mut holders: Holders) -> Vec<Vec<Slot>> {
    let subscribers = task.subscribers(0..kept.len());
    let mut loads: Vec<usize> = kept.iter().map(Vec::len).collect();
    let before = holders.clone();
    // Topics that leave the least choice come first.
    let mut order: Vec<usize> = (0..holders.len()).collect();
    order.sort_by_key(|&topic| (subscribers[topic].len(), Reverse(holders[topic].len())));
    for &topic in &order {
        hand_out(&mut holders[topic], &subscribers[topic], &mut loads);
    }
    for _ in 0..MAX_ROUNDS {
        let mut has_moved = false;
        for &topic in &order {
            has_moved |= level(&mut holders[topic], &before[topic], &subscribers[topic], &mut loads);
        }
        if !has_moved {
            break;
        }
    }
    let mut shares = vec![Vec::new(); kept.len()];
    for (topic, holders) in holders.iter().enumerate() {
        for (partition, holder) in holders.iter().enumerate() {
            shares[holder.expect("every topic has a subscriber")].push((topic, partition));
        }
    }
    shares
}

/// Gives each of a topic's free partitions to the subscriber that has least.
fn hand_out(holders: &mut [Option<usize>], subscribers: &[usize], loads: &mut [usize]) {
    if holders.iter().all(Option::is_some) {
        return;
    }
    let mut lightest: BinaryHeap<_> = subscribers
        .iter()
        .map(|&member| Reverse((loads[member], member)))
        .collect();
    for holder in holders.iter_mut().filter(|holder| holder.is_none()) {
        if let Some(mut first) = lightest.peek_mut() {
            let Reverse((load, member)) = &mut *first;
            *holder = Some(*member);
            *load += 1;
            loads[*member] += 1;
        }
    }
}

/// Moves a topic's partitions from those who have most to those who have least; true where any has moved.
fn level(holders: &mut [Option<usize>], before: &[Option<usize>], subscribers: &[usize], loads: &mut [usize]) -> bool {
    let least = subscribers.iter().map(|&member| loads[member]).min().unwrap_or(0);
    if holders.iter().flatten().all(|&holder| loads[holder] < least + 2) {
        return false;
    }
    let mut held: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
    for (partition, holder) in holders.iter().enumerate() {
        held.entry(holder.expect("all are handed out"))
            .or_default()
            .push(partition);
    }
    // What a member has only just got is the first that it gives away.
    for (&member, partitions) in &mut held {
        partitions.sort_by_key(|&partition| before[partition] != Some(member));
    }
    let mut givers: BTreeSet<(usize, usize)> = held.keys().map(|&member| (loads[member], member)).collect();
    let mut takers: BTreeSet<(usize, usize)> = subscribers.iter().map(|&member| (loads[member], member)).collect();
    while let (Some(&(most, giver)), Some(&(least, taker))) = (givers.last(), takers.first())
        && most >= least + 2
    {
        let partition = held
            .get_mut(&giver)
            .and_then(Vec::pop)
            .expect("a giver holds a partition");
        held.entry(taker).or_default().push(partition);
        holders[partition] = Some(taker);
        for (member, load) in [(giver, most - 1), (taker, least + 1)] {
            givers.remove(&(loads[member], member));
            takers.remove(&(loads[member], member));
            loads[member] = load;
            takers.insert((load, member));
            if !held[&member].is_empty() {
                givers.insert((load, member));
            }
        }
    }
    true
}

fn unheld(holders: &[Option<usize>]) -> impl Iterator<Item = usize> {
    (0..holders.len()).filter(|&partition| holders[partition].is_none())
}
