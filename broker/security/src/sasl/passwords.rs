//! Checks plain passwords (PLAIN, HTTP, Redis) against the JAAS users and the stored SCRAM credentials.
//!
//! Invariant: a failure costs the same work whether or not the user exists. Successes are cached, but only while the
//! stored credential is unchanged.

use std::collections::HashMap;
use std::sync::{Arc, LazyLock};

use parking_lot::Mutex;

use super::jaas::Jaas;
use super::login::Verifier;
use super::{Credential, Credentials, Hash, Login, Refusal, random_bytes, same_secret};
use crate::Proof;

/// Size of the success cache. If it is full, an arbitrary entry is evicted.
pub(super) const MAX_CACHED: usize = 4096;

/// The HMAC key of fingerprints, which logins keep across changes of the settings. Never persisted.
static FINGERPRINT_KEY: LazyLock<[u8; 32]> = LazyLock::new(random_bytes);

pub(super) struct Passwords {
    /// HMAC fingerprints of the JAAS users' passwords.
    configured: HashMap<String, Vec<u8>>,
    stored: Arc<dyn Credentials>,
    /// The SCRAM variants whose stored credentials are accepted.
    hashes: Vec<Hash>,
    /// Per user, the fingerprint of the last verified password, bound to its stored credential.
    cache: Mutex<HashMap<String, Vec<u8>>>,
}

impl Passwords {
    /// Reads the `user_NAME="password"` options of `jaas`.
    pub(super) fn new(jaas: &Jaas, stored: Arc<dyn Credentials>, hashes: Vec<Hash>) -> Self {
        let users = jaas.options_with_prefix("user_");
        let configured = users.map(|(user, password)| (user.to_owned(), fingerprint_of(password)));
        Passwords {
            configured: configured.collect(),
            stored,
            hashes,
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
        let fingerprint = fingerprint_of(password);
        let configured = self.configured.get(user);
        let stored = self.hashes.iter().map(|hash| (*hash, self.stored.scram(user, *hash)));
        let stored: Vec<_> = stored.collect();
        let verifier = (configured.filter(|known| same_secret(known, &fingerprint)))
            .map(|known| Verifier::Configured(known.clone()))
            .or_else(|| self.match_cached(user, &fingerprint, &stored))
            .or_else(|| self.match_stored(user, password, &fingerprint, &stored));
        if let Some(verifier) = verifier {
            return Ok(Login::new(user, Proof::Password, None, verifier));
        }
        let reason = match configured.is_some() || stored.iter().any(|(_, it)| it.is_some()) {
            true => "wrong password",
            false => "unknown user",
        };
        Err(Refusal::new("Authentication failed: Invalid username or password", reason).with_user(user))
    }

    pub(super) fn has_configured(&self, user: &str, fingerprint: &[u8]) -> bool {
        self.configured.get(user).is_some_and(|known| known == fingerprint)
    }

    pub(super) fn has_stored(&self, user: &str, hash: Hash, stored_key: &[u8]) -> bool {
        self.hashes.contains(&hash) && self.stored.has_stored_key(user, hash, stored_key)
    }

    fn match_cached(&self, user: &str, fingerprint: &[u8], stored: &[(Hash, Option<Credential>)]) -> Option<Verifier> {
        let cached = self.cache.lock().get(user).cloned()?;
        stored.iter().find_map(|(hash, credential)| {
            let credential = credential.as_ref()?;
            same_secret(&cached, &cache_entry(credential, fingerprint))
                .then(|| Verifier::Stored(*hash, credential.stored_key.clone()))
        })
    }

    fn match_stored(
        &self,
        user: &str,
        password: &str,
        fingerprint: &[u8],
        stored: &[(Hash, Option<Credential>)],
    ) -> Option<Verifier> {
        stored.iter().find_map(|(hash, credential)| {
            let decoy = Credential::decoy(&*self.stored, *hash, user);
            let credential = credential.as_ref().unwrap_or(&decoy);
            credential.matches(*hash, password).then(|| {
                self.cache_success(user, cache_entry(credential, fingerprint));
                Verifier::Stored(*hash, credential.stored_key.clone())
            })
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

fn fingerprint_of(password: &str) -> Vec<u8> {
    Hash::Sha256.hmac(&*FINGERPRINT_KEY, password.as_bytes())
}

fn cache_entry(credential: &Credential, fingerprint: &[u8]) -> Vec<u8> {
    Hash::Sha256.hmac(fingerprint, &credential.stored_key)
}
