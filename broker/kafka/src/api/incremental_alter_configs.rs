//! IncrementalAlterConfigs, versions 0 and 1.
//!
//! Changes take effect before the response: on open partitions, in the broker's configuration and in the log levels.
//! Log levels (resource type 8, see [`crate::loggers`]) are local to this process and are not persisted.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::IncrementalAlterConfigsRequest;
use kafka_protocol::messages::incremental_alter_configs_request::AlterConfigsResource;
use kafka_protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use kafka_protocol::protocol::StrBytes;
use node::metadata::image::ResourceType;
use tokio::net::lookup_host;
use tokio::time::{Instant, timeout_at};
use weir_config::broker::parse_per_ip_overrides;
use weir_network::connection::{Outcome, Request};

use super::guard::denial_message;
use super::metadata_change::{DEFAULT_TIMEOUT, log, propose};
use super::response_budget::check_count;
use super::view_owner::alter_with_owner_changes;
use super::{Context, reply};
use crate::controller::decide::{ApiError, occurrences, resource_response};
use crate::controller::describe::BROKER_LOGGER;
use crate::error_fields::fail_remaining;
use crate::loggers::{Change, LoggerError};

/// The config operations (`AlterConfigOp.OpType`).
pub(super) const SET: i8 = 0;
pub(super) const DELETE: i8 = 1;
pub(super) const APPEND: i8 = 2;
pub(super) const SUBTRACT: i8 = 3;

const PER_IP_OVERRIDES: &str = "max.connections.per.ip.overrides";
/// The total time allowed for resolving host names.
const DNS_LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let mut body: IncrementalAlterConfigsRequest = or_close!(request.decode());
    let count = body.resources.iter().map(|resource| 1 + resource.configs.len()).sum();
    or_close!(check_count(&context.limits, count));
    let order = ResourceOrder::of(&body);
    let mut resolved = take_denied(context, &request, &mut body);
    let (loggers, resources): (Vec<_>, Vec<_>) = std::mem::take(&mut body.resources)
        .into_iter()
        .partition(|resource| resource.resource_type == BROKER_LOGGER);
    body.resources = resources;
    resolved.extend(alter_loggers(context, &request, &loggers, body.validate_only));
    if body.resources.iter().any(|it| hosts_to_resolve(it).next().is_some()) {
        let context = context.clone();
        return Outcome::later(async move {
            resolved.extend(take_unresolvable_resources(&mut body).await);
            alter(&context, request, body, order, resolved).await
        });
    }
    Outcome::later(alter(context, request, body, order, resolved))
}

/// Removes the unauthorized resources, and returns their error responses.
fn take_denied(
    context: &Context,
    request: &Request,
    body: &mut IncrementalAlterConfigsRequest,
) -> Vec<AlterConfigsResourceResponse> {
    let authorizer = context.authorizer(request);
    let denied = authorizer.take_denied(&mut body.resources, |authorizer, resource| {
        let given = resource.configs.iter().filter(|it| it.config_operation != DELETE);
        let settings = given.map(|it| (it.name.as_str(), it.value.as_deref()));
        authorizer.check_config_change((resource.resource_type, &resource.resource_name), settings)
    });
    let to_response = |(resource, error): (AlterConfigsResource, ResponseError)| {
        AlterConfigsResourceResponse::default()
            .with_error_code(error.code())
            .with_error_message((resource.resource_type != BROKER_LOGGER).then(|| denial_message(error)))
            .with_resource_type(resource.resource_type)
            .with_resource_name(resource.resource_name)
    };
    denied.into_iter().map(to_response).collect()
}

/// Proposes the change immediately. The future merges its results with those in `resolved`, and responds.
fn alter(
    context: &Arc<Context>,
    request: Request,
    body: IncrementalAlterConfigsRequest,
    order: ResourceOrder,
    resolved: Vec<AlterConfigsResourceResponse>,
) -> impl Future<Output = Outcome> + Send + use<> {
    let change = propose(context, &request, |decide| {
        alter_with_owner_changes(context, &request, decide, body)
    });
    let context = context.clone();
    async move {
        let (mut response, result) = change.await_applied(&context.node, DEFAULT_TIMEOUT).await;
        fail_remaining(&mut response.responses, result);
        for resource in &response.responses {
            context.limits.named_in(resource.error_message.as_deref());
        }
        response.responses.extend(resolved);
        order.sort_responses(&mut response.responses);
        let failed = response.responses.iter().any(|resource| resource.error_code != 0);
        reply(&request, &response, failed)
    }
}

/// The host names in a change to the per-IP connection limits, which must be resolved.
fn hosts_to_resolve(resource: &AlterConfigsResource) -> impl Iterator<Item = String> {
    let values = resource
        .configs
        .iter()
        .filter(|config| resource.resource_type == ResourceType::Broker.code() && *config.name == *PER_IP_OVERRIDES)
        .filter_map(|config| parse_per_ip_overrides(config.value.as_deref()?));
    values
        .flat_map(BTreeMap::into_keys)
        .filter(|host| host.parse::<IpAddr>().is_err())
}

