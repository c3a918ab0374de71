//! CreateDelegationToken and DescribeDelegationToken, versions 1 to 3; RenewDelegationToken and ExpireDelegationToken, 1 and 2 (KIP-48,
//! KIP-373).
//!
//! The caller must have authenticated with a password, certificate or bearer token, not with a delegation token. Unlike
//! in Kafka, the owner must be a `User`, and exceeding a token limit returns POLICY_VIOLATION.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::describe_delegation_token_response::{
    DescribedDelegationToken, DescribedDelegationTokenRenewer,
};
use kafka_protocol::messages::{
    CreateDelegationTokenRequest, CreateDelegationTokenResponse, DescribeDelegationTokenRequest,
    DescribeDelegationTokenResponse, ExpireDelegationTokenRequest, ExpireDelegationTokenResponse,
    RenewDelegationTokenRequest, RenewDelegationTokenResponse,
};
use kafka_protocol::protocol::{Encodable, StrBytes};
use node::metadata::record::DelegationTokenRecord;
use node::topic_id;
use security::sasl::same_secret;
use security::{Principal, Proof};
use uuid::Uuid;
use weir_config::users::TokenConfig;
use weir_metrics::Limit;
use weir_network::connection::{Outcome, Request};

use super::metadata_change::{Change, DEFAULT_TIMEOUT, propose};
use super::response_budget::check_count;
use super::{Context, reply};
use crate::controller::decide::{NewToken, TokenChange, change_token, create_token};

/// The timestamp in errors that a Kafka broker returns itself. Errors from its controller have 0.
const NO_TIMESTAMP: i64 = -1;

pub(super) fn create(context: &Arc<Context>, request: Request) -> Outcome {
    let body: CreateDelegationTokenRequest = or_close!(request.decode());
    or_close!(check_count(&context.limits, body.renewers.len()));
    let requester = request.connection.identity().principal.clone();
    let other = body.owner_principal_name.as_deref().filter(|name| !name.is_empty());
    let other = other.map(|name| principal(body.owner_principal_type.as_deref().unwrap_or_default(), name));
    let renewers = body.renewers.iter();
    let spec = NewToken {
        id: topic_id::encode(Uuid::new_v4()),
        owner: other.unwrap_or_else(|| requester.clone()),
        requester,
        renewers: renewers
            .map(|it| principal(&it.principal_type, &it.principal_name))
            .collect(),
        max_lifetime_ms: body.max_lifetime_ms,
    };
    let config = match authorize_create(context, &request, &spec).and_then(|()| token_config(context)) {
        Ok(config) => config,
        Err(error) => return create_response(&request, &spec, Err(error)),
    };
    let context = context.clone();
    Outcome::later(async move {
        throttle(&context, &request).await;
        let now_ms = context.node.clock().wall_ms();
        let change = propose(&context, &request, |it| create_token(it.image, &config, &spec, now_ms));
        let token = await_change(&context, change).await;
        if matches!(token, Err(ResponseError::PolicyViolation)) {
            context.limits.reached(Limit::MaxDelegationTokens);
        }
        create_response(&request, &spec, token.map(|token| (token, config.hmac(&spec.id))))
    })
}

fn authorize_create(context: &Context, request: &Request, spec: &NewToken) -> Result<(), ResponseError> {
    check_auth_method(request)?;
    if spec.owner != spec.requester {
        context.authorizer(request).check_user(&spec.owner.to_string())?;
    }
    let mut principals = spec.renewers.iter().chain([&spec.owner]);
    match principals.all(|it| it.kind == Principal::USER) {
        true => Ok(()),
        false => Err(ResponseError::InvalidPrincipalType),
    }
}

