//! UpdateFeatures, versions 0 to 2 (KIP-584). Like Kafka, Weir ignores the request's timeout.

use std::sync::Arc;

use kafka_protocol::messages::UpdateFeaturesRequest;
use weir_network::connection::{Outcome, Request};

use super::metadata_change::{DEFAULT_TIMEOUT, propose};
use super::response_budget::check_count;
use super::{Context, reply};
use crate::controller::decide::update_features;
use crate::error_fields::ErrorFields;

pub(super) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let body: UpdateFeaturesRequest = or_close!(request.decode());
    or_close!(check_count(&context.limits, body.feature_updates.len()));
    let version = request.header.api_version;
    let change = propose(context, &request, |decide| {
        update_features(decide.image, &body, version)
    });
    let context = context.clone();
    Outcome::later(async move {
        let (mut response, result) = change.await_applied(&context.node, DEFAULT_TIMEOUT).await;
        if let Err(error) = result {
            response = response.with_error(&error).with_results(Vec::new());
        }
        let failed = response.error_code != 0;
        reply(&request, &response, failed)
    })
}