/// Removes the resources that name an unresolvable host, and returns their error responses. A host whose lookup times
/// out is accepted, but its override applies only once it resolves.
async fn take_unresolvable_resources(body: &mut IncrementalAlterConfigsRequest) -> Vec<AlterConfigsResourceResponse> {
    let deadline = Instant::now() + DNS_LOOKUP_TIMEOUT;
    let mut refused = Vec::new();
    for resource in std::mem::take(&mut body.resources) {
        let mut problem = None;
        // Start no lookup after the deadline.
        for host in hosts_to_resolve(&resource).take_while(|_| Instant::now() < deadline) {
            match timeout_at(deadline, lookup_host((host.as_str(), 0))).await {
                Ok(Ok(_)) => {}
                Ok(Err(error)) => {
                    problem = Some(format!("Cannot resolve host {host:?} in {PER_IP_OVERRIDES}: {error}"))
                }
                Err(_) => tracing::warn!(
                    host,
                    "timed out resolving a host in {PER_IP_OVERRIDES}; applying the setting anyway"
                ),
            }
        }
        match problem {
            None => body.resources.push(resource),
            Some(problem) => {
                let error = ApiError::new(ResponseError::InvalidConfig, problem);
                refused.push(resource_response(&resource, Some(error)));
            }
        }
    }
    refused
}

/// The order of a request's resources, which Kafka keeps in the response.
struct ResourceOrder(BTreeMap<(i8, StrBytes), usize>);

impl ResourceOrder {
    fn of(request: &IncrementalAlterConfigsRequest) -> Self {
        let mut positions = BTreeMap::new();
        for (position, resource) in request.resources.iter().enumerate() {
            let key = (resource.resource_type, resource.resource_name.clone());
            positions.entry(key).or_insert(position);
        }
        ResourceOrder(positions)
    }

    fn sort_responses(&self, responses: &mut [AlterConfigsResourceResponse]) {
        responses.sort_by_cached_key(|response| {
            let key = (response.resource_type, response.resource_name.clone());
            self.0.get(&key).copied()
        });
    }
}

/// Changes this process's log levels, and returns one response per resource.
fn alter_loggers(
    context: &Context,
    request: &Request,
    loggers: &[AlterConfigsResource],
    validate_only: bool,
) -> Vec<AlterConfigsResourceResponse> {
    let counts = occurrences(loggers.iter().map(|resource| &resource.resource_name));
    let alter_one = |resource: &AlterConfigsResource| {
        let altered = match counts[&resource.resource_name] {
            1 => alter_logger(context, request, resource, validate_only),
            _ => Err(ApiError::invalid_request("Each resource may be named at most once.")),
        };
        resource_response(resource, altered.err())
    };
    loggers.iter().map(alter_one).collect()
}

fn alter_logger(
    context: &Context,
    request: &Request,
    resource: &AlterConfigsResource,
    validate_only: bool,
) -> Result<(), ApiError> {
    let mut names = BTreeSet::new();
    for config in &resource.configs {
        if !names.insert(&config.name) {
            return Err(ApiError::invalid_request(format!(
                "There are duplicate config keys: logger {} is given more than once.",
                &*config.name
            )));
        }
        if config.value.is_none() && config.config_operation != DELETE {
            return Err(ApiError::invalid_request(format!(
                "Null value not supported: logger {} has no value.",
                &*config.name
            )));
        }
    }
    let node_id = context.config.load().node_id;
    if resource.resource_name.parse::<i32>() != Ok(node_id) {
        return Err(ApiError::invalid_request(format!(
            "Unexpected node id '{}': this is broker {node_id}.",
            &*resource.resource_name
        )));
    }
    let changes = resource.configs.iter().map(|config| {
        let change = match config.config_operation {
            SET => Change::Set(config.value.as_deref().unwrap_or_default()),
            DELETE => Change::Unset,
            APPEND | SUBTRACT => Change::OfList,
            // Kafka fails on an unknown operation with this error and no message.
            _ => {
                return Err(ApiError::code_only(ResponseError::UnknownServerError));
            }
        };
        Ok((config.name.as_str(), change))
    });
    let changes: Vec<_> = changes.collect::<Result<_, _>>()?;
    let altered = context.loggers.alter(&changes, validate_only);
    if altered.is_ok() && !validate_only {
        log::log(&log::log_level_events(&resource.configs), request);
    }
    altered.map_err(|error| {
        let code = match error {
            LoggerError::Unknown(_) | LoggerError::NotALevel { .. } => ResponseError::InvalidConfig,
            LoggerError::Root | LoggerError::NotAList => ResponseError::InvalidRequest,
        };
        ApiError::new(code, error.to_string())
    })
}

#[cfg(test)]
mod tests;
