//! What a broker is told at its start, by files, variables and flags, and the typed configuration that comes of it.
//!
//! Everything here is pure: files, the host's name and the command line are read elsewhere (`crate::cli`) and come in
//! as arguments. The way of a value: [`java_properties`] or the command line → [`Assignment`]s → [`Settings`] (checked,
//! the strongest layer wins, each with its source) → [`BrokerConfig`] → with a topic's overrides, [`TopicConfig`].
//! [`describe`] tells clients what holds and why. The table of properties is the node's ([`properties`]).

mod access;
mod advertised;
pub mod broker;
mod change;
pub mod client_metrics;
mod cluster;
mod consumer_groups;
pub mod describe;
mod encryption;
pub mod environment;
pub mod group;
mod hidden;
pub mod java_properties;
pub mod listeners;
mod log_dirs;
mod lone_node;
mod node_id;
mod outdated;
pub mod problems;
mod queues;
pub mod quotas;
pub mod references;
mod secret;
pub mod secured;
mod share_members;
mod streams_groups;
pub mod users;
mod warnings;

#[cfg(test)]
mod tests;

pub use access::{AccessConfig, AuditTarget};
pub use broker::{BrokerConfig, DoorsConfig};
pub use cluster::{ClusterConfig, Founder, PeerTls, TransferRates};
pub use describe::ConfigEntry;
pub use encryption::KeySource;
pub use listeners::Listener;
pub use node::config::{
    Assignment, CleanerConfig, ConfigError, ConfigSource, HostPort, InvalidValue, NodeConfig, Origin, Settings,
    TopicConfig, Value, properties, topic,
};
pub use problems::Problems;
pub use secret::is_secret;
pub use secured::HandshakeConfig;

use node::config::{hint, settings, source, typing_error};
