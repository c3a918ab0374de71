//! DescribeConfigs, versions 1 to 4.
//!
//! Describes topics, this broker, the cluster-wide broker defaults (the empty name), groups, client metrics
//! subscriptions, links and broker loggers. As in Kafka's `ConfigHelper`, a missing topic gets
//! UNKNOWN_TOPIC_OR_PARTITION and another broker's id gets INVALID_REQUEST.
//!
//! Clients cannot reach a controller-only node, so a broker adds that node's part of a link's report to its own.

use std::collections::BTreeSet;
use std::sync::Arc;

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult, DescribeConfigsSynonym,
};
use kafka_protocol::messages::{DescribeConfigsRequest, DescribeConfigsResponse, ResponseHeader};
use kafka_protocol::protocol::{Decodable, HeaderVersion, StrBytes};
use link::definition::is_secret;
use node::metadata::decide::Refusal;
use node::metadata::image::{Image, Overrides, ResourceType};
use node::metadata::topic_name::{is_internal_topic, validate_topic_name};
use weir_config::describe::{
    describe_all_brokers, describe_broker, describe_client_metrics, describe_group, describe_topic,
};
use weir_config::topic::TopicKind;
use weir_config::{BrokerConfig, ConfigEntry};
use weir_network::connection::{Outcome, Request};
use weir_network::peers::Forwarded;
use weir_settings::ConfigSource;
use weir_wire::{BodyWriter, EncodeError, Response};

use super::guard::denial_message;
use super::response_budget::{ResponseBudget, TOO_LARGE, TOO_LARGE_MESSAGE, check_count};
use super::{Context, forward};
use crate::controller::decide::{ApiError, parse_resource_type};
use crate::controller::describe::BROKER_LOGGER;
use crate::error_fields::ErrorFields;
use crate::live_config::controller_settings;
use crate::loggers::Level;

/// The maximum number of resources that are described on the connection's task. More would block it too long.
const MAX_INLINE_RESOURCES: usize = 4;

/// The first version with compact types.
const FIRST_FLEXIBLE_VERSION: i16 = 4;

/// The source of a logger's level (`DYNAMIC_BROKER_LOGGER_CONFIG`).
const LOGGER_CONFIG_SOURCE: i8 = 6;

pub(super) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let body: DescribeConfigsRequest = or_close!(request.decode());
    let keys = |resource: &DescribeConfigsResource| resource.configuration_keys.as_ref().map_or(0, Vec::len);
    let count = body.resources.iter().map(|resource| 1 + keys(resource)).sum();
    or_close!(check_count(&context.limits, count));
    if !body.resources.iter().any(|it| is_cluster_link(it.resource_type))
        || forward::is_forwarded(&request)
        || !has_dedicated_controller(context)
    {
        return respond(context, request, body, Vec::new());
    }
    let context = context.clone();
    Outcome::later(async move {
        let relayed = links_from_controller(&context, &request).await.unwrap_or_default();
        respond(&context, request, body, relayed)
    })
}

fn is_cluster_link(resource_type: i8) -> bool {
    matches!(ResourceType::from_code(resource_type), Some(ResourceType::Link))
}

/// Whether the active controller is a controller-only node.
fn has_dedicated_controller(context: &Context) -> bool {
    let leader = context.node.metadata_partition().known_leader();
    leader.is_some_and(|(id, _)| !context.node.image().hosts_replicas(id))
}

/// The links in the controller's response to the same request. `None` if it does not respond, or is this node.
async fn links_from_controller(context: &Context, request: &Request) -> Option<Vec<DescribeConfigsResult>> {
    let cluster = context.cluster_if_not_controller()?;
    let Forwarded::Answered(frame) = forward::send_to_controller(cluster, request).await else {
        return None;
    };
    let (mut bytes, version) = (frame.get(size_of::<i32>()..)?, request.header.api_version);
    ResponseHeader::decode(&mut bytes, DescribeConfigsResponse::header_version(version)).ok()?;
    let mut results = DescribeConfigsResponse::decode(&mut bytes, version).ok()?.results;
    results.retain(|it| is_cluster_link(it.resource_type));
    Some(results)
}

