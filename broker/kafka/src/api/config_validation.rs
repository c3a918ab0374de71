//! Validates config changes on the receiving broker before the controller stores them. TLS and SASL changes must be
//! sent to the affected broker, which has the files; if one cannot be applied, the whole request is rejected. Also
//! validates cordoning of log directories and conversions of topics to tables ([`table_conversion`]).

use std::sync::Arc;

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::{
    AlterConfigsRequest, AlterConfigsResponse, ApiKey, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
    alter_configs_response, incremental_alter_configs_response,
};
use kafka_protocol::protocol::StrBytes;
use node::metadata::image::{CORDONED, Overrides, ResourceType};
use weir_network::authorization::{self, CLUSTER, Operation};
use weir_network::connection::{Outcome, Request};
use weir_network::table_conversion;

use super::incremental_alter_configs::{APPEND, DELETE, SET, SUBTRACT};
use super::{Context, Handler, forward, reply};

/// An AlterConfigs or IncrementalAlterConfigs request.
pub(super) struct ConfigChange {
    /// If false, the settings that the request omits are reset.
    is_incremental: bool,
    resources: Vec<Resource>,
    /// Whether the broker settings need validation.
    checks_broker: bool,
    /// The topics to check before they become tables.
    new_tables: Vec<String>,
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
    (change.checks_broker, change.new_tables) = (checks_broker, change.topics_becoming_tables(context, request));
    (checks_broker || !change.new_tables.is_empty()).then_some(change)
}

/// Rejects an invalid change, and routes a valid one.
pub(super) fn validate(context: &Arc<Context>, request: Request, change: ConfigChange, handler: Handler) -> Outcome {
    let context = context.clone();
    Outcome::later(async move {
        if let Some(registry) = context.registry.get()
            && let Some(problem) =
                table_conversion::problem(&context.node, registry.internal_client(), &change.new_tables).await
        {
            return change.reject(&request, &problem);
        }
        if !change.checks_broker {
            return forward::route(&context, request, handler);
        }
        let shared = context.clone();
        match tokio::task::spawn_blocking(move || (change.validation_error(&shared), change)).await {
            Ok((None, _)) => forward::route(&context, request, handler),
            Ok((Some(problem), change)) => change.reject(&request, &problem),
            Err(error) => Outcome::Close(error.to_string().into()),
        }
    })
}

impl ConfigChange {
    fn read(request: &Request) -> Option<Self> {
        let is_incremental = request.header.api.is(ApiKey::IncrementalAlterConfigs);
        let mut resources = Vec::new();
        let mut add = |kind, name, settings| resources.push(Resource { kind, name, settings });
        if is_incremental {
            for it in request.decode::<IncrementalAlterConfigsRequest>().ok()?.resources {
                let settings = it
                    .configs
                    .into_iter()
                    .map(|it| (it.name, it.config_operation, it.value));
                add(it.resource_type, it.resource_name, settings.collect());
            }
        } else if request.header.api.is(ApiKey::AlterConfigs) {
            for it in request.decode::<AlterConfigsRequest>().ok()?.resources {
                let settings = it.configs.into_iter().map(|it| (it.name, SET, it.value));
                add(it.resource_type, it.resource_name, settings.collect());
            }
        } else {
            return None;
        }
        Some(ConfigChange {
            is_incremental,
            resources,
            checks_broker: false,
            new_tables: Vec::new(),
        })
    }

    /// The topics that the request converts to tables, among those that its sender may alter.
    fn topics_becoming_tables(&self, context: &Context, request: &Request) -> Vec<String> {
        // Exempt the `weir` CLI, which has its own check and prompt, and cluster links, which copy an existing table.
        // Trusting the client id is safe, because this check is not access control.
        if matches!(request.header.client_id.as_deref(), Some("weir" | "weir-link")) {
            return Vec::new();
        }
        let (connection, kind) = (&request.connection, authorization::ResourceType::Topic);
        let topics = self.resources.iter().filter(|it| it.kind == ResourceType::Topic.code());
        let converted = topics.filter(|topic| {
            let converts = topic.settings.iter().any(|(name, operation, value)| {
                *operation == SET
                    && table_conversion::converts(
                        &context.node,
                        &topic.name,
                        name,
                        value.as_deref().unwrap_or_default(),
                    )
            });
            converts
                && context
                    .access
                    .may(connection, Operation::AlterConfigs, kind, &topic.name)
        });
        converted.map(|topic| topic.name.to_string()).collect()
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
        let (node_id, has_several) = (config.node_id, !config.further_dirs.is_empty());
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
        let checked = context.entrances.get()?.check(&current, &updated.ok()?);
        checked.err().map(|error| error.to_string())
    }

    fn reject(&self, request: &Request, problem: &str) -> Outcome {
        let code = ResponseError::InvalidRequest.code();
        let problem = Some(StrBytes::from_string(format!("Nothing was changed: {problem}")));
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
