//! The cluster-wide feature levels (KIP-584) that this release supports.
//!
//! A feature enables protocols in clients and brokers, so only fully implemented features are listed.
//! `metadata.version` selects the schemas of metadata records. [`WEIR`] is specific to Weir and determines which
//! releases may join.

use super::image::Image;
use super::record::{FeatureLevelRecord, Record};

/// A feature and its supported levels.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Feature {
    pub name: &'static str,
    pub min: i16,
    /// Highest level, at which a new cluster begins.
    pub max: i16,
}

impl Feature {
    const fn new(name: &'static str, levels: std::ops::RangeInclusive<i16>) -> Self {
        let (min, max) = (*levels.start(), *levels.end());
        Feature { name, min, max }
    }

    /// The record that sets the feature to its highest level.
    pub fn at_max(&self) -> Record {
        Record::FeatureLevel(FeatureLevelRecord {
            name: self.name.to_owned(),
            feature_level: self.max,
        })
    }
}

/// From level 1 on groups may use the consumer protocol (KIP-848).
pub const GROUP_VERSION: &str = "group.version";
/// The schemas of the metadata's records, by Kafka's numbers. Weir writes the same records at all its levels.
pub const METADATA_VERSION: &str = "metadata.version";
/// From this level of [`METADATA_VERSION`] on (4.4-IV2) UnregisterController is served.
pub const CONTROLLER_UNREGISTRATION: i16 = 33;
/// From level 1 on there are share groups (KIP-932). Level 2 announces dead-letter topics (KIP-1191), which work at level 1 too.
pub const SHARE_VERSION: &str = "share.version";
/// From level 1 on groups may use the streams protocol (KIP-1071).
pub const STREAMS_VERSION: &str = "streams.version";
/// At level 2, brokers add partitions to transactions implicitly, and each transaction has its own epoch (KIP-890).
pub const TRANSACTION_VERSION: &str = "transaction.version";

/// From level 1 on, the metadata may hold users, delegation tokens, ACLs and quotas. A release that does not support
/// the level can neither open the data nor join the cluster, so the level is never lowered.
pub const WEIR_VERSION: &str = "weir.version";

/// Weir's own feature. A new cluster starts at the highest level that its nodes support. A standalone node raises the
/// level only with the first record that needs it, and can be downgraded until then.
pub const WEIR: Feature = Feature::new(WEIR_VERSION, 0..=3);

/// The error message if [`supports_security`] is false.
pub const NOT_UPGRADED: &str = "users, tokens, ACLs and quotas cannot be stored while the cluster may have nodes of an earlier \
                                release: upgrade all nodes, then run `weir cluster upgrade`";

/// Whether every node understands the records for users, tokens, ACLs and quotas.
pub fn supports_security(image: &Image) -> bool {
    supports_level(image, 1)
}

fn is_standalone(image: &Image) -> bool {
    image.brokers().all(|broker| broker.directory.is_none())
}

/// The record that sets `weir.version` to 1, which keeps out releases without that feature.
pub fn finalize() -> Record {
    weir_version(1)
}

/// The record that sets `weir.version` to `level`.
pub fn weir_version(level: i16) -> Record {
    Feature::new(WEIR_VERSION, 0..=level).at_max()
}

/// Whether every node understands this level of `weir.version`. A standalone broker raises its level on first use.
pub fn supports_level(image: &Image, level: i16) -> bool {
    image.feature_level(WEIR_VERSION) >= level || is_standalone(image)
}

/// The level of `weir.version` that a topic setting needs, if that is 2 or more.
pub fn level_of_setting(name: &str, value: &str) -> Option<i16> {
    match name {
        // Earlier releases would see only the local part of the topic.
        "remote.storage.enable" => value.trim().eq_ignore_ascii_case("true").then_some(2),
        // Releases without views would let clients write to one, and those of level 2 run only version 1.
        "weir.view" => {
            let definition: serde_json::Value = serde_json::from_str(value).unwrap_or_default();
            Some(if definition["version"].as_u64() > Some(1) { 3 } else { 2 })
        }
        // Earlier releases would compare values without their types, and reject every change to the topic's settings.
        "kv.columns" | "weir.view.columns" => Some(3),
        _ => None,
    }
}

/// The error message if [`has_level_2`] is false.
pub const NEEDS_LEVEL_2: &str = "this requires weir.version 2: upgrade all nodes, then run `weir cluster upgrade`";

/// Whether every node understands what level 2 of `weir.version` adds, such as the [controller state](Image::state).
pub fn has_level_2(image: &Image) -> bool {
    image.feature_level(WEIR_VERSION) >= 2
}

/// Whether every node knows the feature levels and settings that Kafka 4.4 added.
pub fn supports_kafka_4_4(image: &Image) -> bool {
    supports_level(image, 2)
}

/// Whether Kafka 4.4 added this level of a feature.
pub fn is_level_of_kafka_4_4(name: &str, level: i16) -> bool {
    matches!((name, level), (METADATA_VERSION, 31..) | (SHARE_VERSION, 2..))
}

/// The dynamic settings of brokers, topics and groups that Kafka 4.4 added. A node of an earlier release would not enforce them.
pub const SETTINGS_OF_KAFKA_4_4: [&str; 19] = [
    "consumer.assignor.offload.enable",
    "errors.deadletterqueue.auto.create.topics.enable",
    "errors.deadletterqueue.group.enable",
    "errors.deadletterqueue.topic.name.prefix",
    "group.consumer.assignor.offload.enable",
    "group.share.assignor.offload.enable",
    "group.streams.assignor.offload.enable",
    "log.remote.copy.lag.bytes",
    "log.remote.copy.lag.ms",
    "max.decompressed.message.bytes",
    "remote.copy.lag.bytes",
    "remote.copy.lag.ms",
    "share.assignor.offload.enable",
    "streams.acceptable.recovery.lag",
    "streams.assignor.name",
    "streams.assignor.offload.enable",
    "streams.num.warmup.replicas",
    "streams.rack.aware.assignment.tags",
    "streams.task.offset.interval.ms",
];

/// The Kafka features that this release supports, ordered by name. Levels 30 to 33 are Kafka's 4.3-IV0 to 4.4-IV2.
pub const SUPPORTED: [Feature; 5] = [
    Feature::new(GROUP_VERSION, 0..=1),
    Feature::new(METADATA_VERSION, 30..=33),
    Feature::new(SHARE_VERSION, 0..=2),
    Feature::new(STREAMS_VERSION, 0..=1),
    Feature::new(TRANSACTION_VERSION, 0..=2),
];
