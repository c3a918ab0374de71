//! Cluster status, from the reports of the nodes: which are alive, which lead, and which are safe to stop.

use std::collections::BTreeMap;
use std::sync::Arc;

use storage::journal::GroupId;

use crate::base::{METADATA_TOPIC, METADATA_TOPIC_ID};
use crate::metadata::decide::{Refusal, RefusalKind};
use crate::metadata::image::{Image, Partition};
use crate::metadata::quorum::Quorum;
use crate::node::Node;
use crate::transport::{KnownLeader, OfflineReplica};

/// A node counts as alive for this long after its last heartbeat.
const LIVENESS_TIMEOUT_MS: u64 = 3_000;
/// With fewer replicas, losing one loses the majority.
const MIN_REDUNDANT_REPLICAS: usize = 3;
/// The maximum number of partitions listed in an error message.
const MAX_LISTED_PARTITIONS: usize = 5;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterStatus {
    pub controller: Option<i32>,
    /// All nodes, by id.
    pub nodes: Vec<NodeStatus>,
    /// Partitions that are under-replicated or being reassigned.
    pub lacking: Vec<PartitionStatus>,
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct NodeStatus {
    pub id: i32,
    /// Whether the node sent a heartbeat recently.
    pub lives: bool,
    /// The node's data directory was declared lost, and no replacement has joined yet.
    pub is_to_be_replaced: bool,
    /// The number of partitions that the node leads.
    pub leads: usize,
    /// The number of replicas assigned to the node.
    pub replicas: usize,
    /// Partitions with three or more replicas that would lose their majority without this node.
    pub needed_by: Vec<PartitionName>,
    /// Partitions that depend on this node but have only one or two replicas, or no live replica.
    pub not_spread: Vec<PartitionName>,
}

/// A topic name and a partition index.
pub type PartitionName = (Arc<str>, i32);

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionStatus {
    pub name: PartitionName,
    pub leader: Option<i32>,
    /// The target replica set.
    pub replicas: Vec<i32>,
    /// The target replicas that are in sync.
    pub in_sync: Vec<i32>,
    /// Whether a reassignment is in progress.
    pub is_moving: bool,
    /// The offline replicas, with the most complete log first.
    pub stranded: Vec<OfflineReplica>,
}

/// What this node knows of the cluster.
struct ClusterView<'a> {
    image: &'a Image,
    /// The Raft ids of the metadata voters.
    voters: &'a [u64],
    leader_of: &'a dyn Fn(GroupId) -> Option<KnownLeader>,
    is_alive: &'a dyn Fn(i32) -> bool,
    offline_replicas: &'a dyn Fn(GroupId, &Partition) -> Vec<OfflineReplica>,
}

impl ClusterView<'_> {
    fn live_leader(&self, group: GroupId) -> Option<KnownLeader> {
        (self.leader_of)(group).filter(|it| (self.is_alive)(it.node_id))
    }
}

fn cluster_status(view: &ClusterView<'_>) -> ClusterStatus {
    let nodes = view.image.brokers().map(|broker| NodeStatus {
        id: broker.id,
        lives: (view.is_alive)(broker.id),
        is_to_be_replaced: broker.directory.is_some_and(|it| it.is_abandoned()),
        ..NodeStatus::default()
    });
    let mut nodes: BTreeMap<_, _> = nodes.map(|node| (node.id, node)).collect();
    let mut lacking = Vec::new();
    for topic in view.image.topics() {
        for (partition, index) in topic.partitions.iter().zip(0..) {
            let group = GroupId::new(topic.id, index);
            let name = (topic.name.clone(), index);
            lacking.extend(count_partition(view, &mut nodes, group, name, partition));
        }
    }
    let metadata = GroupId::new(METADATA_TOPIC_ID, 0);
    let leader = view.live_leader(metadata);
    let all: Vec<i32> = nodes.keys().copied().collect();
    let indispensable = leader.as_ref().map_or(&all[..], |it| &it.indispensable);
    // With one controller, no number of brokers makes the metadata redundant.
    let voters = Quorum::of(view.image).map_or(nodes.len(), |quorum| quorum.size(view.voters));
    let is_redundant = voters >= MIN_REDUNDANT_REPLICAS;
    mark_indispensable_nodes(&mut nodes, indispensable, &(METADATA_TOPIC.into(), 0), is_redundant);
    ClusterStatus {
        controller: leader.map(|it| it.node_id),
        nodes: nodes.into_values().collect(),
        lacking,
    }
}

