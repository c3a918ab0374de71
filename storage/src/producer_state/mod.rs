//! The state of a partition's idempotent producers.
//!
//! Invariant: each producer's cache holds its latest batches, at most [`BATCHES_KEPT`], all of its current epoch and in
//! offset order. The state depends only on the log's batches and their append times, so a snapshot plus a replay
//! restores it. A snapshot written by Kafka holds only each producer's last batch.
//!
//! Before an append, [`ProducerStates::check`] classifies the batch as new, a duplicate, or out of order (Kafka:
//! `ProducerStateEntry`, `ProducerAppendInfo`; KIP-98, KIP-360). After the write, leaders, followers and recovery call
//! [`ProducerStates::record`]. A truncation replays from the newest snapshot at or below the new end.
//!
//! Each replica expires and evicts producers on its own, as in Kafka. All keep a producer that has an open transaction or may still
//! retry a batch ([`MIN_EVICTION_IDLE_MS`]), so any of them can take over as leader.

mod budget;
mod snapshot;
#[cfg(test)]
mod tests;
mod transactions;

use std::collections::BTreeMap;
use std::ops::Bound;

pub use budget::ProducerBudget;
pub use snapshot::{Appendix, SnapshotError};

use crate::record_batch::{BatchHeader, TimestampType};
use budget::BudgetUsage;

/// Batches cached per producer to detect duplicates. A Java client has at most this many in flight.
pub const BATCHES_KEPT: usize = 5;

/// Minimum time for which a producer is retained after its transaction ends. Later stray batches are rejected by its
/// coordinator.
const ENDED_TXN_RETENTION_MS: i64 = 60_000;

/// Minimum idle time before any other producer is evicted. It exceeds the default `delivery.timeout.ms` of Java (two minutes) and
/// librdkafka (five), after which they no longer retry a batch.
const MIN_EVICTION_IDLE_MS: i64 = 360_000;

/// Sequence numbers wrap, so one further back than this is indistinguishable from a future one.
const MAX_EVICTED_SEQUENCES: i32 = 1 << 30;

const NO_SEQUENCE: i32 = -1;
/// The epoch of a batch without a producer, and the lowest valid epoch.
const NO_EPOCH: i16 = -1;

/// The result of a successful sequence check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SequenceCheck {
    /// The batch should be appended.
    New,
    /// The batch is already in the log. Respond with its original offsets once they are committed.
    Duplicate {
        base_offset: i64,
        last_offset: i64,
        /// When it was appended, as given to [`ProducerStates::record`], ms since the epoch.
        timestamp: i64,
    },
}

/// Why a batch may not be appended.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub enum SequenceError {
    /// The batch's sequence does not follow the producer's last (OUT_OF_ORDER_SEQUENCE_NUMBER, 45).
    #[error("producer {producer_id} epoch {epoch}: sequence {found} does not follow {last} of epoch {last_epoch}")]
    OutOfOrderSequence {
        producer_id: i64,
        /// The batch's producer epoch.
        epoch: i16,
        /// The batch's first sequence.
        found: i32,
        /// The last sequence in the log, −1 for none.
        last: i32,
        /// The producer's last epoch in the log.
        last_epoch: i16,
    },
    /// The batch's producer epoch is stale (INVALID_PRODUCER_EPOCH, 47).
    #[error("producer {producer_id}: epoch {found} is older than {last}")]
    InvalidProducerEpoch {
        producer_id: i64,
        /// The batch's producer epoch.
        found: i16,
        /// The last epoch in the log.
        last: i16,
    },
    /// The batch conflicts with the producer's transaction state in this partition (INVALID_TXN_STATE, 48).
    #[error("producer {producer_id}: {reason}")]
    TransactionState { producer_id: i64, reason: &'static str },
    /// The coordinator's partition verification is stale and must be repeated.
    #[error("producer {producer_id}: its transaction may have ended since it was verified with the coordinator")]
    StaleGuard { producer_id: i64 },
    /// The marker comes from a coordinator that has been replaced (TRANSACTION_COORDINATOR_FENCED, 52).
    #[error("producer {producer_id}: coordinator epoch {found} is older than {last}")]
    CoordinatorFenced {
        producer_id: i64,
        /// The marker's coordinator epoch.
        found: i32,
        /// The coordinator epoch of the producer's last marker.
        last: i32,
    },
    /// The partition is at its producer limit. Call [`ProducerStates::expire`] and retry once.
    #[error(
        "cannot add producer {producer_id}: the partition has {limit} active producers; reuse producers, or raise \
         weir.max.producer.ids.per.partition"
    )]
    TooManyProducers {
        producer_id: i64,
        /// The limit on producers of one partition.
        limit: usize,
    },
    /// Like `TooManyProducers`, for the limit shared by all partitions of the node.
    #[error(
        "cannot add producer {producer_id}: the broker's partitions have {limit} active producers; reuse producers, or raise \
         weir.max.producer.ids"
    )]
    TooManyProducersOnNode {
        producer_id: i64,
        /// The limit on producers of all partitions.
        limit: usize,
    },
}

