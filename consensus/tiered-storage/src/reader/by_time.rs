//! Looks up remote offsets by timestamp. Timestamps are unsorted, so each index level stores only its maximum.

use std::future::poll_fn;
use std::ops::Range;
use std::sync::Arc;

use storage::journal::GroupId;
use storage::log::TimestampedOffset;
use storage::record_batch::Records;

use super::{BlockRef, Reader};
use crate::{Extent, Footer, Pointer, RemoteError, Segment};

/// A timestamp search within an offset range.
struct Search {
    group: GroupId,
    offsets: Range<i64>,
    max_decompressed: usize,
    /// The minimum timestamp of a match.
    timestamp: i64,
    /// Whether to continue after a match, to find the maximum timestamp.
    wants_max: bool,
    found: Option<TimestampedOffset>,
}

impl Reader {
    /// The first record among `offsets` whose timestamp is at least `timestamp`.
    pub async fn offset_for_timestamp(
        &self,
        (group, pointer): (GroupId, &Pointer),
        offsets: Range<i64>,
        timestamp: i64,
        max_decompressed: usize,
    ) -> Result<Option<TimestampedOffset>, RemoteError> {
        let mut search = Search::new(group, offsets, timestamp, max_decompressed);
        self.search(pointer, &mut search).await?;
        Ok(search.found)
    }

    /// The first record with the largest timestamp among `offsets`, if that is at least `timestamp`.
    pub async fn max_timestamp(
        &self,
        (group, pointer): (GroupId, &Pointer),
        offsets: Range<i64>,
        timestamp: i64,
        max_decompressed: usize,
    ) -> Result<Option<TimestampedOffset>, RemoteError> {
        let mut search = Search::new(group, offsets, timestamp, max_decompressed);
        search.wants_max = true;
        if search.may_match(&pointer.all) {
            // Segments that lie wholly in the range set a lower bound, so that only a few are read.
            let manifest = self.manifest(group, pointer).await?;
            let mut extents: Vec<_> = manifest.tail.iter().map(|it| it.extent).collect();
            for page in manifest.pages.iter().filter(|it| search.may_match(&it.extent)) {
                match search.covers(&page.extent) {
                    true => extents.push(page.extent),
                    false => extents.extend(self.page(group, page).await?.iter().map(|it| it.extent)),
                }
            }
            let covered = extents.iter().filter(|it| search.covers(it));
            search.timestamp = covered.map(|it| it.max_timestamp).fold(timestamp, i64::max);
            self.search(pointer, &mut search).await?;
        }
        Ok(search.found)
    }

    async fn search(&self, pointer: &Pointer, search: &mut Search) -> Result<(), RemoteError> {
        if !search.may_match(&pointer.all) {
            return Ok(());
        }
        let manifest = self.manifest(search.group, pointer).await?;
        for page in &manifest.pages {
            if search.may_match(&page.extent) {
                let segments = self.page(search.group, page).await?;
                self.search_segments(&segments, search).await?;
            }
        }
        self.search_segments(&manifest.tail, search).await
    }

    async fn search_segments(&self, segments: &[Segment], search: &mut Search) -> Result<(), RemoteError> {
        for segment in segments {
            if search.may_match(&segment.extent) {
                let footer = poll_fn(|it| self.indexes.footer(search.group, segment, it.waker())).await?;
                self.search_blocks(segment, footer, search).await?;
            }
        }
        Ok(())
    }

    async fn search_blocks(
        &self,
        segment: &Segment,
        footer: Arc<Footer>,
        search: &mut Search,
    ) -> Result<(), RemoteError> {
        let first = footer.block_from(search.offsets.start.max(segment.extent.start));
        let last = footer.blocks.len().min(footer.block_from(search.offsets.end - 1) + 1);
        if search.wants_max {
            let covered = footer.blocks.get(first + 1..last.saturating_sub(1)).unwrap_or_default();
            search.timestamp = covered
                .iter()
                .map(|it| it.max_timestamp)
                .fold(search.timestamp, i64::max);
        }
        for block in first..last {
            if search.is_done() || footer.blocks[block].max_timestamp < search.timestamp {
                continue;
            }
            let at = BlockRef {
                group: search.group,
                segment: *segment,
                footer: footer.clone(),
                block,
            };
            let chunk = poll_fn(|it| self.chunks.get_or_download(&at, 1, it.waker())).await?;
            self.chunks.mark_read(&at, &chunk, false);
            let position = footer.len_of(chunk.blocks.start..block);
            let batches = chunk.bytes.slice(position..position + footer.len_of(block..block + 1));
            let searched = search.scan_batches(&batches, segment.extent.start);
            searched.map_err(|error| RemoteError::corrupt(segment.id.name(search.group), error))?;
        }
        Ok(())
    }
}

impl Search {
    fn new(group: GroupId, offsets: Range<i64>, timestamp: i64, max_decompressed: usize) -> Self {
        Search {
            group,
            offsets,
            max_decompressed,
            timestamp,
            wants_max: false,
            found: None,
        }
    }

    fn is_done(&self) -> bool {
        self.found
            .is_some_and(|found| !self.wants_max || found.timestamp == i64::MAX)
    }

    fn may_match(&self, extent: &Extent) -> bool {
        let overlaps = extent.start.max(self.offsets.start) < extent.end.min(self.offsets.end);
        overlaps && extent.max_timestamp >= self.timestamp && !self.is_done()
    }

    fn covers(&self, extent: &Extent) -> bool {
        self.offsets.start <= extent.start && extent.end <= self.offsets.end
    }

    fn scan_batches(&mut self, batches: &bytes::Bytes, from: i64) -> Result<(), storage::record_batch::BatchError> {
        let offsets = self.offsets.start.max(from)..self.offsets.end;
        for (header, bytes) in Footer::batches(batches) {
            if header.max_timestamp < self.timestamp || header.last_offset() < offsets.start {
                continue;
            }
            for record in Records::new(&batches.slice(bytes), self.max_decompressed)? {
                let record = record?;
                if record.timestamp >= self.timestamp && offsets.contains(&record.offset) {
                    self.found = Some(TimestampedOffset {
                        timestamp: record.timestamp,
                        offset: record.offset,
                        leader_epoch: header.leader_epoch,
                    });
                    if self.is_done() {
                        return Ok(());
                    }
                    self.timestamp = record.timestamp + 1;
                }
            }
        }
        Ok(())
    }
}
