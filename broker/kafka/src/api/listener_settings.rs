//! A request that changes the TLS or SASL of a broker's listeners is tried by that broker, where the files are, before the controller stores
//! it. One that cannot be put in force, or has come to another broker, is refused as a whole. One that cordons some of a broker's several
//! directories is checked there too. So is one that makes a topic a table ([`table_conversion`]).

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
use super::{Context, Handler, answer, forward};

/// An AlterConfigs or an IncrementalAlterConfigs.
pub(super) struct Change {
    /// Else what it does not name is taken back.
    is_incremental: bool,
    resources: Vec<Resource>,
    /// Whether its broker settings are to be tried.
    is_tried: bool,
    /// The topics to check before they become tables.
    new_tables: Vec<String>,
}

struct Resource {
    kind: i8,
    name: StrBytes,
    /// Each with what is done, and its value.
    settings: Vec<(StrBytes, i8, Option<StrBytes>)>,
}

/// The request, if it is such a one, and of somebody who may send it: others are not told which files there are.
pub(super) fn changed_by(context: &Context, request: &Request) -> Option<Change> {
    // What another broker passes on it has tried.
    let mut change = Change::read(request).filter(|_| !forward::is_passed_on(request))?;
    let cluster = authorization::ResourceType::Cluster;
    let may = || (context.access).may(&request.connection, Operation::AlterConfigs, cluster, CLUSTER);
    let is_of_listeners = change.brokers().next().is_some();
    // The paths are looked at last: a request may have millions.
    let is_tried = (is_of_listeners || change.cordons(context).next().is_some())
        && may()
        && (is_of_listeners || change.wrong_cordon(context).is_some());
    (change.is_tried, change.new_tables) = (is_tried, change.conversions(context, request));
    (is_tried || !change.new_tables.is_empty()).then_some(change)
}

/// Refuses the request, or has it go on.
pub(super) fn try_out(context: &Arc<Context>, request: Request, change: Change, handler: Handler) -> Outcome {
    let context = context.clone();
    Outcome::later(async move {
        if let Some(registry) = context.registry.get()
            && let Some(problem) =
                table_conversion::problem(&context.node, registry.internal_client(), &change.new_tables).await
        {
            return change.refuse(&request, &problem);
        }
        if !change.is_tried {
            return forward::where_it_belongs(&context, request, handler);
        }
        let trying = context.clone();
        match tokio::task::spawn_blocking(move || (change.problem(&trying), change)).await {
            Ok((None, _)) => forward::where_it_belongs(&context, request, handler),
            Ok((Some(problem), change)) => change.refuse(&request, &problem),
            Err(error) => Outcome::Close(error.to_string().into()),
        }
    })
}

impl Change {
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
        Some(Change {
            is_incremental,
            resources,
            is_tried: false,
            new_tables: Vec::new(),
        })
    }

    /// The topics that it makes tables, among those that its sender may change.
    fn conversions(&self, context: &Context, request: &Request) -> Vec<String> {
        // The command makes its own check and can prompt, and a link copies the setting of a table. This is not access control.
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

    /// The brokers whose listeners it changes, each with its id.
    fn brokers(&self) -> impl Iterator<Item = (i32, &Resource)> {
        let is_of_listeners = |resource: &&Resource| {
            let mut names = resource.settings.iter().map(|(name, ..)| name);
            resource.kind == ResourceType::Broker.code()
                && names.any(|name| name.contains("ssl.") || name.contains("sasl."))
        };
        let brokers = self.resources.iter().filter(is_of_listeners);
        brokers.filter_map(|broker| Some((broker.name.parse().ok()?, broker)))
    }

    /// What it adds to this broker's `cordoned.log.dirs`, if the broker has several directories.
    fn cordons(&self, context: &Context) -> impl Iterator<Item = &str> + use<'_> {
        let config = context.config.load();
        let (node_id, has_several) = (config.node_id, !config.further_dirs.is_empty());
        let is_own = move |it: &&Resource| {
            has_several && it.kind == ResourceType::Broker.code() && it.name.parse() == Ok(node_id)
        };
        let settings = self.resources.iter().filter(is_own).flat_map(|it| &it.settings);
        let added = settings.filter(|(name, operation, _)| **name == *CORDONED && [SET, APPEND].contains(operation));
        added.filter_map(|(_, _, value)| value.as_deref())
    }

    /// Why this broker's directories cannot be cordoned so.
    fn wrong_cordon(&self, context: &Context) -> Option<String> {
        let config = context.config.load();
        self.cordons(context).find_map(|value| config.refuse_cordon(value))
    }

    /// Why the listeners cannot be changed so. What else is wrong with the request the controller says.
    fn problem(&self, context: &Context) -> Option<String> {
        if let Some(problem) = self.wrong_cordon(context) {
            return Some(problem);
        }
        let (now, image) = (context.config.load_full(), context.node.image());
        if let Some((other, _)) = self.brokers().find(|(id, _)| *id != now.node_id) {
            return Some(format!(
                "send TLS or SASL changes for broker {other} to that broker, which validates them first"
            ));
        }
        let overrides = match self.is_incremental {
            true => image.overrides(ResourceType::Broker, &now.node_id.to_string()).clone(),
            false => Overrides::new(),
        };
        let (_, broker) = self.brokers().next()?;
        let overrides = broker.applied_to(overrides, |name| now.settings().list(name));
        let wanted = now.with_dynamic(image.overrides(ResourceType::Broker, ""), &overrides);
        let checked = context.entrances.get()?.check(&now, &wanted.ok()?);
        checked.err().map(|error| error.to_string())
    }

    fn refuse(&self, request: &Request, problem: &str) -> Outcome {
        let code = ResponseError::InvalidRequest.code();
        let problem = Some(StrBytes::from_string(format!("Nothing was changed: {problem}")));
        // The two answers have the same fields, and no type in common.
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
                answer(request, &response, true)
            }};
        }
        match self.is_incremental {
            true => refusal!(IncrementalAlterConfigsResponse, incremental_alter_configs_response),
            false => refusal!(AlterConfigsResponse, alter_configs_response),
        }
    }
}

impl Resource {
    /// `list`: the elements that a setting has now.
    fn applied_to(&self, mut overrides: Overrides, list: impl Fn(&str) -> Vec<String>) -> Overrides {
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
