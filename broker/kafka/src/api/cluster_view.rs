//! The cluster as this node reports it to clients: the committed metadata image, and the leaders known to its partitions.
//!
//! Invariant: a leader epoch is the Raft term of the partition, and is known before the first batch of that term is written.

use std::sync::Arc;
use std::time::Instant;

use kafka_protocol::messages::ApiKey;
use node::metadata::image::{self, Image, Topic};
use node::peers::KnownLeader;
use node::{Node, Partition, Topics};
use storage::journal::GroupId;
use weir_network::connection::{MisdirectedRequests, Request};
use weir_network::peers::Cluster;

use super::Context;
use crate::controller::describe::{LeaderAndEpoch, PartitionLeaders, View};

/// Reports a partition as leaderless since this epoch. Never reports epoch -1, because that makes a client forget its
/// known epoch: librdkafka would then validate its position again while fetching, and might skip prefetched records.
fn no_leader(since: i32) -> LeaderAndEpoch {
    LeaderAndEpoch {
        leader: -1,
        epoch: since.max(0),
    }
}

/// Calls `describe` with the current cluster view, using the addresses of the request's listener.
pub(super) fn with_cluster_view<R>(context: &Context, request: &Request, describe: impl FnOnce(&View<'_>) -> R) -> R {
    let config = context.config.load();
    let image = context.node.image();
    // Read the topics after the image: partitions are opened before they appear in the image.
    let leaders = LocalLeaders {
        node: &context.node,
        image: &image,
        topics: context.node.topics().load_full(),
        node_id: config.node_id,
        misdirected: &request.connection.misdirected_requests,
        cluster: context.cluster.as_deref(),
        stopped: (image.brokers().map(|broker| broker.id))
            .filter(|id| context.cluster.as_ref().is_some_and(|cluster| cluster.has_left(*id)))
            .collect(),
    };
    let metadata = context.node.metadata_partition();
    let controller = match metadata.leader_epoch() {
        Some(_) => Some(config.node_id),
        None => metadata.known_leader().map(|(leader, _)| leader),
    };
    // Clients do not know controller-only nodes. As in Kafka they are given a broker, which forwards their requests.
    let as_broker = |id: i32| match image.hosts_replicas(id) {
        true => Some(id),
        false if image.hosts_replicas(config.node_id) => Some(config.node_id),
        false => image.replica_hosts().find(|it| !it.fenced).map(|it| it.id),
    };
    // Metadata always names a controller, because librdkafka stops asking if there is none. Any broker forwards admin
    // requests and waits for an election.
    let controller = match request.header.api.is(ApiKey::Metadata) {
        // A node with a stalled disk does not see elections and cannot apply a change.
        true if metadata.dir().is_blocked() => {
            let mut others = image.replica_hosts().filter(|it| !it.fenced).map(|it| it.id);
            let other = others.find(|id| *id != config.node_id && !leaders.stopped.contains(id));
            other.or(Some(config.node_id))
        }
        true => controller
            .filter(|id| image.broker(*id).is_some_and(|it| !it.fenced) && !context.node.has_stopped(*id))
            .or(Some(config.node_id)),
        false => controller,
    };
    describe(&View {
        image: &image,
        leaders: &leaders,
        listener: &request.connection.listener,
        controller_id: controller.and_then(as_broker).unwrap_or(-1),
    })
}

struct LocalLeaders<'a> {
    node: &'a Node,
    image: &'a Image,
    topics: Arc<Topics>,
    node_id: i32,
    misdirected: &'a MisdirectedRequests,
    cluster: Option<&'a Cluster>,
    /// Brokers that are no longer advertised to clients, although they may not be fenced yet.
    stopped: Vec<i32>,
}

