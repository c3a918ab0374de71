//! Topic creation: validates the name and configuration, and places the partitions.

use std::collections::BTreeMap;

use uuid::Uuid;

use super::assignment::{check_room, manual, place};
use super::{ConfigBudget, Context, MAX_PARTITIONS_PER_OPERATION, Refusal, RefusalKind, TieBreakerPlacer, TopicIds};
use crate::image::{Overrides, Partition, ResourceType};
use crate::record::{Record, TopicRecord};
use crate::topic_name::{CLUSTER_METADATA_TOPIC, is_internal_topic, validate_topic_name};

/// A request to create a topic.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewTopic {
    pub name: String,
    /// `None` for the default, or with manual assignments.
    pub partitions: Option<i32>,
    /// The replication factor. `None` for the default, or with manual assignments.
    pub replicas: Option<i16>,
    /// Manual assignments: partition index and brokers.
    pub assignments: Vec<(i32, Vec<i32>)>,
    pub configs: Overrides,
}

/// A validated topic and the records that create it.
#[derive(Debug)]
pub struct ValidatedTopic {
    pub id: Uuid,
    /// The topic, config and partition records.
    pub records: Vec<Record>,
    pub partitions: usize,
    /// The number of partitions that count towards `weir.max.partitions`.
    pub limited_partitions: usize,
    /// The replication factor, excluding any tie-breaker.
    pub replicas: usize,
}

/// Validates a new topic and builds its records. `existing` is the current count towards `weir.max.partitions`.
pub fn create_topic(
    context: &Context<'_>,
    topic: &NewTopic,
    existing: usize,
    budget: &mut ConfigBudget,
    ids: &mut TopicIds<'_>,
) -> Result<ValidatedTopic, Refusal> {
    let (name, overrides) = (topic.name.as_str(), &topic.configs);
    check_name(context, name)?;
    let none = Overrides::new();
    // Internal topics are exempt from the limits.
    let is_limited = !is_internal_topic(name);
    if is_limited {
        budget.check(ResourceType::Topic, name, &none, overrides)?;
    }
    context.rules.validate(ResourceType::Topic, name, overrides, &none)?;

    let id = ids.next()?;
    let partitions = partitions_of(context, topic, id)?;
    let limited_partitions = if is_limited { partitions.len() } else { 0 };
    check_room(existing, limited_partitions, context.settings.max_partitions)?;
    if !storage::host::IS_LINUX {
        check_case_collision(context, name, &ids.created_names)?;
        ids.created_names.push(name.to_owned());
    }
    budget.take(ResourceType::Topic, name, &none, overrides);

    let mut records = vec![Record::Topic(TopicRecord {
        name: name.to_owned(),
        topic_id: id,
    })];
    records.extend(
        overrides
            .iter()
            .map(|(property, value)| Record::config(ResourceType::Topic, name, property, Some(value))),
    );
    let mut placer = TieBreakerPlacer::new(context.image, context.rules.wants_tie_breakers());
    records.extend(placer.create(id, 0, &partitions));
    Ok(ValidatedTopic {
        id,
        records,
        partitions: partitions.len(),
        limited_partitions,
        replicas: partitions.first().map_or(0, |partition| partition.replicas.len()),
    })
}

/// Whether a new topic may have this name.
pub fn check_name(context: &Context<'_>, name: &str) -> Result<(), Refusal> {
    if name == CLUSTER_METADATA_TOPIC {
        let message = format!("{CLUSTER_METADATA_TOPIC} cannot be created: the name is reserved for the metadata log.");
        return Err(Refusal::new(RefusalKind::Request, message));
    }
    validate_topic_name(name).map_err(|invalid| Refusal::new(RefusalKind::TopicName, invalid.to_string()))?;
    if context.image.topic(name).is_some() {
        let message = format!("Topic '{name}' already exists.");
        return Err(Refusal::new(RefusalKind::TopicExists, message));
    }
    if let Some(existing) = context.image.colliding_topic(name) {
        let message = format!(
            "Topic '{name}' collides with existing topic '{existing}': their metrics would have the same names."
        );
        return Err(Refusal::new(RefusalKind::TopicName, message));
    }
    Ok(())
}

