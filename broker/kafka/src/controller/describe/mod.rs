//! Read-only responses, built from the metadata image.
//!
//! Invariant: a response, including its order, depends only on the request, the image and the given leaders.
//!
//! Clients get each broker's registered address for the listener that they connected to.

mod client_quotas;
mod config_resources;
pub(crate) mod describe_cluster;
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
use security::acl::ResourceType;

pub use client_quotas::describe_client_quotas;
pub use config_resources::{BROKER_LOGGER, list_config_resources};
pub use describe_cluster::describe_cluster;
pub use describe_topic_partitions::describe_topic_partitions;
pub use elect_leaders::{Election, Elections, elect_leaders};
pub use metadata::{metadata, topics_to_create};
pub use partition_reassignments::list_partition_reassignments;
pub use users::describe_users;

/// The id of an absent leader or controller.
const NO_BROKER: i32 = -1;

/// A partition's leader and leader epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderAndEpoch {
    /// The leader's `node.id`, or −1 if there is none.
    pub leader: i32,
    /// The Raft term of the partition's group.
    pub epoch: i32,
}

/// Provides the current leaders. Raft elects them, also after every restart, without writing a metadata record.
pub trait PartitionLeaders {
    /// The leaders of a topic's partitions, by index. Omits partitions that are being created or deleted, because
    /// leaderless partitions make some clients fail. If the result is empty, the topic is not reported.
    fn leaders(&self, topic: &Topic) -> Vec<LeaderAndEpoch>;

    /// The ISR that the partition's leader has reported. `None` selects the ISR in the image.
    fn in_sync(&self, _topic: &Topic, _index: i32) -> Option<Box<[i32]>> {
        None
    }

    /// Whether a fenced broker is still running and leading a partition.
    fn is_fenced_leader(&self, _broker: i32) -> bool {
        false
    }

    /// Whether a broker's process has ended, although it may not be fenced yet.
    fn has_stopped(&self, _broker: i32) -> bool {
        false
    }
}

/// Reports the leaders recorded in the image.
pub struct RecordedLeaders;

impl PartitionLeaders for RecordedLeaders {
    fn leaders(&self, topic: &Topic) -> Vec<LeaderAndEpoch> {
        topic.partitions.iter().map(LeaderAndEpoch::recorded).collect()
    }
}

impl LeaderAndEpoch {
    /// The leader recorded in the image.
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
    /// One entry per reported partition.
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

/// The cluster state from which responses are built.
#[derive(Clone, Copy)]
pub struct View<'a> {
    /// The newest committed image.
    pub image: &'a Image,
    pub leaders: &'a dyn PartitionLeaders,
    /// The name of the listener that the client connected to.
    pub listener: &'a str,
    /// The broker to which clients send metadata changes, or −1.
    pub controller_id: i32,
}

impl<'a> View<'a> {
    fn describe(&self, topic: &'a Topic) -> Option<TopicDescription<'a>> {
        let leaders = self.leaders.leaders(topic);
        (!leaders.is_empty()).then_some(TopicDescription { topic, leaders })
    }

    /// All visible topics, sorted by name.
    fn topics(&self) -> impl Iterator<Item = TopicDescription<'a>> {
        self.image.topics().filter_map(|topic| self.describe(topic))
    }

    fn topic(&self, name: &str) -> Option<TopicDescription<'a>> {
        self.describe(self.image.topic(name)?)
    }

    fn topic_by_id(&self, id: Uuid) -> Option<TopicDescription<'a>> {
        self.describe(self.image.topic_by_id(id)?)
    }

    /// Whether a broker is unfenced and reachable on this listener.
    fn is_alive(&self, id: i32) -> bool {
        self.image
            .broker(id)
            .is_some_and(|broker| !broker.fenced && broker.endpoint(self.listener).is_some())
    }

    /// The brokers with an address on the listener; fenced ones only if asked for.
    fn brokers(&self, with_fenced: bool) -> impl Iterator<Item = (&'a Broker, &'a BrokerEndpoint)> {
        let listener = self.listener;
        let brokers = self
            .image
            .replica_hosts()
            .filter(move |broker| with_fenced || !broker.fenced);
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
    fn in_sync_replicas<'p>(&self, topic: &Topic, index: i32, partition: &'p Partition) -> Cow<'p, [i32]> {
        let reported = self.leaders.in_sync(topic, index);
        reported.map_or(Cow::Borrowed(&partition.isr), |reported| {
            Cow::Owned(reported.into_vec())
        })
    }

    fn offline_replicas(&self, replicas: &[i32]) -> Vec<BrokerId> {
        broker_ids(replicas.iter().filter(|id| !self.is_alive(**id)))
    }
}

fn broker_ids<'i>(ids: impl IntoIterator<Item = &'i i32>) -> Vec<BrokerId> {
    ids.into_iter().map(|id| BrokerId(*id)).collect()
}

fn topic_name(name: &str) -> TopicName {
    TopicName(StrBytes::from_string(name.to_owned()))
}

fn to_str_bytes(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

/// The bit mask of all operations on a resource type, or Kafka's marker for "not requested". With an authorizer, the
/// handlers replace it with the allowed operations.
fn all_operations(resource: ResourceType, is_requested: bool) -> i32 {
    match is_requested {
        true => resource.operations().iter().fold(0, |bits, it| bits | 1 << it.code()),
        false => i32::MIN,
    }
}
