//! The results of a SASL exchange.

use std::sync::Arc;

use super::Hash;
use super::bearer::Key;
use crate::{Identity, Principal, Proof};

/// Untrusted text is truncated to this length for logging.
const MAX_LOGGED_CHARS: usize = 128;

/// A successful authentication.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Login {
    pub identity: Identity,
    /// When the credential expires; `None` for passwords.
    pub expires_ms: Option<i64>,
    /// The login holds while any of these is valid. There are several after its user has sent a new password.
    pub(super) verifiers: Vec<Verifier>,
}

/// What a login was verified against. See [`Server::revocation`](super::Server::revocation).
#[derive(Clone, PartialEq, Eq)]
pub(super) enum Verifier {
    /// The stored key of a SCRAM credential.
    Stored(Hash, Vec<u8>),
    /// The fingerprint of a password in the listener's settings.
    Configured(Vec<u8>),
    /// The id of a delegation token.
    DelegationToken(String),
    /// The identity provider's key that signed a token.
    SigningKey(Arc<Key>),
    /// The end of a Kerberos ticket, in Unix milliseconds. Clients are not told, because they would reauthenticate
    /// with the same ticket.
    Ticket(i64),
}

impl std::fmt::Debug for Verifier {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Verifier").finish_non_exhaustive()
    }
}

impl Login {
    pub(super) fn new(user: &str, proof: Proof, expires_ms: Option<i64>, verifier: Verifier) -> Self {
        let principal = Principal::user(user);
        Login {
            identity: Identity { principal, proof },
            expires_ms,
            verifiers: vec![verifier],
        }
    }

    /// Keeps a password login valid if its user's credential becomes this one, whose salted password the client has
    /// sent. Changing a password takes one request per mechanism.
    pub fn add_credential(&mut self, hash: Hash, stored_key: Vec<u8>) {
        if matches!(self.verifiers[0], Verifier::Stored(..)) {
            if self.verifiers.len() > Hash::ALL.len() {
                self.verifiers.remove(1);
            }
            self.verifiers.push(Verifier::Stored(hash, stored_key));
        }
    }
}

/// A failed authentication.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refusal {
    /// The message for the client. It uses Kafka's wording and does not reveal whether the user exists.
    pub client_message: String,
    /// The detailed reason, for the log only.
    pub reason: String,
    /// The claimed user name, truncated and without control characters.
    pub user: Option<String>,
}

impl Refusal {
    pub(super) fn new(message: impl Into<String>, reason: impl Into<String>) -> Self {
        Refusal {
            client_message: message.into(),
            reason: reason.into(),
            user: None,
        }
    }

    /// The generic client message for any invalid credentials.
    pub(super) fn invalid_credentials(mechanism: &str, reason: impl Into<String>) -> Self {
        let message = format!(
            "Authentication failed during authentication due to invalid credentials with SASL mechanism {mechanism}"
        );
        Self::new(message, reason)
    }

    /// Impersonation through an authorization id is not supported.
    pub(super) fn authzid_mismatch(user: &str) -> Self {
        Self::new(
            "Authentication failed: Client requested an authorization id that is different from username",
            "the client requested the authorization ID of another user",
        )
        .with_user(user)
    }

    pub(super) fn with_user(mut self, user: &str) -> Self {
        self.user = Some(sanitize_for_log(user));
        self
    }
}

/// Makes untrusted text safe to log.
pub(super) fn sanitize_for_log(text: &str) -> String {
    let harmless = |c: char| if c.is_control() { char::REPLACEMENT_CHARACTER } else { c };
    text.chars().take(MAX_LOGGED_CHARS).map(harmless).collect()
}

/// The server's next action after accepting a client message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Send this challenge and wait for the next message.
    Challenge(Vec<u8>),
    /// Authentication succeeded. Send `reply`, which may be empty.
    Done {
        /// The server's last message.
        reply: Vec<u8>,
        login: Login,
    },
}
