//! AlterConfigs, versions 0 to 2: replaces all overrides of a resource. IncrementalAlterConfigs (KIP-339) supersedes
//! it, but old tools still send it.
//!
//! Deviation: Kafka does not respond to a request that names a resource twice. Weir rejects both entries.

use std::sync::Arc;

use kafka_protocol::messages::AlterConfigsRequest;
use kafka_protocol::messages::alter_configs_response::AlterConfigsResourceResponse;
use weir_network::connection::{Outcome, Request};

use super::guard::denial_message;
use super::metadata_change::{DEFAULT_TIMEOUT, propose};
use super::response_budget::check_count;
use super::{Context, reply};
use crate::controller::decide::alter_configs;
use crate::error_fields::fail_remaining;

pub(super) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let mut body: AlterConfigsRequest = or_close!(request.decode());
    let count = body.resources.iter().map(|resource| 1 + resource.configs.len()).sum();
    or_close!(check_count(&context.limits, count));
    let denied = context
        .authorizer(&request)
        .take_denied(&mut body.resources, |authorizer, resource| {
            let settings = resource
                .configs
                .iter()
                .map(|it| (it.name.as_str(), it.value.as_deref()));
            authorizer.check_config_change((resource.resource_type, &resource.resource_name), settings)
        });
    let change = propose(context, &request, |decide| alter_configs(decide, &body));
    let context = context.clone();
    Outcome::later(async move {
        let (mut response, result) = change.await_applied(&context.node, DEFAULT_TIMEOUT).await;
        fail_remaining(&mut response.responses, result);
        response.responses.extend(denied.into_iter().map(|(resource, error)| {
            AlterConfigsResourceResponse::default()
                .with_error_code(error.code())
                .with_error_message(Some(denial_message(error)))
                .with_resource_type(resource.resource_type)
                .with_resource_name(resource.resource_name)
        }));
        for resource in &response.responses {
            context.limits.named_in(resource.error_message.as_deref());
        }
        let failed = response.responses.iter().any(|resource| resource.error_code != 0);
        reply(&request, &response, failed)
    })
}

#[cfg(test)]
mod tests;
