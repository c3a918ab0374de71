//! Metadata (api key 3), versions 0 to 13.
//!
//! A null topic list (an empty one in version 0) selects all topics. From version 12, topics can be requested by id; as
//! in Kafka, names are then ignored. Version 0 omits dead replicas and returns REPLICA_NOT_AVAILABLE for their
//! partitions. A leader without the client's listener gives LEADER_NOT_AVAILABLE up to version 5, and
//! LISTENER_NOT_FOUND later. Deviation: topics are in request order, or sorted by name.

use std::collections::BTreeSet;

use client::admin::TIE_BREAKER_TAG;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::{BrokerId, MetadataRequest, MetadataResponse, TopicName};
use uuid::Uuid;

use super::{LeaderAndEpoch, NO_BROKER, TopicDescription, View, all_operations, broker_ids, to_str_bytes, topic_name};
use node::metadata::image::{Broker, Image, Partition, Topic};
use node::metadata::topic_name::{SHARE_GROUP_STATE_TOPIC, is_internal_topic, validate_topic_name};
use security::acl::ResourceType;

/// The topics that a request selects.
enum RequestedTopics<'r> {
    All,
    Names(Vec<&'r TopicName>),
    Ids(Vec<Uuid>),
    /// An entry has neither name nor id, or has an id before version 12.
    Malformed(&'r [MetadataRequestTopic]),
}

fn requested_topics(request: &MetadataRequest, version: i16) -> RequestedTopics<'_> {
    let topics = match &request.topics {
        None => return RequestedTopics::All,
        Some(topics) if topics.is_empty() && version == 0 => return RequestedTopics::All,
        Some(topics) => topics,
    };
    let first_with_ids = 12;
    let by_id = |topic: &MetadataRequestTopic| !topic.topic_id.is_nil();
    let is_malformed = |topic: &MetadataRequestTopic| match version < first_with_ids {
        true => topic.name.is_none() || by_id(topic),
        false => topic.name.is_none() && !by_id(topic),
    };
    if topics.iter().any(is_malformed) {
        return RequestedTopics::Malformed(topics);
    }
    if topics.iter().any(by_id) {
        let mut seen = BTreeSet::new();
        return RequestedTopics::Ids(
            topics
                .iter()
                .map(|topic| topic.topic_id)
                .filter(|id| !id.is_nil() && seen.insert(*id))
                .collect(),
        );
    }
    let mut seen = BTreeSet::new();
    RequestedTopics::Names(
        topics
            .iter()
            .filter_map(|topic| topic.name.as_ref())
            .filter(|name| seen.insert(*name))
            .collect(),
    )
}

/// The missing topics that a request allows to be auto-created, except invalid names and `__share_group_state`.
pub fn topics_to_create(image: &Image, request: &MetadataRequest, version: i16) -> Vec<String> {
    let RequestedTopics::Names(names) = requested_topics(request, version) else {
        return Vec::new();
    };
    if !request.allow_auto_topic_creation {
        return Vec::new();
    }
    let is_missing = |name: &&str| {
        image.topic(name).is_none() && validate_topic_name(name).is_ok() && *name != SHARE_GROUP_STATE_TOPIC
    };
    names
        .into_iter()
        .map(|name| name.as_str())
        .filter(is_missing)
        .map(str::to_owned)
        .collect()
}

/// Builds the Metadata response. Auto-created topics that are not in the image yet get UNKNOWN_TOPIC_OR_PARTITION.
pub fn metadata(view: &View<'_>, request: &MetadataRequest, version: i16) -> MetadataResponse {
    let mut topics: Vec<MetadataResponseTopic> = match requested_topics(request, version) {
        RequestedTopics::All => view.topics().map(|topic| known_topic(view, &topic, version)).collect(),
        RequestedTopics::Names(names) => names
            .into_iter()
            .map(|name| topic_by_name(view, name, version))
            .collect(),
        RequestedTopics::Ids(ids) => ids.into_iter().map(|id| topic_by_id(view, id, version)).collect(),
        RequestedTopics::Malformed(topics) => {
            return MetadataResponse::default().with_topics(topics.iter().map(invalid_request_result).collect());
        }
    };
    if request.unknown_tagged_fields.contains_key(&TIE_BREAKER_TAG) {
        topics.iter_mut().for_each(|topic| view.tag_tie_breakers(topic));
    }
    // A fenced broker may still lead partitions. List it regardless of the requested topics: librdkafka drops a broker
    // that is missing from one response, along with its connection, its requests and the group that it coordinates.
    let leads = |id: i32| {
        let mut partitions = topics.iter().flat_map(|topic| &topic.partitions);
        partitions.any(|partition| partition.leader_id == BrokerId(id))
    };
    let runs = |broker: &Broker| !broker.fenced && !view.leaders.has_stopped(broker.id);
    let is_listed =
        |(broker, _): &(&Broker, _)| runs(broker) || leads(broker.id) || view.leaders.is_fenced_leader(broker.id);
    let brokers: Vec<_> = view.brokers(true).filter(is_listed).collect();
    let operations = all_operations(ResourceType::Topic, request.include_topic_authorized_operations);
    // As in Kafka, unknown topic names get authorized operations too, but unknown ids do not.
    let topics = topics.into_iter().map(|topic| match topic.name {
        Some(_) => topic.with_topic_authorized_operations(operations),
        None => topic,
    });
    let brokers = brokers.into_iter().map(|(broker, endpoint)| {
        MetadataResponseBroker::default()
            .with_node_id(BrokerId(broker.id))
            .with_host(to_str_bytes(&endpoint.host))
            .with_port(i32::from(endpoint.port))
            .with_rack(broker.rack.as_deref().map(to_str_bytes))
    });
    let cluster_operations = all_operations(ResourceType::Cluster, request.include_cluster_authorized_operations);
    MetadataResponse::default()
        .with_brokers(brokers.collect())
        .with_cluster_id(Some(to_str_bytes(view.image.cluster_id())))
        .with_controller_id(view.controller())
        .with_topics(topics.collect())
        .with_cluster_authorized_operations(cluster_operations)
}

