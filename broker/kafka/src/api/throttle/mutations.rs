//! `controller_mutation_rate`: limits how fast a client creates and deletes partitions (KIP-599).
//!
//! The quota is charged per topic. While it is overdrawn, topics get THROTTLING_QUOTA_EXCEEDED if the request version
//! supports that; older versions succeed and are throttled afterwards. Validate-only requests are free.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::create_topics_response::CreatableTopicResult;
use kafka_protocol::messages::{ApiKey, CreatePartitionsResponse, CreateTopicsResponse, DeleteTopicsResponse};
use kafka_protocol::protocol::StrBytes;
use node::metadata::image::Image;
use node::metadata::record::Record;
use security::quota::Kind;
use uuid::Uuid;
use weir_network::connection::Request;
use weir_network::quotas::Client;

use crate::api::Context;
use crate::controller::decide::{CreatedTopic, Decision};

const QUOTA_EXCEEDED_CODE: i16 = ResponseError::ThrottlingQuotaExceeded.code();
const QUOTA_EXCEEDED_MESSAGE: StrBytes = StrBytes::from_static_str(
    "The client exceeded its controller_mutation_rate quota for creating and deleting partitions. Retry later.",
);

/// The response to a request that creates or deletes partitions.
pub(in crate::api) trait MutationResponse {
    /// Marks the `refused` topics as throttled, and sets the throttle time.
    fn throttle(&mut self, refused: &BTreeSet<String>, pause_ms: i32);
}

/// Charges a decision to the client's quota, and removes the topics that exceed it.
pub(in crate::api) fn apply_quota<R: MutationResponse>(
    context: &Context,
    request: &Request,
    image: &Image,
    mut decision: Decision<R>,
) -> Decision<R> {
    let Some(client) = context.quota_client(request) else {
        return decision;
    };
    let strict_version = match ApiKey::try_from(request.header.api.key) {
        Ok(ApiKey::CreateTopics) => 6,
        Ok(ApiKey::DeleteTopics) => 5,
        Ok(ApiKey::CreatePartitions) => 3,
        _ => 0,
    };
    let topics = mutation_counts(image, &decision.records);
    let (refused, pause_ms) = charge(&client, &topics, request.header.api_version >= strict_version);
    let mut topics = topics.iter();
    let mut is_kept = || topics.next().is_none_or(|(topic, _)| !refused.contains(topic));
    decision.records.retain(|_| is_kept());
    decision
        .response
        .throttle(&refused, i32::try_from(pause_ms).unwrap_or(i32::MAX));
    decision
}

/// Returns each record's topic and the number of partitions that it creates or deletes.
fn mutation_counts(image: &Image, records: &[Record]) -> Vec<(String, usize)> {
    let mut created: BTreeMap<Uuid, &str> = BTreeMap::new();
    let known = |id| {
        image
            .topic_by_id(id)
            .map_or(("", 0), |it| (&*it.name, it.partitions.len()))
    };
    let mut topics: Vec<(String, usize)> = Vec::with_capacity(records.len());
    for record in records {
        let (topic, partitions) = match record {
            Record::Topic(it) => (*created.entry(it.topic_id).or_insert(&it.name), 0),
            Record::Partition(it) => (created.get(&it.topic_id).copied().unwrap_or(known(it.topic_id).0), 1),
            // A tie-breaker record follows its topic's partitions, and is dropped with them.
            _ if record.marks_tie_breaker() => (topics.last().map_or("", |(topic, _)| topic.as_str()), 0),
            Record::Config(it) => (&*it.resource_name, 0),
            Record::RemoveTopic(it) => known(it.topic_id),
            _ => ("", 0),
        };
        topics.push((topic.to_owned(), partitions));
    }
    topics
}

/// Returns the throttled topics and the throttle time. A topic's records must be adjacent.
fn charge(client: &Client, topics: &[(String, usize)], is_strict: bool) -> (BTreeSet<String>, u64) {
    let (mut refused, mut pause_ms) = (BTreeSet::new(), 0);
    for of_topic in topics.chunk_by(|(one, _), (next, _)| one == next) {
        let partitions = of_topic.iter().map(|(_, partitions)| partitions).sum::<usize>() as f64;
        if !is_strict {
            pause_ms = client.charge(Kind::Mutation, partitions);
            continue;
        }
        let verdict = client.try_charge(Kind::Mutation, partitions);
        if !verdict.is_granted {
            refused.insert(of_topic[0].0.clone());
            pause_ms = verdict.pause_ms;
        }
    }
    (refused, pause_ms)
}

impl MutationResponse for CreateTopicsResponse {
    fn throttle(&mut self, refused: &BTreeSet<String>, pause_ms: i32) {
        self.throttle_time_ms = pause_ms;
        for topic in self.topics.iter_mut().filter(|it| refused.contains(it.name.as_str())) {
            *topic = CreatableTopicResult::default()
                .with_name(topic.name.clone())
                .with_error_code(QUOTA_EXCEEDED_CODE)
                .with_error_message(Some(QUOTA_EXCEEDED_MESSAGE))
                .with_configs(Some(Vec::new()));
        }
    }
}

impl MutationResponse for CreatePartitionsResponse {
    fn throttle(&mut self, refused: &BTreeSet<String>, pause_ms: i32) {
        self.throttle_time_ms = pause_ms;
        for topic in self.results.iter_mut().filter(|it| refused.contains(it.name.as_str())) {
            (topic.error_code, topic.error_message) = (QUOTA_EXCEEDED_CODE, Some(QUOTA_EXCEEDED_MESSAGE));
        }
    }
}

impl MutationResponse for DeleteTopicsResponse {
    fn throttle(&mut self, refused: &BTreeSet<String>, pause_ms: i32) {
        self.throttle_time_ms = pause_ms;
        for topic in self.responses.iter_mut().filter(|it| it.error_code == 0) {
            if topic.name.as_ref().is_some_and(|name| refused.contains(name.as_str())) {
                (topic.error_code, topic.error_message) = (QUOTA_EXCEEDED_CODE, Some(QUOTA_EXCEEDED_MESSAGE));
            }
        }
    }
}

/// For auto-creation: a throttled topic is reported as unknown, and the client retries.
impl MutationResponse for Vec<CreatedTopic> {
    fn throttle(&mut self, refused: &BTreeSet<String>, _: i32) {
        self.retain(|topic| !refused.contains(topic.name.as_str()));
    }
}
