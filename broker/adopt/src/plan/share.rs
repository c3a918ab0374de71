//! One node's share, if a cluster is adopted broker by broker.
//!
//! No node sees another's replicas, so each partition is taken from the broker that the metadata names: its last leader. That is safe if
//! the metadata is at least as new as every broker's own copy, for no broker has led on newer metadata than it has. Each node checks this
//! for its own copy, and the fingerprint shows that all have used the same metadata.

use std::path::PathBuf;

use node::metadata::decide::seeding::{SeedLayout, SeedNodes};
use storage::journal::GroupId;

use super::{Notes, Plan, note_absent, open};
use crate::Result;
use crate::error::unfit;
use crate::kafka::log_dir::LogDir;
use crate::kafka::metadata::{Cluster, MetadataLog};
use crate::kafka::replica::Replica;
use crate::leader_replica::PartitionState;
use crate::settings::Judge;

impl Plan {
    /// Looks at the directories of one of `nodes`, which keeps its id; `own` has at least one. Of the directories `from`, only the
    /// metadata is read.
    pub fn of_node(own: &[PathBuf], from: &[PathBuf], nodes: SeedNodes, judge: Judge<'_>) -> Result<Self> {
        let mut dirs = open(&[own, from].concat())?;
        let count = dirs.iter().take_while(|dir| own.contains(&dir.path)).count();
        let (mine, others) = dirs.split_at_mut(count);
        let (node_id, path) = (mine[0].node, &mine[0].path);
        if let Some(other) = mine.iter().find(|dir| dir.node != node_id) {
            let advice = format!(
                "belongs to node {}, not {node_id}: adopt each node by itself",
                other.node
            );
            return Err(unfit(&other.path, advice));
        }
        if !nodes.contains(node_id) {
            let advice = format!("belongs to node {node_id}, which is neither in --brokers nor the --controller");
            return Err(unfit(path, advice));
        }
        let Some(reach) = newest(mine)? else {
            return Err(unfit(
                path,
                "has no __cluster_metadata-0: also pass the node's other log.dirs and its metadata.log.dir",
            ));
        };
        if let Some(other) = others.first()
            && newest(others)? < Some(reach)
        {
            let advice = format!(
                "has no metadata as new as node {node_id}'s (epoch {}, offset {}): use the newest copy on all nodes",
                reach.0, reach.1
            );
            return Err(unfit(&other.path, advice));
        }
        others.iter_mut().for_each(|dir| dir.partitions.clear());
        Plan::with(dirs, Some(node_id), Some(nodes), judge)
    }
}

/// The epoch and end offset of the newest metadata in these directories.
fn newest(dirs: &[LogDir]) -> Result<Option<(i32, i64)>> {
    let copies = dirs.iter().filter_map(|dir| dir.metadata.as_deref());
    let reaches: Result<Vec<_>> = copies.map(|dir| Ok(MetadataLog::open(dir)?.reach())).collect();
    Ok(reaches?.into_iter().max())
}

/// Depends only on the nodes and the metadata.
pub(super) fn layout(nodes: SeedNodes, cluster: &Cluster, notes: &mut Notes) -> SeedLayout {
    let brokers = nodes.brokers.clone();
    note_absent(|node| brokers.contains(&node), cluster, notes);
    let first = *brokers.first().expect("there is a broker");
    let mut layout = SeedLayout::new(nodes);
    layout.require(&format!("kafka {} {}", cluster.reach.0, cluster.reach.1));
    for (&(topic_id, index), state) in &cluster.partitions {
        // The source reports it if its replica is missing or out of sync.
        let source = state.source(&brokers).unwrap_or(first);
        let replicas = Some(state.target(&brokers)).filter(|it| !it.is_empty());
        layout.place(GroupId::new(topic_id, index), source, replicas.unwrap_or(vec![source]));
    }
    layout
}

/// A crash of the machine loses what Kafka has not synced. Other replicas may have it, and cannot be compared here.
pub(super) fn note_crashed<'a>(
    partitions: impl Iterator<Item = (&'a (&'a str, GroupId, &'a PartitionState), &'a Vec<(i32, Replica)>)>,
    notes: &mut Notes,
) {
    for ((topic, group, state), found) in partitions {
        if state.replicas.len() > 1 && found.iter().any(|(_, replica)| !replica.is_clean) {
            notes.lose(
                "this broker did not shut down cleanly, so other replicas may have acknowledged records that it lacks (start Kafka, \
                 and stop it cleanly)",
                format!("{topic}-{}", group.partition),
            );
        }
    }
}
