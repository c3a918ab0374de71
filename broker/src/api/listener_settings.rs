//! An IncrementalAlterConfigs that changes the TLS or SASL of this broker's listeners is tried here, where the files are, before the
//! controller stores it. One that cannot be put in force is refused as a whole.

use std::sync::Arc;

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::incremental_alter_configs_request::AlterConfigsResource;
use kafka_protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use kafka_protocol::messages::{ApiKey, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse};
use kafka_protocol::protocol::StrBytes;
use node::metadata::image::{Overrides, ResourceType};

use super::incremental_alter_configs::{APPEND, DELETE, SET, SUBTRACT};
use super::{Context, Handler, answer, forward};
use crate::access::{self, CLUSTER, Operation};
use crate::connection::{Outcome, Request};

/// The request, if it is such a one, and of somebody who may send it: others are not told which files there are.
pub(super) fn changed_by(context: &Context, request: &Request) -> Option<IncrementalAlterConfigsRequest> {
    if !request.header.api.is(ApiKey::IncrementalAlterConfigs) {
        return None;
    }
    let body: IncrementalAlterConfigsRequest = request.decode().ok()?;
    let mut names = own(context, &body)?.configs.iter().map(|config| &config.name);
    let is_of_listeners = names.any(|name| name.contains("ssl.") || name.contains("sasl."));
    let cluster = access::ResourceType::Cluster;
    let may = || (context.access).may(&request.connection, Operation::AlterConfigs, cluster, CLUSTER);
    (is_of_listeners && may()).then_some(body)
}

/// Refuses the request, or has it go on.
pub(super) fn try_out(
    context: &Arc<Context>,
    request: Request,
    body: IncrementalAlterConfigsRequest,
    handler: Handler,
) -> Outcome {
    let context = context.clone();
    Outcome::later(async move {
        let trying = context.clone();
        let tried = tokio::task::spawn_blocking(move || problem(&trying, &body).map(|problem| refusal(&body, problem)));
        match tried.await {
            Ok(None) => forward::where_it_belongs(&context, request, handler),
            Ok(Some(refusal)) => answer(&request, &refusal, true),
            Err(error) => Outcome::Close(error.to_string().into()),
        }
    })
}

/// What a request changes of this broker.
fn own<'b>(context: &Context, body: &'b IncrementalAlterConfigsRequest) -> Option<&'b AlterConfigsResource> {
    let node_id = context.config.load().node_id;
    let mut brokers = (body.resources.iter()).filter(|resource| resource.resource_type == ResourceType::Broker.code());
    brokers.find(|broker| broker.resource_name.parse() == Ok(node_id))
}

/// Why the listeners cannot be changed so. What else is wrong with the request the controller says.
fn problem(context: &Context, body: &IncrementalAlterConfigsRequest) -> Option<String> {
    let (now, image) = (context.config.load_full(), context.node.image());
    let overrides = image.overrides(ResourceType::Broker, &now.node_id.to_string());
    let overrides = changed(overrides.clone(), own(context, body)?, |name| now.settings().list(name));
    let wanted = now.with_dynamic(image.overrides(ResourceType::Broker, ""), &overrides);
    let checked = context.entrances.get()?.check(&now, &wanted.ok()?);
    checked.err().map(|error| error.to_string())
}

fn changed(mut overrides: Overrides, resource: &AlterConfigsResource, list: impl Fn(&str) -> Vec<String>) -> Overrides {
    for config in &resource.configs {
        let (name, value) = (config.name.to_string(), config.value.as_deref().unwrap_or_default());
        let named = || value.split(',').map(|element| element.trim().to_owned());
        let others = || list(&name).into_iter().filter(|had| named().all(|it| it != *had));
        let value = match config.config_operation {
            SET => value.to_owned(),
            APPEND => others().chain(named()).collect::<Vec<_>>().join(","),
            SUBTRACT => others().collect::<Vec<_>>().join(","),
            DELETE => {
                overrides.remove(&name);
                continue;
            }
            _ => continue,
        };
        overrides.insert(name, value);
    }
    overrides
}

fn refusal(body: &IncrementalAlterConfigsRequest, problem: String) -> IncrementalAlterConfigsResponse {
    let problem = StrBytes::from_string(format!("Nothing was changed: {problem}"));
    let each = body.resources.iter().map(|resource| {
        AlterConfigsResourceResponse::default()
            .with_resource_type(resource.resource_type)
            .with_resource_name(resource.resource_name.clone())
            .with_error_code(ResponseError::InvalidRequest.code())
            .with_error_message(Some(problem.clone()))
    });
    IncrementalAlterConfigsResponse::default().with_responses(each.collect())
}
