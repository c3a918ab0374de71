//! The table of Kafka properties, their values and origins, and the resulting configuration of nodes, topics and coordinators.
//! An embedded database needs no more; `weir-config` adds what only a broker has.
//!
//! Invariant: every property that a user sets, known or not, is applied, ignored with a warning, or rejected with a
//! reason. `definitions.tsv`, read by [`properties`], gives each property's treatment, type, default and validation.

#![forbid(unsafe_code)]

pub mod coordinators;
mod dynamic;
mod error;
pub mod hint;
pub mod host_limits;
mod host_port;
mod isolation;
mod memory;
mod metadata_log;
mod node;
mod partition_settings;
mod partitions;
pub mod properties;
mod property;
mod rebalance;
mod remote_checks;
mod remote_rules;
pub mod settings;
mod similarity;
pub mod source;
pub mod topic;
pub mod typing_error;
mod unit;
mod value;

pub use dynamic::with_sound;
pub use error::{ConfigError, InvalidValue, conflict, conflict_at};
pub use host_port::HostPort;
pub use isolation::Isolation;
pub use metadata_log::{SnapshotSettings, configured_metadata_partition};
pub use node::{CleanerConfig, LogConfig, NodeConfig, ProducersConfig};
pub use partition_settings::{CatchUpRules, InSyncRules, PartitionSettings, RowCheck, TopicSettings};
pub use partitions::{ConfiguredTopics, metadata_partition};
pub use rebalance::rebalance_settings;
pub use remote_checks::{check_local_retention, check_tiering, is_tiered_config};
pub use remote_rules::RemoteRules;
pub use settings::{Assignment, Origin, Settings};
pub use similarity::keeps_unit;
pub use source::ConfigSource;
pub use topic::TopicConfig;
pub use value::Value;
