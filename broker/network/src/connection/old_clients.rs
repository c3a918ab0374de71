//! Logs and counts clients that need API versions which Kafka 4 removed (KIP-896).
//!
//! Some send the removed version. Others see in the ApiVersions response that it is missing and fail without sending
//! it, so they can only be recognized by their other requests. Requests before authentication are not reported.

use std::time::Instant;

use bytes::Bytes;
use kafka_protocol::messages::ApiKey;
use weir_metrics::OldClients;
use weir_wire::{HeaderError, Reader, RequestHeader};

use super::ConnectionInfo;

/// Reports the client if its header was rejected for a removed version. `rest` follows the correlation id.
pub(super) fn check_rejected(clients: &OldClients, info: &ConnectionInfo, error: &HeaderError, rest: Bytes) {
    let HeaderError::UnsupportedVersion { api, version, min, .. } = *error else {
        return;
    };
    if !(0..min).contains(&version) {
        return;
    }
    let client_id = Reader::new(&rest, false).nullable_string().ok().flatten();
    let client_id = client_id.unwrap_or_default();
    if let Some(client_id) = clients.rejected.record(client_id, api, version, Instant::now()) {
        tracing::warn!(
            client_id, api, version, min_version = min, peer = %info.peer,
            "old client rejected: upgrade it, or set its protocol version to Kafka 2.1 or later"
        );
    }
}

/// Reports the client if this supported request is typical of one that fails without sending a removed version.
pub(super) fn check_served(clients: &OldClients, info: &ConnectionInfo, header: &RequestHeader) {
    // Current clients such as aiokafka and kafka-go send even lower versions of both APIs.
    let (releases, limitation) = match header.api_version {
        2 if header.api.is(ApiKey::Metadata) => ("0.10", "cannot produce or consume"),
        1 if header.api.is(ApiKey::ApiVersions) => ("0.11 and 1.x", "cannot use some admin APIs"),
        _ => return,
    };
    // Only clients of Kafka 2.4 and later name their software.
    if info.software.get().is_some() {
        return;
    }
    let (api, version) = (header.api.name, header.api_version);
    let client_id = header.client_id.as_deref().unwrap_or_default();
    if let Some(client_id) = clients.served.record(client_id, api, version, Instant::now()) {
        tracing::info!(
            client_id, api, version, peer = %info.peer,
            "old client suspected: this version is typical of Java clients {releases}, which {limitation}"
        );
    }
}
