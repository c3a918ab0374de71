//! Reads a topic and counts what would become of each key's latest record if the topic were a table.

use std::collections::{BTreeMap, HashMap};
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use client::Cluster;
use client::admin::{OffsetSpec, Topic};
use client::consume::{Consumer, FetchOptions, Position};
use files::{Layout, Settings, has_schemas};
use model::{KeyPartitioner, expiry_of_header};
use storage::record_batch::Record;

use crate::error::ToolError;
use crate::progress::Progress;

/// Reading stops at this many keys, which take about 300 MB.
const MAX_KEYS: usize = 10_000_000;
/// A terminal shows progress from this many records on.
const PROGRESS_FROM: u64 = 100_000;
/// A schema serializer starts a value with a zero and a 4-byte schema id.
const SCHEMA_PREFIX_BYTES: usize = 5;

/// Counts of keys that are not deleted. A key counts once for each partition that has it.
#[derive(Debug, Default)]
pub(super) struct Census {
    pub(super) keys: u64,
    /// For each of [`KeyPartitioner::ALL`], the keys that it assigns to another partition.
    pub(super) misplaced: [u64; KeyPartitioner::ALL.len()],
    /// Each record without a key counts too.
    pub(super) invalid_keys: u64,
    pub(super) invalid_values: u64,
    /// With an `expires` header that is in the past, in the future, or not a number.
    pub(super) expired: u64,
    pub(super) expiring: u64,
    pub(super) invalid_expires: u64,
    /// Without an expiry of their own, and older than `kv.ttl.ms`.
    pub(super) past_ttl: u64,
    /// Reading stopped before the end.
    pub(super) is_partial: bool,
}

/// What is known of a key's latest record.
struct Latest {
    misplaced: [bool; KeyPartitioner::ALL.len()],
    invalid_key: bool,
    invalid_value: bool,
    /// Whether its `expires` header has passed, if it has a valid one.
    expired: Option<bool>,
    invalid_expires: bool,
    past_ttl: bool,
}

/// The table that the records are checked against.
struct Rules {
    layout: Layout,
    has_schemas: bool,
    partitions: i32,
    now_ms: i64,
    ttl_ms: Option<i64>,
}

impl Census {
    /// Reads all committed records of a topic that is to have these settings.
    pub(super) async fn take(
        cluster: &Arc<Cluster>,
        topic: &Topic,
        settings: &Settings,
        ttl_ms: Option<i64>,
    ) -> Result<Self, ToolError> {
        let partitions = topic.partitions.len() as i32;
        let rules = Rules {
            layout: Layout::of(settings, partitions)?,
            has_schemas: has_schemas(settings),
            partitions,
            now_ms: jiff::Timestamp::now().as_millisecond(),
            ttl_ms,
        };
        let offsets = async |spec| {
            let asked: Vec<_> = (0..partitions)
                .map(|index| ((topic.name.clone(), index), spec))
                .collect();
            cluster.offsets(&asked, true).await
        };
        let (starts, ends) = (offsets(OffsetSpec::Earliest).await?, offsets(OffsetSpec::Latest).await?);
        let (mut positions, mut total) = (BTreeMap::new(), 0);
        for ((partition, start), end) in starts.into_iter().zip(ends.into_values()) {
            let (next, end) = (start.unwrap_or(0), end.unwrap_or(0));
            if next < end {
                total += end.abs_diff(next);
                positions.insert(partition, Position { next, end: Some(end) });
            }
        }
        let mut census = Census::default();
        if positions.is_empty() {
            return Ok(census);
        }
        let mut consumer = Consumer::start(cluster.clone(), positions, FetchOptions::default());
        let progress = Progress::records(Some(total), total >= PROGRESS_FROM);
        let (hasher, mut latest) = (RandomState::new(), HashMap::new());
        let (mut records, mut bytes) = (0, 0);
        while !census.is_partial
            && let Some(chunk) = consumer.next().await?
        {
            let partition = chunk.partition.1;
            for (record, _) in &chunk.decoded.records {
                match (record.key.as_deref(), record.value.as_deref()) {
                    (Some(key), Some(value)) => {
                        bytes += value.len() as u64;
                        let checked = rules.check(partition, key, value, record);
                        latest.insert(hasher.hash_one((partition, key)), checked);
                    }
                    (Some(key), None) => _ = latest.remove(&hasher.hash_one((partition, key))),
                    (None, _) => census.invalid_keys += 1,
                }
            }
            records += chunk.decoded.records.len() as u64;
            progress.set(records, bytes);
            census.is_partial = latest.len() >= MAX_KEYS;
        }
        progress.finish();
        latest.values().for_each(|latest| census.count(latest));
        Ok(census)
    }

    fn count(&mut self, latest: &Latest) {
        self.keys += 1;
        for (count, is_misplaced) in self.misplaced.iter_mut().zip(latest.misplaced) {
            *count += u64::from(is_misplaced);
        }
        self.invalid_keys += u64::from(latest.invalid_key);
        self.invalid_values += u64::from(latest.invalid_value);
        self.expired += u64::from(latest.expired == Some(true));
        self.expiring += u64::from(latest.expired == Some(false));
        self.invalid_expires += u64::from(latest.invalid_expires);
        self.past_ttl += u64::from(latest.past_ttl);
    }
}

impl Rules {
    fn check(&self, partition: i32, key: &[u8], value: &[u8], record: &Record) -> Latest {
        let header = record.headers.iter().rfind(|header| header.key == "expires");
        let header = header.map(|header| header.value.as_deref().unwrap_or_default());
        let expiry = header.and_then(expiry_of_header);
        let is_number = |text: &[u8]| str::from_utf8(text).is_ok_and(|text| text.trim().parse::<i64>().is_ok());
        let is_past = |ttl_ms| (0..=self.now_ms.saturating_sub(ttl_ms)).contains(&record.timestamp);
        Latest {
            misplaced: std::array::from_fn(|at| KeyPartitioner::ALL[at].partition(key, self.partitions) != partition),
            invalid_key: !self.layout.keys.fits(key),
            invalid_value: match self.has_schemas {
                true => value.len() < SCHEMA_PREFIX_BYTES || value[0] != 0,
                false => !self.layout.is_value(value),
            },
            expired: expiry.map(|expiry| expiry <= self.now_ms),
            invalid_expires: header.is_some_and(|header| !is_number(header)),
            past_ttl: expiry.is_none() && self.ttl_ms.is_some_and(is_past),
        }
    }
}
