//! Leader hints (KIP-951): a client that uses the wrong broker or a stale epoch gets the current leader and its
//! address, which saves a Metadata request.

use std::collections::BTreeSet;
use std::time::Instant;

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::produce_response::{LeaderIdAndEpoch, NodeEndpoint, ProduceResponse};
use kafka_protocol::protocol::StrBytes;
use node::{Leader, TopicKey};
use storage::journal::GroupId;
use weir_network::connection::ConnectionInfo;
use weir_wire::fetch_response;

use super::{Context, partition_lookup, produce};

/// The first Produce version with leader hints.
const PRODUCE_HINT_VERSION: i16 = 10;

/// Whether this error carries a leader hint.
pub(super) fn is_leader_error(error_code: i16) -> bool {
    matches!(
        ResponseError::try_from_code(error_code),
        Some(ResponseError::FencedLeaderEpoch | ResponseError::NotLeaderOrFollower)
    )
}

/// The leader to report with a leadership error. A client that ignores hints gets none, which forces a Metadata request
/// that [corrects its view](weir_network::connection::MisdirectedRequests).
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
    let ignores_hints =
        connection
            .misdirected_requests
            .note(GroupId { topic_id, partition }, leader.epoch, Instant::now());
    (!ignores_hints).then_some(leader)
}

/// Adds leader hints to the partitions that failed with a leadership error.
pub(super) fn add_to_produce(
    context: &Context,
    connection: &ConnectionInfo,
    version: i16,
    response: &mut ProduceResponse,
) {
    let mut leaders = BTreeSet::new();
    for topic in &mut response.responses {
        let key = partition_lookup::topic_key(&topic.name, topic.topic_id, version >= produce::TOPIC_ID_VERSION);
        for partition in &mut topic.partition_responses {
            if !is_leader_error(partition.error_code) {
                continue;
            }
            if let Some(leader) =
                hint(context, connection, key, partition.index).filter(|_| version >= PRODUCE_HINT_VERSION)
            {
                leaders.insert(leader.node_id);
                partition.current_leader = LeaderIdAndEpoch::default()
                    .with_leader_id(leader.node_id.into())
                    .with_leader_epoch(leader.epoch);
            }
        }
    }
    let convert = |it: fetch_response::NodeEndpoint| {
        NodeEndpoint::default()
            .with_node_id(it.node_id.into())
            .with_host(it.host)
            .with_port(it.port)
            .with_rack(it.rack)
    };
    response.node_endpoints = endpoints(context, &connection.listener, leaders).map(convert).collect();
}

/// The addresses of `brokers` on the client's listener.
pub(super) fn endpoints(
    context: &Context,
    listener: &str,
    brokers: BTreeSet<i32>,
) -> impl Iterator<Item = fetch_response::NodeEndpoint> {
    brokers.into_iter().filter_map(|node_id| {
        let image = context.node.image();
        let broker = image.broker(node_id)?;
        let endpoint = broker.endpoint(listener)?;
        Some(fetch_response::NodeEndpoint {
            node_id,
            host: endpoint.host.clone().into(),
            port: endpoint.port.into(),
            rack: broker.rack.clone().map(StrBytes::from_string),
        })
    })
}
