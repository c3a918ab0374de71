//! The settings of one partition, resolved from the configuration of its topic and broker.

use std::sync::Arc;

use consensus::Durability;
use storage::log::LogConfig;
use storage::producer_state::ProducerBudget;
use storage::record_batch::ProduceRules;
use weir_metadata::image::Overrides;

use super::RemoteRules;

/// Resolves topic configuration into partition settings.
pub trait TopicSettings: Send + Sync {
    /// Resolves the settings of a partition of `topic` from its `overrides`. `broker` has the dynamic broker overrides,
    /// with per-broker values taking precedence over cluster-wide values.
    fn partition_settings(&self, topic: &str, overrides: &Overrides, broker: &Overrides) -> Arc<PartitionSettings>;

    /// Resolves a partition's tiered storage settings.
    fn remote_rules(&self, settings: &PartitionSettings, overrides: &Overrides, _broker: &Overrides) -> RemoteRules {
        RemoteRules::resolve(settings, overrides, |_| None)
    }

    /// The limit on the producers of all partitions, if there is one.
    fn producer_budget(&self) -> Option<&ProducerBudget> {
        None
    }
}

/// A partition's effective settings, shared by partitions with the same configuration.
#[derive(Debug, Clone)]
pub struct PartitionSettings {
    pub log: Arc<LogConfig>,
    /// Validation rules for produced batches.
    pub rules: ProduceRules,
    /// Additional validation of produced records, for tables.
    pub row_check: RowCheck,
    /// Whether values must match a registered schema (`weir.schema.validation`).
    pub checks_schemas: bool,
    /// Whether a Kafka transaction locks the rows that it writes until it ends (`kv.isolation=strict`).
    pub is_strict: bool,
    /// The TTL of table rows that have no per-row TTL (`kv.ttl.ms`).
    pub ttl_ms: Option<i64>,
    /// If the log mirrors another cluster's, the link that is its only writer (`weir.link`).
    pub link: Option<String>,
    /// Whether a batch is acknowledged after the sync or after the write (`write.caching`).
    pub durability: Durability,
    /// With caching: how long a written batch may stay unsynced, in milliseconds (`write.caching.flush.ms`, `flush.ms`).
    pub flush_ms: u64,
    /// With caching: how many records may stay unsynced (`flush.messages`).
    pub flush_messages: u64,
    /// The uncommitted bytes above which producers must retry (`weir.max.uncommitted.bytes`). Takes effect when the
    /// partition is opened.
    pub max_uncommitted_bytes: u64,
    pub in_sync: InSyncRules,
    pub catch_up: CatchUpRules,
    /// Whether followers serve reads, and so must learn the commit index immediately.
    pub followers_serve: bool,
}

/// Decides whether a lagging replica catches up through Raft entries or a snapshot of segment files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CatchUpRules {
    /// From this log size on, an empty replica gets files over a separate connection. Takes effect when the partition
    /// is opened.
    pub files_from_bytes: u64,
    /// How long compaction waits for an offline replica. After compaction, that replica would need a snapshot to catch
    /// up.
    pub offline_grace_ms: u64,
}

impl CatchUpRules {
    /// For a log that is never sent as files.
    pub const BY_ENTRIES: Self = CatchUpRules {
        files_from_bytes: u64::MAX,
        offline_grace_ms: 0,
    };
}

/// Validation of the records produced to a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum RowCheck {
    /// The topic is not a table, or accepts any record.
    #[default]
    None,
    /// Each record must be in its key's partition.
    Keys,
    /// Like `Keys`, and the value must be a JSON object.
    Json,
    /// Like `Keys`, and the value must be an object of the schema that it references.
    Schema,
}

/// The conditions for acknowledging acks=all.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct InSyncRules {
    /// How many replicas must be in sync and have the batch (`min.insync.replicas`), capped at the replica count.
    pub min_replicas: usize,
    /// How long a replica stays in sync after it was last caught up (`replica.lag.time.max.ms`).
    pub max_lag_ms: u64,
}

impl Default for InSyncRules {
    fn default() -> Self {
        InSyncRules {
            min_replicas: 1,
            max_lag_ms: 30_000,
        }
    }
}
