//! Chooses the two brokers of each step, and the item that goes from one to the other.

use crate::layout::{Layout, sample_start};

/// A step picks the best of this many candidates, so its cost is independent of the broker's size.
const CANDIDATE_SAMPLE_SIZE: usize = 24;

/// Repeatedly calls `shift` for the most and least loaded brokers while their loads differ by more than `tolerance`. A
/// pair for which it returns `false` is not retried.
pub(crate) fn balance_pairs(
    layout: &mut Layout,
    tolerance: i64,
    load: impl Fn(&Layout, usize) -> i64,
    mut shift: impl FnMut(&mut Layout, usize, usize) -> bool,
) {
    let loads = || layout.active.iter().map(|broker| load(layout, *broker));
    if loads()
        .max()
        .zip(loads().min())
        .is_none_or(|(max, min)| max - min <= tolerance)
    {
        return;
    }
    let count = layout.brokers.len();
    let (mut is_blocked, mut is_exhausted) = (vec![false; count * count], vec![false; count]);
    let mut order = layout.active.clone();
    'steps: loop {
        order.sort_by_key(|broker| load(layout, *broker));
        for &from in order.iter().rev() {
            if is_exhausted[from] {
                continue;
            }
            for &to in &order {
                if is_blocked[from * count + to] {
                    continue;
                }
                if load(layout, from) - load(layout, to) <= tolerance {
                    break;
                }
                if shift(layout, from, to) {
                    continue 'steps;
                }
                is_blocked[from * count + to] = true;
            }
            is_exhausted[from] = true;
        }
        return;
    }
}

/// Returns the lowest-ranked of a sample of the items for which `rank` is `Some`. `None` only if there is no such item.
pub(crate) fn best_of_sample<R: Ord>(items: &[usize], rank: impl Fn(usize) -> Option<R>) -> Option<usize> {
    let (head, tail) = items.split_at(sample_start(items));
    let ranked = tail.iter().chain(head).filter_map(|item| Some((rank(*item)?, *item)));
    ranked.take(CANDIDATE_SAMPLE_SIZE).min().map(|(_, item)| item)
}
