//! Unique indexes over several partitions.
//!
//! Partitions do not end at the same instant. So a backup can have the write that took a value in one partition, and lack the earlier
//! write that freed it in another. The later write was then made while the backup ran, and its partition is cut before it.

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

/// The write by which a row took a value. The greater one is the later.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Claim {
    /// Whether it was written while the backup ran, so that the partition can be cut before it.
    is_optional: bool,
    timestamp: i64,
    partition: usize,
    batch_offset: i64,
}

/// The unique values of each row of a partition, as digests, by its key.
type Rows = HashMap<Box<[u8]>, Vec<(u128, Claim)>>;

/// Cuts partitions before writes that take another row's value. `None` if it did: the cut may have removed writes that freed other
/// values, so it has to be called again. Otherwise the names of the tables in which rows share a value that no cut removes.
pub(super) async fn cut_conflicts(
    store: &Store,
    topics: &mut [Topic],
    now_ms: i64,
) -> Result<Option<Vec<String>>, Error> {
    let (mut has_cut, mut shared) = (false, Vec::new());
    for topic in topics.iter_mut().filter(|topic| topic.stretches.len() > 1) {
        let Some(unique) = UniqueValues::of(&topic.settings) else {
            continue;
        };
        let (mut first_claims, mut conflicts) = (HashMap::<u128, Claim>::new(), Vec::new());
        for stretch in &topic.stretches {
            for (value, claim) in rows(store, stretch, &unique, now_ms).await?.into_values().flatten() {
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
        shared.extend((!conflicts.is_empty()).then(|| topic.name.clone()));
        for claim in conflicts.iter().filter(|claim| claim.is_optional) {
            let stretch = &mut topic.stretches[claim.partition];
            stretch.end = stretch.end.min(claim.batch_offset);
            stretch.reach = stretch.end;
            has_cut = true;
        }
    }
    Ok((!has_cut).then_some(shared))
}

async fn rows(store: &Store, stretch: &RestoreRange, unique: &UniqueValues, now_ms: i64) -> Result<Rows, Error> {
    let mut rows = Rows::new();
    let mut apply = |batch: &Batch, is_optional: bool| {
        let claim = Claim {
            timestamp: batch.header.max_timestamp,
            is_optional,
            partition: stretch.group.partition as usize,
            batch_offset: batch.header.base_offset,
        };
        let senseless = |error| stretch.senseless(claim.batch_offset, error);
        for record in Records::new(&batch.bytes, MAX_DECOMPRESSED_BYTES).map_err(senseless)? {
            let record = record.map_err(senseless)?;
            write(&mut rows, &record, unique.of_record(&record, now_ms), claim);
        }
        Ok::<_, Error>(())
    };
    let mut reader = stretch.read(store, stretch.start, stretch.end);
    while let Some(batches) = reader.next().await? {
        // A table with a unique index refuses Kafka transactions.
        for batch in batches.iter().filter(|it| !it.header.attributes.is_control()) {
            let is_optional = (stretch.optional_from).is_some_and(|from| batch.header.base_offset >= from);
            apply(batch, is_optional)?;
        }
    }
    for owed in stretch.owed.iter().map(Bytes::clone).map(Batch::of) {
        apply(&owed.map_err(|reason| stretch.senseless(stretch.end, reason))?, false)?;
    }
    Ok(rows)
}

/// A row has these values from now on. Those that it had before keep their claim.
fn write(rows: &mut Rows, record: &Record, values: Vec<u128>, claim: Claim) {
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
