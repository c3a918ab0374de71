//! Controller decisions: pure functions from a requested metadata change to records. Inputs and outputs are plain
//! types, which each protocol converts from its requests and to its responses.
//!
//! Invariant: a decision's records, appended as one batch, apply without error to the image that it was based on. The
//! caller makes one decision at a time, against an image of all appended records (committed or not), and responds only
//! after the batch commits.

pub mod assignment;
mod auto_create;
mod config_budget;
mod configure;
mod create_topic;
mod decommission;
mod internal_replicas;
mod reassign;
mod recover_replica;
mod refusal;
mod register_broker;
pub mod seeding;
mod settings;
mod tie_breakers;
mod topic_ids;

pub use auto_create::{CreatedTopic, auto_create_topics};
pub use config_budget::ConfigBudget;
pub use configure::{SKIPPED_PRODUCER_IDS, check_lengths, configure};
pub use create_topic::{NewTopic, ValidatedTopic, check_name, create_topic, start_of, too_many_partitions};
pub use decommission::{Decommission, decommission_dir};
pub use internal_replicas::grow_internal_topics;
pub use reassign::{cancel_move, move_replicas, reassign, settle};
pub use recover_replica::renew;
pub use refusal::{Refusal, RefusalKind};
pub use register_broker::{
    Registration, admit, is_out, record_bootstrap_node, register_broker, register_with_dirs, set_fenced,
};
pub use settings::{InternalTopicSettings, Settings};
pub use tie_breakers::{TieBreakerPlacer, maintain_tie_breakers};
pub use topic_ids::TopicIds;

use super::image::{Image, Overrides, ResourceType, Topic};
use super::record::{Record, RemoveTopicRecord};

/// The maximum records per operation, which form one batch. Kafka's `MAX_RECORDS_PER_USER_OP`.
pub const MAX_RECORDS_PER_OPERATION: usize = 10_000;

/// The maximum partitions created per operation, as in Kafka.
pub const MAX_PARTITIONS_PER_OPERATION: usize = 10_000;

/// The configuration validation that decisions depend on.
pub trait ConfigRules {
    /// Validates a resource's complete new set of overrides. An empty broker name means all brokers. Values that are
    /// unchanged from `current` need not be rejected.
    fn validate(
        &self,
        kind: ResourceType,
        resource: &str,
        overrides: &Overrides,
        current: &Overrides,
    ) -> Result<(), Refusal>;

    /// Whether partitions with two replicas get a [tie-breaker](Image::tie_breaker): `weir.tie.breakers.enable`.
    fn wants_tie_breakers(&self) -> bool {
        true
    }
}

/// The inputs common to all decisions.
#[derive(Clone, Copy)]
pub struct Context<'a> {
    /// The latest image, including uncommitted records.
    pub image: &'a Image,
    /// The relevant part of this node's configuration.
    pub settings: &'a Settings,
    pub rules: &'a dyn ConfigRules,
}

/// Whether a topic is a table: the latest record of each key is a row.
pub fn is_table(image: &Image, topic: &str) -> bool {
    is_table_config(image.overrides(ResourceType::Topic, topic))
}

/// Whether a topic with these settings is a table.
pub fn is_table_config(overrides: &Overrides) -> bool {
    crate::image::config::is_true(overrides, "kv.enable")
}

/// The record that deletes a topic, its partitions and its configuration.
pub fn delete_topic(topic: &Topic) -> Record {
    Record::RemoveTopic(RemoveTopicRecord { topic_id: topic.id })
}

/// How many of these records count against [`MAX_RECORDS_PER_OPERATION`]. Tie-breaker entries do not count, so that
/// Kafka's limits hold for every replication factor.
pub fn counted_records(records: &[Record]) -> usize {
    records.iter().filter(|record| !record.marks_tie_breaker()).count()
}

/// The error for an operation with too many records.
pub fn too_many_records() -> Refusal {
    Refusal::new(
        RefusalKind::Limit,
        format!("The request would create more than {MAX_RECORDS_PER_OPERATION} metadata records."),
    )
}

#[cfg(test)]
mod tests {
    #[test]
    fn kv_enable_is_parsed_like_other_booleans() {
        for (value, is_table) in [("true", true), (" TRUE ", true), (" false", false)] {
            let overrides = [("kv.enable".to_owned(), value.to_owned())].into();
            assert_eq!(super::is_table_config(&overrides), is_table, "{value:?}");
        }
    }
}
