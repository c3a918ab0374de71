//! Who leads a partition, and where: told to a client that has asked another broker, or by an old epoch (KIP-951). It goes on there
//! without asking for metadata first.

use std::collections::BTreeSet;
use std::time::Instant;

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::produce_response::{LeaderIdAndEpoch, NodeEndpoint, ProduceResponse};
use kafka_protocol::protocol::StrBytes;
use node::metadata::image::Broker;
use node::metadata::record::BrokerEndpoint;
use node::{Leader, TopicKey};
use storage::journal::GroupId;
use weir_network::connection::ConnectionInfo;

use super::{Context, partition_lookup};

/// From this version on a producer is told.
const PRODUCE_FROM: i16 = 10;
/// From this version on topics come by id.
const PRODUCE_TOPIC_IDS_FROM: i16 = 13;

/// Whether an error comes with who leads.
pub(super) fn is_of_leader(error_code: i16) -> bool {
    matches!(
        ResponseError::try_from_code(error_code),
        Some(ResponseError::FencedLeaderEpoch | ResponseError::NotLeaderOrFollower)
    )
}

/// Whom to name to a client that was refused so. One that does not go where it is sent is named nobody: it has to ask for metadata, where
/// it is [set right](weir_network::connection::Astray).
pub(super) fn hint(
    context: &Context,
    connection: &ConnectionInfo,
    key: TopicKey<'_>,
    partition: i32,
) -> Option<Leader> {
    let leader = context.node.locator().find(key, partition).leader()?;
    if leader.node_id == context.node.meta().node_id {
        return Some(leader);
    }
    let topic_id = match key {
        TopicKey::Name(name) => context.node.image().topic(name)?.id,
        TopicKey::Id(id) => id,
    };
    let is_astray = connection
        .astray
        .note(GroupId { topic_id, partition }, leader.epoch, Instant::now());
    (!is_astray).then_some(leader)
}

/// Names the leaders of those partitions of an answer that were produced to at the wrong broker.
pub(super) fn tell_producer(
    context: &Context,
    connection: &ConnectionInfo,
    version: i16,
    response: &mut ProduceResponse,
) {
    let mut named = BTreeSet::new();
    for topic in &mut response.responses {
        let key = partition_lookup::key(&topic.name, topic.topic_id, version >= PRODUCE_TOPIC_IDS_FROM);
        for partition in &mut topic.partition_responses {
            if !is_of_leader(partition.error_code) {
                continue;
            }
            if let Some(leader) = hint(context, connection, key, partition.index).filter(|_| version >= PRODUCE_FROM) {
                named.insert(leader.node_id);
                partition.current_leader = LeaderIdAndEpoch::default()
                    .with_leader_id(leader.node_id.into())
                    .with_leader_epoch(leader.epoch);
            }
        }
    }
    response.node_endpoints = endpoints(context, &connection.listener, named, |broker, endpoint| {
        NodeEndpoint::default()
            .with_node_id(broker.id.into())
            .with_host(StrBytes::from_string(endpoint.host.clone()))
            .with_port(endpoint.port.into())
            .with_rack(broker.rack.clone().map(StrBytes::from_string))
    });
}

/// Where clients of a listener reach these brokers.
pub(super) fn endpoints<T>(
    context: &Context,
    listener: &str,
    brokers: BTreeSet<i32>,
    tell: impl Fn(&Broker, &BrokerEndpoint) -> T,
) -> Vec<T> {
    if brokers.is_empty() {
        return Vec::new();
    }
    let image = context.node.image();
    let brokers = brokers.into_iter().filter_map(|id| image.broker(id));
    let told = brokers.filter_map(|broker| Some(tell(broker, broker.endpoint(listener)?)));
    told.collect()
}