/// The metadata of a batch that is cached for duplicate detection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct BatchMetadata {
    pub last_sequence: i32,
    pub last_offset: i64,
    /// Last offset minus base offset.
    pub offset_delta: i32,
    /// Append time, in ms since the epoch.
    pub timestamp: i64,
}

impl BatchMetadata {
    pub fn base_offset(&self) -> i64 {
        self.last_offset.saturating_sub(i64::from(self.offset_delta))
    }

    /// The first sequence number. Sequences wrap from `i32::MAX` to 0.
    pub fn first_sequence(&self) -> i32 {
        (self.last_sequence.wrapping_sub(self.offset_delta)) & i32::MAX
    }
}

/// The forward distance between two sequence numbers, modulo 2³¹.
fn sequence_distance(from: i32, to: i32) -> i32 {
    to.wrapping_sub(from) & i32::MAX
}

/// The idle times in milliseconds with which to evict until there is room: each is half of the previous one.
fn eviction_idle_times(expiration_ms: i64) -> impl Iterator<Item = i64> {
    let halve = |idle_ms: &i64| (*idle_ms > MIN_EVICTION_IDLE_MS).then(|| (idle_ms / 2).max(MIN_EVICTION_IDLE_MS));
    std::iter::successors(Some(expiration_ms), halve)
}

/// Whether a coordinator wrote this batch for a producer's transaction. Such batches have no sequence.
fn is_coordinator_batch(header: &BatchHeader) -> bool {
    header.base_sequence == NO_SEQUENCE && header.attributes.is_transactional()
}

/// The state of one producer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProducerEntry {
    epoch: i16,
    coordinator_epoch: i32,
    last_timestamp: i64,
    transaction_first_offset: Option<i64>,
    /// Exclusive upper bound on the offsets of this producer's markers appended since the log was opened.
    markers_below: i64,
    cached: usize,
    /// Number of consecutive sequences before the oldest cached batch that are known to be in the log.
    evicted: i32,
    batches: [BatchMetadata; BATCHES_KEPT],
}

impl ProducerEntry {
    fn new(epoch: i16) -> Self {
        Self {
            epoch,
            coordinator_epoch: -1,
            last_timestamp: -1,
            transaction_first_offset: None,
            markers_below: 0,
            cached: 0,
            evicted: 0,
            batches: Default::default(),
        }
    }

    /// The current producer epoch.
    pub fn epoch(&self) -> i16 {
        self.epoch
    }

    /// The epoch of the transaction coordinator that wrote the last marker, −1 for none.
    pub fn coordinator_epoch(&self) -> i32 {
        self.coordinator_epoch
    }

    /// Append time of the producer's last batch, in ms since the epoch.
    pub fn last_timestamp(&self) -> i64 {
        self.last_timestamp
    }

    /// First offset of the producer's open transaction in this partition.
    pub fn transaction_first_offset(&self) -> Option<i64> {
        self.transaction_first_offset
    }

    /// The offset after the producer's last marker, if that was appended since the log was opened.
    pub(crate) fn offset_after_last_marker(&self) -> i64 {
        self.markers_below
    }

    /// The cached batches of the current epoch, oldest first.
    pub fn batches(&self) -> &[BatchMetadata] {
        &self.batches[..self.cached]
    }

    /// The last sequence number, or −1 if no batch of the current epoch is known.
    pub fn last_sequence(&self) -> i32 {
        self.batches().last().map_or(NO_SEQUENCE, |batch| batch.last_sequence)
    }