fn topic_by_name(view: &View<'_>, name: &TopicName, version: i16) -> MetadataResponseTopic {
    if let Some(topic) = view.topic(name) {
        return known_topic(view, &topic, version);
    }
    let error = match validate_topic_name(name) {
        Ok(()) => ResponseError::UnknownTopicOrPartition,
        Err(_) => ResponseError::InvalidTopicException,
    };
    MetadataResponseTopic::default()
        .with_error_code(error.code())
        .with_name(Some(name.clone()))
        .with_is_internal(is_internal_topic(name))
}

fn topic_by_id(view: &View<'_>, id: Uuid, version: i16) -> MetadataResponseTopic {
    match view.topic_by_id(id) {
        Some(topic) => known_topic(view, &topic, version),
        None => MetadataResponseTopic::default()
            .with_error_code(ResponseError::UnknownTopicId.code())
            .with_name(None)
            .with_topic_id(id),
    }
}

/// Kafka returns INVALID_REQUEST for each topic of a malformed request, with null names as empty strings.
fn invalid_request_result(topic: &MetadataRequestTopic) -> MetadataResponseTopic {
    MetadataResponseTopic::default()
        .with_error_code(ResponseError::InvalidRequest.code())
        .with_name(Some(topic.name.clone().unwrap_or_default()))
        .with_topic_id(topic.topic_id)
}

fn known_topic(view: &View<'_>, described: &TopicDescription<'_>, version: i16) -> MetadataResponseTopic {
    let topic = described.topic;
    MetadataResponseTopic::default()
        .with_name(Some(topic_name(&topic.name)))
        .with_topic_id(topic.id)
        .with_is_internal(is_internal_topic(&topic.name))
        .with_partitions(
            described
                .partitions()
                .map(|(index, known, leadership)| describe_partition(view, (topic, index), known, leadership, version))
                .collect(),
        )
}

fn describe_partition(
    view: &View<'_>,
    (topic, index): (&Topic, i32),
    partition: &Partition,
    leadership: LeaderAndEpoch,
    version: i16,
) -> MetadataResponsePartition {
    let alive_only = version == 0;
    let shown = |ids: &[i32]| broker_ids(ids.iter().filter(|id| !alive_only || view.is_alive(**id)));
    let listed = view.listed_replicas((topic, index), partition, leadership.leader);
    let (replicas, isr) = (shown(&listed.replicas), shown(&listed.in_sync));
    let first_with_listener_error = 6;
    let error = match view.image.broker(leadership.leader) {
        None => Some(ResponseError::LeaderNotAvailable),
        Some(broker) if broker.endpoint(view.listener).is_none() => Some(if version < first_with_listener_error {
            ResponseError::LeaderNotAvailable
        } else {
            ResponseError::ListenerNotFound
        }),
        Some(_) => None,
    };
    let leader = if error.is_some() { NO_BROKER } else { leadership.leader };
    let some_left_out = replicas.len() < listed.replicas.len() || isr.len() < listed.in_sync.len();
    let error = error.or(some_left_out.then_some(ResponseError::ReplicaNotAvailable));
    MetadataResponsePartition::default()
        .with_error_code(error.map_or(0, |error| error.code()))
        .with_partition_index(index)
        .with_leader_id(BrokerId(leader))
        .with_leader_epoch(leadership.epoch)
        .with_replica_nodes(replicas)
        .with_isr_nodes(isr)
        .with_offline_replicas(view.offline_replicas(&listed.replicas))
}
