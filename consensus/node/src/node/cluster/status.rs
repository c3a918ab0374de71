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

/// Who was heard within this time lives.
const HEARD_MS: u64 = 3_000;
/// With fewer replicas no partition survives the loss of one.
const REDUNDANT_FROM: usize = 3;
/// Partitions that a refusal names.
const NAMED: usize = 5;

/// The status of the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterStatus {
    /// The node that decides on the metadata.
    pub controller: Option<i32>,
    /// All nodes, by id.
    pub nodes: Vec<NodeStatus>,
    /// The partitions that lack something.
    pub lacking: Vec<PartitionStatus>,
}

/// The status of one node.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct NodeStatus {
    /// Its `node.id`.
    pub id: i32,
    /// It was heard a moment ago.
    pub lives: bool,
    /// Its data directory was given up, and the next one has not come yet.
    pub is_to_be_replaced: bool,
    /// Partitions that it leads.
    pub leads: usize,
    /// Partitions of which it has a replica, or is to have one.
    pub replicas: usize,
    /// Partitions with three replicas and more that would have no leader without it now.
    pub needed_by: Vec<PartitionName>,
    /// Partitions with one or two replicas, which have no leader without it; and those of which none is left.
    pub not_spread: Vec<PartitionName>,
}

/// A partition by its topic's name and its index.
pub type PartitionName = (Arc<str>, i32);

/// The status of one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionStatus {
    /// Which one.
    pub name: PartitionName,
    /// Who leads it.
    pub leader: Option<i32>,
    /// The nodes that are to hold it.
    pub replicas: Vec<i32>,
    /// Those of them that have all of it.
    pub in_sync: Vec<i32>,
    /// Its replicas are being changed.
    pub is_moving: bool,
    /// Its replicas that cannot go on, the one that has most first.
    pub stranded: Vec<OfflineReplica>,
}

/// What this node knows of the cluster.
struct ClusterView<'a> {
    image: &'a Image,
    /// The members that vote on the metadata.
    voters: &'a [u64],
    leader_of: &'a dyn Fn(GroupId) -> Option<KnownLeader>,
    lives: &'a dyn Fn(i32) -> bool,
    stranded: &'a dyn Fn(GroupId, &Partition) -> Vec<OfflineReplica>,
}

/// How the cluster stands by what is known of it.
fn standing(known: &ClusterView<'_>) -> ClusterStatus {
    let node = |id: i32, is_to_be_replaced| NodeStatus {
        id,
        lives: (known.lives)(id),
        is_to_be_replaced,
        ..NodeStatus::default()
    };
    let brokers = known.image.brokers().map(|broker| {
        let is_to_be_replaced = broker.directory.is_some_and(|directory| directory.is_given_up());
        (broker.id, node(broker.id, is_to_be_replaced))
    });
    let mut nodes: BTreeMap<i32, NodeStatus> = brokers.collect();
    let mut lacking = Vec::new();
    for topic in known.image.topics() {
        for (partition, index) in topic.partitions.iter().zip(0..) {
            let group = GroupId::new(topic.id, index);
            let name = (topic.name.clone(), index);
            lacking.extend(count(known, &mut nodes, group, name, partition));
        }
    }
    let metadata = GroupId::new(METADATA_TOPIC_ID, 0);
    let led = (known.leader_of)(metadata).filter(|led| (known.lives)(led.node_id));
    let all: Vec<i32> = nodes.keys().copied().collect();
    let indispensable = led.as_ref().map_or(&all[..], |led| &led.indispensable);
    // With one controller, no number of brokers makes the metadata redundant.
    let voters = Quorum::of(known.image).map_or(nodes.len(), |quorum| quorum.size(known.voters));
    let is_spread = voters >= REDUNDANT_FROM;
    need(&mut nodes, indispensable, &(METADATA_TOPIC.into(), 0), is_spread);
    ClusterStatus {
        controller: led.map(|led| led.node_id),
        nodes: nodes.into_values().collect(),
        lacking,
    }
}

/// Counts a partition for its nodes; how it stands, if it lacks something.
fn count(
    known: &ClusterView<'_>,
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
    let led = (known.leader_of)(group).filter(|led| (known.lives)(led.node_id));
    if let Some(leader) = led.as_ref().and_then(|led| nodes.get_mut(&led.node_id)) {
        leader.leads += 1;
    }
    let replicas: Vec<i32> = partition.target().collect();
    // Without a leader nobody knows who could be one.
    let indispensable = led.as_ref().map_or(&partition.replicas, |led| &led.indispensable);
    // With all of them gone it can only begin anew, on an empty node in the place of one.
    let is_any_left = partition.replicas.iter().any(|id| (known.lives)(*id));
    need(
        nodes,
        indispensable,
        &name,
        is_any_left && replicas.len() >= REDUNDANT_FROM,
    );
    let in_sync = led.as_ref().map_or(&[][..], |led| &led.in_sync);
    let in_sync: Vec<i32> = replicas.iter().copied().filter(|id| in_sync.contains(id)).collect();
    let lacks = in_sync.len() < replicas.len() || partition.is_changing();
    lacks.then(|| PartitionStatus {
        name,
        leader: led.map(|led| led.node_id),
        replicas,
        in_sync,
        is_moving: partition.is_changing(),
        stranded: (known.stranded)(group, partition),
    })
}

