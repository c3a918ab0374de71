//! The locations of all versions of each key, from the start of the log to the highest offset requested.
//!
//! Invariant: a history only grows, and keeps its files open. Once it is complete up to an offset, reads below that
//! offset are repeatable regardless of compaction.

use std::collections::{BTreeMap, HashSet};
use std::ops::{Bound, Range};
use std::sync::Arc;

use bytes::Bytes;
use model::{Error, Result, encode};
use parking_lot::{Mutex, RwLock, RwLockReadGuard};
use storage::disk::DiskFile;

use super::TableAsOf;
use super::timestamp_order::TimestampOrder;
use crate::store::{
    CachePriority, FileLocation, Location, Memory, READ_BYTES, RecordKind, Reservation, for_each_batch, for_each_key,
    read_stable,
};
use crate::table::Table;

/// A record's length is stored in units of this many bytes.
const LENGTH_UNIT_BYTES: usize = 64;
/// The memory per key, excluding its bytes and versions.
const KEY_OVERHEAD: usize = 96;
/// A history leaves this fraction of the memory budget to writers.
const WRITER_MEMORY_RESERVE_DIVISOR: usize = 4;
/// The number of keys that are read under one lock.
const KEYS_PER_STEP: usize = 256;

/// One record of a key.
#[derive(Debug, Clone, Copy)]
pub(super) struct Version {
    pub(super) offset: i64,
    /// The row's expiry time: `i64::MAX` for never, `i64::MIN` if the record is not a row.
    expiry_ms: i64,
    position: u32,
    checksum: u32,
    file: u16,
    /// The length in [`LENGTH_UNIT_BYTES`]s, or 0 if the record must be looked up by offset.
    units: u16,
}

impl Version {
    fn new(location: Location, kind: RecordKind) -> Self {
        let bytes = location.bytes;
        let units = bytes.and_then(|bytes| u16::try_from(bytes.len.div_ceil(LENGTH_UNIT_BYTES)).ok());
        Version {
            offset: location.offset,
            expiry_ms: match kind {
                RecordKind::Row(expiry_ms) => expiry_ms.unwrap_or(i64::MAX),
                RecordKind::RowWithTtl(_) => i64::MAX,
                RecordKind::Tombstone | RecordKind::Skipped(_) => i64::MIN,
            },
            position: bytes.map_or(0, |bytes| bytes.position),
            checksum: bytes.map_or(0, |bytes| bytes.checksum),
            file: bytes.map_or(0, |bytes| bytes.file),
            units: units.unwrap_or(0),
        }
    }

    /// The last version below offset `until`, if it is a row that has not expired by `at_ms`.
    fn find_visible(all: &[Version], until: i64, at_ms: i64) -> Option<Version> {
        let below = &all[..all.partition_point(|version| version.offset < until)];
        below.last().filter(|version| version.expiry_ms > at_ms).copied()
    }

    pub(super) fn expiry_ms(self) -> Option<i64> {
        Some(self.expiry_ms).filter(|expiry_ms| *expiry_ms < i64::MAX)
    }
}

/// All versions of a table's keys.
pub(super) struct History {
    keys: RwLock<VersionsByKey>,
    files: Mutex<Vec<Arc<dyn DiskFile>>>,
    memory: Reservation,
    timestamps: Mutex<TimestampOrder>,
    timestamps_memory: Reservation,
}

#[derive(Default)]
struct VersionsByKey {
    /// Ordered by [`sort_key`].
    versions: BTreeMap<Box<[u8]>, Vec<Version>>,
    /// The next offset to read.
    next: i64,
    bytes: usize,
}

impl History {
    pub(super) fn new(memory: &Arc<Memory>) -> Self {
        History {
            keys: RwLock::default(),
            files: Mutex::default(),
            memory: Reservation::new(memory),
            timestamps: Mutex::default(),
            timestamps_memory: Reservation::new(memory),
        }
    }

    /// Reads the next chunk of the log. Returns `false` if the history already reaches `until`, which must be stable.
    pub(super) fn read_next(&self, table: &Table, until: i64) -> Result<bool> {
        if self.keys.read().next >= until {
            return Ok(false);
        }
        self.check_memory(table)?;
        let mut keys = self.keys.write();
        let (from, limit) = (keys.next.max(table.reader.start_offset()), table.last_stable_position());
        let Some((slice, bytes, aborted)) = read_stable(&table.reader, from, limit, READ_BYTES)? else {
            keys.next = limit.offset.max(until);
            return Ok(true);
        };
        let file = self.file_number(&slice.file);
        for_each_batch(&bytes, |at, header, batch| {
            if aborted.of(header).is_none() {
                let at = file.map(|file| (file, slice.position + at as u64));
                for_each_key(header, batch, at, table.max_decompressed, |key, location, value| {
                    if location.offset >= from && table.layout.accepts_key(table.partition.id.partition, key) {
                        let version = Version::new(location, table.classify_record(key, location.offset, value));
                        keys.add(sort_key(table, Bytes::copy_from_slice(key)), version);
                    }
                })?;
            }
            keys.next = header.next_offset();
            Ok(())
        })?;
        self.memory.set_cached_bytes(keys.bytes);
        Ok(true)
    }

