//! IncrementalAlterConfigs (api key 44), versions 0 and 1, and AlterConfigs (api key 33), versions 0 to 2, which
//! replaces all overrides of a resource. It keeps Weir's own settings if it omits them, because its sender may not know them.
//!
//! Each resource is changed atomically, and all changes go into one batch. Broker loggers (type 8) are not stored in
//! the metadata; the request handler deals with them.
//!
//! Unlike in Kafka, an incremental change of a topic can have preconditions: see [`PRECONDITION_PREFIX`].

use std::collections::BTreeSet;

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::alter_configs_request::AlterConfigsResource as LegacyResource;
use kafka_protocol::messages::alter_configs_response::AlterConfigsResourceResponse as LegacyResponse;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use kafka_protocol::messages::{
    AlterConfigsRequest, AlterConfigsResponse, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
};

use node::metadata::decide::{ConfigBudget, MAX_RECORDS_PER_OPERATION, check_lengths, configure};
use node::metadata::image::{Overrides, ResourceType};
use node::metadata::record::{MAX_STRING_LEN, Record};
use node::metadata::topic_name::validate_topic_name;
use weir_config::describe::is_weir_specific;
use weir_view::{PRECONDITION_FAILED, PRECONDITION_PREFIX};

use super::{ApiError, Context, Decision, occurrences};
use crate::error_fields::ErrorFields;

/// The code of the operation that needs no value.
const DELETE_OPERATION: i8 = 1;

/// A config operation (`AlterConfigOp.OpType`).
#[derive(Clone, Copy)]
enum Operation {
    Set,
    Delete,
    Append,
    Subtract,
}

impl Operation {
    fn from_code(code: i8) -> Result<Self, ApiError> {
        match code {
            0 => Ok(Self::Set),
            DELETE_OPERATION => Ok(Self::Delete),
            2 => Ok(Self::Append),
            3 => Ok(Self::Subtract),
            _ => Err(ApiError::invalid_request(format!("Unknown operation type {code}."))),
        }
    }
}

/// Decides an IncrementalAlterConfigs request. Returns one result per resource, in request order.
pub fn incremental_alter_configs(
    context: &Context<'_>,
    request: &IncrementalAlterConfigsRequest,
) -> Decision<IncrementalAlterConfigsResponse> {
    let (records, errors) = decide_each_resource(
        context,
        &request.resources,
        request.validate_only,
        |it| (it.resource_type, it.resource_name.as_str()),
        alter_resource,
    );
    let resources = request.resources.iter().zip(errors);
    let responses = resources.map(|(resource, error)| resource_response(resource, error));
    Decision {
        records,
        response: IncrementalAlterConfigsResponse::default().with_responses(responses.collect()),
    }
}

