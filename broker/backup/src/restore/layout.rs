//! Places the partitions of a cluster that is restored broker by broker. Pure, so all nodes get the same result.
//!
//! A topic keeps its replicas if all of them are on the new brokers. Otherwise it is spread in turn, without regard to racks. A partition
//! is restored on its first replica. The coordinators' topics are all restored on the first broker, because their offsets depend on where
//! every other partition ends.

use std::collections::BTreeSet;

use node::metadata::decide::says_table;
use node::metadata::decide::seeding::{SeedLayout, SeedNodes};
use node::metadata::topic_name::CONSUMER_OFFSETS_TOPIC;
use storage::journal::GroupId;
use uuid::Uuid;

use super::plan::Plan;

/// The broker that restores the coordinators' topics.
pub(super) fn coordinator(nodes: &SeedNodes) -> i32 {
    *nodes.brokers.first().expect("there is a broker")
}

/// `share_states` is the id of `__share_group_state`, which the controller gives its replicas later.
pub(super) fn of(plan: &Plan, nodes: &SeedNodes, share_states: Uuid) -> SeedLayout {
    let (brokers, coordinator) = (Vec::from_iter(nodes.brokers.iter().copied()), coordinator(nodes));
    let mut layout = SeedLayout::new(nodes.clone());
    layout.require(&format!("backups {} as of {}", plan.backups.join(" "), plan.as_of_ms));
    let fits = |replicas: &[i32]| {
        let distinct: BTreeSet<i32> = replicas.iter().copied().collect();
        !replicas.is_empty() && distinct.len() == replicas.len() && distinct.is_subset(&nodes.brokers)
    };
    let mut turn = 0;
    for topic in &plan.topics {
        let is_kept = topic.stretches.iter().all(|it| fits(&it.replicas));
        let first_turn = turn;
        for stretch in &topic.stretches {
            // A table's partitions stay together.
            let first = if says_table(&topic.settings) { first_turn } else { turn };
            let in_turn = brokers.iter().cycle().skip(first % brokers.len());
            let replicas = match is_kept {
                true => stretch.replicas.clone(),
                false => Vec::from_iter(in_turn.take(topic.replicas.clamp(1, brokers.len())).copied()),
            };
            turn = first + 1;
            let source = match topic.name == CONSUMER_OFFSETS_TOPIC {
                true => coordinator,
                false => replicas[0],
            };
            layout.place(stretch.group, source, replicas);
            // The end of a table with a unique index can depend on the clock.
            layout.require(&format!("{} {} {} ", stretch.name(), stretch.end, stretch.owed.len()));
        }
    }
    for partition in 0..plan.others.shares.state_partitions {
        layout.place(GroupId::new(share_states, partition), coordinator, vec![coordinator]);
    }
    layout
}
