//! GetTelemetrySubscriptions, version 0 (KIP-714): which metrics a client is to push, and how often.
//!
//! Kafka advertises this API if a plugin receives the metrics. Weir exports them with its own metrics, and advertises
//! the API while a subscription exists.

use std::sync::Arc;

use kafka_protocol::messages::{GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse};
use kafka_protocol::protocol::StrBytes;
use storage::compression::Codec;
use uuid::Uuid;
use weir_network::connection::{Outcome, Request};

use super::{Context, reply};
use crate::telemetry::ClientIdentity;

/// The accepted compression types, in Kafka's order of preference.
const ACCEPTED_CODECS: [Codec; 4] = [Codec::Zstd, Codec::Lz4, Codec::Gzip, Codec::Snappy];

pub(super) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let body: GetTelemetrySubscriptionsRequest = or_close!(request.decode());
    let client = identity(&request);
    let now_ms = context.node.clock().monotonic_ms();
    let telemetry = &context.telemetry;
    let subscription = telemetry.subscription(
        body.client_instance_id,
        &client,
        &request.connection,
        Uuid::new_v4,
        now_ms,
    );
    let max_bytes = context.config.load().network.telemetry_max_bytes;
    let response = match subscription {
        Ok(subscription) => GetTelemetrySubscriptionsResponse::default()
            .with_client_instance_id(subscription.instance_id)
            .with_subscription_id(subscription.subscription_id)
            .with_accepted_compression_types(ACCEPTED_CODECS.iter().map(|codec| codec.id() as i8).collect())
            .with_push_interval_ms(subscription.interval_ms)
            .with_telemetry_max_bytes(i32::try_from(max_bytes).unwrap_or(i32::MAX))
            .with_delta_temporality(true)
            .with_requested_metrics(subscription.metrics.into_iter().map(StrBytes::from_string).collect()),
        Err(error) => GetTelemetrySubscriptionsResponse::default().with_error_code(error.code()),
    };
    reply(&request, &response, response.error_code != 0)
}

/// The client's self-reported id and software, and its address.
pub(super) fn identity(request: &Request) -> ClientIdentity {
    let software = request.connection.software.get();
    ClientIdentity {
        client_id: request.header.client_id.as_deref().unwrap_or_default().to_owned(),
        software: software.map(|software| (software.name.clone(), software.version.clone())),
        source: request.connection.peer,
    }
}

#[cfg(test)]
mod tests;
