//! A topic's effective configuration: its overrides, layered over the broker's configuration.
//!
//! Invariant: [`TopicConfig::resolve`] never fails. Overrides are checked when they are set ([`validate`]); a stored
//! override that has since become invalid counts as unset.

use weir_metadata::image::Overrides;

use super::error::ConfigError;
use super::properties::{self, Property};
use super::settings::{Origin, Settings, checked_property};
use super::value::Value;

/// A broker property that supplies the default of a topic property.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BrokerSynonym {
    pub name: &'static str,
    /// The factor that converts the broker's unit to the topic's: milliseconds per hour or minute, or 1.
    pub unit: i64,
}

const fn synonym(name: &'static str) -> BrokerSynonym {
    BrokerSynonym { name, unit: 1 }
}
const fn synonym_in_minutes(name: &'static str) -> BrokerSynonym {
    BrokerSynonym { name, unit: 60_000 }
}
const fn synonym_in_hours(name: &'static str) -> BrokerSynonym {
    BrokerSynonym { name, unit: 3_600_000 }
}

/// The broker synonyms of each topic property; the first with a value wins (Kafka's `ServerTopicConfigSynonyms`, plus
/// `write.caching`).
pub const SYNONYMS: &[(&str, &[BrokerSynonym])] = &[
    ("cleanup.policy", &[synonym("log.cleanup.policy")]),
    ("compression.gzip.level", &[synonym("compression.gzip.level")]),
    ("compression.lz4.level", &[synonym("compression.lz4.level")]),
    ("compression.type", &[synonym("compression.type")]),
    ("compression.zstd.level", &[synonym("compression.zstd.level")]),
    ("delete.retention.ms", &[synonym("log.cleaner.delete.retention.ms")]),
    ("file.delete.delay.ms", &[synonym("log.segment.delete.delay.ms")]),
    ("flush.messages", &[synonym("log.flush.interval.messages")]),
    (
        "flush.ms",
        &[
            synonym("log.flush.interval.ms"),
            synonym("log.flush.scheduler.interval.ms"),
        ],
    ),
    ("index.interval.bytes", &[synonym("log.index.interval.bytes")]),
    ("local.retention.bytes", &[synonym("log.local.retention.bytes")]),
    ("local.retention.ms", &[synonym("log.local.retention.ms")]),
    ("max.compaction.lag.ms", &[synonym("log.cleaner.max.compaction.lag.ms")]),
    (
        "max.decompressed.message.bytes",
        &[synonym("max.decompressed.message.bytes")],
    ),
    ("max.message.bytes", &[synonym("message.max.bytes")]),
    (
        "message.timestamp.after.max.ms",
        &[synonym("log.message.timestamp.after.max.ms")],
    ),
    (
        "message.timestamp.before.max.ms",
        &[synonym("log.message.timestamp.before.max.ms")],
    ),
    ("message.timestamp.type", &[synonym("log.message.timestamp.type")]),
    (
        "min.cleanable.dirty.ratio",
        &[synonym("log.cleaner.min.cleanable.ratio")],
    ),
    ("min.compaction.lag.ms", &[synonym("log.cleaner.min.compaction.lag.ms")]),
    ("min.insync.replicas", &[synonym("min.insync.replicas")]),
    ("preallocate", &[synonym("log.preallocate")]),
    ("remote.copy.lag.bytes", &[synonym("log.remote.copy.lag.bytes")]),
    ("remote.copy.lag.ms", &[synonym("log.remote.copy.lag.ms")]),
    ("retention.bytes", &[synonym("log.retention.bytes")]),
    (
        "retention.ms",
        &[
            synonym("log.retention.ms"),
            synonym_in_minutes("log.retention.minutes"),
            synonym_in_hours("log.retention.hours"),
        ],
    ),
    ("segment.bytes", &[synonym("log.segment.bytes")]),
    ("segment.index.bytes", &[synonym("log.index.size.max.bytes")]),
    (
        "segment.jitter.ms",
        &[synonym("log.roll.jitter.ms"), synonym_in_hours("log.roll.jitter.hours")],
    ),
    (
        "segment.ms",
        &[synonym("log.roll.ms"), synonym_in_hours("log.roll.hours")],
    ),
    (
        "unclean.leader.election.enable",
        &[synonym("unclean.leader.election.enable")],
    ),
    ("write.caching", &[synonym("write.caching")]),
];

/// The broker synonyms of a topic property, finest unit first.
pub fn synonyms_of(topic_name: &str) -> &'static [BrokerSynonym] {
    SYNONYMS
        .iter()
        .find(|(name, _)| *name == topic_name)
        .map_or(&[], |(_, synonyms)| synonyms)
}

/// Distinguishes user topics from internal topics.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TopicKind {
    User,
    /// An internal topic such as `__consumer_offsets`. It does not inherit the broker's `write.caching`.
    Internal,
}

