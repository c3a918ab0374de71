//! Restores each table transaction completely or not at all.
//!
//! They are in order in `__table_commits`, and those below an offset count. A partition ends at or behind all that these rest on, and
//! before the first row of any other: that was written when they had been decided. Their rows that lie behind the end are added to it,
//! as a broker does that starts after a kill.

use std::collections::{BTreeMap, HashMap, HashSet};

use bytes::Bytes;
use client::MAX_DECOMPRESSED_BYTES;
use storage::journal::GroupId;
use storage::record_batch::Records;
use tables::{COMMIT_HEADER, Decision, DecisionPart};

use super::plan::Topic;
use super::range::RestoreRange;
use crate::batches::Batch;
use crate::{Error, Store};

/// Of a decision that was deleted so shortly before the moment the rows are looked for all the same: their broker has another clock.
const CLOCKS_DIFFER_MS: i64 = 10_000;

/// A decision that counts.
struct CountedDecision {
    offset: i64,
    decision: Decision,
    /// Then all its rows were written.
    is_deleted: bool,
}

/// The decisions that concern one partition.
#[derive(Default)]
struct PartitionDecisions {
    /// The mark and the rows of those that count, and whether they were written, in the order of the decisions.
    counted: Vec<(u64, DecisionPart, bool)>,
    /// The marks of others whose rows may lie below the end, and from where on.
    others: HashMap<u64, i64>,
}

/// Moves the ends of the topics' partitions, and notes the rows that are owed, for the decisions of `log` below `decided`.
pub(super) async fn carry_out(
    store: &Store,
    log: &RestoreRange,
    (decided, until_ms): (i64, i64),
    topics: &mut [Topic],
) -> Result<(), Error> {
    let stretches = topics.iter_mut().flat_map(|topic| &mut topic.stretches);
    let mut stretches: HashMap<GroupId, &mut RestoreRange> = stretches.map(|it| (it.group, it)).collect();
    let mut said: BTreeMap<GroupId, PartitionDecisions> = BTreeMap::new();
    let (mut standing, mut counted) = (HashMap::<Bytes, CountedDecision>::new(), Vec::new());
    let mut reader = log.read(store, log.start, log.reach);
    while let Some(batches) = reader.next().await? {
        for batch in batches {
            let senseless = |error| log.senseless(batch.header.base_offset, error);
            for record in Records::new(&batch.bytes, MAX_DECOMPRESSED_BYTES).map_err(senseless)? {
                let record = record.map_err(senseless)?;
                let (offset, key) = (record.offset, record.key.unwrap_or_default());
                let Some(value) = record.value else {
                    let deleted = (offset < decided).then(|| standing.remove(&key)).flatten();
                    let recent = deleted.filter(|_| record.timestamp > until_ms - CLOCKS_DIFFER_MS);
                    counted.extend(recent.map(|it| CountedDecision { is_deleted: true, ..it }));
                    continue;
                };
                // The note that a cluster has begun with such transactions.
                if value.is_empty() {
                    continue;
                }
                let decision = Decision::decode(value).ok_or_else(|| Error::Future(log.name()))?;
                for part in &decision.parts {
                    let Some(stretch) = stretches.get_mut(&part.partition) else {
                        continue;
                    };
                    if offset < decided {
                        stretch.end = stretch.end.max(part.from.min(stretch.reach));
                        stretch.optional_from = stretch.optional_from.map(|from| from.max(part.from));
                    } else if part.from < stretch.end {
                        let others = &mut said.entry(part.partition).or_default().others;
                        others.insert(decision.mark, part.from);
                    }
                }
                if offset < decided {
                    let is_deleted = false;
                    standing.insert(
                        key,
                        CountedDecision {
                            offset,
                            decision,
                            is_deleted,
                        },
                    );
                }
            }
        }
    }
    counted.extend(standing.into_values());
    counted.sort_unstable_by_key(|it| it.offset);
    for CountedDecision {
        decision, is_deleted, ..
    } in counted
    {
        for part in decision.parts {
            let said = said.entry(part.partition).or_default();
            // A start may have written the decision once more.
            said.others.remove(&decision.mark);
            said.counted.push((decision.mark, part, is_deleted));
        }
    }
    for (group, said) in said {
        if let Some(stretch) = stretches.get_mut(&group) {
            mend(store, stretch, said).await?;
        }
    }
    Ok(())
}

async fn mend(
    store: &Store,
    stretch: &mut RestoreRange,
    PartitionDecisions { counted, others }: PartitionDecisions,
) -> Result<(), Error> {
    let froms = counted.iter().map(|(_, part, _)| part.from);
    let from = froms.chain(others.values().copied()).min().unwrap_or(stretch.end);
    let mut found: HashMap<u64, Option<i64>> = counted.iter().map(|(mark, ..)| (*mark, None)).collect();
    let mut written: HashSet<u64> = counted.iter().filter(|it| it.2).map(|(mark, ..)| *mark).collect();
    let (mut end, mut position) = (stretch.end, from);
    let mut reader = stretch.read(store, from, stretch.reach);
    while (position < end || !written.is_empty())
        && let Some(batches) = reader.next().await?
    {
        for batch in batches {
            position = batch.header.next_offset();
            let Some(mark) = mark_of(&batch) else { continue };
            written.remove(&mark);
            if others.contains_key(&mark) {
                end = end.min(batch.header.base_offset);
            } else if let Some(offset) = found.get_mut(&mark) {
                offset.get_or_insert(batch.header.base_offset);
            }
        }
    }
    // Rows that were written and are not found have been overwritten or deleted since.
    let is_owed = |(mark, part, is_written): &(u64, DecisionPart, bool)| match found[mark] {
        Some(offset) => offset >= end,
        None => !is_written && (stretch.start..=end).contains(&part.from),
    };
    stretch.owed = counted
        .into_iter()
        .filter(is_owed)
        .map(|(_, part, _)| part.rows)
        .collect();
    stretch.end = end;
    Ok(())
}

/// The mark of the decision whose rows a batch has.
fn mark_of(batch: &Batch) -> Option<u64> {
    let first = Records::new(&batch.bytes, MAX_DECOMPRESSED_BYTES).ok()?.next()?.ok()?;
    let mark = first.headers.iter().find(|header| header.key == COMMIT_HEADER)?;
    u64::from_str_radix(str::from_utf8(mark.value.as_deref()?).ok()?, 16).ok()
}
