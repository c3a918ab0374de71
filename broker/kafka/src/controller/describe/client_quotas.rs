//! DescribeClientQuotas (api key 48), versions 0 and 1 (Kafka: `ClientQuotasImage.describe`).

use std::collections::BTreeSet;

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::describe_client_quotas_request::ComponentData;
use kafka_protocol::messages::describe_client_quotas_response::{EntityData, EntryData, ValueData};
use kafka_protocol::messages::{DescribeClientQuotasRequest, DescribeClientQuotasResponse};
use kafka_protocol::protocol::StrBytes;
use node::metadata::image::{ClientQuotas, QuotaValues};
use node::metadata::record::EntityPart;
use security::quota::{CLIENT_ID, IP, USER};

use crate::controller::decide::ApiError;
use crate::error_fields::ErrorFields;

const ENTITY_TYPES: [&str; 3] = [USER, CLIENT_ID, IP];

/// The match types of a filter component.
const MATCH_EXACT: i8 = 0;
const MATCH_DEFAULT: i8 = 1;
const MATCH_SPECIFIED: i8 = 2;

/// Builds the DescribeClientQuotas response.
pub fn describe_client_quotas(
    quotas: &ClientQuotas,
    request: &DescribeClientQuotasRequest,
) -> DescribeClientQuotasResponse {
    let found = quotas.iter().filter(|(parts, _)| matches_filter(parts, request));
    match check_filter(&request.components) {
        Ok(()) => DescribeClientQuotasResponse::default()
            .with_error_message(Some(StrBytes::default()))
            .with_entries(Some(found.map(to_quota_entry).collect())),
        Err(error) => DescribeClientQuotasResponse::default()
            .with_error(&error)
            .with_entries(None),
    }
}

/// A strict filter matches only entities without additional components.
fn matches_filter(parts: &[EntityPart], request: &DescribeClientQuotasRequest) -> bool {
    let is_matched = |wanted: &ComponentData| {
        let part = parts.iter().find(|part| part.entity_type == *wanted.entity_type);
        part.is_some_and(|part| {
            wanted.match_type == MATCH_SPECIFIED || part.entity_name.as_deref() == wanted._match.as_deref()
        })
    };
    request.components.iter().all(is_matched) && (!request.strict || parts.len() == request.components.len())
}

fn to_quota_entry((parts, values): (&[EntityPart], &QuotaValues)) -> EntryData {
    let text = |text: &String| StrBytes::from_string(text.clone());
    let part = |it: &EntityPart| {
        EntityData::default()
            .with_entity_type(text(&it.entity_type))
            .with_entity_name(it.entity_name.as_ref().map(text))
    };
    let value = |(key, value): (&String, &f64)| ValueData::default().with_key(text(key)).with_value(*value);
    EntryData::default()
        .with_entity(parts.iter().map(part).collect())
        .with_values(values.iter().map(value).collect())
}

fn check_filter(components: &[ComponentData]) -> Result<(), ApiError> {
    let invalid = |message: String| Err(ApiError::new(ResponseError::InvalidRequest, message));
    let mut types = BTreeSet::new();
    for component in components {
        let kind = component.entity_type.as_str();
        if kind.is_empty() {
            return invalid("A filter component has no entity type.".to_owned());
        }
        if types.contains(kind) {
            return invalid(format!("Entity type {kind} appears more than once in the filter."));
        }
        if !ENTITY_TYPES.contains(&kind) {
            return Err(ApiError::new(
                ResponseError::UnsupportedVersion,
                format!("Unsupported entity type {kind}."),
            ));
        }
        match (component.match_type, &component._match) {
            (MATCH_EXACT, Some(_)) | (MATCH_DEFAULT | MATCH_SPECIFIED, None) => {}
            (MATCH_EXACT, None) => return invalid(format!("The filter component for {kind} requires a name.")),
            (MATCH_DEFAULT | MATCH_SPECIFIED, Some(_)) => {
                return invalid(format!("The filter component for {kind} must not have a name."));
            }
            (other, _) => return invalid(format!("Unknown match type {other}.")),
        }
        types.insert(kind);
    }
    if types.contains(IP) && types.len() > 1 {
        return invalid("A filter cannot combine ip with user or client-id.".to_owned());
    }
    Ok(())
}
