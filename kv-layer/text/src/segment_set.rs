//! The segments of one index, and the policy for merging them.
//!
//! Rows are never deleted in place. The table decides which rows are dead, and the next merge drops them.

use std::sync::Arc;

use model::Result;

use crate::{Mark, Segment};

/// A segment is merged with all later ones once they total this many times its size. This keeps segments few and
/// rewrites rare.
const MERGE_RATIO: usize = 3;
/// Segments of this size are not merged with others, which bounds a merge's time and memory.
const LARGE_SEGMENT_BYTES: usize = 16 << 20;
/// A segment is rewritten when 1 in this many of its rows is dead. Segments are checked each time enough records were
/// applied to have superseded that fraction of the index.
const PURGE_AT_ONE_DEAD_ROW_IN: usize = 4;

/// The segments of one index, large ones first. A clone is a snapshot that shares them.
#[derive(Clone, Default)]
pub struct SegmentSet {
    segments: Vec<Arc<Segment>>,
    /// The number of records applied since the last check for dead rows.
    since_purge: usize,
}

impl SegmentSet {
    /// Wraps existing segments, which may contain any number of dead rows.
    pub fn of(segments: Vec<Segment>) -> Self {
        SegmentSet {
            segments: segments.into_iter().map(Arc::new).collect(),
            since_purge: usize::MAX,
        }
    }

    pub fn segments(&self) -> &[Arc<Segment>] {
        &self.segments
    }

    /// The number of rows, including dead ones.
    pub fn rows(&self) -> usize {
        self.segments.iter().map(|segment| segment.rows.len()).sum()
    }

    /// Approximate memory use in bytes.
    pub fn size(&self) -> usize {
        self.segments.iter().map(|segment| segment.size()).sum()
    }

    /// Adds a segment built from `records` records, each of which may have superseded an indexed row, and merges if
    /// needed.
    pub fn add(&mut self, new: Option<Segment>, records: usize, is_live: impl Fn(&Mark) -> bool) -> Result<()> {
        self.segments.extend(new.map(Arc::new));
        if let Some(first) = self.first_to_merge() {
            let merged = Segment::merge(&self.segments[first..], &is_live)?;
            self.segments.splice(first.., merged.map(Arc::new));
        }
        self.since_purge = self.since_purge.saturating_add(records);
        if self.since_purge >= self.rows() / PURGE_AT_ONE_DEAD_ROW_IN {
            self.since_purge = 0;
            self.purge_dead_rows(&is_live)?;
        }
        Ok(())
    }

    fn first_to_merge(&self) -> Option<usize> {
        let (mut later_bytes, mut first) = (0, None);
        for (index, segment) in self.segments.iter().enumerate().rev() {
            if segment.size() >= LARGE_SEGMENT_BYTES || later_bytes >= MERGE_RATIO * LARGE_SEGMENT_BYTES {
                break;
            }
            if later_bytes >= MERGE_RATIO * segment.size() {
                first = Some(index);
            }
            later_bytes += segment.size();
        }
        first
    }

    fn purge_dead_rows(&mut self, is_live: &impl Fn(&Mark) -> bool) -> Result<()> {
        for index in (0..self.segments.len()).rev() {
            let rows = &self.segments[index].rows;
            if rows.iter().filter(|(mark, _)| !is_live(mark)).count() * PURGE_AT_ONE_DEAD_ROW_IN >= rows.len() {
                let purged = Segment::merge(&self.segments[index..=index], is_live)?;
                self.segments.splice(index..=index, purged.map(Arc::new));
            }
        }
        // Move segments that have shrunk after the large ones, so that they can be merged again.
        self.segments
            .sort_by_key(|segment| segment.size() < LARGE_SEGMENT_BYTES);
        Ok(())
    }
}
