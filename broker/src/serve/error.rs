//! Startup errors. Their messages say how to fix the problem.

use std::path::PathBuf;

use node::StartError;
use storage::disk::LockError;
use weir_cli::LoadError;
use weir_config::encryption::KeyError;
use weir_config::protection::MissingProtection;
use weir_kafka::users;
use weir_network::authentication::AuthenticatorError;
use weir_network::peers::ClusterError;
use weir_network::traces::TraceError;

use super::{connection_quotas, ephemeral};

/// An error that prevents the broker from starting.
#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    /// The configuration cannot be loaded.
    #[error(transparent)]
    Config(#[from] LoadError),
    /// The log filter is invalid.
    #[error("{from}: {problem}")]
    Log {
        /// The flag or environment variable that set the filter.
        from: &'static str,
        /// Why the filter was rejected.
        problem: String,
    },
    /// The settings describe a multi-broker cluster, but this broker would start standalone.
    #[error("{0}")]
    NotStandalone(String),
    /// Settings that protect the data are missing.
    #[error(transparent)]
    Protection(#[from] MissingProtection),
    /// A listen address cannot be bound.
    #[error("cannot listen on {address}: {source}: {}choose another with {flag}", in_use_hint(.source))]
    Listen {
        address: String,
        /// The flag that sets the address.
        flag: &'static str,
        source: std::io::Error,
    },
    /// The data directory cannot be written.
    #[error(
        "cannot use {path} as data directory: {source}: check that this user (uid {}) may write there, or choose another with \
         --data-dir",
        rustix::process::geteuid().as_raw()
    )]
    DataDir { path: PathBuf, source: std::io::Error },
    /// The audit log file cannot be opened.
    #[error("cannot write the audit log to {0}: {1}: choose another file with weir.audit.to")]
    Audit(PathBuf, std::io::Error),
    /// The directory for `--ephemeral` cannot be created.
    #[error(transparent)]
    Ephemeral(#[from] ephemeral::TempDirError),
    /// Another process has locked the data directory.
    #[error(transparent)]
    Lock(#[from] LockError),
    /// The data directory's encryption key is unusable.
    #[error(transparent)]
    Key(#[from] KeyError),
    /// A host in the per-IP connection limits cannot be resolved.
    #[error(transparent)]
    Host(#[from] connection_quotas::UnknownHost),
    /// A listener's TLS or SASL settings are invalid.
    #[error(transparent)]
    Authentication(#[from] AuthenticatorError),
    /// The trace exporter cannot be started.
    #[error(transparent)]
    Traces(#[from] TraceError),
    /// The remote store for tiered storage is unusable.
    #[error("cannot use weir.remote.store: {0}")]
    RemoteStore(String),
    /// The node cannot be opened.
    #[error(transparent)]
    Node(#[from] StartError),
    /// The node cannot join or connect to its cluster.
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    /// The `--admin-user` cannot be created.
    #[error(transparent)]
    FirstUser(#[from] users::first::FirstUserError),
    /// The broker could not be registered in the metadata.
    #[error("cannot register this broker in the cluster's metadata: {0}")]
    Register(String),
    /// A thread or the async runtime cannot be started.
    #[error("cannot start threads: {0}")]
    Threads(std::io::Error),
}

fn in_use_hint(source: &std::io::Error) -> &'static str {
    match source.kind() {
        std::io::ErrorKind::AddrInUse => "stop the process that uses it, or ",
        _ => "",
    }
}
