//! The limits and intervals of a node's tiered storage.

use tiered_storage::{ReaderSettings, Writer};

/// How a node uses its remote store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RemoteSettings {
    /// `remote.log.manager.task.interval.ms`.
    pub interval_ms: u64,
    /// `remote.log.manager.copier.thread.pool.size`: segments that are being uploaded, each in memory.
    pub max_uploads: usize,
    /// The maximum number of partitions that upload, expire or delete concurrently.
    pub max_rounds: usize,
    /// `remote.log.manager.copy.max.bytes.per.second`.
    pub copy_bytes_per_second: u64,
    /// The limits of reads.
    pub reader: ReaderSettings,
    /// `follower.fetch.last.tiered.offset.enable`: a new replica gets only the segments that are not uploaded.
    pub skips_uploaded_segments: bool,
    /// The maximum size of a remote compaction's key map.
    pub compaction_map_bytes: usize,
    /// See [`Writer::segment_bytes`].
    pub segment_bytes: usize,
    /// See [`Writer::block_bytes`].
    pub block_bytes: usize,
    /// See [`Writer::page_segments`].
    pub page_segments: usize,
    /// A round starts no new segment after uploading this many bytes.
    pub round_bytes: u64,
    /// How often each partition's objects, and the store's root, are listed for garbage.
    pub sweep_interval_ms: u64,
}

impl Default for RemoteSettings {
    fn default() -> Self {
        RemoteSettings {
            interval_ms: 30_000,
            max_uploads: 10,
            max_rounds: 20,
            copy_bytes_per_second: i64::MAX as u64,
            reader: ReaderSettings {
                cache_bytes: 256 << 20,
                max_requests: 80,
                bytes_per_second: i64::MAX as u64,
            },
            skips_uploaded_segments: false,
            compaction_map_bytes: 128 << 20,
            segment_bytes: Writer::SEGMENT_BYTES,
            block_bytes: Writer::BLOCK_BYTES,
            page_segments: Writer::PAGE_SEGMENTS,
            round_bytes: 1 << 30,
            sweep_interval_ms: 86_400_000,
        }
    }
}
