//! One shard of the keydir: an open-addressing hash table without metadata, so that a lookup usually costs one cache miss.
//!
//! Invariant: no slot between a key's home position and its slot is free (linear probing with backward-shift deletion).

use model::SkipReason;

use super::{KeyHash, Slot};

/// The load factor above which a shard grows, as a fraction.
const MAX_LOAD_FACTOR: (usize, usize) = (7, 8);
/// The factor by which a full shard grows, as a fraction. It keeps the memory per key within
/// [`super::MEMORY_BYTES_PER_ROW`].
const GROWTH_FACTOR: (usize, usize) = (5, 3);
const MIN_SLOTS: usize = 8;
/// A shard with more slots than this shrinks when three quarters are free.
const SHRINK_THRESHOLD: usize = if cfg!(test) { 8 } else { 1 << 10 };

/// The slots of one shard.
#[derive(Default)]
pub(super) struct Slots {
    slots: Vec<Slot>,
    len: usize,
    /// The number of skipped keys by [`SkipReason`].
    skipped: [u32; SkipReason::ALL.len()],
}

impl Slots {
    /// The number of occupied slots.
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn skipped_count(&self) -> usize {
        self.skipped.iter().sum::<u32>() as usize
    }

    /// The number of skipped keys by reason.
    pub(super) fn skipped_counts_by_reason(&self) -> impl Iterator<Item = (SkipReason, u64)> {
        SkipReason::ALL.iter().copied().zip(self.skipped.map(u64::from))
    }

    /// The slots that hold rows.
    pub(super) fn rows(&self) -> impl Iterator<Item = &Slot> {
        self.slots
            .iter()
            .filter(|slot| slot.is_occupied() && !slot.is_skipped())
    }

    /// All occupied slots. The caller may change their locations, but not their hashes.
    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Slot> {
        self.slots.iter_mut().filter(|slot| slot.is_occupied())
    }

    /// The slot of a key that has a row.
    pub(super) fn find_row_slot(&self, hash: KeyHash) -> Option<&Slot> {
        let slot = &self.slots[self.probe(hash).ok()?];
        (!slot.is_skipped()).then_some(slot)
    }

    pub(super) fn find_mut(&mut self, hash: KeyHash) -> Option<&mut Slot> {
        self.probe(hash).ok().map(|index| &mut self.slots[index])
    }

    /// Loads the key's home slot into the CPU cache. The return value is meaningless.
    pub(super) fn prefetch_slot(&self, hash: KeyHash) -> u64 {
        let slot = self.slots.get(self.home_slot_index(hash.low));
        slot.map_or(0, |slot| slot.0[0])
    }

    /// Like [`Slots::prefetch_slot`], and loads the next cache lines too, which the search for a free slot usually reads.
    pub(super) fn prefetch_for_put(&self, hash: KeyHash) -> u64 {
        let home = self.home_slot_index(hash.low);
        let load = |distance: usize| self.slots.get(home + distance).map_or(0, |slot| slot.0[0]);
        load(0) ^ load(2) ^ load(4)
    }

    /// Inserts or replaces a key's slot. Returns whether the key is new.
    pub(super) fn put(&mut self, hash: KeyHash, slot: Slot) -> bool {
        let (index, is_new) = match self.probe(hash) {
            Ok(index) => (index, false),
            Err(_) if (self.len + 1) * MAX_LOAD_FACTOR.1 > self.slots.len() * MAX_LOAD_FACTOR.0 => {
                self.resize(self.len + 1);
                return self.put(hash, slot);
            }
            Err(free) => (free, true),
        };
        let before = std::mem::replace(&mut self.slots[index], slot);
        self.len += usize::from(is_new);
        if let Some(reason) = slot.skip_reason() {
            self.skipped[reason as usize] += 1;
        }
        if let Some(reason) = before.skip_reason() {
            self.skipped[reason as usize] -= 1;
        }
        is_new
    }