/// `cleanup.policy`. If neither flag is set, all segments are kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CleanupPolicy {
    /// Compacted to the latest record of each key.
    pub compact: bool,
    /// Deleted by time and by size.
    pub delete: bool,
}

/// `compression.type`, with the codec's level.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Compression {
    /// As the producer sent them.
    Producer,
    Uncompressed,
    Gzip {
        /// From 1 to 9, or -1 for the codec's own default.
        level: i32,
    },
    Snappy,
    Lz4 {
        /// From 1 to 17.
        level: i32,
    },
    Zstd {
        /// From -131072 to 22.
        level: i32,
    },
}

/// `message.timestamp.type`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MessageTimestampType {
    /// The timestamp set by the producer.
    CreateTime,
    /// The broker's time at the append.
    LogAppendTime,
}

/// A topic's effective configuration. Fields are named after their properties.
#[derive(Debug, Clone, PartialEq)]
pub struct TopicConfig {
    pub cleanup_policy: CleanupPolicy,
    pub compression: Compression,
    pub delete_retention_ms: i64,
    pub file_delete_delay_ms: i64,
    pub flush_messages: i64,
    pub flush_ms: i64,
    pub index_interval_bytes: i32,
    pub kv_enable: bool,
    /// `kv.invalid=reject`.
    pub kv_invalid: bool,
    /// `kv.isolation=strict`.
    pub kv_isolation: bool,
    pub kv_ttl_ms: i64,
    /// `kv.value=json`.
    pub kv_value: bool,
    /// `kv.value=schema`.
    pub kv_by_schema: bool,
    pub max_compaction_lag_ms: i64,
    pub max_message_bytes: i32,
    pub message_timestamp_after_max_ms: i64,
    pub message_timestamp_before_max_ms: i64,
    pub message_timestamp_type: MessageTimestampType,
    pub min_cleanable_dirty_ratio: f64,
    pub min_compaction_lag_ms: i64,
    pub min_insync_replicas: i32,
    /// -1 is no limit.
    pub retention_bytes: i64,
    /// -1 is no limit.
    pub retention_ms: i64,
    /// Overridden by `internal.segment.bytes`.
    pub segment_bytes: i32,
    pub segment_index_bytes: i32,
    pub segment_ms: i64,
    pub weir_link: Option<String>,
    pub weir_schema_registry: bool,
    pub weir_schema_validation: bool,
    pub write_caching: bool,
}

impl TopicConfig {
    /// Computes the effective configuration of a topic with these overrides.
    pub fn resolve(broker: &Settings, overrides: &Overrides, kind: TopicKind) -> Self {
        let values = Effective {
            broker,
            overrides,
            kind,
        };
        let policies = values.text("cleanup.policy");
        let compression = match values.text("compression.type").as_str() {
            "uncompressed" => Compression::Uncompressed,
            "gzip" => Compression::Gzip {
                level: values.int("compression.gzip.level"),
            },
            "snappy" => Compression::Snappy,
            "lz4" => Compression::Lz4 {
                level: values.int("compression.lz4.level"),
            },
            "zstd" => Compression::Zstd {
                level: values.int("compression.zstd.level"),
            },
            _ => Compression::Producer,
        };
        let message_timestamp_type = match values.text("message.timestamp.type").as_str() {
            "LogAppendTime" => MessageTimestampType::LogAppendTime,
            _ => MessageTimestampType::CreateTime,
        };
        let min_cleanable_dirty_ratio = match values.value("min.cleanable.dirty.ratio") {
            Value::Double(ratio) => ratio,
            _ => 0.5,
        };
        let has_internal_size = values.value("internal.segment.bytes") != Value::Null;
        TopicConfig {
            cleanup_policy: CleanupPolicy {
                compact: policies.split(',').any(|policy| policy == "compact"),
                delete: policies.split(',').any(|policy| policy == "delete"),
            },
            compression,
            delete_retention_ms: values.long("delete.retention.ms"),
            file_delete_delay_ms: values.long("file.delete.delay.ms"),
            flush_messages: values.long("flush.messages"),
            flush_ms: values.long("flush.ms"),
            index_interval_bytes: values.int("index.interval.bytes"),
            kv_enable: values.value("kv.enable") == Value::Bool(true),
            kv_invalid: values.text("kv.invalid") == "reject",
            kv_isolation: values.text("kv.isolation") == "strict",
            kv_ttl_ms: values.long("kv.ttl.ms"),
            kv_value: values.text("kv.value") == "json",
            kv_by_schema: values.text("kv.value") == "schema",
            max_compaction_lag_ms: values.long("max.compaction.lag.ms"),
            max_message_bytes: values.int("max.message.bytes"),
            message_timestamp_after_max_ms: values.long("message.timestamp.after.max.ms"),
            message_timestamp_before_max_ms: values.long("message.timestamp.before.max.ms"),
            message_timestamp_type,
            min_cleanable_dirty_ratio,
            min_compaction_lag_ms: values.long("min.compaction.lag.ms"),
            min_insync_replicas: values.int("min.insync.replicas"),
            retention_bytes: values.long("retention.bytes"),
            retention_ms: values.long("retention.ms"),
            segment_bytes: values.int(if has_internal_size {
                "internal.segment.bytes"
            } else {
                "segment.bytes"
            }),
            segment_index_bytes: values.int("segment.index.bytes"),
            segment_ms: values.long("segment.ms"),
            weir_link: values.value("weir.link").to_text(),
            weir_schema_registry: values.value("weir.schema.registry") == Value::Bool(true),
            weir_schema_validation: values.value("weir.schema.validation") == Value::Bool(true),
            write_caching: values.value("write.caching") == Value::Bool(true),
        }
    }
}

