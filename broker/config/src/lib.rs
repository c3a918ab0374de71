//! Builds a broker's typed configuration from files, environment variables and flags.
//!
//! This crate does no I/O, except that [`encryption`] and [`password`] read secrets. `weir-cli` passes in the files,
//! host name and command line. A value flows from [`java_properties`] or the command line → [`Assignment`]s →
//! [`Settings`] (validated, resolved by precedence, with its source) → [`BrokerConfig`] → with a topic's overrides,
//! [`TopicConfig`]. [`describe`] reports effective values and their sources to clients. The property table is in
//! `weir-settings` ([`properties`]).

#![forbid(unsafe_code)]

mod advertised;
mod authorization;
pub mod broker;
mod change_validation;
pub mod client_metrics;
mod cluster;
mod controller_listener;
mod controller_lookups;
pub mod describe;
mod dynamic_change;
pub mod effective;
pub mod encryption;
pub mod environment;
mod error;
pub mod group;
pub mod java_properties;
mod key_source;
pub mod listeners;
mod log_dirs;
mod misnamed;
mod node_id;
mod overridden;
pub mod password;
pub mod problems;
pub mod protection;
pub mod quotas;
pub mod references;
pub mod reloadable;
mod remote;
mod roles;
mod secret;
pub mod secured;
mod stale_advertised;
mod standalone;
pub mod users;
pub mod vendor;
pub mod view;
mod warnings;

#[cfg(test)]
mod tests;

pub use authorization::{AccessConfig, AuditTarget};
pub use broker::{BrokerConfig, GatewaysConfig};
pub use change_validation::BrokerSchema;
pub use cluster::{BootstrapNode, ClusterConfig, PeerTls, TransferRates};
pub use controller_lookups::ConfigSchema;
pub use describe::ConfigEntry;
pub use key_source::KeySource;
pub use listeners::Listener;
pub use problems::Problems;
pub use remote::RemoteConfig;
pub use secret::is_secret;
pub use secured::HandshakeConfig;
pub use weir_settings::{
    Assignment, CleanerConfig, ConfigError, ConfigSource, HostPort, InvalidValue, NodeConfig, Origin, Settings,
    TopicConfig, Value, properties, topic,
};

use weir_settings::{hint, settings, source, typing_error};
