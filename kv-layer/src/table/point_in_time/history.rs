//! Where all records of each key lie, from the log's beginning to as far as somebody has asked.
//!
//! Invariant: it only grows, and holds the files that it names. So who has found it whole up to an offset reads the same from it for as
//! long as he likes, whatever the cleaner does.

use std::collections::{BTreeMap, HashSet};
use std::ops::{Bound, Range};
use std::sync::Arc;

use bytes::Bytes;
use model::{Error, Result, encode};
use parking_lot::{Mutex, RwLock};
use storage::disk::DiskFile;

use crate::store::{
    FileLocation, Location, Memory, READ_BYTES, RecordKind, Reservation, each_key, for_each_batch, read_stable,
};
use crate::table::Table;

/// A record's length is counted in units of so many bytes.
const UNIT: usize = 64;
/// What a key takes beside its own bytes and its versions.
const BYTES_A_KEY: usize = 96;
/// This part of the tables' memory is left to writers.
const LEFT_FREE: usize = 4;
/// Keys that are looked at under one lock.
const KEYS_AT_ONCE: usize = 256;

/// One record of a key.
#[derive(Debug, Clone, Copy)]
pub(super) struct Version {
    pub(super) offset: i64,
    /// When its row ends; the least number where it has none.
    ends_ms: i64,
    position: u32,
    checksum: u32,
    file: u16,
    /// 0 where only the log can find it.
    units: u16,
}

impl Version {
    fn new(place: Location, says: RecordKind) -> Self {
        let bytes = place.bytes;
        let units = bytes.and_then(|bytes| u16::try_from(bytes.len.div_ceil(UNIT)).ok());
        Version {
            offset: place.offset,
            ends_ms: match says {
                RecordKind::Row(ends_ms) => ends_ms.unwrap_or(i64::MAX),
                RecordKind::Written(_) => i64::MAX,
                RecordKind::Gone | RecordKind::Stray(_) => i64::MIN,
            },
            position: bytes.map_or(0, |bytes| bytes.position),
            checksum: bytes.map_or(0, |bytes| bytes.checksum),
            file: bytes.map_or(0, |bytes| bytes.file),
            units: units.unwrap_or(0),
        }
    }

    /// The last of these below an offset, if it is a row that has not ended by a time.
    fn row_among(all: &[Version], until: i64, at_ms: i64) -> Option<Version> {
        let below = &all[..all.partition_point(|version| version.offset < until)];
        below.last().filter(|version| version.ends_ms > at_ms).copied()
    }

    pub(super) fn ends_ms(self) -> Option<i64> {
        Some(self.ends_ms).filter(|ends_ms| *ends_ms < i64::MAX)
    }
}

/// The records of a table's keys.
pub(super) struct History {
    keys: RwLock<Keys>,
    files: Mutex<Vec<Arc<dyn DiskFile>>>,
    memory: Reservation,
}

#[derive(Default)]
struct Keys {
    /// By [`name`], which has them in their order.
    versions: BTreeMap<Box<[u8]>, Vec<Version>>,
    /// All below was read.
    next: i64,
    bytes: usize,
}

impl History {
    pub(super) fn new(memory: &Arc<Memory>) -> Self {
        History {
            keys: RwLock::default(),
            files: Mutex::default(),
            memory: Reservation::new(memory),
        }
    }

    /// Reads the next piece of the log, unless it has all below `until`, which is stable. Whether there was one.
    pub(super) fn read_on(&self, table: &Table, until: i64) -> Result<bool> {
        if self.keys.read().next >= until {
            return Ok(false);
        }
        self.check_memory(table)?;
        let mut keys = self.keys.write();
        let (from, limit) = (keys.next.max(table.reader.start_offset()), table.stable());
        let Some((slice, bytes, aborted)) = read_stable(&table.reader, from, limit, READ_BYTES)? else {
            keys.next = limit.offset.max(until);
            return Ok(true);
        };
        let file = self.number(&slice.file);
        for_each_batch(&bytes, |at, header, batch| {
            if aborted.of(header).is_none() {
                let at = file.map(|file| (file, slice.position + at as u64));
                each_key(header, batch, at, table.max_decompressed, |key, place, value| {
                    if place.offset >= from && table.layout.has_key(table.partition.id.partition, key) {
                        let version = Version::new(place, table.says(key, place.offset, value));
                        keys.add(name(table, Bytes::copy_from_slice(key)), version);
                    }
                })?;
            }
            keys.next = header.next_offset();
            Ok(())
        })?;
        self.memory.set_cached(keys.bytes);
        Ok(true)
    }

