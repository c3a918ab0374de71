//! Plans one node's partitions if a cluster is adopted broker by broker.
//!
//! No node sees another's replicas, so each partition is adopted from its last leader according to the metadata. That
//! is safe if the metadata is at least as new as every broker's own copy, because a broker only leads based on metadata
//! that it has. Each node checks its own copy, and the fingerprint shows that all used the same metadata.

use std::path::PathBuf;

use node::metadata::decide::seeding::{SeedLayout, SeedNodes};
use storage::journal::GroupId;

use super::{NO_METADATA, Notes, Plan, newest_metadata_log, open_dirs, warn_missing_nodes};
use crate::Result;
use crate::error::unusable;
use crate::kafka::metadata::Cluster;
use crate::kafka::replica::Replica;
use crate::leader_replica::PartitionState;
use crate::settings::SettingsValidator;

impl Plan {
    /// Plans the adoption of one of `nodes`, which keeps its id. `own` lists its directories and must not be empty.
    /// Only metadata is read from the `from` directories.
    pub fn of_node(
        own: &[PathBuf],
        from: &[PathBuf],
        nodes: SeedNodes,
        validate: SettingsValidator<'_>,
    ) -> Result<Self> {
        let mut dirs = open_dirs(&[own, from].concat())?;
        let count = dirs.iter().take_while(|dir| own.contains(&dir.path)).count();
        let (mine, others) = dirs.split_at_mut(count);
        let (node_id, path) = (mine[0].node, &mine[0].path);
        if let Some(other) = mine.iter().find(|dir| dir.node != node_id) {
            let advice = format!(
                "belongs to node {}, not {node_id}: adopt each node by itself",
                other.node
            );
            return Err(unusable(&other.path, advice));
        }
        if !nodes.contains(node_id) {
            let advice = format!("belongs to node {node_id}, which is neither in --brokers nor the --controller");
            return Err(unusable(path, advice));
        }
        let newest = newest_metadata_log(mine)?;
        let log_end = newest.ok_or_else(|| unusable(path, NO_METADATA))?.log_end();
        if let Some(other) = others.first()
            && newest_metadata_log(others)?.is_none_or(|it| it.log_end() < log_end)
        {
            let advice = format!(
                "has no metadata as new as node {node_id}'s (epoch {}, offset {}): use the newest copy on all nodes",
                log_end.0, log_end.1
            );
            return Err(unusable(&other.path, advice));
        }
        others.iter_mut().for_each(|dir| dir.partitions.clear());
        Plan::build(dirs, Some(node_id), Some(nodes), validate)
    }
}

/// Assigns partitions to nodes. Depends only on the nodes and the metadata, so all nodes agree.
pub(super) fn assign_partitions(nodes: SeedNodes, cluster: &Cluster, notes: &mut Notes) -> SeedLayout {
    let brokers = nodes.brokers.clone();
    warn_missing_nodes(|node| brokers.contains(&node), cluster, notes);
    let first = *brokers.first().expect("there is a broker");
    let mut layout = SeedLayout::new(nodes);
    layout.require(&format!("kafka {} {}", cluster.log_end.0, cluster.log_end.1));
    for (&(topic_id, index), state) in &cluster.partitions {
        // A missing or out-of-sync replica is reported by the source broker's own plan.
        let source = state.source_broker(&brokers).unwrap_or(first);
        let replicas = Some(state.target_replicas(&brokers)).filter(|it| !it.is_empty());
        layout.place(GroupId::new(topic_id, index), source, replicas.unwrap_or(vec![source]));
    }
    layout
}

/// Reports a possible loss for each replicated partition if this broker did not shut down cleanly. A machine crash
/// loses unsynced records. Other replicas may have them, but this node cannot check that.
pub(super) fn warn_crashed_replicas<'a>(
    partitions: impl Iterator<Item = (&'a (&'a str, GroupId, &'a PartitionState), &'a Vec<(i32, Replica)>)>,
    notes: &mut Notes,
) {
    for ((topic, group, state), found) in partitions {
        if state.replicas.len() > 1 && found.iter().any(|(_, replica)| !replica.is_clean) {
            notes.add_loss(
                "this broker did not shut down cleanly, so other replicas may have acknowledged records that it lacks (start Kafka, \
                 and stop it cleanly)",
                format!("{topic}-{}", group.partition),
            );
        }
    }
}