/// Adds a partition to its nodes' counts. Returns its status if it is under-replicated or being reassigned.
fn count_partition(
    view: &ClusterView<'_>,
    nodes: &mut BTreeMap<i32, NodeStatus>,
    group: GroupId,
    name: PartitionName,
    partition: &Partition,
) -> Option<PartitionStatus> {
    for id in &partition.replicas {
        if let Some(node) = nodes.get_mut(id) {
            node.replicas += 1;
        }
    }
    let leader = view.live_leader(group);
    if let Some(node) = leader.as_ref().and_then(|it| nodes.get_mut(&it.node_id)) {
        node.leads += 1;
    }
    let replicas: Vec<i32> = partition.target().collect();
    // Without a leader, any replica may be needed to elect one.
    let indispensable = leader.as_ref().map_or(&partition.replicas, |it| &it.indispensable);
    // If all replicas are gone, the partition can only restart empty on a replacement node.
    let is_any_alive = partition.replicas.iter().any(|id| (view.is_alive)(*id));
    let is_redundant = is_any_alive && replicas.len() >= MIN_REDUNDANT_REPLICAS;
    mark_indispensable_nodes(nodes, indispensable, &name, is_redundant);
    let in_sync = leader.as_ref().map_or(&[][..], |it| &it.in_sync);
    let in_sync: Vec<i32> = replicas.iter().copied().filter(|id| in_sync.contains(id)).collect();
    let is_degraded = in_sync.len() < replicas.len() || partition.is_changing();
    is_degraded.then(|| PartitionStatus {
        name,
        leader: leader.map(|it| it.node_id),
        replicas,
        in_sync,
        is_moving: partition.is_changing(),
        stranded: (view.offline_replicas)(group, partition),
    })
}

fn mark_indispensable_nodes(
    nodes: &mut BTreeMap<i32, NodeStatus>,
    indispensable: &[i32],
    name: &PartitionName,
    is_redundant: bool,
) {
    for id in indispensable {
        if let Some(node) = nodes.get_mut(id) {
            let list = match is_redundant {
                true => &mut node.needed_by,
                false => &mut node.not_spread,
            };
            list.push(name.clone());
        }
    }
}

