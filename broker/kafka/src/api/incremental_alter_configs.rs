//! IncrementalAlterConfigs, versions 0 and 1.
//!
//! What is changed is in force when it is answered: on open partitions, in the broker's own configuration, and in what is
//! logged (Kafka's broker loggers, type 8: [`crate::loggers`]), which is a matter of this process and not stored.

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

use super::guard::words;
use super::metadata_change::{DEFAULT_TIMEOUT, fail_remaining, log, propose};
use super::response_budget::check_names;
use super::view_owner::alter_with_takeovers;
use super::{Context, answer};
use crate::controller::decide::{ApiError, occurrences, resource_response};
use crate::controller::describe::BROKER_LOGGER;
use crate::loggers::{Change, LoggerError};

const LOG_TARGET: &str = "broker::api::incremental_alter_configs";

/// What is done with a property (`AlterConfigOp.OpType`).
pub(super) const SET: i8 = 0;
pub(super) const DELETE: i8 = 1;
pub(super) const APPEND: i8 = 2;
pub(super) const SUBTRACT: i8 = 3;

const PER_IP_OVERRIDES: &str = "max.connections.per.ip.overrides";
/// How long the look-up of all hosts may take.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let mut body: IncrementalAlterConfigsRequest = or_close!(request.decode());
    let count = body.resources.iter().map(|resource| 1 + resource.configs.len()).sum();
    or_close!(check_names(&context.limits, count));
    let order = ResourceOrder::of(&body);
    let mut answered = take_refused(context, &request, &mut body);
    let (loggers, resources): (Vec<_>, Vec<_>) = std::mem::take(&mut body.resources)
        .into_iter()
        .partition(|resource| resource.resource_type == BROKER_LOGGER);
    body.resources = resources;
    answered.extend(alter_loggers(context, &request, &loggers, body.validate_only));
    if body.resources.iter().any(|it| hosts_of(it).next().is_some()) {
        let context = context.clone();
        return Outcome::later(async move {
            answered.extend(take_unknown_hosts(&mut body).await);
            alter(&context, request, body, order, answered).await
        });
    }
    Outcome::later(alter(context, request, body, order, answered))
}

/// Takes out the resources that the rules refuse, and answers them.
fn take_refused(
    context: &Context,
    request: &Request,
    body: &mut IncrementalAlterConfigsRequest,
) -> Vec<AlterConfigsResourceResponse> {
    let authorizer = context.authorizer(request);
    let refused = authorizer.take_refused(&mut body.resources, |authorizer, resource| {
        let given = resource.configs.iter().filter(|it| it.config_operation != DELETE);
        let settings = given.map(|it| (it.name.as_str(), it.value.as_deref()));
        authorizer.reconfigured((resource.resource_type, &resource.resource_name), settings)
    });
    let answer = |(resource, error): (AlterConfigsResource, ResponseError)| {
        AlterConfigsResourceResponse::default()
            .with_error_code(error.code())
            .with_error_message((resource.resource_type != BROKER_LOGGER).then(|| words(error)))
            .with_resource_type(resource.resource_type)
            .with_resource_name(resource.resource_name)
    };
    refused.into_iter().map(answer).collect()
}

/// Proposes at once, and answers later, with what was answered before.
fn alter(
    context: &Arc<Context>,
    request: Request,
    body: IncrementalAlterConfigsRequest,
    order: ResourceOrder,
    answered: Vec<AlterConfigsResourceResponse>,
) -> impl Future<Output = Outcome> + Send + use<> {
    let change = propose(context, &request, |decide| {
        alter_with_takeovers(context, &request, decide, body)
    });
    let context = context.clone();
    async move {
        let (mut response, result) = change.settled(&context.node, DEFAULT_TIMEOUT).await;
        fail_remaining(&mut response.responses, result, |it| {
            (&mut it.error_code, &mut it.error_message)
        });
        for resource in &response.responses {
            context.limits.named_in(resource.error_message.as_deref());
        }
        response.responses.extend(answered);
        order.restore(&mut response.responses);
        let failed = response.responses.iter().any(|resource| resource.error_code != 0);
        answer(&request, &response, failed)
    }
}

