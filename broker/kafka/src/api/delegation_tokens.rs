//! CreateDelegationToken and DescribeDelegationToken, versions 1 to 3; RenewDelegationToken and ExpireDelegationToken, 1 and 2 (KIP-48,
//! KIP-373).
//!
//! Only who has shown a password, a certificate or a bearer token may ask: a delegation token leads to no other. Beyond Kafka, an owner
//! has to be a `User`, and there are limits, which are answered with POLICY_VIOLATION.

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
use weir_network::connection::{Outcome, Request};

use super::metadata_change::{Change, DEFAULT_TIMEOUT, propose};
use super::response_budget::check_names;
use super::{Context, answer};
use crate::controller::decide::{NewToken, TokenChange, change_token, create_token};

/// The times in an answer that a broker of Kafka's refuses by itself; its controller leaves them at zero.
const NEVER: i64 = -1;

pub(super) fn create(context: &Arc<Context>, request: Request) -> Outcome {
    let body: CreateDelegationTokenRequest = or_close!(request.decode());
    or_close!(check_names(&context.limits, body.renewers.len()));
    let requester = request.connection.identity().principal.clone();
    let other = body.owner_principal_name.as_deref().filter(|name| !name.is_empty());
    let other = other.map(|name| principal(body.owner_principal_type.as_deref().unwrap_or_default(), name));
    let renewers = body.renewers.iter();
    let wanted = NewToken {
        id: topic_id::encode(Uuid::new_v4()),
        owner: other.unwrap_or_else(|| requester.clone()),
        requester,
        renewers: renewers
            .map(|it| principal(&it.principal_type, &it.principal_name))
            .collect(),
        max_lifetime_ms: body.max_lifetime_ms,
    };
    let config = match may_create(context, &request, &wanted).and_then(|()| settings(context)) {
        Ok(config) => config,
        Err(error) => return created(&request, &wanted, Err(error)),
    };
    let context = context.clone();
    Outcome::later(async move {
        await_turn(&context, &request).await;
        let now_ms = context.node.clock().wall_ms();
        let change = propose(&context, &request, |it| {
            create_token(it.image, &config, &wanted, now_ms)
        });
        let token = settled(&context, change).await;
        created(&request, &wanted, token.map(|token| (token, config.hmac(&wanted.id))))
    })
}

fn may_create(context: &Context, request: &Request, wanted: &NewToken) -> Result<(), ResponseError> {
    may_ask(request)?;
    if wanted.owner != wanted.requester {
        context.authorizer(request).user(&wanted.owner.to_string())?;
    }
    match wanted
        .renewers
        .iter()
        .chain([&wanted.owner])
        .all(|it| it.kind == Principal::USER)
    {
        true => Ok(()),
        false => Err(ResponseError::InvalidPrincipalType),
    }
}

fn created(
    request: &Request,
    wanted: &NewToken,
    token: Result<(DelegationTokenRecord, Vec<u8>), ResponseError>,
) -> Outcome {
    let mut response = CreateDelegationTokenResponse::default();
    (response.principal_type, response.principal_name) = texts(&wanted.owner.kind, &wanted.owner.name);
    if request.header.api_version >= 3 {
        (
            response.token_requester_principal_type,
            response.token_requester_principal_name,
        ) = texts(&wanted.requester.kind, &wanted.requester.name);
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
            .with_issue_timestamp_ms(time_of(error))
            .with_expiry_timestamp_ms(time_of(error))
            .with_max_timestamp_ms(time_of(error)),
    };
    answer(request, &response, response.error_code != 0)
}

pub(super) fn renew(context: &Arc<Context>, request: Request) -> Outcome {
    let body: RenewDelegationTokenRequest = or_close!(request.decode());
    change(
        context,
        request,
        body.hmac,
        TokenChange::Renew(body.renew_period_ms),
        |code, time| {
            RenewDelegationTokenResponse::default()
                .with_error_code(code)
                .with_expiry_timestamp_ms(time)
        },
    )
}

pub(super) fn expire(context: &Arc<Context>, request: Request) -> Outcome {
    let body: ExpireDelegationTokenRequest = or_close!(request.decode());
    change(
        context,
        request,
        body.hmac,
        TokenChange::Expire(body.expiry_time_period_ms),
        |code, time| {
            ExpireDelegationTokenResponse::default()
                .with_error_code(code)
                .with_expiry_timestamp_ms(time)
        },
    )
}

