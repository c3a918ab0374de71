//! DescribeQuorum, versions 0 to 2 (KIP-595): the Raft group of the metadata, as this node sees it.
//!
//! If a request names anything but the single metadata partition, every partition gets UNKNOWN_TOPIC_OR_PARTITION, as
//! in Kafka. A voter's address is that of the client's listener or, if the voter has no such listener, that of its
//! controller listener.

use std::sync::Arc;

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::describe_quorum_response::{Listener, Node, PartitionData, ReplicaState, TopicData};
use kafka_protocol::messages::{BrokerId, DescribeQuorumRequest, DescribeQuorumResponse, TopicName};
use kafka_protocol::protocol::StrBytes;
use node::METADATA_TOPIC;
use node::peers::QuorumMember;
use uuid::Uuid;
use weir_network::connection::{Outcome, Request};
use weir_network::peers::PEER_LISTENER;

use super::response_budget::check_count;
use super::{Context, reply};

pub(super) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let body: DescribeQuorumRequest = or_close!(request.decode());
    let count = body.topics.iter().map(|topic| 1 + topic.partitions.len()).sum();
    or_close!(check_count(&context.limits, count));
    let is_metadata = matches!(
        body.topics.as_slice(),
        [topic] if *topic.topic_name == *METADATA_TOPIC && matches!(topic.partitions.as_slice(), [one] if one.partition_index == 0)
    );
    let response = if is_metadata {
        describe(context, &request.connection.listener)
    } else {
        reject_all(&body)
    };
    let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    let failed = partitions.any(|partition| partition.error_code != 0);
    let mut response = response.with_error_message(Some(StrBytes::default()));
    if request.header.api_version < FIRST_VERSION_WITH_NODES {
        response.nodes.clear();
        let partitions = response.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
        let members = partitions.flat_map(|it| it.current_voters.iter_mut().chain(&mut it.observers));
        members.for_each(|member| member.replica_directory_id = Uuid::nil());
    }
    reply(&request, &response, failed)
}

/// The first version with error messages, voter addresses and directory ids.
const FIRST_VERSION_WITH_NODES: i16 = 2;

fn describe(context: &Context, listener: &str) -> DescribeQuorumResponse {
    let partition = context.node.metadata_partition();
    let Some(epoch) = partition.leader_epoch() else {
        let data = partition_error(
            0,
            ResponseError::NotLeaderOrFollower,
            "This node is not the leader of the metadata quorum.",
        );
        return response(vec![topic_data(TopicName(METADATA_TOPIC.into()), vec![data])]);
    };
    let config = context.config.load();
    let (reader, image) = (partition.reader(), context.node.image());
    let state = |member: &QuorumMember| {
        let directory = image.broker(member.node_id).and_then(|broker| broker.directory);
        ReplicaState::default()
            .with_replica_id(BrokerId(member.node_id))
            .with_replica_directory_id(directory.map_or(Uuid::nil(), |directory| directory.id))
            .with_log_end_offset(member.end)
            .with_last_fetch_timestamp(member.last_contact_ms)
            .with_last_caught_up_timestamp(member.full_ms)
    };
    let (voters, observers): (Vec<_>, Vec<_>) = context.node.metadata_quorum().into_iter().partition(|it| it.votes);
    let data = PartitionData::default()
        .with_leader_id(BrokerId(config.node_id))
        .with_error_message(Some(StrBytes::default()))
        .with_leader_epoch(epoch)
        .with_high_watermark(reader.high_watermark().offset)
        .with_current_voters(voters.iter().map(state).collect())
        .with_observers(observers.iter().map(state).collect());
    let nodes = voters.iter().map(|voter| {
        let endpoint = |name| image.broker(voter.node_id)?.endpoint(name);
        let endpoint = endpoint(listener).or_else(|| endpoint(PEER_LISTENER));
        let listeners = endpoint.into_iter().map(|endpoint| {
            let name = match endpoint.name == PEER_LISTENER {
                true => config.controller_listener_name(),
                false => endpoint.name.clone(),
            };
            Listener::default()
                .with_name(StrBytes::from_string(name))
                .with_host(StrBytes::from_string(endpoint.host.clone()))
                .with_port(endpoint.port)
        });
        Node::default()
            .with_node_id(BrokerId(voter.node_id))
            .with_listeners(listeners.collect())
    });
    response(vec![topic_data(TopicName(METADATA_TOPIC.into()), vec![data])]).with_nodes(nodes.collect())
}

fn reject_all(body: &DescribeQuorumRequest) -> DescribeQuorumResponse {
    let error = ResponseError::UnknownTopicOrPartition;
    let topics = body.topics.iter().map(|requested| {
        let partitions = requested.partitions.iter();
        let errors = partitions.map(|requested| {
            partition_error(
                requested.partition_index,
                error,
                "Not the metadata partition: this server does not host this topic-partition.",
            )
        });
        topic_data(requested.topic_name.clone(), errors.collect())
    });
    response(topics.collect())
}

fn response(topics: Vec<TopicData>) -> DescribeQuorumResponse {
    DescribeQuorumResponse::default().with_topics(topics)
}

fn topic_data(name: TopicName, partitions: Vec<PartitionData>) -> TopicData {
    TopicData::default().with_topic_name(name).with_partitions(partitions)
}

fn partition_error(index: i32, error: ResponseError, message: &'static str) -> PartitionData {
    PartitionData::default()
        .with_partition_index(index)
        .with_leader_epoch(0)
        .with_error_code(error.code())
        .with_error_message(Some(StrBytes::from_static_str(message)))
}

#[cfg(test)]
mod tests;
