//! Table errors, which are the same in every protocol.

use crate::Revision;

/// The result of a table operation.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// The error of a table operation.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The row does not exist.
    #[error("row '{key}' not found")]
    NotFound {
        /// The row's key.
        key: String,
    },
    /// A row with this key, or with the same value in a unique index, already exists.
    #[error("{}", exists_message(.key, .index.as_deref()))]
    Exists {
        /// The key of the rejected row.
        key: String,
        /// The unique index that was violated, or `None` if the key itself is taken.
        index: Option<String>,
    },
    /// A compare-and-set or a transaction failed because the row changed after it was read.
    #[error("{}", conflict_message(.key, *.current))]
    Conflict {
        /// The row's key.
        key: String,
        /// The current revision, or `None` if the row was deleted.
        current: Option<Revision>,
    },
    /// A row, key, condition or setting is invalid.
    #[error("{reason}")]
    Invalid {
        /// The invalid field, if the error concerns one.
        field: Option<String>,
        /// What is wrong, and how to correct it.
        reason: String,
    },
    /// The query would read too many rows. Add an index, or allow a full scan.
    #[error("table {topic} is too large to query without an index: {}allow a full scan with the scan option", index_hint(.fields))]
    NeedsIndex {
        /// The table.
        topic: String,
        /// The fields of an index that would serve the query, in order. Empty if no index can.
        fields: Vec<String>,
    },
    /// A stored row cannot be decoded as the requested type.
    #[error("cannot decode row '{key}': {reason}; rewrite or delete the row, or query with skip_invalid")]
    Decode {
        /// The row's key.
        key: String,
        /// The decoding error.
        reason: String,
    },
    /// A size limit was exceeded.
    #[error("{what} is larger than {limit} bytes")]
    TooLarge {
        /// What was too large, such as the key.
        what: String,
        /// The limit in bytes.
        limit: u64,
    },
    /// The table is out of disk space or memory. Deletes still succeed.
    #[error("out of space: {0}; rows can still be deleted")]
    Full(String),
    /// The table is temporarily unavailable. A read can be retried. A write may have been applied, so check before retrying it.
    #[error("the table is unavailable: {0}")]
    Unavailable(String),
    /// The request must be sent to another node of the cluster. It had no effect on this one.
    #[error("the table is unavailable: {0}")]
    Elsewhere(String),
    /// The request timed out. A read can be retried. A write may have been applied, so check before retrying it.
    #[error("the request timed out")]
    Timeout,
    /// Another process has locked the data directory.
    #[error("{0}")]
    Locked(String),
}

impl Error {
    /// Creates an [`Error::Invalid`] that concerns no particular field.
    pub fn invalid(reason: impl Into<String>) -> Self {
        Error::Invalid {
            field: None,
            reason: reason.into(),
        }
    }

    /// Wraps this error in an [`Error::Decode`] for the row with `key`.
    pub(crate) fn into_decode_error(self, key: &[u8]) -> Self {
        let (key, reason) = (String::from_utf8_lossy(key).into_owned(), self.to_string());
        Error::Decode { key, reason }
    }
}

fn index_hint(fields: &[String]) -> String {
    match fields {
        [] => "no index can serve this query, so ".to_owned(),
        fields => format!("add an index on {}, or ", fields.join("+")),
    }
}

fn exists_message(key: &str, index: Option<&str>) -> String {
    match index {
        None => format!("row '{key}' already exists"),
        Some(index) => format!("row '{key}' violates a unique index: another row has the same {index}"),
    }
}

fn conflict_message(key: &str, current: Option<Revision>) -> String {
    match current {
        Some(current) => {
            format!("row '{key}' was modified concurrently and is now at revision {current}: read it again and retry")
        }
        None => format!("row '{key}' was deleted concurrently"),
    }
}
