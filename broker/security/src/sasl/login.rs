//! How an attempt to log in ends.

use crate::{Identity, Principal, Proof};

/// So many characters of a name that was refused are kept.
const MAX_NAME_SHOWN: usize = 128;

/// Somebody has shown who they are.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Login {
    /// Who.
    pub identity: Identity,
    /// When what they have shown runs out; a password does not.
    pub expires_ms: Option<i64>,
}

impl Login {
    pub(super) fn new(user: &str, proof: Proof, expires_ms: Option<i64>) -> Self {
        let principal = Principal::user(user);
        Login {
            identity: Identity { principal, proof },
            expires_ms,
        }
    }
}

/// Somebody has not.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refusal {
    /// For the client: the words of a Kafka broker, which tell nothing of who exists.
    pub told: String,
    /// For the log.
    pub reason: String,
    /// Who they said they were: cut short, and without control characters.
    pub user: Option<String>,
}

impl Refusal {
    pub(super) fn new(told: impl Into<String>, reason: impl Into<String>) -> Self {
        Refusal {
            told: told.into(),
            reason: reason.into(),
            user: None,
        }
    }

    /// The one answer for all that can be wrong with credentials of a mechanism.
    pub(super) fn invalid(mechanism: &str, reason: impl Into<String>) -> Self {
        let told = format!(
            "Authentication failed during authentication due to invalid credentials with SASL mechanism {mechanism}"
        );
        Self::new(told, reason)
    }

    /// Nobody acts for another.
    pub(super) fn acts_for_another(user: &str) -> Self {
        Self::new(
            "Authentication failed: Client requested an authorization id that is different from username",
            "the client requested the authorization ID of another user",
        )
        .of(user)
    }

    pub(super) fn of(mut self, user: &str) -> Self {
        self.user = Some(shown(user));
        self
    }
}

/// A stranger's text, fit for a line of the log.
pub(super) fn shown(text: &str) -> String {
    let harmless = |c: char| if c.is_control() { char::REPLACEMENT_CHARACTER } else { c };
    text.chars().take(MAX_NAME_SHOWN).map(harmless).collect()
}

/// What the server does with a client's message that it does not refuse.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// It sends this, and waits for the next.
    Challenge(Vec<u8>),
    /// It sends `reply`, which may be empty, and the client is in.
    Done {
        /// The server's last message.
        reply: Vec<u8>,
        /// Who is in.
        login: Login,
    },
}
