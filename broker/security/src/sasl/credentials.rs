//! What a cluster keeps of its users, as logins ask for it.

use std::fmt;

use base64::prelude::{BASE64_STANDARD, Engine};
use zeroize::Zeroizing;

use super::{Credential, Hash, Login};
use crate::Proof;

/// Stored users and delegation tokens. Each call answers as things stand now, from memory.
pub trait Credentials: Send + Sync + 'static {
    /// What is kept of a user's password for one hash.
    fn scram(&self, user: &str, hash: Hash) -> Option<Credential>;

    /// The iterations of some stored credential: a user who does not exist seems to have as many.
    fn usual_iterations(&self, hash: Hash) -> Option<u32>;

    /// The delegation token of this id, also where it has expired.
    fn delegation_token(&self, id: &str) -> Option<DelegationToken>;

    /// What the salts of users who do not exist are made from. It is the same on all nodes and after a restart, as a real salt
    /// is, and nobody knows it who has not logged in.
    fn decoy_seed(&self) -> Vec<u8>;
}

/// A delegation token, as far as a login goes by it.
#[derive(Clone)]
pub struct DelegationToken {
    /// The user that its bearer acts as.
    pub owner: String,
    /// Its secret: see [`token_hmac`].
    pub hmac: Vec<u8>,
    /// The last moment at which it is good.
    pub expires_ms: i64,
}

impl DelegationToken {
    /// What its bearer gives as the password.
    pub(super) fn password(&self) -> Zeroizing<String> {
        Zeroizing::new(BASE64_STANDARD.encode(&self.hmac))
    }

    /// The login of somebody who has shown its secret.
    pub(super) fn login(&self, now_ms: i64) -> Result<Login, &'static str> {
        match now_ms <= self.expires_ms {
            true => Ok(Login::new(&self.owner, Proof::DelegationToken, Some(self.expires_ms))),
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
