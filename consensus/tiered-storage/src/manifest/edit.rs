//! Edits the next manifest. Pages are immutable too, so a changed page is written as a new object. An error leaves the
//! manifest unchanged.

use std::ops::Range;

use super::{Manifest, Page};
use crate::{Extent, Garbage, Kind, ObjectId, RemoteError, Segment, Writer};

/// If more pages than this expire at once, they are not read, and a sweep finds their segments.
const MAX_EXPIRED_PAGES_READ: usize = 16;

impl Manifest {
    /// Moves the log start offset, and drops the segments below it.
    pub async fn trim(&mut self, writer: &Writer, log_start: i64, garbage: &mut Garbage) -> Result<(), RemoteError> {
        if log_start <= self.log_start {
            return Ok(());
        }
        let mut trimmed = self.clone();
        let expired = self.pages.partition_point(|page| page.extent.end <= log_start);
        let mut dropped = Garbage::default();
        for page in trimmed.pages.drain(..expired) {
            // DeleteRecords must succeed even if a page is lost.
            let segments = match expired <= MAX_EXPIRED_PAGES_READ {
                true => writer.bucket.get_page(writer.group, &page).await.ok(),
                false => None,
            };
            dropped.needs_sweep |= segments.is_none();
            dropped.objects.extend(segments.iter().flatten().map(|it| it.id));
            dropped.objects.push(page.id);
        }
        if trimmed.pages.first().is_none_or(|page| page.first.end <= log_start) {
            trimmed
                .replace(writer, i64::MIN..log_start, Vec::new(), &mut dropped)
                .await?;
        }
        if log_start >= self.end {
            trimmed = Manifest {
                has_uploaded: self.has_uploaded,
                ..Manifest::empty(self.id, &self.topic, log_start)
            };
        }
        trimmed.log_start = log_start;
        trimmed.clean_end = trimmed.clean_end.max(log_start);
        trimmed.epochs.truncate_from_start(log_start);
        *self = trimmed;
        garbage.add(dropped);
        Ok(())
    }

    /// Replaces the segments that lie entirely within `offsets` with `new`.
    pub async fn replace(
        &mut self,
        writer: &Writer,
        offsets: Range<i64>,
        new: Vec<Segment>,
        garbage: &mut Garbage,
    ) -> Result<(), RemoteError> {
        let first = self.pages.partition_point(|page| page.extent.end <= offsets.start);
        let last = self.pages.partition_point(|page| page.extent.start < offsets.end);
        let has_tail = self.pages.last().is_none_or(|page| page.extent.end < offsets.end);
        let mut segments = Vec::new();
        for page in &self.pages[first..last] {
            segments.extend(writer.bucket.get_page(writer.group, page).await?);
        }
        if has_tail {
            segments.extend(&self.tail);
        }
        let from = segments.partition_point(|it| it.extent.start < offsets.start);
        let to = segments.partition_point(|it| it.extent.end <= offsets.end).max(from);
        let is_kept = |id: &ObjectId| new.iter().any(|it| it.id == *id);
        let dropped: Vec<_> = segments[from..to]
            .iter()
            .map(|it| it.id)
            .filter(|id| !is_kept(id))
            .collect();
        segments.splice(from..to, new);
        let paged = match has_tail {
            true => segments.len() - segments.len() % writer.page_segments,
            false => segments.len(),
        };
        let pages = write_pages(writer, &segments[..paged]).await?;
        if has_tail {
            self.tail = segments.split_off(paged);
        }
        garbage
            .objects
            .extend(self.pages.splice(first..last, pages).map(|it| it.id));
        garbage.objects.extend(dropped);
        Ok(())
    }

    /// Moves the oldest segments of the tail to pages, if there are enough to fill one.
    pub async fn spill(&mut self, writer: &Writer) -> Result<(), RemoteError> {
        let paged = self.tail.len() - self.tail.len() % writer.page_segments;
        self.pages.extend(write_pages(writer, &self.tail[..paged]).await?);
        self.tail.drain(..paged);
        Ok(())
    }
}

async fn write_pages(writer: &Writer, segments: &[Segment]) -> Result<Vec<Page>, RemoteError> {
    let mut pages = Vec::new();
    for segments in segments.chunks(writer.page_segments) {
        let first = segments[0].extent;
        let page = Page {
            id: writer.new_id(Kind::Page, first.start),
            extent: segments[1..].iter().map(|it| it.extent).fold(first, Extent::and),
            first,
        };
        writer.bucket.put_page(writer.group, page.id, segments).await?;
        pages.push(page);
    }
    Ok(pages)
}
