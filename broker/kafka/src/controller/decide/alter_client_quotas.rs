//! AlterClientQuotas (api key 49), versions 0 and 1.
//!
//! Each entity is changed atomically and gets one result. Deviations: a duplicated entity is not changed, whereas Kafka
//! returns an error but applies the first entry; an `ip` must be an address, whereas Kafka resolves host names.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::alter_client_quotas_request::{EntryData, OpData};
use kafka_protocol::messages::alter_client_quotas_response::{EntityData, EntryData as Answered};
use kafka_protocol::messages::{AlterClientQuotasRequest, AlterClientQuotasResponse};
use kafka_protocol::protocol::StrBytes;
use node::metadata::decide::MAX_RECORDS_PER_OPERATION;
use node::metadata::image::Image;
use node::metadata::record::{ClientQuotaRecord, EntityPart, Record};
use security::quota::Kind;
use weir_network::quotas::entity_of;

use super::{ApiError, Decision, occurrences};
use crate::error_fields::ErrorFields;

/// The maximum number of entities with quotas.
const MAX_ENTITIES: usize = 50_000;
/// The maximum length of an entity name.
const MAX_NAME_BYTES: usize = 1024;

/// Decides an AlterClientQuotas request.
pub fn alter_client_quotas(image: &Image, request: &AlterClientQuotasRequest) -> Decision<AlterClientQuotasResponse> {
    let entities: Vec<Vec<EntityPart>> = request.entries.iter().map(entity_parts).collect();
    let mut counts = occurrences(entities.iter().map(Vec::as_slice));
    let (mut records, mut results) = (Vec::new(), Vec::new());
    let mut capacity = MAX_ENTITIES.saturating_sub(image.client_quotas().len());
    for (parts, entry) in entities.iter().zip(&request.entries) {
        let changed = match counts.remove(parts.as_slice()) {
            None => continue,
            Some(1) => alter(image, parts, &entry.ops, &mut capacity),
            Some(_) => Err(ApiError::invalid_request(
                "The request names this entity more than once.",
            )),
        };
        results.push((parts, changed.map(|changed| records.extend(changed)).err()));
    }
    let too_many = (records.len() > MAX_RECORDS_PER_OPERATION).then(ApiError::too_many_records);
    if request.validate_only || too_many.is_some() {
        records.clear();
    }
    let entries = results
        .iter()
        .map(|(parts, error)| entity_result(parts, too_many.as_ref().or(error.as_ref())));
    Decision {
        records,
        response: AlterClientQuotasResponse::default().with_entries(entries.collect()),
    }
}

/// The entity's components, sorted by type. For a duplicated type the last name wins, as in Kafka.
fn entity_parts(entry: &EntryData) -> Vec<EntityPart> {
    let by_type: BTreeMap<_, _> = entry.entity.iter().map(|it| (it.entity_type.as_str(), it)).collect();
    let parts = by_type.into_values().map(|it| EntityPart {
        entity_type: it.entity_type.to_string(),
        entity_name: it.entity_name.as_ref().map(|name| name.to_string()),
    });
    parts.collect()
}

/// Returns the records for one entity. `capacity` is how many more entities may get quotas.
fn alter(image: &Image, parts: &[EntityPart], ops: &[OpData], capacity: &mut usize) -> Result<Vec<Record>, ApiError> {
    let entity = entity_of(parts).map_err(ApiError::invalid_request)?;
    let before = image.client_quotas().get(parts);
    let (mut records, mut keys) = (Vec::new(), BTreeSet::new());
    for op in ops {
        let key = op.key.as_str();
        if !keys.insert(key) {
            return Err(ApiError::invalid_request(format!(
                "The request names {key} more than once."
            )));
        }
        if !op.remove {
            let Some(kind) = Kind::of_key(key).filter(|kind| entity.can_have(*kind)) else {
                let known = Kind::ALL.into_iter().filter(|kind| entity.can_have(*kind));
                let known = known.map(Kind::key).collect::<Vec<_>>().join(", ");
                let message = format!("Invalid configuration key {key}. Valid keys for this entity: {known}.");
                return Err(ApiError::invalid_request(message));
            };
            kind.check(op.value).map_err(ApiError::invalid_request)?;
        }
        let after = (!op.remove).then_some(op.value);
        if before.and_then(|values| values.get(key).copied()) != after {
            records.push(Record::ClientQuota(ClientQuotaRecord {
                entity: parts.to_vec(),
                key: key.to_owned(),
                value: after.unwrap_or_default(),
                remove: op.remove,
            }));
        }
    }
    if before.is_none() && !records.is_empty() {
        check_new_entity(parts, capacity)?;
    }
    Ok(records)
}

fn check_new_entity(parts: &[EntityPart], capacity: &mut usize) -> Result<(), ApiError> {
    if parts
        .iter()
        .flat_map(|it| &it.entity_name)
        .any(|name| name.len() > MAX_NAME_BYTES)
    {
        return Err(ApiError::invalid_request(format!(
            "An entity name must not exceed {MAX_NAME_BYTES} bytes."
        )));
    }
    *capacity = capacity.checked_sub(1).ok_or_else(|| {
        let message =
            format!("At most {MAX_ENTITIES} entities can have quotas. Remove some, and set a default quota instead.");
        ApiError::new(ResponseError::PolicyViolation, message)
    })?;
    Ok(())
}

fn entity_result(parts: &[EntityPart], error: Option<&ApiError>) -> Answered {
    let part = |it: &EntityPart| {
        EntityData::default()
            .with_entity_type(StrBytes::from_string(it.entity_type.clone()))
            .with_entity_name(it.entity_name.clone().map(StrBytes::from_string))
    };
    Answered::default()
        .with_error(error)
        .with_entity(parts.iter().map(part).collect())
}
