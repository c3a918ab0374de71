//! Fetches the batches that a chain lacks, and adds them to it as files.

use client::ClientError;
use client::admin::OffsetSpec;

use super::end_offsets::Bounds;
use super::{BackupRun, PartitionProgress};
use crate::batches::{Batch, split};
use crate::manifest::{Chain, LastBatch, Piece};
use crate::source::{Fetched, ListedTopic};
use crate::{Error, Source};

/// A file ends with the batch that makes it so large.
pub(super) const PIECE_BYTES: usize = if cfg!(test) { 300 } else { 16 << 20 };
/// Bytes that are asked for at once.
const FETCH_BYTES: i32 = 4 << 20;

/// How copying has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CopyOutcome {
    /// At the end, and each offset had its record.
    Dense,
    /// Some had none.
    Holes {
        fetches: u64,
        /// Whether more than one broker has answered.
        has_moved: bool,
    },
    /// The log does not reach to the end any more.
    Lost,
}

/// The file that is being filled.
struct OpenFile {
    piece: Piece,
    last: LastBatch,
    bytes: Vec<u8>,
}

impl<S: Source> BackupRun<'_, S> {
    /// Copies from the chain's end on. Unless it `takes_holes` it stops at the first.
    pub(super) async fn copy(
        &self,
        at: (&ListedTopic, i32),
        bounds: Bounds,
        PartitionProgress { chain, doubts, .. }: &mut PartitionProgress,
        takes_holes: bool,
    ) -> Result<CopyOutcome, Error> {
        let (mut position, mut filling) = (chain.end, None::<OpenFile>);
        let (mut has_holes, mut fetches, mut has_moved, mut first_broker) = (false, 0, false, None);
        while position < bounds.end {
            let Fetched::Batches(bytes, broker) = self.source.fetch(at, position, FETCH_BYTES).await? else {
                let Some(start) = self.start_of(at).await?.filter(|start| *start > position) else {
                    return Ok(CopyOutcome::Lost);
                };
                self.expire(at, start, chain);
                (position, filling) = (start, None);
                continue;
            };
            fetches += 1;
            has_moved |= *first_broker.get_or_insert(broker) != broker;
            let asked = position;
            for batch in split(bytes) {
                let batch = batch.map_err(|reason| unreadable(at, position, reason))?;
                if batch.header.next_offset() <= position {
                    return Err(unreadable(at, position, "offsets decrease".to_owned()));
                }
                has_holes |= batch.has_hole_from(position);
                if has_holes && !takes_holes {
                    return Ok(CopyOutcome::Holes { fetches, has_moved });
                }
                if batch.header.base_offset >= bounds.end {
                    position = bounds.end;
                    break;
                }
                position = batch.header.next_offset();
                doubts.extend(self.producers.borrow_mut().see(&batch, bounds.sure));
                filling.get_or_insert_with(|| OpenFile::at(&batch, self.id)).add(&batch);
                if let Some(full) = filling.take_if(|it| it.bytes.len() >= PIECE_BYTES) {
                    self.put(at, full, chain).await?;
                }
                if position >= bounds.end {
                    break;
                }
            }
            if position == asked {
                return Err(unreadable(
                    at,
                    position,
                    "the response contains no complete batch".to_owned(),
                ));
            }
        }
        if let Some(rest) = filling {
            self.put(at, rest, chain).await?;
        }
        chain.end = position;
        Ok(match has_holes {
            true => CopyOutcome::Holes { fetches, has_moved },
            false => CopyOutcome::Dense,
        })
    }

    async fn start_of(&self, (topic, index): (&ListedTopic, i32)) -> Result<Option<i64>, Error> {
        let starts = self.source.offsets(std::slice::from_ref(topic), OffsetSpec::Earliest);
        Ok(starts.await?.remove(&(topic.name.clone(), index)))
    }

    async fn put(&self, (topic, index): (&ListedTopic, i32), full: OpenFile, chain: &mut Chain) -> Result<(), Error> {
        let OpenFile { mut piece, last, bytes } = full;
        (piece.bytes, piece.crc32c) = (bytes.len() as u64, crc32c::crc32c(&bytes));
        self.store.put(&piece.path(&topic.name, index), bytes).await?;
        (self.progress)(piece.records, piece.bytes);
        (chain.end, chain.last) = (piece.end, Some(last));
        chain.pieces.push(piece);
        Ok(())
    }
}

impl OpenFile {
    /// An empty one that will begin with this batch.
    fn at(batch: &Batch, id: &str) -> Self {
        let piece = Piece {
            by: id.to_owned(),
            base: batch.header.base_offset,
            end: batch.header.base_offset,
            bytes: 0,
            crc32c: 0,
            records: 0,
            newest_ms: -1,
            marker_ms: None,
        };
        OpenFile {
            piece,
            last: last_of(batch),
            bytes: Vec::new(),
        }
    }

    fn add(&mut self, batch: &Batch) {
        let (header, piece) = (&batch.header, &mut self.piece);
        piece.end = header.next_offset();
        piece.records += header.record_count as u64;
        piece.newest_ms = piece.newest_ms.max(header.max_timestamp);
        if header.attributes.is_control() {
            piece.marker_ms = Some(header.max_timestamp.min(piece.marker_ms.unwrap_or(i64::MAX)));
        }
        self.last = last_of(batch);
        self.bytes.extend_from_slice(&batch.bytes);
    }
}

fn last_of(batch: &Batch) -> LastBatch {
    LastBatch {
        base: batch.header.base_offset,
        leader_epoch: batch.header.leader_epoch,
        crc32c: batch.header.crc,
    }
}

fn unreadable((topic, index): (&ListedTopic, i32), offset: i64, reason: String) -> Error {
    Error::Cluster(ClientError::Unreadable {
        subject: format!("{}-{index}", topic.name),
        offset,
        reason,
    })
}