/// Returns the reason if a node cannot be replaced now.
fn replacement_error(node: &NodeStatus) -> Option<Refusal> {
    let id = node.id;
    if node.lives {
        let message = format!(
            "node {id} sent a heartbeat recently: stop it, and retry in {} s. If its disk is healthy, it only needs a restart",
            LIVENESS_TIMEOUT_MS / 1_000
        );
        return Some(Refusal::new(RefusalKind::Limit, message));
    }
    if node.needed_by.is_empty() {
        return None;
    }
    let names: Vec<String> = node
        .needed_by
        .iter()
        .take(MAX_LISTED_PARTITIONS)
        .map(|(topic, index)| format!("{topic}-{index}"))
        .collect();
    let more = match node.needed_by.len().saturating_sub(MAX_LISTED_PARTITIONS) {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    let message = format!(
        "without the data of node {id}, no majority has all records of {}{more}: restart the other nodes first, or wait until \
         they have caught up (`weir cluster status`). If they are also lost, run `weir cluster recover`",
        names.join(", ")
    );
    Some(Refusal::new(RefusalKind::Limit, message))
}

impl Node {
    /// The cluster status, from the reports that this node has received.
    pub fn standing(&self) -> ClusterStatus {
        cluster_status(&ClusterView {
            image: &self.image(),
            voters: &self.voting_members(),
            leader_of: &|group| self.leader_of(group),
            is_alive: &|id| self.is_alive(id),
            offline_replicas: &|group, known| self.survivors(group, known),
        })
    }

    /// Whether this node has seen a leader for every partition that has a majority of unfenced replicas.
    pub fn has_seen_all_leaders(&self) -> bool {
        let (image, hosted) = (self.image(), self.topics().load_full());
        let is_unfenced = |id: &&i32| image.broker(**id).is_none_or(|broker| !broker.fenced);
        image.topics().all(|topic| {
            topic.partitions.iter().zip(0..).all(|(assignment, partition)| {
                let group = GroupId::new(topic.id, partition);
                let own = hosted.partition(group);
                let had_leader = self.peers().leaders().last_epoch(group).is_some();
                (had_leader && own.is_none_or(|own| own.made_at().is_none()))
                    || 2 * assignment.replicas.iter().filter(is_unfenced).count() <= assignment.replicas.len()
            })
        })
    }

    pub(super) fn is_alive(&self, node_id: i32) -> bool {
        node_id == self.meta().node_id
            || self
                .sessions
                .seen_within(node_id, LIVENESS_TIMEOUT_MS, self.clock().monotonic_ms())
    }

    /// A partition's leader, if that node is alive.
    pub(super) fn live_leader(&self, group: GroupId) -> Option<KnownLeader> {
        self.leader_of(group).filter(|leader| self.is_alive(leader.node_id))
    }

    /// A partition's last reported leader. A standalone node gets no reports, and leads all its partitions.
    fn leader_of(&self, group: GroupId) -> Option<KnownLeader> {
        let own = self.meta().node_id;
        if self.meta().place.is_some() {
            return self.peers().leaders().of(group);
        }
        let epoch = self.partition_of(group)?.established_epoch()?;
        Some(KnownLeader {
            node_id: own,
            epoch,
            in_sync: [own].into(),
            indispensable: [own].into(),
        })
    }

    /// Returns the reason if a node's data directory cannot be declared lost now: see
    /// [`decommission_dir`](crate::metadata::decide::decommission_dir).
    pub fn decommission_error(&self, node_id: i32) -> Option<Refusal> {
        let status = self.standing();
        let node = status.nodes.iter().find(|node| node.id == node_id);
        node.and_then(replacement_error)
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;
    use crate::metadata::record::{Record, RegisterBrokerRecord, TopicRecord};

    fn image(partitions: &[&[i32]]) -> Image {
        let topic_id = Uuid::from_u128(9);
        let broker = |broker_id| {
            Record::RegisterBroker(RegisterBrokerRecord {
                secondary_dirs: 0,
                broker_id,
                incarnation_id: Uuid::nil(),
                broker_epoch: 1,
                endpoints: Vec::new(),
                rack: None,
                fenced: false,
                directory: None,
            })
        };
        let topic = Record::Topic(TopicRecord {
            name: "t".to_owned(),
            topic_id,
        });
        let partitions = partitions
            .iter()
            .zip(0..)
            .map(|(replicas, index)| Record::Partition(Partition::created(replicas, replicas).record(topic_id, index)));
        let records: Vec<Record> = (1..=3).map(broker).chain([topic]).chain(partitions).collect();
        Image::empty("c").after(&records, 9, 1).expect("it fits")
    }

    #[test]
    fn partition_without_live_replicas_does_not_block_replacement() {
        let image = image(&[&[3, 4, 5]]);
        let view = ClusterView {
            image: &image,
            voters: &[],
            leader_of: &|_| None,
            is_alive: &|id| id < 3,
            offline_replicas: &|_, _| Vec::new(),
        };
        assert_eq!(cluster_status(&view).nodes[2].not_spread, [("t".into(), 0)]);
    }

    #[test]
    fn node_is_replaceable_only_if_dead_and_not_needed() {
        let image = image(&[&[1, 2, 3], &[3]]);
        let third_node = |dead: i32, needed: &[i32]| {
            let leader_of = |group: GroupId| {
                Some(KnownLeader {
                    node_id: if group.partition == 1 { 3 } else { 1 },
                    epoch: 1,
                    in_sync: [1, 2].into(),
                    indispensable: if group.partition == 1 {
                        [3].into()
                    } else {
                        needed.into()
                    },
                })
            };
            let status = cluster_status(&ClusterView {
                image: &image,
                voters: &[],
                leader_of: &leader_of,
                is_alive: &|id| id != dead,
                offline_replicas: &|_, _| Vec::new(),
            });
            assert_eq!(status.lacking[0].in_sync, [1, 2]);
            status.nodes[2].clone()
        };
        let dead = third_node(3, &[1, 2]);
        assert_eq!((dead.replicas, dead.leads, dead.lives), (2, 0, false));
        assert_eq!(dead.not_spread, [("t".into(), 1)]);
        assert_eq!(replacement_error(&dead), None);
        let alive = third_node(2, &[1, 3]);
        assert!(replacement_error(&alive).is_some_and(|it| it.message.contains("stop it,")));
        let needed = third_node(3, &[1, 3]);
        assert!(replacement_error(&needed).is_some_and(|it| it.message.contains("t-0")));
    }
}
