//! Rows that have ended are deleted.
//!
//! Among several replicas, whose clocks differ, that deletion is the end: the leader writes it by its own clock, before anybody is told that
//! the row is gone. So it is gone for all from then on, whoever leads later.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use super::gate::Queued;
use super::{MAX_BATCH_BYTES, OnlyIf, Outcome, Put, Write};
use crate::Table;

/// So many rows that have ended are deleted at once.
const ENDED_AT_ONCE: usize = 1_000;
/// So many are looked at for that.
const MAX_ENDED: usize = 10_000;

impl Table {
    /// Deletes some rows that have ended, and answers their keys in the order of the log. It waits for nothing: what cannot be done
    /// now is for the next time.
    pub fn end_rows(&self) -> Vec<Bytes> {
        if !self.ends.are_there() || !self.holds_office() {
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

    /// Whether the committed row of a key, or any, is to be deleted if this node's clock is right.
    pub(crate) fn is_overdue(&self, key: Option<&[u8]>) -> model::Result<bool> {
        let Some(hash) = key.map(|key| self.keydir.hash(key)) else {
            self.apply_to(self.reader.high_watermark().offset)?;
            return Ok(self.ends.are_there() && !self.ends.ended(self.now_ms(), 1).is_empty());
        };
        self.settle(&[hash])?;
        let ends_ms = self
            .keydir
            .find(hash)
            .and_then(|place| self.ends.of(hash, place.offset));
        Ok(ends_ms.is_some_and(|ends_ms| ends_ms <= self.now_ms()))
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
    pub(crate) fn delete_ended(&self, rows: Vec<Write>) -> Result<(), Put> {
        let queued = Arc::new(Queued::new(self, rows, None));
        self.decide_all(std::slice::from_ref(&queued));
        queued.take_decided().map_or(Ok(()), |decided| decided.map(drop))
    }
}

fn deletion(key: Bytes, offset: i64) -> Write {
    Write::new(key, None, OnlyIf::Ended(offset))
}