/// Filesystems on macOS ignore case by default, so topics `a` and `A` would share their directories.
fn check_case_collision(context: &Context<'_>, name: &str, created: &[String]) -> Result<(), Refusal> {
    let lower = name.to_ascii_lowercase();
    let reserved = (is_internal_topic(&lower) || lower == CLUSTER_METADATA_TOPIC).then_some(&*lower);
    let existing = context.image.topics().map(|topic| &*topic.name);
    let mut taken = existing.chain(created.iter().map(String::as_str)).chain(reserved);
    let Some(other) = taken.find(|other| other.eq_ignore_ascii_case(name) && *other != name) else {
        return Ok(());
    };
    let message =
        format!("Topic '{name}' differs from '{other}' only in case, which file names on this system may ignore.");
    Err(Refusal::new(RefusalKind::TopicName, message))
}

fn partitions_of(context: &Context<'_>, topic: &NewTopic, id: Uuid) -> Result<Vec<Partition>, Refusal> {
    if !topic.assignments.is_empty() {
        return assigned_partitions(context, topic);
    }
    let replication_factor = match topic.replicas {
        None => context.settings.default_replication_factor,
        Some(factor) if factor <= 0 => {
            let message = "Replication factor must be at least 1, or -1 for the default.";
            return Err(Refusal::new(RefusalKind::ReplicationFactor, message));
        }
        Some(factor) => factor,
    };
    let count = topic.partitions.unwrap_or(context.settings.num_partitions);
    let Some(count) = usize::try_from(count).ok().filter(|count| *count > 0) else {
        let message = "Number of partitions is invalid: use at least 1, or -1 for the default.";
        return Err(Refusal::new(RefusalKind::Partitions, message));
    };
    if count > MAX_PARTITIONS_PER_OPERATION {
        return Err(too_many_partitions());
    }
    let first = 0;
    let placed = place(context.image, start_of(id), first, count, replication_factor);
    placed.map_err(|error| match topic.replicas {
        None => error.with_note("The request specifies no replication factor, so default.replication.factor applies."),
        Some(_) => error,
    })
}

/// The starting position for placing a topic's partitions. Topic ids are random, so topics spread over the brokers.
pub fn start_of(topic_id: Uuid) -> usize {
    topic_id.as_u64_pair().1 as u32 as usize
}

fn assigned_partitions(context: &Context<'_>, topic: &NewTopic) -> Result<Vec<Partition>, Refusal> {
    if topic.replicas.is_some() || topic.partitions.is_some() {
        let message =
            "With a manual partition assignment, replication factor and number of partitions must both be -1.";
        return Err(Refusal::new(RefusalKind::Request, message));
    }
    let mut partitions: BTreeMap<i32, Partition> = BTreeMap::new();
    let mut replication_factor = None;
    for (index, brokers) in &topic.assignments {
        let partition = manual(context.image, *index, brokers, replication_factor)?;
        replication_factor = Some(partition.replicas.len());
        if partitions.insert(*index, partition).is_some() {
            let message = format!("The manual partition assignment names partition {index} more than once.");
            return Err(Refusal::new(RefusalKind::ReplicaAssignment, message));
        }
    }
    if !partitions.keys().copied().eq(0..partitions.len() as i32) {
        let message = "The assigned partitions must be consecutive and start at 0.";
        return Err(Refusal::new(RefusalKind::ReplicaAssignment, message));
    }
    Ok(partitions.into_values().collect())
}

/// The error for an operation that would create too many partitions.
pub fn too_many_partitions() -> Refusal {
    Refusal::new(
        RefusalKind::Limit,
        format!("Too large a number of partitions per request: at most {MAX_PARTITIONS_PER_OPERATION} can be created."),
    )
}
