//! AlterUserScramCredentials, and the creation of a cluster's initial users.
//!
//! As in Kafka, each user gets a separate result and may appear only once in a request. Unlike in Kafka, the number of
//! users and the size of names and salts are limited, and deleting a user revokes its delegation tokens.

use std::collections::BTreeMap;

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use kafka_protocol::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use kafka_protocol::messages::{AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse};
use kafka_protocol::protocol::StrBytes;
use node::metadata::decide::MAX_RECORDS_PER_OPERATION;
use node::metadata::image::Image;
use node::metadata::record::{Record, RemoveUserScramCredentialRecord, UserScramCredentialRecord};
use security::sasl::{Credential, Hash, ITERATIONS};
use weir_config::users::{MAX_INITIAL_USERS, UsersConfig};

use super::delegation_tokens::removal_record;
use super::{ApiError, Decision};
use crate::error_fields::ErrorFields;

/// The maximum size of a user name or salt.
const MAX_FIELD_BYTES: usize = 1024;

/// Sets and deletes credentials. The last user's credentials cannot be deleted if the next startup would then recreate
/// the initial users.
pub fn alter_users(
    image: &Image,
    config: &UsersConfig,
    request: &AlterUserScramCredentialsRequest,
) -> Decision<AlterUserScramCredentialsResponse> {
    if request.deletions.len() + request.upsertions.len() > MAX_RECORDS_PER_OPERATION {
        return Decision::without_records(uniform_response(request, Some(&ApiError::too_many_records())));
    }
    let deletions = request
        .deletions
        .iter()
        .map(|it| (&it.name, deletion_record(image, it)));
    let upsertions = request.upsertions.iter().map(|it| (&it.name, upsertion_record(it)));
    let mut changes: BTreeMap<&StrBytes, Result<Record, ApiError>> = BTreeMap::new();
    for (user, change) in deletions.chain(upsertions) {
        let mark_duplicate = |first: &mut Result<Record, ApiError>| {
            let message =
                "A user's credentials cannot be altered twice in the same request. Send one request per mechanism.";
            // Keep the first error.
            if first.is_ok() {
                *first = Err(ApiError::new(ResponseError::DuplicateResource, message));
            }
        };
        changes.entry(user).and_modify(mark_duplicate).or_insert(change);
    }
    let (max_users, mut left) = (config.max_users, image.credentials().len());
    let mut capacity = max_users.saturating_sub(image.credentials().len());
    let (mut records, mut results) = (Vec::new(), Vec::new());
    for (user, change) in changes {
        let outcome = change.and_then(|record| {
            if image.credentials().of_user(user).next().is_none() {
                let message = format!("The user limit is reached (weir.max.users={max_users}). Delete a user or raise the limit.");
                capacity = (capacity.checked_sub(1)).ok_or(ApiError::new(ResponseError::PolicyViolation, message))?;
            }
            if matches!(record, Record::RemoveUserScramCredential(_)) {
                if left == 1 && config.creates_users() {
                    let message = "Cannot delete the last user: the next start would recreate the first users with their initial \
                                   passwords. Unset weir.admin.user and weir.initial.users first.";
                    return Err(ApiError::new(ResponseError::PolicyViolation, message));
                }
                left -= 1;
                if image.credentials().of_user(user).count() == 1 {
                    let owner = format!("User:{}", user.as_str());
                    let owned = image.delegation_tokens().iter().filter(|it| it.owner == owner);
                    records.extend(owned.map(removal_record));
                }
            }
            records.push(record);
            Ok(())
        });
        results.push(user_result(user, outcome.err().as_ref()));
    }
    let response = AlterUserScramCredentialsResponse::default().with_results(results);
    Decision { records, response }
}