    fn check_memory(&self, table: &Table) -> Result<()> {
        let bound = self.memory.of().bound();
        match self
            .memory
            .of()
            .make_room(bound / LEFT_FREE, crate::store::CachePriority::Implicit)
        {
            true => Ok(()),
            false => Err(Error::Unavailable(format!(
                "not enough memory for the history of {}: raise weir.tables.memory.bytes ({bound}) or lower min.compaction.lag.ms",
                table.partition
            ))),
        }
    }

    fn number(&self, file: &Arc<dyn DiskFile>) -> Option<u16> {
        let mut files = self.files.lock();
        if !files.last().is_some_and(|last| Arc::ptr_eq(last, file)) {
            files.push(file.clone());
        }
        u16::try_from(files.len() - 1).ok()
    }

    /// Whether the cleaner has replaced a file that it was made of.
    pub(super) fn is_outdated(&self, table: &Table) -> bool {
        let address = |file: &Arc<dyn DiskFile>| Arc::as_ptr(file).addr();
        // Under the lock no file comes in that is newer than the segments.
        let (files, segments) = (self.files.lock(), table.reader.segments());
        let there: HashSet<_> = segments.iter().map(|segment| address(segment.file())).collect();
        !files.iter().all(|file| there.contains(&address(file)))
    }

    /// Where the bytes of a version lie, unless only the log can find them.
    pub(super) fn bytes_of(&self, version: Version) -> Option<(Arc<dyn DiskFile>, FileLocation)> {
        let place = FileLocation {
            file: version.file,
            position: version.position,
            len: usize::from(version.units) * UNIT,
            checksum: version.checksum,
        };
        let file = self.files.lock().get(usize::from(version.file)).cloned();
        file.filter(|_| version.units > 0).map(|file| (file, place))
    }

    /// The row that a key, as it is stored, had below an offset, whether it had ended or not.
    pub(super) fn of_key(&self, table: &Table, key: &Bytes, until: i64) -> Option<Version> {
        let keys = self.keys.read();
        Version::row_among(keys.versions.get(&name(table, key.clone()))?, until, i64::MIN)
    }

    /// How many rows there were below an offset, at a time.
    pub(super) fn count(&self, until: i64, at_ms: i64) -> u64 {
        let keys = self.keys.read();
        let rows = keys.versions.values();
        rows.filter_map(|all| Version::row_among(all, until, at_ms)).count() as u64
    }

    /// Those of the first keys in a range, and the range of the others, if there may be any.
    pub(super) fn first(
        &self,
        range: Range<Vec<u8>>,
        until: i64,
        at_ms: i64,
    ) -> (Vec<Version>, Option<Range<Vec<u8>>>) {
        if range.is_empty() {
            return (Vec::new(), None);
        }
        let keys = self.keys.read();
        let bounds = (Bound::Included(&range.start[..]), Bound::Excluded(&range.end[..]));
        let mut keys = keys.versions.range::<[u8], _>(bounds);
        let first = keys.by_ref().take(KEYS_AT_ONCE);
        let rows = first
            .filter_map(|(_, all)| Version::row_among(all, until, at_ms))
            .collect();
        (rows, keys.next().map(|(next, _)| next.to_vec()..range.end))
    }
}

impl Keys {
    fn add(&mut self, name: Box<[u8]>, version: Version) {
        let len = name.len();
        let all = self.versions.entry(name).or_default();
        let before = all.capacity();
        if all.is_empty() {
            // Most keys have no other.
            all.reserve_exact(1);
            self.bytes += len + BYTES_A_KEY;
        }
        all.push(version);
        self.bytes += (all.capacity() - before) * size_of::<Version>();
    }
}

/// What stands for a key, as it is stored: the same as in the index over the keys.
fn name(table: &Table, key: Bytes) -> Box<[u8]> {
    let (keys, hash) = (&table.layout.keys, table.keydir.hash(&key));
    let mut name = encode::key(&keys.place(&keys.shown(key)));
    if !keys.is_plain() {
        // Two texts can mean the same.
        name.extend_from_slice(&hash.to_bytes());
    }
    name.into()
}
