//! The steps that even out the numbers of replicas or of preferred leaders: in total, and of each large topic.

use std::collections::BTreeSet;

use crate::layout::{Layout, Role};
use crate::pairs::{balance_pairs, best_of_sample};

/// The extra cost of a move that causes an imbalance: correcting it later takes one swap, which is two moves.
const CORRECTION_COST: i64 = 2;

/// Evens out the per-broker totals, preferring moves that also serve the later goals.
pub(crate) fn balance_totals(layout: &mut Layout, role: Role) {
    let total = |layout: &Layout, broker: usize| layout.role_counts(role).total[broker];
    balance_pairs(layout, 1, total, |layout, from, to| {
        let gap = layout.count_difference(role, from, to);
        // Moving items of this size would even out the bytes and the replica counts at the same time.
        let ideal = (layout.brokers[from].bytes - layout.brokers[to].bytes) / gap;
        let item = best_of_sample(&layout.role_counts(role).items[from], |item| {
            if gap <= 1 || !layout.can_move(role, item, from, to) {
                return None;
            }
            let needs_correction = !layout.keeps_topic_balance(role, item, from, to);
            let cost = layout.move_cost(role, item, from, to) + CORRECTION_COST * i64::from(needs_correction);
            let size_diff = match role {
                Role::Replica => (layout.parts[item].bytes - ideal).abs(),
                Role::Leader => 0,
            };
            Some((cost, -layout.topic_count_difference(role, item, from, to), size_diff))
        });
        item.map(|item| layout.move_item(role, item, from, to)).is_some()
    });
}

/// Evens out each large topic's count per broker. The tolerance is a tenth of the mean, but at least the replica (or
/// leader) count of one partition, which is the imbalance that initial placement leaves. If a move would unbalance the
/// totals, an item of another topic moves back.
pub(crate) fn balance_topics(layout: &mut Layout, role: Role) {
    // Broker pairs for which no item could be moved back.
    let mut no_swap = BTreeSet::new();
    for topic in 0..layout.topics.len() {
        if !layout.is_large_topic(role, topic) {
            continue;
        }
        let count = |layout: &Layout, broker: usize| i64::from(layout.role_counts(role).by_topic[topic][broker]);
        let sum: i64 = layout.active.iter().map(|broker| count(layout, *broker)).sum();
        let per_partition = layout.parts[layout.topics[topic].parts.start]
            .brokers_with_role(role)
            .len()
            .max(1);
        let tolerance = (sum / (10 * layout.active.len().max(1) as i64)).max(per_partition as i64);
        let mut items = Vec::new();
        balance_pairs(layout, tolerance, count, |layout, from, to| {
            let needs_swap = layout.count_difference(role, from, to) < 1;
            if needs_swap && no_swap.contains(&(to, from)) {
                return false;
            }
            if items.is_empty() {
                items = items_by_broker(layout, role, topic);
            }
            let rank = |item| {
                let is_possible = layout.can_move(role, item, from, to);
                is_possible.then(|| layout.move_cost(role, item, from, to))
            };
            let Some(item) = best_of_sample(&items[from], rank) else {
                return false;
            };
            if needs_swap {
                let Some(other) = swap_partner(layout, role, item, to, from) else {
                    no_swap.insert((to, from));
                    return false;
                };
                layout.move_item(role, other, to, from);
            }
            layout.move_item(role, item, from, to);
            items[from].retain(|it| *it != item);
            items[to].push(item);
            true
        });
    }
}

fn items_by_broker(layout: &Layout, role: Role, topic: usize) -> Vec<Vec<usize>> {
    let mut items = vec![Vec::new(); layout.brokers.len()];
    for index in layout.topics[topic].parts.clone() {
        let part = &layout.parts[index];
        for broker in part.brokers_with_role(role).iter().filter(|_| !part.pinned) {
            items[*broker].push(index);
        }
    }
    items
}

/// An item that can go from `from` to `to` in exchange for `item`, if possible of a similar size.
fn swap_partner(layout: &Layout, role: Role, item: usize, from: usize, to: usize) -> Option<usize> {
    best_of_sample(&layout.role_counts(role).items[from], |other| {
        let is_possible = layout.keeps_topic_balance(role, other, from, to) && layout.can_move(role, other, from, to);
        is_possible.then(|| {
            let cost = layout.move_cost(role, other, from, to);
            let size_diff = (layout.parts[other].bytes - layout.parts[item].bytes).abs();
            (
                -layout.topic_count_difference(role, other, from, to).min(2),
                cost,
                size_diff,
            )
        })
    })
}
