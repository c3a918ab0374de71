//! ApiVersions, versions 0 to 5.
//!
//! A version that we lack is answered in version 0 with error 35 and only ApiVersions itself listed (KIP-511), so that
//! the client can ask again. An empty or malformed name or version of the client software: 42. A client that intends to
//! reach another cluster or node gets REBOOTSTRAP_REQUIRED (KIP-1242). Features are those of
//! [`SUPPORTED`]; Weir's own is told in a cluster, to Weir's tools.
//!
//! The APIs for clients' metrics are told as long as there is a subscription. They are served always: a client asks for the
//! versions when it connects, and what it learned then counts as long as it stays connected. The APIs that change a cluster's
//! nodes are advertised only in a cluster. The [controller listener](controller_listener) advertises its own subset.

use std::sync::Arc;

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::api_versions_response::{ApiVersion, FinalizedFeatureKey, SupportedFeatureKey};
use kafka_protocol::messages::{ApiKey, ApiVersionsResponse};
use kafka_protocol::protocol::StrBytes;
use node::metadata::features::{Feature, SUPPORTED, WEIR, WEIR_VERSION};
use node::metadata::image::Image;
use weir_network::connection::{ClientSoftware, Outcome, Request};
use weir_wire::codec_gaps::api_versions::{self, IntendedBroker};
use weir_wire::{ApiSpec, Response};

use super::{Context, controller_listener, served};

pub(super) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let header = &request.header;
    let mut response = ApiVersionsResponse::default();
    if !header.api.serves(header.api_version) {
        response.error_code = ResponseError::UnsupportedVersion.code();
        response.api_keys = vec![entry(header.api)];
        return Response::encode_as(header, &response, 0)
            .map(|response| response.failed(true))
            .into();
    }
    let (body, intended) = or_close!(api_versions::decode(&request.body, header.api_version));
    if header.api_version >= 3 {
        let (name, version) = (&*body.client_software_name, &*body.client_software_version);
        let checked = match is_software_name(name) && is_software_name(version) {
            true => check_intended(context, &intended),
            false => Err(ResponseError::InvalidRequest),
        };
        if let Err(error) = checked {
            let response = api_versions::encode(header, &response.with_error_code(error.code()));
            return response.map(|response| response.failed(true)).into();
        }
        // A client that says it again does not change it.
        let software = ClientSoftware {
            name: name.to_owned(),
            version: version.to_owned(),
        };
        _ = request.connection.software.set(software);
    }
    let asks_for_metrics = context.telemetry.has_subscriptions();
    let has_company = context.cluster.is_some();
    let is_controller = controller_listener::is_origin(context, &request);
    let told = served()
        .filter(|spec| !is_controller || controller_listener::serves(spec))
        .filter(|spec| asks_for_metrics || !is_for_metrics(spec))
        .filter(|spec| has_company || !FOR_CLUSTERS.iter().any(|key| spec.is(*key)));
    response.api_keys = told.map(entry).collect();
    if header.api_version >= FEATURES_VERSION {
        let own = (has_company && *body.client_software_name == *"weir").then_some(&WEIR);
        add_features(&context.node.image(), header.api_version, own, &mut response);
    }
    api_versions::encode(header, &response).into()
}

fn check_intended(context: &Context, intended: &IntendedBroker) -> Result<(), ResponseError> {
    match (&intended.cluster_id, intended.node_id) {
        (None, None) => Ok(()),
        (Some(cluster_id), Some(node_id)) => {
            let is_own =
                node_id == context.config.load().node_id && cluster_id.as_str() == context.node.image().cluster_id();
            is_own.then_some(()).ok_or(ResponseError::RebootstrapRequired)
        }
        _ => Err(ResponseError::InvalidRequest),
    }
}

/// The APIs that a standalone broker does not advertise.
const FOR_CLUSTERS: [ApiKey; 3] = [ApiKey::UnregisterBroker, ApiKey::AddRaftVoter, ApiKey::RemoveRaftVoter];

/// What clients use only to push their metrics. Kafka, too, names it only where somebody takes them.
fn is_for_metrics(spec: &ApiSpec) -> bool {
    spec.is(ApiKey::GetTelemetrySubscriptions) || spec.is(ApiKey::PushTelemetry)
}

/// From this version on features are told.
const FEATURES_VERSION: i16 = 3;
/// Clients that ask in an earlier version fail on a feature whose lowest level is 0 (KAFKA-17011).
const LEVEL_ZERO_VERSION: i16 = 4;

fn add_features(image: &Image, version: i16, own: Option<&Feature>, response: &mut ApiVersionsResponse) {
    let is_understood = |feature: &&Feature| feature.min > 0 || version >= LEVEL_ZERO_VERSION;
    for feature in SUPPORTED.iter().chain(own).filter(is_understood) {
        let mut key = SupportedFeatureKey::default();
        key.name = StrBytes::from_static_str(feature.name);
        (key.min_version, key.max_version) = (feature.min, feature.max);
        response.supported_features.push(key);
    }
    for (name, level) in image
        .features()
        .filter(|(name, _)| own.is_some() || *name != WEIR_VERSION)
    {
        let mut key = FinalizedFeatureKey::default();
        key.name = StrBytes::from_string(name.to_owned());
        (key.min_version_level, key.max_version_level) = (level, level);
        response.finalized_features.push(key);
    }
    response.finalized_features_epoch = image.offset();
}

fn entry(spec: &ApiSpec) -> ApiVersion {
    let mut entry = ApiVersion::default();
    entry.api_key = spec.key;
    entry.min_version = spec.advertised_min;
    entry.max_version = spec.max;
    entry
}

/// Letters, digits, and within, not at the ends, hyphens and dots.
fn is_software_name(name: &str) -> bool {
    let is_alphanumeric = |c: char| c.is_ascii_alphanumeric();
    let is_inner = |c: char| is_alphanumeric(c) || c == '-' || c == '.';
    name.starts_with(is_alphanumeric) && name.ends_with(is_alphanumeric) && name.chars().all(is_inner)
}

#[cfg(test)]
mod tests;
