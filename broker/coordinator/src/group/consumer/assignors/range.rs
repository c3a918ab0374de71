//! The range assignor: splits each topic into ranges of nearly equal length. The first members get the longer ones.
//!
//! Static members come first, in the order of their instance ids, so that a restart moves nothing.

use super::{GroupSpec, IndexedPartition};

pub(super) fn assign(spec: &GroupSpec<'_>) -> Vec<Vec<IndexedPartition>> {
    let mut order: Vec<usize> = (0..spec.members.len()).collect();
    order.sort_by_key(|&member| {
        let instance_id = spec.members[member].instance_id;
        (instance_id.is_none(), instance_id)
    });
    let subscribers = (!spec.is_homogeneous()).then(|| spec.subscribers(order.iter().copied()));
    let mut assignments = vec![Vec::new(); order.len()];
    for (topic, &(_, count)) in spec.topics.iter().enumerate() {
        let members = subscribers.as_ref().map_or(&order, |subscribers| &subscribers[topic]);
        let mut partitions = 0..count;
        for (rank, &member) in members.iter().enumerate().take(count) {
            let length = count / members.len() + usize::from(rank < count % members.len());
            assignments[member].extend(partitions.by_ref().take(length).map(|partition| (topic, partition)));
        }
    }
    assignments
}
