//! Folders and object stores, as users name them: a path, or `s3://BUCKET/PATH`.
//!
//! Invariant: what was put is durable when the call returns, in a folder too, and is there whole or not at all.

#![forbid(unsafe_code)]

mod s3;

#[cfg(test)]
mod tests;

use std::fmt;
use std::path::{Component, PathBuf};
use std::sync::Arc;

pub use object_store;
use object_store::ObjectStore;
use object_store::local::LocalFileSystem;
use object_store::path::Path;

// Released names.
pub use self::{Location as Place, LocationError as PlaceError};

/// A file or directory, local or in an object store. It need not exist.
#[derive(Debug, Clone)]
pub struct Location {
    /// What keeps it.
    pub store: Arc<dyn ObjectStore>,
    /// Where in that.
    pub path: Path,
    /// Its path on this machine, if it lies here.
    pub local: Option<PathBuf>,
    name: String,
}

/// Why a path or URL cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum LocationError {
    /// An address of a kind that is not served.
    #[error("{0}:// is not supported: use a path or s3://BUCKET/PATH (for S3-compatible stores, set AWS_ENDPOINT_URL)")]
    Scheme(String),
    /// Nothing says who asks.
    #[error(
        "no S3 credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY; to use an EC2 instance role, set \
         AWS_EC2_METADATA_DISABLED=false"
    )]
    NoKeys,
    /// Anything else.
    #[error("cannot use {name}: {reason}")]
    Unusable {
        /// As it was given.
        name: String,
        /// What is wrong with it.
        reason: String,
    },
}

impl Location {
    /// The place of this name. S3 goes by the variables `AWS_…` of the environment. Nothing is asked or made yet.
    pub fn named(name: &str) -> Result<Self, LocationError> {
        let text = |(key, value): (std::ffi::OsString, std::ffi::OsString)| {
            key.into_string().ok().zip(value.into_string().ok())
        };
        Self::named_with(name, std::env::vars_os().filter_map(text))
    }

    /// The same with other variables.
    pub fn named_with(
        name: &str,
        variables: impl IntoIterator<Item = (String, String)>,
    ) -> Result<Self, LocationError> {
        let unusable = |reason: &dyn fmt::Display| LocationError::Unusable {
            name: name.to_owned(),
            reason: reason.to_string(),
        };
        let address = name.split_once("://");
        let (store, path, local): (Arc<dyn ObjectStore>, _, _) =
            match address.filter(|(scheme, _)| !scheme.contains('/')) {
                Some(("s3" | "s3a", rest)) => {
                    // No bucket has a colon or an @. Messages would show the keys, which can have a slash.
                    if rest.split('/').next().is_some_and(|it| it.contains([':', '@'])) && rest.contains('@') {
                        return Err(LocationError::Unusable {
                            name: "an S3 URL with credentials".to_owned(),
                            reason: "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY instead".to_owned(),
                        });
                    }
                    let (bucket, path) = rest.split_once('/').unwrap_or((rest, ""));
                    if bucket.is_empty() {
                        return Err(unusable(&"the bucket is missing: use s3://BUCKET/PATH"));
                    }
                    let store = s3::builder(variables)?.with_bucket_name(bucket).build();
                    let store = store.map_err(|error| unusable(&error))?;
                    (Arc::new(store), Path::parse(path), None)
                }
                Some((scheme, _)) if scheme != "file" => return Err(LocationError::Scheme(scheme.to_owned())),
                address => {
                    let local = resolved(address.map_or(name, |(_, path)| path)).map_err(|error| unusable(&error))?;
                    let store = LocalFileSystem::new().with_fsync(true);
                    (Arc::new(store), Path::from_absolute_path(&local), Some(local))
                }
            };
        Ok(Location {
            store,
            path: path.map_err(|error| unusable(&error))?,
            local,
            name: name.to_owned(),
        })
    }

    /// What lies below this folder, by parts with `/` between them.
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

/// An absolute path without `..`, which stores do not take.
fn resolved(path: &str) -> std::io::Result<PathBuf> {
    let mut resolved = PathBuf::new();
    for part in std::path::absolute(path)?.components() {
        match part {
            // It leads out of what a link points to.
            Component::ParentDir => resolved = resolved.join(part).canonicalize()?,
            _ => resolved.push(part),
        }
    }
    Ok(resolved)
}
