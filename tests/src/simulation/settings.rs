//! Topic settings for simulations. They use Kafka's names but allow tiny sizes, so that a short run rolls, expires and
//! indexes many segments. The real broker's minimum segment size is 1 MiB.

use std::sync::Arc;

use consensus::Durability;
use kafka_protocol::messages::create_topics_response::CreatableTopicConfigs;
use node::metadata::decide::{ConfigRules, InternalTopicSettings, Refusal, RefusalKind, Settings};
use node::metadata::image::{Overrides, ResourceType};
use node::metadata::topic_name::{CONSUMER_OFFSETS_TOPIC, SHARE_GROUP_STATE_TOPIC, TRANSACTION_STATE_TOPIC};
use node::{CatchUpRules, PartitionSettings, RingSettings, TopicSettings};
use storage::compaction::CompactionConfig;
use storage::log::LogConfig;
use storage::record_batch::ProduceRules;
use storage::ring::{BLOCK, MIN_BYTES};
use uuid::Uuid;
use weir_config::ConfigSchema;
use weir_settings::metadata_partition;

use super::clients::compacted::{DELETE_RETENTION_MS, is_compacted};

/// Idle producers never expire, so the model need not predict when they would.
const NEVER_MS: i64 = i64::MAX / 4;

/// The settings of every partition.
pub(crate) struct SimulatedSettings;

impl TopicSettings for SimulatedSettings {
    fn partition_settings(&self, topic: &str, overrides: &Overrides, _: &Overrides) -> Arc<PartitionSettings> {
        let number = |name: &str, default: i64| {
            overrides
                .get(name)
                .and_then(|value| value.parse().ok())
                .unwrap_or(default)
        };
        let policy = overrides.get("cleanup.policy").filter(|_| is_compacted(topic));
        let has = |what: &str| policy.is_some_and(|policy| policy.split(',').any(|it| it == what));
        let min_dirty_ratio = overrides.get("min.cleanable.dirty.ratio");
        let is_internal = topic.starts_with("__");
        let is_caching = overrides.get("write.caching").is_some_and(|value| value == "true");
        Arc::new(PartitionSettings {
            log: Arc::new(LogConfig {
                segment_bytes: number("segment.bytes", 2_000) as u64,
                segment_ms: number("segment.ms", 3_600_000),
                index_interval_bytes: number("index.interval.bytes", 200) as u64,
                retention_ms: number("retention.ms", -1),
                retention_bytes: number("retention.bytes", -1),
                delete: has("delete") || (!is_internal && !is_compacted(topic)),
                compact: has("compact")
                    || (policy.is_none() && is_compacted(topic))
                    || [CONSUMER_OFFSETS_TOPIC, SHARE_GROUP_STATE_TOPIC, TRANSACTION_STATE_TOPIC].contains(&topic),
                compaction: CompactionConfig {
                    delete_retention_ms: DELETE_RETENTION_MS,
                    min_lag_ms: number("min.compaction.lag.ms", 0),
                    max_lag_ms: number("max.compaction.lag.ms", i64::MAX),
                    min_dirty_ratio: min_dirty_ratio.and_then(|it| it.parse().ok()).unwrap_or(0.1),
                },
                file_delete_delay_ms: number("file.delete.delay.ms", 1_000),
                producer_expiration_ms: NEVER_MS,
                ..LogConfig::default()
            }),
            rules: ProduceRules {
                segment_bytes: 1 << 20,
                ..ProduceRules::default()
            },
            durability: if is_caching {
                Durability::Written
            } else {
                Durability::Synced
            },
            flush_ms: number("write.caching.flush.ms", 100) as u64,
            flush_messages: u64::MAX,
            followers_serve: is_internal,
            in_sync: node::InSyncRules {
                min_replicas: number("min.insync.replicas", 1) as usize,
                ..metadata_partition().in_sync
            },
            catch_up: CatchUpRules {
                files_from_bytes: 5_000,
                offline_grace_ms: 500,
            },
            ..metadata_partition()
        })
    }
}

/// The settings of the metadata log.
pub(crate) fn metadata_settings() -> PartitionSettings {
    let settings = metadata_partition();
    PartitionSettings {
        log: Arc::new(LogConfig {
            segment_bytes: 4_000,
            index_interval_bytes: 300,
            ..LogConfig::clone(&settings.log)
        }),
        ..settings
    }
}

/// A write-ahead ring of 8 to 23 blocks, which wraps and fills up often.
pub(crate) fn ring_settings(random: u64) -> RingSettings {
    RingSettings {
        bytes: MIN_BYTES + random % 16 * BLOCK as u64,
        seed: Uuid::from_u64_pair(random, !random),
        // From none to a few chunks, so that tails often run out of memory.
        tail_bytes: (random >> 8) as usize % 6 * (32 << 10),
        is_eager: true,
    }
}

pub(crate) fn controller_settings() -> Settings {
    let internal = InternalTopicSettings {
        num_partitions: 2,
        replication_factor: 1,
        segment_bytes: 3_000,
    };
    Settings {
        node_id: 1,
        num_partitions: 1,
        default_replication_factor: 1,
        delete_topic_enable: true,
        max_partitions: 1_000,
        max_config_bytes: 1 << 20,
        max_client_metrics_subscriptions: 100,
        offsets_topic: internal,
        transaction_topic: internal,
        transaction_topic_min_isr: 1,
        share_topic: internal,
        share_topic_min_isr: 1,
    }
}

/// A minimal config schema for the simulated topics.
pub(crate) struct SimulatedSchema;

impl ConfigRules for SimulatedSchema {
    fn validate(&self, _: ResourceType, _: &str, overrides: &Overrides, _: &Overrides) -> Result<(), Refusal> {
        match overrides
            .iter()
            .find(|(name, value)| *name == "retention.ms" && value.parse::<i64>().is_err())
        {
            Some((name, value)) => {
                let message = format!("{name} cannot be {value}");
                Err(Refusal::new(RefusalKind::Config, message))
            }
            None => Ok(()),
        }
    }
}

impl ConfigSchema for SimulatedSchema {
    fn is_list(&self, _: ResourceType, property: &str) -> bool {
        property == "cleanup.policy"
    }

    fn default_value(&self, _: ResourceType, _: &str) -> Option<String> {
        None
    }

    fn effective_topic_configs(&self, _: &Overrides) -> Vec<CreatableTopicConfigs> {
        Vec::new()
    }
}
