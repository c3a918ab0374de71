//! PushTelemetry, version 0 (KIP-714): receives a client's metrics, which Weir exports with its own.
//!
//! Pushes are decompressed and decoded one at a time, on the blocking pool. Deviation: invalid OTLP gets
//! INVALID_RECORD, whereas Kafka leaves validation to its plugin.

use std::sync::Arc;

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::{PushTelemetryRequest, PushTelemetryResponse};
use weir_metrics::Limit;
use weir_network::connection::{Outcome, Request};

use super::get_telemetry_subscriptions::identity;
use super::{Context, reply};
use crate::telemetry::Push;

pub(super) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let body: PushTelemetryRequest = or_close!(request.decode());
    let client = identity(&request);
    let now_ms = context.node.clock().monotonic_ms();
    let max_bytes = context.config.load().network.telemetry_max_bytes;
    let push = push_from_request(&body, max_bytes);
    let checked = context
        .telemetry
        .check_push(&push, &client, &request.connection, now_ms);
    if checked == Err(ResponseError::TelemetryTooLarge) {
        context.limits.reached(Limit::TelemetryMaxBytes);
    }
    if checked.is_err() || body.metrics.is_empty() {
        return respond(&request, checked);
    }
    let context = context.clone();
    Outcome::later(async move {
        let Ok(_one_at_a_time) = context.telemetry_permits.acquire().await else {
            return Outcome::Close("the broker is shutting down".into());
        };
        let telemetry = context.telemetry.clone();
        let work = tokio::task::spawn_blocking(move || {
            let push = push_from_request(&body, max_bytes);
            telemetry.take(&push, &client, now_ms)
        });
        match work.await {
            Ok(result) => respond(&request, result.map_err(|_| ResponseError::InvalidRecord)),
            Err(error) => Outcome::Close(error.to_string().into()),
        }
    })
}

fn push_from_request(body: &PushTelemetryRequest, max_bytes: usize) -> Push<'_> {
    Push {
        instance_id: body.client_instance_id,
        subscription_id: body.subscription_id,
        terminating: body.terminating,
        compression_type: body.compression_type,
        metrics: &body.metrics,
        max_bytes,
    }
}

fn respond(request: &Request, result: Result<(), ResponseError>) -> Outcome {
    let error_code = result.err().map_or(0, |error| error.code());
    let response = PushTelemetryResponse::default().with_error_code(error_code);
    reply(request, &response, error_code != 0)
}
