//! Computes a log's dirty ratio, and whether to clean it now (Kafka: `LogCleanerManager.cleanableOffsets`, `LogToClean`; KIP-354
//! for the maximum lag).

/// A topic's compaction settings.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct CompactionConfig {
    /// `delete.retention.ms`: how long a tombstone is retained after it is first compacted.
    pub delete_retention_ms: i64,
    /// `min.compaction.lag.ms`: a segment with a record younger than this is not cleaned yet, in milliseconds.
    pub min_lag_ms: i64,
    /// `max.compaction.lag.ms`: a segment whose first batch is older than this is cleaned regardless of the dirty
    /// ratio.
    pub max_lag_ms: i64,
    /// `min.cleanable.dirty.ratio`: a log is cleaned once its dirty ratio exceeds this.
    pub min_dirty_ratio: f64,
}

impl Default for CompactionConfig {
    fn default() -> Self {
        CompactionConfig {
            delete_retention_ms: 86_400_000,
            min_lag_ms: 0,
            max_lag_ms: i64::MAX,
            min_dirty_ratio: 0.5,
        }
    }
}

/// A segment as seen by [`choose`], which loads timestamps separately and only if needed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SegmentFacts {
    pub base_offset: i64,
    pub size: u64,
}

/// The cleanable range of a log.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Choice {
    /// The first offset that has never been compacted.
    pub first_dirty: i64,
    /// Exclusive end of the range: a segment's base offset, or `first_dirty`.
    pub first_uncleanable: i64,
    /// Bytes of the segments below `first_dirty`.
    pub clean_bytes: u64,
    /// Bytes of the segments from `first_dirty` to `first_uncleanable`.
    pub cleanable_bytes: u64,
    /// By how much `max.compaction.lag.ms` is exceeded, or 0.
    pub overdue_ms: i64,
}

impl Choice {
    /// The fraction of the log that is dirty and cleanable, 0 to 1.
    pub fn dirty_ratio(&self) -> f64 {
        let all = self.clean_bytes + self.cleanable_bytes;
        if all == 0 {
            return 0.0;
        }
        self.cleanable_bytes as f64 / all as f64
    }

    /// Whether the log is to be cleaned now.
    pub fn is_due(&self, config: &CompactionConfig) -> bool {
        self.cleanable_bytes > 0 && (self.overdue_ms > 0 || self.dirty_ratio() > config.min_dirty_ratio)
    }
}

/// Computes the cleanable range. `segments` ends with the active segment. `dirty_from` is where the last round stopped,
/// and `stable_end` is the high watermark or the first open transaction. Given a segment's index, `newest` returns its
/// maximum timestamp and `oldest` the timestamp of its first batch, or −1 if there is none.
pub fn choose<E>(
    segments: &[SegmentFacts],
    dirty_from: Option<i64>,
    stable_end: i64,
    config: &CompactionConfig,
    now_ms: i64,
    mut newest: impl FnMut(usize) -> Result<i64, E>,
    mut oldest: impl FnMut(usize) -> Result<i64, E>,
) -> Result<Option<Choice>, E> {
    let (Some(first), Some(active)) = (segments.first(), segments.last()) else {
        return Ok(None);
    };
    // Start from the log's beginning if a truncation or reset invalidated the checkpoint.
    let first_dirty = dirty_from
        .filter(|dirty| (first.base_offset..=stable_end).contains(dirty))
        .unwrap_or(first.base_offset);
    let end_of = |i: usize| segments[i + 1].base_offset;
    let sealed = segments.len() - 1;
    let from = (0..sealed).find(|&i| end_of(i) > first_dirty).unwrap_or(sealed);
    let mut first_uncleanable = active.base_offset;
    let mut overdue_ms = 0;
    for (i, segment) in segments.iter().enumerate().take(sealed).skip(from) {
        // Only whole segments are replaced.
        let is_open = end_of(i) > stable_end;
        let is_young = config.min_lag_ms > 0 && newest(i)? > now_ms.saturating_sub(config.min_lag_ms);
        if is_open || is_young {
            first_uncleanable = segment.base_offset;
            break;
        }
        if config.max_lag_ms < i64::MAX {
            let oldest = oldest(i)?;
            if oldest > 0 {
                overdue_ms = overdue_ms.max(crate::log::waited_ms(oldest, now_ms) - config.max_lag_ms.max(0));
            }
        }
    }
    let bytes = |is_in: &dyn Fn(usize) -> bool| {
        let counted = (0..sealed).filter(|&i| is_in(i));
        counted.map(|i| segments[i].size).sum()
    };
    Ok(Some(Choice {
        first_dirty,
        first_uncleanable: first_uncleanable.max(first_dirty),
        clean_bytes: bytes(&|i| segments[i].base_offset < first_dirty),
        cleanable_bytes: bytes(&|i| end_of(i) > first_dirty && segments[i].base_offset < first_uncleanable),
        overdue_ms,
    }))
}
