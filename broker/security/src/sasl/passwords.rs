//! Passwords that come as they are, by PLAIN, HTTP or Redis: checked against those of the settings and the stored credentials.
//!
//! Invariant: a refusal costs the same work, whether the user exists or not. A success is remembered, and counts only while the
//! credential that it was checked against is the stored one.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;

use super::jaas::Jaas;
use super::{Credential, Credentials, Hash, Login, Refusal, random, same_secret};
use crate::Proof;

/// So many successes are remembered; a further one takes the place of any.
pub(super) const MAX_REMEMBERED: usize = 4096;

pub(super) struct Passwords {
    /// Fingerprints of the passwords in the settings.
    configured: HashMap<String, Vec<u8>>,
    stored: Arc<dyn Credentials>,
    /// The stored credentials that count.
    hashes: Vec<Hash>,
    /// The key of fingerprints, which dies with the process.
    key: [u8; 32],
    /// For a user, the fingerprint of a password together with the credential that it fits.
    remembered: Mutex<HashMap<String, Vec<u8>>>,
}

impl Passwords {
    /// With the options `user_NAME="password"` of `jaas`.
    pub(super) fn new(jaas: &Jaas, stored: Arc<dyn Credentials>, hashes: Vec<Hash>) -> Self {
        let key = random();
        let users = jaas.behind("user_");
        let configured = users.map(|(user, password)| (user.to_owned(), Hash::Sha256.hmac(&key, password.as_bytes())));
        Passwords {
            configured: configured.collect(),
            stored,
            hashes,
            key,
            remembered: Mutex::default(),
        }
    }

    /// Whether the settings name a user, or one is stored.
    pub(super) fn knows_anybody(&self) -> bool {
        let is_stored = |hash: &Hash| self.stored.usual_iterations(*hash).is_some();
        !self.configured.is_empty() || self.hashes.iter().any(is_stored)
    }

    pub(super) fn check(&self, user: &str, password: &str) -> Result<Login, Refusal> {
        if user.is_empty() {
            return Err(Refusal::new(
                "Authentication failed: username not specified",
                "no user name was given",
            ));
        }
        if password.is_empty() {
            return Err(
                Refusal::new("Authentication failed: password not specified", "no password was given").of(user),
            );
        }
        let print = Hash::Sha256.hmac(&self.key, password.as_bytes());
        let configured = self.configured.get(user);
        let stored = self.hashes.iter().map(|hash| (*hash, self.stored.scram(user, *hash)));
        let stored: Vec<_> = stored.collect();
        if configured.is_some_and(|known| same_secret(known, &print))
            || self.is_remembered(user, &print, &stored)
            || self.fits_stored(user, password, &print, &stored)
        {
            return Ok(Login::new(user, Proof::Password, None));
        }
        let reason = match configured.is_some() || stored.iter().any(|(_, it)| it.is_some()) {
            true => "wrong password",
            false => "unknown user",
        };
        Err(Refusal::new("Authentication failed: Invalid username or password", reason).of(user))
    }

    fn is_remembered(&self, user: &str, print: &[u8], stored: &[(Hash, Option<Credential>)]) -> bool {
        let remembered = self.remembered.lock().get(user).cloned();
        remembered.is_some_and(|remembered| {
            let mut credentials = stored.iter().filter_map(|(_, it)| it.as_ref());
            credentials.any(|credential| same_secret(&remembered, &bound_to(credential, print)))
        })
    }

    fn fits_stored(&self, user: &str, password: &str, print: &[u8], stored: &[(Hash, Option<Credential>)]) -> bool {
        stored.iter().any(|(hash, credential)| {
            let decoy = Credential::decoy(&*self.stored, *hash, user);
            let credential = credential.as_ref().unwrap_or(&decoy);
            let fits = credential.fits(*hash, password);
            if fits {
                self.remember(user, bound_to(credential, print));
            }
            fits
        })
    }

    fn remember(&self, user: &str, success: Vec<u8>) {
        let mut remembered = self.remembered.lock();
        if remembered.len() >= MAX_REMEMBERED
            && let Some(any) = remembered.keys().next().cloned()
        {
            remembered.remove(&any);
        }
        remembered.insert(user.to_owned(), success);
    }

    #[cfg(test)]
    pub(super) fn remembered(&self) -> usize {
        self.remembered.lock().len()
    }
}

fn bound_to(credential: &Credential, print: &[u8]) -> Vec<u8> {
    Hash::Sha256.hmac(print, &credential.stored_key)
}
