//! CreateTopics (api key 19), versions 2 to 7.
//!
//! Topics succeed or fail independently, and the valid ones are created in one batch. As in Kafka, too many partitions
//! or records fail the whole request (POLICY_VIOLATION), a duplicated name gets one INVALID_REQUEST, and
//! `validate_only` returns the same response, including topic ids.

use std::collections::BTreeSet;

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::create_topics_response::CreatableTopicResult;
use kafka_protocol::messages::{CreateTopicsRequest, CreateTopicsResponse, TopicName};
use node::metadata::decide::assignment::limited_partitions;
use node::metadata::decide::{
    ConfigBudget, MAX_PARTITIONS_PER_OPERATION, MAX_RECORDS_PER_OPERATION, NewTopic, TopicIds, ValidatedTopic,
    check_lengths, check_name, counted_records, create_topic, is_table_config, too_many_partitions,
};
use node::metadata::image::Overrides;
use uuid::Uuid;

use super::{ApiError, Context, Decision, occurrences};
use crate::error_fields::ErrorFields;

/// Decides a CreateTopics request. `new_topic_id` gives random ids.
pub fn create_topics(
    context: &Context<'_>,
    request: &CreateTopicsRequest,
    new_topic_id: &mut dyn FnMut() -> Uuid,
) -> Decision<CreateTopicsResponse> {
    let counts = occurrences(request.topics.iter().map(|topic| &topic.name));
    let mut ids = TopicIds::new(context.image, new_topic_id);
    let mut records = Vec::new();
    let mut budget = ConfigBudget::new(&context.plain());
    let mut partitions = limited_partitions(context.image);
    let mut results = Vec::with_capacity(counts.len());
    let too_large = requested_partitions(context, request) > MAX_PARTITIONS_PER_OPERATION;
    let mut seen = BTreeSet::new();
    for topic in &request.topics {
        if !seen.insert(&topic.name) {
            continue;
        }
        let result = if too_large {
            Err(too_many_partitions().into())
        } else if counts[&topic.name] > 1 {
            Err(ApiError::duplicate_topic())
        } else {
            create(context, topic, partitions, &mut budget, &mut ids)
        };
        results.push(match result {
            Ok((created, result)) => {
                partitions += created.limited_partitions;
                records.extend(created.records);
                result
            }
            Err(error) => failed_topic(&topic.name, &error),
        });
    }
    if counted_records(&records) > MAX_RECORDS_PER_OPERATION {
        let error = ApiError::too_many_records();
        results = seen.iter().map(|name| failed_topic(name, &error)).collect();
        records.clear();
    }
    if request.validate_only {
        records.clear();
    }
    Decision {
        records,
        response: CreateTopicsResponse::default().with_topics(results),
    }
}

/// The total number of requested partitions, including those of invalid topics.
fn requested_partitions(context: &Context<'_>, request: &CreateTopicsRequest) -> usize {
    let counts = request.topics.iter().map(|topic| match topic.num_partitions {
        _ if !topic.assignments.is_empty() => topic.assignments.len(),
        -1 => usize::try_from(context.settings.num_partitions).unwrap_or(0),
        count => usize::try_from(count).unwrap_or(0),
    });
    counts.fold(0, usize::saturating_add)
}

/// Decides one topic. `existing` partitions already count against the limit.
fn create(
    context: &Context<'_>,
    topic: &CreatableTopic,
    existing: usize,
    budget: &mut ConfigBudget,
    ids: &mut TopicIds<'_>,
) -> Result<(ValidatedTopic, CreatableTopicResult), ApiError> {
    // Name errors take precedence over config errors.
    check_name(&context.plain(), &topic.name)?;
    let assignments = topic.assignments.iter().map(|assignment| {
        let brokers = assignment.broker_ids.iter().map(|broker| broker.0);
        (assignment.partition_index, brokers.collect())
    });
    let new = NewTopic {
        name: topic.name.to_string(),
        partitions: Some(topic.num_partitions).filter(|count| *count != -1),
        replicas: Some(topic.replication_factor).filter(|factor| *factor != -1),
        assignments: assignments.collect(),
        configs: with_table_defaults(overrides_of(&topic.configs)?),
    };
    let created = create_topic(&context.plain(), &new, existing, budget, ids)?;
    let result = CreatableTopicResult::default()
        .with_name(topic.name.clone())
        .with_topic_id(created.id)
        .with_error_message(None)
        .with_num_partitions(created.partitions as i32)
        .with_replication_factor(created.replicas as i16)
        .with_configs(Some(context.configs.effective_topic_configs(&new.configs)));
    Ok((created, result))
}

/// A table is uncompressed by default, so that reading a row does not decompress its batch. A link's mirror keeps its source's settings.
fn with_table_defaults(mut overrides: Overrides) -> Overrides {
    if is_table_config(&overrides) && !overrides.contains_key("weir.link") {
        let compression = overrides.entry("compression.type".to_owned());
        compression.or_insert_with(|| "uncompressed".to_owned());
    }
    overrides
}

fn overrides_of(configs: &[CreatableTopicConfig]) -> Result<Overrides, ApiError> {
    let invalid = |message: String| Err(ApiError::new(ResponseError::InvalidConfig, message));
    let mut overrides = Overrides::new();
    for config in configs {
        let Some(value) = &config.value else {
            return invalid(format!(
                "Null value not supported: property '{}' has no value.",
                config.name
            ));
        };
        check_lengths(&config.name, Some(value))?;
        // For a duplicated property the last value wins, as in Kafka.
        overrides.insert(config.name.to_string(), value.to_string());
    }
    Ok(overrides)
}

pub(crate) fn failed_topic(name: &TopicName, error: &ApiError) -> CreatableTopicResult {
    CreatableTopicResult::default()
        .with_name(name.clone())
        .with_error(error)
        .with_configs(Some(Vec::new()))
}
