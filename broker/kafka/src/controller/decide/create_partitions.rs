//! CreatePartitions (api key 37), versions 0 to 3.

use std::collections::BTreeSet;

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use kafka_protocol::messages::{CreatePartitionsRequest, CreatePartitionsResponse, TopicName};

use node::metadata::decide::assignment::{check_room, limited_partitions, manual, place};
use node::metadata::decide::{
    MAX_PARTITIONS_PER_OPERATION, Refusal, RefusalKind, TieBreakerPlacer, counted_records, is_table, start_of,
    too_many_partitions,
};
use node::metadata::record::Record;
use node::metadata::topic_name::is_internal_topic;
use storage::journal::GroupId;

use super::{ApiError, Context, Decision, occurrences};
use crate::error_fields::ErrorFields;

/// Decides a CreatePartitions request. A duplicated topic gets a single error.
pub fn create_partitions(
    context: &Context<'_>,
    request: &CreatePartitionsRequest,
) -> Decision<CreatePartitionsResponse> {
    let counts = occurrences(request.topics.iter().map(|topic| &topic.name));
    let mut records = Vec::new();
    let mut results = Vec::with_capacity(counts.len());
    let mut seen = BTreeSet::new();
    for topic in &request.topics {
        if !seen.insert(&topic.name) {
            continue;
        }
        let result = if counts[&topic.name] > 1 {
            Err(ApiError::duplicate_topic())
        } else {
            add_partitions(context, topic, &mut records)
        };
        results.push(partitions_result(&topic.name, result.err()));
    }
    if request.validate_only {
        records.clear();
    }
    Decision {
        records,
        response: CreatePartitionsResponse::default().with_results(results),
    }
}

fn add_partitions(
    context: &Context<'_>,
    topic: &CreatePartitionsTopic,
    records: &mut Vec<Record>,
) -> Result<(), ApiError> {
    let name = topic.name.as_str();
    let Some(existing) = context.image.topic(name) else {
        return Err(Refusal::no_topic(name).into());
    };
    if tables::is_view(context.image, name) {
        let message =
            format!("Cannot add partitions to '{name}': it is a view. Create another view with more partitions.");
        return Err(Refusal::new(RefusalKind::Partitions, message).into());
    }
    if is_table(context.image, name) {
        let message = format!(
            "Cannot add partitions to '{name}': it is a table (kv.enable=true). A table's partition count is fixed, because it \
             determines which partition holds each key. Create a table with more partitions and copy the rows into it."
        );
        return Err(Refusal::new(RefusalKind::Partitions, message).into());
    }
    let present = existing.partitions.len();
    let wanted = usize::try_from(topic.count).unwrap_or(0);
    if wanted <= present {
        let message = match wanted == present {
            true => format!("Topic '{name}' already has {present} partition(s)."),
            false => format!(
                "The topic '{name}' currently has {present} partition(s): {} would not be an increase.",
                topic.count
            ),
        };
        return Err(ApiError::new(ResponseError::InvalidPartitions, message));
    }
    let additional = wanted - present;
    if let Some(assignments) = topic.assignments.as_ref().filter(|given| given.len() != additional) {
        let message = format!(
            "Attempted to add {additional} additional partition(s), but {} assignment(s) were specified.",
            assignments.len()
        );
        return Err(ApiError::new(ResponseError::InvalidReplicaAssignment, message));
    }
    let added = counted_records(records);
    if added.saturating_add(additional) > MAX_PARTITIONS_PER_OPERATION {
        return Err(too_many_partitions().into());
    }
    let counted = if is_internal_topic(name) {
        // Count the partitions of internal topics too, so that they cannot grow without limit.
        context.image.partition_count()
    } else {
        limited_partitions(context.image)
    };
    check_room(counted + added, additional, context.settings.max_partitions)?;

    let first = context.image.placement(GroupId::new(existing.id, 0));
    let replication_factor = first.map_or(1, |placement| placement.listed.len());
    let partitions = match &topic.assignments {
        Some(assignments) => assignments
            .iter()
            .zip(present as i32..)
            .map(|(assignment, index)| {
                let brokers: Vec<i32> = assignment.broker_ids.iter().map(|broker| broker.0).collect();
                manual(context.image, index, &brokers, Some(replication_factor))
            })
            .collect::<Result<Vec<_>, _>>()?,
        None => {
            let replication_factor = i16::try_from(replication_factor).unwrap_or(i16::MAX);
            place(
                context.image,
                start_of(existing.id),
                present,
                additional,
                replication_factor,
            )?
        }
    };
    let mut placer = TieBreakerPlacer::new(context.image, context.plain().rules.wants_tie_breakers());
    records.extend(placer.create(existing.id, present as i32, &partitions));
    Ok(())
}

pub(crate) fn partitions_result(name: &TopicName, error: Option<ApiError>) -> CreatePartitionsTopicResult {
    CreatePartitionsTopicResult::default()
        .with_name(name.clone())
        .with_error(&error)
}
