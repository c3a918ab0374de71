//! The settings of one partition, resolved from the configuration of its topic and broker.

use std::sync::Arc;

use consensus::Durability;
use storage::log::LogConfig;
use storage::record_batch::ProduceRules;

use super::RemoteRules;
use crate::image::Overrides;

/// What the configuration means for a topic's partitions.
pub trait TopicSettings: Send + Sync {
    /// The settings of a partition of `topic`, whose own configuration is `overrides`. `broker` are the broker-level
    /// overrides in force: the cluster's default, under the node's own.
    fn partition_settings(&self, topic: &str, overrides: &Overrides, broker: &Overrides) -> Arc<PartitionSettings>;

    /// The tiering settings that go with these settings of a partition.
    fn remote_rules(&self, settings: &PartitionSettings, overrides: &Overrides, _broker: &Overrides) -> RemoteRules {
        RemoteRules::resolve(settings, overrides, |_| None)
    }
}

/// What the topic's configuration means for a partition. Partitions that are configured alike share it.
#[derive(Debug, Clone)]
pub struct PartitionSettings {
    /// The log's part.
    pub log: Arc<LogConfig>,
    /// What produced batches are checked against.
    pub rules: ProduceRules,
    /// What producers' records are checked for beyond that.
    pub row_check: RowCheck,
    /// Whether values have to fit a registered schema (`weir.schema.validation`).
    pub checks_schemas: bool,
    /// Whether a Kafka transaction holds the rows that it writes, until its end (`kv.isolation=strict`).
    pub is_strict: bool,
    /// How long the rows of a table live that have no end of their own (`kv.ttl.ms`).
    pub ttl_ms: Option<i64>,
    /// The link that alone writes the log, which is a copy of another cluster's (`weir.link`).
    pub link: Option<String>,
    /// Whether a batch counts once it is synced, or once it is written (`write.caching`).
    pub durability: Durability,
    /// With caching: how long a written batch may stay unsynced, in milliseconds (`write.caching.flush.ms`, `flush.ms`).
    pub flush_ms: u64,
    /// With caching: how many records may stay unsynced (`flush.messages`).
    pub flush_messages: u64,
    /// Bytes that may be appended and not yet committed (`weir.max.uncommitted.bytes`); beyond, producers are told to try
    /// again. Takes effect when the partition is opened.
    pub max_uncommitted_bytes: u64,
    /// What acks=all asks of the replicas.
    pub in_sync: InSyncRules,
    /// How replicas get what they lack.
    pub catch_up: CatchUpRules,
    /// Whether anybody reads at followers: then they are told at once what is committed.
    pub followers_serve: bool,
}

/// A replica that lacks records gets them as entries of Raft, or all of the log as files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CatchUpRules {
    /// Of a log with so many bytes an empty replica gets files, on a connection of their own. Takes effect when the partition is opened.
    pub files_from_bytes: u64,
    /// So long the cleaner waits for a replica that is away, which would need files after it.
    pub spared_ms: u64,
}

impl CatchUpRules {
    /// For a log that is never sent as files.
    pub const BY_ENTRIES: Self = CatchUpRules {
        files_from_bytes: u64::MAX,
        spared_ms: 0,
    };
}

/// What the records of a topic are checked for if it is a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum RowCheck {
    /// It is none, or takes any records.
    #[default]
    None,
    /// That each lies in the partition of its key.
    Keys,
    /// That, and that its value is a JSON object.
    Json,
    /// That, and that its value is an object of the schema that it names.
    Schema,
}

/// When acks=all is answered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct InSyncRules {
    /// So many replicas have to be in sync, and to have the batch; or all, where there are fewer (`min.insync.replicas`).
    pub min_replicas: usize,
    /// So long a replica counts as in sync that had everything, and lags behind now (`replica.lag.time.max.ms`).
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
