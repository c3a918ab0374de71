//! Balances bytes by swapping large replicas with small ones, which keeps the replica counts even.

use crate::layout::{Layout, Role};
use crate::pairs::balance_pairs;

const ROLE: Role = Role::Replica;

/// A set of items that can be swapped with each other without unbalancing a large topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum SwapClass {
    /// The items of the large topic with this index. Swapping two of them leaves the topic's replica counts unchanged.
    Topic(usize),
    /// The items that can each move without unbalancing a large topic.
    Harmless,
}

/// Narrows the difference in bytes between any two brokers to a tenth of the mean.
pub(crate) fn balance_bytes(layout: &mut Layout) {
    let bytes = |layout: &Layout, broker: usize| layout.brokers[broker].bytes;
    let sum: i64 = layout.active.iter().map(|broker| bytes(layout, *broker)).sum();
    let mean = sum / layout.active.len().max(1) as i64;
    let tolerance = (mean / 10).max(layout.byte_tolerance);
    balance_pairs(layout, tolerance, bytes, |layout, from, to| {
        let steps = layout.steps;
        // Both lists are built once and reused for many steps.
        let mut large = movable_items(layout, from, to);
        large.retain(|(size, _)| *size >= min_gain(layout, from, to));
        if large.is_empty() {
            return false;
        }
        let mut small: Vec<(SwapClass, i64, usize)> = Vec::new();
        for (size, item) in movable_items(layout, to, from) {
            small.extend(swap_classes(layout, item, to, from).map(|class| (class, size, item)));
        }
        large.sort_unstable();
        small.sort_unstable();
        for (size, item) in large.into_iter().rev() {
            move_or_swap(layout, (size, item), &mut small, from, to);
            let (high, low) = (bytes(layout, from), bytes(layout, to));
            if layout.steps > steps && (high - low <= tolerance || high <= mean || low >= mean) {
                break;
            }
        }
        layout.steps > steps
    });
}

/// The items that can move from `from` to `to`, with their sizes.
fn movable_items(layout: &Layout, from: usize, to: usize) -> Vec<(i64, usize)> {
    let items = layout.role_counts(ROLE).items[from].iter().copied();
    let possible = items.filter(|item| layout.can_move(ROLE, *item, from, to));
    possible.map(|item| (layout.parts[item].bytes, item)).collect()
}

fn swap_classes(layout: &Layout, item: usize, from: usize, to: usize) -> impl Iterator<Item = SwapClass> + use<> {
    let topic = layout.parts[item].topic;
    let of_topic = layout.is_large_topic(ROLE, topic).then_some(SwapClass::Topic(topic));
    let is_harmless = layout.keeps_topic_balance(ROLE, item, from, to);
    of_topic.into_iter().chain(is_harmless.then_some(SwapClass::Harmless))
}

/// The minimum bytes that a step must move. Without a minimum, a broker with one huge partition would swap all its
/// other replicas for a negligible gain.
fn min_gain(layout: &Layout, from: usize, to: usize) -> i64 {
    let gap = layout.brokers[from].bytes - layout.brokers[to].bytes;
    (gap / (4 * layout.role_counts(ROLE).total[from].max(1))).max(1)
}

/// Moves an item, alone or in exchange for one of the items in `small`. The net bytes moved must be at least a quarter
/// of the item's size, and at most three quarters of the difference between the two brokers.
fn move_or_swap(
    layout: &mut Layout,
    (size, item): (i64, usize),
    small: &mut Vec<(SwapClass, i64, usize)>,
    from: usize,
    to: usize,
) {
    let gap = layout.brokers[from].bytes - layout.brokers[to].bytes;
    let gains = min_gain(layout, from, to).max(size / 4)..=gap / 4 * 3;
    if gains.is_empty() || !layout.can_move(ROLE, item, from, to) {
        return;
    }
    if gains.contains(&size)
        && layout.count_difference(ROLE, from, to) >= 1
        && layout.keeps_topic_balance(ROLE, item, from, to)
    {
        return layout.move_item(ROLE, item, from, to);
    }
    let ideal = size - (gap / 2).clamp(*gains.start(), *gains.end());
    let nearest = swap_classes(layout, item, from, to).flat_map(|class| {
        let above = small.partition_point(|(other, size, _)| (*other, *size) < (class, ideal));
        let around = small[above.saturating_sub(1)..].iter().take(2);
        around.filter(move |(other, ..)| *other == class)
    });
    // Earlier steps may have invalidated candidates since the list was built.
    let possible = nearest.filter(|(class, other_size, other)| {
        gains.contains(&(size - other_size))
            && layout.can_move(ROLE, *other, to, from)
            && swap_classes(layout, *other, to, from).any(|it| it == *class)
    });
    if let Some(&(_, _, other)) = possible.min_by_key(|(_, size, _)| (size - ideal).abs()) {
        layout.move_item(ROLE, item, from, to);
        layout.move_item(ROLE, other, to, from);
        small.retain(|(_, _, it)| *it != other);
    }
}
