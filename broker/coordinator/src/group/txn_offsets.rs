//! Transactional offset commits (KIP-98, KIP-447), which stay pending until the transaction's marker is in the log.
//!
//! Invariants: pending offsets are never visible. Of two offsets for a partition, the later record in the log wins
//! regardless of when their transactions end, so that replaying the compacted log gives the same result. A tombstone
//! also removes pending offsets.

use std::collections::BTreeMap;
use std::sync::Arc;

use kafka_protocol::ResponseError;
use storage::planted::Bug;
use storage::record_batch::Marker;

use super::appends::{Change, Completion, TransactionalAppend, Waiter};
use super::config::MAX_PENDING_APPENDS;
use super::offsets::{CommittedOffset, Offsets};
use super::records;
use super::runtime::{Effect, Now, Response, Token};
use super::shard::Shard;
use crate::machine::checkpoint;

/// In a checkpoint, a pending offset's key is prefixed with this record type, which no log record uses, and the
/// producer id.
const PENDING_KEY_PREFIX: [u8; 2] = (-1_i16).to_be_bytes();

/// The pending offsets of one group, by producer id.
#[derive(Debug, Default)]
pub(crate) struct PendingOffsets(BTreeMap<i64, Offsets>);

impl PendingOffsets {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether an open transaction has an offset for this partition.
    pub(crate) fn contains(&self, topic: &str, partition: i32) -> bool {
        self.0.values().any(|offsets| offsets.get(topic, partition).is_some())
            && !Bug::PendingTakenForStable.is_planted()
    }

    /// The pending offsets of all producers.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Arc<str>, i32, &CommittedOffset)> {
        self.0.values().flat_map(Offsets::iter)
    }

    pub(crate) fn remove(&mut self, topic: &str, partition: i32) {
        self.0.retain(|_, offsets| {
            offsets.remove(topic, partition);
            !offsets.is_empty()
        });
    }

    pub(super) fn write_checkpoint(&self, group_id: &str, checkpoint: &mut checkpoint::Writer) {
        if Bug::PendingNotInCheckpoint.is_planted() {
            return;
        }
        for (producer_id, offsets) in &self.0 {
            for (topic, partition, offset) in offsets.iter() {
                let key = records::offset_key(group_id, topic, partition);
                let key = [&PENDING_KEY_PREFIX[..], &producer_id.to_be_bytes(), &key].concat();
                checkpoint.put(offset.record_offset, &key, &records::offset_value(offset));
            }
        }
    }
}

/// Splits a pending offset's checkpoint key into the producer id and the record key. Returns `None` for other keys.
pub(super) fn split_pending_key(key: &[u8]) -> Option<(i64, &[u8])> {
    let (producer_id, key) = key.strip_prefix(&PENDING_KEY_PREFIX)?.split_first_chunk()?;
    Some((i64::from_be_bytes(*producer_id), key))
}

impl Shard {
    /// Appends a transaction marker to this partition. Responds after the marker is committed.
    pub fn write_marker(&mut self, token: Token, marker: Marker, bumps_epoch: bool, decided_ms: i64, now: Now) {
        self.runtime.now = now;
        if self.runtime.appends.len() >= MAX_PENDING_APPENDS {
            let response = Response::Marker(Err(ResponseError::CoordinatorLoadInProgress));
            return self.runtime.respond(token, response);
        }
        let (role, waiters) = (Some(TransactionalAppend::End(marker)), vec![Waiter::Marker(token)]);
        let id = self
            .runtime
            .track_append(Vec::new(), role, Completion::Nothing, waiters);
        self.runtime.effects.push_back(Effect::AppendMarker {
            id,
            marker,
            bumps_epoch,
            decided_ms,
        });
        // Make fetches with `require_stable` wait for the marker, so that they need not retry.
        for group_id in self.pending_groups.get(&marker.producer_id).into_iter().flatten() {
            if let Some(group) = self.groups.get_mut(group_id) {
                group.offsets_append = Some(id);
            }
        }
    }

    /// Applies a committed log record of an open transaction as a pending offset.
    pub(super) fn apply_pending_offset(&mut self, producer_id: i64, change: Change, record_offset: i64) {
        let Change::Offset(key, Some(mut offset)) = change else {
            return self.apply(change, record_offset);
        };
        offset.record_offset = record_offset;
        let memory = self.runtime.config.offset_memory.clone();
        let group = self.get_or_create_group(&key.group);
        let pending = group.pending.0.entry(producer_id).or_default();
        pending.put(&key.topic, key.partition, offset, &memory);
        self.pending_groups.entry(producer_id).or_default().insert(key.group);
    }

    /// Commits or discards the producer's pending offsets.
    pub(super) fn apply_marker(&mut self, marker: Marker, record_offset: i64) {
        self.applied = self.applied.max(record_offset.saturating_add(1));
        for group_id in self.pending_groups.remove(&marker.producer_id).unwrap_or_default() {
            let Some(group) = self.groups.get_mut(&group_id) else {
                continue;
            };
            let ended = group.pending.0.remove(&marker.producer_id);
            let committed = ended
                .filter(|_| marker.commits || Bug::AbortedOffsetsCount.is_planted())
                .unwrap_or_default();
            for (topic, partition, offset) in committed.iter() {
                let before = group.offsets.get(topic, partition);
                if before.is_none_or(|before| before.record_offset < offset.record_offset) {
                    let memory = &self.runtime.config.offset_memory;
                    let is_new = group.offsets.put(topic, partition, offset.clone(), memory);
                    self.runtime.counters.offsets += usize::from(is_new);
                }
            }
        }
    }
}
