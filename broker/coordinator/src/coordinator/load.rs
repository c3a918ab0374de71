//! Loads a shard: first the checkpoint, then the records committed after it.
//!
//! Invariant: a corrupt batch (wrong CRC, or unparsable) fails the load, because its data is lost. An intact record
//! that cannot be decoded is skipped, logged and counted: one record must not make all groups of the partition
//! unavailable.

use std::sync::Arc;

use bytes::Bytes;
use storage::log::{LogError, LogReader};
use storage::record_batch::{BatchError, BatchHeader, Marker, Records, verify_crc};

use super::checkpoint::{self, LastCheckpoint};
use crate::machine::{Machine, Now};

/// Bytes of the log read at once (Kafka: `offsets.load.buffer.size` of 5 MiB).
const READ_BYTES: u64 = 4 << 20;
/// Maximum decompressed size of a batch. The coordinator itself never writes compressed batches.
const MAX_BATCH_BYTES: usize = 128 << 20;
/// Maximum number of skipped records that are logged individually, per partition.
const MAX_LOGGED_SKIPS: u64 = 20;

/// Why a shard cannot be loaded. Kafka, too, leaves such a partition without a coordinator.
#[derive(Debug, thiserror::Error)]
pub(super) enum LoadError {
    /// The log cannot be read.
    #[error(transparent)]
    Log(#[from] LogError),
    #[error("cannot read the log at offset {offset}: {source}")]
    Read { offset: i64, source: std::io::Error },
    /// A batch is corrupt.
    #[error("cannot read the batch at offset {offset}: {source}")]
    Batch {
        /// The batch's base offset, or the offset that was requested.
        offset: i64,
        source: BatchError,
    },
    /// A batch does not contain the expected offset. Gaps are valid only in the compacted part of the log.
    #[error("expected a batch at offset {offset}, found offsets {base}..{end}")]
    UnexpectedOffset {
        /// The expected offset.
        offset: i64,
        /// The batch's base offset.
        base: i64,
        /// The offset after the batch's last record.
        end: i64,
    },
}

impl LoadError {
    /// Whether a retry may succeed, because the error does not indicate corruption.
    pub(super) fn is_transient(&self) -> bool {
        match self {
            LoadError::Log(error) => error.may_be_transient() || matches!(error, LogError::Io { .. }),
            LoadError::Read { .. } => true,
            LoadError::Batch { .. } | LoadError::UnexpectedOffset { .. } => false,
        }
    }
}

/// A shard that is being loaded.
pub(super) struct ShardLoader<M> {
    pub(super) shard: M,
    /// The next offset to read.
    pub(super) next: i64,
    pub(super) last_checkpoint: LastCheckpoint,
    /// Number of records skipped because they cannot be decoded.
    pub(super) skipped: u64,
    has_begun: bool,
}

impl<M: Machine> ShardLoader<M> {
    pub(super) fn new(shard: M) -> Self {
        Self {
            shard,
            next: 0,
            last_checkpoint: LastCheckpoint::default(),
            skipped: 0,
            has_begun: false,
        }
    }

    /// Replays the log up to the high watermark.
    pub(super) fn replay_committed(&mut self, reader: &Arc<LogReader>, now: Now) -> Result<(), LoadError> {
        if !std::mem::replace(&mut self.has_begun, true) {
            self.last_checkpoint = checkpoint::restore(&mut self.shard, reader, now);
            self.next = self.shard.applied_offset();
        }
        self.next = self.next.max(reader.start_offset());
        let limit = reader.high_watermark();
        while self.next < limit.offset {
            let Some(fetched) = reader.fetch_checked(self.next, limit, READ_BYTES)? else {
                break;
            };
            let offset = self.next;
            let mut bytes = Bytes::from(
                fetched
                    .slice
                    .read()
                    .map_err(|source| LoadError::Read { offset, source })?,
            );
            // Sampled after the read, so that gaps left by a concurrent compaction are accepted.
            let gaps_below = reader.first_uncleaned();
            while !bytes.is_empty() {
                self.read_batch(&mut bytes, gaps_below)?;
            }
        }
        Ok(())
    }

    fn read_batch(&mut self, bytes: &mut Bytes, gaps_below: i64) -> Result<(), LoadError> {
        let offset = self.next;
        let failed = |source| LoadError::Batch { offset, source };
        let header = BatchHeader::parse(bytes).map_err(failed)?;
        let records = Records::new(bytes, MAX_BATCH_BYTES).map_err(failed)?;
        // `Records::new` has checked that the batch is complete.
        let batch = bytes.split_to(header.size());
        // Verify the CRC, because a flipped bit could change a committed offset and make a group skip records. The CRC
        // does not cover the batch's first 16 bytes, so the base offset is checked separately.
        verify_crc(&batch, &header).map_err(failed)?;
        let (base, end) = (header.base_offset, header.next_offset());
        if !(base <= offset.max(gaps_below) && offset < end) {
            return Err(LoadError::UnexpectedOffset { offset, base, end });
        }
        self.next = end;
        if header.attributes.is_control() {
            if let Some(marker) = Marker::read(&header, &batch) {
                self.shard.load_marker(marker, base);
            }
            return Ok(());
        }
        let producer_id = header.is_of_transaction().then_some(header.producer_id);
        for record in records {
            let record = match record {
                Ok(record) => record,
                Err(error) => {
                    // The start of the next record is unknown.
                    self.skip_undecodable_record(offset, "the rest of a batch", &error);
                    break;
                }
            };
            let key = record.key.unwrap_or_default();
            let load = self
                .shard
                .load_record(&key, record.value.as_deref(), record.offset, producer_id);
            if let Err(error) = load {
                self.skip_undecodable_record(record.offset, "a record", &error);
            }
        }
        Ok(())
    }

    fn skip_undecodable_record(&mut self, offset: i64, what: &str, error: &dyn std::fmt::Display) {
        self.skipped += 1;
        if self.skipped <= MAX_LOGGED_SKIPS {
            tracing::error!(offset, %error, "skipped {what} in {} that cannot be decoded", M::TOPIC);
        }
    }
}