    /// Returns whether the key had a slot.
    pub(super) fn remove(&mut self, hash: KeyHash) -> bool {
        let Ok(mut free) = self.probe(hash) else { return false };
        if let Some(reason) = self.slots[free].skip_reason() {
            self.skipped[reason as usize] -= 1;
        }
        let len = self.slots.len();
        let mut next = free;
        loop {
            next = self.next_index(next);
            let slot = self.slots[next];
            if !slot.is_occupied() {
                break;
            }
            // A slot may shift back as far as its home position, but no further.
            let distance = |from: usize| if from <= next { next - from } else { next + len - from };
            if distance(self.home_slot_index(slot.0[0])) >= distance(free) {
                self.slots[free] = slot;
                free = next;
            }
        }
        self.slots[free] = Slot::FREE;
        self.len -= 1;
        if self.slots.len() > SHRINK_THRESHOLD && self.len * 4 < self.slots.len() {
            self.resize(self.len * 3 / 2);
        }
        true
    }

    /// Resizes the shard for `rows` keys, or for its current keys if they are more.
    pub(super) fn resize(&mut self, rows: usize) {
        let rows = rows.max(self.len);
        let mut slots = MIN_SLOTS;
        while rows * MAX_LOAD_FACTOR.1 > slots * MAX_LOAD_FACTOR.0 {
            slots = slots * GROWTH_FACTOR.0 / GROWTH_FACTOR.1;
        }
        if slots == self.slots.len() {
            return;
        }
        let old = std::mem::replace(&mut self.slots, vec![Slot::FREE; slots]);
        for slot in old.into_iter().filter(Slot::is_occupied) {
            let mut index = self.home_slot_index(slot.0[0]);
            while self.slots[index].is_occupied() {
                index = self.next_index(index);
            }
            self.slots[index] = slot;
        }
    }

    /// The first index to probe: the hash's low half, scaled to the number of slots.
    #[inline]
    fn home_slot_index(&self, hash: u64) -> usize {
        ((u64::from(hash as u32) * self.slots.len() as u64) >> 32) as usize
    }

    #[inline]
    fn next_index(&self, index: usize) -> usize {
        if index + 1 == self.slots.len() { 0 } else { index + 1 }
    }

    /// Returns the index of the key's slot or, as the error, of the free slot where it belongs.
    #[inline]
    fn probe(&self, hash: KeyHash) -> Result<usize, usize> {
        if self.slots.is_empty() {
            return Err(0);
        }
        let mut index = self.home_slot_index(hash.low);
        loop {
            let slot = &self.slots[index];
            if !slot.is_occupied() {
                return Err(index);
            }
            if slot.has_hash(hash) {
                return Ok(index);
            }
            index = self.next_index(index);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use proptest::prelude::*;

    use super::super::Location;
    use super::*;

    /// Hashes that collide on a few home positions, including the last slot.
    fn hash(key: u8) -> KeyHash {
        KeyHash {
            low: u64::from(key % 5).wrapping_sub(2) << 27,
            high: u16::from(key),
            shard: 0,
        }
    }

    #[test]
    fn a_growing_shard_stays_within_its_accounted_memory() {
        let mut slots = Slots::default();
        for rows in MIN_SLOTS..20_000 {
            slots.resize(rows);
            assert!(
                size_of_val(&slots.slots[..]) <= rows * super::super::MEMORY_BYTES_PER_ROW,
                "{rows}"
            );
        }
    }

    proptest! {
        #[test]
        fn behaves_like_hash_map(changes in proptest::collection::vec((0u8..60, 0..9), 0..400)) {
            let (mut slots, mut model) = (Slots::default(), HashMap::new());
            for ((key, how), offset) in changes.into_iter().zip(0..) {
                let hash = hash(key);
                match how {
                    0..4 => prop_assert_eq!(slots.remove(hash), model.remove(&key).is_some()),
                    4 => slots.resize(offset as usize % 100),
                    5 => {
                        let slot = Slot::for_skipped_record(hash, offset, SkipReason::ALL[offset as usize % SkipReason::ALL.len()]);
                        prop_assert_eq!(slots.put(hash, slot), model.insert(key, None).is_none());
                    }
                    _ => {
                        let slot = Slot::new(hash, Location { offset, bytes: None });
                        prop_assert_eq!(slots.put(hash, slot), model.insert(key, Some(offset)).is_none());
                    }
                }
                let rows = model.values().flatten().count();
                prop_assert_eq!((slots.len(), slots.skipped_count()), (model.len(), model.len() - rows));
                prop_assert_eq!(slots.rows().count(), rows);
            }
            for key in 0..60 {
                prop_assert_eq!(slots.find_row_slot(hash(key)).map(Slot::offset), model.get(&key).copied().flatten());
            }
        }
    }
}
