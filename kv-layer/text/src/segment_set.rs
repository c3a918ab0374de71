//! The segments of one index, and the policy for merging them.
//!
//! Nothing is deleted from a segment. A row is dead when its table says so, and is left behind at the next merge.

use std::sync::Arc;

use model::Result;

use crate::{Mark, Segment};

/// A segment is merged with all behind it when these have so many times its size: so there are few, and a row is seldom moved.
const GROWTH: usize = 3;
/// A segment of this size is merged with no other, which bounds the time and the memory of a merge.
const LARGE: usize = 16 << 20;
/// A segment is made anew when one in so many of its rows is dead. That is looked for each time that as many may have died.
const ROWS_A_DEAD_ONE: usize = 4;

/// Segments, the large ones first. A clone shares them, and stays as it is.
#[derive(Clone, Default)]
pub struct Shelf {
    segments: Vec<Arc<Segment>>,
    /// Records that have come since dead rows were looked for.
    unswept: usize,
}

impl Shelf {
    /// One with these segments, of whose rows any may be dead.
    pub fn of(segments: Vec<Segment>) -> Self {
        Shelf {
            segments: segments.into_iter().map(Arc::new).collect(),
            unswept: usize::MAX,
        }
    }

    /// Its segments.
    pub fn segments(&self) -> &[Arc<Segment>] {
        &self.segments
    }

    /// How many rows it has, dead ones among them.
    pub fn rows(&self) -> usize {
        self.segments.iter().map(|segment| segment.rows.len()).sum()
    }

    /// The memory that it takes, about, in bytes.
    pub fn size(&self) -> usize {
        self.segments.iter().map(|segment| segment.size()).sum()
    }

    /// Adds the rows of so many records, each of which may have ended another row.
    pub fn add(&mut self, new: Option<Segment>, records: usize, is_live: impl Fn(&Mark) -> bool) -> Result<()> {
        self.segments.extend(new.map(Arc::new));
        if let Some(first) = self.first_to_merge() {
            let merged = Segment::merge(&self.segments[first..], &is_live)?;
            self.segments.splice(first.., merged.map(Arc::new));
        }
        self.unswept = self.unswept.saturating_add(records);
        if self.unswept >= self.rows() / ROWS_A_DEAD_ONE {
            self.unswept = 0;
            self.sweep(&is_live)?;
        }
        Ok(())
    }

    fn first_to_merge(&self) -> Option<usize> {
        let (mut behind, mut first) = (0, None);
        for (place, segment) in self.segments.iter().enumerate().rev() {
            if segment.size() >= LARGE || behind >= GROWTH * LARGE {
                break;
            }
            if behind >= GROWTH * segment.size() {
                first = Some(place);
            }
            behind += segment.size();
        }
        first
    }

    fn sweep(&mut self, is_live: &impl Fn(&Mark) -> bool) -> Result<()> {
        for place in (0..self.segments.len()).rev() {
            let rows = &self.segments[place].rows;
            if rows.iter().filter(|(mark, _)| !is_live(mark)).count() * ROWS_A_DEAD_ONE >= rows.len() {
                let swept = Segment::merge(&self.segments[place..=place], is_live)?;
                self.segments.splice(place..=place, swept.map(Arc::new));
            }
        }
        // One that has shrunk goes behind the large ones, where it is merged again.
        self.segments.sort_by_key(|segment| segment.size() < LARGE);
        Ok(())
    }
}
