//! Rack-aware steps: emptying leaving brokers, and spreading a partition over more racks.

use std::collections::BTreeSet;

use crate::layout::{Layout, Role};

/// Moves replicas off the leaving brokers.
pub(crate) fn evacuate_leaving_brokers(layout: &mut Layout) {
    let leaving = (0..layout.brokers.len()).filter(|broker| layout.is_leaving(*broker));
    for (item, from) in replica_items_on(layout, leaving) {
        if let Some(to) = evacuation_target(layout, item, from) {
            layout.move_item(Role::Replica, item, from, to);
        }
    }
}

/// Moves a replica if another rack has at least two fewer replicas of its partition.
pub(crate) fn spread_across_racks(layout: &mut Layout) {
    let racks: BTreeSet<usize> = layout.active.iter().map(|it| layout.brokers[*it].rack).collect();
    if racks.len() < 2 {
        return;
    }
    for (item, from) in replica_items_on(layout, layout.active.iter().copied()) {
        let own = layout.brokers[from].rack;
        let improves = |rack| {
            let replicas = &layout.parts[item].replicas;
            layout.count_in_rack(replicas, own) > layout.count_in_rack(replicas, rack) + 1
        };
        if !racks.iter().any(|rack| improves(*rack)) {
            continue;
        }
        let candidates = layout.active.iter().copied();
        let better = candidates
            .filter(|to| improves(layout.brokers[*to].rack) && layout.can_move(Role::Replica, item, from, *to));
        let crowding = |to: usize| layout.count_in_rack(&layout.parts[item].replicas, layout.brokers[to].rack);
        if let Some(to) = better.min_by_key(|to| (crowding(*to), destination_rank(layout, item, from, *to))) {
            layout.move_item(Role::Replica, item, from, to);
        }
    }
}

/// The replica items of these brokers, sorted by partition so that consecutive partitions go to different brokers.
fn replica_items_on(layout: &Layout, brokers: impl Iterator<Item = usize>) -> Vec<(usize, usize)> {
    let items = &layout.role_counts(Role::Replica).items;
    let mut all: Vec<_> = brokers
        .flat_map(|broker| items[broker].iter().map(move |item| (*item, broker)))
        .collect();
    all.sort_unstable();
    all
}

/// Picks the destination for an item on a leaving broker. The new rack may have more of the partition's replicas than
/// the old rack only if no other rack has an eligible broker.
fn evacuation_target(layout: &Layout, item: usize, from: usize) -> Option<usize> {
    let part = &layout.parts[item];
    let staying = |brokers: &[usize], rack| {
        let in_rack = brokers.iter().filter(|it| layout.brokers[**it].rack == rack);
        in_rack.filter(|it| !layout.is_leaving(**it)).count()
    };
    let crowding = |broker: usize| {
        let rack = layout.brokers[broker].rack;
        (
            staying(&part.replicas, rack),
            staying(&part.replicas[..part.electable], rack),
        )
    };
    let is_free = |to: &usize| !part.replicas.contains(to);
    let free = layout.active.iter().copied().filter(is_free);
    let free: Vec<_> = free.map(|to| (crowding(to), to)).collect();
    let ((least, _), _) = *free.iter().min()?;
    let (allowed, size) = (least.max(crowding(from).0), part.bytes);
    let possible = free
        .into_iter()
        .filter(|((crowding, _), to)| *crowding <= allowed && size <= layout.brokers[*to].free_bytes.max(0));
    let best = possible.min_by_key(|(crowding, to)| (*crowding, destination_rank(layout, item, from, *to)));
    best.map(|(_, to)| to)
}

/// The sort key of broker `to` as the item's destination: its replica count, then its share of the item's topic, then
/// its bytes. Lower is better.
fn destination_rank(layout: &Layout, item: usize, from: usize, to: usize) -> (i64, i64, i64) {
    (
        layout.role_counts(Role::Replica).total[to],
        -layout.topic_count_difference(Role::Replica, item, from, to),
        layout.brokers[to].bytes,
    )
}