impl PartitionLeaders for LocalLeaders<'_> {
    fn leaders(&self, topic: &Topic) -> Vec<LeaderAndEpoch> {
        let local = self.topics.by_id(topic.id);
        let mut reported = topic.partitions.len();
        let mut all_have_leader = true;
        let mut leaders = Vec::with_capacity(reported);
        for (index, partition) in (0..).zip(&topic.partitions) {
            let group = GroupId::new(topic.id, index);
            let last_epoch = || self.node.peers().leaders().last_epoch(group);
            if !partition.replicas.contains(&self.node_id) {
                let known = self.announced_leader(topic, index);
                if self.node.meta().place.is_none() {
                    leaders.push(LeaderAndEpoch::recorded(partition));
                    continue;
                }
                // A running leader reports the loss of its majority itself. After an unclean recovery or a demotion, fewer
                // replicas vote than are assigned.
                let known = known.filter(|it| self.node.is_known_alive(it.node_id) || self.has_quorum(partition));
                let last_epoch = last_epoch();
                let is_new = || index as usize >= self.cluster.map_or(0, |it| it.partitions_at_start(topic.id));
                if known.is_none() && last_epoch.is_none() && self.has_quorum(partition) && is_new() {
                    // The partition is being created. Producers hash keys by the partition count, so report only a
                    // count that the topic has really had.
                    let before = self.node.partition_count_before(topic.id, index as usize);
                    reported = reported.min(before.unwrap_or(reported));
                }
                let reported = known.map(leader_and_epoch);
                let likely = self
                    .likely_leader(group, partition)
                    .filter(|_| self.has_quorum(partition));
                leaders.push(likely.or(reported).unwrap_or(no_leader(last_epoch.unwrap_or(0))));
                continue;
            }
            let local = local.and_then(|topic| topic.partitions.get(&index));
            // Read in this order: a partition gets its leader before it stops counting as being created.
            let made_at = local.and_then(|partition| partition.made_at());
            let leader = local.and_then(|partition| self.leader_of(partition));
            all_have_leader &= leader.is_some();
            if leader.is_none() && self.has_quorum(partition) {
                reported = reported.min(made_at.unwrap_or(reported));
            }
            let likely = || self.likely_leader(local?.id, partition);
            let written = || local.and_then(|partition| partition.reader().latest_epoch());
            let leaderless = || no_leader(last_epoch().max(written()).unwrap_or(0));
            leaders.push(leader.or_else(likely).unwrap_or_else(leaderless));
        }
        // A deleted topic's partitions are removed one by one, so report none of them.
        if !all_have_leader && self.node.is_deleted(topic.id) {
            reported = 0;
        }
        leaders.truncate(reported);
        // Reporting a stopped broker as leader would put it back into the broker list.
        for last in leaders.iter_mut().filter(|it| self.stopped.contains(&it.leader)) {
            *last = no_leader(last.epoch);
        }
        for index in self.misdirected.take(topic.id, Instant::now()) {
            if let Some(other) = leaders.get_mut(index as usize).filter(|it| it.leader != self.node_id) {
                *other = no_leader(other.epoch);
            }
        }
        leaders
    }

    fn in_sync(&self, topic: &Topic, index: i32) -> Option<Box<[i32]>> {
        self.announced_leader(topic, index).map(|known| known.in_sync)
    }

    fn is_fenced_leader(&self, broker: i32) -> bool {
        self.node.is_known_alive(broker) && self.node.peers().leaders().leads_any(broker)
    }

    fn has_stopped(&self, broker: i32) -> bool {
        self.stopped.contains(&broker)
    }
}

impl LocalLeaders<'_> {
    /// Whether enough replicas are unfenced to elect a leader.
    fn has_quorum(&self, partition: &image::Partition) -> bool {
        let is_unfenced = |id: &&i32| self.image.broker(**id).is_none_or(|broker| !broker.fenced);
        2 * partition.replicas.iter().filter(is_unfenced).count() > partition.replicas.len()
    }

    fn likely_leader(&self, group: GroupId, partition: &image::Partition) -> Option<LeaderAndEpoch> {
        self.node.likely_leader(group, partition).map(|it| LeaderAndEpoch {
            leader: it.node_id,
            epoch: it.epoch,
        })
    }

    /// The leadership that the partition's leader has announced to all nodes.
    fn announced_leader(&self, topic: &Topic, index: i32) -> Option<KnownLeader> {
        // A standalone node receives no announcements.
        self.node.meta().place?;
        let group = GroupId::new(topic.id, index);
        self.node.peers().leaders().of(group)
    }

    /// The leader of a partition that has a local replica.
    fn leader_of(&self, partition: &Partition) -> Option<LeaderAndEpoch> {
        let own = |epoch| LeaderAndEpoch {
            leader: self.node_id,
            epoch,
        };
        let other = || {
            partition
                .known_leader()
                .map(|(leader, epoch)| LeaderAndEpoch { leader, epoch })
        };
        // An offline replica does not learn the leader through Raft.
        let elsewhere = partition.out_of_service().and_then(|_| partition.led_elsewhere());
        // Neither does a replica on a stalled disk.
        let reported = || {
            partition
                .dir()
                .is_blocked()
                .then(|| self.node.peers().leaders().of(partition.id))?
        };
        let elsewhere = elsewhere.or_else(reported).map(leader_and_epoch);
        elsewhere
            .or_else(|| advertised_epoch(partition).map(own))
            .or_else(other)
    }
}

/// The epoch with which this node is advertised as leader. An offline partition can still be read, so its clients
/// should come here for the records before the corruption and for an error on the rest.
fn advertised_epoch(partition: &Partition) -> Option<i32> {
    let is_readable = || {
        super::leader_epoch_check::serves_reads_offline(partition)
            .then(|| partition.reader().latest_epoch().unwrap_or(0))
    };
    partition.leader_epoch().or_else(is_readable)
}

fn leader_and_epoch(known: KnownLeader) -> LeaderAndEpoch {
    let (leader, epoch) = (known.node_id, known.epoch);
    LeaderAndEpoch { leader, epoch }
}

#[cfg(test)]
mod tests;
