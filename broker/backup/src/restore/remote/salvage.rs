//! Restores a partition whose objects are missing or corrupt.
//!
//! Every intact segment is kept. A *filler* segment replaces each gap: it has no records, only the transaction markers that the gap must
//! have had. The fillers are written before the new manifest, and only by the node that restores the partition.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use storage::journal::GroupId;
use storage::record_batch::{BatchHeader, PREFIX_LEN, prefix, without_records};
use storage::txn_index::AbortedSet;
use tiered_storage::{
    BoxFuture, Bucket, Footer, Inspection, Inspector, Kind, Lane, LastBatch, Manifest, ObjectId, RemoteError, Round,
    Runtime, SegmentBuilder, UploadSlots, Writer, gaps,
};
use uuid::Uuid;

use super::inspect::{RemoteLog, has_later_segments};
use super::lost_markers::LostMarkers;
use crate::abbreviate_list;
use crate::batches::Batch;

/// What is wrong with a remote log.
#[derive(Debug)]
pub(super) struct Damage {
    faults: Vec<String>,
    /// The offsets that no intact segment has.
    pub(super) lost: Vec<Range<i64>>,
    is_manifest_lost: bool,
}

/// A gap, and the batches that replace it.
pub(super) struct GapFiller {
    pub(super) offsets: Range<i64>,
    pub(super) batches: Vec<Batch>,
}

/// Rebuilds a damaged log's manifest from its intact segments, without writing to the store.
pub(super) async fn salvage(
    inspector: &mut Inspector<'_>,
    found: &Inspection,
    round: Round,
) -> Result<RemoteLog, RemoteError> {
    let mut known = found.manifest.clone();
    // An older manifest still has the topic's name, and a bound on the log start offset.
    for id in found.unnamed.keys().rev().filter(|id| id.kind == Kind::Manifest) {
        if known.is_none() {
            known = inspector.manifest(*id).await?.ok();
        }
    }
    let id = ObjectId {
        round,
        kind: Kind::Manifest,
        offset: 0,
        nonce: 0,
    };
    let segment_ids = found.unnamed.keys().filter(|id| id.kind == Kind::Segment);
    let first_offset = segment_ids.map(|id| id.offset).min().unwrap_or(0);
    let mut manifest = known.unwrap_or_else(|| Manifest::empty(id, "", first_offset));
    // An object with an older epoch than the log has at its offset predates an earlier restore, and holds different
    // records.
    let may_use = |id: &ObjectId| {
        manifest
            .epochs
            .epoch_for_offset(id.offset)
            .is_none_or(|epoch| epoch <= id.round.epoch)
    };
    let is_manifest_lost = found.manifest.is_none() || has_later_segments(found);
    let offsets = manifest.log_start..if is_manifest_lost { i64::MAX } else { manifest.end };
    let mut segments = inspector.salvage(found, offsets, may_use).await?;
    // Parallel uploads of an interrupted round may leave gaps after the manifest's end. End the log at the first such
    // gap.
    if let (Some(_), Some(gap)) = (&found.manifest, gaps(&segments, manifest.end..i64::MAX).first()) {
        segments.retain(|it| it.extent.end <= gap.start);
    }
    if is_manifest_lost {
        manifest = Manifest {
            has_uploaded: true,
            end: segments.last().map_or(0, |it| it.extent.end).max(manifest.end),
            ..Manifest::empty(id, &manifest.topic, manifest.log_start)
        };
    }
    let damage = Damage {
        faults: found.faults.iter().map(ToString::to_string).collect(),
        lost: gaps(&segments, manifest.log_start..manifest.end),
        is_manifest_lost,
    };
    (manifest.pages, manifest.tail, manifest.clean_end) = (Vec::new(), segments, manifest.log_start);
    Ok(RemoteLog {
        manifest,
        round,
        damage: Some(damage),
        has_later_segments: false,
    })
}

