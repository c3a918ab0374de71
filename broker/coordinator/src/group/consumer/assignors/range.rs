//! Each topic by itself, in ranges of about equal length; the first members get the longer ones.
//!
//! Static members come first, in the order of their instance ids, so that a restart moves nothing.

use super::{Slot, Task};

pub(super) fn assign(task: &Task<'_>) -> Vec<Vec<Slot>> {
    let mut order: Vec<usize> = (0..task.members.len()).collect();
    order.sort_by_key(|&member| {
        let instance_id = task.members[member].instance_id;
        (instance_id.is_none(), instance_id)
    });
    let subscribers = (!task.is_homogeneous()).then(|| task.subscribers(order.iter().copied()));
    let mut shares = vec![Vec::new(); order.len()];
    for (topic, &(_, count)) in task.topics.iter().enumerate() {
        let members = subscribers.as_ref().map_or(&order, |subscribers| &subscribers[topic]);
        let mut partitions = 0..count;
        for (rank, &member) in members.iter().enumerate().take(count) {
            let length = count / members.len() + usize::from(rank < count % members.len());
            shares[member].extend(partitions.by_ref().take(length).map(|partition| (topic, partition)));
        }
    }
    shares
}
