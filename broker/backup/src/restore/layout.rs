//! Places the partitions of a cluster that is restored broker by broker. Pure, so all nodes get the same result.
//!
//! A topic keeps its replica assignment if all its brokers are in the new cluster. Otherwise it is assigned
//! round-robin, ignoring racks. A partition is restored on its first replica. The coordinators' topics are all restored
//! on the first broker, because their offsets depend on where every other partition ends.

use std::collections::BTreeSet;

use node::metadata::decide::is_table_config;
use node::metadata::decide::seeding::{SeedLayout, SeedNodes};
use node::metadata::topic_name::CONSUMER_OFFSETS_TOPIC;
use storage::journal::GroupId;
use uuid::Uuid;

use super::plan::Plan;

/// The broker that restores the coordinators' topics.
pub(super) fn coordinator_broker(nodes: &SeedNodes) -> i32 {
    *nodes.brokers.first().expect("there is a broker")
}

/// `share_states` is the topic id of `__share_group_state`. The controller adds that topic's replicas later.
pub(super) fn compute(plan: &Plan, nodes: &SeedNodes, share_states: Uuid) -> SeedLayout {
    let (brokers, coordinator) = (Vec::from_iter(nodes.brokers.iter().copied()), coordinator_broker(nodes));
    let mut layout = SeedLayout::new(nodes.clone());
    layout.require(&format!("backups {} as of {}", plan.backups.join(" "), plan.as_of_ms));
    let fits = |replicas: &[i32]| {
        let distinct: BTreeSet<i32> = replicas.iter().copied().collect();
        !replicas.is_empty() && distinct.len() == replicas.len() && distinct.is_subset(&nodes.brokers)
    };
    let mut next = 0;
    for topic in &plan.topics {
        let is_kept = topic.ranges.iter().all(|it| fits(&it.replicas));
        let topic_start = next;
        for range in &topic.ranges {
            // A table's partitions stay together.
            let first = if is_table_config(&topic.settings) {
                topic_start
            } else {
                next
            };
            let rotated = brokers.iter().cycle().skip(first % brokers.len());
            let replicas = match is_kept {
                true => range.replicas.clone(),
                false => Vec::from_iter(rotated.take(topic.replicas.clamp(1, brokers.len())).copied()),
            };
            next = first + 1;
            let source = match topic.name == CONSUMER_OFFSETS_TOPIC {
                true => coordinator,
                false => replicas[0],
            };
            layout.place(range.group, source, replicas);
            // Include the end offset in the fingerprint that all nodes must share: for a table with a unique index it
            // can depend on the clock.
            layout.require(&format!("{} {} {} ", range.name(), range.end, range.pending_rows.len()));
        }
    }
    for partition in 0..plan.state.shares.state_partitions {
        layout.place(GroupId::new(share_states, partition), coordinator, vec![coordinator]);
    }
    layout
}
