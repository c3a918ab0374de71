//! One shard of the keydir: an open-addressing hash table without metadata, so that a lookup usually costs one cache miss.
//!
//! Invariant: no slot between a key's home position and its slot is free (linear probing with backward-shift deletion).

use model::SkipReason;

use super::{KeyHash, Slot};

/// It grows when it has more than 7 rows in 8 slots.
const FULL: (usize, usize) = (7, 8);
/// The ratio of one size to the one before. It keeps a key within [`super::ROW_BYTES`].
const GROWTH: (usize, usize) = (5, 3);
/// The fewest slots.
const FEWEST: usize = 8;
/// With more slots than these it shrinks when three quarters are free.
const SMALL: usize = if cfg!(test) { 8 } else { 1 << 10 };

/// The slots of one shard.
#[derive(Default)]
pub(super) struct Slots {
    slots: Vec<Slot>,
    len: usize,
    /// By [`SkipReason`].
    strays: [u32; SkipReason::ALL.len()],
}

impl Slots {
    /// How many are taken.
    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// How many of these are strays'.
    pub(super) fn strays(&self) -> usize {
        self.strays.iter().sum::<u32>() as usize
    }

    /// The same by reason.
    pub(super) fn skipped(&self) -> impl Iterator<Item = (SkipReason, u64)> {
        SkipReason::ALL.iter().copied().zip(self.strays.map(u64::from))
    }

    /// Those of rows.
    pub(super) fn rows(&self) -> impl Iterator<Item = &Slot> {
        self.slots.iter().filter(|slot| slot.is_taken() && !slot.is_stray())
    }

    /// The same to change their places, never their keys.
    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Slot> {
        self.slots.iter_mut().filter(|slot| slot.is_taken())
    }

    /// The slot of a key that has a row.
    pub(super) fn row(&self, hash: KeyHash) -> Option<&Slot> {
        let slot = &self.slots[self.place(hash).ok()?];
        (!slot.is_stray()).then_some(slot)
    }

    pub(super) fn find_mut(&mut self, hash: KeyHash) -> Option<&mut Slot> {
        self.place(hash).ok().map(|place| &mut self.slots[place])
    }

    /// Looks to where a key is looked for first, so that the processor has it soon. What it answers says nothing.
    pub(super) fn touch(&self, hash: KeyHash) -> u64 {
        let slot = self.slots.get(self.home(hash.low));
        slot.map_or(0, |slot| slot.0[0])
    }

    /// Puts a slot in the place of its key's; whether there was none.
    pub(super) fn put(&mut self, hash: KeyHash, slot: Slot) -> bool {
        let (place, is_new) = match self.place(hash) {
            Ok(place) => (place, false),
            Err(_) if (self.len + 1) * FULL.1 > self.slots.len() * FULL.0 => {
                self.resize(self.len + 1);
                return self.put(hash, slot);
            }
            Err(free) => (free, true),
        };
        let before = std::mem::replace(&mut self.slots[place], slot);
        self.len += usize::from(is_new);
        if let Some(reason) = slot.skip_reason() {
            self.strays[reason as usize] += 1;
        }
        if let Some(reason) = before.skip_reason() {
            self.strays[reason as usize] -= 1;
        }
        is_new
    }

    /// Whether there was one.
    pub(super) fn remove(&mut self, hash: KeyHash) -> bool {
        let Ok(mut free) = self.place(hash) else { return false };
        if let Some(reason) = self.slots[free].skip_reason() {
            self.strays[reason as usize] -= 1;
        }
        let len = self.slots.len();
        let mut next = free;
        loop {
            next = self.after(next);
            let slot = self.slots[next];
            if !slot.is_taken() {
                break;
            }
            // It may move up to where its hash points, and not before.
            let distance = |from: usize| if from <= next { next - from } else { next + len - from };
            if distance(self.home(slot.0[0])) >= distance(free) {
                self.slots[free] = slot;
                free = next;
            }
        }
        self.slots[free] = Slot::FREE;
        self.len -= 1;
        if self.slots.len() > SMALL && self.len * 4 < self.slots.len() {
            self.resize(self.len * 3 / 2);
        }
        true
    }

    /// Has as many slots as so many rows need, or those that it has.
    pub(super) fn resize(&mut self, rows: usize) {
        let rows = rows.max(self.len);
        let mut slots = FEWEST;
        while rows * FULL.1 > slots * FULL.0 {
            slots = slots * GROWTH.0 / GROWTH.1;
        }
        if slots == self.slots.len() {
            return;
        }
        let old = std::mem::replace(&mut self.slots, vec![Slot::FREE; slots]);
        for slot in old.into_iter().filter(Slot::is_taken) {
            let mut place = self.home(slot.0[0]);
            while self.slots[place].is_taken() {
                place = self.after(place);
            }
            self.slots[place] = slot;
        }
    }

    /// The first place to probe: the hash's low half, scaled to the number of slots.
    #[inline]
    fn home(&self, hash: u64) -> usize {
        ((u64::from(hash as u32) * self.slots.len() as u64) >> 32) as usize
    }

    #[inline]
    fn after(&self, place: usize) -> usize {
        if place + 1 == self.slots.len() { 0 } else { place + 1 }
    }

    /// The place of a key's slot, or the free one where it would be.
    #[inline]
    fn place(&self, hash: KeyHash) -> Result<usize, usize> {
        if self.slots.is_empty() {
            return Err(0);
        }
        let mut place = self.home(hash.low);
        loop {
            let slot = &self.slots[place];
            if !slot.is_taken() {
                return Err(place);
            }
            if slot.is_of(hash) {
                return Ok(place);
            }
            place = self.after(place);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use proptest::prelude::*;

    use super::super::Location;
    use super::*;

    /// Keys whose hashes point to few places, some to the last one.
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
        for rows in FEWEST..20_000 {
            slots.resize(rows);
            assert!(
                size_of_val(&slots.slots[..]) <= rows * super::super::ROW_BYTES,
                "{rows}"
            );
        }
    }

    proptest! {
        #[test]
        fn it_is_a_map(changes in proptest::collection::vec((0u8..60, 0..9), 0..400)) {
            let (mut slots, mut model) = (Slots::default(), HashMap::new());
            for ((key, how), offset) in changes.into_iter().zip(0..) {
                let hash = hash(key);
                match how {
                    0..4 => prop_assert_eq!(slots.remove(hash), model.remove(&key).is_some()),
                    4 => slots.resize(offset as usize % 100),
                    5 => {
                        let slot = Slot::stray(hash, offset, SkipReason::ALL[offset as usize % SkipReason::ALL.len()]);
                        prop_assert_eq!(slots.put(hash, slot), model.insert(key, None).is_none());
                    }
                    _ => {
                        let slot = Slot::new(hash, Location { offset, bytes: None });
                        prop_assert_eq!(slots.put(hash, slot), model.insert(key, Some(offset)).is_none());
                    }
                }
                let rows = model.values().flatten().count();
                prop_assert_eq!((slots.len(), slots.strays()), (model.len(), model.len() - rows));
                prop_assert_eq!(slots.rows().count(), rows);
            }
            for key in 0..60 {
                prop_assert_eq!(slots.row(hash(key)).map(Slot::offset), model.get(&key).copied().flatten());
            }
        }
    }
}
