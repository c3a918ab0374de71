//! Compacts a remote log with the local cleaner's map and filter.
//!
//! A pass maps the keys of the dirty segments, then rewrites the segments from the front, a few in each round.
//!
//! Invariant: a tombstone or marker is removed only if the records it refers to were removed by the same or an earlier
//! manifest. A pass may therefore be abandoned after any round. It must be abandoned after a failed round, because it
//! cannot rewind.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use storage::compaction::{CompactionConfig, Filter, Filtered, OffsetMap};
use storage::log::waited_ms;
use storage::planted::Bug;
use storage::record_batch::{BatchHeader, Records};
use storage::txn_index::{Aborted, AbortedSet};

use crate::{Footer, Garbage, Manifest, Pointer, RemoteError, Segment, SegmentBuilder, Writer};

/// A step reads about this many full segments, so that it never delays uploads for long.
const SEGMENTS_PER_STEP: u64 = 8;
/// The maximum segments per step, which is the effective limit if the segments are small.
const MAX_OBJECTS_PER_STEP: usize = 256;
const LOAD_FACTOR: f64 = 0.9;

/// The parameters of a compaction pass.
#[derive(Debug, Clone, Copy)]
pub struct CompactionOptions {
    /// The topic's settings.
    pub config: CompactionConfig,
    /// The wall clock when the pass begins.
    pub now_ms: i64,
    /// The maximum size of the offset map.
    pub map_bytes: usize,
    /// The maximum decompressed size of a batch.
    pub max_decompressed: usize,
}

/// A pass over one remote log.
pub struct Compaction {
    options: CompactionOptions,
    /// The time used to expire tombstones, and the time from which new tombstones are kept for `delete.retention.ms`.
    tombstone_clocks: (i64, i64),
    map: OffsetMap,
    /// Keys below this offset were mapped by this or an earlier pass.
    mapped_end: i64,
    /// The end of the segments that the pass covers.
    end: i64,
    /// The offset up to which segments are rewritten, or `None` while the offset map is being built.
    rewritten_end: Option<i64>,
    /// The producers with a transactional batch since their last marker.
    in_transaction: BTreeSet<i64>,
}

impl CompactionOptions {
    /// Whether the dirty ratio or the maximum compaction lag calls for a pass.
    pub fn is_due(&self, pointer: &Pointer) -> bool {
        let (all, config) = (pointer.all, self.config);
        let age_ms = waited_ms(all.dirty_since_ms, self.now_ms);
        all.dirty_bytes > 0
            && self.is_old_enough(all.dirty_since_ms)
            && (all.dirty_bytes as f64 / all.bytes as f64 > config.min_dirty_ratio || age_ms > config.max_lag_ms)
    }

    fn is_old_enough(&self, newest_ms: i64) -> bool {
        self.config.min_lag_ms == 0 || newest_ms <= self.now_ms.saturating_sub(self.config.min_lag_ms)
    }
}

