//! Answers that are read from the image alone.
//!
//! Invariant: an answer is a function of the request, the image and the leaders it is given; equal ones give equal
//! answers, in the same order.
//!
//! Clients are told a broker's address on the listener that they came by, as it registered it.

mod authorized_operations;
mod client_quotas;
mod config_resources;
mod describe_cluster;
mod describe_topic_partitions;
mod elect_leaders;
mod listed_replicas;
mod metadata;
mod partition_reassignments;
mod users;

#[cfg(test)]
mod tests;

use std::borrow::Cow;

use kafka_protocol::messages::{BrokerId, TopicName};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use node::metadata::image::{Broker, Image, Partition, Topic};
use node::metadata::record::BrokerEndpoint;

pub use client_quotas::describe_client_quotas;
pub use config_resources::{BROKER_LOGGER, list_config_resources};
pub use describe_cluster::describe_cluster;
pub use describe_topic_partitions::{describe_some_topic_partitions, describe_topic_partitions};
pub use elect_leaders::{Election, Elections, elect_leaders};
pub use metadata::{metadata, topics_to_create};
pub use partition_reassignments::list_partition_reassignments;
pub use users::describe_users;

/// "No broker", where a leader or controller is told.
const NO_BROKER: i32 = -1;

/// Who leads a partition, and since which epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderAndEpoch {
    /// The leader's `node.id`, or −1 if there is none.
    pub leader: i32,
    /// Its epoch: the Raft term of the partition's group.
    pub epoch: i32,
}

/// Knows the leaders of the moment. Each partition's Raft group elects its leader by itself, and a new one at each
/// start: no metadata record is written for that.
pub trait PartitionLeaders {
    /// The leaders of a topic's partitions, by index. Clients are not told of partitions that are being made, and not of a
    /// topic that is being deleted: partitions without a leader make some fail altogether. So there may be fewer than the
    /// image has; where there is none, the topic is not told.
    fn leaders(&self, topic: &Topic) -> Vec<LeaderAndEpoch>;

    /// The replicas of a partition that are in sync, where its leader has told that; else it is what the image has.
    fn in_sync(&self, _topic: &Topic, _index: i32) -> Option<Box<[i32]>> {
        None
    }

    /// Whether a broker that is fenced runs and leads some partition all the same.
    fn leads_though_fenced(&self, _broker: i32) -> bool {
        false
    }

    /// Whether a broker's process has ended, although it may not be fenced yet.
    fn has_stopped(&self, _broker: i32) -> bool {
        false
    }
}

/// Tells the leaders that the image holds.
pub struct RecordedLeaders;

impl PartitionLeaders for RecordedLeaders {
    fn leaders(&self, topic: &Topic) -> Vec<LeaderAndEpoch> {
        topic.partitions.iter().map(LeaderAndEpoch::recorded).collect()
    }
}

impl LeaderAndEpoch {
    /// As the image has it.
    pub fn recorded(partition: &Partition) -> Self {
        LeaderAndEpoch {
            leader: partition.leader,
            epoch: partition.leader_epoch,
        }
    }
}

/// A topic as it is reported to clients.
struct TopicDescription<'a> {
    topic: &'a Topic,
    /// Of each partition that is told.
    leaders: Vec<LeaderAndEpoch>,
}

impl<'a> TopicDescription<'a> {
    /// Index, partition and leader.
    fn partitions(&self) -> impl Iterator<Item = (i32, &'a Partition, LeaderAndEpoch)> {
        let with_leaders = self.topic.partitions.iter().zip(&self.leaders);
        (0..)
            .zip(with_leaders)
            .map(|(index, (it, leader))| (index, it, *leader))
    }
}

/// What every answer is read from.
#[derive(Clone, Copy)]
pub struct View<'a> {
    /// The newest committed image.
    pub image: &'a Image,
    /// The leaders of the moment.
    pub leaders: &'a dyn PartitionLeaders,
    /// Name of the listener that the client came by.
    pub listener: &'a str,
    /// The broker that leads `__cluster_metadata`, or −1. Clients send it what changes the metadata.
    pub controller_id: i32,
}

impl<'a> View<'a> {
    fn told(&self, topic: &'a Topic) -> Option<TopicDescription<'a>> {
        let leaders = self.leaders.leaders(topic);
        (!leaders.is_empty()).then_some(TopicDescription { topic, leaders })
    }

    /// All topics, by name.
    fn topics(&self) -> impl Iterator<Item = TopicDescription<'a>> {
        self.image.topics().filter_map(|topic| self.told(topic))
    }

    fn topic(&self, name: &str) -> Option<TopicDescription<'a>> {
        self.told(self.image.topic(name)?)
    }

    fn topic_by_id(&self, id: Uuid) -> Option<TopicDescription<'a>> {
        self.told(self.image.topic_by_id(id)?)
    }

    /// Whether clients can be sent to that broker.
    fn is_alive(&self, id: i32) -> bool {
        self.image
            .broker(id)
            .is_some_and(|broker| !broker.fenced && broker.endpoint(self.listener).is_some())
    }

    /// The brokers with an address on the listener; fenced ones only if asked for.
    fn brokers(&self, fenced_too: bool) -> impl Iterator<Item = (&'a Broker, &'a BrokerEndpoint)> {
        let listener = self.listener;
        let brokers = self
            .image
            .replica_hosts()
            .filter(move |broker| fenced_too || !broker.fenced);
        brokers.filter_map(move |broker| Some((broker, broker.endpoint(listener)?)))
    }

    /// The controller, if clients can be sent to it.
    fn controller(&self) -> BrokerId {
        BrokerId(if self.is_alive(self.controller_id) {
            self.controller_id
        } else {
            NO_BROKER
        })
    }

    /// The replicas of a partition that are in sync.
    fn in_sync<'p>(&self, topic: &Topic, index: i32, partition: &'p Partition) -> Cow<'p, [i32]> {
        let told = self.leaders.in_sync(topic, index);
        told.map_or(Cow::Borrowed(&partition.isr), |told| Cow::Owned(told.into_vec()))
    }

    fn offline(&self, replicas: &[i32]) -> Vec<BrokerId> {
        nodes(replicas.iter().filter(|id| !self.is_alive(**id)))
    }
}

fn nodes<'i>(ids: impl IntoIterator<Item = &'i i32>) -> Vec<BrokerId> {
    ids.into_iter().map(|id| BrokerId(*id)).collect()
}

fn topic_name(name: &str) -> TopicName {
    TopicName(StrBytes::from_string(name.to_owned()))
}

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}
