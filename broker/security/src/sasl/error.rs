//! SASL configuration and client errors.

/// A SASL configuration or client login error. Never contains secrets.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SaslError {
    /// A setting is missing or wrong.
    #[error("{name} {problem}")]
    Setting {
        name: String,
        /// The problem and its fix, worded to follow the setting's name.
        problem: String,
    },
    /// Fetching from the identity provider or its file failed.
    #[error("cannot get {what} from {place}: {problem}")]
    Provider {
        /// What was requested: keys, a token or a Kerberos ticket.
        what: &'static str,
        /// The file path, or the URL without its query.
        place: String,
        problem: String,
    },
    /// The server rejected the login or violated the protocol.
    #[error("authentication failed: {0}")]
    Server(&'static str),
}

impl SaslError {
    pub(super) fn invalid_setting(name: &str, problem: impl Into<String>) -> Self {
        SaslError::Setting {
            name: name.to_owned(),
            problem: problem.into(),
        }
    }
}
