//! Keeps unique indexes valid across the partitions of a restored table.
//!
//! Partitions' end offsets are not read atomically. A backup may thus contain the write that claimed a value in one
//! partition, but not the earlier write that freed it in another. The later write then happened during the backup, and
//! its partition is truncated before it.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use bytes::Bytes;
use client::MAX_DECOMPRESSED_BYTES;
use storage::record_batch::{Record, Records};
use tables::UniqueValues;

use super::plan::Topic;
use super::range::RestoreRange;
use crate::batches::Batch;
use crate::{Error, Store};

/// The write with which a row claimed a unique value. Later claims compare greater.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct UniqueValueClaim {
    /// Whether the write happened during the backup, so that it may be truncated.
    is_optional: bool,
    timestamp: i64,
    partition: usize,
    batch_offset: i64,
}

/// Maps each row key of a partition to the digests of its unique values.
type ClaimsByRowKey = HashMap<Box<[u8]>, Vec<(u128, UniqueValueClaim)>>;

/// Truncates partitions before writes that violate a unique index. Returns `None` if it truncated any, and must then be
/// called again, since the removed writes may have freed other values. Otherwise returns the tables with duplicates
/// that truncation cannot fix.
pub(super) async fn truncate_conflicts(
    store: &Store,
    topics: &mut [Topic],
    now_ms: i64,
) -> Result<Option<Vec<String>>, Error> {
    let (mut truncated, mut duplicates) = (false, Vec::new());
    for topic in topics.iter_mut().filter(|topic| topic.ranges.len() > 1) {
        let Some(unique) = UniqueValues::of(&topic.settings) else {
            continue;
        };
        let (mut first_claims, mut conflicts) = (HashMap::<u128, UniqueValueClaim>::new(), Vec::new());
        for range in &topic.ranges {
            for (value, claim) in read_claims(store, range, &unique, now_ms)
                .await?
                .into_values()
                .flatten()
            {
                match first_claims.entry(value) {
                    Entry::Vacant(free) => _ = free.insert(claim),
                    Entry::Occupied(mut taken) => {
                        let other = *taken.get();
                        taken.insert(claim.min(other));
                        conflicts.push(claim.max(other));
                    }
                }
            }
        }
        duplicates.extend((!conflicts.is_empty()).then(|| topic.name.clone()));
        for claim in conflicts.iter().filter(|claim| claim.is_optional) {
            let range = &mut topic.ranges[claim.partition];
            range.end = range.end.min(claim.batch_offset);
            range.max_end = range.end;
            truncated = true;
        }
    }
    Ok((!truncated).then_some(duplicates))
}

async fn read_claims(
    store: &Store,
    range: &RestoreRange,
    unique: &UniqueValues,
    now_ms: i64,
) -> Result<ClaimsByRowKey, Error> {
    let mut rows = ClaimsByRowKey::new();
    let mut apply = |batch: &Batch, is_optional: bool| {
        let claim = UniqueValueClaim {
            timestamp: batch.header.max_timestamp,
            is_optional,
            partition: range.group.partition as usize,
            batch_offset: batch.header.base_offset,
        };
        let corrupt = |error| range.corrupt_at(claim.batch_offset, error);
        for record in Records::new(&batch.bytes, MAX_DECOMPRESSED_BYTES).map_err(corrupt)? {
            let record = record.map_err(corrupt)?;
            update_claims(&mut rows, &record, unique.of_record(&record, now_ms), claim);
        }
        Ok::<_, Error>(())
    };
    let mut reader = range.read(store, range.start, range.end);
    while let Some(batches) = reader.next().await? {
        // There are no aborted records to filter out, because a table with a unique index refuses Kafka transactions.
        for batch in batches.iter().filter(|it| !it.header.attributes.is_control()) {
            let is_optional = (range.optional_from).is_some_and(|from| batch.header.base_offset >= from);
            apply(batch, is_optional)?;
        }
    }
    for pending in range.pending_rows.iter().map(Bytes::clone).map(Batch::parse) {
        apply(&pending.map_err(|reason| range.corrupt_at(range.end, reason))?, false)?;
    }
    Ok(rows)
}

/// Replaces a row's unique values. Unchanged values keep their original claim.
fn update_claims(rows: &mut ClaimsByRowKey, record: &Record, values: Vec<u128>, claim: UniqueValueClaim) {
    let Some(key) = record.key.as_deref() else { return };
    let before = rows.remove(key).unwrap_or_default();
    let claimed = |value: u128| {
        before
            .iter()
            .copied()
            .find(|it| it.0 == value)
            .unwrap_or((value, claim))
    };
    if !values.is_empty() {
        rows.insert(key.into(), values.into_iter().map(claimed).collect());
    }
}
