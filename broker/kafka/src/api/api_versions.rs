//! ApiVersions, versions 0 to 5.
//!
//! An unsupported version gets a version 0 response with UNSUPPORTED_VERSION that lists only ApiVersions (KIP-511), so
//! that the client can retry. An empty or malformed client software name or version gets INVALID_REQUEST. A client that
//! intends to reach another cluster or node gets REBOOTSTRAP_REQUIRED (KIP-1242). The features are those of
//! [`SUPPORTED`]; [`WEIR`] is reported only to Weir's tools.
//!
//! The client metrics APIs are advertised only while a subscription exists. They are always served, because a client
//! caches the versions for the life of its connection. The APIs that change cluster membership are advertised only in a
//! cluster. The [controller listener](controller_listener) advertises its own subset.

use std::sync::Arc;

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::api_versions_response::{ApiVersion, FinalizedFeatureKey, SupportedFeatureKey};
use kafka_protocol::messages::{ApiKey, ApiVersionsRequest, ApiVersionsResponse};
use kafka_protocol::protocol::StrBytes;
use node::metadata::features::{Feature, SUPPORTED, WEIR};
use node::metadata::image::Image;
use weir_network::connection::{ClientSoftware, Outcome, Request};
use weir_wire::{ApiSpec, Response};

use super::{Context, controller_listener, reply, served_apis};

pub(super) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let header = &request.header;
    let mut response = ApiVersionsResponse::default();
    if !header.api.serves(header.api_version) {
        response.error_code = ResponseError::UnsupportedVersion.code();
        response.api_keys = vec![version_entry(header.api)];
        return Response::encode_as(header, &response, 0)
            .map(|response| response.failed(true))
            .into();
    }
    let body: ApiVersionsRequest = or_close!(request.decode());
    if header.api_version >= 3 {
        let (name, version) = (&*body.client_software_name, &*body.client_software_version);
        let checked = match is_valid_software_name(name) && is_valid_software_name(version) {
            true => check_intended_broker(context, &body),
            false => Err(ResponseError::InvalidRequest),
        };
        if let Err(error) = checked {
            return reply(&request, &response.with_error_code(error.code()), true);
        }
        // Only the connection's first request sets the client software.
        let software = ClientSoftware {
            name: name.to_owned(),
            version: version.to_owned(),
        };
        _ = request.connection.software.set(software);
    }
    let wants_metrics = context.telemetry.has_subscriptions();
    let is_clustered = context.cluster.is_some();
    let is_controller = controller_listener::is_origin_of(context, &request);
    let advertised = served_apis()
        .filter(|spec| !is_controller || controller_listener::serves_api(spec))
        .filter(|spec| wants_metrics || !is_telemetry_api(spec))
        .filter(|spec| is_clustered || !CLUSTER_ONLY_APIS.iter().any(|key| spec.is(*key)));
    response.api_keys = advertised.map(version_entry).collect();
    if header.api_version >= FIRST_VERSION_WITH_FEATURES {
        let weir_feature = (*body.client_software_name == *"weir").then_some(&WEIR);
        add_features(&context.node.image(), header.api_version, weir_feature, &mut response);
    }
    reply(&request, &response, false)
}

fn check_intended_broker(context: &Context, request: &ApiVersionsRequest) -> Result<(), ResponseError> {
    match (&request.cluster_id, Some(request.node_id).filter(|id| *id != -1)) {
        (None, None) => Ok(()),
        (Some(cluster_id), Some(node_id)) => {
            let matches =
                node_id == context.config.load().node_id && cluster_id.as_str() == context.node.image().cluster_id();
            matches.then_some(()).ok_or(ResponseError::RebootstrapRequired)
        }
        _ => Err(ResponseError::InvalidRequest),
    }
}

/// The APIs that a standalone broker does not advertise.
const CLUSTER_ONLY_APIS: [ApiKey; 3] = [ApiKey::UnregisterBroker, ApiKey::AddRaftVoter, ApiKey::RemoveRaftVoter];

/// Like Kafka, Weir advertises these APIs only if client metrics are collected.
fn is_telemetry_api(spec: &ApiSpec) -> bool {
    spec.is(ApiKey::GetTelemetrySubscriptions) || spec.is(ApiKey::PushTelemetry)
}

/// The first version whose response includes features.
const FIRST_VERSION_WITH_FEATURES: i16 = 3;
/// Clients that use an earlier version fail on a feature whose minimum level is 0 (KAFKA-17011).
const FIRST_VERSION_WITH_FEATURE_LEVEL_ZERO: i16 = 4;

fn add_features(image: &Image, version: i16, extra: Option<&Feature>, response: &mut ApiVersionsResponse) {
    let is_understood = |feature: &&Feature| feature.min > 0 || version >= FIRST_VERSION_WITH_FEATURE_LEVEL_ZERO;
    for feature in SUPPORTED.iter().chain(extra).filter(is_understood) {
        let mut key = SupportedFeatureKey::default();
        key.name = StrBytes::from_static_str(feature.name);
        (key.min_version, key.max_version) = (feature.min, feature.max);
        response.supported_features.push(key);
    }
    for (name, level) in image.features().filter(|(name, _)| *name != WEIR.name) {
        let mut key = FinalizedFeatureKey::default();
        key.name = StrBytes::from_string(name.to_owned());
        (key.min_version_level, key.max_version_level) = (level, level);
        response.finalized_features.push(key);
    }
    response.finalized_features_epoch = image.offset();
}

fn version_entry(spec: &ApiSpec) -> ApiVersion {
    ApiVersion::default()
        .with_api_key(spec.key)
        .with_min_version(spec.advertised_min)
        .with_max_version(spec.max)
}

/// Allows letters and digits, plus hyphens and dots except at either end.
fn is_valid_software_name(name: &str) -> bool {
    let is_alphanumeric = |c: char| c.is_ascii_alphanumeric();
    let is_inner = |c: char| is_alphanumeric(c) || c == '-' || c == '.';
    name.starts_with(is_alphanumeric) && name.ends_with(is_alphanumeric) && name.chars().all(is_inner)
}

#[cfg(test)]
mod tests;
