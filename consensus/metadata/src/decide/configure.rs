//! Changes the configuration of a topic, broker, group, subscription or link.

use super::{ConfigBudget, Context, Refusal, RefusalKind};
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
    if kind == ResourceType::Topic && context.image.topic(name).is_none() {
        return Err(Refusal::no_topic(name));
    }
    let is_new_link = kind == ResourceType::Link && current.is_empty() && !overrides.is_empty();
    let skipped_ids = is_new_link.then(|| skip_producer_ids(context)).flatten();
    budget.take(kind, name, current, overrides);

    let changed = properties.filter(|property| overrides.get(*property) != current.get(*property));
    Ok(changed
        .map(|property| Record::config(kind, name, property, overrides.get(property)))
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

/// Rejects a name or value that is too long for a metadata record.
pub fn check_lengths(name: &str, value: Option<&str>) -> Result<(), Refusal> {
    if name.len().max(value.map_or(0, str::len)) <= MAX_STRING_LEN {
        return Ok(());
    }
    let message = format!("Configuration names and values are limited to {MAX_STRING_LEN} bytes.");
    Err(Refusal::new(RefusalKind::Config, message))
}