fn create_response(
    request: &Request,
    spec: &NewToken,
    token: Result<(DelegationTokenRecord, Vec<u8>), ResponseError>,
) -> Outcome {
    let mut response = CreateDelegationTokenResponse::default();
    (response.principal_type, response.principal_name) = wire_principal(&spec.owner.kind, &spec.owner.name);
    if request.header.api_version >= 3 {
        (
            response.token_requester_principal_type,
            response.token_requester_principal_name,
        ) = wire_principal(&spec.requester.kind, &spec.requester.name);
    }
    let response = match token {
        Ok((token, hmac)) => response
            .with_issue_timestamp_ms(token.issue_timestamp)
            .with_expiry_timestamp_ms(token.expiration_timestamp)
            .with_max_timestamp_ms(token.max_timestamp)
            .with_token_id(token.token_id.into())
            .with_hmac(hmac.into()),
        Err(error) => response
            .with_error_code(error.code())
            .with_issue_timestamp_ms(error_timestamp(error))
            .with_expiry_timestamp_ms(error_timestamp(error))
            .with_max_timestamp_ms(error_timestamp(error)),
    };
    reply(request, &response, response.error_code != 0)
}

pub(super) fn renew(context: &Arc<Context>, request: Request) -> Outcome {
    let body: RenewDelegationTokenRequest = or_close!(request.decode());
    let change = TokenChange::Renew(body.renew_period_ms);
    update_expiry(context, request, body.hmac, change, |code, time| {
        RenewDelegationTokenResponse::default()
            .with_error_code(code)
            .with_expiry_timestamp_ms(time)
    })
}

pub(super) fn expire(context: &Arc<Context>, request: Request) -> Outcome {
    let body: ExpireDelegationTokenRequest = or_close!(request.decode());
    let change = TokenChange::Expire(body.expiry_time_period_ms);
    update_expiry(context, request, body.hmac, change, |code, time| {
        ExpireDelegationTokenResponse::default()
            .with_error_code(code)
            .with_expiry_timestamp_ms(time)
    })
}

/// `response` builds the response from an error code and the token's expiry time.
fn update_expiry<R: Encodable + 'static>(
    context: &Arc<Context>,
    request: Request,
    hmac: Bytes,
    change: TokenChange,
    response: fn(i16, i64) -> R,
) -> Outcome {
    let context = context.clone();
    Outcome::later(async move {
        let changed = async {
            let config = check_auth_method(&request).and_then(|()| token_config(&context))?;
            throttle(&context, &request).await;
            let id = find_by_hmac(&context, config.clone(), hmac).await?;
            let (caller, now_ms) = (&request.connection.identity().principal, context.node.clock().wall_ms());
            let change = propose(&context, &request, |it| {
                change_token(it.image, &config, (&id, caller), change, now_ms)
            });
            await_change(&context, change).await
        };
        match changed.await {
            Ok(time) => reply(&request, &response(0, time), false),
            Err(error) => reply(&request, &response(error.code(), error_timestamp(error)), true),
        }
    })
}

async fn throttle(context: &Context, request: &Request) {
    let pause = context.quotas.pause_for_token(request.connection.identity());
    if !pause.is_zero() {
        tokio::time::sleep(pause).await;
    }
}

/// Finds the id of the token with this HMAC. HMACs are not stored, so each token's is recomputed on the blocking pool.
async fn find_by_hmac(context: &Context, config: TokenConfig, hmac: Bytes) -> Result<String, ResponseError> {
    let tokens = context.node.image().delegation_tokens().clone();
    let search = move || {
        let found = tokens.iter().find(|it| same_secret(&config.hmac(&it.token_id), &hmac));
        found.map(|token| token.token_id.clone())
    };
    let found = tokio::task::spawn_blocking(search).await;
    let found = found.map_err(|_| ResponseError::UnknownServerError)?;
    found.ok_or(ResponseError::DelegationTokenNotFound)
}