/// Builds the response. `relayed` has the cluster link descriptions from a controller-only node.
fn respond(
    context: &Arc<Context>,
    request: Request,
    body: DescribeConfigsRequest,
    relayed: Vec<DescribeConfigsResult>,
) -> Outcome {
    if body.resources.len() <= MAX_INLINE_RESOURCES {
        return encode(context, &request, &body, &relayed).into();
    }
    let context = context.clone();
    Outcome::large(move || encode(&context, &request, &body, &relayed).into())
}

fn encode(
    context: &Context,
    request: &Request,
    body: &DescribeConfigsRequest,
    relayed: &[DescribeConfigsResult],
) -> Result<Response, EncodeError> {
    let (config, image) = (context.config.load(), context.node.image());
    let mut budget = ResponseBudget::new(&context.limits);
    let mut out = BodyWriter::new(&request.header, request.header.api_version >= FIRST_FLEXIBLE_VERSION);
    let no_throttle = 0;
    out.fields().i32(no_throttle);
    out.fields().length(body.resources.len());
    let mut failed = false;
    for resource in &body.resources {
        let entries = if budget.is_exhausted() {
            Err(ApiError::new(TOO_LARGE, TOO_LARGE_MESSAGE))
        } else if let Err(error) = context
            .authorizer(request)
            .check_config_resource(resource.resource_type, &resource.resource_name)
        {
            Err(ApiError::new(error, denial_message(error).to_string()))
        } else {
            describe(context, &config, &image, resource, relayed)
        };
        failed |= entries.is_err();
        let result = match entries {
            Ok(entries) => filtered_result(resource, entries, body),
            Err(error) => empty_result(resource).with_error(&error),
        };
        budget.consume(out.item(&result)?);
    }
    out.fields().no_tagged_fields();
    Ok(out.finish()?.failed(failed))
}

fn describe(
    context: &Context,
    config: &BrokerConfig,
    image: &Image,
    resource: &DescribeConfigsResource,
    relayed: &[DescribeConfigsResult],
) -> Result<Vec<DescribeConfigsResourceResult>, ApiError> {
    let name = resource.resource_name.as_str();
    if resource.resource_type == BROKER_LOGGER {
        check_own_broker_id(config, name)?;
        return Ok(context.loggers.levels().into_iter().map(logger_entry).collect());
    }
    let kind = parse_resource_type(resource.resource_type)?;
    let overrides = image.overrides(kind, name);
    let entries = match kind {
        ResourceType::Topic => {
            validate_topic_name(name)
                .map_err(|error| ApiError::new(ResponseError::InvalidTopicException, error.to_string()))?;
            if image.topic(name).is_none() {
                return Err(Refusal::no_topic(name).into());
            }
            let kind = if is_internal_topic(name) {
                TopicKind::Internal
            } else {
                TopicKind::User
            };
            describe_topic(config, overrides, kind)
        }
        ResourceType::Broker if name.is_empty() => describe_all_brokers(config),
        ResourceType::Broker => {
            check_own_broker_id(config, name)?;
            let mut entries = describe_broker(config);
            // This default depends on the number of brokers.
            let replicas = controller_settings(config, image).default_replication_factor;
            let entry = entries.iter_mut().find(|it| it.name == "default.replication.factor");
            entry.into_iter().for_each(|it| it.set_default(replicas.to_string()));
            entries
        }
        ResourceType::Group | ResourceType::ClientMetrics if name.is_empty() => {
            return Err(ApiError::invalid_request(
                "The group or subscription name must not be empty.",
            ));
        }
        ResourceType::Group => describe_group(config, overrides),
        ResourceType::ClientMetrics => describe_client_metrics(overrides),
        ResourceType::Link => return Ok(describe_link(context, name, overrides, relayed)),
    };
    Ok(entries.into_iter().map(config_entry).collect())
}

