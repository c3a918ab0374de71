//! The latest offset of each key, by the key's hash.
//!
//! Invariant: memory never exceeds the configured limit. The table grows on demand, because sizing it for the upper
//! bound on the key count would cause needless CPU cache misses. Only a 128-bit keyed hash of each key is stored, so
//! collisions cannot be crafted; with a billion keys, one occurs by chance about once in 10²⁰ rounds.

use siphasher::sip128::SipHasher13;

/// Bytes that one key takes: 16 of hash, 8 of offset.
pub const BYTES_PER_KEY: usize = 24;
/// Load factor, as a fraction, that is not exceeded while memory allows. Keeps probe sequences short.
const TARGET_LOAD: (usize, usize) = (2, 3);
/// A large table is sharded so that resizing duplicates only one shard at a time.
const SHARDS: usize = 256;
/// Smaller tables are not sharded, because one shard could by chance fill up long before the others.
const MIN_SLOTS_TO_SHARD: usize = 1 << 16;
/// Initial size of each shard of a large table.
const INITIAL_SLOTS: usize = 64;

/// The hash of a key, not zero.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyHash([u64; 2]);

/// Two hash words and the offset. An all-zero hash marks a free slot.
type Slot = [u64; 3];

/// A sharded open-addressing hash table. The hash's first word selects the shard, the second the slot.
#[derive(Debug)]
pub struct OffsetMap {
    shards: Vec<Shard>,
    max_shard_slots: usize,
    used: usize,
    max_used: usize,
    hasher: SipHasher13,
}

#[derive(Debug)]
struct Shard {
    slots: Vec<Slot>,
    used: usize,
}

impl OffsetMap {
    /// Creates a map for up to `keys` keys within `max_bytes`. If they do not fit, it fills up to `load_factor`.
    /// `secret` is the hash key.
    pub fn new(keys: u64, max_bytes: usize, load_factor: f64, secret: (u64, u64)) -> Self {
        let max_slots = (max_bytes / BYTES_PER_KEY).max(2);
        let (num, den) = TARGET_LOAD;
        let target = usize::try_from(keys).unwrap_or(usize::MAX).saturating_mul(den) / num;
        let slots = target.saturating_add(2).min(max_slots);
        let max_used = (slots as f64 * load_factor.clamp(0.0, 1.0)) as usize;
        let (shards, first_slots, max_shard_slots) = match slots >= MIN_SLOTS_TO_SHARD {
            // Reserve memory for the copy of a shard that is being resized.
            true => (SHARDS, INITIAL_SLOTS, slots / (SHARDS + 1)),
            false => (1, slots, slots),
        };
        OffsetMap {
            shards: (0..shards).map(|_| Shard::new(first_slots)).collect(),
            max_shard_slots,
            used: 0,
            max_used: max_used.clamp(1, slots - 1),
            hasher: SipHasher13::new_with_keys(secret.0, secret.1),
        }
    }

    #[inline]
    pub fn hash(&self, key: &[u8]) -> KeyHash {
        let hash = self.hasher.hash(key);
        match [hash.h1, hash.h2] {
            [0, 0] => KeyHash([0, 1]),
            hash => KeyHash(hash),
        }
    }

    /// Prefetches the slots of `keys`, so that their CPU cache misses overlap. The return value only keeps the loads
    /// from being optimized away.
    #[inline]
    pub fn prefetch_slots(&self, keys: impl Iterator<Item = KeyHash>) -> u64 {
        keys.map(|key| {
            let slots = &self.shards[self.shard_of(key)].slots;
            slots[home_slot(slots, key)][2]
        })
        .fold(0, |sum, offset| sum ^ offset)
    }

    /// Sets the latest offset of `key`. Returns `false` if the key is new and the map is full.
    #[inline]
    pub fn insert(&mut self, key: KeyHash, offset: i64) -> bool {
        let index = self.shard_of(key);
        let shard = &mut self.shards[index];
        let position = shard.find_slot(key);
        let slot = &mut shard.slots[position];
        if !is_free(slot) {
            slot[2] = offset as u64;
            return true;
        }
        // One slot stays free so that probing terminates.
        if self.used == self.max_used || shard.used + 1 == self.max_shard_slots {
            return false;
        }
        self.used += 1;
        shard.add(key, offset, self.max_shard_slots);
        true
    }

    /// Returns the latest offset of `key`, if it is in the map.
    #[inline]
    pub fn get(&self, key: KeyHash) -> Option<i64> {
        let shard = &self.shards[self.shard_of(key)];
        let slot = &shard.slots[shard.find_slot(key)];
        (!is_free(slot)).then_some(slot[2] as i64)
    }

    pub fn len(&self) -> usize {
        self.used
    }

    pub fn is_empty(&self) -> bool {
        self.used == 0
    }

    /// The fraction of the capacity in use, 0 to 1.
    pub fn utilization(&self) -> f64 {
        self.used as f64 / self.max_used as f64
    }

    /// Memory usage in bytes.
    pub fn size(&self) -> usize {
        self.shards.iter().map(|shard| size_of_val(&shard.slots[..])).sum()
    }

    #[inline]
    fn shard_of(&self, key: KeyHash) -> usize {
        reduce_to_range(key.0[0], self.shards.len())
    }
}

impl Shard {
    fn new(slots: usize) -> Self {
        Shard {
            slots: vec![[0; 3]; slots],
            used: 0,
        }
    }

    /// The slot of a key, or the free one where it would go.
    #[inline]
    fn find_slot(&self, key: KeyHash) -> usize {
        let mut index = home_slot(&self.slots, key);
        loop {
            let slot = &self.slots[index];
            if slot[..2] == key.0 || is_free(slot) {
                return index;
            }
            index += 1;
            if index == self.slots.len() {
                index = 0;
            }
        }
    }

    /// Inserts a new key, growing the shard if needed.
    fn add(&mut self, key: KeyHash, offset: i64, max_slots: usize) {
        let (num, den) = TARGET_LOAD;
        if (self.used + 1) * den > self.slots.len() * num && self.slots.len() < max_slots {
            let larger = vec![[0; 3]; (self.slots.len() * 2).min(max_slots)];
            for slot in std::mem::replace(&mut self.slots, larger) {
                if !is_free(&slot) {
                    self.put(slot);
                }
            }
        }
        let KeyHash([first, second]) = key;
        self.put([first, second, offset as u64]);
        self.used += 1;
    }

    fn put(&mut self, slot: Slot) {
        let index = self.find_slot(KeyHash([slot[0], slot[1]]));
        self.slots[index] = slot;
    }
}

/// The slot at which probing for `key` starts.
#[inline]
fn home_slot(slots: &[Slot], key: KeyHash) -> usize {
    reduce_to_range(key.0[1], slots.len())
}

/// Maps `hash` to `0..n` without a division.
#[inline]
fn reduce_to_range(hash: u64, n: usize) -> usize {
    ((u128::from(hash) * n as u128) >> 64) as usize
}

#[inline]
fn is_free(slot: &Slot) -> bool {
    slot[..2] == [0, 0]
}
