//! What a broker is told at its start, by files, variables and flags, and the typed configuration that comes of it.
//!
//! Except for [`encryption`] and [`password`], which read secrets, everything here is pure:
//! files, the host's name and the command line are read elsewhere (`weir-cli`) and come in
//! as arguments. The way of a value: [`java_properties`] or the command line → [`Assignment`]s → [`Settings`] (checked,
//! the strongest layer wins, each with its source) → [`BrokerConfig`] → with a topic's overrides, [`TopicConfig`].
//! [`describe`] tells clients what holds and why. The table of properties is the node's ([`properties`]).

#![forbid(unsafe_code)]

mod advertised;
mod authorization;
pub mod broker;
mod broker_schema;
pub mod client_metrics;
mod cluster;
mod config_schema;
mod consumer_groups;
mod controller_listener;
mod coordinator;
pub mod describe;
mod dynamic_change;
pub mod encryption;
pub mod environment;
mod error;
pub mod group;
pub mod java_properties;
mod key_source;
pub mod listeners;
mod log_dirs;
mod node_id;
mod overridden;
pub mod password;
pub mod problems;
pub mod quotas;
pub mod references;
pub mod reloadable;
mod remote;
mod roles;
mod secret;
pub mod secured;
mod share_delivery;
mod share_members;
mod stale_advertised;
mod standalone;
mod streams_groups;
pub mod users;
pub mod vendor;
mod view;
mod warnings;

#[cfg(test)]
mod tests;

pub use authorization::{AccessConfig, AuditTarget};
pub use broker::{BrokerConfig, DoorsConfig};
pub use broker_schema::BrokerSchema;
pub use cluster::{ClusterConfig, Founder, PeerTls, TransferRates};
pub use config_schema::ConfigSchema;
pub use describe::ConfigEntry;
pub use key_source::KeySource;
pub use listeners::Listener;
pub use node::config::{
    Assignment, CleanerConfig, ConfigError, ConfigSource, HostPort, InvalidValue, NodeConfig, Origin, Settings,
    TopicConfig, Value, properties, topic,
};
pub use problems::Problems;
pub use remote::RemoteConfig;
pub use secret::is_secret;
pub use secured::HandshakeConfig;

use node::config::{hint, settings, source, typing_error};
