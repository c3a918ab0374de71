//! Basics that depend on no other module of this crate: time, ids and logging.

pub(crate) mod clock;
pub(crate) mod last_seen;
pub(crate) mod log_limiter;
pub(crate) mod metadata_lease;
pub mod topic_id;
pub(crate) mod watchdog;

/// Name of the topic that holds the cluster metadata.
pub const METADATA_TOPIC: &str = "__cluster_metadata";
/// The fixed id of the metadata topic, as in Kafka.
pub const METADATA_TOPIC_ID: uuid::Uuid = uuid::Uuid::from_u128(1);
