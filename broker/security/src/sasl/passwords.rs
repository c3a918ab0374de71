//! Checks plain passwords (PLAIN, HTTP, Redis) against the JAAS users and the stored SCRAM credentials.
//!
//! Invariant: a failure costs the same work whether or not the user exists. Successes are cached, but only while the
//! stored credential is unchanged.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;

use super::jaas::Jaas;
use super::{Credential, Credentials, Hash, Login, Refusal, random_bytes, same_secret};
use crate::Proof;

/// Size of the success cache. If it is full, an arbitrary entry is evicted.
pub(super) const MAX_CACHED: usize = 4096;

pub(super) struct Passwords {
    /// HMAC fingerprints of the JAAS users' passwords.
    configured: HashMap<String, Vec<u8>>,
    stored: Arc<dyn Credentials>,
    /// The SCRAM variants whose stored credentials are accepted.
    hashes: Vec<Hash>,
    /// A random HMAC key for fingerprints; never persisted.
    key: [u8; 32],
    /// Per user, the fingerprint of the last verified password, bound to its stored credential.
    cache: Mutex<HashMap<String, Vec<u8>>>,
}

impl Passwords {
    /// Reads the `user_NAME="password"` options of `jaas`.
    pub(super) fn new(jaas: &Jaas, stored: Arc<dyn Credentials>, hashes: Vec<Hash>) -> Self {
        let key = random_bytes();
        let users = jaas.options_with_prefix("user_");
        let configured = users.map(|(user, password)| (user.to_owned(), Hash::Sha256.hmac(&key, password.as_bytes())));
        Passwords {
            configured: configured.collect(),
            stored,
            hashes,
            key,
            cache: Mutex::default(),
        }
    }

    /// Whether any user is configured or stored.
    pub(super) fn has_users(&self) -> bool {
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
                Refusal::new("Authentication failed: password not specified", "no password was given").with_user(user),
            );
        }
        let fingerprint = Hash::Sha256.hmac(&self.key, password.as_bytes());
        let configured = self.configured.get(user);
        let stored = self.hashes.iter().map(|hash| (*hash, self.stored.scram(user, *hash)));
        let stored: Vec<_> = stored.collect();
        if configured.is_some_and(|known| same_secret(known, &fingerprint))
            || self.is_cached(user, &fingerprint, &stored)
            || self.matches_stored(user, password, &fingerprint, &stored)
        {
            return Ok(Login::new(user, Proof::Password, None));
        }
        let reason = match configured.is_some() || stored.iter().any(|(_, it)| it.is_some()) {
            true => "wrong password",
            false => "unknown user",
        };
        Err(Refusal::new("Authentication failed: Invalid username or password", reason).with_user(user))
    }

    fn is_cached(&self, user: &str, fingerprint: &[u8], stored: &[(Hash, Option<Credential>)]) -> bool {
        let cached = self.cache.lock().get(user).cloned();
        cached.is_some_and(|cached| {
            let mut credentials = stored.iter().filter_map(|(_, it)| it.as_ref());
            credentials.any(|credential| same_secret(&cached, &cache_entry(credential, fingerprint)))
        })
    }

    fn matches_stored(
        &self,
        user: &str,
        password: &str,
        fingerprint: &[u8],
        stored: &[(Hash, Option<Credential>)],
    ) -> bool {
        stored.iter().any(|(hash, credential)| {
            let decoy = Credential::decoy(&*self.stored, *hash, user);
            let credential = credential.as_ref().unwrap_or(&decoy);
            let is_match = credential.matches(*hash, password);
            if is_match {
                self.cache_success(user, cache_entry(credential, fingerprint));
            }
            is_match
        })
    }

    fn cache_success(&self, user: &str, success: Vec<u8>) {
        let mut cache = self.cache.lock();
        if cache.len() >= MAX_CACHED
            && let Some(any) = cache.keys().next().cloned()
        {
            cache.remove(&any);
        }
        cache.insert(user.to_owned(), success);
    }

    #[cfg(test)]
    pub(super) fn cache_len(&self) -> usize {
        self.cache.lock().len()
    }
}

fn cache_entry(credential: &Credential, fingerprint: &[u8]) -> Vec<u8> {
    Hash::Sha256.hmac(fingerprint, &credential.stored_key)
}
