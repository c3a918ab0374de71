//! Why the remote log cannot be read or written.

use crate::bucket::Operation;

/// A failure of the remote log. None of them means that an offset is out of range.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RemoteError {
    /// A request failed, and another may succeed.
    #[error("the remote store failed to {operation} {name}: {reason}")]
    Unavailable {
        /// The kind of request.
        operation: Operation,
        /// Its object or directory.
        name: String,
        /// What the store or the network said.
        reason: String,
    },
    /// An object that should exist does not.
    #[error("{0} is missing from the remote store")]
    Missing(String),
    /// An object differs from what was written.
    #[error("{name} in the remote store is corrupt: {reason}")]
    Corrupt {
        /// The object.
        name: String,
        /// What is wrong.
        reason: String,
    },
    /// The store, the key or the settings are not the right ones.
    #[error("{0}")]
    Misconfigured(String),
}

impl RemoteError {
    pub(crate) fn corrupt(name: impl Into<String>, reason: impl ToString) -> Self {
        let (name, reason) = (name.into(), reason.to_string());
        RemoteError::Corrupt { name, reason }
    }
}