/// The link's settings, with secrets hidden, followed by this node's status report.
fn describe_link(
    context: &Context,
    link: &str,
    settings: &Overrides,
    relayed: &[DescribeConfigsResult],
) -> Vec<DescribeConfigsResourceResult> {
    let entry = |name: String, value: Option<String>| {
        DescribeConfigsResourceResult::default()
            .with_name(name.into())
            .with_is_sensitive(value.is_none())
            .with_value(value.map(StrBytes::from_string))
            .with_config_source(ConfigSource::DynamicTopic.id())
    };
    let shown = |(name, value): (&String, &String)| entry(name.clone(), (!is_secret(name)).then(|| value.clone()));
    let mut report = context.links.get().and_then(|links| links.refresh_report(link));
    let of_controller = relayed.iter().find(|it| it.resource_name.as_str() == link);
    if let (Some(report), Some(result)) = (&mut report, of_controller) {
        let entries = result.configs.iter();
        report.add_survey(entries.filter_map(|it| Some((it.name.as_str(), it.value.as_ref()?.as_str()))));
    }
    let pieces = report.iter().flat_map(link::Report::pieces);
    let reported = pieces.map(|(name, piece)| entry(name, Some(piece)).with_read_only(true));
    settings.iter().map(shown).chain(reported).collect()
}

fn check_own_broker_id(config: &BrokerConfig, name: &str) -> Result<(), ApiError> {
    match name.parse::<i32>() {
        Ok(id) if id == config.node_id => Ok(()),
        _ => Err(ApiError::invalid_request(format!(
            "Unexpected broker id '{name}': this is broker {}.",
            config.node_id
        ))),
    }
}

fn config_entry(entry: ConfigEntry) -> DescribeConfigsResourceResult {
    let text = StrBytes::from_string;
    let synonyms = entry.synonyms.into_iter().map(|synonym| {
        DescribeConfigsSynonym::default()
            .with_name(text(synonym.name))
            .with_value(synonym.value.map(text))
            .with_source(synonym.source.id())
    });
    DescribeConfigsResourceResult::default()
        .with_name(text(entry.name))
        .with_value(entry.value.map(text))
        .with_read_only(entry.read_only)
        .with_config_source(entry.source.id())
        .with_is_sensitive(entry.sensitive)
        .with_synonyms(synonyms.collect())
        .with_config_type(entry.kind.id())
        .with_documentation(Some(text(entry.documentation)))
}

fn logger_entry((name, level): (String, Level)) -> DescribeConfigsResourceResult {
    DescribeConfigsResourceResult::default()
        .with_name(StrBytes::from_string(name))
        .with_value(Some(StrBytes::from_static_str(level.name())))
        .with_config_source(LOGGER_CONFIG_SOURCE)
        // Kafka always sends empty documentation for loggers, even if none was requested.
        .with_documentation(Some(StrBytes::default()))
}

/// Keeps only the keys, synonyms and documentation that the request asks for.
fn filtered_result(
    resource: &DescribeConfigsResource,
    mut entries: Vec<DescribeConfigsResourceResult>,
    request: &DescribeConfigsRequest,
) -> DescribeConfigsResult {
    if let Some(names) = resource.configuration_keys.as_ref().filter(|names| !names.is_empty()) {
        let names: BTreeSet<&str> = names.iter().map(StrBytes::as_str).collect();
        entries.retain(|entry| names.contains(entry.name.as_str()));
    }
    for entry in &mut entries {
        if !request.include_synonyms {
            entry.synonyms.clear();
        }
        if !request.include_documentation && resource.resource_type != BROKER_LOGGER {
            entry.documentation = None;
        }
    }
    empty_result(resource).with_configs(entries)
}

fn empty_result(resource: &DescribeConfigsResource) -> DescribeConfigsResult {
    // On success Kafka sends an empty message, not null.
    DescribeConfigsResult::default()
        .with_error_message(Some(StrBytes::new()))
        .with_resource_type(resource.resource_type)
        .with_resource_name(resource.resource_name.clone())
}

#[cfg(test)]
mod tests;
