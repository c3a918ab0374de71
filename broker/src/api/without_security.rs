//! Delegation tokens and SCRAM credentials, on a broker that has none of them: answered as Kafka does to a client that came
//! without authentication.

use std::collections::BTreeMap;
use std::sync::Arc;

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::describe_user_scram_credentials_response::DescribeUserScramCredentialsResult;
use kafka_protocol::messages::{
    CreateDelegationTokenRequest, CreateDelegationTokenResponse, DescribeDelegationTokenRequest,
    DescribeDelegationTokenResponse, DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse,
    ExpireDelegationTokenRequest, ExpireDelegationTokenResponse, RenewDelegationTokenRequest,
    RenewDelegationTokenResponse,
};
use kafka_protocol::protocol::{Encodable, Request as CodecRequest, StrBytes};

use super::answer_budget::check_names;
use super::{Context, answer};
use crate::connection::{Outcome, Request};

const NO_CREDENTIALS: StrBytes = StrBytes::from_static_str("This user has no SCRAM credentials: it does not exist.");
const NAMED_TWICE: StrBytes = StrBytes::from_static_str("The request names the same user twice.");

/// Kafka gives tokens only to clients that have authenticated.
const NO_TOKENS: i16 = ResponseError::DelegationTokenRequestNotAllowed.code();
/// Of what has no time.
const NEVER: i64 = -1;

/// Decodes the request, which has to make sense, and refuses it.
fn refuse<Q: CodecRequest, A: Encodable>(request: &Request, refusal: impl FnOnce(Q) -> A) -> Outcome {
    match request.decode() {
        Ok(body) => answer(request, &refusal(body), true),
        Err(error) => error.into(),
    }
}

pub(super) fn create_delegation_token(_: &Arc<Context>, request: Request) -> Outcome {
    // Who has not authenticated has this name.
    let (kind, name) = (
        StrBytes::from_static_str("User"),
        StrBytes::from_static_str("ANONYMOUS"),
    );
    let has_requester = request.header.api_version >= 3;
    refuse(&request, |_: CreateDelegationTokenRequest| {
        let response = CreateDelegationTokenResponse::default()
            .with_error_code(NO_TOKENS)
            .with_principal_type(kind.clone())
            .with_principal_name(name.clone())
            .with_issue_timestamp_ms(NEVER)
            .with_expiry_timestamp_ms(NEVER)
            .with_max_timestamp_ms(NEVER);
        match has_requester {
            true => response
                .with_token_requester_principal_type(kind)
                .with_token_requester_principal_name(name),
            false => response,
        }
    })
}

pub(super) fn renew_delegation_token(_: &Arc<Context>, request: Request) -> Outcome {
    refuse(&request, |_: RenewDelegationTokenRequest| {
        RenewDelegationTokenResponse::default()
            .with_error_code(NO_TOKENS)
            .with_expiry_timestamp_ms(NEVER)
    })
}

pub(super) fn expire_delegation_token(_: &Arc<Context>, request: Request) -> Outcome {
    refuse(&request, |_: ExpireDelegationTokenRequest| {
        ExpireDelegationTokenResponse::default()
            .with_error_code(NO_TOKENS)
            .with_expiry_timestamp_ms(NEVER)
    })
}

pub(super) fn describe_delegation_token(_: &Arc<Context>, request: Request) -> Outcome {
    refuse(&request, |_: DescribeDelegationTokenRequest| {
        DescribeDelegationTokenResponse::default().with_error_code(NO_TOKENS)
    })
}

/// There are none: an empty list for all users, and an error for each that is named.
pub(super) fn describe_user_scram_credentials(context: &Arc<Context>, request: Request) -> Outcome {
    let body: DescribeUserScramCredentialsRequest = match request.decode() {
        Ok(body) => body,
        Err(error) => return error.into(),
    };
    let named = body.users.unwrap_or_default();
    if let Err(close) = check_names(&context.limits, named.len()) {
        return close;
    }
    let mut counts: BTreeMap<StrBytes, usize> = BTreeMap::new();
    for user in named {
        *counts.entry(user.name).or_default() += 1;
    }
    let results = counts.into_iter().map(|(user, count)| {
        let (error, message) = match count {
            1 => (ResponseError::ResourceNotFound, NO_CREDENTIALS),
            _ => (ResponseError::DuplicateResource, NAMED_TWICE),
        };
        DescribeUserScramCredentialsResult::default()
            .with_user(user)
            .with_error_code(error.code())
            .with_error_message(Some(message))
    });
    let response = DescribeUserScramCredentialsResponse::default()
        .with_error_message(Some(StrBytes::new()))
        .with_results(results.collect());
    answer(&request, &response, !response.results.is_empty())
}

#[cfg(test)]
mod tests;