/// Validates overrides before they are stored: names must be known, and values valid, supported, and consistent with
/// each other and the broker's. Failures map to Kafka's INVALID_CONFIG.
pub fn validate(broker: &Settings, overrides: &Overrides) -> Result<(), ConfigError> {
    let origin = Origin::Request("topic");
    for (name, text) in overrides {
        let Some(property) = properties::topic_property(name) else {
            let nearest = properties::nearest_topic_name(name).to_owned();
            return Err(ConfigError::Unknown {
                origin,
                name: name.clone(),
                nearest,
            });
        };
        checked_property(property, name, text, &origin)?;
    }
    check_together(&TopicConfig::resolve(broker, overrides, TopicKind::User), &origin)
}

/// Checks the values of a topic against each other.
pub fn check_together(config: &TopicConfig, origin: &Origin) -> Result<(), ConfigError> {
    let conflict = |problem: &str| {
        let (origin, problem) = (origin.clone(), problem.to_owned());
        Err(ConfigError::Conflict { origin, problem })
    };
    let (least, most) = (config.min_compaction_lag_ms, config.max_compaction_lag_ms);
    if least > most {
        let problem = format!("min.compaction.lag.ms ({least}) must not exceed max.compaction.lag.ms ({most})");
        return conflict(&problem);
    }
    if config.kv_enable && (!config.cleanup_policy.compact || config.cleanup_policy.delete) {
        let problem = "a table (kv.enable=true) must be compacted: also set cleanup.policy=compact";
        return conflict(problem);
    }
    if config.weir_schema_registry
        && (!config.cleanup_policy.compact || config.cleanup_policy.delete || config.kv_enable)
    {
        let problem = "the schema registry topic (weir.schema.registry=true) requires cleanup.policy=compact and cannot be a table";
        return conflict(problem);
    }
    Ok(())
}

/// Looks up the effective value of topic properties.
pub struct Effective<'a> {
    pub broker: &'a Settings,
    pub overrides: &'a Overrides,
    pub kind: TopicKind,
}

impl Effective<'_> {
    /// The topic's override, if it is set and valid.
    pub fn overridden(&self, property: &Property) -> Option<Value> {
        let text = self.overrides.get(property.name)?;
        checked_property(property, property.name, text, &Origin::Request("topic")).ok()
    }

    /// The value inherited from the broker, converted to the topic's unit, or else the default.
    pub fn inherited(&self, property: &Property) -> Value {
        let of_broker = |synonym: &BrokerSynonym| match self.broker.value(synonym.name) {
            Value::Null => None,
            // Negative hours or minutes mean no limit, like -1 ms.
            Value::Int(value) if synonym.unit != 1 && value < 0 => Some(Value::Int(-1)),
            Value::Int(value) => Some(Value::Int(value.saturating_mul(synonym.unit))),
            value => Some(value),
        };
        self.synonyms(property.name)
            .iter()
            .find_map(of_broker)
            .unwrap_or_else(|| property.default_value())
    }

    /// The broker synonyms that apply to this kind of topic.
    pub fn synonyms(&self, topic_name: &str) -> &'static [BrokerSynonym] {
        match self.kind {
            TopicKind::Internal if topic_name == "write.caching" => &[],
            TopicKind::User | TopicKind::Internal => synonyms_of(topic_name),
        }
    }

    pub(super) fn value(&self, name: &str) -> Value {
        let property = properties::topic_property(name).expect("the topic property is in definitions.tsv");
        self.overridden(property).unwrap_or_else(|| self.inherited(property))
    }

    pub(super) fn long(&self, name: &str) -> i64 {
        match self.value(name) {
            Value::Int(value) => value,
            value => unreachable!("{name} is not an integer with a default: {value:?}"),
        }
    }

    fn int(&self, name: &str) -> i32 {
        i32::try_from(self.long(name)).expect("the property was validated as an INT")
    }

    fn text(&self, name: &str) -> String {
        self.value(name).to_string()
    }
}
