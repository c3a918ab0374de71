//! Resolves topic configuration into partition settings.
//!
//! Invariant: equal topic and broker overrides give equal settings, which are cached. Opening 10,000 partitions without
//! overrides resolves the configuration once.

use std::collections::BTreeMap;
use std::sync::Arc;

use consensus::Durability;
use parking_lot::{Mutex, MutexGuard};
use storage::compaction::CompactionConfig;
use storage::compression::Codec;
use storage::log::LogConfig;
use storage::producer_state::ProducerBudget;
use storage::record_batch::{ProduceRules, TimestampType, TopicCompression};
use weir_metadata::image::Overrides;
use weir_metadata::rebalance::MIN_SNAPSHOT_TRANSFER_BYTES;
use weir_metadata::topic_name::is_internal_topic;

use super::dynamic::with_sound;
use super::node::NodeConfig;
use super::topic::{CleanupPolicy, Compression, MessageTimestampType, TopicConfig, TopicKind, synonyms_of};
use crate::{CatchUpRules, InSyncRules, PartitionSettings, RemoteRules, RowCheck, TopicSettings};

/// The maximum number of cached override sets. The cache is cleared when it is full.
const MAX_CACHED_OVERRIDE_SETS: usize = 256;
/// Override sets whose names and values exceed this size are not cached.
const MAX_CACHED_BYTES: usize = 4096;
/// The property that enables fetching from followers.
const REPLICA_SELECTOR_PROPERTY: &str = "replica.selector.class";
/// How long compaction waits for an offline replica: enough for a reboot or maintenance.
const OFFLINE_GRACE_MS: u64 = 3_600_000;

/// Resolves and caches partition settings from a node's configuration.
pub struct ConfiguredTopics {
    static_config: Arc<NodeConfig>,
    /// The limit on producer ids across all partitions.
    producers: ProducerBudget,
    resolved: Mutex<SettingsCache>,
}

/// The cached settings for one set of broker overrides.
struct SettingsCache {
    overrides: Overrides,
    config: Arc<NodeConfig>,
    users: BTreeMap<Overrides, Arc<PartitionSettings>>,
    internals: BTreeMap<Overrides, Arc<PartitionSettings>>,
}

impl ConfiguredTopics {
    /// Takes the broker's startup configuration. Dynamic overrides are passed with each call.
    pub fn new(static_config: NodeConfig) -> Self {
        let static_config = Arc::new(static_config);
        let resolved = SettingsCache::new(static_config.clone(), Overrides::new());
        ConfiguredTopics {
            producers: ProducerBudget::new(static_config.producers.max_ids),
            static_config,
            resolved: Mutex::new(resolved),
        }
    }

    fn settings_cache(&self, broker: &Overrides) -> MutexGuard<'_, SettingsCache> {
        let mut resolved = self.resolved.lock();
        if resolved.overrides != *broker {
            let config = with_sound(
                &*self.static_config,
                NodeConfig::with_dynamic,
                &Overrides::new(),
                broker,
            );
            *resolved = SettingsCache::new(Arc::new(config), broker.clone());
        }
        resolved
    }
}

impl TopicSettings for ConfiguredTopics {
    fn partition_settings(&self, topic: &str, overrides: &Overrides, broker: &Overrides) -> Arc<PartitionSettings> {
        let kind = if is_internal_topic(topic) {
            TopicKind::Internal
        } else {
            TopicKind::User
        };
        self.settings_cache(broker).settings(overrides, kind, &self.producers)
    }

    fn producer_budget(&self) -> Option<&ProducerBudget> {
        Some(&self.producers)
    }

    fn remote_rules(&self, settings: &PartitionSettings, overrides: &Overrides, broker: &Overrides) -> RemoteRules {
        RemoteRules::resolve(settings, overrides, |name| {
            let cache = self.settings_cache(broker);
            cache.config.settings().optional_int(synonyms_of(name).first()?.name)
        })
    }
}

impl SettingsCache {
    fn new(config: Arc<NodeConfig>, overrides: Overrides) -> Self {
        SettingsCache {
            overrides,
            config,
            users: BTreeMap::new(),
            internals: BTreeMap::new(),
        }
    }

    fn settings(
        &mut self,
        overrides: &Overrides,
        kind: TopicKind,
        producers: &ProducerBudget,
    ) -> Arc<PartitionSettings> {
        let cache = match kind {
            TopicKind::User => &mut self.users,
            TopicKind::Internal => &mut self.internals,
        };
        if let Some(settings) = cache.get(overrides) {
            return settings.clone();
        }
        let config = self.config.topic(overrides, kind);
        let settings = Arc::new(settings_of(&self.config, &config, kind, producers));
        let bytes = overrides.iter().map(|(name, value)| name.len() + value.len());
        if bytes.sum::<usize>() > MAX_CACHED_BYTES {
            return settings;
        }
        if cache.len() >= MAX_CACHED_OVERRIDE_SETS {
            cache.clear();
        }
        cache.insert(overrides.clone(), settings.clone());
        settings
    }
}

/// The settings of the metadata log: always synced, with no retention and no extra record validation.
pub fn metadata_partition() -> PartitionSettings {
    PartitionSettings {
        log: Arc::new(LogConfig {
            retention_ms: -1,
            retention_bytes: -1,
            delete: false,
            ..LogConfig::default()
        }),
        rules: ProduceRules::default(),
        row_check: RowCheck::None,
        checks_schemas: false,
        is_strict: false,
        ttl_ms: None,
        link: None,
        durability: Durability::Synced,
        flush_ms: u64::MAX,
        flush_messages: u64::MAX,
        max_uncommitted_bytes: 64 << 20,
        in_sync: InSyncRules::default(),
        catch_up: CatchUpRules::BY_ENTRIES,
        followers_serve: true,
    }
}

