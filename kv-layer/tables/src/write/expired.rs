//! Deleting expired rows.
//!
//! The clocks of replicas differ, so in a replicated table the tombstone is the expiry. The leader writes it by the cluster time before
//! any client is told that the row is gone. From then on the row is gone on all replicas, whichever leads later.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use crate::store::{Blocked, MAX_BATCH_BYTES, OnlyIf, Outcome, QueuedWrites, Write};
use crate::table::Table;

/// The maximum number of expired rows that are deleted in one batch.
const MAX_DELETIONS: usize = 1_000;
/// The maximum number of expired rows that are examined for one batch.
const MAX_CANDIDATES: usize = 10_000;

impl Table {
    /// The time from which a new TTL counts. [`Table::now_ms`] is only for deciding what has expired.
    pub(crate) fn write_time_ms(&self) -> i64 {
        self.expiries.write_time_ms(&**self.node.clock())
    }

    /// Deletes a batch of expired rows, and returns their keys in log order. Blocked rows are left for the next call.
    pub fn end_rows(&self) -> Vec<Bytes> {
        if !self.expiries.can_any_row_expire() || !self.is_ready_leader() {
            return Vec::new();
        }
        let (mut writes, mut bytes) = (Vec::new(), 0);
        for (hash, offset) in self.expiries.expired(self.now_ms(), MAX_CANDIDATES) {
            if self.locks.find_lock(std::iter::once(hash)).is_some() || self.transactions.holds(hash) {
                continue;
            }
            // An unreadable row must not block the deletion of others.
            let Some(row) = self.stored_row(hash).ok().flatten().filter(|row| row.offset == offset) else {
                continue;
            };
            writes.push(expiry_tombstone(row.key, offset));
            bytes += writes.last().map_or(0, Write::size);
            if writes.len() == MAX_DELETIONS || bytes > MAX_BATCH_BYTES / 2 {
                break;
            }
        }
        let keys: Vec<_> = writes.iter().map(|write| write.key.clone()).collect();
        if keys.is_empty() {
            return keys;
        }
        let decided = self.submit(writes).unwrap_or_default();
        let expired = keys.into_iter().zip(decided);
        let expired = expired.filter(|(_, decided)| matches!(decided.outcome, Outcome::Written(_)));
        expired.map(|(key, _)| key).collect()
    }

    /// Deletes one row if it has expired.
    pub(crate) fn expire_row(&self, key: &[u8]) {
        if let Some(location) = self.keydir.find(self.keydir.hash(key)) {
            _ = self.submit(vec![expiry_tombstone(Bytes::copy_from_slice(key), location.offset)]);
        }
    }

    /// The tombstones of the expired rows among `keys`, which must be logged before a response reveals their absence.
    /// The caller must hold the gate.
    pub(crate) fn expiry_tombstones<'k>(&self, keys: impl Iterator<Item = &'k Bytes>, now_ms: i64) -> Vec<Write> {
        if self.expires_by_clock() {
            return Vec::new();
        }
        let expired = keys.filter_map(|key| {
            let (offset, expiry_ms) = self.newest_record(self.keydir.hash(key))?;
            (expiry_ms? <= now_ms).then(|| (offset, expiry_tombstone(key.clone(), offset)))
        });
        expired.collect::<BTreeMap<_, _>>().into_values().collect()
    }

    /// Appends the tombstones of expired rows, ahead of a write that depends on them. The caller must hold the gate.
    pub(crate) fn delete_expired(&self, rows: Vec<Write>) -> Result<(), Blocked> {
        if rows.is_empty() {
            return Ok(());
        }
        let queued = Arc::new(QueuedWrites::new(self, rows, None));
        self.validate_and_append(std::slice::from_ref(&queued));
        queued.take_result().map_or(Ok(()), |decided| decided.map(drop))
    }
}

fn expiry_tombstone(key: Bytes, offset: i64) -> Write {
    Write::new(key, None, OnlyIf::Ended(offset))
}
