//! The keydir: an in-memory map from each key's hash to the location of its latest record.
//!
//! Invariant: a key is identified by 86 bits of a hash that is seeded with a secret. Clients cannot construct
//! collisions, and random collisions are negligible.
//!
//! A key whose latest record is not a valid row is *skipped*. It keeps a slot so that it can be counted.

pub(super) mod key_list;
mod shard;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering};

use model::SkipReason;
use parking_lot::RwLock;
use twox_hash::XxHash3_128;

use super::{HASH_LEN, LiveOffsets};
use shard::Slots;

/// Resizing a shard blocks only its own keys. A power of two, because hash bits select the shard.
pub(crate) const SHARDS: usize = 64;
/// The length of the hash secret in bytes.
pub const SECRET_LEN: usize = 192;
/// A slot stores a record's length in units of this many bytes.
const LENGTH_UNIT_BYTES: usize = 64;
/// The maximum length that a slot can store. The rest of a longer record needs a second read.
const MAX_LENGTH_UNITS: usize = (1 << 14) - 1;

/// The worst-case memory per row, reached just after a shard has grown.
const MEMORY_BYTES_PER_ROW: usize = 55;

/// The hash that identifies a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct KeyHash {
    low: u64,
    high: u16,
    shard: u8,
}

impl KeyHash {
    pub(crate) fn shard(self) -> usize {
        usize::from(self.shard)
    }

    pub(crate) fn to_bytes(self) -> [u8; HASH_LEN] {
        let mut bytes = [0; HASH_LEN];
        bytes[..8].copy_from_slice(&self.low.to_be_bytes());
        bytes[8..10].copy_from_slice(&self.high.to_be_bytes());
        bytes[10] = self.shard;
        bytes
    }

    pub(crate) fn from_bytes(bytes: &[u8; HASH_LEN]) -> Self {
        let [low @ .., a, b, shard] = *bytes;
        KeyHash {
            low: u64::from_be_bytes(low),
            high: u16::from_be_bytes([a, b]),
            shard,
        }
    }
}

/// What a record means for its key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RecordKind {
    /// A row, with its expiry time in Unix milliseconds, if any.
    Row(Option<i64>),
    /// A row that expires by `kv.ttl.ms`, with its write time.
    RowWithTtl(i64),
    Tombstone,
    /// A record that is not a valid row. Its key has no row.
    Skipped(SkipReason),
}

/// The location of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Location {
    pub(crate) offset: i64,
    /// `None` if the record must be looked up by offset: its batch is compressed, or its file was replaced.
    pub(crate) bytes: Option<FileLocation>,
}

/// The byte range of a record in a segment file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FileLocation {
    /// The file's number in [`SegmentFiles`](super::SegmentFiles).
    pub(crate) file: u16,
    /// The position of the record's first byte.
    pub(crate) position: u32,
    /// An upper bound for the record's length, unless the record is very long.
    pub(crate) len: usize,
    /// The record's checksum, computed when its batch was verified.
    pub(crate) checksum: u32,
}

impl FileLocation {
    /// Whether the record may be longer than `len`.
    pub(crate) fn is_length_saturated(&self) -> bool {
        self.len >= MAX_LENGTH_UNITS * LENGTH_UNIT_BYTES
    }
}

/// A [`Location`] and the key's hash without the shard bits, packed into 28 bytes.
///
/// ```text
/// 64 low bits of the hash
/// 16 high bits of the hash │ 48 offset
/// 16 file │ 32 position │ 14 units of length, 0 if the position is unknown │ 1 skipped │ 1 occupied
/// 32 checksum of the record
/// ```
///
/// A skipped key's slot has no length, and its [`SkipReason`] in place of the position.
#[derive(Debug, Clone, Copy)]
#[repr(C, packed(4))]
struct Slot([u64; 3], u32);

/// The flag of a slot that is in use.
const OCCUPIED_FLAG: u64 = 1;
/// The flag of a slot whose record is not a valid row.
const SKIPPED_FLAG: u64 = 2;

impl Slot {
    const FREE: Slot = Slot([0; 3], 0);

    fn is_occupied(&self) -> bool {
        self.0[2] & OCCUPIED_FLAG != 0
    }

    fn is_skipped(&self) -> bool {
        self.0[2] & SKIPPED_FLAG != 0
    }