/// Creates a starting node's initial users, unless the cluster has a user. Nodes that start together therefore create
/// them only once, and never reset a changed password.
pub fn add_first_user(
    image: &Image,
    request: &AlterUserScramCredentialsRequest,
) -> Decision<AlterUserScramCredentialsResponse> {
    let wanted = request.upsertions.iter().filter(|_| image.credentials().is_empty());
    match wanted
        .take(Hash::ALL.len() * (1 + MAX_INITIAL_USERS))
        .map(upsertion_record)
        .collect()
    {
        Ok(records) => Decision {
            records,
            response: uniform_response(request, None),
        },
        Err(error) => Decision::without_records(uniform_response(request, Some(&error))),
    }
}

fn deletion_record(image: &Image, deletion: &ScramCredentialDeletion) -> Result<Record, ApiError> {
    let hash = scram_hash_algorithm(&deletion.name, deletion.mechanism)?;
    if image.credentials().get(&deletion.name, hash.id()).is_none() {
        let message = "The credential to delete does not exist.";
        return Err(ApiError::new(ResponseError::ResourceNotFound, message));
    }
    Ok(Record::RemoveUserScramCredential(RemoveUserScramCredentialRecord {
        name: deletion.name.to_string(),
        mechanism: hash.id(),
    }))
}

fn upsertion_record(upsertion: &ScramCredentialUpsertion) -> Result<Record, ApiError> {
    let hash = scram_hash_algorithm(&upsertion.name, upsertion.mechanism)?;
    let iterations = u32::try_from(upsertion.iterations).unwrap_or(0);
    if !ITERATIONS.contains(&iterations) {
        let (min, max) = ITERATIONS.into_inner();
        let how = if iterations < min { "few" } else { "many" };
        return Err(unacceptable_credential(format!(
            "Too {how} iterations: the count must be between {min} and {max}."
        )));
    }
    if upsertion.name.len().max(upsertion.salt.len()) > MAX_FIELD_BYTES {
        return Err(unacceptable_credential(format!(
            "The user name and the salt must not exceed {MAX_FIELD_BYTES} bytes each."
        )));
    }
    if upsertion.salted_password.is_empty() {
        return Err(unacceptable_credential("The salted password must not be empty."));
    }
    let credential = Credential::of_salted(hash, &upsertion.salted_password, &upsertion.salt, iterations);
    Ok(Record::UserScramCredential(UserScramCredentialRecord {
        name: upsertion.name.to_string(),
        mechanism: hash.id(),
        salt: credential.salt,
        stored_key: credential.stored_key,
        server_key: credential.server_key,
        iterations: upsertion.iterations,
    }))
}

fn scram_hash_algorithm(user: &str, mechanism: i8) -> Result<Hash, ApiError> {
    if user.is_empty() {
        return Err(unacceptable_credential("The user name must not be empty."));
    }
    let message = "Unknown SCRAM mechanism. Use SCRAM-SHA-256 or SCRAM-SHA-512.";
    Hash::with_id(mechanism).ok_or_else(|| ApiError::new(ResponseError::UnsupportedSaslMechanism, message))
}

fn unacceptable_credential(message: impl Into<String>) -> ApiError {
    ApiError::new(ResponseError::UnacceptableCredential, message)
}

/// Gives every user in the request the same result.
fn uniform_response(
    request: &AlterUserScramCredentialsRequest,
    error: Option<&ApiError>,
) -> AlterUserScramCredentialsResponse {
    let deleted = request.deletions.iter().map(|it| &it.name);
    let mut users: Vec<_> = deleted.chain(request.upsertions.iter().map(|it| &it.name)).collect();
    users.sort_unstable();
    users.dedup();
    let results = users.into_iter().map(|user| user_result(user, error));
    AlterUserScramCredentialsResponse::default().with_results(results.collect())
}

fn user_result(user: &StrBytes, error: Option<&ApiError>) -> AlterUserScramCredentialsResult {
    AlterUserScramCredentialsResult::default()
        .with_user(user.clone())
        .with_error(error)
}
