//! Validates the tiering settings of a topic. Where Kafka has the same rule, the message is Kafka's.

use weir_metadata::decide::{Refusal, RefusalKind, is_table_config};
use weir_metadata::image::Overrides;
use weir_metadata::image::config::is_true;
use weir_metadata::topic_name::is_internal_topic;

use super::topic::{Effective, TopicConfig, TopicKind};
use super::{Settings, Value};

const UNITS: [&str; 2] = ["bytes", "ms"];

/// Whether a topic with these settings is tiered.
pub fn is_tiered_config(overrides: &Overrides) -> bool {
    is_true(overrides, "remote.storage.enable")
}

/// Validates a topic's new settings, given its `current` ones. Each value must already have been validated
/// individually.
pub fn check_tiering(
    broker: &Settings,
    topic: &str,
    overrides: &Overrides,
    current: &Overrides,
) -> Result<(), Refusal> {
    let values = Effective {
        broker,
        overrides,
        kind: TopicKind::User,
    };
    let checked = match (is_tiered_config(current), is_tiered_config(overrides)) {
        (false, false) => Ok(()),
        (true, false) => require(
            values.value("remote.log.delete.on.disable") == Value::Bool(true),
            "It is invalid to disable remote storage without deleting remote data. If you want to keep the remote data and turn to \
             read only, please set `remote.storage.enable=true,remote.log.copy.disable=true`. If you want to disable remote storage \
             and delete all remote data, please set `remote.storage.enable=false,remote.log.delete.on.disable=true`.",
        )
        .and_then(|()| reject_table_conversion(overrides, current)),
        (false, true) => require(
            broker.bool("remote.log.storage.system.enable"),
            "Tiered Storage functionality is disabled in the broker. Topic cannot be configured with remote log storage.",
        )
        .and_then(|()| check_tiered_topic(&values, topic)),
        (true, true) => check_tiered_topic_change(broker, overrides, current).and_then(|()| check_tiered_topic(&values, topic)),
    };
    checked.map_err(|problem| Refusal::new(RefusalKind::Config, problem))
}

/// Checks that local retention and the upload lag do not exceed the total retention. `value` looks up a topic property;
/// error messages prepend `prefix` to its name.
pub fn check_local_retention(prefix: &str, value: impl Fn(&str) -> i64) -> Result<(), String> {
    let of = |name: &str, unit: &str| value(&format!("{name}.{unit}"));
    let limits = UNITS.map(|unit| (unit, of("local.retention", unit), of("retention", unit)));
    for (unit, local, total) in limits {
        let problem = match local {
            _ if total == -1 => continue,
            -1 => format!("Value must not be -1 as {prefix}retention.{unit} value is set as {total}."),
            _ if local > total => {
                format!("Value must not be more than {prefix}retention.{unit} property value: {total}")
            }
            _ => continue,
        };
        return Err(format!(
            "Invalid value {local} for configuration {prefix}local.retention.{unit}: {problem}"
        ));
    }
    for (unit, local, total) in limits {
        let (lag, local) = (of("remote.copy.lag", unit), if local == -2 { total } else { local });
        if (0..lag).contains(&local) {
            return Err(format!(
                "Invalid value {lag} for configuration {prefix}remote.copy.lag.{unit}: Value must not exceed \
                 {prefix}local.retention.{unit} (effective value: {local})"
            ));
        }
    }
    Ok(())
}

fn check_tiered_topic(values: &Effective<'_>, topic: &str) -> Result<(), String> {
    let config = TopicConfig::resolve(values.broker, values.overrides, values.kind);
    require(
        !is_internal_topic(topic) && !config.weir_schema_registry,
        "Internal topics, and the topic of the schema registry, cannot be tiered.",
    )?;
    let is_limited = |unit| {
        values.overrides.contains_key(&format!("local.retention.{unit}"))
            && values.long(&format!("local.retention.{unit}")) >= 0
    };
    require(
        !config.kv_enable || !UNITS.into_iter().any(is_limited),
        "A table keeps its whole log on the local disk, and the remote store holds a copy for recovery: remove local.retention.ms and \
         local.retention.bytes.",
    )?;
    let policy = config.cleanup_policy;
    check_local_retention("", |name| {
        match name.starts_with("retention.") && policy.compact && !policy.delete {
            true => -1,
            false => values.long(name),
        }
    })?;
    if values.value("remote.log.copy.disable") != Value::Bool(true) {
        return Ok(());
    }
    require(
        !policy.compact,
        "remote.log.copy.disable cannot be set on a compacted topic, because only uploaded records are compacted.",
    )?;
    UNITS.into_iter().try_for_each(|unit| {
        let (local, total) = (values.long(&format!("local.retention.{unit}")), values.long(&format!("retention.{unit}")));
        let problem = format!(
            "When `remote.log.copy.disable` is set to true, the `local.retention.{unit}` and `retention.{unit}` must be set to the \
             identical value because there will be no more logs copied to the remote storage."
        );
        require(local == -2 || local == total, &problem)
    })
}

fn reject_table_conversion(overrides: &Overrides, current: &Overrides) -> Result<(), String> {
    require(
        !is_table_config(overrides) || is_table_config(current),
        "A tiered topic cannot become a table, because a table needs its whole log on the local disk: copy it to a new table.",
    )
}

fn check_tiered_topic_change(broker: &Settings, overrides: &Overrides, current: &Overrides) -> Result<(), String> {
    reject_table_conversion(overrides, current)?;
    let is_compacted = |overrides| {
        TopicConfig::resolve(broker, overrides, TopicKind::User)
            .cleanup_policy
            .compact
    };
    require(
        is_compacted(overrides) == is_compacted(current),
        "compact cannot be added to or removed from the cleanup.policy of a tiered topic.",
    )
}

fn require(holds: bool, problem: &str) -> Result<(), String> {
    holds.then_some(()).ok_or_else(|| problem.to_owned())
}