impl Compaction {
    /// Begins a pass, unless too little of the dirty part is older than `min.compaction.lag.ms`.
    pub async fn begin(
        writer: &Writer,
        manifest: &Manifest,
        options: CompactionOptions,
    ) -> Result<Option<Self>, RemoteError> {
        let (mut end, mut cleanable) = (manifest.clean_end, 0);
        'dirty: while end < manifest.end {
            for Segment { extent, .. } in segments_from(writer, manifest, end).await? {
                if !options.is_old_enough(extent.newest_ms) {
                    break 'dirty;
                }
                (end, cleanable) = (extent.end, cleanable + extent.dirty_bytes);
            }
        }
        let mut pointer = manifest.pointer();
        pointer.all.bytes -= pointer.all.dirty_bytes - cleanable;
        pointer.all.dirty_bytes = cleanable;
        let (keys, secret) = (
            end - manifest.clean_end,
            (writer.runtime.random(), writer.runtime.random()),
        );
        Ok(options.is_due(&pointer).then(|| Compaction {
            options,
            tombstone_clocks: (options.now_ms, options.now_ms),
            map: OffsetMap::new(keys as u64, options.map_bytes, LOAD_FACTOR, secret),
            mapped_end: manifest.clean_end,
            end,
            rewritten_end: None,
            in_transaction: BTreeSet::new(),
        }))
    }

    /// Caps the tombstone expiry clock at `tombstone_ms`, and starts the retention of new tombstones no earlier than
    /// `wall_ms`.
    #[must_use]
    pub fn with_clocks(mut self, tombstone_ms: i64, wall_ms: i64) -> Self {
        self.tombstone_clocks = (
            self.tombstone_clocks.0.min(tombstone_ms),
            self.tombstone_clocks.1.max(wall_ms),
        );
        self
    }

    pub fn options(&self) -> &CompactionOptions {
        &self.options
    }

    pub fn is_done(&self) -> bool {
        self.rewritten_end.is_some_and(|end| end >= self.end)
    }

    /// Runs the next step of the pass and returns whether the manifest changed. An error leaves it unchanged.
    pub async fn step(
        &mut self,
        writer: &Writer,
        manifest: &mut Manifest,
        garbage: &mut Garbage,
    ) -> Result<bool, RemoteError> {
        let from = self.rewritten_end.unwrap_or(self.mapped_end).max(manifest.log_start);
        let mut segments = segments_from(writer, manifest, from).await?;
        let mut budget = SEGMENTS_PER_STEP * writer.segment_bytes as u64;
        segments.truncate(MAX_OBJECTS_PER_STEP);
        segments.retain(|it| {
            let is_taken = budget > 0 && it.extent.start < self.end;
            budget = budget.saturating_sub(it.extent.bytes);
            is_taken
        });
        let (Some(first), Some(last)) = (segments.first(), segments.last()) else {
            // Retention has removed the rest.
            self.rewritten_end = Some(self.end);
            return Ok(false);
        };
        if self.rewritten_end.is_none() {
            self.build_offset_map(writer, manifest, &segments).await?;
            return Ok(false);
        }
        let offsets = first.extent.start..last.extent.end;
        let rewritten = self.rewrite(writer, &segments).await?;
        manifest.replace(writer, offsets.clone(), rewritten, garbage).await?;
        manifest.clean_end = manifest.clean_end.max(offsets.end.min(self.mapped_end));
        self.rewritten_end = Some(offsets.end);
        Ok(true)
    }

    async fn build_offset_map(
        &mut self,
        writer: &Writer,
        manifest: &Manifest,
        segments: &[Segment],
    ) -> Result<(), RemoteError> {
        for segment in segments {
            let (footer, batches) = download(writer, segment).await?;
            let aborted = AbortedSet::new(footer.aborted);
            let is_whole = self.add_to_offset_map(&batches, &aborted);
            match is_whole.map_err(|error| RemoteError::corrupt(segment.id.name(writer.group), error))? {
                true => self.mapped_end = segment.extent.end,
                false => self.end = segment.extent.end,
            }
            if segment.extent.end >= self.end {
                self.rewritten_end = Some(-1);
                if Bug::RemoteCompactionSkipsFront.is_planted() {
                    self.rewritten_end = Some(manifest.clean_end);
                }
                break;
            }
        }
        Ok(())
    }

    /// Returns `false` if the offset map is full.
    fn add_to_offset_map(
        &mut self,
        batches: &Bytes,
        aborted: &AbortedSet,
    ) -> Result<bool, storage::record_batch::BatchError> {
        for (header, bytes) in Footer::batches(batches) {
            if header.next_offset() <= self.mapped_end
                || header.attributes.is_control()
                || aborted.of(&header).is_some()
            {
                continue;
            }
            for record in Records::new(&batches.slice(bytes), self.options.max_decompressed)? {
                let record = record?;
                let Some(key) = record.key.filter(|_| record.offset >= self.mapped_end) else {
                    continue;
                };
                if !self.map.insert(self.map.hash(&key), record.offset) {
                    return Ok(false);
                }
                self.mapped_end = record.offset + 1;
            }
        }
        Ok(true)
    }

    /// Compacts consecutive segments and uploads them merged into as few as possible. An unchanged, unmerged segment is
    /// not uploaded again.
    async fn rewrite(&mut self, writer: &Writer, segments: &[Segment]) -> Result<Vec<Segment>, RemoteError> {
        let (mut rewritten, mut group) = (Vec::new(), MergeGroup::default());
        for segment in segments {
            let (footer, batches) = download(writer, segment).await?;
            let (kept, aborted, is_changed) = self.filter_segment(writer, segment, footer, &batches)?;
            drop(batches);
            let bytes = group.batches.iter().map(Bytes::len).sum::<usize>() + kept.len();
            if bytes > writer.segment_bytes {
                rewritten.extend(std::mem::take(&mut group).upload(writer, self.mapped_end).await?);
            }
            group.sources.push(*segment);
            group.batches.push(kept);
            group.aborted.extend(aborted);
            group.is_changed |= is_changed;
        }
        rewritten.extend(group.upload(writer, self.mapped_end).await?);
        Ok(rewritten)
    }

    /// Returns the retained batches, the aborted transactions that still have records among them, and whether anything
    /// changed.
    fn filter_segment(
        &mut self,
        writer: &Writer,
        segment: &Segment,
        footer: Footer,
        batches: &Bytes,
    ) -> Result<(Bytes, Vec<Aborted>, bool), RemoteError> {
        // Producer state is never rebuilt from the remote log, so a producer's last batch need not be retained.
        let (producers, options) = (BTreeMap::new(), self.options);
        let mut filter = Filter::new(
            &self.map,
            self.mapped_end - 1,
            self.end,
            &producers,
            self.tombstone_clocks.0,
            options
                .config
                .delete_retention_ms
                .saturating_add(self.tombstone_clocks.1.saturating_sub(self.tombstone_clocks.0)),
            options.max_decompressed,
        );
        let all_aborted = AbortedSet::new(footer.aborted);
        let (mut kept, mut aborted, mut is_changed) = (Vec::new(), Vec::new(), false);
        for (header, bytes) in Footer::batches(batches).filter(|(it, _)| it.next_offset() > segment.extent.start) {
            let entry = all_aborted.of(&header).filter(|_| !header.attributes.is_control());
            let may_discard = is_orphan_marker(&mut self.in_transaction, &header) || entry.is_some();
            let filtered = filter.batch(&header, &batches[bytes], may_discard, &mut kept);
            let filtered = filtered.map_err(|error| RemoteError::corrupt(segment.id.name(writer.group), error))?;
            is_changed |= filtered != Filtered::Whole;
            // An aborted-transaction entry that outlived its marker would hide the producer's later transactions.
            aborted.extend(entry.filter(|_| filtered == Filtered::Whole && header.record_count > 0));
        }
        Ok((kept.into(), aborted, is_changed))
    }
}

