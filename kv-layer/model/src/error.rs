//! What can go wrong with a table, in the same words at every door.

use crate::Revision;

/// What a table answers.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Why something was not done. Each message says what to do where that is not plain.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// There is no such row.
    #[error("row '{key}' not found")]
    NotFound {
        /// The row's key.
        key: String,
    },
    /// There is such a row already.
    #[error("{}", exists(.key, .index.as_deref()))]
    Exists {
        /// The key of the row that was to be written.
        key: String,
        /// The unique index whose value another row has; `None` where it is the key.
        index: Option<String>,
    },
    /// The row is not the one that was read.
    #[error("{}", conflict(.key, *.current))]
    Conflict {
        /// The row's key.
        key: String,
        /// Its revision now; `None` where there is no such row any more.
        current: Option<Revision>,
    },
    /// What was given cannot be a row, a key, a condition or a setting.
    #[error("{reason}")]
    Invalid {
        /// The field that it is about, where it is about one.
        field: Option<String>,
        /// What is wrong with it, and what would be right.
        reason: String,
    },
    /// The search would have to read too many rows.
    #[error("table {topic} is too large to query without an index: {}allow a full scan with the scan option", advice(.fields))]
    NeedsIndex {
        /// The table.
        topic: String,
        /// The fields that an index would help over, in their order; none where no index helps.
        fields: Vec<String>,
    },
    /// A stored row does not fit the type that it is read as.
    #[error("cannot decode row '{key}': {reason}; rewrite or delete the row, or query with skip_invalid")]
    Decode {
        /// The row's key.
        key: String,
        /// What does not fit.
        reason: String,
    },
    /// Something is larger than allowed.
    #[error("{what} is larger than {limit} bytes")]
    TooLarge {
        /// What it is.
        what: String,
        /// The most that it may have.
        limit: u64,
    },
    /// There is no room on the disk, or in memory, for more. Deleting works.
    #[error("out of space: {0}; rows can still be deleted")]
    Full(String),
    /// The table does not serve for now. A read is safe to repeat; of a write look first whether it was done.
    #[error("the table is unavailable: {0}")]
    Unavailable(String),
    /// Another node of the cluster has to do it, and this one has done nothing.
    #[error("the table is unavailable: {0}")]
    Elsewhere(String),
    /// It took too long. A read is safe to repeat; of a write look first whether it was done.
    #[error("the request timed out")]
    Timeout,
    /// Another process has the data directory.
    #[error("{0}")]
    Locked(String),
}

impl Error {
    /// [`Error::Invalid`], where it is about no single field.
    pub fn invalid(reason: impl Into<String>) -> Self {
        Error::Invalid {
            field: None,
            reason: reason.into(),
        }
    }

    /// Wraps this error in an [`Error::Decode`] for the row with `key`.
    pub(crate) fn in_row(self, key: &[u8]) -> Self {
        let (key, reason) = (String::from_utf8_lossy(key).into_owned(), self.to_string());
        Error::Decode { key, reason }
    }
}

fn advice(fields: &[String]) -> String {
    match fields {
        [] => "no index can serve this query, so ".to_owned(),
        fields => format!("add an index on {}, or ", fields.join("+")),
    }
}

fn exists(key: &str, index: Option<&str>) -> String {
    match index {
        None => format!("row '{key}' already exists"),
        Some(index) => format!("row '{key}' violates a unique index: another row has the same {index}"),
    }
}

fn conflict(key: &str, current: Option<Revision>) -> String {
    match current {
        Some(current) => {
            format!("row '{key}' was modified concurrently and is now at revision {current}: read it again and retry")
        }
        None => format!("row '{key}' was deleted concurrently"),
    }
}