    fn push(&mut self, batch: BatchMetadata) {
        if self.cached == BATCHES_KEPT {
            let [oldest, next, ..] = self.batches;
            self.evicted = match sequence_distance(oldest.last_sequence, next.first_sequence()) {
                1 => (self.evicted.saturating_add(oldest.offset_delta).saturating_add(1)).min(MAX_EVICTED_SEQUENCES),
                _ => 0,
            };
            self.batches.rotate_left(1);
            self.cached -= 1;
        }
        self.batches[self.cached] = batch;
        self.cached += 1;
    }
}

/// The producers of one partition.
#[derive(Debug, Clone)]
pub struct ProducerStates {
    producers: BTreeMap<i64, ProducerEntry>,
    max_producers: usize,
    usage: BudgetUsage,
    /// Lower bound on the last timestamps of the producers without an open transaction. Lets `remove_idle` skip its scan.
    oldest_timestamp: i64,
    /// Like `oldest_timestamp`, for producers whose transaction has ended.
    oldest_ended: i64,
    /// The value of [`ProducerEntry::offset_after_last_marker`] for producers without an entry.
    markers_below: i64,
}

impl ProducerStates {
    /// Creates empty state. [`Self::check`] rejects new producers beyond `max_producers`.
    pub fn new(max_producers: usize) -> Self {
        Self {
            producers: BTreeMap::new(),
            max_producers,
            usage: BudgetUsage::new(ProducerBudget::default()),
            oldest_timestamp: i64::MAX,
            // Unknown until the first scan in `remove_idle`.
            oldest_ended: i64::MIN,
            markers_below: 0,
        }
    }

    /// Charges the producers to a node-wide budget, which [`Self::check`] also enforces.
    #[must_use]
    pub fn with_budget(mut self, budget: &ProducerBudget) -> Self {
        self.set_budget(budget);
        self
    }

    /// Moves the producers to another budget.
    pub fn set_budget(&mut self, budget: &ProducerBudget) {
        if self.usage.budget() != budget {
            self.usage = BudgetUsage::new(budget.clone());
            self.usage.set(self.producers.len());
        }
    }

    /// Changes the producer limit. Existing producers stay until they expire.
    pub fn set_max(&mut self, max_producers: usize) {
        self.max_producers = max_producers;
    }

    /// Checks a batch's producer epoch and sequence. A batch without a producer id is always new.
    ///
    /// An unknown producer, whose batches may have been deleted, may start with any sequence. A new epoch starts at 0.
    pub fn check(&self, header: &BatchHeader) -> Result<SequenceCheck, SequenceError> {
        if !header.has_producer() {
            return Ok(SequenceCheck::New);
        }
        let producer_id = header.producer_id;
        let known = self.producers.get(&producer_id);
        let last = known.map_or(NO_EPOCH, |known| known.epoch);
        if header.producer_epoch < last {
            return Err(SequenceError::InvalidProducerEpoch {
                producer_id,
                found: header.producer_epoch,
                last,
            });
        }
        let Some(known) = known else {
            if header.attributes.is_control() {
                return Ok(SequenceCheck::New); // markers are accepted even at the limit
            }
            if self.producers.len() >= self.max_producers {
                return Err(SequenceError::TooManyProducers {
                    producer_id,
                    limit: self.max_producers,
                });
            }
            if self.usage.budget().is_full() {
                return Err(SequenceError::TooManyProducersOnNode {
                    producer_id,
                    limit: self.usage.budget().max(),
                });
            }
            return Ok(SequenceCheck::New);
        };
        if header.attributes.is_control() || is_coordinator_batch(header) {
            return Ok(SequenceCheck::New); // these carry no sequence
        }
        let last = known.last_sequence();
        let expected = if header.producer_epoch == known.epoch {
            let same = |batch: &&BatchMetadata| {
                batch.first_sequence() == header.base_sequence && batch.last_sequence == header.last_sequence()
            };
            if let Some(batch) = known.batches().iter().find(same) {
                return Ok(SequenceCheck::Duplicate {
                    base_offset: batch.base_offset(),
                    last_offset: batch.last_offset,
                    timestamp: batch.timestamp,
                });
            }
            last.wrapping_add(1) & i32::MAX
        } else {
            0
        };
        // As in Kafka, accept any sequence if the producer has no known epoch.
        if header.base_sequence != expected && known.epoch != NO_EPOCH {
            return Err(SequenceError::OutOfOrderSequence {
                producer_id,
                epoch: header.producer_epoch,
                found: header.base_sequence,
                last,
                last_epoch: known.epoch,
            });
        }
        Ok(SequenceCheck::New)
    }

