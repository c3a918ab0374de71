//! Validates config changes on the receiving broker before the controller stores them. TLS and SASL changes must be
//! sent to the affected broker, which has the files; if one cannot be applied, the whole request is rejected. Also
//! validates cordoning of log directories, and changes that can hide or delete a table's rows ([`loss_check`]).

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::{
    AlterConfigsRequest, AlterConfigsResponse, ApiKey, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
    alter_configs_request, alter_configs_response, incremental_alter_configs_request,
    incremental_alter_configs_response,
};
use kafka_protocol::protocol::{Encodable, StrBytes};
use node::metadata::image::{CORDONED, Overrides, ResourceType};
use tables::ACCEPT_LOSS;
use weir_config::describe::is_weir_specific;
use weir_network::authorization::{self, CLUSTER, Operation};
use weir_network::connection::{Outcome, Request};
use weir_network::loss_check::{self, CheckError, Tail};

use super::incremental_alter_configs::{APPEND, DELETE, SET, SUBTRACT};
use super::{Context, Handler, forward, reply};

const UNCHANGED: &str = "Nothing was changed: ";

/// An AlterConfigs or IncrementalAlterConfigs request.
pub(super) struct ConfigChange {
    /// If false, the settings that the request omits are reset.
    is_incremental: bool,
    validate_only: bool,
    resources: Vec<Resource>,
    /// Whether the broker settings need validation.
    checks_broker: bool,
}

struct Resource {
    kind: i8,
    name: StrBytes,
    /// The name, operation and value of each setting.
    settings: Vec<(StrBytes, i8, Option<StrBytes>)>,
}

/// Returns the change if it needs local validation. Skips unauthorized clients, to hide which files exist.
pub(super) fn change_to_validate(context: &Context, request: &Request) -> Option<ConfigChange> {
    // The forwarding broker has already validated a forwarded request.
    let mut change = ConfigChange::read(request).filter(|_| !forward::is_forwarded(request))?;
    let cluster = authorization::ResourceType::Cluster;
    let is_allowed = || (context.access).may(&request.connection, Operation::AlterConfigs, cluster, CLUSTER);
    let alters_listeners = change.listener_changes().next().is_some();
    // Check the cordoned paths last, because a request may list millions.
    let checks_broker = (alters_listeners || change.cordoned_dir_values(context).next().is_some())
        && is_allowed()
        && (alters_listeners || change.cordon_error(context).is_some());
    change.checks_broker = checks_broker;
    (checks_broker || change.resources.iter().any(Resource::has_table_settings)).then_some(change)
}

/// Rejects an invalid change, and routes a valid one.
pub(super) fn validate(
    context: &Arc<Context>,
    mut request: Request,
    mut change: ConfigChange,
    handler: Handler,
) -> Outcome {
    let context = context.clone();
    Outcome::later(async move {
        let tails = match change.check_tables(&context, &request).await {
            Ok(tails) => tails,
            Err(error) => return change.reject(&request, error_code(&error), format!("{UNCHANGED}{error}")),
        };
        if let Err(reason) = change.write(&mut request) {
            return Outcome::Close(reason.into());
        }
        if change.checks_broker {
            let shared = context.clone();
            change = match tokio::task::spawn_blocking(move || (change.validation_error(&shared), change)).await {
                Ok((None, change)) => change,
                Ok((Some(problem), change)) => {
                    return change.reject(&request, ResponseError::InvalidRequest, format!("{UNCHANGED}{problem}"));
                }
                Err(error) => return Outcome::Close(error.to_string().into()),
            };
        }
        if tails.is_empty() || change.validate_only {
            return forward::route(&context, request, handler);
        }
        // The tails are checked even if the client disconnects.
        let applied = tokio::spawn(apply_and_check_tails(context, request, change, handler, tails)).await;
        applied.unwrap_or_else(|error| Outcome::Close(error.to_string().into()))
    })
}

async fn apply_and_check_tails(
    context: Arc<Context>,
    request: Request,
    change: ConfigChange,
    handler: Handler,
    tails: Vec<Tail>,
) -> Outcome {
    let original = Request {
        header: request.header.clone(),
        body: Bytes::new(),
        connection: request.connection.clone(),
        received_at: request.received_at,
    };
    let mut outcome = forward::route(&context, request, handler);
    loop {
        outcome = match outcome {
            Outcome::Later(later) | Outcome::Detached(later) => later.await,
            Outcome::Large(build) => {
                let built = tokio::task::spawn_blocking(build).await;
                built.unwrap_or_else(|error| Outcome::Close(error.to_string().into()))
            }
            _ => break,
        };
    }
    for tail in tails {
        if let Err(error) = tail.check().await {
            outcome = change.reject(&original, error_code(&error), error.to_string());
        }
    }
    outcome
}

