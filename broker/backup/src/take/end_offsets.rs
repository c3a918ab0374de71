//! The end offsets of a backup's partitions, and which transactions count as committed in it.
//!
//! End offsets cannot be read atomically, so a transaction's marker may be included in one partition but not in
//! another. They are therefore read twice, waiting in between until all decided transactions have their markers. A
//! transaction with any marker below the first offsets has all its markers below the second, and is kept. Any other is
//! restored as aborted. Producer id and timestamp identify a transaction's markers.
//!
//! A table transaction is kept if its decision was in `__table_commits` before the second read. That topic is copied up
//! to its end after the second read, so every transactional row in the backup has its decision there.
//!
//! A materialized view's end offsets are read first, so the backup contains every source record that the view has
//! applied.

use std::collections::HashMap;

use client::admin::OffsetSpec::{Earliest, Latest};
use node::metadata::topic_name::TABLE_COMMITS_TOPIC;
use storage::record_batch::{BatchHeader, Marker};

use crate::batches::Batch;
use crate::source::{ListedTopic, Offsets, TopicSettings};
use crate::{Error, Source};

/// Clients can invent producer ids. Ids at or above this limit are assumed not to come from a broker.
const PRODUCER_ID_LIMIT: i64 = 1 << 62;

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

/// One partition's offsets in a round.
#[derive(Debug, Clone, Copy)]
pub(super) struct OffsetBounds {
    pub(super) start: i64,
    /// Transactions with a marker below this offset have all their markers in the backup.
    pub(super) first_end: i64,
    /// Records from here on were written after `decided` was read, so omitting them splits no completed table
    /// transaction.
    pub(super) optional_from: i64,
    pub(super) end: i64,
}

/// A commit marker between the first and second end offset. Other partitions may lack the transaction's marker.
#[derive(Debug, Clone, Copy)]
pub(super) struct UncertainCommit(BatchHeader);

/// Producer state collected from the copied batches.
#[derive(Debug, Default)]
pub(super) struct Producers {
    pub(super) highest_id: i64,
    /// By producer id: the timestamp of the latest transaction that has all its markers in the backup.
    confirmed_ms: HashMap<i64, i64>,
}

impl EndOffsets {
    pub(super) async fn read(source: &impl Source) -> Result<Self, Error> {
        let listed = source.topics().await?;
        let view_ends = source.offsets(&listed, Latest).await?;
        let first_ends = source.offsets(&listed, Latest).await?;
        source.await_markers().await?;
        let decided = source.offsets(&commits_topic(&listed), Latest).await?;
        // List again: a transaction included so far may have written to a new topic.
        let mut topics = source.topics().await?;
        let starts = source.offsets(&topics, Earliest).await?;
        let decided_ends = source.offsets(&topics, Latest).await?;
        let mut ends = source.offsets(&topics, Latest).await?;
        let decisions = commits_topic(&source.topics().await?);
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

    /// Returns `None` if the topic was deleted.
    pub(super) fn bounds(&self, topic: &str, index: i32, config: &TopicSettings) -> Option<OffsetBounds> {
        let partition = (topic.to_owned(), index);
        let of = |offsets: &Offsets| offsets.get(&partition).copied();
        let mut end = of(&self.ends)?;
        if config.settings.contains_key(tables::VIEW_SETTING) {
            end = end.min(of(&self.view_ends)?);
        }
        Some(OffsetBounds {
            start: of(&self.starts).unwrap_or(0).min(end),
            first_end: of(&self.first_ends).unwrap_or(0),
            optional_from: of(&self.decided_ends).unwrap_or(end).min(end),
            end,
        })
    }
}

fn commits_topic(topics: &[ListedTopic]) -> Vec<ListedTopic> {
    let decisions = topics.iter().filter(|topic| topic.name == TABLE_COMMITS_TOPIC);
    decisions.cloned().collect()
}

impl Producers {
    /// Records a batch's producer. Returns an uncertain commit if the batch is a commit marker at or after `first_end`.
    pub(super) fn observe(&mut self, batch: &Batch, first_end: i64) -> Option<UncertainCommit> {
        let header = batch.header;
        if header.producer_id < PRODUCER_ID_LIMIT {
            self.highest_id = self.highest_id.max(header.producer_id);
        }
        let marker = Marker::read(&header, &batch.bytes)?;
        if header.base_offset < first_end {
            self.confirm_commits([UncertainCommit(header)]);
            return None;
        }
        marker.commits.then_some(UncertainCommit(header))
    }

    /// Records that these markers are below the current round's first end offsets, so their transactions are kept.
    pub(super) fn confirm_commits(&mut self, commits: impl IntoIterator<Item = UncertainCommit>) {
        for UncertainCommit(header) in commits {
            let latest = self.confirmed_ms.entry(header.producer_id).or_insert(i64::MIN);
            *latest = header.max_timestamp.max(*latest);
        }
    }

    /// The sorted offsets of the markers to restore as aborts. Call only after all partitions are copied.
    pub(super) fn unconfirmed_commit_offsets(&self, commits: &[UncertainCommit]) -> Vec<i64> {
        let is_confirmed =
            |it: &BatchHeader| (self.confirmed_ms.get(&it.producer_id)).is_some_and(|ms| it.max_timestamp <= *ms);
        let unconfirmed = commits.iter().filter(|UncertainCommit(header)| !is_confirmed(header));
        let mut offsets: Vec<i64> = unconfirmed.map(|UncertainCommit(header)| header.base_offset).collect();
        offsets.sort_unstable();
        offsets.dedup();
        offsets
    }
}
