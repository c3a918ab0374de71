//! Why SASL cannot be set up, or a client cannot log in.

/// Why SASL cannot be set up, or a client cannot log in. No value that may be a secret is in it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SaslError {
    /// A setting is missing or wrong.
    #[error("{name} {problem}")]
    Setting {
        /// Its name.
        name: String,
        /// What is wrong, and what to do; follows the name.
        problem: String,
    },
    /// The identity provider, or the file that stands for it, has not given what was asked for.
    #[error("cannot get {what} from {place}: {problem}")]
    Provider {
        /// Keys, or a token.
        what: &'static str,
        /// The address, without its query.
        place: String,
        /// What happened.
        problem: String,
    },
    /// The server has not done its part of the exchange.
    #[error("authentication failed: {0}")]
    Server(&'static str),
}

impl SaslError {
    pub(super) fn setting(name: &str, problem: impl Into<String>) -> Self {
        SaslError::Setting {
            name: name.to_owned(),
            problem: problem.into(),
        }
    }
}
