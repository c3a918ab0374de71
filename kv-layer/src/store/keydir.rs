//! Where the latest record of each key lies.
//!
//! Invariant: a key is told from every other by 86 bits of its hash, which depends on a secret: nobody can find two keys
//! that take each other's place, and by chance it does not happen.
//!
//! A key whose latest record is no row has none. It keeps a slot all the same, that of a stray: so it is known how many there are.

pub(super) mod key_list;
mod shard;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering};

use model::SkipReason;
use parking_lot::RwLock;
use twox_hash::XxHash3_128;

use super::LiveOffsets;
use shard::Slots;

/// While one of them grows, only its keys wait. A power of two, for bits of the hash name them.
pub(crate) const SHARDS: usize = 64;
/// Bytes of the hash's secret.
pub const SECRET_LEN: usize = 192;
/// A slot counts the record's length in units of so many bytes.
const UNIT: usize = 64;
/// The most units that a slot can count. Of a longer record the rest is read apart.
const MAX_UNITS: usize = (1 << 14) - 1;

/// The most bytes of memory that a row takes here: those of a slot that is one of few in a shard that has just grown.
const ROW_BYTES: usize = 55;

/// What stands for a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct KeyHash {
    low: u64,
    high: u16,
    shard: u8,
}

/// Bytes of a key's hash as indexes have it.
pub(crate) const HASH_LEN: usize = 11;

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
    /// It has this row, which ends at this time, in milliseconds since 1970, or never.
    Row(Option<i64>),
    /// It has this row, whose life counts from this time on (`kv.ttl.ms`).
    Written(i64),
    /// Its row is deleted.
    Gone,
    /// It has none, for the record is no row.
    Stray(SkipReason),
}

/// The location of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Location {
    /// Its offset.
    pub(crate) offset: i64,
    /// Where its bytes are; `None` where only the log can find it: in a compressed batch, or in a file that was replaced.
    pub(crate) bytes: Option<FileLocation>,
}

/// The byte range of a record in a segment file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FileLocation {
    /// The file's number.
    pub(crate) file: u16,
    /// The first byte.
    pub(crate) position: u32,
    /// About how many: at least as many as the record has, unless that is very long.
    pub(crate) len: usize,
    /// Of the record, computed when its batch was verified.
    pub(crate) checksum: u32,
}

impl FileLocation {
    /// Whether the record may be longer than `len`.
    pub(crate) fn may_be_longer(&self) -> bool {
        self.len >= MAX_UNITS * UNIT
    }
}

/// A place with the rest of the key's hash, in 28 bytes.
///
/// ```text
/// 64 low bits of the hash
/// 16 high bits of the hash │ 48 offset
/// 16 file │ 32 position │ 14 units of length, 0 where only the log can find it │ 1 it is a stray's │ 1 it is taken
/// 32 checksum of the record
/// ```
///
/// A stray's slot has no length, and its [`SkipReason`] in place of the position.
#[derive(Debug, Clone, Copy)]
#[repr(C, packed(4))]
struct Slot([u64; 3], u32);

/// The bit of a slot that is taken.
const TAKEN: u64 = 1;
/// The bit of a slot whose record is no row.
const STRAY: u64 = 2;

impl Slot {
    const FREE: Slot = Slot([0; 3], 0);

    fn is_taken(&self) -> bool {
        self.0[2] & TAKEN != 0
    }

    fn is_stray(&self) -> bool {
        self.0[2] & STRAY != 0
    }

    /// That of a record that is no row: nobody has to find it.
    fn stray(hash: KeyHash, offset: i64, reason: SkipReason) -> Self {
        let mut slot = Slot::new(hash, Location { offset, bytes: None });
        slot.0[2] |= STRAY | (reason as u64) << 16;
        slot
    }

    /// Why its record is skipped; `None` for a row.
    fn skip_reason(&self) -> Option<SkipReason> {
        let code = (self.0[2] >> 16) as u32 as usize;
        self.is_stray()
            .then(|| SkipReason::ALL.get(code).copied().unwrap_or(SkipReason::Unknown))
    }

    fn new(hash: KeyHash, place: Location) -> Self {
        debug_assert!(
            (0..1 << 48).contains(&place.offset),
            "an offset of 48 bits, not {}",
            place.offset
        );
        let bytes = place.bytes.map_or(0, |bytes| {
            let units = bytes.len.div_ceil(UNIT).clamp(1, MAX_UNITS) as u64;
            u64::from(bytes.file) << 48 | u64::from(bytes.position) << 16 | units << 2
        });
        Slot(
            [
                hash.low,
                u64::from(hash.high) << 48 | place.offset as u64,
                bytes | TAKEN,
            ],
            place.bytes.map_or(0, |bytes| bytes.checksum),
        )
    }

    fn is_of(&self, hash: KeyHash) -> bool {
        self.0[0] == hash.low && self.0[1] >> 48 == u64::from(hash.high)
    }

