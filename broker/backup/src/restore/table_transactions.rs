//! Restores each table transaction completely or not at all.
//!
//! `__table_commits` orders the commit decisions, and those below a cutoff offset are restored. Each partition must
//! include all records that these transactions depend on, and end before the first row of any later transaction.
//! Restored transactions' rows beyond that end are appended, as in a broker's crash recovery.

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

/// Decisions deleted this shortly before the target time are still checked for missing rows, because broker clocks
/// differ.
const MAX_CLOCK_SKEW_MS: i64 = 10_000;

/// The decisions that concern one partition.
#[derive(Default)]
struct PartitionDecisions {
    /// The restored decisions in commit order, as (mark, rows, whether the rows were written).
    included: Vec<(u64, DecisionPart, bool)>,
    /// Later decisions whose rows may lie below the end offset: maps each mark to the lowest offset that its rows can
    /// have.
    excluded: HashMap<u64, i64>,
}

/// Adjusts each partition's end offset and pending rows to match the decisions in `log` below `decided`.
pub(super) async fn apply_decisions(
    store: &Store,
    log: &RestoreRange,
    (decided, until_ms): (i64, i64),
    topics: &mut [Topic],
) -> Result<(), Error> {
    let ranges = topics.iter_mut().flat_map(|topic| &mut topic.ranges);
    let mut ranges: HashMap<GroupId, &mut RestoreRange> = ranges.map(|it| (it.group, it)).collect();
    let mut decisions: BTreeMap<GroupId, PartitionDecisions> = BTreeMap::new();
    // By key: the offset and content of each decision below the cutoff that is not deleted.
    let mut live = HashMap::<Bytes, (i64, Decision)>::new();
    // By offset: the decisions to restore, and whether each was deleted, which happens after all its rows are written.
    let mut included = BTreeMap::new();
    let mut reader = log.read(store, log.start, log.max_end);
    while let Some(batches) = reader.next().await? {
        for batch in batches {
            let corrupt = |error| log.corrupt_at(batch.header.base_offset, error);
            for record in Records::new(&batch.bytes, MAX_DECOMPRESSED_BYTES).map_err(corrupt)? {
                let record = record.map_err(corrupt)?;
                let (offset, key) = (record.offset, record.key.unwrap_or_default());
                let Some(value) = record.value else {
                    let deleted = (offset < decided).then(|| live.remove(&key)).flatten();
                    let recent = deleted.filter(|_| record.timestamp > until_ms - MAX_CLOCK_SKEW_MS);
                    included.extend(recent.map(|(offset, decision)| (offset, (decision, true))));
                    continue;
                };
                // An empty value is not a decision. It only records that the cluster has started using
                // `__table_commits`.
                if value.is_empty() {
                    continue;
                }
                let decision = Decision::decode(value).ok_or_else(|| Error::Future(log.name()))?;
                for part in &decision.parts {
                    let Some(range) = ranges.get_mut(&part.partition) else {
                        continue;
                    };
                    if offset < decided {
                        range.end = range.end.max(part.from.min(range.max_end));
                        range.optional_from = range.optional_from.map(|from| from.max(part.from));
                    } else if part.from < range.end {
                        let excluded = &mut decisions.entry(part.partition).or_default().excluded;
                        excluded.insert(decision.mark, part.from);
                    }
                }
                if offset < decided {
                    live.insert(key, (offset, decision));
                }
            }
        }
    }
    included.extend(live.into_values().map(|(offset, it)| (offset, (it, false))));
    for (decision, is_deleted) in included.into_values() {
        for part in decision.parts {
            let decisions = decisions.entry(part.partition).or_default();
            // A restart may have written the same decision again.
            decisions.excluded.remove(&decision.mark);
            decisions.included.push((decision.mark, part, is_deleted));
        }
    }
    for (group, decisions) in decisions {
        if let Some(range) = ranges.get_mut(&group) {
            align_range_with_decisions(store, range, decisions).await?;
        }
    }
    Ok(())
}

async fn align_range_with_decisions(
    store: &Store,
    range: &mut RestoreRange,
    PartitionDecisions { included, excluded }: PartitionDecisions,
) -> Result<(), Error> {
    let froms = included.iter().map(|(_, part, _)| part.from);
    let from = froms.chain(excluded.values().copied()).min().unwrap_or(range.end);
    let mut found: HashMap<u64, Option<i64>> = included.iter().map(|(mark, ..)| (*mark, None)).collect();
    let mut written: HashSet<u64> = included.iter().filter(|it| it.2).map(|(mark, ..)| *mark).collect();
    let (mut end, mut position) = (range.end, from);
    let mut reader = range.read(store, from, range.max_end);
    while (position < end || !written.is_empty())
        && let Some(batches) = reader.next().await?
    {
        for batch in batches {
            position = batch.header.next_offset();
            let Some(mark) = read_commit_header(&batch) else {
                continue;
            };
            written.remove(&mark);
            if excluded.contains_key(&mark) {
                end = end.min(batch.header.base_offset);
            } else if let Some(offset) = found.get_mut(&mark) {
                offset.get_or_insert(batch.header.base_offset);
            }
        }
    }
    // Rows that were written and are not found have been overwritten or deleted since.
    let is_pending = |(mark, part, is_written): &(u64, DecisionPart, bool)| match found[mark] {
        Some(offset) => offset >= end,
        None => !is_written && (range.start..=end).contains(&part.from),
    };
    range.pending_rows = included
        .into_iter()
        .filter(is_pending)
        .map(|(_, part, _)| part.rows)
        .collect();
    range.end = end;
    Ok(())
}

/// Reads the commit header that links a batch to its decision.
fn read_commit_header(batch: &Batch) -> Option<u64> {
    let first = Records::new(&batch.bytes, MAX_DECOMPRESSED_BYTES).ok()?.next()?.ok()?;
    let mark = first.headers.iter().find(|header| header.key == COMMIT_HEADER)?;
    u64::from_str_radix(str::from_utf8(mark.value.as_deref()?).ok()?, 16).ok()
}
