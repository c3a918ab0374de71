//! `kv.isolation=strict`: a Kafka transaction locks the rows that it has written until its marker.
//!
//! The locks are derived from the log after the last stable offset, so they survive restarts and failovers.
//!
//! Invariant: a read waits until all records of its key that were committed at its start are stable. A client that has
//! seen a transaction's row in one partition therefore sees its rows in all others.

use std::collections::HashMap;

use consensus::AppendError;
use model::Result;
use storage::record_batch::BatchHeader;

use crate::store::{KeyHash, for_each_batch, for_each_key, read_log};
use crate::table::Table;

/// The maximum number of keys that are tracked individually. Beyond that, all keys count as locked.
const MAX_TRACKED_KEYS: usize = if cfg!(test) { 8 } else { 1 << 18 };

/// The keys of records that are not stable.
#[derive(Default)]
pub(super) struct UnstableKeys {
    /// The offset of each key's last record, and the producer id if that record is transactional.
    keys: HashMap<KeyHash, (i64, Option<i64>)>,
    /// The offset of the last record whose key was left out because `keys` had reached [`MAX_TRACKED_KEYS`].
    overflow: Option<i64>,
    /// The log has been read up to this offset.
    end: i64,
    /// The epoch of the last batch that was read, to detect that another leader has overwritten it.
    epoch: Option<i32>,
    /// The last stable offset at the last cleanup of `keys`.
    swept_at: i64,
}

impl UnstableKeys {
    /// The offset of the last record that may have this key.
    fn last_offset_of(&self, key: KeyHash) -> Option<i64> {
        self.keys.get(&key).map(|(offset, _)| *offset).max(self.overflow)
    }

    fn insert(&mut self, key: KeyHash, offset: i64, header: &BatchHeader, stable: i64) {
        if self.keys.len() >= MAX_TRACKED_KEYS && std::mem::replace(&mut self.swept_at, stable) != stable {
            self.keys.retain(|_, (offset, _)| *offset >= stable);
        }
        if self.keys.len() >= MAX_TRACKED_KEYS && !self.keys.contains_key(&key) {
            self.overflow = Some(offset);
            return;
        }
        let producer = header.is_of_transaction().then_some(header.producer_id);
        self.keys.insert(key, (offset, producer));
    }
}

impl Table {
    /// Whether isolation is strict and some committed records are not stable yet.
    pub(crate) fn has_strict_locks(&self) -> bool {
        self.reader.has_unstable() && self.partition.settings().is_strict
    }

    /// Waits until the currently committed records of a key, or of all keys, are stable.
    pub(crate) async fn await_stable(&self, key: Option<&[u8]>) -> Result<()> {
        let mut end = self.reader.committed();
        if let Some(key) = key {
            let mut unstable = self.transactions.unstable.lock();
            while self.load_unstable_keys(&mut unstable)? {}
            end = end.min(
                unstable
                    .last_offset_of(self.keydir.hash(key))
                    .map_or(0, |last| last + 1),
            );
        }
        self.wait_until(|| self.last_stable_position().offset >= end).await
    }

    /// Whether a read of this key may have to wait. Reads at most one chunk of the log.
    pub(crate) fn may_be_unstable(&self, key: &[u8]) -> bool {
        let mut unstable = self.transactions.unstable.lock();
        self.load_unstable_keys(&mut unstable) != Ok(false)
            || unstable.last_offset_of(self.keydir.hash(key)) >= Some(self.last_stable_position().offset)
    }

    /// Fails if another producer's open transaction has written one of these keys. The caller must hold the gate.
    pub(crate) fn check_strict_locks(
        &self,
        header: &BatchHeader,
        keys: impl Iterator<Item = KeyHash>,
    ) -> Result<(), AppendError> {
        if !self.reader.is_in_transaction() || !self.partition.settings().is_strict {
            return Ok(());
        }
        let mut unstable = self.transactions.unstable.lock();
        let unknown = |error: model::Error| AppendError::NotChecked(error.to_string());
        while self.load_unstable_keys(&mut unstable).map_err(unknown)? {}
        let written: Vec<_> = keys.filter_map(|key| unstable.keys.get(&key).copied()).collect();
        let overflow = unstable
            .overflow
            .filter(|offset| *offset >= self.last_stable_position().offset);
        drop(unstable);
        let is_locked = self.partition.with_producers(|producers| {
            let holds = |id: i64, offset: i64| {
                id != header.producer_id && producers.open_since(id).is_some_and(|first| first <= offset)
            };
            written
                .iter()
                .any(|(offset, id)| id.is_some_and(|id| holds(id, *offset)))
                || overflow.is_some_and(|offset| producers.iter().any(|(id, _)| holds(id, offset)))
        });
        match is_locked {
            Some(true) => Err(AppendError::Held),
            _ => Ok(()),
        }
    }

    /// Reads the next chunk of the log after the last stable offset. Returns whether there is more.
    fn load_unstable_keys(&self, unstable: &mut UnstableKeys) -> Result<bool> {
        let (stable, limit) = (self.last_stable_position().offset, self.reader.end());
        if unstable.end <= stable
            || unstable.end > limit.offset
            || self.reader.epoch_of(unstable.end - 1) != unstable.epoch
        {
            *unstable = UnstableKeys {
                end: stable,
                ..UnstableKeys::default()
            };
        }
        let Some(bytes) = read_log(&self.reader, unstable.end, limit)? else {
            return Ok(false);
        };
        for_each_batch(&bytes, |_, header, batch| {
            for_each_key(header, batch, None, self.max_decompressed, |key, location, _| {
                unstable.insert(self.keydir.hash(key), location.offset, header, stable);
            })?;
            (unstable.end, unstable.epoch) = (header.next_offset(), Some(header.leader_epoch));
            Ok(())
        })?;
        Ok(unstable.end < limit.offset)
    }
}
