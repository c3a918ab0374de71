//! What is set on a topic, a broker, a group or a subscription.

use super::assignment::check_together;
use super::{ConfigRoom, Context, Refusal, RefusalKind, says_table};
use crate::metadata::features::{WEIR_VERSION, finalize, knows_security};
use crate::metadata::image::{Overrides, ResourceType};
use crate::metadata::record::{ConfigRecord, MAX_STRING_LEN, Record};

/// The records that give a resource these overrides in place of all that it has, if it may have them. `properties`: those that
/// may become others.
pub fn configure<'a>(
    context: &Context<'_>,
    room: &mut ConfigRoom,
    kind: ResourceType,
    name: &str,
    overrides: &Overrides,
    properties: impl Iterator<Item = &'a str>,
) -> Result<Vec<Record>, Refusal> {
    let current = context.image.overrides(kind, name);
    room.check(kind, name, current, overrides)?;
    context.rules.validate(kind, name, overrides, current)?;
    let mut level = None;
    if kind == ResourceType::Topic {
        let topic = context.image.topic(name).ok_or_else(|| Refusal::no_topic(name))?;
        level = level_for(context, overrides, topic.partitions.len())?;
        if says_table(overrides) && !says_table(current) {
            check_together(&topic.partitions)?;
        }
    }
    room.take(kind, name, current, overrides);

    let changed = properties.filter(|property| overrides.get(*property) != current.get(*property));
    Ok(changed
        .map(|property| {
            Record::Config(ConfigRecord {
                resource_type: kind.code(),
                resource_name: name.to_owned(),
                name: property.to_owned(),
                value: overrides.get(property).cloned(),
            })
        })
        .chain(level)
        .collect())
}

/// The record that keeps earlier releases out, where they would misread a topic. It is refused while one may be in the cluster.
pub(super) fn level_for(
    context: &Context<'_>,
    overrides: &Overrides,
    partitions: usize,
) -> Result<Option<Record>, Refusal> {
    if context.image.feature_level(WEIR_VERSION) >= 1 {
        return Ok(None);
    }
    match context.rules.validate_partitions(overrides, partitions) {
        Ok(()) => Ok(None),
        Err(_) if knows_security(context.image) => Ok(Some(finalize())),
        Err(refusal) => Err(refusal),
    }
}

/// Refuses a property that no metadata record can hold.
pub fn check_lengths(name: &str, value: Option<&str>) -> Result<(), Refusal> {
    if name.len().max(value.map_or(0, str::len)) <= MAX_STRING_LEN {
        return Ok(());
    }
    let message = format!("Names and values of properties can have at most {MAX_STRING_LEN} bytes.");
    Err(Refusal::new(RefusalKind::Config, message))
}
