//! A partition of `__consumer_offsets`, written anew with nothing but the offsets that counted at its end.
//!
//! Members are left out, for they are gone. Each offset is committed as of now, or those of an old backup would expire at once; and
//! none lies behind the end of its partition, where it would pass over new records.
//!
//! ```text
//! key    i16 0 or 1 · group string · topic string · partition i32
//! value  i16 version · offset i64 · from 3 on: leader epoch i32 · metadata string · commit timestamp i64 · in 4: tag 0, the topic's id
//! ```

use std::collections::{BTreeMap, BTreeSet, HashMap};

use bytes::{BufMut, Bytes};
use client::admin::TopicPartition;
use client::reader::Reader;
use client::{DecodeError, MAX_DECOMPRESSED_BYTES};
use jiff::Timestamp;
use node::{Seed, SeedLog};
use storage::compression::Codec;
use storage::record_batch::{BatchBuilder, BatchHeader, Record, Records};
use tables::WatchPlace;
use uuid::Uuid;

use super::range::RestoreRange;
use crate::{Error, Store};

/// A batch takes no further record beyond so many bytes.
const BATCH_BYTES: usize = 256 << 10;
/// The version of values that is written.
const VERSION: i16 = 3;
/// The tagged field with the id of the topic.
const TOPIC_ID_TAG: u32 = 0;

/// The topic's id, and the end, of each partition that is restored.
pub(super) type Ends = HashMap<TopicPartition, (Uuid, i64)>;

/// The latest record of each key.
type Latest = BTreeMap<Bytes, Record>;

/// Writes the offsets after the given `records`. Answers how many groups it has offsets of.
pub(super) async fn write(
    store: &Store,
    seed: &Seed,
    stretch: &RestoreRange,
    ends: &Ends,
    mut records: Vec<(Bytes, Bytes)>,
) -> Result<usize, Error> {
    let (mut groups, now_ms) = (BTreeSet::new(), Timestamp::now().as_millisecond());
    for (key, record) in latest(store, stretch).await? {
        let made = record
            .value
            .map(|value| anew(key.clone(), value, ends, now_ms))
            .transpose();
        if let Some((group, value)) = made.map_err(|error| stretch.senseless(record.offset, error))?.flatten() {
            records.push((key, value.into()));
            groups.insert(group);
        }
    }
    write_records(
        seed.log(&stretch.topic, stretch.group, 0),
        records,
        stretch.leader_epoch,
    )?;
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
            log.append(&BatchHeader::parse(&bytes).expect("it was just built"), &bytes)?;
        }
    }
    Ok(log.finish(leader_epoch)?)
}

/// Of the offsets that were committed by themselves, or in a transaction that counts.
async fn latest(store: &Store, stretch: &RestoreRange) -> Result<Latest, Error> {
    let (mut latest, mut pending) = (Latest::new(), HashMap::<i64, Latest>::new());
    let mut reader = stretch.read(store, stretch.start, stretch.end);
    while let Some(batches) = reader.next().await? {
        for batch in batches {
            let header = batch.header;
            if header.attributes.is_control() {
                let commits = stretch.undone.marker(&batch).is_some_and(|marker| marker.commits);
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
            let senseless = |error| stretch.senseless(header.base_offset, error);
            for record in Records::new(&batch.bytes, MAX_DECOMPRESSED_BYTES).map_err(senseless)? {
                let mut record = record.map_err(senseless)?;
                if let Some(key) = record.key.take().filter(|key| matches!(key[..], [0, 0 | 1, ..])) {
                    // Copies, lest each keeps its whole file in memory.
                    record.value = record.value.map(|value| Bytes::copy_from_slice(&value));
                    record.headers.clear();
                    into.insert(Bytes::copy_from_slice(&key), record);
                }
            }
        }
    }
    Ok(latest)
}

/// The group of an offset, and its value from now on; `None` where its partition is not restored.
fn anew(mut key: Bytes, mut value: Bytes, ends: &Ends, now_ms: i64) -> Result<Option<(String, Vec<u8>)>, DecodeError> {
    let mut key = Reader::new(&mut key, false);
    let (_, group, topic, index) = (key.i16()?, key.string()?, key.string()?, key.i32()?);
    let version = Reader::new(&mut value, false).i16()?;
    let mut value = Reader::new(&mut value, version >= 4);
    let offset = value.i64()?;
    if version >= 3 {
        value.i32()?;
    }
    let (metadata, _committed_ms) = (value.string()?, value.i64()?);
    let topic_id = value.tagged_field(TOPIC_ID_TAG)?;
    let is_same = |(id, _): &&(Uuid, i64)| topic_id.as_ref().is_none_or(|told| told[..] == id.as_bytes()[..]);
    let Some((_, end)) = ends.get(&(topic.to_string(), index)).filter(is_same) else {
        return Ok(None);
    };
    Ok(Some((
        group.to_string(),
        self::value(offset.min(*end), &metadata, now_ms),
    )))
}

/// The key of a group's offset. The names were in such a key before, so they fit.
pub(super) fn key(group: &str, topic: &str, partition: i32) -> Bytes {
    let mut key = vec![0u8, 1];
    for name in [group, topic] {
        key.put_i16(name.len() as i16);
        key.put_slice(name.as_bytes());
    }
    key.put_i32(partition);
    key.into()
}

/// The value of a restored offset.
pub(super) fn value(offset: i64, metadata: &str, now_ms: i64) -> Vec<u8> {
    let metadata = restarting(metadata).unwrap_or_else(|| metadata.to_owned());
    let metadata = Some(metadata.as_bytes()).filter(|text| text.len() <= i16::MAX as usize);
    let metadata = metadata.unwrap_or_default();
    let mut value = Vec::new();
    value.put_i16(VERSION);
    value.put_i64(offset);
    value.put_i32(-1);
    value.put_i16(metadata.len() as i16);
    value.put_slice(metadata);
    value.put_i64(now_ms);
    value
}

/// If this is the metadata of a table watcher's offset, one that makes the watcher restart: it may have seen rows after the backup.
fn restarting(metadata: &str) -> Option<String> {
    let place = WatchPlace::noted([(0, metadata)])?;
    Some(WatchPlace { at_ms: 0, ..place }.note())
}
