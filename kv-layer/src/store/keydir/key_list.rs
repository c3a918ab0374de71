//! The entries of a segment's key list, and how they are loaded into the keydir.
//!
//! An entry is a slot that has one of these tags in place of the file number:
//! - [`ROW`]: the record is a row;
//! - [`GONE`]: a tombstone;
//! - [`STRAYS`]: a skipped record;
//! - [`ENDS`]: a row with an expiry time. The next entry starts with that time, in milliseconds since 1970;
//! - [`WRITTEN`]: a row that expires by `kv.ttl.ms`. The next entry starts with its write time.

use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::RwLockWriteGuard;

use super::shard::Slots;
use super::{KeyHash, Keydir, Location, RecordKind, Slot, TAKEN};
use crate::store::Expiries;

/// Bytes of an entry.
pub(crate) const LISTED_LEN: usize = 28;

const ROW: u16 = 0;
const GONE: u16 = 1;
const ENDS: u16 = 2;
const STRAYS: u16 = 3;
const WRITTEN: u16 = 4;

/// Encodes a record's entry in a key list.
pub(crate) struct KeyListEntry;

impl KeyListEntry {
    /// Writes the entry of a record with this key that lies at `place`.
    pub(crate) fn write(hash: KeyHash, place: Location, says: RecordKind, out: &mut Vec<u8>) {
        let kind = match says {
            RecordKind::Gone => GONE,
            RecordKind::Stray(_) => STRAYS,
            RecordKind::Row(None) => ROW,
            RecordKind::Row(Some(_)) => ENDS,
            RecordKind::Written(_) => WRITTEN,
        };
        let Slot([low, offset, bytes], checksum) = match says {
            RecordKind::Stray(reason) => Slot::stray(hash, place.offset, reason),
            _ => Slot::new(hash, place),
        };
        let mut put = |words: [u64; 3]| {
            words.iter().for_each(|word| out.extend(word.to_le_bytes()));
            out.extend(checksum.to_le_bytes());
        };
        put([low, offset, bytes & !(0xffff << 48) | u64::from(kind) << 48]);
        if let RecordKind::Row(Some(time_ms)) | RecordKind::Written(time_ms) = says {
            put([time_ms as u64, 0, 0]);
        }
    }
}

/// Loads key lists into one shard.
pub(crate) struct ShardLoader<'k> {
    shard: RwLockWriteGuard<'k, Slots>,
    rows: &'k AtomicUsize,
    /// So many it had before.
    before: usize,
    number: u8,
}

impl Keydir {
    /// Lets lists enter a shard. Room for so many entries is made at once.
    pub(crate) fn enter(&self, shard: usize, entries: usize) -> ShardLoader<'_> {
        let mut table = self.shards[shard].write();
        table.resize(entries);
        ShardLoader {
            before: table.len(),
            shard: table,
            rows: &self.rows,
            number: shard as u8,
        }
    }
}

impl ShardLoader<'_> {
    /// Enters what a list says, in its order, of the segment whose file has this number. Records below `start` are deleted.
    pub(crate) fn enter(&mut self, listed: &[u8], file: u16, start: i64, ends: &Expiries) {
        let words =
            |entry: &[u8]| [0, 8, 16].map(|at| u64::from_le_bytes(entry[at..at + 8].try_into().expect("eight")));
        let mut entries = listed.chunks_exact(LISTED_LEN);
        while let Some(entry) = entries.next() {
            let [low, offset, bytes] = words(entry);
            let checksum = u32::from_le_bytes(*entry.last_chunk().expect("four"));
            let kind = (bytes >> 48) as u16;
            let mut slot = Slot([low, offset, bytes & !(0xffff << 48) | TAKEN], checksum);
            if slot.place().bytes.is_some() {
                slot.0[2] |= u64::from(file) << 48;
            }
            let time_ms = match kind {
                ENDS | WRITTEN => entries.next().map(|entry| words(entry)[0] as i64),
                _ => None,
            };
            if slot.offset() < start {
                continue;
            }
            let hash = slot.hash(self.number);
            match kind {
                GONE => self.shard.remove(hash),
                _ => self.shard.put(hash, slot),
            };
            match (kind, time_ms) {
                (WRITTEN, Some(written_ms)) => ends.note_written(hash, slot.offset(), written_ms),
                (_, ends_ms) => ends.note(hash, slot.offset(), ends_ms),
            }
        }
    }
}

/// Many entries may have been of the same keys.
impl Drop for ShardLoader<'_> {
    fn drop(&mut self) {
        self.shard.resize(0);
        let more = self.shard.len().wrapping_sub(self.before);
        self.rows.fetch_add(more, Ordering::Relaxed);
    }
}
