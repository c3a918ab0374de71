//! Errors of an Iceberg export.

use std::fmt::Display;

use client::ClientError;
use object_storage::object_store;

pub type Result<T> = std::result::Result<T, Error>;

/// Why an export stopped. Earlier commits are unaffected.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A request to the cluster failed.
    #[error(transparent)]
    Cluster(#[from] ClientError),
    /// Reading the schema registry's topic failed.
    #[error(
        "a value refers to a schema, but the schema registry's topic cannot be read (--values json does not need it): {0}"
    )]
    Registry(ClientError),
    /// Accessing the directory or object store failed.
    #[error("cannot read or write the table: {}", object_storage::describe(.0))]
    Store(#[from] object_store::Error),
    /// A request to the catalog failed.
    #[error("cannot update the catalog: {0}")]
    Catalog(String),
    /// Too many consecutive commits conflicted with other writers.
    #[error("{0} consecutive commits conflicted with other writers: retry when they have finished")]
    Contended(usize),
    /// A file of the table is corrupt.
    #[error("cannot read {file} of the table: {reason}")]
    Damaged { file: String, reason: String },
    /// The table, topic or options are incompatible. The message says what to do.
    #[error("{0}")]
    Refused(String),
    /// Encoding a Parquet file failed.
    #[error("cannot write a Parquet file: {0}")]
    Parquet(#[from] parquet::errors::ParquetError),
    /// Encoding a manifest failed.
    #[error("cannot write a manifest: {0}")]
    Avro(#[from] apache_avro::Error),
}

impl Error {
    /// Whether the error is transient, so that a retry may succeed.
    pub fn may_pass(&self) -> bool {
        matches!(
            self,
            Error::Cluster(_) | Error::Registry(_) | Error::Store(_) | Error::Catalog(_) | Error::Contended(_)
        )
    }

    pub(crate) fn corrupt(file: &str, reason: impl Display) -> Self {
        Error::Damaged {
            file: file.to_owned(),
            reason: reason.to_string(),
        }
    }
}
