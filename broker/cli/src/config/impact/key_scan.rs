//! Scans a topic and counts what would happen to each key's latest record if the topic were a table.

use std::collections::{BTreeMap, HashMap};
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use client::Cluster;
use client::admin::{OffsetSpec, Topic};
use client::consume::{Consumer, FetchOptions, Position};
use files::Settings;
use model::{KeyPartitioner, expiry_of_header};
use storage::record_batch::Record;

use crate::error::ToolError;
use crate::kv::row_rules::RowRules;
use crate::progress::Progress;

/// Reading stops at this many keys, which take about 300 MB.
const MAX_KEYS: usize = 10_000_000;
const MIN_RECORDS_FOR_PROGRESS: u64 = 100_000;

/// Counts of keys that are not deleted. A key counts once for each partition that has it.
#[derive(Debug, Default)]
pub(super) struct KeyCounts {
    pub(super) keys: u64,
    /// For each of [`KeyPartitioner::ALL`], the keys that it assigns to another partition.
    pub(super) misplaced: [u64; KeyPartitioner::ALL.len()],
    /// Each record without a key counts too.
    pub(super) invalid_keys: u64,
    pub(super) invalid_values: u64,
    /// Keys whose `expires` header is in the past, in the future, or not a number, respectively.
    pub(super) expired: u64,
    pub(super) expiring: u64,
    pub(super) invalid_expires: u64,
    /// Keys without a per-row expiry that are older than `kv.ttl.ms`.
    pub(super) past_ttl: u64,
    /// Reading stopped before the end.
    pub(super) is_partial: bool,
    /// Some of the records may still be aborted.
    pub(super) has_open_transactions: bool,
}

/// What is known about a key's latest record.
struct LatestRecord {
    misplaced: [bool; KeyPartitioner::ALL.len()],
    invalid_key: bool,
    invalid_value: bool,
    /// Whether its `expires` header has passed, if it has a valid one.
    expired: Option<bool>,
    invalid_expires: bool,
    past_ttl: bool,
}

/// The table that the records are checked against.
struct TableRules {
    rows: RowRules,
    partitions: i32,
    now_ms: i64,
    ttl_ms: Option<i64>,
}

impl KeyCounts {
    /// Scans a topic as if it had these settings: first the committed records, then those from the first open
    /// transaction on.
    pub(super) async fn scan(
        cluster: &Arc<Cluster>,
        topic: &Topic,
        settings: &Settings,
        ttl_ms: Option<i64>,
    ) -> Result<Self, ToolError> {
        let partitions = topic.partitions.len() as i32;
        let rules = TableRules {
            rows: RowRules::of(settings, partitions)?,
            partitions,
            now_ms: jiff::Timestamp::now().as_millisecond(),
            ttl_ms,
        };
        let offsets = async |spec, committed| {
            let specs: Vec<_> = (0..partitions)
                .map(|index| ((topic.name.clone(), index), spec))
                .collect();
            let offsets = cluster.offsets(&specs, committed).await?.into_values();
            Ok::<Vec<i64>, ToolError>(offsets.map(|offset| offset.unwrap_or(0)).collect())
        };
        // Fetch the high watermarks before the last stable offsets, so that the latter are lower only if a transaction
        // is open.
        let starts = offsets(OffsetSpec::Earliest, true).await?;
        let high = offsets(OffsetSpec::Latest, false).await?;
        let stable = offsets(OffsetSpec::Latest, true).await?;
        let spans = |from: &[i64], to: &[i64]| {
            let spans = (0..partitions).zip(from.iter().copied().zip(to.iter().copied()));
            spans.filter(|(_, (next, end))| next < end).collect::<Vec<_>>()
        };
        let (decided, undecided) = (spans(&starts, &stable), spans(&stable, &high));
        let total: u64 = decided
            .iter()
            .chain(&undecided)
            .map(|(_, (next, end))| end.abs_diff(*next))
            .sum();
        let mut scan = KeyCounts {
            has_open_transactions: !undecided.is_empty(),
            ..KeyCounts::default()
        };
        let progress = Progress::for_records(Some(total), total >= MIN_RECORDS_FOR_PROGRESS);
        let (hasher, mut latest) = (RandomState::new(), HashMap::<u64, LatestRecord>::new());
        let (mut records, mut bytes) = (0, 0);
        for (spans, committed) in [(decided, true), (undecided, false)] {
            if spans.is_empty() {
                continue;
            }
            let positions: BTreeMap<_, _> = spans
                .into_iter()
                .map(|(index, (next, end))| ((topic.name.clone(), index), Position { next, end: Some(end) }))
                .collect();
            let options = FetchOptions {
                committed,
                ..FetchOptions::default()
            };
            let mut consumer = Consumer::start(cluster.clone(), positions, options);
            while !scan.is_partial
                && let Some(chunk) = consumer.next().await?
            {
                let partition = chunk.partition.1;
                for (record, _) in &chunk.decoded.records {
                    let Some(key) = record.key.as_deref() else {
                        scan.invalid_keys += 1;
                        continue;
                    };
                    let hash = hasher.hash_one((partition, key));
                    // A record that may still be aborted adds problems, but neither corrects nor deletes an earlier one.
                    match record.value.as_deref() {
                        Some(value) => {
                            bytes += value.len() as u64;
                            let checked = rules.classify_record(partition, key, value, record);
                            match latest.get_mut(&hash) {
                                Some(earlier) if !committed => earlier.merge_problems(&checked),
                                _ => _ = latest.insert(hash, checked),
                            }
                        }
                        None if committed => _ = latest.remove(&hash),
                        None => {}
                    }
                }
                records += chunk.decoded.records.len() as u64;
                progress.set(records, bytes);
                scan.is_partial = latest.len() >= MAX_KEYS;
            }
        }
        progress.finish();
        latest.values().for_each(|latest| scan.count_key(latest));
        Ok(scan)
    }

    fn count_key(&mut self, latest: &LatestRecord) {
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

impl LatestRecord {
    /// Adds the problems of another record with the same key and partition.
    fn merge_problems(&mut self, other: &LatestRecord) {
        self.invalid_value |= other.invalid_value;
        self.expired = self.expired.max(other.expired);
        self.invalid_expires |= other.invalid_expires;
        self.past_ttl |= other.past_ttl;
    }
}

impl TableRules {
    fn classify_record(&self, partition: i32, key: &[u8], value: &[u8], record: &Record) -> LatestRecord {
        let header = record.headers.iter().rfind(|header| header.key == "expires");
        let header = header.map(|header| header.value.as_deref().unwrap_or_default());
        let expiry = header.and_then(expiry_of_header);
        let is_number = |text: &[u8]| str::from_utf8(text).is_ok_and(|text| text.trim().parse::<i64>().is_ok());
        let is_past = |ttl_ms| (0..=self.now_ms.saturating_sub(ttl_ms)).contains(&record.timestamp);
        LatestRecord {
            misplaced: std::array::from_fn(|at| KeyPartitioner::ALL[at].partition(key, self.partitions) != partition),
            invalid_key: !self.rows.layout.keys.fits(key),
            invalid_value: !self.rows.is_valid_value(value),
            expired: expiry.map(|expiry| expiry <= self.now_ms),
            invalid_expires: header.is_some_and(|header| !is_number(header)),
            past_ttl: expiry.is_none() && self.ttl_ms.is_some_and(is_past),
        }
    }
}