impl Damage {
    /// Reads the intact segments to build the fillers, and to recover the epochs and open transactions of a lost manifest.
    pub(super) async fn build_gap_fillers(
        &self,
        bucket: &Bucket,
        group: GroupId,
        manifest: &mut Manifest,
    ) -> Result<Vec<GapFiller>, RemoteError> {
        let lost = gaps(&manifest.tail, manifest.log_start..manifest.end);
        if lost.is_empty() && !self.is_manifest_lost {
            return Ok(Vec::new());
        }
        let mut markers = LostMarkers::new(lost.clone());
        for segment in &manifest.tail {
            let footer = bucket.get_footer(group, segment).await?;
            let blocks = bucket
                .get_blocks(group, segment.id, &footer, 0..footer.blocks.len())
                .await?;
            let aborted = AbortedSet::new(footer.aborted);
            for (header, bytes) in Footer::batches(&blocks).filter(|(it, _)| it.next_offset() > segment.extent.start) {
                markers.observe(&header, &blocks[bytes], &aborted);
                if header.leader_epoch > manifest.epochs.latest().map_or(-1, |it| it.epoch) {
                    manifest.epochs.assign(header.leader_epoch, header.base_offset);
                }
            }
        }
        let markers = markers.finish(&mut manifest.open_transactions);
        if lost.last().is_some_and(|gap| gap.end == manifest.end) {
            manifest.last_batch = LastBatch::NONE;
        }
        let placed = |batch: Bytes, offset: i64| {
            let header = BatchHeader {
                base_offset: offset,
                leader_epoch: manifest.epochs.epoch_for_offset(offset).unwrap_or(0),
                ..BatchHeader::parse(&batch).expect("a newly built batch is valid")
            };
            let stamp = prefix(offset, header.batch_length, header.leader_epoch);
            Batch {
                header,
                bytes: [&stamp[..], &batch[PREFIX_LEN..]].concat().into(),
            }
        };
        let fillers = lost.into_iter().map(|offsets| {
            let (time_ms, last) = (previous_segment_timestamp(manifest, offsets.start), offsets.end - 1);
            let batches = markers
                .range(offsets.clone())
                .map(|(offset, it)| placed(it.batch(time_ms).bytes, *offset));
            // Consumers need a batch at the last offset to reach the end of the log.
            let empty = (!markers.contains_key(&last)).then(|| placed(without_records(0, 1, 0), last));
            GapFiller {
                batches: batches.chain(empty).collect(),
                offsets,
            }
        });
        Ok(fillers.collect())
    }
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.faults.is_empty() {
            true => f.write_str("its newest segments have no manifest")?,
            false => f.write_str(&abbreviate_list(&self.faults))?,
        }
        if self.is_manifest_lost {
            f.write_str("; without the manifest of the partition, its start and end come from its segments, so deleted records may return")?;
        }
        let ranges = Vec::from_iter(self.lost.iter().map(|it| format!("{} to {}", it.start, it.end - 1)));
        match ranges.is_empty() {
            true => f.write_str("; the intact segments have no gap"),
            false => write!(f, "; offsets {} are lost", abbreviate_list(&ranges)),
        }
    }
}

/// Uploads the fillers, and then the manifest with them, in the round that follows `after`.
pub(super) async fn upload_repair(
    (bucket, group): (&Bucket, GroupId),
    after: Round,
    manifest: &mut Manifest,
    fillers: Vec<GapFiller>,
) -> Result<(), RemoteError> {
    let writer = Writer {
        bucket: bucket.clone(),
        group,
        round: Round {
            counter: after.counter + 1,
            ..after
        },
        runtime: Arc::new(CommandRuntime(Instant::now())),
        slots: Arc::new(UploadSlots::new(1, i64::MAX as u64)),
        segment_bytes: Writer::SEGMENT_BYTES,
        block_bytes: Writer::BLOCK_BYTES,
        page_segments: Writer::PAGE_SEGMENTS,
    };
    for GapFiller { offsets, batches } in fillers {
        let mut builder = SegmentBuilder::new(&writer, offsets.start, 0);
        batches.iter().for_each(|it| builder.push(&it.header, &it.bytes));
        let (segment, object) = builder.finish(
            offsets.end,
            Vec::new(),
            false,
            previous_segment_timestamp(manifest, offsets.start),
        );
        bucket.put(&segment.id.name(group), object).await?;
        let index = manifest.tail.partition_point(|it| it.extent.end <= offsets.start);
        manifest.tail.insert(index, segment);
    }
    manifest.id = writer.new_id(Kind::Manifest, 0);
    manifest.spill(&writer).await?;
    bucket.put_manifest(group, manifest).await
}

/// The newest timestamp of the last segment before `offset`, or 0. A gap filler gets this timestamp, so that it expires
/// with that segment.
fn previous_segment_timestamp(manifest: &Manifest, offset: i64) -> i64 {
    let before = manifest.tail.iter().rfind(|it| it.extent.end <= offset);
    before.map_or(0, |it| it.extent.newest_ms.max(0))
}

/// The command's Tokio runtime.
struct CommandRuntime(Instant);

impl Runtime for CommandRuntime {
    fn spawn(&self, _: Lane, task: BoxFuture<()>) {
        tokio::spawn(task);
    }

    fn sleep(&self, ms: u64) -> BoxFuture<()> {
        Box::pin(tokio::time::sleep(Duration::from_millis(ms)))
    }

    fn monotonic_ms(&self) -> u64 {
        self.0.elapsed().as_millis() as u64
    }

    fn random(&self) -> u64 {
        Uuid::new_v4().as_u64_pair().1
    }
}
