//! `UserScramCredentialRecord` (api key 11) and `RemoveUserScramCredentialRecord` (api key 22), both version 0.

use std::fmt;

use super::wire::plain_body;

/// A user's password was set for one mechanism, as what SCRAM keeps of it (RFC 5802). `Debug` shows neither salt nor keys.
#[derive(Clone, PartialEq, Eq)]
pub struct UserScramCredentialRecord {
    /// The user.
    pub name: String,
    /// 1 for SCRAM-SHA-256, 2 for SCRAM-SHA-512.
    pub mechanism: i8,
    /// What the password was salted with.
    pub salt: Vec<u8>,
    /// What a client's proof is checked with.
    pub stored_key: Vec<u8>,
    /// What the server proves itself with.
    pub server_key: Vec<u8>,
    /// How often the password was hashed.
    pub iterations: i32,
}

impl fmt::Debug for UserScramCredentialRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("UserScramCredentialRecord")
            .field("name", &self.name)
            .field("mechanism", &self.mechanism)
            .field("iterations", &self.iterations)
            .finish_non_exhaustive()
    }
}

plain_body! {
    UserScramCredentialRecord, api_key = 11:
    name, mechanism, salt, stored_key, server_key, iterations
}

/// A user's password was removed for one mechanism.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoveUserScramCredentialRecord {
    /// The user.
    pub name: String,
    /// The mechanism.
    pub mechanism: i8,
}

plain_body!(RemoveUserScramCredentialRecord, api_key = 22: name, mechanism);
