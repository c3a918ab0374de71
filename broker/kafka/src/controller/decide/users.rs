//! AlterUserScramCredentials, and the first user of a cluster.
//!
//! As in Kafka each user gets an answer of their own, and may be named once in a request. Beyond Kafka, users and their names and
//! salts are bounded.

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

use super::{ApiError, Decision};

/// Of a user's name, and of a salt.
const MAX_FIELD_BYTES: usize = 1024;

/// Sets and deletes credentials. The last user keeps all where a start that finds none would make the first user again.
pub fn alter_users(
    image: &Image,
    config: &UsersConfig,
    request: &AlterUserScramCredentialsRequest,
) -> Decision<AlterUserScramCredentialsResponse> {
    if request.deletions.len() + request.upsertions.len() > MAX_RECORDS_PER_OPERATION {
        return Decision::without_records(answer_all(request, Some(&ApiError::too_many_records())));
    }
    let deletions = request.deletions.iter().map(|it| (&it.name, deletion(image, it)));
    let upsertions = request.upsertions.iter().map(|it| (&it.name, upsertion(it)));
    let mut wishes: BTreeMap<&StrBytes, Result<Record, ApiError>> = BTreeMap::new();
    for (user, wish) in deletions.chain(upsertions) {
        let twice = |first: &mut Result<Record, ApiError>| {
            let message =
                "A user's credentials cannot be altered twice in the same request. Send one request per mechanism.";
            // The first error stands.
            if first.is_ok() {
                *first = Err(ApiError::new(ResponseError::DuplicateResource, message));
            }
        };
        wishes.entry(user).and_modify(twice).or_insert(wish);
    }
    let (max_users, mut left) = (config.max_users, image.credentials().len());
    let mut room = max_users.saturating_sub(image.credentials().len());
    let (mut records, mut results) = (Vec::new(), Vec::new());
    for (user, wish) in wishes {
        let granted = wish.and_then(|record| {
            if image.credentials().of_user(user).next().is_none() {
                let message = format!("The user limit is reached (weir.max.users={max_users}). Delete a user or raise the limit.");
                room = (room.checked_sub(1)).ok_or(ApiError::new(ResponseError::PolicyViolation, message))?;
            }
            if matches!(record, Record::RemoveUserScramCredential(_)) {
                if left == 1 && config.creates_users() {
                    let message = "Cannot delete the last user: the next start would recreate the first users with their initial \
                                   passwords. Unset weir.admin.user and weir.initial.users first.";
                    return Err(ApiError::new(ResponseError::PolicyViolation, message));
                }
                left -= 1;
            }
            records.push(record);
            Ok(())
        });
        results.push(result(user, granted.err().as_ref()));
    }
    let response = AlterUserScramCredentialsResponse::default().with_results(results);
    Decision { records, response }
}

/// What a node asks for at its start: all the credentials of its first users, unless the cluster has a user. So nodes that start together
/// make it once, and none sets back a password that was changed.
pub fn add_first_user(
    image: &Image,
    request: &AlterUserScramCredentialsRequest,
) -> Decision<AlterUserScramCredentialsResponse> {
    let wanted = request.upsertions.iter().filter(|_| image.credentials().is_empty());
    match wanted
        .take(Hash::ALL.len() * (1 + MAX_INITIAL_USERS))
        .map(upsertion)
        .collect()
    {
        Ok(records) => Decision {
            records,
            response: answer_all(request, None),
        },
        Err(error) => Decision::without_records(answer_all(request, Some(&error))),
    }
}

fn deletion(image: &Image, deletion: &ScramCredentialDeletion) -> Result<Record, ApiError> {
    let hash = hash_of(&deletion.name, deletion.mechanism)?;
    if image.credentials().get(&deletion.name, hash.id()).is_none() {
        let message = "The credential to delete does not exist.";
        return Err(ApiError::new(ResponseError::ResourceNotFound, message));
    }
    Ok(Record::RemoveUserScramCredential(RemoveUserScramCredentialRecord {
        name: deletion.name.to_string(),
        mechanism: hash.id(),
    }))
}

fn upsertion(upsertion: &ScramCredentialUpsertion) -> Result<Record, ApiError> {
    let hash = hash_of(&upsertion.name, upsertion.mechanism)?;
    let iterations = u32::try_from(upsertion.iterations).unwrap_or(0);
    if !ITERATIONS.contains(&iterations) {
        let (least, most) = ITERATIONS.into_inner();
        let how = if iterations < least { "few" } else { "many" };
        return Err(unacceptable(format!(
            "Too {how} iterations: the count must be between {least} and {most}."
        )));
    }
    if upsertion.name.len().max(upsertion.salt.len()) > MAX_FIELD_BYTES {
        return Err(unacceptable(format!(
            "The user name and the salt must not exceed {MAX_FIELD_BYTES} bytes each."
        )));
    }
    if upsertion.salted_password.is_empty() {
        return Err(unacceptable("The salted password must not be empty."));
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

fn hash_of(user: &str, mechanism: i8) -> Result<Hash, ApiError> {
    if user.is_empty() {
        return Err(unacceptable("The user name must not be empty."));
    }
    let message = "Unknown SCRAM mechanism. Use SCRAM-SHA-256 or SCRAM-SHA-512.";
    Hash::with_id(mechanism).ok_or_else(|| ApiError::new(ResponseError::UnsupportedSaslMechanism, message))
}

fn unacceptable(message: impl Into<String>) -> ApiError {
    ApiError::new(ResponseError::UnacceptableCredential, message)
}

/// The same for each user that is named.
fn answer_all(
    request: &AlterUserScramCredentialsRequest,
    error: Option<&ApiError>,
) -> AlterUserScramCredentialsResponse {
    let deleted = request.deletions.iter().map(|it| &it.name);
    let mut users: Vec<_> = deleted.chain(request.upsertions.iter().map(|it| &it.name)).collect();
    users.sort_unstable();
    users.dedup();
    let results = users.into_iter().map(|user| result(user, error));
    AlterUserScramCredentialsResponse::default().with_results(results.collect())
}

fn result(user: &StrBytes, error: Option<&ApiError>) -> AlterUserScramCredentialsResult {
    AlterUserScramCredentialsResult::default()
        .with_user(user.clone())
        .with_error_code(error.map_or(0, ApiError::code))
        .with_error_message(error.and_then(ApiError::text))
}
