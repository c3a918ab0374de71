//! Creates, renews, expires and removes delegation tokens.
//!
//! Invariant: a token is never valid beyond its initial `max_timestamp`, and an expired token cannot be renewed. The
//! handler checks authentication and ACLs.

use kafka_protocol::error::ResponseError;
use node::metadata::decide::MAX_RECORDS_PER_OPERATION;
use node::metadata::image::Image;
use node::metadata::record::{DelegationTokenRecord, Record, RemoveDelegationTokenRecord};
use security::Principal;
use weir_config::users::TokenConfig;

use super::Decision;

/// The maximum total size of a token's principals.
const MAX_PRINCIPAL_BYTES: usize = 2048;

/// A token to create.
#[derive(Debug)]
pub struct NewToken {
    /// A random id.
    pub id: String,
    /// The principal that the token authenticates as.
    pub owner: Principal,
    /// The principal that sent the request.
    pub requester: Principal,
    /// The principals besides the owner that may renew or expire the token.
    pub renewers: Vec<Principal>,
    /// Zero or negative selects the configured maximum.
    pub max_lifetime_ms: i64,
}

/// A change to a token's expiry time.
#[derive(Debug, Clone, Copy)]
pub enum TokenChange {
    /// Renews for this many milliseconds from now. Zero or negative selects the configured period.
    Renew(i64),
    /// Expires this many milliseconds from now. A negative value removes the token.
    Expire(i64),
}

/// Creates a token, and returns it as the response.
pub fn create_token(
    image: &Image,
    config: &TokenConfig,
    spec: &NewToken,
    now_ms: i64,
) -> Decision<Result<DelegationTokenRecord, ResponseError>> {
    let principals = [&spec.owner, &spec.requester].into_iter().chain(&spec.renewers);
    let bytes: usize = principals.map(|it| it.kind.len() + it.name.len()).sum();
    let (tokens, requester) = (image.delegation_tokens(), spec.requester.to_string());
    // A requester may use only half of the limit, so that it cannot starve the others.
    let own = tokens.iter().filter(|token| token.requester == requester).count();
    if bytes > MAX_PRINCIPAL_BYTES || tokens.len() >= config.max_tokens || own >= config.max_tokens.div_ceil(2) {
        return Decision::without_records(Err(ResponseError::PolicyViolation));
    }
    let max_timestamp = now_ms.saturating_add(capped_period(config.max_lifetime_ms, spec.max_lifetime_ms));
    let token = DelegationTokenRecord {
        owner: spec.owner.to_string(),
        requester,
        renewers: spec.renewers.iter().map(Principal::to_string).collect(),
        issue_timestamp: now_ms,
        max_timestamp,
        expiration_timestamp: now_ms.saturating_add(config.renewal_ms).min(max_timestamp),
        token_id: spec.id.clone(),
    };
    Decision {
        records: vec![Record::DelegationToken(token.clone())],
        response: Ok(token),
    }
}

/// Renews or expires a token for a caller that has presented its HMAC. Returns the new expiry time.
pub fn change_token(
    image: &Image,
    config: &TokenConfig,
    (id, caller): (&str, &Principal),
    change: TokenChange,
    now_ms: i64,
) -> Decision<Result<i64, ResponseError>> {
    let Some(token) = image.delegation_tokens().get(id) else {
        return Decision::without_records(Err(ResponseError::DelegationTokenNotFound));
    };
    if has_expired(token, now_ms) {
        return Decision::without_records(Err(ResponseError::DelegationTokenExpired));
    }
    let caller = caller.to_string();
    if token.owner != caller && !token.renewers.contains(&caller) {
        return Decision::without_records(Err(ResponseError::DelegationTokenOwnerMismatch));
    }
    let period_ms = match change {
        TokenChange::Renew(period_ms) => capped_period(config.renewal_ms, period_ms),
        TokenChange::Expire(period_ms) if period_ms >= 0 => period_ms,
        TokenChange::Expire(_) => {
            return Decision {
                records: vec![removal_record(token)],
                response: Ok(now_ms),
            };
        }
    };
    let expiration_timestamp = now_ms.saturating_add(period_ms).min(token.max_timestamp);
    let changed = DelegationTokenRecord {
        expiration_timestamp,
        ..token.clone()
    };
    Decision {
        records: vec![Record::DelegationToken(changed)],
        response: Ok(expiration_timestamp),
    }
}

/// Removes as many expired tokens as fit into one change.
pub fn remove_expired_tokens(image: &Image, now_ms: i64) -> Decision<()> {
    let expired = image.delegation_tokens().iter().filter(|it| has_expired(it, now_ms));
    expired.take(MAX_RECORDS_PER_OPERATION).map(removal_record).collect()
}

fn has_expired(token: &DelegationTokenRecord, now_ms: i64) -> bool {
    token.expiration_timestamp < now_ms
}

pub(super) fn removal_record(token: &DelegationTokenRecord) -> Record {
    let token_id = token.token_id.clone();
    Record::RemoveDelegationToken(RemoveDelegationTokenRecord { token_id })
}

fn capped_period(allowed_ms: i64, requested_ms: i64) -> i64 {
    if requested_ms > 0 {
        requested_ms.min(allowed_ms)
    } else {
        allowed_ms
    }
}
