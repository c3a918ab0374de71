//! DescribeUserScramCredentials: mechanisms and iterations, never a salt or a key.

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::describe_user_scram_credentials_response::{
    CredentialInfo, DescribeUserScramCredentialsResult,
};
use kafka_protocol::messages::{DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse};
use kafka_protocol::protocol::StrBytes;
use node::metadata::image::Image;

use super::to_str_bytes;
use crate::controller::decide::occurrences;

const NO_CREDENTIALS_MESSAGE: &str = "The user does not exist: it has no SCRAM credentials.";
const DUPLICATE_USER_MESSAGE: &str = "The request names the same user twice.";

/// Describes the named users, or all if none is named, sorted by name.
pub fn describe_users(
    image: &Image,
    request: &DescribeUserScramCredentialsRequest,
) -> DescribeUserScramCredentialsResponse {
    let credentials = image.credentials();
    let mut counts = occurrences(request.users.iter().flatten().map(|user| user.name.as_str()));
    if counts.is_empty() {
        counts.extend(credentials.users().map(|user| (user, 1)));
    }
    let results = counts.into_iter().map(|(user, count)| {
        let result = DescribeUserScramCredentialsResult::default().with_user(to_str_bytes(user));
        let infos = credentials.of_user(user).map(|it| {
            CredentialInfo::default()
                .with_mechanism(it.mechanism)
                .with_iterations(it.iterations)
        });
        let infos: Vec<_> = infos.collect();
        let (error, message) = match count {
            1 if infos.is_empty() => (ResponseError::ResourceNotFound, NO_CREDENTIALS_MESSAGE),
            1 => return result.with_credential_infos(infos),
            _ => (ResponseError::DuplicateResource, DUPLICATE_USER_MESSAGE),
        };
        let message = StrBytes::from_static_str(message);
        result.with_error_code(error.code()).with_error_message(Some(message))
    });
    DescribeUserScramCredentialsResponse::default()
        .with_error_message(Some(StrBytes::new()))
        .with_results(results.collect())
}
