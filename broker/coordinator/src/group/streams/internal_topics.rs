//! The internal topics that are missing for a streams group. The shard says which they are; who has asked it has them made, and
//! tells it of a refusal.

use std::collections::BTreeMap;

use client::streams::Status;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};

use super::layout::{internal_topics, status};
use crate::group::runtime::{Now, str_bytes};
use crate::group::shard::Shard;

/// The least time between two attempts of a group.
const RETRY_MS: u64 = 2_000;
/// Of a refusal so much is kept.
const MAX_REFUSAL_BYTES: usize = 512;
/// The replication factor that stands for the broker's default.
const DEFAULT_REPLICATION: i16 = -1;

/// A group's attempts.
#[derive(Debug, Default)]
pub(super) struct Creation {
    /// On the monotonic clock.
    not_before_ms: u64,
    /// Why the last one has failed.
    refusal: Option<String>,
}

impl Creation {
    /// A layout's problem, with why it lasts.
    pub(super) fn explain(&self, problem: &Status) -> Status {
        match &self.refusal {
            Some(why) if problem.status_code == Status::MISSING_INTERNAL_TOPICS => {
                let detail = format!("{}; creation failed: {why}", problem.status_detail);
                status(problem.status_code, detail)
            }
            _ => problem.clone(),
        }
    }
}

impl Shard {
    /// The topics that are to be made now for a streams group with members. They are asked for again some time later, if they are
    /// still missing.
    pub fn take_missing_topics(&mut self, group_id: &str, now: Now) -> Vec<CreatableTopic> {
        let Ok((group, runtime)) = self.streams_group(group_id) else {
            return Vec::new();
        };
        let (Some(topology), Some(laid)) = (group.topology(), &group.laid) else {
            return Vec::new();
        };
        let is_due = group.size() > 0 && now.monotonic_ms >= group.passing.creation.not_before_ms;
        if !is_due || !laid.layout.has(Status::MISSING_INTERNAL_TOPICS) {
            return Vec::new();
        }
        let image = runtime.image();
        let missing = internal_topics(topology).filter(|topic| image.topic(&topic.name).is_none());
        let missing: BTreeMap<_, _> = missing.map(|topic| (&topic.name, topic)).collect();
        let creatable = missing.into_values().filter_map(|topic| {
            let configs = topic.topic_configs.iter().map(|config| {
                CreatableTopicConfig::default()
                    .with_name(str_bytes(&config.key))
                    .with_value(Some(str_bytes(&config.value)))
            });
            let replication = Some(topic.replication_factor).filter(|factor| *factor != 0);
            let creatable = CreatableTopic::default()
                .with_name(str_bytes(&topic.name).into())
                .with_num_partitions(*laid.layout.partitions.get(&topic.name)?)
                .with_replication_factor(replication.unwrap_or(DEFAULT_REPLICATION))
                .with_configs(configs.collect());
            Some(creatable)
        });
        let creatable = creatable.collect();
        group.passing.creation.not_before_ms = now.monotonic_ms.saturating_add(RETRY_MS);
        creatable
    }

    /// An attempt to make them has ended, with this refusal or without one. Members hear of it.
    pub fn missing_topics_tried(&mut self, group_id: &str, refusal: Option<&str>) {
        if let Ok((group, _)) = self.streams_group(group_id) {
            let kept = refusal.map(|why| why[..why.floor_char_boundary(MAX_REFUSAL_BYTES)].to_owned());
            group.passing.creation.refusal = kept;
        }
    }
}
