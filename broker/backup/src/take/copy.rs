//! Fetches a partition's new batches and writes them to segment files.

use client::ClientError;
use client::admin::OffsetSpec;

use super::end_offsets::OffsetBounds;
use super::{BackupRun, PartitionProgress};
use crate::batches::{Batch, split};
use crate::manifest::{LastBatch, PartitionBackup, SegmentFile};
use crate::source::{Fetched, ListedTopic};
use crate::{Error, Source};

/// A segment file is closed once it reaches this size.
pub(super) const SEGMENT_BYTES: usize = if cfg!(test) { 300 } else { 16 << 20 };
const FETCH_BYTES: i32 = 4 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CopyOutcome {
    /// Reached the end offset, and every offset had a record.
    NoHoles,
    /// Some offsets had no record.
    Holes {
        fetches: u64,
        /// Whether the leader changed during the copy.
        new_leader: bool,
    },
    /// The log was truncated below the end offset, or deleted.
    Truncated,
}

/// The file that is being filled.
struct OpenFile {
    segment: SegmentFile,
    last: LastBatch,
    bytes: Vec<u8>,
}

impl<S: Source> BackupRun<'_, S> {
    /// Copies from the end of the partition's backup to `bounds.end`. Stops at the first hole unless `allow_holes` is
    /// set.
    pub(super) async fn copy_partition(
        &self,
        at: (&ListedTopic, i32),
        bounds: OffsetBounds,
        PartitionProgress { backup, uncertain, .. }: &mut PartitionProgress,
        allow_holes: bool,
    ) -> Result<CopyOutcome, Error> {
        let (mut position, mut filling) = (backup.end, None::<OpenFile>);
        let (mut has_holes, mut fetches, mut new_leader, mut first_broker) = (false, 0, false, None);
        while position < bounds.end {
            let Fetched::Batches(bytes, broker) = self.source.fetch(at, position, FETCH_BYTES).await? else {
                let Some(start) = self.log_start_offset(at).await?.filter(|start| *start > position) else {
                    return Ok(CopyOutcome::Truncated);
                };
                self.advance_log_start(at, start, backup);
                (position, filling) = (start, None);
                continue;
            };
            fetches += 1;
            new_leader |= *first_broker.get_or_insert(broker) != broker;
            let fetch_offset = position;
            for batch in split(bytes) {
                let batch = batch.map_err(|reason| unreadable_error(at, position, reason))?;
                if batch.header.next_offset() <= position {
                    return Err(unreadable_error(at, position, "offsets decrease"));
                }
                has_holes |= batch.has_offset_gap_from(position);
                if has_holes && !allow_holes {
                    return Ok(CopyOutcome::Holes { fetches, new_leader });
                }
                if batch.header.base_offset >= bounds.end {
                    position = bounds.end;
                    break;
                }
                position = batch.header.next_offset();
                uncertain.extend(self.producers.borrow_mut().observe(&batch, bounds.first_end));
                filling
                    .get_or_insert_with(|| OpenFile::new(&batch, self.id))
                    .add(&batch);
                if let Some(full) = filling.take_if(|it| it.bytes.len() >= SEGMENT_BYTES) {
                    self.upload_segment(at, full, backup).await?;
                }
                if position >= bounds.end {
                    break;
                }
            }
            if position == fetch_offset {
                return Err(unreadable_error(
                    at,
                    position,
                    "the response contains no complete batch",
                ));
            }
        }
        if let Some(rest) = filling {
            self.upload_segment(at, rest, backup).await?;
        }
        backup.end = position;
        Ok(match has_holes {
            true => CopyOutcome::Holes { fetches, new_leader },
            false => CopyOutcome::NoHoles,
        })
    }

    async fn log_start_offset(&self, (topic, index): (&ListedTopic, i32)) -> Result<Option<i64>, Error> {
        let starts = self.source.offsets(std::slice::from_ref(topic), OffsetSpec::Earliest);
        Ok(starts.await?.remove(&(topic.name.clone(), index)))
    }

    async fn upload_segment(
        &self,
        (topic, index): (&ListedTopic, i32),
        full: OpenFile,
        backup: &mut PartitionBackup,
    ) -> Result<(), Error> {
        let (mut segment, bytes) = (full.segment, full.bytes);
        (segment.bytes, segment.crc32c) = (bytes.len() as u64, crc32c::crc32c(&bytes));
        self.store.put(&segment.path(&topic.name, index), bytes).await?;
        (self.progress)(segment.records, segment.bytes);
        (backup.end, backup.last) = (segment.end, Some(full.last));
        backup.pieces.push(segment);
        Ok(())
    }
}

impl OpenFile {
    /// Creates an empty file whose base offset is that of `batch`.
    fn new(batch: &Batch, id: &str) -> Self {
        let segment = SegmentFile {
            by: id.to_owned(),
            base: batch.header.base_offset,
            newest_ms: -1,
            ..SegmentFile::default()
        };
        OpenFile {
            segment,
            last: fingerprint(batch),
            bytes: Vec::new(),
        }
    }

    fn add(&mut self, batch: &Batch) {
        let (header, segment) = (&batch.header, &mut self.segment);
        segment.end = header.next_offset();
        segment.records += header.record_count as u64;
        segment.newest_ms = segment.newest_ms.max(header.max_timestamp);
        if header.attributes.is_control() {
            segment.marker_ms = Some(header.max_timestamp.min(segment.marker_ms.unwrap_or(i64::MAX)));
        }
        self.last = fingerprint(batch);
        self.bytes.extend_from_slice(&batch.bytes);
    }
}

fn fingerprint(batch: &Batch) -> LastBatch {
    LastBatch {
        base: batch.header.base_offset,
        leader_epoch: batch.header.leader_epoch,
        crc32c: batch.header.crc,
    }
}

fn unreadable_error((topic, index): (&ListedTopic, i32), offset: i64, reason: impl ToString) -> Error {
    Error::Cluster(ClientError::Unreadable {
        subject: format!("{}-{index}", topic.name),
        offset,
        reason: reason.to_string(),
    })
}
