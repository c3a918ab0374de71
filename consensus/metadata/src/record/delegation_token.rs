//! `DelegationTokenRecord` (api key 10) and `RemoveDelegationTokenRecord` (api key 26), both version 0.
//!
//! A token's secret is never stored: each broker derives it from the token id and a configured key.

use super::wire::impl_v0_body;

/// A delegation token was created, or its expiry changed. Timestamps are Unix milliseconds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DelegationTokenRecord {
    /// The principal that the token authenticates as.
    pub owner: String,
    /// The principal that requested the token.
    pub requester: String,
    /// Other principals that may renew the token.
    pub renewers: Vec<String>,
    pub issue_timestamp: i64,
    /// Renewals cannot extend the token beyond this time.
    pub max_timestamp: i64,
    /// When it expires, unless it is renewed.
    pub expiration_timestamp: i64,
    pub token_id: String,
}

impl_v0_body! {
    DelegationTokenRecord, api_key = 10:
    owner, requester, renewers, issue_timestamp, max_timestamp, expiration_timestamp, token_id
}

/// A delegation token was removed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoveDelegationTokenRecord {
    pub token_id: String,
}

impl_v0_body!(RemoveDelegationTokenRecord, api_key = 26: token_id);
