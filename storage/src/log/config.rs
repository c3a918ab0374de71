//! The topic settings that apply to a log.

use crate::compaction::CompactionConfig;
use crate::producer_state::{ProducerBudget, ProducerStates};

/// The settings of one log, under Kafka's names. They may change while the log is open.
#[derive(Debug, Clone, PartialEq)]
pub struct LogConfig {
    /// `segment.bytes`: a segment is rolled before it grows beyond this.
    pub segment_bytes: u64,
    /// `segment.ms`: a segment is rolled at the first append after its first record is this old, in milliseconds.
    pub segment_ms: i64,
    /// `segment.index.bytes`: a segment is rolled when its offset index would grow beyond this.
    pub segment_index_bytes: u64,
    /// `index.interval.bytes`: bytes of log between two index entries.
    pub index_interval_bytes: u64,
    /// `retention.ms`, or −1 for no limit. Applies only if `delete` is set.
    pub retention_ms: i64,
    /// `retention.bytes`, or −1 for no limit. Applies only if `delete` is set.
    pub retention_bytes: i64,
    /// `cleanup.policy` has `delete`.
    pub delete: bool,
    /// `cleanup.policy` has `compact`.
    pub compact: bool,
    /// Applies only if `compact` is set.
    pub compaction: CompactionConfig,
    /// `file.delete.delay.ms`: how long a deleted segment's file is kept for reads in progress.
    pub file_delete_delay_ms: i64,
    /// `producer.id.expiration.ms`: how long an idle producer's sequence is remembered.
    pub producer_expiration_ms: i64,
    /// Maximum number of producers tracked per log. At the limit, idle producers are evicted.
    pub max_producers: usize,
    /// The producer state budget shared by all logs of the node.
    pub producer_budget: ProducerBudget,
}

impl LogConfig {
    /// Empty producer state with this configuration's limits.
    pub(super) fn empty_producers(&self) -> ProducerStates {
        ProducerStates::new(self.max_producers).with_budget(&self.producer_budget)
    }
}

impl Default for LogConfig {
    fn default() -> Self {
        LogConfig {
            segment_bytes: 1 << 30,
            segment_ms: 7 * 24 * 3_600_000,
            segment_index_bytes: 10 << 20,
            index_interval_bytes: 4096,
            retention_ms: 7 * 24 * 3_600_000,
            retention_bytes: -1,
            delete: true,
            compact: false,
            compaction: CompactionConfig::default(),
            file_delete_delay_ms: 60_000,
            producer_expiration_ms: 86_400_000,
            max_producers: 100_000,
            producer_budget: ProducerBudget::default(),
        }
    }
}
