//! The table of Kafka's properties, their values with where they were set, and what they mean for a node and its topics.
//!
//! Invariant: a name that a user sets is served, or ignored with a warning, or refused with a reason; none is dropped
//! without a word, the unknown ones included. One table (`properties.tsv`, read by [`properties`]) says which, with type,
//! default and check.

mod dynamic;
mod error;
pub mod hint;
pub mod host_limits;
mod host_port;
mod memory;
mod metadata_log;
mod node;
mod partition_settings;
mod partitions;
pub mod properties;
mod property;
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
pub use error::{ConfigError, InvalidValue};
pub use host_port::HostPort;
pub use metadata_log::{SnapshotSettings, configured_metadata_partition};
pub use node::{CleanerConfig, LogConfig, NodeConfig, ProducersConfig};
pub use partition_settings::{CatchUpRules, InSyncRules, PartitionSettings, RowCheck, TopicSettings};
pub(crate) use partitions::FILES_FROM_BYTES;
pub use partitions::{ConfiguredTopics, metadata_partition};
pub use remote_checks::{check_local_retention, check_tiering, says_tiered};
pub use remote_rules::RemoteRules;
pub use settings::{Assignment, Origin, Settings};
pub use similarity::keeps_unit;
pub use source::ConfigSource;
pub use topic::TopicConfig;
pub use value::Value;
