//! UpdateFeatures (api key 57), versions 0 to 2 (Kafka: `FeatureControlManager`).
//!
//! A request's updates are applied atomically.

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::update_features_response::UpdatableFeatureResult;
use kafka_protocol::messages::{UpdateFeaturesRequest, UpdateFeaturesResponse};
use kafka_protocol::protocol::StrBytes;

use super::Decision;
use node::metadata::features::{METADATA_VERSION, SUPPORTED};
use node::metadata::image::Image;
use node::metadata::record::{FeatureLevelRecord, Record};

/// The `upgrade_type` codes, from version 1.
const UPGRADE: i8 = 1;
const SAFE_DOWNGRADE: i8 = 2;
const UNSAFE_DOWNGRADE: i8 = 3;

/// The first version without per-feature results.
const FIRST_VERSION_WITHOUT_RESULTS: i16 = 2;

/// The lowest `metadata.version` that Kafka does not downgrade from.
const FIRST_IRREVERSIBLE_METADATA_VERSION: i16 = 32;

/// Decides an UpdateFeatures request of this version.
pub fn update_features(
    image: &Image,
    request: &UpdateFeaturesRequest,
    version: i16,
) -> Decision<UpdateFeaturesResponse> {
    let mut records = Vec::new();
    for update in &request.feature_updates {
        match update_feature(image, update, version) {
            Ok(record) => records.extend(record),
            Err(problem) => return refuse_features(&update.feature, &problem),
        }
    }
    let results = request.feature_updates.iter().map(|update| {
        UpdatableFeatureResult::default()
            .with_feature(update.feature.clone())
            // Kafka sends "NONE" instead of null on success.
            .with_error_message(Some(StrBytes::from_static_str("NONE")))
    });
    let mut response = UpdateFeaturesResponse::default().with_error_message(None);
    if version < FIRST_VERSION_WITHOUT_RESULTS {
        response.results = results.collect();
    }
    if request.validate_only {
        records.clear();
    }
    Decision { records, response }
}

/// Fails the whole request because of one feature.
fn refuse_features(feature: &str, problem: &str) -> Decision<UpdateFeaturesResponse> {
    let message = format!("The update failed for all features, because of {feature}: {problem}");
    let response = UpdateFeaturesResponse::default()
        .with_error_code(ResponseError::InvalidUpdateVersion.code())
        .with_error_message(Some(StrBytes::from_string(message)));
    Decision::without_records(response)
}

/// Returns the record that sets a feature's level, or `None` if the level is unchanged.
fn update_feature(image: &Image, update: &FeatureUpdateKey, version: i16) -> Result<Option<Record>, String> {
    let kind = match version {
        0 if update.allow_downgrade => SAFE_DOWNGRADE,
        0 => UPGRADE,
        _ => update.upgrade_type,
    };
    if !(UPGRADE..=UNSAFE_DOWNGRADE).contains(&kind) {
        return Err(format!("unknown upgrade type {kind}"));
    }
    let (name, level) = (update.feature.as_str(), update.max_version_level);
    let Some(feature) = SUPPORTED.iter().find(|feature| feature.name == name) else {
        return Err("this release does not support this feature".to_owned());
    };
    if !(feature.min..=feature.max).contains(&level) {
        return Err(format!(
            "level {level} is out of range: this release only supports versions {} to {}",
            feature.min, feature.max
        ));
    }
    let current = image.feature_level(name);
    if level < current && name == METADATA_VERSION && current >= FIRST_IRREVERSIBLE_METADATA_VERSION {
        return Err(format!("it cannot be downgraded from level {current}"));
    }
    if level < current && kind == UPGRADE {
        return Err(format!(
            "level {level} is below the current level {current}: request a downgrade"
        ));
    }
    if level > current && kind != UPGRADE {
        return Err(format!(
            "level {level} is above the current level {current}: request an upgrade"
        ));
    }
    Ok((level != current).then(|| {
        Record::FeatureLevel(FeatureLevelRecord {
            name: name.to_owned(),
            feature_level: level,
        })
    }))
}
