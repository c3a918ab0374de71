//! Why the remote log cannot be read or written.

use crate::bucket::Operation;

/// A failure of the remote log. No variant means that an offset is out of range.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RemoteError {
    /// A request failed; a retry may succeed.
    #[error("the remote store failed to {operation} {name}: {reason}")]
    Unavailable {
        operation: Operation,
        /// The requested object or directory.
        name: String,
        /// The error message from the store or the network.
        reason: String,
    },
    /// An object that should exist does not.
    #[error("{0} is missing from the remote store")]
    Missing(String),
    /// An object differs from what was written.
    #[error("{name} in the remote store is corrupt: {reason}")]
    Corrupt { name: String, reason: String },
    /// The wrong store, key or settings are configured.
    #[error("{0}")]
    Misconfigured(String),
}

impl RemoteError {
    pub(crate) fn corrupt(name: impl Into<String>, reason: impl ToString) -> Self {
        let (name, reason) = (name.into(), reason.to_string());
        RemoteError::Corrupt { name, reason }
    }
}