/// The hosts that a change names by name, whose addresses are needed.
fn hosts_of(resource: &AlterConfigsResource) -> impl Iterator<Item = String> {
    let values = resource
        .configs
        .iter()
        .filter(|config| resource.resource_type == ResourceType::Broker.code() && *config.name == *PER_IP_OVERRIDES)
        .filter_map(|config| parse_per_ip_overrides(config.value.as_deref()?));
    values
        .flat_map(BTreeMap::into_keys)
        .filter(|host| host.parse::<IpAddr>().is_err())
}

/// Takes out the resources that name a host without an address, and answers them. A host for which the system's answer
/// takes too long passes: it has no limit of its own until it is found.
async fn take_unknown_hosts(body: &mut IncrementalAlterConfigsRequest) -> Vec<AlterConfigsResourceResponse> {
    let deadline = Instant::now() + LOOKUP_TIMEOUT;
    let mut refused = Vec::new();
    for resource in std::mem::take(&mut body.resources) {
        let mut problem = None;
        // After the deadline nothing more is asked.
        for host in hosts_of(&resource).take_while(|_| Instant::now() < deadline) {
            match timeout_at(deadline, lookup_host((host.as_str(), 0))).await {
                Ok(Ok(_)) => {}
                Ok(Err(error)) => {
                    problem = Some(format!("Cannot resolve host {host:?} in {PER_IP_OVERRIDES}: {error}"))
                }
                Err(_) => tracing::warn!(
                    target: LOG_TARGET,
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
        let mut places = BTreeMap::new();
        for (place, resource) in request.resources.iter().enumerate() {
            let key = (resource.resource_type, resource.resource_name.clone());
            places.entry(key).or_insert(place);
        }
        ResourceOrder(places)
    }

    fn restore(&self, responses: &mut [AlterConfigsResourceResponse]) {
        responses.sort_by_cached_key(|response| {
            let key = (response.resource_type, response.resource_name.clone());
            self.0.get(&key).copied()
        });
    }
}

/// Alters the loggers of this process, and answers.
fn alter_loggers(
    context: &Context,
    request: &Request,
    loggers: &[AlterConfigsResource],
    validate_only: bool,
) -> Vec<AlterConfigsResourceResponse> {
    let counts = occurrences(loggers.iter().map(|resource| &resource.resource_name));
    let answer = |resource: &AlterConfigsResource| {
        let altered = match counts[&resource.resource_name] {
            1 => alter_logger(context, request, resource, validate_only),
            _ => Err(ApiError::invalid_request("Each resource may be named at most once.")),
        };
        resource_response(resource, altered.err())
    };
    loggers.iter().map(answer).collect()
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
    let own = context.config.load().node_id;
    if resource.resource_name.parse::<i32>() != Ok(own) {
        return Err(ApiError::invalid_request(format!(
            "Unexpected node id '{}': this is broker {own}.",
            &*resource.resource_name
        )));
    }
    let changes = resource.configs.iter().map(|config| {
        let change = match config.config_operation {
            SET => Change::Set(config.value.as_deref().unwrap_or_default()),
            DELETE => Change::Unset,
            APPEND | SUBTRACT => Change::OfList,
            // Kafka stumbles over it, and has no words for that.
            _ => {
                return Err(ApiError::bare(ResponseError::UnknownServerError));
            }
        };
        Ok((config.name.as_str(), change))
    });
    let changes: Vec<_> = changes.collect::<Result<_, _>>()?;
    let altered = context.loggers.alter(&changes, validate_only);
    if altered.is_ok() && !validate_only {
        log::log(&log::levels(&resource.configs), request);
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