fn need(nodes: &mut BTreeMap<i32, NodeStatus>, indispensable: &[i32], name: &PartitionName, is_spread: bool) {
    for id in indispensable {
        if let Some(node) = nodes.get_mut(id) {
            let list = match is_spread {
                true => &mut node.needed_by,
                false => &mut node.not_spread,
            };
            list.push(name.clone());
        }
    }
}

/// Why a node's data directory cannot be given up now.
fn refuse_to_give_up(node: &NodeStatus) -> Option<Refusal> {
    let id = node.id;
    if node.lives {
        let message = format!(
            "node {id} sent a heartbeat recently: stop it, and retry in {} s. If its disk is healthy, it only needs a restart",
            HEARD_MS / 1_000
        );
        return Some(Refusal::new(RefusalKind::Limit, message));
    }
    if node.needed_by.is_empty() {
        return None;
    }
    let named: Vec<String> = node
        .needed_by
        .iter()
        .take(NAMED)
        .map(|(topic, index)| format!("{topic}-{index}"))
        .collect();
    let more = match node.needed_by.len().saturating_sub(NAMED) {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    let message = format!(
        "without the data of node {id}, no majority has all records of {}{more}: restart the other nodes first, or wait until \
         they have caught up (`weir cluster status`). If they are also lost, run `weir cluster recover`",
        named.join(", ")
    );
    Some(Refusal::new(RefusalKind::Limit, message))
}

impl Node {
    /// How the cluster stands, as far as this node has heard.
    pub fn standing(&self) -> ClusterStatus {
        standing(&ClusterView {
            image: &self.image(),
            voters: &self.voting_members(),
            leader_of: &|group| self.leader_of(group),
            lives: &|id| self.lives(id),
            stranded: &|group, known| self.survivors(group, known),
        })
    }

    /// Whether this node knows of each partition that it has been led, but for those that too few brokers are left for.
    pub fn has_heard_all_leaders(&self) -> bool {
        let (image, held) = (self.image(), self.topics().load_full());
        let is_there = |id: &&i32| image.broker(**id).is_none_or(|broker| !broker.fenced);
        image.topics().all(|topic| {
            topic.partitions.iter().zip(0..).all(|(known, partition)| {
                let group = GroupId::new(topic.id, partition);
                let own = held.partition(group);
                let is_heard = self.peers().leaders().last_epoch(group).is_some();
                (is_heard && own.is_none_or(|own| own.made_at().is_none()))
                    || 2 * known.replicas.iter().filter(is_there).count() <= known.replicas.len()
            })
        })
    }

    pub(super) fn lives(&self, node_id: i32) -> bool {
        node_id == self.meta().node_id || self.sessions.was_heard(node_id, HEARD_MS, self.clock().monotonic_ms())
    }

    /// Who leads a partition, unless its node is not heard any more.
    pub(super) fn living_leader(&self, group: GroupId) -> Option<KnownLeader> {
        self.leader_of(group).filter(|leader| self.lives(leader.node_id))
    }

    /// Who leads a partition. A node that is alone is told nothing, and leads what it has.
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

    /// Why the data directory of a node cannot be given up now, if that is so: see
    /// [`give_up`](crate::metadata::decide::give_up).
    pub fn refuses_to_give_up(&self, node_id: i32) -> Option<Refusal> {
        let standing = self.standing();
        let node = standing.nodes.iter().find(|node| node.id == node_id);
        node.and_then(refuse_to_give_up)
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
                further_dirs: 0,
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
    fn a_node_is_given_up_where_no_replica_is_left_to_recover_from() {
        let image = image(&[&[3, 4, 5]]);
        let known = ClusterView {
            image: &image,
            voters: &[],
            leader_of: &|_| None,
            lives: &|id| id < 3,
            stranded: &|_, _| Vec::new(),
        };
        assert_eq!(standing(&known).nodes[2].not_spread, [("t".into(), 0)]);
    }

    #[test]
    fn a_node_is_given_up_when_it_is_dead_and_the_others_have_everything() {
        let image = image(&[&[1, 2, 3], &[3]]);
        let stand = |dead: i32, needed: &[i32]| {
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
            let standing = standing(&ClusterView {
                image: &image,
                voters: &[],
                leader_of: &leader_of,
                lives: &|id| id != dead,
                stranded: &|_, _| Vec::new(),
            });
            assert_eq!(standing.lacking[0].in_sync, [1, 2]);
            standing.nodes[2].clone()
        };
        let dead = stand(3, &[1, 2]);
        assert_eq!((dead.replicas, dead.leads, dead.lives), (2, 0, false));
        assert_eq!(dead.not_spread, [("t".into(), 1)]);
        assert_eq!(refuse_to_give_up(&dead), None);
        let alive = stand(2, &[1, 3]);
        assert!(refuse_to_give_up(&alive).is_some_and(|it| it.message.contains("stop it,")));
        let needed = stand(3, &[1, 3]);
        assert!(refuse_to_give_up(&needed).is_some_and(|it| it.message.contains("t-0")));
    }
}