    /// Detects a retry of a batch that has been evicted from the cache. Returns the last offset of the oldest cached
    /// batch, which follows it in the log.
    ///
    /// A lower sequence alone is no proof, because an unknown producer may start with any sequence. Snapshots omit the
    /// evicted range, so batches evicted before a restored snapshot are not detected.
    pub fn forgotten_repeat(&self, header: &BatchHeader) -> Option<i64> {
        let known = self.producers.get(&header.producer_id)?;
        let oldest = known.batches().first()?;
        let before = sequence_distance(header.base_sequence, oldest.first_sequence());
        let is_written = header.last_offset_delta < before && before <= known.evicted;
        (known.epoch == header.producer_epoch && header.base_sequence >= 0 && is_written).then_some(oldest.last_offset)
    }

    /// Records a batch written at `header.base_offset`. `append_timestamp` is in ms since the epoch. Recovery passes
    /// the current time instead, so that live producers do not expire.
    ///
    /// Does no validation. The leader enforces sequences and the producer limit with [`Self::check`].
    pub fn record(&mut self, header: &BatchHeader, append_timestamp: i64) {
        if !header.has_producer() {
            return;
        }
        if !self.producers.contains_key(&header.producer_id) {
            // Markers bypass the limit, so do not exceed it for one that ends no transaction here.
            if header.attributes.is_control() && self.is_full() {
                self.markers_below = header.next_offset();
                return;
            }
            self.usage.set(self.producers.len() + 1);
        }
        let entry = self
            .producers
            .entry(header.producer_id)
            .or_insert_with(|| ProducerEntry {
                markers_below: self.markers_below,
                ..ProducerEntry::new(header.producer_epoch)
            });
        if entry.epoch != header.producer_epoch {
            entry.epoch = header.producer_epoch;
            entry.cached = 0;
            entry.evicted = 0;
        }
        entry.last_timestamp = append_timestamp;
        self.oldest_timestamp = self.oldest_timestamp.min(append_timestamp);
        if header.attributes.is_control() {
            entry.transaction_first_offset = None;
            entry.markers_below = header.next_offset();
            self.oldest_ended = self.oldest_ended.min(append_timestamp);
            return;
        }
        if header.attributes.is_transactional() {
            entry.transaction_first_offset.get_or_insert(header.base_offset);
        }
        if is_coordinator_batch(header) {
            return;
        }
        entry.push(BatchMetadata {
            last_sequence: header.last_sequence(),
            last_offset: header.last_offset(),
            offset_delta: header.last_offset_delta,
            // Use the leader's timestamp, since a follower appends later.
            timestamp: match header.attributes.timestamp_type() {
                TimestampType::LogAppendTime => header.max_timestamp,
                TimestampType::CreateTime => append_timestamp,
            },
        });
    }

    /// Records a marker's coordinator epoch. Call after [`Self::record`] for the marker's batch.
    pub fn record_coordinator_epoch(&mut self, producer_id: i64, coordinator_epoch: i32) {
        if let Some(entry) = self.producers.get_mut(&producer_id) {
            entry.coordinator_epoch = coordinator_epoch;
        }
    }

    /// Compensates for a forward clock jump of `jumped_ms`, so that producers do not expire early.
    pub fn follow_clock(&mut self, jumped_ms: i64, now_ms: i64) {
        let follow = |time: i64| time.saturating_add(jumped_ms).min(now_ms);
        for entry in self.producers.values_mut() {
            entry.last_timestamp = follow(entry.last_timestamp);
        }
        self.oldest_timestamp = follow(self.oldest_timestamp);
    }

    /// Removes producers that have no open transaction and have been idle for `expiration_ms` (`producer.id.expiration.ms`). At a
    /// producer limit, then [evicts](Self::evict) the longest idle ones until there is room. Returns how many were removed.
    pub fn expire(&mut self, now_ms: i64, expiration_ms: i64) -> usize {
        let mut removed = self.remove_idle(now_ms, expiration_ms, expiration_ms);
        for idle_ms in eviction_idle_times(expiration_ms) {
            if !self.is_full() {
                break;
            }
            removed += self.evict(now_ms, idle_ms);
        }
        removed
    }

