//! The end offsets of a backup's partitions, and which transactions count as committed in it.
//!
//! Partitions tell their ends one after the other, so a transaction may have its marker in one and lack it in the next. Hence they are
//! asked twice, and between the two all decided transactions get their markers. One that has a marker below the first ends has all
//! below the second, and counts. Any other is undone. The markers of a transaction are known by their producer and timestamp.
//!
//! The transactions of tables count as far as `__table_commits` reached before the second ends, and that topic is copied as far as it
//! reached after them: so each of their rows in the backup has its decision there.
//!
//! A materialized view ends where it did before the first ends, so everything that it has read counts in its source.

use std::collections::HashMap;

use client::admin::OffsetSpec::{Earliest, Latest};
use node::metadata::topic_name::TABLE_COMMITS_TOPIC;
use storage::record_batch::{BatchHeader, Marker};

use crate::batches::Batch;
use crate::source::{ListedTopic, Offsets, TopicSettings};
use crate::{Error, Source};

/// A client may make up a producer id. From here on none is taken for one that a broker has given.
const MADE_UP_IDS: i64 = 1 << 62;

/// The end offsets of one round.
pub(super) struct EndOffsets {
    pub(super) topics: Vec<ListedTopic>,
    pub(super) decided: i64,
    pub(super) taken_ms: i64,
    starts: Offsets,
    view_ends: Offsets,
    first_ends: Offsets,
    decided_ends: Offsets,
    ends: Offsets,
}

/// Those of one partition.
#[derive(Debug, Clone, Copy)]
pub(super) struct Bounds {
    pub(super) start: i64,
    /// A marker below counts.
    pub(super) sure: i64,
    /// Records from here on were written after `decided` was read, so leaving them out splits no finished transaction of tables.
    pub(super) optional_from: i64,
    pub(super) end: i64,
}

/// A commit marker between the two ends.
#[derive(Debug, Clone, Copy)]
pub(super) struct UncertainCommit(BatchHeader);

/// What the batches have told of their producers.
#[derive(Debug, Default)]
pub(super) struct Producers {
    pub(super) highest_id: i64,
    /// Of each the timestamp of the latest transaction that counts.
    counted_ms: HashMap<i64, i64>,
}

impl EndOffsets {
    pub(super) async fn of(source: &impl Source) -> Result<Self, Error> {
        let listed = source.topics().await?;
        let view_ends = source.offsets(&listed, Latest).await?;
        let first_ends = source.offsets(&listed, Latest).await?;
        source.await_markers().await?;
        let decided = source.offsets(&decisions_of(&listed), Latest).await?;
        // What has happened by now may be in a topic that is new.
        let mut topics = source.topics().await?;
        let starts = source.offsets(&topics, Earliest).await?;
        let decided_ends = source.offsets(&topics, Latest).await?;
        let mut ends = source.offsets(&topics, Latest).await?;
        let decisions = decisions_of(&source.topics().await?);
        let is_same = |it: &ListedTopic| listed.iter().any(|before| before.id == it.id);
        let decided = decided.into_values().next().filter(|_| decisions.iter().all(is_same));
        ends.extend(source.offsets(&decisions, Latest).await?);
        topics.retain(|topic| topic.name != TABLE_COMMITS_TOPIC);
        topics.extend(decisions);
        Ok(EndOffsets {
            topics,
            decided: decided.unwrap_or(0),
            taken_ms: source.now_ms(),
            starts,
            view_ends,
            first_ends,
            decided_ends,
            ends,
        })
    }

    /// `None` where the topic is gone.
    pub(super) fn bounds(&self, topic: &str, index: i32, described: &TopicSettings) -> Option<Bounds> {
        let partition = (topic.to_owned(), index);
        let of = |offsets: &Offsets| offsets.get(&partition).copied();
        let mut end = of(&self.ends)?;
        if described.settings.contains_key(tables::VIEW_SETTING) {
            end = end.min(of(&self.view_ends)?);
        }
        Some(Bounds {
            start: of(&self.starts).unwrap_or(0).min(end),
            sure: of(&self.first_ends).unwrap_or(0),
            optional_from: of(&self.decided_ends).unwrap_or(end).min(end),
            end,
        })
    }
}

fn decisions_of(topics: &[ListedTopic]) -> Vec<ListedTopic> {
    let decisions = topics.iter().filter(|topic| topic.name == TABLE_COMMITS_TOPIC);
    decisions.cloned().collect()
}

impl Producers {
    /// Takes a batch of a partition whose markers count below `sure`.
    pub(super) fn see(&mut self, batch: &Batch, sure: i64) -> Option<UncertainCommit> {
        let header = batch.header;
        if header.producer_id < MADE_UP_IDS {
            self.highest_id = self.highest_id.max(header.producer_id);
        }
        let marker = Marker::read(&header, &batch.bytes)?;
        if header.base_offset < sure {
            self.settle([UncertainCommit(header)]);
            return None;
        }
        marker.commits.then_some(UncertainCommit(header))
    }

    /// These markers count: they are below the first ends of the round that begins.
    pub(super) fn settle(&mut self, doubts: impl IntoIterator<Item = UncertainCommit>) {
        for UncertainCommit(header) in doubts {
            let counted = self.counted_ms.entry(header.producer_id).or_insert(i64::MIN);
            *counted = header.max_timestamp.max(*counted);
        }
    }

    /// The offsets of those that do not count, in order, once all partitions are copied.
    pub(super) fn undone(&self, doubts: &[UncertainCommit]) -> Vec<i64> {
        let counts =
            |it: &BatchHeader| (self.counted_ms.get(&it.producer_id)).is_some_and(|ms| it.max_timestamp <= *ms);
        let undone = doubts.iter().filter(|UncertainCommit(header)| !counts(header));
        let mut offsets: Vec<i64> = undone.map(|UncertainCommit(header)| header.base_offset).collect();
        offsets.sort_unstable();
        offsets.dedup();
        offsets
    }
}
