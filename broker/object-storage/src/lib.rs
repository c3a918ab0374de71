//! Access to directories and object stores by path or URL: `s3://BUCKET/PATH`, `gs://BUCKET/PATH` or
//! `az://CONTAINER/PATH`.
//!
//! Invariant: a put is atomic, and durable when it returns, even in a local directory.
//!
//! The `object_store` crate speaks each cloud's protocol. `bucket` wraps it with retries, and `http` carries its requests.

#![forbid(unsafe_code)]

mod address;
mod azure;
mod bucket;
mod failure;
mod folder;
mod gcs;
mod http;
mod owner;
mod remote_store;
mod retry;
mod s3;
mod variables;

#[cfg(test)]
mod tests;

use std::fmt;
use std::path::{Component, PathBuf};
use std::sync::Arc;
use std::time::Duration;

pub use object_store;
use object_store::ObjectStore;
use object_store::local::LocalFileSystem;
use object_store::path::Path;

use crate::address::{Address, Cloud};
use crate::bucket::Bucket;
pub use crate::failure::describe;
use crate::folder::Folder;
pub use crate::remote_store::RemoteStore;
use crate::retry::Retry;
use crate::variables::{Variables, environment};

/// A file or directory, local or in an object store. It need not exist.
#[derive(Debug, Clone)]
pub struct Location {
    pub store: Arc<dyn ObjectStore>,
    /// The path within `store`.
    pub path: Path,
    /// The filesystem path, if the location is local.
    pub local: Option<PathBuf>,
    name: String,
}

/// When to give up on an object store. Nothing limits the duration of a transfer that makes progress.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Options {
    /// How long a request is retried after it first fails or stalls. Download progress resets this timer.
    pub retry_for: Duration,
    /// An attempt fails if no byte moves for this long. Uploads get up to three times as long, for socket buffers.
    pub stall_timeout: Duration,
}

impl Default for Options {
    fn default() -> Self {
        Options {
            retry_for: Duration::from_secs(300),
            stall_timeout: Duration::from_secs(30),
        }
    }
}

/// Whether a folder must exist before it is used.
enum RootDirRequirement {
    Optional,
    Required,
}

/// Why a path or URL cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum LocationError {
    /// The URL scheme is not supported.
    #[error(
        "{0}:// is not supported: use a path, s3://BUCKET/PATH, gs://BUCKET/PATH or az://CONTAINER/PATH (for \
         S3-compatible stores, set AWS_ENDPOINT_URL)"
    )]
    Scheme(String),
    /// No S3 credentials are configured.
    #[error(
        "no S3 credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE; to use an EC2 \
         instance role, set AWS_EC2_METADATA_DISABLED=false"
    )]
    NoKeys,
    /// Any other invalid name or configuration.
    #[error("cannot use {name}: {reason}")]
    Unusable {
        /// The path, URL or setting at fault.
        name: String,
        reason: String,
    },
}

impl Location {
    /// Parses a path or URL for a CLI command: uses default [`Options`], and the first write creates a missing folder.
    /// Credentials come from the environment. Sends no request.
    pub fn named(name: &str) -> Result<Self, LocationError> {
        Self::named_with(name, environment())
    }

    /// Like [`Self::named`], with explicit environment variables.
    pub fn named_with(
        name: &str,
        variables: impl IntoIterator<Item = (String, String)>,
    ) -> Result<Self, LocationError> {
        let retry = Retry::new(Options::default(), None);
        Self::new(name, &Variables::new(variables), retry, RootDirRequirement::Optional)
    }

    /// Like [`Self::named`]. While requests are being retried, `report` gets an occasional line for the user.
    pub fn named_reporting(name: &str, report: fn(&str)) -> Result<Self, LocationError> {
        let retry = Retry::new(Options::default(), Some(report));
        Self::new(
            name,
            &Variables::new(environment()),
            retry,
            RootDirRequirement::Optional,
        )
    }

    /// Parses a path or URL for a server that uses the location exclusively. Sends no request.
    ///
    /// [`object_store::Error::NotFound`] from a GET means that the store is there and the object is not. Deleting a
    /// missing object succeeds. A folder must exist, like a bucket; emptied directories and abandoned staging files
    /// below it are removed.
    pub fn open(name: &str, options: Options) -> Result<Self, LocationError> {
        Self::open_with(name, options, environment())
    }

    /// Like [`Self::open`], with explicit environment variables.
    pub fn open_with(
        name: &str,
        options: Options,
        variables: impl IntoIterator<Item = (String, String)>,
    ) -> Result<Self, LocationError> {
        Self::new(
            name,
            &Variables::new(variables),
            Retry::new(options, None),
            RootDirRequirement::Required,
        )
    }

    fn new(name: &str, variables: &Variables, retry: Retry, root: RootDirRequirement) -> Result<Self, LocationError> {
        let unusable = |reason: &dyn fmt::Display| LocationError::unusable(name, reason);
        let (store, path, local): (Arc<dyn ObjectStore>, _, _) = match Address::parse(name)? {
            Address::Bucket { cloud, bucket, path } => {
                let stall_timeout = retry.options.stall_timeout;
                let backend = match cloud {
                    Cloud::S3 => s3::backend(bucket, variables, stall_timeout),
                    Cloud::Google => gcs::backend(bucket, variables, stall_timeout),
                    Cloud::Azure { account } => azure::backend(bucket, account, variables, stall_timeout),
                };
                (Arc::new(Bucket::new(backend?, retry)), Path::parse(path), None)
            }
            Address::Folder(path) => {
                let local = resolve_path(path).map_err(|error| unusable(&error))?;
                let files = LocalFileSystem::new().with_fsync(true);
                let store: Arc<dyn ObjectStore> = match root {
                    RootDirRequirement::Optional => Arc::new(files),
                    RootDirRequirement::Required => Arc::new(Folder::new(files, &local)),
                };
                (store, Path::from_absolute_path(&local), Some(local))
            }
        };
        Ok(Location {
            store,
            path: path.map_err(|error| unusable(&error))?,
            local,
            name: name.to_owned(),
        })
    }

    /// Joins a `/`-separated relative path to this location's path.
    pub fn below(&self, relative: &str) -> Path {
        let parts = relative.split('/').map(object_store::path::PathPart::from);
        self.path.parts().chain(parts).collect()
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

/// Makes a path absolute and resolves `..`, which `object_store` rejects.
fn resolve_path(path: &str) -> std::io::Result<PathBuf> {
    let mut resolved = PathBuf::new();
    for part in std::path::absolute(path)?.components() {
        match part {
            // Canonicalize, because `..` after a symlink refers to the parent of its target.
            Component::ParentDir => resolved = resolved.join(part).canonicalize()?,
            _ => resolved.push(part),
        }
    }
    Ok(resolved)
}

impl LocationError {
    fn unusable(name: &str, reason: impl fmt::Display) -> Self {
        let (name, reason) = (name.to_owned(), reason.to_string());
        LocationError::Unusable { name, reason }
    }
}
