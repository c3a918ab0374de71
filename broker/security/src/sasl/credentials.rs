//! The interface through which SASL reads stored credentials.

use std::fmt;

use base64::prelude::{BASE64_STANDARD, Engine};
use zeroize::Zeroizing;

use super::login::Verifier;
use super::{Credential, Hash, Login};
use crate::Proof;

/// Stored users and delegation tokens. Each call returns the current state from memory.
pub trait Credentials: Send + Sync + 'static {
    /// A user's SCRAM credential for this hash.
    fn scram(&self, user: &str, hash: Hash) -> Option<Credential>;

    /// Whether a user's SCRAM credential has this stored key. Called for every request.
    fn has_stored_key(&self, user: &str, hash: Hash, stored_key: &[u8]) -> bool {
        self.scram(user, hash).is_some_and(|it| it.stored_key == stored_key)
    }

    /// The expiry of a delegation token. Called for every request.
    fn token_expiry_ms(&self, id: &str) -> Option<i64> {
        self.delegation_token(id).map(|token| token.expires_ms)
    }

    /// The iteration count of any stored credential. It is reported for unknown users, so that they look real.
    fn usual_iterations(&self, hash: Hash) -> Option<u32>;

    /// Looks up a delegation token, even an expired one.
    fn delegation_token(&self, id: &str) -> Option<DelegationToken>;

    /// The seed for the fake salts of unknown users. Like a real salt it must be stable across nodes and restarts, and
    /// unauthenticated clients must not know it.
    fn decoy_seed(&self) -> Vec<u8>;
}

/// The parts of a delegation token needed for authentication.
#[derive(Clone)]
pub struct DelegationToken {
    /// The user that the token authenticates as.
    pub owner: String,
    /// The token's secret: see [`token_hmac`].
    pub hmac: Vec<u8>,
    /// The last millisecond at which the token is valid.
    pub expires_ms: i64,
}

impl DelegationToken {
    /// The token's password: its HMAC in base64.
    pub(super) fn password(&self) -> Zeroizing<String> {
        Zeroizing::new(BASE64_STANDARD.encode(&self.hmac))
    }

    /// Checks the expiry. The caller must have verified the secret.
    pub(super) fn login(&self, id: &str, now_ms: i64) -> Result<Login, &'static str> {
        let verifier = Verifier::DelegationToken(id.to_owned());
        match now_ms <= self.expires_ms {
            true => Ok(Login::new(
                &self.owner,
                Proof::DelegationToken,
                Some(self.expires_ms),
                verifier,
            )),
            false => Err("the delegation token has expired"),
        }
    }
}

impl fmt::Debug for DelegationToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut token = f.debug_struct("DelegationToken");
        token.field("owner", &self.owner).finish_non_exhaustive()
    }
}

/// The secret of a delegation token. It is stored nowhere: every node computes it from `delegation.token.secret.key`.
pub fn token_hmac(secret_key: &str, token_id: &str) -> Vec<u8> {
    Hash::Sha512.hmac(secret_key.as_bytes(), token_id.as_bytes())
}