    /// The slot of a skipped key. It needs no file position, because the record is never read.
    fn for_skipped_record(hash: KeyHash, offset: i64, reason: SkipReason) -> Self {
        let mut slot = Slot::new(hash, Location { offset, bytes: None });
        slot.0[2] |= SKIPPED_FLAG | (reason as u64) << 16;
        slot
    }

    /// Why its record is skipped; `None` for a row.
    fn skip_reason(&self) -> Option<SkipReason> {
        let code = (self.0[2] >> 16) as u32 as usize;
        self.is_skipped()
            .then(|| SkipReason::ALL.get(code).copied().unwrap_or(SkipReason::Unknown))
    }

    fn new(hash: KeyHash, location: Location) -> Self {
        debug_assert!(
            (0..1 << 48).contains(&location.offset),
            "an offset of 48 bits, not {}",
            location.offset
        );
        let bytes = location.bytes.map_or(0, |bytes| {
            let units = bytes.len.div_ceil(LENGTH_UNIT_BYTES).clamp(1, MAX_LENGTH_UNITS) as u64;
            u64::from(bytes.file) << 48 | u64::from(bytes.position) << 16 | units << 2
        });
        Slot(
            [
                hash.low,
                u64::from(hash.high) << 48 | location.offset as u64,
                bytes | OCCUPIED_FLAG,
            ],
            location.bytes.map_or(0, |bytes| bytes.checksum),
        )
    }

    fn has_hash(&self, hash: KeyHash) -> bool {
        self.0[0] == hash.low && self.0[1] >> 48 == u64::from(hash.high)
    }

    fn offset(&self) -> i64 {
        (self.0[1] & ((1 << 48) - 1)) as i64
    }

    fn location(&self) -> Location {
        let units = (self.0[2] >> 2) as usize & MAX_LENGTH_UNITS;
        Location {
            offset: self.offset(),
            bytes: (units > 0).then(|| FileLocation {
                file: (self.0[2] >> 48) as u16,
                position: (self.0[2] >> 16) as u32,
                len: units * LENGTH_UNIT_BYTES,
                checksum: self.1,
            }),
        }
    }

    fn hash(&self, shard: u8) -> KeyHash {
        KeyHash {
            low: self.0[0],
            high: (self.0[1] >> 48) as u16,
            shard,
        }
    }
}

/// The location of the latest record of each key in a table.
pub(crate) struct Keydir {
    shards: Vec<RwLock<Slots>>,
    rows: AtomicUsize,
    secret: Box<[u8; SECRET_LEN]>,
}

impl Keydir {
    /// An empty keydir. Anyone who knows the secret can construct colliding keys.
    pub(crate) fn new(secret: [u8; SECRET_LEN]) -> Self {
        Keydir {
            shards: (0..SHARDS).map(|_| RwLock::default()).collect(),
            rows: AtomicUsize::new(0),
            secret: Box::new(secret),
        }
    }

    pub(crate) fn secret(&self) -> &[u8; SECRET_LEN] {
        &self.secret
    }

    pub(crate) fn hash(&self, key: &[u8]) -> KeyHash {
        let hash = XxHash3_128::oneshot_with_secret(&self.secret[..], key).expect("the secret is long enough");
        KeyHash {
            low: hash as u64,
            high: (hash >> 64) as u16,
            shard: (hash >> 80) as u8 % SHARDS as u8,
        }
    }

    /// The location of the key's latest record, if that is a row.
    pub(crate) fn find(&self, hash: KeyHash) -> Option<Location> {
        let shard = self.shard(hash).read();
        shard.find_row_slot(hash).map(Slot::location)
    }

    /// Whether the key's row is the record at this offset.
    pub(crate) fn is_latest(&self, hash: KeyHash, offset: i64) -> bool {
        self.find(hash).is_some_and(|location| location.offset == offset)
    }

    /// Like [`Keydir::find`] for several keys. Locks all their shards together, always in the same order.
    pub(crate) fn find_many(&self, hashes: &[KeyHash]) -> Vec<Option<Location>> {
        let wanted = hashes.iter().fold(0u64, |shards, hash| shards | 1 << hash.shard);
        let guards: [_; SHARDS] =
            std::array::from_fn(|shard| (wanted >> shard & 1 == 1).then(|| self.shards[shard].read()));
        let shard = |hash: &KeyHash| guards[hash.shard()].as_ref();
        // These loads are independent, so their cache misses overlap.
        let touched = hashes
            .iter()
            .flat_map(|hash| shard(hash).map(|shard| shard.prefetch_slot(*hash)));
        std::hint::black_box(touched.fold(0, std::ops::BitXor::bitxor));
        let find = |hash: &KeyHash| shard(hash)?.find_row_slot(*hash).map(Slot::location);
        hashes.iter().map(find).collect()
    }

