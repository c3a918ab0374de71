//! `UserScramCredentialRecord` (api key 11) and `RemoveUserScramCredentialRecord` (api key 22), both version 0.

use std::fmt;

use super::wire::impl_v0_body;

/// A user's SCRAM credential (RFC 5802) was set for one mechanism. `Debug` omits the salt and keys.
#[derive(Clone, PartialEq, Eq)]
pub struct UserScramCredentialRecord {
    pub name: String,
    /// 1 for SCRAM-SHA-256, 2 for SCRAM-SHA-512.
    pub mechanism: i8,
    pub salt: Vec<u8>,
    /// Verifies the client's proof.
    pub stored_key: Vec<u8>,
    /// Authenticates the server to the client.
    pub server_key: Vec<u8>,
    /// The iteration count of the password hash.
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

impl_v0_body! {
    UserScramCredentialRecord, api_key = 11:
    name, mechanism, salt, stored_key, server_key, iterations
}

/// A user's password was removed for one mechanism.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoveUserScramCredentialRecord {
    pub name: String,
    pub mechanism: i8,
}

impl_v0_body!(RemoveUserScramCredentialRecord, api_key = 22: name, mechanism);
