//! The entries of a segment's key list, and how they are loaded into the keydir.
//!
//! An entry is a slot that has one of these tags in place of the file number:
//! - [`KIND_ROW`]: the record is a row;
//! - [`KIND_TOMBSTONE`]: a deletion;
//! - [`KIND_SKIPPED`]: a record that is not a valid row;
//! - [`KIND_ROW_WITH_EXPIRY`]: the next entry starts with the row's expiry time, in milliseconds since 1970;
//! - [`KIND_ROW_WITH_TTL`]: a row that expires by `kv.ttl.ms`. The next entry starts with its write time.

use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::RwLockWriteGuard;

use super::shard::Slots;
use super::{KeyHash, Keydir, Location, OCCUPIED_FLAG, RecordKind, Slot};
use crate::store::Expiries;

pub(crate) const KEY_ENTRY_LEN: usize = 28;

const KIND_ROW: u16 = 0;
const KIND_TOMBSTONE: u16 = 1;
const KIND_ROW_WITH_EXPIRY: u16 = 2;
const KIND_SKIPPED: u16 = 3;
const KIND_ROW_WITH_TTL: u16 = 4;

/// Appends a record's entry to `out`.
pub(crate) fn encode_key_entry(hash: KeyHash, location: Location, record: RecordKind, out: &mut Vec<u8>) {
    let kind = match record {
        RecordKind::Tombstone => KIND_TOMBSTONE,
        RecordKind::Skipped(_) => KIND_SKIPPED,
        RecordKind::Row(None) => KIND_ROW,
        RecordKind::Row(Some(_)) => KIND_ROW_WITH_EXPIRY,
        RecordKind::RowWithTtl(_) => KIND_ROW_WITH_TTL,
    };
    let Slot([low, offset, bytes], checksum) = match record {
        RecordKind::Skipped(reason) => Slot::for_skipped_record(hash, location.offset, reason),
        _ => Slot::new(hash, location),
    };
    let mut put = |words: [u64; 3]| {
        words.iter().for_each(|word| out.extend(word.to_le_bytes()));
        out.extend(checksum.to_le_bytes());
    };
    put([low, offset, bytes & !(0xffff << 48) | u64::from(kind) << 48]);
    if let RecordKind::Row(Some(time_ms)) | RecordKind::RowWithTtl(time_ms) = record {
        put([time_ms as u64, 0, 0]);
    }
}

/// Loads key lists into one shard.
pub(crate) struct ShardLoader<'k> {
    shard: RwLockWriteGuard<'k, Slots>,
    rows: &'k AtomicUsize,
    /// The number of keys in the shard before loading.
    initial_len: usize,
    number: u8,
}

impl Keydir {
    /// Locks a shard for loading, and reserves space for `entries` keys.
    pub(crate) fn shard_loader(&self, shard: usize, entries: usize) -> ShardLoader<'_> {
        let mut table = self.shards[shard].write();
        table.resize(entries);
        ShardLoader {
            initial_len: table.len(),
            shard: table,
            rows: &self.rows,
            number: shard as u8,
        }
    }
}

impl ShardLoader<'_> {
    /// Loads the entries of segment file number `file`, in order. Ignores records below the log start offset `start`.
    pub(crate) fn load(&mut self, listed: &[u8], file: u16, start: i64, expiries: &Expiries) {
        let words =
            |entry: &[u8]| [0, 8, 16].map(|at| u64::from_le_bytes(entry[at..at + 8].try_into().expect("eight bytes")));
        let mut entries = listed.as_chunks::<KEY_ENTRY_LEN>().0.iter();
        while let Some(entry) = entries.next() {
            let [low, offset, bytes] = words(entry);
            let checksum = u32::from_le_bytes(*entry.last_chunk().expect("four bytes"));
            let kind = (bytes >> 48) as u16;
            let mut slot = Slot([low, offset, bytes & !(0xffff << 48) | OCCUPIED_FLAG], checksum);
            if slot.location().bytes.is_some() {
                slot.0[2] |= u64::from(file) << 48;
            }
            let time_ms = match kind {
                KIND_ROW_WITH_EXPIRY | KIND_ROW_WITH_TTL => entries.next().map(|entry| words(entry)[0] as i64),
                _ => None,
            };
            if slot.offset() < start {
                continue;
            }
            let hash = slot.hash(self.number);
            match kind {
                KIND_TOMBSTONE => self.shard.remove(hash),
                _ => self.shard.put(hash, slot),
            };
            match (kind, time_ms) {
                (KIND_ROW_WITH_TTL, Some(written_ms)) => expiries.set_write_time(hash, slot.offset(), written_ms),
                (_, expiry_ms) => expiries.set(hash, slot.offset(), expiry_ms),
            }
        }
    }
}

/// Shrinks the shard, because many entries may have had the same key.
impl Drop for ShardLoader<'_> {
    fn drop(&mut self) {
        self.shard.resize(0);
        let more = self.shard.len().wrapping_sub(self.initial_len);
        self.rows.fetch_add(more, Ordering::Relaxed);
    }
}