pub(super) fn describe(context: &Arc<Context>, request: Request) -> Outcome {
    let body: DescribeDelegationTokenRequest = or_close!(request.decode());
    or_close!(check_count(&context.limits, body.owners.as_ref().map_or(0, Vec::len)));
    let response = DescribeDelegationTokenResponse::default();
    let config = match check_auth_method(&request).and_then(|()| token_config(context)) {
        Ok(config) => config,
        Err(error) => return reply(&request, &response.with_error_code(error.code()), true),
    };
    let context = context.clone();
    Outcome::large(move || {
        let named: Option<BTreeSet<String>> = body.owners.map(|owners| {
            let names = owners
                .iter()
                .map(|it| principal(&it.principal_type, &it.principal_name));
            names.map(|it| it.to_string()).collect()
        });
        let caller = request.connection.identity().principal.to_string();
        let authorizer = context.authorizer(&request).unaudited();
        let is_shown = |token: &&DelegationTokenRecord| {
            let parties = || [&token.owner, &token.requester].into_iter().chain(&token.renewers);
            named
                .as_ref()
                .is_none_or(|named| parties().any(|it| named.contains(it)))
                && (parties().any(|it| *it == caller)
                    || authorizer.check_delegation_token(&token.token_id).is_ok()
                    || authorizer.check_user(&token.owner).is_ok())
        };
        let tokens = context.node.image().delegation_tokens().clone();
        let version = request.header.api_version;
        let shown = tokens.iter().filter(is_shown).map(|it| to_wire(it, &config, version));
        reply(&request, &response.with_tokens(shown.collect()), false)
    })
}

fn to_wire(token: &DelegationTokenRecord, config: &TokenConfig, version: i16) -> DescribedDelegationToken {
    let parts = |principal: &str| {
        let (kind, name) = principal.split_once(':').unwrap_or_default();
        wire_principal(kind, name)
    };
    let renewers = token.renewers.iter().map(|renewer| {
        let mut described = DescribedDelegationTokenRenewer::default();
        (described.principal_type, described.principal_name) = parts(renewer);
        described
    });
    let mut described = DescribedDelegationToken::default()
        .with_issue_timestamp(token.issue_timestamp)
        .with_expiry_timestamp(token.expiration_timestamp)
        .with_max_timestamp(token.max_timestamp)
        .with_token_id(token.token_id.clone().into())
        .with_hmac(config.hmac(&token.token_id).into())
        .with_renewers(renewers.collect());
    (described.principal_type, described.principal_name) = parts(&token.owner);
    if version >= 3 {
        (
            described.token_requester_principal_type,
            described.token_requester_principal_name,
        ) = parts(&token.requester);
    }
    described
}

fn check_auth_method(request: &Request) -> Result<(), ResponseError> {
    match request.connection.identity().proof {
        Proof::Password | Proof::Certificate | Proof::Bearer => Ok(()),
        Proof::Nothing | Proof::DelegationToken | Proof::Node => Err(ResponseError::DelegationTokenRequestNotAllowed),
    }
}

fn token_config(context: &Context) -> Result<TokenConfig, ResponseError> {
    let tokens = context.config.load().users.tokens.clone();
    tokens.ok_or(ResponseError::DelegationTokenAuthDisabled)
}

async fn await_change<T>(context: &Context, change: Change<Result<T, ResponseError>>) -> Result<T, ResponseError> {
    let (decided, result) = change.await_applied(&context.node, DEFAULT_TIMEOUT).await;
    result.map_err(|failure| failure.error).and(decided)
}

fn error_timestamp(error: ResponseError) -> i64 {
    match error {
        ResponseError::DelegationTokenRequestNotAllowed
        | ResponseError::DelegationTokenAuthorizationFailed
        | ResponseError::InvalidPrincipalType => NO_TIMESTAMP,
        _ => 0,
    }
}

fn principal(kind: &str, name: &str) -> Principal {
    Principal {
        kind: kind.to_owned(),
        name: name.to_owned(),
    }
}

fn wire_principal(kind: &str, name: &str) -> (StrBytes, StrBytes) {
    (kind.to_owned().into(), name.to_owned().into())
}

#[cfg(test)]
mod tests;
