//! Steps specific to preferred leaders. They reorder replicas and copy no data.

use std::collections::VecDeque;

use crate::layout::{Layout, Role};

const ROLE: Role = Role::Leader;

/// Orders replicas that are stuck on leaving brokers last, so that they are the last choice for leader.
pub(crate) fn demote_leaving_brokers(layout: &mut Layout) {
    let is_leaving: Vec<bool> = (0..layout.brokers.len()).map(|it| layout.is_leaving(it)).collect();
    for part in layout.parts.iter_mut().filter(|part| !part.pinned) {
        part.replicas[..part.electable].sort_by_key(|broker| is_leaving[*broker]);
    }
}

/// Balances leaders between brokers that share no partition: each broker on a path between them passes one leadership
/// to the next.
pub(crate) fn balance_by_transfer_chains(layout: &mut Layout) {
    // A search that fails from one broker also fails from every broker that it reached, because none has more leaders.
    let mut is_done = vec![false; layout.brokers.len()];
    loop {
        let open = layout.active.iter().copied().filter(|broker| !is_done[*broker]);
        let Some(source) = open.max_by_key(|broker| layout.role_counts(ROLE).total[*broker]) else {
            return;
        };
        let mut parents = vec![None; layout.brokers.len()];
        let Some(mut to) = find_underloaded_broker(layout, source, &is_done, &mut parents) else {
            is_done[source] = true;
            for (is_done, parents) in is_done.iter_mut().zip(parents) {
                *is_done |= parents.is_some();
            }
            continue;
        };
        while let Some((from, item)) = parents[to] {
            layout.move_item(ROLE, item, from, to);
            to = from;
        }
    }
}

/// Searches breadth-first for a broker that leads at least two partitions fewer than `source`. `parents` records the
/// broker and partition through which each broker was reached.
fn find_underloaded_broker(
    layout: &Layout,
    source: usize,
    is_done: &[bool],
    parents: &mut [Option<(usize, usize)>],
) -> Option<usize> {
    let mut queue = VecDeque::from([source]);
    while let Some(from) = queue.pop_front() {
        for &item in &layout.role_counts(ROLE).items[from] {
            let part = &layout.parts[item];
            for &to in &part.replicas[1..part.electable] {
                if to == source || parents[to].is_some() || is_done[to] || !layout.is_active(to) {
                    continue;
                }
                parents[to] = Some((from, item));
                if layout.count_difference(ROLE, source, to) > 1 {
                    return Some(to);
                }
                queue.push_back(to);
            }
        }
    }
    None
}