/// Decides each resource with `alter`. Returns the records to append, and each resource's error in request order.
fn decide_each_resource<R>(
    context: &Context<'_>,
    resources: &[R],
    validate_only: bool,
    key: fn(&R) -> (i8, &str),
    alter: fn(&Context<'_>, &mut ConfigBudget, &R) -> Result<Vec<Record>, ApiError>,
) -> (Vec<Record>, Vec<Option<ApiError>>) {
    let counts = occurrences(resources.iter().map(key));
    let mut budget = ConfigBudget::new(&context.plain());
    let mut records = Vec::new();
    let mut errors = Vec::with_capacity(resources.len());
    for resource in resources {
        let result = match counts[&key(resource)] {
            1 => alter(context, &mut budget, resource),
            _ => Err(ApiError::invalid_request("Each resource may be named at most once.")),
        };
        errors.push(result.map(|changes| records.extend(changes)).err());
    }
    if records.len() > MAX_RECORDS_PER_OPERATION {
        errors.fill(Some(ApiError::too_many_records()));
        records.clear();
    }
    if validate_only {
        records.clear();
    }
    (records, errors)
}

/// Returns one record for each property of the resource whose value changes.
fn alter_resource(
    context: &Context<'_>,
    budget: &mut ConfigBudget,
    resource: &AlterConfigsResource,
) -> Result<Vec<Record>, ApiError> {
    let name = resource.resource_name.as_str();
    check_configs(resource)?;
    let kind = parse_resource_type(resource.resource_type)?;
    check_resource_name(context, kind, name)?;

    let current = context.image.overrides(kind, name);
    let mut overrides = current.clone();
    let mut altered = Vec::new();
    for config in &resource.configs {
        match config.name.strip_prefix(PRECONDITION_PREFIX) {
            Some(property) if kind == ResourceType::Topic => {
                check_precondition(current, property, config.value.as_deref())?
            }
            _ => {
                alter_property(context, kind, config, &mut overrides)?;
                altered.push(config.name.as_str());
            }
        }
    }
    if kind == ResourceType::Link {
        let checked = link::definition::check_credentials(current, &overrides, &altered);
        checked.map_err(|problem| ApiError::new(ResponseError::InvalidConfig, problem))?;
    }
    let altered = altered.into_iter();
    Ok(configure(&context.plain(), budget, kind, name, &overrides, altered)?)
}

/// A property without an override counts as empty.
fn check_precondition(current: &Overrides, property: &str, expected: Option<&str>) -> Result<(), ApiError> {
    if current.get(property).map_or("", |it| it.trim()) == expected.unwrap_or_default().trim() {
        return Ok(());
    }
    let message = format!("{property:.100} {PRECONDITION_FAILED}: try again.");
    Err(ApiError::new(ResponseError::InvalidUpdateVersion, message))
}

/// Decides an AlterConfigs request, which replaces all overrides. Returns one result per resource, in request order.
pub fn alter_configs(context: &Context<'_>, request: &AlterConfigsRequest) -> Decision<AlterConfigsResponse> {
    let (records, errors) = decide_each_resource(
        context,
        &request.resources,
        request.validate_only,
        |it| (it.resource_type, it.resource_name.as_str()),
        replace_resource,
    );
    let results = request.resources.iter().zip(errors).map(|(resource, error)| {
        LegacyResponse::default()
            .with_resource_type(resource.resource_type)
            .with_resource_name(resource.resource_name.clone())
            .with_error(&error)
    });
    Decision {
        records,
        response: AlterConfigsResponse::default().with_responses(results.collect()),
    }
}

/// Returns the records that replace all overrides of one resource.
fn replace_resource(
    context: &Context<'_>,
    budget: &mut ConfigBudget,
    resource: &LegacyResource,
) -> Result<Vec<Record>, ApiError> {
    let name = resource.resource_name.as_str();
    let mut overrides = Overrides::new();
    for config in &resource.configs {
        let property = config.name.as_str();
        let Some(value) = config.value.as_deref() else {
            return Err(null_value_error(property));
        };
        check_lengths(property, Some(value))?;
        if overrides.insert(property.to_owned(), value.to_owned()).is_some() {
            return Err(duplicate_key_error(property));
        }
    }
    let kind = parse_resource_type(resource.resource_type)?;
    check_resource_name(context, kind, name)?;
    let current = context.image.overrides(kind, name);
    // Keep the link's settings, so that replacing the overrides does not detach a mirror topic from its link.
    let marks = current
        .iter()
        .filter(|(name, _)| kind == ResourceType::Topic && link::definition::is_mark(name));
    overrides.extend(marks.map(|(name, value)| (name.clone(), value.clone())));
    let is_kept = |name: &str| matches!(kind, ResourceType::Topic | ResourceType::Broker) && is_weir_specific(name);
    for (name, value) in current.iter().filter(|(name, _)| is_kept(name)) {
        overrides.entry(name.clone()).or_insert_with(|| value.clone());
    }
    let properties: BTreeSet<&str> = current.keys().chain(overrides.keys()).map(String::as_str).collect();
    let properties = properties.into_iter();
    Ok(configure(&context.plain(), budget, kind, name, &overrides, properties)?)
}

pub(crate) fn parse_resource_type(code: i8) -> Result<ResourceType, ApiError> {
    ResourceType::from_code(code).ok_or_else(|| ApiError::invalid_request(format!("Unknown resource type {code}.")))
}

/// Rejects duplicate properties, oversized ones, and null values outside of deletions.
fn check_configs(resource: &AlterConfigsResource) -> Result<(), ApiError> {
    let mut names = BTreeSet::new();
    for config in &resource.configs {
        let name = config.name.as_str();
        if !names.insert(name) {
            return Err(duplicate_key_error(name));
        }
        if config.value.is_none() && config.config_operation != DELETE_OPERATION {
            return Err(null_value_error(name));
        }
        Operation::from_code(config.config_operation)?;
        check_lengths(name, config.value.as_deref())?;
    }
    Ok(())
}

fn null_value_error(property: &str) -> ApiError {
    ApiError::invalid_request(format!("Null value not supported: property '{property}' has no value."))
}

fn duplicate_key_error(property: &str) -> ApiError {
    ApiError::invalid_request(format!(
        "There are duplicate config keys: '{property}' is given more than once."
    ))
}

fn check_resource_name(context: &Context<'_>, kind: ResourceType, name: &str) -> Result<(), ApiError> {
    if name.len() > MAX_STRING_LEN {
        return Err(ApiError::invalid_request(format!(
            "A resource name can have at most {MAX_STRING_LEN} bytes."
        )));
    }
    match kind {
        ResourceType::Topic if name.is_empty() => Err(ApiError::invalid_request(
            "Default topic resources are not allowed. Specify a topic name.",
        )),
        ResourceType::Topic => validate_topic_name(name)
            .map_err(|invalid| ApiError::new(ResponseError::InvalidTopicException, invalid.to_string())),
        ResourceType::Broker if name.is_empty() => Ok(()),
        ResourceType::Broker => match name.parse::<i32>() {
            Ok(id) if id == context.settings.node_id || context.image.broker(id).is_some() => Ok(()),
            Ok(_) => {
                let node_id = context.settings.node_id;
                Err(ApiError::invalid_request(format!(
                    "Unexpected broker id {name}: this is broker {node_id}."
                )))
            }
            Err(_) => Err(ApiError::invalid_request(format!(
                "Node id must be an integer, but it is '{name}'."
            ))),
        },
        ResourceType::ClientMetrics if name.is_empty() => {
            Err(ApiError::invalid_request("Subscription name can't be empty."))
        }
        ResourceType::Group if name.is_empty() => Err(ApiError::invalid_request(
            "Default group resources are not allowed. Specify a group name.",
        )),
        ResourceType::ClientMetrics | ResourceType::Group | ResourceType::Link => Ok(()),
    }
}

fn alter_property(
    context: &Context<'_>,
    kind: ResourceType,
    config: &AlterableConfig,
    overrides: &mut Overrides,
) -> Result<(), ApiError> {
    let name = config.name.as_str();
    let given = config.value.as_deref().unwrap_or_default();
    let value = match Operation::from_code(config.config_operation)? {
        Operation::Delete => {
            overrides.remove(name);
            return Ok(());
        }
        Operation::Set => given.to_owned(),
        operation @ (Operation::Append | Operation::Subtract) => {
            if !context.configs.is_list(kind, name) {
                let message = format!("Can't APPEND to key {name}, or SUBTRACT from it: its type is not LIST.");
                return Err(ApiError::new(ResponseError::InvalidConfig, message));
            }
            let current = overrides
                .get(name)
                .cloned()
                .or_else(|| context.configs.default_value(kind, name))
                .unwrap_or_default();
            let value = apply_list_operation(&current, operation, given);
            check_lengths(name, Some(&value))?;
            value
        }
    };
    overrides.insert(name.to_owned(), value);
    Ok(())
}

/// Appends the missing elements, or removes the first occurrence of each subtracted one. As in Kafka, whitespace is
/// part of an element. The result is validated later.
fn apply_list_operation(current: &str, operation: Operation, given: &str) -> String {
    let mut list: Vec<&str> = current.split(',').filter(|element| !element.is_empty()).collect();
    for element in split_like_java(given) {
        let position = list.iter().position(|other| *other == element);
        match (operation, position) {
            (Operation::Subtract, Some(position)) => drop(list.remove(position)),
            (Operation::Subtract, None) | (_, Some(_)) => {}
            (_, None) => list.push(element),
        }
    }
    list.join(",")
}

/// Splits like Java's `String.split`: trailing empty elements are dropped, but "" yields one empty element.
fn split_like_java(text: &str) -> impl Iterator<Item = &str> {
    let kept = text.trim_end_matches(',');
    let only_commas = kept.is_empty() && !text.is_empty();
    kept.split(',').filter(move |_| !only_commas)
}

pub(crate) fn resource_response(
    resource: &AlterConfigsResource,
    error: Option<ApiError>,
) -> AlterConfigsResourceResponse {
    AlterConfigsResourceResponse::default()
        .with_resource_type(resource.resource_type)
        .with_resource_name(resource.resource_name.clone())
        .with_error(&error)
}
