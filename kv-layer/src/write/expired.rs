//! Deleting expired rows.
//!
//! The clocks of replicas differ, so in a replicated table the tombstone is the expiry. The leader writes it by the cluster time before
//! any client is told that the row is gone. From then on the row is gone on all replicas, whichever leads later.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use crate::store::{Blocked, MAX_BATCH_BYTES, OnlyIf, Outcome, QueuedWrites, Write};
use crate::table::Table;

/// So many rows that have ended are deleted at once.
const ENDED_AT_ONCE: usize = 1_000;
/// So many are looked at for that.
const MAX_ENDED: usize = 10_000;

impl Table {
    /// The time from which a new TTL counts. [`Table::now_ms`] is only for deciding what has expired.
    pub(crate) fn write_time_ms(&self) -> i64 {
        self.ends.write_time_ms(&**self.node.clock())
    }

    /// Deletes some rows that have ended, and answers their keys in the order of the log. It waits for nothing: what cannot be done
    /// now is for the next time.
    pub fn end_rows(&self) -> Vec<Bytes> {
        if !self.ends.are_there() || !self.is_ready_leader() {
            return Vec::new();
        }
        let (mut writes, mut bytes) = (Vec::new(), 0);
        for (hash, offset) in self.ends.ended(self.now_ms(), MAX_ENDED) {
            if self.holds.of_any(std::iter::once(hash)).is_some() {
                continue;
            }
            // One that cannot be read keeps no other from going.
            let Some(row) = self.stored(hash).ok().flatten().filter(|row| row.offset == offset) else {
                continue;
            };
            writes.push(deletion(row.key, offset));
            bytes += writes.last().map_or(0, Write::size);
            if writes.len() == ENDED_AT_ONCE || bytes > MAX_BATCH_BYTES / 2 {
                break;
            }
        }
        let keys: Vec<_> = writes.iter().map(|write| write.key.clone()).collect();
        if keys.is_empty() {
            return keys;
        }
        let decided = self.submit(writes, None).unwrap_or_default();
        let ended = keys.into_iter().zip(decided);
        let ended = ended.filter(|(_, decided)| matches!(decided.outcome, Outcome::Written(_)));
        ended.map(|(key, _)| key).collect()
    }

    /// The same of one row.
    pub(crate) fn end_row(&self, key: &[u8]) {
        if let Some(place) = self.keydir.find(self.keydir.hash(key)) {
            _ = self.submit(vec![deletion(Bytes::copy_from_slice(key), place.offset)], None);
        }
    }

    /// The deletions that have to be in the log before anybody is told of these rows. Only under the gate.
    pub(crate) fn deletions_before<'k>(&self, keys: impl Iterator<Item = &'k Bytes>, ends_now: i64) -> Vec<Write> {
        if self.ends_by_clock() {
            return Vec::new();
        }
        let ended = keys.filter_map(|key| {
            let (offset, ends_ms) = self.newest_record(self.keydir.hash(key))?;
            (ends_ms? <= ends_now).then(|| (offset, deletion(key.clone(), offset)))
        });
        ended.collect::<BTreeMap<_, _>>().into_values().collect()
    }

    /// Deletes rows that have ended, before something that needs that is appended. Only under the gate.
    pub(crate) fn delete_ended(&self, rows: Vec<Write>) -> Result<(), Blocked> {
        let queued = Arc::new(QueuedWrites::new(self, rows, None));
        self.decide_all(std::slice::from_ref(&queued));
        queued.take_decided().map_or(Ok(()), |decided| decided.map(drop))
    }
}

fn deletion(key: Bytes, offset: i64) -> Write {
    Write::new(key, None, OnlyIf::Ended(offset))
}
