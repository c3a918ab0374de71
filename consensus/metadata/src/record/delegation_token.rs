//! `DelegationTokenRecord` (api key 10) and `RemoveDelegationTokenRecord` (api key 26), both version 0.
//!
//! A token's secret is in no record: each broker derives it from the id and a key of its settings.

use super::wire::plain_body;

/// A delegation token was made, or got another time to expire. Times are milliseconds since 1970.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DelegationTokenRecord {
    /// The principal that it stands for.
    pub owner: String,
    /// The principal that asked for it.
    pub requester: String,
    /// Others who may renew it.
    pub renewers: Vec<String>,
    /// When it was made.
    pub issue_timestamp: i64,
    /// No renewal reaches beyond this.
    pub max_timestamp: i64,
    /// When it expires, unless it is renewed.
    pub expiration_timestamp: i64,
    /// Its id.
    pub token_id: String,
}

plain_body! {
    DelegationTokenRecord, api_key = 10:
    owner, requester, renewers, issue_timestamp, max_timestamp, expiration_timestamp, token_id
}

/// A delegation token is no more.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoveDelegationTokenRecord {
    /// Its id.
    pub token_id: String,
}

plain_body!(RemoveDelegationTokenRecord, api_key = 26: token_id);
