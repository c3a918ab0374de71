//! The settings of the metadata log: its segments, its snapshots, and how much of it is kept.

use std::sync::Arc;

use storage::log::LogConfig;

use super::{PartitionSettings, Settings, metadata_partition};

/// When the metadata is snapshotted, and how much of the log before a snapshot is kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SnapshotSettings {
    /// `metadata.log.max.record.bytes.between.snapshots`.
    pub max_bytes_between: u64,
    /// `metadata.log.max.snapshot.interval.ms`.
    pub max_interval_ms: Option<u64>,
    /// `metadata.max.retention.bytes`.
    pub retention_bytes: Option<u64>,
    /// `metadata.max.retention.ms`.
    pub retention_ms: Option<u64>,
    /// The maximum snapshot bytes per batch.
    pub batch_bytes: usize,
}

impl SnapshotSettings {
    /// Reads the values from a broker's settings.
    pub fn of(settings: &Settings) -> Self {
        let unless_negative = |name: &str| u64::try_from(settings.long(name)).ok();
        SnapshotSettings {
            max_bytes_between: unless_negative("metadata.log.max.record.bytes.between.snapshots").unwrap_or(u64::MAX),
            max_interval_ms: unless_negative("metadata.log.max.snapshot.interval.ms").filter(|ms| *ms > 0),
            retention_bytes: unless_negative("metadata.max.retention.bytes"),
            retention_ms: unless_negative("metadata.max.retention.ms"),
            // Half the limit on batch bytes in one Raft message.
            batch_bytes: 512 << 10,
        }
    }
}

impl Default for SnapshotSettings {
    fn default() -> Self {
        SnapshotSettings::of(&Settings::default())
    }
}

/// [`metadata_partition`] with a broker's `metadata.log.segment.bytes` and `metadata.log.segment.ms`.
pub fn configured_metadata_partition(settings: &Settings) -> PartitionSettings {
    let usual = metadata_partition();
    PartitionSettings {
        log: Arc::new(LogConfig {
            segment_bytes: settings.long("metadata.log.segment.bytes").unsigned_abs(),
            segment_ms: settings.long("metadata.log.segment.ms"),
            ..LogConfig::clone(&usual.log)
        }),
        ..usual
    }
}