/// `response` is made of an error code and the time at which the token expires.
fn change<R: Encodable + 'static>(
    context: &Arc<Context>,
    request: Request,
    hmac: Bytes,
    change: TokenChange,
    response: fn(i16, i64) -> R,
) -> Outcome {
    let context = context.clone();
    Outcome::later(async move {
        let changed = async {
            let config = may_ask(&request).and_then(|()| settings(&context))?;
            await_turn(&context, &request).await;
            let id = find(&context, config.clone(), hmac).await?;
            let (asker, now_ms) = (&request.connection.identity().principal, context.node.clock().wall_ms());
            let change = propose(&context, &request, |it| {
                change_token(it.image, &config, (&id, asker), change, now_ms)
            });
            settled(&context, change).await
        };
        match changed.await {
            Ok(time) => answer(&request, &response(0, time), false),
            Err(error) => answer(&request, &response(error.code(), time_of(error)), true),
        }
    })
}

async fn await_turn(context: &Context, request: &Request) {
    let pause = context.quotas.pause_for_token(request.connection.identity());
    if !pause.is_zero() {
        tokio::time::sleep(pause).await;
    }
}

/// The id of the token with this secret. No secret is stored, so that of each token is computed, off the connection's thread.
async fn find(context: &Context, config: TokenConfig, hmac: Bytes) -> Result<String, ResponseError> {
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
    or_close!(check_names(&context.limits, body.owners.as_ref().map_or(0, Vec::len)));
    let response = DescribeDelegationTokenResponse::default();
    let config = match may_ask(&request).and_then(|()| settings(context)) {
        Ok(config) => config,
        Err(error) => return answer(&request, &response.with_error_code(error.code()), true),
    };
    let context = context.clone();
    Outcome::large(move || {
        let named: Option<BTreeSet<String>> = body.owners.map(|owners| {
            let names = owners
                .iter()
                .map(|it| principal(&it.principal_type, &it.principal_name));
            names.map(|it| it.to_string()).collect()
        });
        let (asker, authorizer) = (
            request.connection.identity().principal.to_string(),
            context.authorizer(&request).quiet(),
        );
        let is_shown = |token: &&DelegationTokenRecord| {
            let parties = || [&token.owner, &token.requester].into_iter().chain(&token.renewers);
            named
                .as_ref()
                .is_none_or(|named| parties().any(|it| named.contains(it)))
                && (parties().any(|it| *it == asker)
                    || authorizer.delegation_token(&token.token_id).is_ok()
                    || authorizer.user(&token.owner).is_ok())
        };
        let (tokens, version) = (
            context.node.image().delegation_tokens().clone(),
            request.header.api_version,
        );
        let shown = tokens.iter().filter(is_shown).map(|it| described(it, &config, version));
        answer(&request, &response.with_tokens(shown.collect()), false)
    })
}

fn described(token: &DelegationTokenRecord, config: &TokenConfig, version: i16) -> DescribedDelegationToken {
    let parts = |principal: &str| {
        let (kind, name) = principal.split_once(':').unwrap_or_default();
        texts(kind, name)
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

fn may_ask(request: &Request) -> Result<(), ResponseError> {
    match request.connection.identity().proof {
        Proof::Password | Proof::Certificate | Proof::Bearer => Ok(()),
        Proof::Nothing | Proof::DelegationToken | Proof::Node => Err(ResponseError::DelegationTokenRequestNotAllowed),
    }
}

fn settings(context: &Context) -> Result<TokenConfig, ResponseError> {
    let tokens = context.config.load().users.tokens.clone();
    tokens.ok_or(ResponseError::DelegationTokenAuthDisabled)
}

async fn settled<T>(context: &Context, change: Change<Result<T, ResponseError>>) -> Result<T, ResponseError> {
    let (decided, result) = change.settled(&context.node, DEFAULT_TIMEOUT).await;
    result.map_err(|failure| failure.error).and(decided)
}

fn time_of(error: ResponseError) -> i64 {
    match error {
        ResponseError::DelegationTokenRequestNotAllowed
        | ResponseError::DelegationTokenAuthorizationFailed
        | ResponseError::InvalidPrincipalType => NEVER,
        _ => 0,
    }
}

fn principal(kind: &str, name: &str) -> Principal {
    Principal {
        kind: kind.to_owned(),
        name: name.to_owned(),
    }
}

fn texts(kind: &str, name: &str) -> (StrBytes, StrBytes) {
    (kind.to_owned().into(), name.to_owned().into())
}

#[cfg(test)]
mod tests;
