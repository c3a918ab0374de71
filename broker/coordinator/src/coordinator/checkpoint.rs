//! A shard's checkpoint on disk, `group-checkpoint` in the partition's directory.
//!
//! ```text
//! applied offset i64 · leader epoch i32 of the record before it · the shard's checkpoint
//! ```
//!
//! The checkpoint is only an optimization: if it is unusable for any reason, the whole log is replayed. That includes a
//! log that lost its tail (power loss with write caching) and grew again. The leader epoch detects this, because every
//! startup begins a new epoch.

#[cfg(test)]
mod tests;

use std::sync::Arc;

use storage::disk::read_file;
use storage::log::LogReader;

use super::partition::Coordinator;
use crate::machine::{Machine, Now};

/// The minimum number of new records that triggers a checkpoint.
const MIN_RECORDS_SINCE_CHECKPOINT: i64 = 20_000;
/// The minimum number of new log bytes that triggers a checkpoint, regardless of the record count.
const MIN_BYTES_SINCE_CHECKPOINT: u64 = 32 << 20;
/// Converts a checkpoint's size to an estimated record count. With fewer new records than that, rewriting the
/// checkpoint would cost more than replaying them.
const TYPICAL_RECORD_BYTES: u64 = 128;
/// Size of the offset and epoch that precede the shard's data.
const CHECKPOINT_HEADER_LEN: usize = 12;

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct LastCheckpoint {
    applied: i64,
    bytes: u64,
    /// The size of the log when the checkpoint was written.
    log_bytes: u64,
    /// Forces a rewrite: the checkpoint is unusable at startup, or a clock jump has adjusted the groups' timestamps,
    /// which the log does not reflect.
    is_outdated: bool,
}

impl LastCheckpoint {
    #[cfg(feature = "test-support")]
    pub(super) fn applied_offset(&self) -> i64 {
        self.applied
    }

    /// Accounts for compaction since the checkpoint. A checkpoint that the cleaner has passed is unusable and counts as
    /// absent. Bytes removed by the cleaner must not reduce the estimate of the tail to replay.
    fn adjust_for_compaction(&mut self, log_bytes: u64, first_uncleaned: i64) {
        if self.applied < first_uncleaned {
            let is_outdated = self.is_outdated || self.applied > 0;
            *self = LastCheckpoint {
                is_outdated,
                ..LastCheckpoint::default()
            };
        }
        self.log_bytes = self.log_bytes.min(log_bytes);
    }

    fn is_due(&self, applied: i64, log_bytes: u64) -> bool {
        if self.is_outdated {
            return true;
        }
        let records = applied - self.applied;
        let bytes = log_bytes.saturating_sub(self.log_bytes);
        let stored_records = i64::try_from(self.bytes / TYPICAL_RECORD_BYTES).unwrap_or(i64::MAX);
        records > 0
            && (records >= MIN_RECORDS_SINCE_CHECKPOINT.max(stored_records)
                || bytes >= MIN_BYTES_SINCE_CHECKPOINT.max(self.bytes))
    }
}

/// Restores the shard from the partition's checkpoint, if there is one and it still matches the log.
pub(super) fn restore(shard: &mut impl Machine, reader: &Arc<LogReader>, now: Now) -> LastCheckpoint {
    let files = reader.files();
    let path = files.dir.join(storage::log::GROUP_CHECKPOINT);
    let content = match read_file(&*files.disk, &path) {
        Ok(content) => content,
        Err(error) => {
            if error.kind() != std::io::ErrorKind::NotFound {
                tracing::warn!(path = %path.display(), %error, "cannot read the coordinator checkpoint; replaying the whole log");
            }
            return LastCheckpoint::default();
        }
    };
    let Some((applied, epoch, checkpoint)) = split_header(&content) else {
        tracing::warn!(path = %path.display(), "the coordinator checkpoint is truncated; replaying the whole log");
        return LastCheckpoint::default();
    };
    let in_log = reader.start_offset()..=reader.high_watermark().offset;
    if !in_log.contains(&applied) || reader.epoch_of(applied - 1) != Some(epoch) {
        tracing::warn!(path = %path.display(), applied, "the coordinator checkpoint does not match the log; replaying the whole log");
        return LastCheckpoint::default();
    }
    if applied < reader.first_uncleaned() {
        // Compaction may have removed the tombstone of a key in the checkpoint, so only a full replay is correct.
        tracing::info!(path = %path.display(), applied, "the log was compacted past the coordinator checkpoint; replaying the whole log");
        return LastCheckpoint::default();
    }
    match shard.restore(checkpoint) {
        Ok(restored) if restored == applied => LastCheckpoint {
            applied,
            bytes: content.len() as u64,
            log_bytes: reader.size(),
            is_outdated: false,
        },
        Ok(_) => {
            shard.unload(now);
            LastCheckpoint::default()
        }
        Err(error) => {
            tracing::warn!(path = %path.display(), %error, "the coordinator checkpoint is corrupt; replaying the whole log");
            LastCheckpoint::default()
        }
    }
}

fn split_header(content: &[u8]) -> Option<(i64, i32, &[u8])> {
    let (prefix, checkpoint) = content.split_at_checked(CHECKPOINT_HEADER_LEN)?;
    let (applied, epoch) = prefix.split_first_chunk::<8>()?;
    Some((
        i64::from_be_bytes(*applied),
        i32::from_be_bytes(epoch.try_into().ok()?),
        checkpoint,
    ))
}

impl<M: Machine> Coordinator<M> {
    /// Writes a checkpoint if enough records were committed since the last one; with `force`, if any were.
    pub(super) fn checkpoint(&self, force: bool) {
        let mut last = self.last_checkpoint.lock();
        let reader = self.partition.reader();
        let log_bytes = reader.size();
        let first_uncleaned = reader.first_uncleaned();
        last.adjust_for_compaction(log_bytes, first_uncleaned);
        last.is_outdated |= self.take_clock_adjusted();
        let content = self.with_shard(|shard| {
            // A checkpoint that the cleaner has passed would be unusable.
            let applied = Some(shard.applied_offset()).filter(|&applied| applied >= first_uncleaned)?;
            let is_due = last.is_due(applied, log_bytes) || (force && applied > last.applied);
            let epoch = reader.epoch_of(applied - 1).filter(|_| is_due)?;
            let mut content = applied.to_be_bytes().to_vec();
            content.extend(epoch.to_be_bytes());
            content.extend(shard.checkpoint());
            Some((applied, content))
        });
        let Some((applied, content)) = content.flatten() else {
            return;
        };
        let files = reader.files();
        let path = files.dir.join(storage::log::GROUP_CHECKPOINT);
        match files.put_in_place(&path, &content) {
            Ok(()) => {
                self.partition.note_new_name();
                *last = LastCheckpoint {
                    applied,
                    bytes: content.len() as u64,
                    log_bytes,
                    is_outdated: false,
                };
            }
            // The replica has just been closed, for example by a reassignment.
            Err(_) if files.hold().is_none() => {}
            Err(error) => {
                tracing::warn!(path = %path.display(), %error, "cannot write the coordinator checkpoint; the next start will replay more of the log");
            }
        }
    }
}
