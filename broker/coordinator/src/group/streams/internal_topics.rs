//! Missing internal topics of a streams group. The shard lists them; the caller creates them and reports any failure.

use std::collections::BTreeMap;

use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::streams_group_heartbeat_response::Status;

use super::layout::{internal_topics, status};
use super::status_code;
use crate::group::runtime::Now;
use crate::group::shard::Shard;

/// Minimum time between a group's attempts to create topics.
const RETRY_MS: u64 = 2_000;
/// Creation error messages are truncated to this length.
const MAX_ERROR_BYTES: usize = 512;
/// The replication factor that stands for the broker's default.
const DEFAULT_REPLICATION: i16 = -1;

/// The state of a group's attempts to create its internal topics.
#[derive(Debug, Default)]
pub(super) struct TopicCreation {
    /// The earliest time of the next attempt, on the monotonic clock.
    not_before_ms: u64,
    last_error: Option<String>,
}

impl TopicCreation {
    /// Appends the last creation error to a MISSING_INTERNAL_TOPICS status.
    pub(super) fn with_last_error(&self, problem: &Status) -> Status {
        match &self.last_error {
            Some(reason) if problem.status_code == status_code::MISSING_INTERNAL_TOPICS => {
                let detail = format!("{}; creation failed: {reason}", problem.status_detail);
                status(problem.status_code, detail)
            }
            _ => problem.clone(),
        }
    }
}

impl Shard {
    /// Returns the internal topics to create now for a non-empty streams group. They are returned again after a delay
    /// if still missing.
    pub fn take_missing_topics(&mut self, group_id: &str, now: Now) -> Vec<CreatableTopic> {
        let Ok((group, runtime)) = self.streams_group(group_id) else {
            return Vec::new();
        };
        let (Some(topology), Some(cached)) = (group.topology(), &group.data.cached_layout) else {
            return Vec::new();
        };
        let is_due = group.size() > 0 && now.monotonic_ms >= group.data.transient.creation.not_before_ms;
        if !is_due || !cached.layout.has_problem(status_code::MISSING_INTERNAL_TOPICS) {
            return Vec::new();
        }
        let image = runtime.image();
        let missing = internal_topics(topology).filter(|topic| image.topic(&topic.name).is_none());
        let missing: BTreeMap<_, _> = missing.map(|topic| (&topic.name, topic)).collect();
        let creatable = missing.into_values().filter_map(|topic| {
            let configs = topic.topic_configs.iter().map(|config| {
                CreatableTopicConfig::default()
                    .with_name(config.key.clone())
                    .with_value(Some(config.value.clone()))
            });
            let replication = Some(topic.replication_factor).filter(|factor| *factor != 0);
            let creatable = CreatableTopic::default()
                .with_name(topic.name.clone())
                .with_num_partitions(*cached.layout.partitions.get(&topic.name)?)
                .with_replication_factor(replication.unwrap_or(DEFAULT_REPLICATION))
                .with_configs(configs.collect());
            Some(creatable)
        });
        let creatable = creatable.collect();
        group.data.transient.creation.not_before_ms = now.monotonic_ms.saturating_add(RETRY_MS);
        creatable
    }

    /// Reports the result of creating the missing internal topics. Members see the error in their heartbeat status.
    pub fn missing_topics_tried(&mut self, group_id: &str, error: Option<&str>) {
        if let Ok((group, _)) = self.streams_group(group_id) {
            let kept = error.map(|reason| reason[..reason.floor_char_boundary(MAX_ERROR_BYTES)].to_owned());
            group.data.transient.creation.last_error = kept;
        }
    }
}
