//! The steps that only preferred leaders need. They reorder replicas, and copy nothing.

use std::collections::VecDeque;

use crate::layout::{Layout, Role};

const ROLE: Role = Role::Leader;

/// Puts the replicas that must stay on leaving brokers after the others, so that they lead last.
pub(crate) fn demote_leaving(layout: &mut Layout) {
    let is_leaving: Vec<bool> = (0..layout.brokers.len()).map(|it| layout.is_leaving(it)).collect();
    for part in layout.parts.iter_mut().filter(|part| !part.pinned) {
        part.replicas[..part.electable].sort_by_key(|broker| is_leaving[*broker]);
    }
}

/// Evens out brokers that share no partition: each broker of a chain between them passes one leadership to the next.
pub(crate) fn even_by_chains(layout: &mut Layout) {
    // A search that fails from one broker also fails from those that it reached, because none of them leads more.
    let mut is_settled = vec![false; layout.brokers.len()];
    loop {
        let open = layout.active.iter().copied().filter(|broker| !is_settled[*broker]);
        let Some(source) = open.max_by_key(|broker| layout.tally(ROLE).total[*broker]) else {
            return;
        };
        let mut came_by = vec![None; layout.brokers.len()];
        let Some(mut to) = search(layout, source, &is_settled, &mut came_by) else {
            is_settled[source] = true;
            for (is_settled, came_by) in is_settled.iter_mut().zip(came_by) {
                *is_settled |= came_by.is_some();
            }
            continue;
        };
        while let Some((from, item)) = came_by[to] {
            layout.shift(ROLE, item, from, to);
            to = from;
        }
    }
}

/// Searches breadth first for a broker that leads at least two partitions fewer than `source`. `came_by` gets the broker and the
/// partition through which each broker was reached.
fn search(
    layout: &Layout,
    source: usize,
    is_settled: &[bool],
    came_by: &mut [Option<(usize, usize)>],
) -> Option<usize> {
    let mut queue = VecDeque::from([source]);
    while let Some(from) = queue.pop_front() {
        for &item in &layout.tally(ROLE).items[from] {
            let part = &layout.parts[item];
            for &to in &part.replicas[1..part.electable] {
                if to == source || came_by[to].is_some() || is_settled[to] || !layout.is_active(to) {
                    continue;
                }
                came_by[to] = Some((from, item));
                if layout.gap(ROLE, source, to) > 1 {
                    return Some(to);
                }
                queue.push_back(to);
            }
        }
    }
    None
}
