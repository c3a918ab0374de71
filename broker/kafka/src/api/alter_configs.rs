//! AlterConfigs, versions 0 to 2: what a resource is given is all that it has from then on. KIP-339's
//! IncrementalAlterConfigs took its place; old tools still send it.
//!
//! Deviation: Kafka does not answer a request that names a resource twice; here each of the two is refused.

use std::sync::Arc;

use kafka_protocol::messages::AlterConfigsRequest;
use kafka_protocol::messages::alter_configs_response::AlterConfigsResourceResponse;
use weir_network::connection::{Outcome, Request};

use super::guard::words;
use super::metadata_change::{DEFAULT_TIMEOUT, propose};
use super::response_budget::check_names;
use super::{Context, answer};
use crate::controller::decide::alter_configs;

pub(super) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let mut body: AlterConfigsRequest = or_close!(request.decode());
    let count = body.resources.iter().map(|resource| 1 + resource.configs.len()).sum();
    or_close!(check_names(&context.limits, count));
    let refused = context
        .authorizer(&request)
        .take_refused(&mut body.resources, |authorizer, resource| {
            let settings = resource
                .configs
                .iter()
                .map(|it| (it.name.as_str(), it.value.as_deref()));
            authorizer.reconfigured((resource.resource_type, &resource.resource_name), settings)
        });
    let change = propose(context, &request, |decide| alter_configs(decide, &body));
    let context = context.clone();
    Outcome::later(async move {
        let (mut response, result) = change.settled(&context.node, DEFAULT_TIMEOUT).await;
        if let Err(error) = result {
            let changed = response.responses.iter_mut();
            for resource in changed.filter(|resource| resource.error_code == 0) {
                resource.error_code = error.code();
                resource.error_message = error.text();
            }
        }
        response.responses.extend(refused.into_iter().map(|(resource, error)| {
            AlterConfigsResourceResponse::default()
                .with_error_code(error.code())
                .with_error_message(Some(words(error)))
                .with_resource_type(resource.resource_type)
                .with_resource_name(resource.resource_name)
        }));
        for resource in &response.responses {
            context.limits.named_in(resource.error_message.as_deref());
        }
        let failed = response.responses.iter().any(|resource| resource.error_code != 0);
        answer(&request, &response, failed)
    })
}

#[cfg(test)]
mod tests;
