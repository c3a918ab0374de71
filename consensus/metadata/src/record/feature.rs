//! `FeatureLevelRecord` (api key 12, version 0).

use super::wire::impl_v0_body;

/// The level of a feature (such as `metadata.version`) that the whole cluster has agreed on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FeatureLevelRecord {
    pub name: String,
    /// 0 disables the feature.
    pub feature_level: i16,
}

impl_v0_body!(FeatureLevelRecord, api_key = 12: name, feature_level);