    /// Loads the slots of keys that are about to be written, so that their cache misses overlap.
    pub(crate) fn prefetch(&self, hashes: impl Iterator<Item = KeyHash>) {
        let shards: [_; SHARDS] = std::array::from_fn(|shard| self.shards[shard].read());
        let touched = hashes.map(|hash| shards[hash.shard()].prefetch_for_put(hash));
        std::hint::black_box(touched.fold(0, std::ops::BitXor::bitxor));
    }

    /// Sets the location of the key's latest record.
    pub(crate) fn put(&self, hash: KeyHash, location: Location) {
        self.put_slot(hash, Slot::new(hash, location));
    }

    /// Records that the key's latest record is not a valid row.
    pub(crate) fn put_skipped(&self, hash: KeyHash, offset: i64, reason: SkipReason) {
        self.put_slot(hash, Slot::for_skipped_record(hash, offset, reason));
    }

    fn put_slot(&self, hash: KeyHash, slot: Slot) {
        let mut shard = self.shard(hash).write();
        if shard.put(hash, slot) {
            self.rows.fetch_add(1, Ordering::Relaxed);
        }
    }

    pub(crate) fn remove(&self, hash: KeyHash) {
        let mut shard = self.shard(hash).write();
        if shard.remove(hash) {
            self.rows.fetch_sub(1, Ordering::Relaxed);
        }
    }

    /// An upper bound for the memory usage, in bytes.
    pub(crate) fn size(&self) -> usize {
        Self::memory_for_keys(self.rows.load(Ordering::Relaxed))
    }

    /// The memory needed for this many keys, in bytes.
    pub(crate) fn memory_for_keys(keys: usize) -> usize {
        keys.saturating_mul(MEMORY_BYTES_PER_ROW)
    }

    /// Updates the file position of a record, if it is still the key's latest.
    pub(crate) fn relocate(&self, hash: KeyHash, location: Location) {
        let mut shard = self.shard(hash).write();
        if let Some(slot) = shard.find_mut(hash)
            && slot.offset() == location.offset
            && !slot.is_skipped()
        {
            *slot = Slot::new(hash, location);
        }
    }

    /// Clears all positions in these files, so that the records are looked up by offset. Returns how many were cleared.
    pub(crate) fn clear_positions(&self, files: &[u16]) -> usize {
        let mut count = 0;
        for shard in &self.shards {
            for slot in shard.write().iter_mut() {
                let location = slot.location();
                if location.bytes.is_some_and(|bytes| files.contains(&bytes.file)) {
                    slot.0[2] = OCCUPIED_FLAG;
                    count += 1;
                }
            }
        }
        count
    }

    /// How many keys have a row.
    pub(crate) fn len(&self) -> usize {
        let rows = |shard: &RwLock<Slots>| {
            let shard = shard.read();
            shard.len() - shard.skipped_count()
        };
        self.shards.iter().map(rows).sum()
    }

    /// The number of keys whose latest record is not a valid row.
    pub(crate) fn skipped_count(&self) -> usize {
        self.shards.iter().map(|shard| shard.read().skipped_count()).sum()
    }

    /// The number of skipped keys by reason, without zeros.
    pub(crate) fn skipped_counts_by_reason(&self) -> BTreeMap<SkipReason, u64> {
        let mut counts = BTreeMap::new();
        for shard in &self.shards {
            for (reason, keys) in shard.read().skipped_counts_by_reason().filter(|(_, keys)| *keys > 0) {
                *counts.entry(reason).or_default() += keys;
            }
        }
        counts
    }

    /// The rows of these shards, in the order of the log.
    pub(crate) fn shard_rows(&self, shards: Range<usize>) -> Vec<(KeyHash, Location)> {
        let mut rows = Vec::new();
        for number in shards {
            let shard = self.shards[number].read();
            rows.extend(shard.rows().map(|slot| (slot.hash(number as u8), slot.location())));
        }
        rows.sort_unstable_by_key(|(_, location)| location.offset);
        rows
    }

    /// The offsets of all rows, each as of the moment when its shard is read. `end` is an estimate of the highest
    /// offset.
    pub(crate) fn live_offsets(&self, end: i64) -> LiveOffsets {
        let mut offsets = LiveOffsets::new(self.len(), end);
        for shard in &self.shards {
            shard.read().rows().for_each(|slot| offsets.insert(slot.offset()));
        }
        offsets.sorted()
    }