/// Updates `in_transaction`. Returns whether the batch is the marker of a transaction with no batches in this pass.
fn is_orphan_marker(in_transaction: &mut BTreeSet<i64>, header: &BatchHeader) -> bool {
    match (header.is_of_transaction(), header.attributes.is_control()) {
        (false, _) => false,
        (true, true) => !in_transaction.remove(&header.producer_id),
        (true, false) => {
            in_transaction.insert(header.producer_id);
            false
        }
    }
}

/// The retained batches of segments that are merged into one.
#[derive(Default)]
struct MergeGroup {
    sources: Vec<Segment>,
    batches: Vec<Bytes>,
    aborted: Vec<Aborted>,
    is_changed: bool,
}

impl MergeGroup {
    async fn upload(mut self, writer: &Writer, mapped_end: i64) -> Result<Option<Segment>, RemoteError> {
        let Some(extent) = self.sources.iter().map(|it| it.extent).reduce(crate::Extent::and) else {
            return Ok(None);
        };
        let is_dirty = extent.end > mapped_end;
        if let ([only], false) = (&mut self.sources[..], self.is_changed) {
            if !is_dirty {
                (only.extent.dirty_bytes, only.extent.dirty_since_ms) = (0, i64::MAX);
            }
            return Ok(Some(*only));
        }
        let slot = writer.slot().await;
        let len: usize = self.batches.iter().map(Bytes::len).sum();
        let mut builder = SegmentBuilder::new(writer, extent.start, len as u64);
        for batches in self.batches {
            Footer::batches(&batches).for_each(|(header, bytes)| builder.push(&header, &batches[bytes]));
        }
        self.aborted.sort_by_key(|it| it.last_offset);
        self.aborted.dedup_by_key(|it| it.last_offset);
        let (segment, object) = builder.finish(extent.end, self.aborted, is_dirty, extent.newest_ms);
        writer.upload(slot, &segment, object).await.finish().await?;
        Ok(Some(segment))
    }
}

/// The segments that end after an offset, up to the end of their page.
async fn segments_from(writer: &Writer, manifest: &Manifest, offset: i64) -> Result<Vec<Segment>, RemoteError> {
    let mut segments = match manifest.page_from(offset) {
        Some(page) => writer.bucket.get_page(writer.group, page).await?,
        None => manifest.tail.clone(),
    };
    segments.retain(|it| it.extent.end > offset);
    Ok(segments)
}

async fn download(writer: &Writer, segment: &Segment) -> Result<(Footer, Bytes), RemoteError> {
    let Writer { bucket, group, .. } = writer;
    let footer = bucket.get_footer(*group, segment).await?;
    let batches = bucket
        .get_blocks(*group, segment.id, &footer, 0..footer.blocks.len())
        .await?;
    Ok((footer, batches))
}