fn error_code(error: &CheckError) -> ResponseError {
    match error {
        CheckError::Loss(_) => ResponseError::PolicyViolation,
        CheckError::Unfinished { .. } => ResponseError::OperationNotAttempted,
    }
}

impl ConfigChange {
    fn read(request: &Request) -> Option<Self> {
        let is_incremental = request.header.api.is(ApiKey::IncrementalAlterConfigs);
        let mut resources = Vec::new();
        let mut add = |kind, name, settings| resources.push(Resource { kind, name, settings });
        let validate_only = if is_incremental {
            let body = request.decode::<IncrementalAlterConfigsRequest>().ok()?;
            for it in body.resources {
                let settings = it
                    .configs
                    .into_iter()
                    .map(|it| (it.name, it.config_operation, it.value));
                add(it.resource_type, it.resource_name, settings.collect());
            }
            body.validate_only
        } else if request.header.api.is(ApiKey::AlterConfigs) {
            let body = request.decode::<AlterConfigsRequest>().ok()?;
            for it in body.resources {
                let settings = it.configs.into_iter().map(|it| (it.name, SET, it.value));
                add(it.resource_type, it.resource_name, settings.collect());
            }
            body.validate_only
        } else {
            return None;
        };
        Some(ConfigChange {
            is_incremental,
            validate_only,
            resources,
            checks_broker: false,
        })
    }

    /// Replaces the request's body with this change.
    fn write(&self, request: &mut Request) -> Result<(), String> {
        // The two request types have nearly the same fields but no common trait.
        macro_rules! encode {
            ($request:ty, $module:ident, $with_operation:expr) => {{
                let resources = self.resources.iter().map(|resource| {
                    let configs = resource.settings.iter().map(|(name, operation, value)| {
                        let config = $module::AlterableConfig::default();
                        $with_operation(
                            config.with_name(name.clone()).with_value(value.clone()),
                            *operation,
                        )
                    });
                    $module::AlterConfigsResource::default()
                        .with_resource_type(resource.kind)
                        .with_resource_name(resource.name.clone())
                        .with_configs(configs.collect())
                });
                let (body, mut bytes) = (
                    <$request>::default().with_resources(resources.collect()),
                    BytesMut::new(),
                );
                let body = body.with_validate_only(self.validate_only);
                body.encode(&mut bytes, request.header.api_version)
                    .map(|()| bytes.freeze())
            }};
        }
        let body = match self.is_incremental {
            true => encode!(
                IncrementalAlterConfigsRequest,
                incremental_alter_configs_request,
                incremental_alter_configs_request::AlterableConfig::with_config_operation
            ),
            false => encode!(AlterConfigsRequest, alter_configs_request, |config, _| config),
        };
        request.body = body.map_err(|error| error.to_string())?;
        Ok(())
    }

    /// Checks the rows of the topics whose table settings change. Removes [`ACCEPT_LOSS`], and adds the partitioners of new tables.
    async fn check_tables(&mut self, context: &Context, request: &Request) -> Result<Vec<Tail>, CheckError> {
        // A cluster link copies the settings of an existing table. Trusting the client id is safe, because this is not access control.
        let is_link = request.header.client_id.as_deref() == Some("weir-link");
        let client = context.registry.get().map(|registry| registry.internal_client());
        let (kind, deadline) = (authorization::ResourceType::Topic, loss_check::deadline());
        let mut tails = Vec::new();
        for topic in &mut self.resources {
            if !topic.has_table_settings() {
                continue;
            }
            let mut kept = (context.node.image().overrides(ResourceType::Topic, &topic.name)).clone();
            kept.retain(|name, _| self.is_incremental || is_weir_specific(name));
            let settings = topic.apply_to_overrides(kept, |_| Vec::new());
            topic.settings.retain(|(name, ..)| name.as_str() != ACCEPT_LOSS);
            let cannot_fail = self.validate_only && tables::take_accept_loss(&mut settings.clone());
            let is_allowed = (context.access).may(&request.connection, Operation::AlterConfigs, kind, &topic.name);
            if is_allowed && !is_link && !cannot_fail {
                let passed = loss_check::check((&context.node, client), &topic.name, settings, deadline).await?;
                tails.extend(passed.tail);
                if let Some((name, value)) = passed.added {
                    // The request may have deleted the setting.
                    topic.settings.retain(|(other, ..)| other.as_str() != name);
                    topic.settings.push((name.into(), SET, Some(value.into())));
                }
            }
        }
        Ok(tails)
    }

