//! Why nothing more is appended.

use std::fmt::Display;

use client::ClientError;
use objects::object_store;

/// What has a result here.
pub type Result<T> = std::result::Result<T, Error>;

/// Why nothing more is appended. What was committed before stays.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The cluster has not answered, or has refused.
    #[error(transparent)]
    Cluster(#[from] ClientError),
    /// The same, about the registry's topic.
    #[error(
        "a value refers to a schema, but the schema registry's topic cannot be read (--values json does not need it): {0}"
    )]
    Registry(ClientError),
    /// The folder or the object store has failed.
    #[error("cannot read or write the table: {}", objects::describe(.0))]
    Store(#[from] object_store::Error),
    /// The catalog has not answered, or has refused.
    #[error("cannot update the catalog: {0}")]
    Catalog(String),
    /// Others were always faster.
    #[error("{0} consecutive commits conflicted with other writers: retry when they have finished")]
    Contended(usize),
    /// A file of the table is not what the format says.
    #[error("cannot read {file} of the table: {reason}")]
    Damaged {
        /// Its name.
        file: String,
        /// What is wrong with it.
        reason: String,
    },
    /// Table and topic do not go together, and what to do.
    #[error("{0}")]
    Refused(String),
    /// The library has not taken the rows.
    #[error("cannot write a Parquet file: {0}")]
    Parquet(#[from] parquet::errors::ParquetError),
    /// The library has not taken a manifest.
    #[error("cannot write a manifest: {0}")]
    Avro(#[from] apache_avro::Error),
}

impl Error {
    /// Whether the same may succeed later, with nobody's help.
    pub fn may_pass(&self) -> bool {
        matches!(
            self,
            Error::Cluster(_) | Error::Registry(_) | Error::Store(_) | Error::Catalog(_) | Error::Contended(_)
        )
    }

    pub(crate) fn damaged(file: &str, reason: impl Display) -> Self {
        Error::Damaged {
            file: file.to_owned(),
            reason: reason.to_string(),
        }
    }
}