    /// Rejects a snapshot whose time is ambiguous in the log below `end`. Returns `false` after a chunk of the log, if there is more
    /// to read.
    pub(super) fn check_timestamp_order(&self, snapshot: &TableAsOf, end: i64) -> Result<bool> {
        let Some(next_ms) = snapshot.next_ms else {
            return Ok(true);
        };
        let mut timestamps = self.timestamps.lock();
        if !timestamps.read_next(&snapshot.table, &(snapshot.until..end))? {
            return timestamps.check(snapshot, next_ms).map(|()| true);
        }
        self.timestamps_memory.set_cached_bytes(timestamps.size());
        drop(timestamps);
        self.check_memory(&snapshot.table).map(|()| false)
    }

    fn check_memory(&self, table: &Table) -> Result<()> {
        let (budget, bound) = (self.memory.budget(), self.memory.budget().bound());
        match budget.make_room(bound / WRITER_MEMORY_RESERVE_DIVISOR, CachePriority::Implicit) {
            true => Ok(()),
            false => Err(Error::Unavailable(format!(
                "not enough memory for the history of {}: raise weir.tables.memory.bytes ({bound}) or lower min.compaction.lag.ms",
                table.partition
            ))),
        }
    }

    fn file_number(&self, file: &Arc<dyn DiskFile>) -> Option<u16> {
        let mut files = self.files.lock();
        if !files.last().is_some_and(|last| Arc::ptr_eq(last, file)) {
            files.push(file.clone());
        }
        u16::try_from(files.len() - 1).ok()
    }

    /// Whether compaction has replaced one of the history's files.
    pub(super) fn is_outdated(&self, table: &Table) -> bool {
        let address = |file: &Arc<dyn DiskFile>| Arc::as_ptr(file).addr();
        // Lock first, so that no file is added that is newer than this list of segments.
        let (files, segments) = (self.files.lock(), table.reader.segments());
        let current: HashSet<_> = segments.iter().map(|segment| address(segment.file())).collect();
        !files.iter().all(|file| current.contains(&address(file)))
    }

    /// The file location of a version, unless it must be looked up by offset.
    pub(super) fn locate(&self, version: Version) -> Option<(Arc<dyn DiskFile>, FileLocation)> {
        let location = FileLocation {
            file: version.file,
            position: version.position,
            len: usize::from(version.units) * LENGTH_UNIT_BYTES,
            checksum: version.checksum,
        };
        let file = self.files.lock().get(usize::from(version.file)).cloned();
        file.filter(|_| version.units > 0).map(|file| (file, location))
    }

    fn versions_below(&self, until: i64) -> RwLockReadGuard<'_, VersionsByKey> {
        let keys = self.keys.read();
        debug_assert!(keys.next >= until, "a point-in-time read uses an incomplete history");
        keys
    }

    /// The version of a stored key's row below offset `until`, even if it had expired.
    pub(super) fn version_of(&self, table: &Table, key: &Bytes, until: i64) -> Option<Version> {
        let keys = self.versions_below(until);
        Version::find_visible(keys.versions.get(&sort_key(table, key.clone()))?, until, i64::MIN)
    }

    /// The number of rows below offset `until` that had not expired by `at_ms`.
    pub(super) fn count_visible_rows(&self, until: i64, at_ms: i64) -> u64 {
        let keys = self.versions_below(until);
        let rows = keys.versions.values();
        rows.filter_map(|all| Version::find_visible(all, until, at_ms)).count() as u64
    }

    /// The visible versions of the first keys in a range, and the remaining range, if any.
    pub(super) fn visible_versions_page(
        &self,
        range: Range<Vec<u8>>,
        until: i64,
        at_ms: i64,
    ) -> (Vec<Version>, Option<Range<Vec<u8>>>) {
        if range.is_empty() {
            return (Vec::new(), None);
        }
        let keys = self.versions_below(until);
        let bounds = (Bound::Included(&range.start[..]), Bound::Excluded(&range.end[..]));
        let mut keys = keys.versions.range::<[u8], _>(bounds);
        let page = keys.by_ref().take(KEYS_PER_STEP);
        let rows = page
            .filter_map(|(_, all)| Version::find_visible(all, until, at_ms))
            .collect();
        (rows, keys.next().map(|(next, _)| next.to_vec()..range.end))
    }
}

impl VersionsByKey {
    fn add(&mut self, sort_key: Box<[u8]>, version: Version) {
        let len = sort_key.len();
        let all = self.versions.entry(sort_key).or_default();
        let before = all.capacity();
        if all.is_empty() {
            // Most keys have only one version.
            all.reserve_exact(1);
            self.bytes += len + KEY_OVERHEAD;
        }
        all.push(version);
        self.bytes += (all.capacity() - before) * size_of::<Version>();
    }
}

/// Encodes a stored key as the key index does.
fn sort_key(table: &Table, key: Bytes) -> Box<[u8]> {
    let (keys, hash) = (&table.layout.keys, table.keydir.hash(&key));
    let mut sort_key = encode::key(&keys.place(&keys.shown(key)));
    if !keys.is_plain() {
        // Different keys can have the same typed value.
        sort_key.extend_from_slice(&hash.to_bytes());
    }
    sort_key.into()
}
