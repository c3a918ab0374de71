//! Rebuilds a partition of `__consumer_offsets` with only the latest committed offsets.
//!
//! Group membership is dropped. Commit timestamps are set to now, or the offsets of an old backup would expire
//! immediately. Offsets are capped at their partition's end, or consumers would skip new records.
//!
//! ```text
//! key    i16 0 or 1 · group string · topic string · partition i32
//! value  i16 version · offset i64 · from 3 on: leader epoch i32 · metadata string · commit timestamp i64 · in 4: tag 0, the topic's id
//! ```

use std::collections::{BTreeMap, BTreeSet, HashMap};

use bytes::{BufMut, Bytes};
use client::MAX_DECOMPRESSED_BYTES;
use client::admin::TopicPartition;
use jiff::Timestamp;
use node::{Seed, SeedLog};
use storage::compression::Codec;
use storage::kafka_encoding::{DecodeError, Reader};
use storage::record_batch::{BatchBuilder, BatchHeader, Record, Records};
use tables::WatchPlace;
use uuid::Uuid;

use super::range::RestoreRange;
use crate::{Error, Store};

/// A batch is closed once it reaches this size.
const BATCH_BYTES: usize = 256 << 10;
const VALUE_VERSION: i16 = 3;
/// The tagged field with the id of the topic.
const TOPIC_ID_TAG: u32 = 0;

/// The topic id and end offset of each restored partition.
pub(super) type LogEnds = HashMap<TopicPartition, (Uuid, i64)>;

/// The latest record of each key.
type LatestByKey = BTreeMap<Bytes, Record>;

/// Writes `records`, followed by the committed offsets. Returns the number of groups with offsets.
pub(super) async fn write(
    store: &Store,
    seed: &Seed,
    range: &RestoreRange,
    ends: &LogEnds,
    mut records: Vec<(Bytes, Bytes)>,
) -> Result<usize, Error> {
    let (mut groups, now_ms) = (BTreeSet::new(), Timestamp::now().as_millisecond());
    for (key, record) in latest_commits(store, range).await? {
        let new = record
            .value
            .map(|value| rewrite_commit(&key, &value, ends, now_ms))
            .transpose();
        if let Some((group, value)) = new.map_err(|error| range.corrupt_at(record.offset, error))?.flatten() {
            records.push((key, value.into()));
            groups.insert(group);
        }
    }
    write_records(seed.log(&range.topic, range.group, 0), records, range.leader_epoch)?;
    Ok(groups.len())
}

/// Writes a whole log of keys and values.
pub(super) fn write_records(mut log: SeedLog, records: Vec<(Bytes, Bytes)>, leader_epoch: i32) -> Result<(), Error> {
    let (mut batch, now_ms) = (BatchBuilder::new(Codec::None), Timestamp::now().as_millisecond());
    let mut records = records.into_iter().peekable();
    while let Some((key, value)) = records.next() {
        batch.push(now_ms, Some(&key), Some(&value), &[]);
        if batch.size() >= BATCH_BYTES || records.peek().is_none() {
            let full = std::mem::replace(&mut batch, BatchBuilder::new(Codec::None));
            let bytes = full.base_offset(log.end()).build();
            log.append(
                &BatchHeader::parse(&bytes).expect("a newly built batch is valid"),
                &bytes,
            )?;
        }
    }
    Ok(log.finish(leader_epoch)?)
}

/// Returns the latest offset commit per key, ignoring aborted and open transactions.
async fn latest_commits(store: &Store, range: &RestoreRange) -> Result<LatestByKey, Error> {
    let (mut latest, mut pending) = (LatestByKey::new(), HashMap::<i64, LatestByKey>::new());
    let mut reader = range.read(store, range.start, range.end);
    while let Some(batches) = reader.next().await? {
        for batch in batches {
            let header = batch.header;
            if header.attributes.is_control() {
                let commits = range
                    .undone
                    .restored_marker(&batch)
                    .is_some_and(|marker| marker.commits);
                let ended = pending.remove(&header.producer_id).filter(|_| commits);
                for (key, record) in ended.into_iter().flatten() {
                    if latest.get(&key).is_none_or(|known| known.offset < record.offset) {
                        latest.insert(key, record);
                    }
                }
                continue;
            }
            let into = match header.is_of_transaction() {
                true => pending.entry(header.producer_id).or_default(),
                false => &mut latest,
            };
            let corrupt = |error| range.corrupt_at(header.base_offset, error);
            for record in Records::new(&batch.bytes, MAX_DECOMPRESSED_BYTES).map_err(corrupt)? {
                let mut record = record.map_err(corrupt)?;
                if let Some(key) = record.key.take().filter(|key| matches!(key[..], [0, 0 | 1, ..])) {
                    // Copy, because a slice would keep the whole file in memory.
                    record.value = record.value.map(|value| Bytes::copy_from_slice(&value));
                    record.headers.clear();
                    into.insert(Bytes::copy_from_slice(&key), record);
                }
            }
        }
    }
    Ok(latest)
}

/// Returns the group and the new value for an offset commit, or `None` if its partition is not restored.
fn rewrite_commit(
    key: &[u8],
    value: &[u8],
    ends: &LogEnds,
    now_ms: i64,
) -> Result<Option<(String, Vec<u8>)>, DecodeError> {
    let mut key = Reader::new(key, false);
    let (_, group, topic, index) = (key.i16()?, key.string()?, key.string()?, key.i32()?);
    let mut value = Reader::new(value, false);
    let version = value.version("an offset commit", 4)?;
    let offset = value.i64()?;
    if version >= 3 {
        value.i32()?;
    }
    let (metadata, _committed_ms) = (value.string()?, value.i64()?);
    let topic_id = value.tagged_field(TOPIC_ID_TAG)?;
    let is_same = |(id, _): &&(Uuid, i64)| topic_id.as_ref().is_none_or(|tag| tag.rest()[..] == id.as_bytes()[..]);
    let Some((_, end)) = ends.get(&(topic.to_string(), index)).filter(is_same) else {
        return Ok(None);
    };
    Ok(Some((
        group.to_string(),
        self::encode_value(offset.min(*end), metadata, now_ms),
    )))
}

/// Encodes the key of an offset commit. The names were read from such a key, so their lengths fit an i16.
pub(super) fn encode_key(group: &str, topic: &str, partition: i32) -> Bytes {
    let mut key = vec![0u8, 1];
    for name in [group, topic] {
        key.put_i16(name.len() as i16);
        key.put_slice(name.as_bytes());
    }
    key.put_i32(partition);
    key.into()
}

/// The value of a restored offset.
pub(super) fn encode_value(offset: i64, metadata: &str, now_ms: i64) -> Vec<u8> {
    let metadata = reset_watch_metadata(metadata).unwrap_or_else(|| metadata.to_owned());
    let metadata = Some(metadata.as_bytes()).filter(|text| text.len() <= i16::MAX as usize);
    let metadata = metadata.unwrap_or_default();
    let mut value = Vec::new();
    value.put_i16(VALUE_VERSION);
    value.put_i64(offset);
    value.put_i32(-1);
    value.put_i16(metadata.len() as i16);
    value.put_slice(metadata);
    value.put_i64(now_ms);
    value
}

/// Rewrites a table watcher's commit metadata to force a restart, since it may have seen rows newer than the backup.
/// Returns `None` for other metadata.
fn reset_watch_metadata(metadata: &str) -> Option<String> {
    let position = WatchPlace::noted([(0, metadata)])?;
    Some(WatchPlace { at_ms: 0, ..position }.note())
}
