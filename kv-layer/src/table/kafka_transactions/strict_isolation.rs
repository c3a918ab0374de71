//! `kv.isolation=strict`: a Kafka transaction holds the rows that it has written until its marker.
//!
//! What is held is read from the log behind the last stable offset, so it is the same on each replica and after a start.
//!
//! Invariant: who reads a key waits until all is stable that was committed of it when he came. So who has seen a row of a
//! transaction in one partition sees its rows in all others.

use std::collections::HashMap;

use consensus::AppendError;
use model::Result;
use storage::record_batch::BatchHeader;

use crate::store::{KeyHash, each_key, for_each_batch, read_log};
use crate::table::Table;

/// So many keys are told apart. Beyond, all are held.
const MAX_KEYS: usize = if cfg!(test) { 8 } else { 1 << 18 };

/// The keys of records that are not stable.
#[derive(Default)]
pub(super) struct Unstable {
    /// Each with its last record's offset, and the producer in whose transaction that is.
    keys: HashMap<KeyHash, (i64, Option<i64>)>,
    /// The last record whose key had no room.
    left_out: Option<i64>,
    /// All below was looked at.
    end: i64,
    /// The epoch of the batch that ends there: another leader may have put others in its place.
    epoch: Option<i32>,
    /// The last stable offset when stable ones last left.
    swept_at: i64,
}

impl Unstable {
    /// The last record that may be of this key.
    fn last_of(&self, key: KeyHash) -> Option<i64> {
        self.keys.get(&key).map(|(offset, _)| *offset).max(self.left_out)
    }

    fn note(&mut self, key: KeyHash, offset: i64, header: &BatchHeader, stable: i64) {
        if self.keys.len() >= MAX_KEYS && std::mem::replace(&mut self.swept_at, stable) != stable {
            self.keys.retain(|_, (offset, _)| *offset >= stable);
        }
        if self.keys.len() >= MAX_KEYS && !self.keys.contains_key(&key) {
            self.left_out = Some(offset);
            return;
        }
        let producer = header.is_of_transaction().then_some(header.producer_id);
        self.keys.insert(key, (offset, producer));
    }
}

impl Table {
    /// Whether transactions hold rows here, and some committed records are not stable.
    pub(crate) fn has_strict_holds(&self) -> bool {
        self.reader.has_unstable() && self.partition.settings().is_strict
    }

    /// Waits until all is stable that is committed by now of a key, or of any.
    pub(crate) async fn stable_by_now(&self, key: Option<&[u8]>) -> Result<()> {
        let mut end = self.reader.committed();
        if let Some(key) = key {
            let mut unstable = self.transactions.unstable.lock();
            while self.look_at_unstable(&mut unstable)? {}
            end = end.min(unstable.last_of(self.keydir.hash(key)).map_or(0, |last| last + 1));
        }
        self.wait_until(|| self.stable().offset >= end).await
    }

    /// Whether who reads this key may have to wait. It looks at one piece of the log at most.
    pub(crate) fn may_be_unstable(&self, key: &[u8]) -> bool {
        let mut unstable = self.transactions.unstable.lock();
        self.look_at_unstable(&mut unstable) != Ok(false)
            || unstable.last_of(self.keydir.hash(key)) >= Some(self.stable().offset)
    }

    /// Whether no other producer's open transaction has written one of these keys. Only under the gate.
    pub(crate) fn check_not_held(
        &self,
        header: &BatchHeader,
        keys: impl Iterator<Item = KeyHash>,
    ) -> Result<(), AppendError> {
        if !self.reader.is_in_transaction() || !self.partition.settings().is_strict {
            return Ok(());
        }
        let mut unstable = self.transactions.unstable.lock();
        let unknown = |error: model::Error| AppendError::NotChecked(error.to_string());
        while self.look_at_unstable(&mut unstable).map_err(unknown)? {}
        let written: Vec<_> = keys.filter_map(|key| unstable.keys.get(&key).copied()).collect();
        let left_out = unstable.left_out.filter(|offset| *offset >= self.stable().offset);
        drop(unstable);
        let is_held = self.partition.with_producers(|producers| {
            let holds = |id: i64, offset: i64| {
                id != header.producer_id && producers.open_since(id).is_some_and(|first| first <= offset)
            };
            written
                .iter()
                .any(|(offset, id)| id.is_some_and(|id| holds(id, *offset)))
                || left_out.is_some_and(|offset| producers.iter().any(|(id, _)| holds(id, offset)))
        });
        match is_held {
            Some(true) => Err(AppendError::Held),
            _ => Ok(()),
        }
    }

    /// Looks at the next piece of the log behind the last stable offset; whether there is more.
    fn look_at_unstable(&self, unstable: &mut Unstable) -> Result<bool> {
        let (stable, limit) = (self.stable().offset, self.reader.end());
        if unstable.end <= stable
            || unstable.end > limit.offset
            || self.reader.epoch_of(unstable.end - 1) != unstable.epoch
        {
            *unstable = Unstable {
                end: stable,
                ..Unstable::default()
            };
        }
        let Some(bytes) = read_log(&self.reader, unstable.end, limit)? else {
            return Ok(false);
        };
        for_each_batch(&bytes, |_, header, batch| {
            each_key(header, batch, None, self.max_decompressed, |key, place, _| {
                unstable.note(self.keydir.hash(key), place.offset, header, stable);
            })?;
            (unstable.end, unstable.epoch) = (header.next_offset(), Some(header.leader_epoch));
            Ok(())
        })?;
        Ok(unstable.end < limit.offset)
    }
}