fn settings_of(
    node: &NodeConfig,
    topic: &TopicConfig,
    kind: TopicKind,
    producers: &ProducerBudget,
) -> PartitionSettings {
    let durability = if topic.write_caching {
        Durability::Written
    } else {
        Durability::Synced
    };
    PartitionSettings {
        log: Arc::new(log_config(node, topic, producers)),
        rules: produce_rules(node, topic),
        row_check: match (topic.kv_enable && topic.kv_invalid, topic.kv_value) {
            (false, _) => RowCheck::None,
            (true, false) if topic.kv_by_schema => RowCheck::Schema,
            (true, false) => RowCheck::Keys,
            (true, true) => RowCheck::Json,
        },
        checks_schemas: topic.weir_schema_validation && kind == TopicKind::User,
        is_strict: topic.kv_enable && topic.kv_isolation,
        ttl_ms: Some(topic.kv_ttl_ms).filter(|ms| topic.kv_enable && *ms > 0),
        link: topic.weir_link.clone().filter(|_| kind == TopicKind::User),
        durability,
        max_uncommitted_bytes: node.log.max_uncommitted_bytes as u64,
        flush_ms: node.log.write_caching_flush_ms.min(unsigned(topic.flush_ms)),
        flush_messages: unsigned(topic.flush_messages),
        in_sync: InSyncRules {
            min_replicas: unsigned(topic.min_insync_replicas.into()) as usize,
            max_lag_ms: node.log.max_replica_lag_ms,
        },
        followers_serve: topic.kv_enable
            || kind == TopicKind::Internal
            || node.settings().text(REPLICA_SELECTOR_PROPERTY).is_some(),
        catch_up: CatchUpRules {
            files_from_bytes: MIN_SNAPSHOT_TRANSFER_BYTES,
            offline_grace_ms: OFFLINE_GRACE_MS.min(unsigned(topic.max_compaction_lag_ms)),
        },
    }
}

fn log_config(node: &NodeConfig, topic: &TopicConfig, producers: &ProducerBudget) -> LogConfig {
    let policy = cleanup_policy(topic);
    LogConfig {
        segment_bytes: unsigned(topic.segment_bytes.into()),
        // Nothing is compacted while it is in the active segment (KIP-354).
        segment_ms: match policy.compact {
            true => topic.segment_ms.min(topic.max_compaction_lag_ms),
            false => topic.segment_ms,
        },
        segment_index_bytes: unsigned(topic.segment_index_bytes.into()),
        index_interval_bytes: unsigned(topic.index_interval_bytes.into()),
        retention_ms: topic.retention_ms,
        retention_bytes: topic.retention_bytes,
        delete: policy.delete,
        compact: policy.compact,
        compaction: CompactionConfig {
            delete_retention_ms: topic.delete_retention_ms,
            min_lag_ms: topic.min_compaction_lag_ms,
            max_lag_ms: topic.max_compaction_lag_ms,
            min_dirty_ratio: topic.min_cleanable_dirty_ratio,
        },
        file_delete_delay_ms: topic.file_delete_delay_ms,
        producer_expiration_ms: i64::try_from(node.producers.id_expiration_ms).unwrap_or(i64::MAX),
        max_producers: node.producers.max_ids_per_partition,
        producer_budget: producers.clone(),
    }
}

/// Tables are always compact-only, even if the broker's default cleanup policy has changed since their creation.
fn cleanup_policy(topic: &TopicConfig) -> CleanupPolicy {
    match topic.kv_enable {
        true => CleanupPolicy {
            compact: true,
            delete: false,
        },
        false => topic.cleanup_policy,
    }
}

fn produce_rules(node: &NodeConfig, topic: &TopicConfig) -> ProduceRules {
    ProduceRules {
        max_message_bytes: topic.max_message_bytes.max(0) as usize,
        segment_bytes: topic.segment_bytes.max(0) as usize,
        timestamp_type: match topic.message_timestamp_type {
            MessageTimestampType::CreateTime => TimestampType::CreateTime,
            MessageTimestampType::LogAppendTime => TimestampType::LogAppendTime,
        },
        before_max_ms: topic.message_timestamp_before_max_ms,
        after_max_ms: topic.message_timestamp_after_max_ms,
        compression: compression(topic.compression),
        compacted: cleanup_policy(topic).compact,
        // Disabled per request for older Produce versions.
        zstd_allowed: true,
        max_decompressed_bytes: node.log.max_decompressed_batch_bytes,
    }
}

fn compression(compression: Compression) -> TopicCompression {
    let (kind, level) = match compression {
        Compression::Producer => return TopicCompression::Producer,
        Compression::Uncompressed => (Codec::None, None),
        // -1 stands for the codec's own default.
        Compression::Gzip { level } => (Codec::Gzip, Some(level).filter(|level| *level >= 0)),
        Compression::Snappy => (Codec::Snappy, None),
        Compression::Lz4 { level } => (Codec::Lz4, Some(level)),
        Compression::Zstd { level } => (Codec::Zstd, Some(level)),
    };
    TopicCompression::Codec { kind, level }
}

/// Converts a value that was validated as non-negative.
fn unsigned(value: i64) -> u64 {
    u64::try_from(value).unwrap_or(0)
}
