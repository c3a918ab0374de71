//! Delegation tokens: made, renewed, ended, and removed when their time is over.
//!
//! Invariant: no token is good beyond the `max_timestamp` that it was made with, and none comes back that has expired. Who may ask at
//! all is not decided here.

use kafka_protocol::error::ResponseError;
use node::metadata::decide::MAX_RECORDS_PER_OPERATION;
use node::metadata::image::Image;
use node::metadata::record::{DelegationTokenRecord, Record, RemoveDelegationTokenRecord};
use security::Principal;
use weir_config::users::TokenConfig;

use super::Decision;

/// Of all the principals that one token names.
const MAX_PRINCIPAL_BYTES: usize = 2048;

/// A token that is asked for.
#[derive(Debug)]
pub struct NewToken {
    /// Random.
    pub id: String,
    /// Whom it stands for.
    pub owner: Principal,
    /// Who asks.
    pub requester: Principal,
    /// Who may renew and end it, beside the owner.
    pub renewers: Vec<Principal>,
    /// Zero or less: as long as the settings allow.
    pub max_lifetime_ms: i64,
}

/// What is to become of a token.
#[derive(Debug, Clone, Copy)]
pub enum TokenChange {
    /// It is good for so long from now; zero or less: for as long as the settings allow.
    Renew(i64),
    /// It ends so long from now; less than zero: it is removed.
    Expire(i64),
}

/// Makes a token, and gives it.
pub fn create_token(
    image: &Image,
    config: &TokenConfig,
    wanted: &NewToken,
    now_ms: i64,
) -> Decision<Result<DelegationTokenRecord, ResponseError>> {
    let principals = [&wanted.owner, &wanted.requester].into_iter().chain(&wanted.renewers);
    let bytes: usize = principals.map(|it| it.kind.len() + it.name.len()).sum();
    let (tokens, requester) = (image.delegation_tokens(), wanted.requester.to_string());
    // No single user can leave the others without tokens.
    let own = tokens.iter().filter(|token| token.requester == requester).count();
    if bytes > MAX_PRINCIPAL_BYTES || tokens.len() >= config.max_tokens || own >= config.max_tokens.div_ceil(2) {
        return Decision::without_records(Err(ResponseError::PolicyViolation));
    }
    let max_timestamp = now_ms.saturating_add(at_most(config.max_lifetime_ms, wanted.max_lifetime_ms));
    let token = DelegationTokenRecord {
        owner: wanted.owner.to_string(),
        requester,
        renewers: wanted.renewers.iter().map(Principal::to_string).collect(),
        issue_timestamp: now_ms,
        max_timestamp,
        expiration_timestamp: now_ms.saturating_add(config.renewal_ms).min(max_timestamp),
        token_id: wanted.id.clone(),
    };
    Decision {
        records: vec![Record::DelegationToken(token.clone())],
        response: Ok(token),
    }
}

/// Renews or ends the token `id` for somebody who has shown its secret, and gives the time at which it expires.
pub fn change_token(
    image: &Image,
    config: &TokenConfig,
    (id, asker): (&str, &Principal),
    change: TokenChange,
    now_ms: i64,
) -> Decision<Result<i64, ResponseError>> {
    let Some(token) = image.delegation_tokens().get(id) else {
        return Decision::without_records(Err(ResponseError::DelegationTokenNotFound));
    };
    if has_expired(token, now_ms) {
        return Decision::without_records(Err(ResponseError::DelegationTokenExpired));
    }
    let asker = asker.to_string();
    if token.owner != asker && !token.renewers.contains(&asker) {
        return Decision::without_records(Err(ResponseError::DelegationTokenOwnerMismatch));
    }
    let period_ms = match change {
        TokenChange::Renew(period_ms) => at_most(config.renewal_ms, period_ms),
        TokenChange::Expire(period_ms) if period_ms >= 0 => period_ms,
        TokenChange::Expire(_) => {
            return Decision {
                records: vec![removal(token)],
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

/// Removes tokens whose time is over, as many as go into one change.
pub fn remove_expired_tokens(image: &Image, now_ms: i64) -> Decision<()> {
    let expired = image.delegation_tokens().iter().filter(|it| has_expired(it, now_ms));
    Decision {
        records: expired.take(MAX_RECORDS_PER_OPERATION).map(removal).collect(),
        response: (),
    }
}

fn has_expired(token: &DelegationTokenRecord, now_ms: i64) -> bool {
    token.expiration_timestamp < now_ms
}

fn removal(token: &DelegationTokenRecord) -> Record {
    let token_id = token.token_id.clone();
    Record::RemoveDelegationToken(RemoveDelegationTokenRecord { token_id })
}

fn at_most(allowed_ms: i64, wanted_ms: i64) -> i64 {
    if wanted_ms > 0 {
        wanted_ms.min(allowed_ms)
    } else {
        allowed_ms
    }
}
