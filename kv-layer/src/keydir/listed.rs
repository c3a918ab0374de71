//! The keys of a segment's records as its list has them, and how they come into the keydir.
//!
//! An entry is a slot, with one of these in the place of the file's number:
//! - [`ROW`]: the record is a row;
//! - [`GONE`]: it deletes one;
//! - [`STRAYS`]: it is no row. Earlier releases wrote its place where the reason is now, and left the bit [`super::STRAY`] clear;
//! - [`ENDS`]: it is a row that ends, and the next entry begins with the time, in milliseconds since 1970;
//! - [`WRITTEN`]: it is a row that ends by `kv.ttl.ms`, and the next entry begins with the time of its writing.

use std::sync::atomic::{AtomicUsize, Ordering};

use model::{MIN_EXPIRY_MS, SkipReason};
use parking_lot::RwLockWriteGuard;

use super::table::Slots;
use super::{KeyHash, Keydir, Place, Says, Slot, TAKEN};
use crate::ends::Ends;

/// Bytes of an entry.
pub(crate) const LISTED_LEN: usize = 24;

const ROW: u16 = 0;
const GONE: u16 = 1;
const ENDS: u16 = 2;
const STRAYS: u16 = 3;
const WRITTEN: u16 = 4;

/// What a list has of a record.
pub(crate) struct Listed;

impl Listed {
    /// Writes the entry of a record with this key that lies at `place`.
    pub(crate) fn write(hash: KeyHash, place: Place, says: Says, out: &mut Vec<u8>) {
        let kind = match says {
            Says::Gone => GONE,
            Says::Stray(_) => STRAYS,
            Says::Row(None) => ROW,
            Says::Row(Some(_)) => ENDS,
            Says::Written(_) => WRITTEN,
        };
        let Slot([low, offset, bytes]) = match says {
            Says::Stray(reason) => Slot::stray(hash, place.offset, reason),
            _ => Slot::new(hash, place),
        };
        let mut put = |words: [u64; 3]| words.iter().for_each(|word| out.extend(word.to_le_bytes()));
        put([low, offset, bytes & !(0xffff << 48) | u64::from(kind) << 48]);
        if let Says::Row(Some(time_ms)) | Says::Written(time_ms) = says {
            put([time_ms as u64, 0, 0]);
        }
    }
}

/// One shard while lists enter it.
pub(crate) struct Entering<'k> {
    shard: RwLockWriteGuard<'k, Slots>,
    rows: &'k AtomicUsize,
    /// So many it had before.
    before: usize,
    number: u8,
}

impl Keydir {
    /// Lets lists enter a shard. Room for so many entries is made at once.
    pub(crate) fn enter(&self, shard: usize, entries: usize) -> Entering<'_> {
        let mut table = self.shards[shard].write();
        table.resize(entries);
        Entering {
            before: table.len(),
            shard: table,
            rows: &self.rows,
            number: shard as u8,
        }
    }
}

impl Entering<'_> {
    /// Enters what a list says, in its order, of the segment whose file has this number. Records below `start` are deleted.
    pub(crate) fn enter(&mut self, listed: &[u8], file: u16, start: i64, ends: &Ends) {
        let words =
            |entry: &[u8]| [0, 8, 16].map(|at| u64::from_le_bytes(entry[at..at + 8].try_into().expect("eight")));
        let mut entries = listed.chunks_exact(LISTED_LEN).map(words);
        while let Some([low, offset, bytes]) = entries.next() {
            let kind = (bytes >> 48) as u16;
            let mut slot = Slot([low, offset, bytes & !(0xffff << 48) | TAKEN]);
            if slot.place().bytes.is_some() {
                slot.0[2] |= u64::from(file) << 48;
            }
            let time_ms = match kind {
                ENDS | WRITTEN => entries.next().map(|[time_ms, ..]| time_ms as i64),
                _ => None,
            };
            if slot.offset() < start {
                continue;
            }
            let hash = slot.hash(self.number);
            match kind {
                GONE => self.shard.remove(hash),
                STRAYS => {
                    let reason = slot.skip_reason().unwrap_or(SkipReason::Unknown);
                    self.shard.put(hash, Slot::stray(hash, slot.offset(), reason))
                }
                _ => self.shard.put(hash, slot),
            };
            match (kind, time_ms) {
                (WRITTEN, Some(written_ms)) => ends.note_written(hash, slot.offset(), written_ms),
                // Earlier releases listed any number in an `expires` header.
                (_, ends_ms) => ends.note(hash, slot.offset(), ends_ms.filter(|ms| *ms >= MIN_EXPIRY_MS)),
            }
        }
    }
}

/// Many entries may have been of the same keys.
impl Drop for Entering<'_> {
    fn drop(&mut self) {
        self.shard.resize(0);
        let more = self.shard.len().wrapping_sub(self.before);
        self.rows.fetch_add(more, Ordering::Relaxed);
    }
}
