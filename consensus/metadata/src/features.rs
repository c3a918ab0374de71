//! The cluster-wide feature levels (KIP-584) that this release supports.
//!
//! A feature enables protocols in clients and brokers, so only fully implemented features are listed.
//! `metadata.version` selects the schemas of metadata records.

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
/// A cluster at this level of [`METADATA_VERSION`] (4.4-IV2) has had all features enabled.
pub const FINALIZED_METADATA_VERSION: i16 = 33;
/// From level 1 on there are share groups (KIP-932). Level 2 announces dead-letter topics (KIP-1191), which work at level 1 too.
pub const SHARE_VERSION: &str = "share.version";
/// From level 1 on groups may use the streams protocol (KIP-1071).
pub const STREAMS_VERSION: &str = "streams.version";
/// At level 2, brokers add partitions to transactions implicitly, and each transaction has its own epoch (KIP-890).
pub const TRANSACTION_VERSION: &str = "transaction.version";

/// Advertised to Weir's tools, so that they can tell Weir from Kafka. It enables nothing, and a stored level is ignored.
pub const WEIR: Feature = Feature::new("weir.version", 3..=3);

/// The Kafka features that this release supports, ordered by name. Levels 30 to 33 are Kafka's 4.3-IV0 to 4.4-IV2.
pub const SUPPORTED: [Feature; 5] = [
    Feature::new(GROUP_VERSION, 0..=1),
    Feature::new(METADATA_VERSION, 30..=33),
    Feature::new(SHARE_VERSION, 0..=2),
    Feature::new(STREAMS_VERSION, 0..=1),
    Feature::new(TRANSACTION_VERSION, 0..=2),
];