    /// The broker resources with TLS or SASL changes, each with its broker id.
    fn listener_changes(&self) -> impl Iterator<Item = (i32, &Resource)> {
        let alters_listeners = |resource: &&Resource| {
            let mut names = resource.settings.iter().map(|(name, ..)| name);
            resource.kind == ResourceType::Broker.code()
                && names.any(|name| name.contains("ssl.") || name.contains("sasl."))
        };
        let brokers = self.resources.iter().filter(alters_listeners);
        brokers.filter_map(|broker| Some((broker.name.parse().ok()?, broker)))
    }

    /// The values added to this broker's `cordoned.log.dirs`, if it has several log directories.
    fn cordoned_dir_values(&self, context: &Context) -> impl Iterator<Item = &str> + use<'_> {
        let config = context.config.load();
        let (node_id, has_several) = (config.node_id, !config.secondary_dirs.is_empty());
        let is_own = move |it: &&Resource| {
            has_several && it.kind == ResourceType::Broker.code() && it.name.parse() == Ok(node_id)
        };
        let settings = self.resources.iter().filter(is_own).flat_map(|it| &it.settings);
        let added = settings.filter(|(name, operation, _)| **name == *CORDONED && [SET, APPEND].contains(operation));
        added.filter_map(|(_, _, value)| value.as_deref())
    }

    fn cordon_error(&self, context: &Context) -> Option<String> {
        let config = context.config.load();
        self.cordoned_dir_values(context)
            .find_map(|value| config.refuse_cordon(value))
    }

    /// Returns why the cordon or listener changes are invalid. The controller validates everything else.
    fn validation_error(&self, context: &Context) -> Option<String> {
        if let Some(problem) = self.cordon_error(context) {
            return Some(problem);
        }
        let (current, image) = (context.config.load_full(), context.node.image());
        if let Some((other, _)) = self.listener_changes().find(|(id, _)| *id != current.node_id) {
            return Some(format!(
                "send TLS or SASL changes for broker {other} to that broker, which validates them first"
            ));
        }
        let overrides = match self.is_incremental {
            true => image
                .overrides(ResourceType::Broker, &current.node_id.to_string())
                .clone(),
            false => Overrides::new(),
        };
        let (_, broker) = self.listener_changes().next()?;
        let overrides = broker.apply_to_overrides(overrides, |name| current.settings().list(name));
        let updated = current.with_dynamic(image.overrides(ResourceType::Broker, ""), &overrides);
        let checked = context.listener_authenticators.get()?.check(&current, &updated.ok()?);
        checked.err().map(|error| error.to_string())
    }

    fn reject(&self, request: &Request, error: ResponseError, problem: String) -> Outcome {
        let code = error.code();
        let problem = Some(StrBytes::from_string(problem));
        // The two response types have the same fields but no common trait.
        macro_rules! refusal {
            ($response:ty, $module:ident) => {{
                let each = self.resources.iter().map(|resource| {
                    $module::AlterConfigsResourceResponse::default()
                        .with_resource_type(resource.kind)
                        .with_resource_name(resource.name.clone())
                        .with_error_code(code)
                        .with_error_message(problem.clone())
                });
                let response = <$response>::default().with_responses(each.collect());
                reply(request, &response, true)
            }};
        }
        match self.is_incremental {
            true => refusal!(IncrementalAlterConfigsResponse, incremental_alter_configs_response),
            false => refusal!(AlterConfigsResponse, alter_configs_response),
        }
    }
}

impl Resource {
    fn has_table_settings(&self) -> bool {
        self.kind == ResourceType::Topic.code() && self.settings.iter().any(|(name, ..)| name.starts_with("kv."))
    }

    /// `list` returns the current elements of a list setting.
    fn apply_to_overrides(&self, mut overrides: Overrides, list: impl Fn(&str) -> Vec<String>) -> Overrides {
        for (name, operation, value) in &self.settings {
            let (name, value) = (name.to_string(), value.as_deref().unwrap_or_default());
            let named = || value.split(',').map(|element| element.trim().to_owned());
            let others = || list(&name).into_iter().filter(|had| named().all(|it| it != *had));
            let value = match *operation {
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
}