    fn offset(&self) -> i64 {
        (self.0[1] & ((1 << 48) - 1)) as i64
    }

    fn place(&self) -> Location {
        let units = (self.0[2] >> 2) as usize & MAX_UNITS;
        Location {
            offset: self.offset(),
            bytes: (units > 0).then(|| FileLocation {
                file: (self.0[2] >> 48) as u16,
                position: (self.0[2] >> 16) as u32,
                len: units * UNIT,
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

/// The places of all keys of a table.
pub(crate) struct Keydir {
    shards: Vec<RwLock<Slots>>,
    rows: AtomicUsize,
    secret: Box<[u8; SECRET_LEN]>,
}

impl Keydir {
    /// Without keys. Whoever knows the secret can make keys that are taken for each other.
    pub(crate) fn new(secret: [u8; SECRET_LEN]) -> Self {
        Keydir {
            shards: (0..SHARDS).map(|_| RwLock::default()).collect(),
            rows: AtomicUsize::new(0),
            secret: Box::new(secret),
        }
    }

    /// What the hashes depend on.
    pub(crate) fn secret(&self) -> &[u8; SECRET_LEN] {
        &self.secret
    }

    /// What stands for `key` here.
    pub(crate) fn hash(&self, key: &[u8]) -> KeyHash {
        let hash = XxHash3_128::oneshot_with_secret(&self.secret[..], key).expect("the secret is long enough");
        KeyHash {
            low: hash as u64,
            high: (hash >> 64) as u16,
            shard: (hash >> 80) as u8 % SHARDS as u8,
        }
    }

    /// Where the key's latest record lies, if that is a row.
    pub(crate) fn find(&self, hash: KeyHash) -> Option<Location> {
        let shard = self.shard(hash).read();
        shard.row(hash).map(Slot::place)
    }

    /// Whether the key's row is the record at this offset.
    pub(crate) fn is_latest(&self, hash: KeyHash, offset: i64) -> bool {
        self.find(hash).is_some_and(|place| place.offset == offset)
    }

    /// As [`Keydir::find`], for several keys. Their shards are held all at once, in one order for all who do so.
    pub(crate) fn find_many(&self, hashes: &[KeyHash]) -> Vec<Option<Location>> {
        let wanted = hashes.iter().fold(0u64, |shards, hash| shards | 1 << hash.shard);
        let held: [_; SHARDS] =
            std::array::from_fn(|shard| (wanted >> shard & 1 == 1).then(|| self.shards[shard].read()));
        let shard = |hash: &KeyHash| held[hash.shard()].as_ref();
        // None of these looks waits for another.
        let touched = hashes
            .iter()
            .flat_map(|hash| shard(hash).map(|shard| shard.touch(*hash)));
        std::hint::black_box(touched.fold(0, std::ops::BitXor::bitxor));
        let find = |hash: &KeyHash| shard(hash)?.row(*hash).map(Slot::place);
        hashes.iter().map(find).collect()
    }

    /// The key's latest record lies there now.
    pub(crate) fn put(&self, hash: KeyHash, place: Location) {
        self.put_slot(hash, Slot::new(hash, place));
    }

    /// The key's latest record has this offset, and is no row.
    pub(crate) fn put_stray(&self, hash: KeyHash, offset: i64, reason: SkipReason) {
        self.put_slot(hash, Slot::stray(hash, offset, reason));
    }

    fn put_slot(&self, hash: KeyHash, slot: Slot) {
        let mut shard = self.shard(hash).write();
        if shard.put(hash, slot) {
            self.rows.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// The key has no row any more.
    pub(crate) fn remove(&self, hash: KeyHash) {
        let mut shard = self.shard(hash).write();
        if shard.remove(hash) {
            self.rows.fetch_sub(1, Ordering::Relaxed);
        }
    }

    /// The memory that it may take, in bytes.
    pub(crate) fn size(&self) -> usize {
        Self::size_of(self.rows.load(Ordering::Relaxed))
    }

    /// The memory that so many keys take, in bytes.
    pub(crate) fn size_of(keys: usize) -> usize {
        keys.saturating_mul(ROW_BYTES)
    }

    /// The same record lies somewhere else now, if it is still the key's latest.
    pub(crate) fn moved(&self, hash: KeyHash, place: Location) {
        let mut shard = self.shard(hash).write();
        if let Some(slot) = shard.find_mut(hash)
            && slot.offset() == place.offset
            && !slot.is_stray()
        {
            *slot = Slot::new(hash, place);
        }
    }

    /// The records that are still said to lie in these files are to be found by the log. Answers how many there were.
    pub(crate) fn leave_files(&self, files: &[u16]) -> usize {
        let mut left = 0;
        for shard in &self.shards {
            for slot in shard.write().iter_mut() {
                let place = slot.place();
                if place.bytes.is_some_and(|bytes| files.contains(&bytes.file)) {
                    slot.0[2] = TAKEN;
                    left += 1;
                }
            }
        }
        left
    }

    /// How many keys have a row.
    pub(crate) fn len(&self) -> usize {
        let rows = |shard: &RwLock<Slots>| {
            let shard = shard.read();
            shard.len() - shard.strays()
        };
        self.shards.iter().map(rows).sum()
    }

    /// How many keys have a latest record that is no row.
    pub(crate) fn strays(&self) -> usize {
        self.shards.iter().map(|shard| shard.read().strays()).sum()
    }

    /// The same by reason, without zeros.
    pub(crate) fn skipped(&self) -> BTreeMap<SkipReason, u64> {
        let mut counts = BTreeMap::new();
        for shard in &self.shards {
            for (reason, keys) in shard.read().skipped().filter(|(_, keys)| *keys > 0) {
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
            rows.extend(shard.rows().map(|slot| (slot.hash(number as u8), slot.place())));
        }
        rows.sort_unstable_by_key(|(_, place)| place.offset);
        rows
    }

    /// The offsets of all rows, each as of the moment when its shard is read. `end` is about the highest.
    pub(crate) fn live_offsets(&self, end: i64) -> LiveOffsets {
        let mut offsets = LiveOffsets::new(self.len(), end);
        for shard in &self.shards {
            shard.read().rows().for_each(|slot| offsets.insert(slot.offset()));
        }
        offsets.sorted()
    }

    /// The next keys of one shard in the order of their hashes, without `cut` low bits, and where to go on; `None` behind the last
    /// one. It gives `most` keys, or as many as one of so many parts of the shard has, if that is more.
    pub(crate) fn in_order(
        &self,
        number: usize,
        cut: u32,
        from: u64,
        most: usize,
        parts: usize,
    ) -> (Vec<KeyHash>, Option<u64>) {
        let shard = self.shards[number].read();
        let most = most.max(shard.len() / parts);
        let hashes = shard.rows().map(|slot| slot.hash(number as u8));
        let mut rest: Vec<_> = hashes.filter(|hash| hash.low >> cut >= from).collect();
        drop(shard);
        if rest.len() <= most {
            return (rest, None);
        }
        let (_, next, _) = rest.select_nth_unstable_by_key(most, |hash| hash.low);
        // Keys that are alike in what a cursor has come together.
        let next = (next.low >> cut) + 1;
        rest.retain(|hash| hash.low >> cut < next);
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

    fn place(offset: i64) -> Location {
        Location {
            offset,
            bytes: Some(FileLocation {
                file: (offset % 7) as u16,
                position: offset as u32 * 100,
                len: UNIT * (1 + offset as usize % 5),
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
                len: MAX_UNITS * UNIT,
                checksum: u32::MAX,
            }),
        };
        keydir.put(hash, largest);
        assert_eq!(keydir.find(hash), Some(largest));
        assert_eq!(std::mem::size_of::<Slot>(), 28);
    }

    #[test]
    fn a_moved_record_is_found_there_unless_it_is_no_longer_the_latest() {
        let keydir = Keydir::new([7; SECRET_LEN]);
        let hash = keydir.hash(b"k");
        keydir.put(hash, place(5));
        let there = Location { offset: 4, ..place(9) };
        keydir.moved(hash, there);
        assert_eq!(keydir.find(hash), Some(place(5)));
        let there = Location { offset: 5, ..place(9) };
        keydir.moved(hash, there);
        assert_eq!(keydir.find(hash), Some(there));
        assert_eq!(keydir.leave_files(&[(9 % 7) as u16]), 1);
        assert_eq!(keydir.find(hash), Some(Location { offset: 5, bytes: None }));
    }

    proptest! {
        #[test]
        fn it_is_a_map(changes in proptest::collection::vec((0u16..200, any::<bool>()), 0..600)) {
            let (keydir, mut model) = (Keydir::new([3; SECRET_LEN]), HashMap::new());
            for ((key, is_removed), offset) in changes.into_iter().zip(0..) {
                let hash = keydir.hash(&key.to_be_bytes());
                if is_removed {
                    keydir.remove(hash);
                    model.remove(&key);
                } else {
                    keydir.put(hash, place(offset));
                    model.insert(key, place(offset));
                }
            }
            for key in 0..200u16 {
                prop_assert_eq!(keydir.find(keydir.hash(&key.to_be_bytes())), model.get(&key).copied());
            }
            let all: Vec<_> = (0..200u16).map(|key| keydir.hash(&key.to_be_bytes())).collect();
            let found = keydir.find_many(&all);
            prop_assert!((0..200u16).zip(found).all(|(key, found)| found == model.get(&key).copied()));
            prop_assert_eq!(keydir.len(), model.len());
            let mut offsets: Vec<_> = model.values().map(|place| place.offset).collect();
            offsets.sort_unstable();
            prop_assert!(keydir.shard_rows(0..SHARDS).iter().map(|(_, place)| place.offset).eq(offsets.clone()));
            prop_assert_eq!(Vec::from_iter(keydir.live_offsets(300)), offsets);
        }
    }
}
