//! Turns admin requests into metadata records and responses. The protocol-independent logic is in
//! [`node::metadata::decide`].
//!
//! Invariant: the records of a [`Decision`], appended as one batch, apply without error to the image that it was based
//! on. The caller makes one decision at a time, on the image that includes uncommitted records. It sends the response
//! only after the batch has committed.
//!
//! Error codes and their order follow Kafka's `ControllerApis`, `ReplicationControlManager`, `ConfigAdminManager` and
//! `ConfigurationControlManager`.

pub mod acls;
mod alter_client_quotas;
mod alter_configs;
mod alter_partition_reassignments;
mod auto_create;
mod create_partitions;
mod create_topics;
mod delegation_tokens;
mod delete_topics;
mod producer_ids;
mod update_features;
mod users;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use kafka_protocol::error::ResponseError;
use kafka_protocol::protocol::StrBytes;
use node::metadata::decide::{self, Refusal, RefusalKind, Settings, too_many_records};
use node::metadata::image::Image;

pub use alter_client_quotas::alter_client_quotas;
pub use alter_configs::{alter_configs, incremental_alter_configs};
pub(crate) use alter_configs::{parse_resource_type, resource_response};
pub use alter_partition_reassignments::reassign_partitions;
pub use auto_create::{CreatedTopic, auto_create_topics};
pub use create_partitions::create_partitions;
pub(crate) use create_partitions::partitions_result;
pub use create_topics::create_topics;
pub(crate) use create_topics::failed_topic;
pub use delegation_tokens::{NewToken, TokenChange, change_token, create_token, remove_expired_tokens};
pub use delete_topics::delete_topics;
pub(crate) use delete_topics::fail_deletions;
pub use node::metadata::Decision;
pub use producer_ids::{PRODUCER_ID_BLOCK_SIZE, ProducerIdBlock, ProducerIdsExhausted, allocate_producer_ids};
pub use update_features::update_features;
pub use users::{add_first_user, alter_users};
pub use weir_config::ConfigSchema;

/// The inputs of every decision.
#[derive(Clone, Copy)]
pub struct Context<'a> {
    /// The latest image, including uncommitted records.
    pub image: &'a Image,
    /// The broker settings that the controller uses.
    pub settings: &'a Settings,
    /// The definitions of the configuration properties.
    pub configs: &'a dyn ConfigSchema,
}

impl<'a> Context<'a> {
    /// Converts to the context for protocol-independent decisions.
    pub fn plain(&self) -> decide::Context<'a> {
        decide::Context {
            image: self.image,
            settings: self.settings,
            rules: self.configs,
        }
    }
}

/// The error for one item of a request, with a message if Kafka sends one.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[error("{error}: {}", message.as_deref().unwrap_or("no further detail"))]
pub struct ApiError {
    pub error: ResponseError,
    /// The message for the user.
    pub message: Option<String>,
}

impl ApiError {
    pub fn new(error: ResponseError, message: impl Into<String>) -> Self {
        Self {
            error,
            message: Some(message.into()),
        }
    }

    pub fn code(&self) -> i16 {
        self.error.code()
    }

    /// The message in its wire type.
    pub fn text(&self) -> Option<StrBytes> {
        self.message.clone().map(StrBytes::from_string)
    }

    pub(crate) fn code_only(error: ResponseError) -> Self {
        Self { error, message: None }
    }

    pub(crate) fn invalid_request(message: impl Into<String>) -> Self {
        Self::new(ResponseError::InvalidRequest, message)
    }

    fn duplicate_topic() -> Self {
        Self::invalid_request("Duplicate topic name: the request names this topic more than once.")
    }

    fn too_many_records() -> Self {
        too_many_records().into()
    }
}

impl From<Refusal> for ApiError {
    fn from(refusal: Refusal) -> Self {
        let error = match refusal.kind {
            RefusalKind::Request => ResponseError::InvalidRequest,
            RefusalKind::TopicName => ResponseError::InvalidTopicException,
            RefusalKind::TopicExists => ResponseError::TopicAlreadyExists,
            RefusalKind::NoTopic => ResponseError::UnknownTopicOrPartition,
            RefusalKind::Config => ResponseError::InvalidConfig,
            RefusalKind::Partitions => ResponseError::InvalidPartitions,
            RefusalKind::ReplicationFactor => ResponseError::InvalidReplicationFactor,
            RefusalKind::ReplicaAssignment => ResponseError::InvalidReplicaAssignment,
            RefusalKind::Limit => ResponseError::PolicyViolation,
            RefusalKind::Failed => ResponseError::UnknownServerError,
        };
        ApiError::new(error, refusal.message)
    }
}

/// How often each key occurs in a request.
pub(crate) fn occurrences<K: Ord>(keys: impl IntoIterator<Item = K>) -> BTreeMap<K, usize> {
    let mut counts = BTreeMap::new();
    for key in keys {
        *counts.entry(key).or_default() += 1;
    }
    counts
}
