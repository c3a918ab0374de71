//! Changes the configuration of a topic, broker, group, subscription or link.

use super::assignment::check_listed_together;
use super::{ConfigBudget, Context, Refusal, RefusalKind, is_table_config, needs_common_node};
use crate::features::{
    SETTINGS_OF_KAFKA_4_4, WEIR_VERSION, finalize, level_of_setting, supports_level, supports_security,
};
use crate::image::{Overrides, ResourceType};
use crate::record::{MAX_STRING_LEN, ProducerIdsRecord, Record};

/// The minimum number of producer ids skipped when a link is created.
pub const SKIPPED_PRODUCER_IDS: i64 = 1 << 40;

/// Validates `overrides` and returns the records that make them the resource's complete configuration. `properties`
/// lists the names that may have changed.
pub fn configure<'a>(
    context: &Context<'_>,
    budget: &mut ConfigBudget,
    kind: ResourceType,
    name: &str,
    overrides: &Overrides,
    properties: impl Iterator<Item = &'a str>,
) -> Result<Vec<Record>, Refusal> {
    let current = context.image.overrides(kind, name);
    budget.check(kind, name, current, overrides)?;
    context.rules.validate(kind, name, overrides, current)?;
    check_cluster_support(context, overrides)?;
    let mut level = None;
    if kind == ResourceType::Topic {
        let topic = context.image.topic(name).ok_or_else(|| Refusal::no_topic(name))?;
        level = required_feature_level(context, overrides, topic.partitions.len())?;
        if needs_common_node(context.image, overrides) && !is_table_config(current) {
            check_listed_together(context.image, topic.id)?;
        }
    }
    let is_new_link = kind == ResourceType::Link && current.is_empty() && !overrides.is_empty();
    let skipped_ids = is_new_link.then(|| skip_producer_ids(context)).flatten();
    budget.take(kind, name, current, overrides);

    let changed = properties.filter(|property| overrides.get(*property) != current.get(*property));
    Ok(changed
        .map(|property| Record::config(kind, name, property, overrides.get(property)))
        .chain(level)
        .chain(skipped_ids)
        .collect())
}

/// A link mirrors batches with another cluster's producer ids. A local producer with the same id would have its batches
/// dropped as duplicates, so local ids jump far from those of Kafka and of any other linked cluster.
fn skip_producer_ids(context: &Context<'_>) -> Option<Record> {
    let image = context.image;
    let hash = crc32c::crc32c(format!("{} {}", image.cluster_id(), image.offset()).as_bytes());
    let skipped = SKIPPED_PRODUCER_IDS + (i64::from(hash) << 12);
    let next_producer_id = image.next_producer_id().checked_add(skipped)?;
    let broker_id = context.settings.node_id;
    (next_producer_id < i64::MAX / 2).then(|| {
        Record::ProducerIds(ProducerIdsRecord {
            broker_id,
            broker_epoch: image.broker(broker_id).map_or(-1, |broker| broker.epoch),
            next_producer_id,
        })
    })
}

/// Rejects settings that a node of an earlier release would not know.
fn check_cluster_support(context: &Context<'_>, overrides: &Overrides) -> Result<(), Refusal> {
    for (name, value) in overrides {
        let level = level_of_setting(name, value).or(SETTINGS_OF_KAFKA_4_4.contains(&name.as_str()).then_some(2));
        if let Some(level) = level.filter(|level| !supports_level(context.image, *level)) {
            let message = format!(
                "Cannot set {name}: this requires {WEIR_VERSION} {level}: upgrade all nodes, then run `weir cluster upgrade`."
            );
            return Err(Refusal::new(RefusalKind::Config, message));
        }
    }
    Ok(())
}

/// Returns the feature level record that locks out earlier releases, if they would misread the topic. Fails if such a
/// release may still be in the cluster.
pub(super) fn required_feature_level(
    context: &Context<'_>,
    overrides: &Overrides,
    partitions: usize,
) -> Result<Option<Record>, Refusal> {
    check_cluster_support(context, overrides)?;
    if context.image.feature_level(WEIR_VERSION) >= 1 {
        return Ok(None);
    }
    match context.rules.validate_partitions(overrides, partitions) {
        Ok(()) => Ok(None),
        Err(_) if supports_security(context.image) => Ok(Some(finalize())),
        Err(refusal) => Err(refusal),
    }
}

/// Rejects a name or value that is too long for a metadata record.
pub fn check_lengths(name: &str, value: Option<&str>) -> Result<(), Refusal> {
    if name.len().max(value.map_or(0, str::len)) <= MAX_STRING_LEN {
        return Ok(());
    }
    let message = format!("Configuration names and values are limited to {MAX_STRING_LEN} bytes.");
    Err(Refusal::new(RefusalKind::Config, message))
}