    /// Returns a page of one shard's keys in hash order, and the next cursor, if any. A cursor is a hash without its
    /// `shift` low bits. The page has `limit` keys, or `1 / max_pages` of the shard if that is more.
    pub(crate) fn page_by_hash(
        &self,
        number: usize,
        shift: u32,
        from: u64,
        limit: usize,
        max_pages: usize,
    ) -> (Vec<KeyHash>, Option<u64>) {
        let shard = self.shards[number].read();
        let limit = limit.max(shard.len() / max_pages);
        let hashes = shard.rows().map(|slot| slot.hash(number as u8));
        let mut rest: Vec<_> = hashes.filter(|hash| hash.low >> shift >= from).collect();
        drop(shard);
        if rest.len() <= limit {
            return (rest, None);
        }
        let (_, next, _) = rest.select_nth_unstable_by_key(limit, |hash| hash.low);
        // Keys with the same cursor bits must be on the same page.
        let next = (next.low >> shift) + 1;
        rest.retain(|hash| hash.low >> shift < next);
        (rest, Some(next))
    }

    fn shard(&self, hash: KeyHash) -> &RwLock<Slots> {
        &self.shards[hash.shard()]
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use proptest::prelude::*;

    use super::*;

    fn location(offset: i64) -> Location {
        Location {
            offset,
            bytes: Some(FileLocation {
                file: (offset % 7) as u16,
                position: offset as u32 * 100,
                len: LENGTH_UNIT_BYTES * (1 + offset as usize % 5),
                checksum: offset as u32,
            }),
        }
    }

    #[test]
    fn a_slot_holds_the_largest_values() {
        let keydir = Keydir::new([7; SECRET_LEN]);
        let hash = keydir.hash(b"k");
        let largest = Location {
            offset: (1 << 48) - 1,
            bytes: Some(FileLocation {
                file: u16::MAX,
                position: u32::MAX,
                len: MAX_LENGTH_UNITS * LENGTH_UNIT_BYTES,
                checksum: u32::MAX,
            }),
        };
        keydir.put(hash, largest);
        assert_eq!(keydir.find(hash), Some(largest));
        assert_eq!(std::mem::size_of::<Slot>(), 28);
    }

    #[test]
    fn relocates_record_only_if_it_is_still_latest() {
        let keydir = Keydir::new([7; SECRET_LEN]);
        let hash = keydir.hash(b"k");
        keydir.put(hash, location(5));
        let there = Location {
            offset: 4,
            ..location(9)
        };
        keydir.relocate(hash, there);
        assert_eq!(keydir.find(hash), Some(location(5)));
        let there = Location {
            offset: 5,
            ..location(9)
        };
        keydir.relocate(hash, there);
        assert_eq!(keydir.find(hash), Some(there));
        assert_eq!(keydir.clear_positions(&[(9 % 7) as u16]), 1);
        assert_eq!(keydir.find(hash), Some(Location { offset: 5, bytes: None }));
    }

    proptest! {
        #[test]
        fn behaves_like_hash_map(changes in proptest::collection::vec((0u16..200, any::<bool>()), 0..600)) {
            let (keydir, mut model) = (Keydir::new([3; SECRET_LEN]), HashMap::new());
            for ((key, is_removed), offset) in changes.into_iter().zip(0..) {
                let hash = keydir.hash(&key.to_be_bytes());
                if is_removed {
                    keydir.remove(hash);
                    model.remove(&key);
                } else {
                    keydir.put(hash, location(offset));
                    model.insert(key, location(offset));
                }
            }
            for key in 0..200u16 {
                prop_assert_eq!(keydir.find(keydir.hash(&key.to_be_bytes())), model.get(&key).copied());
            }
            let all: Vec<_> = (0..200u16).map(|key| keydir.hash(&key.to_be_bytes())).collect();
            let found = keydir.find_many(&all);
            prop_assert!((0..200u16).zip(found).all(|(key, found)| found == model.get(&key).copied()));
            prop_assert_eq!(keydir.len(), model.len());
            let mut offsets: Vec<_> = model.values().map(|location| location.offset).collect();
            offsets.sort_unstable();
            prop_assert!(keydir.shard_rows(0..SHARDS).iter().map(|(_, location)| location.offset).eq(offsets.clone()));
            prop_assert_eq!(Vec::from_iter(keydir.live_offsets(300)), offsets);
        }
    }
}