    /// Removes the producers that have been idle for `idle_ms`, unless they may still retry a batch or have an open transaction, and
    /// returns how many. Those whose transaction has ended go after [`ENDED_TXN_RETENTION_MS`], since some applications use a new id
    /// per transaction. An evicted producer continues like an expired one, with any sequence.
    pub fn evict(&mut self, now_ms: i64, idle_ms: i64) -> usize {
        let evicted = self.remove_idle(now_ms, idle_ms.max(MIN_EVICTION_IDLE_MS), ENDED_TXN_RETENTION_MS);
        self.usage.budget().record_evictions(evicted);
        evicted
    }

    fn is_full(&self) -> bool {
        self.producers.len() >= self.max_producers || self.usage.budget().is_full()
    }

    /// `ended_ms` applies instead of `idle_ms` to producers whose transaction has ended.
    fn remove_idle(&mut self, now_ms: i64, idle_ms: i64, ended_ms: i64) -> usize {
        let is_recent = |since: i64, kept_ms: i64| (0..kept_ms).contains(&now_ms.saturating_sub(since));
        let may_have_ended =
            ended_ms < idle_ms && self.oldest_ended != i64::MAX && !is_recent(self.oldest_ended, ended_ms);
        if self.oldest_timestamp == i64::MAX || (is_recent(self.oldest_timestamp, idle_ms) && !may_have_ended) {
            return 0;
        }
        let before = self.producers.len();
        let (mut oldest, mut oldest_ended) = (i64::MAX, i64::MAX);
        self.producers.retain(|_, entry| {
            // If the clock moved backwards, count the idle time from now.
            entry.last_timestamp = entry.last_timestamp.min(now_ms);
            if entry.transaction_first_offset.is_some() {
                return true;
            }
            let has_ended = entry.coordinator_epoch >= 0;
            let expired = !is_recent(entry.last_timestamp, if has_ended { ended_ms } else { idle_ms });
            if has_ended && !expired {
                oldest_ended = oldest_ended.min(entry.last_timestamp);
            }
            match expired {
                true => self.markers_below = self.markers_below.max(entry.markers_below),
                false => oldest = oldest.min(entry.last_timestamp),
            }
            !expired
        });
        (self.oldest_timestamp, self.oldest_ended) = (oldest, oldest_ended);
        self.usage.set(self.producers.len());
        before - self.producers.len()
    }

    /// After a truncation to `end`, copies from the previous state `other` the producers that replay missed because
    /// retention deleted their batches.
    pub fn adopt_below(&mut self, other: &ProducerStates, end: i64) {
        self.markers_below = other.markers_below.min(end);
        for (id, known) in other.iter() {
            let markers_below = known.markers_below.min(end);
            if let Some(entry) = self.producers.get_mut(&id) {
                entry.markers_below = markers_below;
                continue;
            }
            self.markers_below = self.markers_below.max(markers_below);
            let kept = known.batches().iter().filter(|batch| batch.last_offset < end);
            let mut entry = ProducerEntry::new(known.epoch);
            kept.for_each(|batch| entry.push(*batch));
            entry.transaction_first_offset = known.transaction_first_offset.filter(|offset| *offset < end);
            if entry.cached > 0 || entry.transaction_first_offset.is_some() {
                entry.coordinator_epoch = known.coordinator_epoch;
                entry.last_timestamp = known.last_timestamp;
                entry.markers_below = markers_below;
                self.oldest_timestamp = self.oldest_timestamp.min(entry.last_timestamp);
                self.producers.insert(id, entry);
            }
        }
        self.usage.set(self.producers.len());
    }

    pub fn len(&self) -> usize {
        self.producers.len()
    }

    pub fn is_empty(&self) -> bool {
        self.producers.is_empty()
    }

    pub fn get(&self, producer_id: i64) -> Option<&ProducerEntry> {
        self.producers.get(&producer_id)
    }

    /// The producers, ordered by id.
    pub fn iter(&self) -> impl Iterator<Item = (i64, &ProducerEntry)> {
        self.producers.iter().map(|(id, entry)| (*id, entry))
    }

    /// The producers with an id above `producer_id`, in order.
    pub fn iter_after(&self, producer_id: i64) -> impl Iterator<Item = (i64, &ProducerEntry)> {
        self.producers
            .range((Bound::Excluded(producer_id), Bound::Unbounded))
            .map(|(id, entry)| (*id, entry))
    }

    /// Removes all producers.
    pub fn clear(&mut self) {
        self.producers.clear();
        self.usage.set(0);
        self.oldest_timestamp = i64::MAX;
    }
}
