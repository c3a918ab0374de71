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

/// No broker leads since this epoch. It is never -1, which makes a client forget the epoch that it knows: librdkafka would then check
/// its position a second time while it fetches, and may pass over what it has fetched ahead.
fn no_leader(since: i32) -> LeaderAndEpoch {
    LeaderAndEpoch {
        leader: -1,
        epoch: since.max(0),
    }
}

/// Describes the cluster of this moment to who sent a request: with the addresses of the listener that it came by.
pub(super) fn describe<R>(context: &Context, request: &Request, describe: impl FnOnce(&View<'_>) -> R) -> R {
    let config = context.config.load();
    let image = context.node.image();
    // Read after the image: what that has was opened before.
    let leaders = LocalLeaders {
        node: &context.node,
        image: &image,
        topics: context.node.topics().load_full(),
        node_id: config.node_id,
        astray: &request.connection.astray,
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
    // Any broker passes admin requests on, and waits for an election. librdkafka asks no more once it is told of nobody.
    let controller = match request.header.api.is(ApiKey::Metadata) {
        // A node whose disk hangs learns of no election, and could not apply a change.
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
    astray: &'a MisdirectedRequests,
    cluster: Option<&'a Cluster>,
    /// The brokers that are no longer named to clients, although they may not be fenced yet.
    stopped: Vec<i32>,
}

impl PartitionLeaders for LocalLeaders<'_> {
    fn leaders(&self, topic: &Topic) -> Vec<LeaderAndEpoch> {
        let local = self.topics.by_id(topic.id);
        let mut told = topic.partitions.len();
        let mut is_led = true;
        let mut leaders = Vec::with_capacity(told);
        for (index, partition) in (0..).zip(&topic.partitions) {
            let group = GroupId {
                topic_id: topic.id,
                partition: index,
            };
            let last_epoch = || self.node.peers().leaders().last_epoch(group);
            if !partition.replicas.contains(&self.node_id) {
                let known = self.known(topic, index);
                if self.node.meta().place.is_none() {
                    leaders.push(LeaderAndEpoch::recorded(partition));
                    continue;
                }
                let known = known.filter(|_| self.can_be_led(partition));
                let last_epoch = last_epoch();
                let is_new = || index as usize >= self.cluster.map_or(0, |it| it.partitions_at_start(topic.id));
                if known.is_none() && last_epoch.is_none() && self.can_be_led(partition) && is_new() {
                    // It is being created. Producers hash keys by the count, so it must be one that the topic has had.
                    let before = self.node.partition_count_before(topic.id, index as usize);
                    told = told.min(before.unwrap_or(told));
                }
                let told = known.map(leader_and_epoch);
                let likely = self.likely(group, partition).filter(|_| self.can_be_led(partition));
                leaders.push(likely.or(told).unwrap_or(no_leader(last_epoch.unwrap_or(0))));
                continue;
            }
            let local = local.and_then(|topic| topic.partitions.get(&index));
            // In this order: it leads before it is no longer being made.
            let made_at = local.and_then(|partition| partition.made_at());
            let leader = local.and_then(|partition| self.leader_of(partition));
            is_led &= leader.is_some();
            if leader.is_none() && self.can_be_led(partition) {
                told = told.min(made_at.unwrap_or(told));
            }
            let likely = || self.likely(local?.id, partition);
            let written = || local.and_then(|partition| partition.reader().latest_epoch());
            let nobody = || no_leader(last_epoch().max(written()).unwrap_or(0));
            leaders.push(leader.or_else(likely).unwrap_or_else(nobody));
        }
        // Its partitions go one by one.
        if !is_led && self.node.is_deleted(topic.id) {
            told = 0;
        }
        leaders.truncate(told);
        // Naming it would put it back into the list of brokers.
        for last in leaders.iter_mut().filter(|it| self.stopped.contains(&it.leader)) {
            *last = no_leader(last.epoch);
        }
        for index in self.astray.take(topic.id, Instant::now()) {
            if let Some(other) = leaders.get_mut(index as usize).filter(|it| it.leader != self.node_id) {
                *other = no_leader(other.epoch);
            }
        }
        leaders
    }

    fn in_sync(&self, topic: &Topic, index: i32) -> Option<Box<[i32]>> {
        self.known(topic, index).map(|known| known.in_sync)
    }

    fn leads_though_fenced(&self, broker: i32) -> bool {
        self.node.is_known_to_run(broker) && self.node.peers().leaders().leads_any(broker)
    }

    fn has_stopped(&self, broker: i32) -> bool {
        self.stopped.contains(&broker)
    }
}

impl LocalLeaders<'_> {
    /// Whether enough replicas are there to elect a leader.
    fn can_be_led(&self, partition: &image::Partition) -> bool {
        let is_there = |id: &&i32| self.image.broker(**id).is_none_or(|broker| !broker.fenced);
        2 * partition.replicas.iter().filter(is_there).count() > partition.replicas.len()
    }

    fn likely(&self, group: GroupId, partition: &image::Partition) -> Option<LeaderAndEpoch> {
        self.node.likely_leader(group, partition).map(|it| LeaderAndEpoch {
            leader: it.node_id,
            epoch: it.epoch,
        })
    }

    /// What the leader of a partition has told all nodes.
    fn known(&self, topic: &Topic, index: i32) -> Option<KnownLeader> {
        // A node that is alone is told nothing.
        self.node.meta().place?;
        let group = GroupId {
            topic_id: topic.id,
            partition: index,
        };
        self.node.peers().leaders().of(group)
    }

    /// Of a partition with a replica here.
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
        // One that is out of service hears of no leader itself.
        let elsewhere = partition.out_of_service().and_then(|_| partition.led_elsewhere());
        // Nor does one whose disk hangs.
        let reported = || {
            partition
                .dir()
                .is_blocked()
                .then(|| self.node.peers().leaders().of(partition.id))?
        };
        let elsewhere = elsewhere.or_else(reported).map(leader_and_epoch);
        elsewhere.or_else(|| epoch_of(partition).map(own)).or_else(other)
    }
}

/// The epoch by which clients are sent here. A partition that is out of service can still be read: its clients are to come
/// here, for what is below the damage and for the error on the rest.
fn epoch_of(partition: &Partition) -> Option<i32> {
    let is_readable = || {
        super::leader_epoch_check::is_read_out_of_service(partition)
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
