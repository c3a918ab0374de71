//! Who leads a partition, and where: told to a client that has asked another broker, or by an old epoch (KIP-951). It goes on there
//! without asking for metadata first.

use std::collections::BTreeSet;
use std::time::Instant;

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::produce_response::{LeaderIdAndEpoch, NodeEndpoint, ProduceResponse};
use kafka_protocol::protocol::StrBytes;

use super::{Context, located};
use crate::connection::ConnectionInfo;
use node::TopicKey;
use node::metadata::image::Broker;
use node::metadata::record::BrokerEndpoint;
use storage::journal::GroupId;

/// From this version on a producer is told.
const PRODUCE_FROM: i16 = 10;
/// From this version on topics come by id.
const PRODUCE_TOPIC_IDS_FROM: i16 = 13;

/// Whether an error comes with who leads.
pub(super) fn is_of_leader(error: ResponseError) -> bool {
    matches!(
        error,
        ResponseError::FencedLeaderEpoch | ResponseError::NotLeaderOrFollower
    )
}

/// Names the leaders of those partitions of an answer that were produced to at the wrong broker, and notes them.
pub(super) fn tell_producer(
    context: &Context,
    connection: &ConnectionInfo,
    version: i16,
    response: &mut ProduceResponse,
) {
    let (image, now) = (context.node.image(), Instant::now());
    let (locator, mut named) = (context.node.locator(), BTreeSet::new());
    for topic in &mut response.responses {
        let key = located::key(&topic.name, topic.topic_id, version >= PRODUCE_TOPIC_IDS_FROM);
        let topic_id = match key {
            TopicKey::Name(name) => image.topic(name).map(|it| it.id),
            TopicKey::Id(id) => Some(id),
        };
        for partition in &mut topic.partition_responses {
            let error = ResponseError::try_from_code(partition.error_code);
            if !error.is_some_and(is_of_leader) {
                continue;
            }
            let Some(leader) = locator.find(key, partition.index).leader() else {
                continue;
            };
            let id = topic_id.map(|topic_id| GroupId {
                topic_id,
                partition: partition.index,
            });
            // Who does not go where he is sent has to ask for metadata.
            let is_astray = id.is_some_and(|id| connection.astray.note(id, now));
            if version >= PRODUCE_FROM && !is_astray {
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
