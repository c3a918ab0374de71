//! Copies a partition directory to another disk: incrementally while the partition is online, and the remainder after
//! it is closed.
//!
//! Invariant: only committed data is copied while online, so it is never truncated. A copied segment is valid only
//! while the log still has that same segment, which the cleaner may replace.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::{Arc, Weak};

use storage::disk::{DiskFile, read_exact_at, remove_if_exists, write_all_at};
use storage::log::{CLEANED, DELETED, ENTRIES, INDEX, KEYS, LOG, LogFiles, LogReader, Segment, TIME_INDEX, parse_name};
use storage::planted::Bug;

use crate::store::dirs::LogDir;

const CHUNK_BYTES: u64 = 1 << 20;
/// Potentially large files derived from a closed segment. Each is validated before use, so a stale copy is harmless.
const DERIVED_SUFFIXES: [&str; 3] = [INDEX, TIME_INDEX, KEYS];

pub(super) struct LogCopy {
    to: Arc<LogDir>,
    pub(super) dir: PathBuf,
    /// Keyed by base offset.
    segments: BTreeMap<i64, CopiedSegment>,
    /// Other files copied while the partition was online, with their lengths.
    precopied: BTreeMap<String, u64>,
    has_saved_indexes: bool,
}

#[derive(Default)]
struct CopiedSegment {
    source: Weak<Segment>,
    len: u64,
    /// The whole segment and its derived files have been copied.
    is_done: bool,
}

impl LogCopy {
    /// Starts a copy in `dir`, removing any previous contents.
    pub(super) fn begin(to: Arc<LogDir>, dir: PathBuf) -> io::Result<Self> {
        to.disk.remove_dir_all(&dir)?;
        to.disk.create_dir_all(&dir)?;
        Ok(LogCopy {
            to,
            dir,
            segments: BTreeMap::new(),
            precopied: BTreeMap::new(),
            has_saved_indexes: false,
        })
    }

    /// The segment bytes copied so far.
    pub(super) fn size(&self) -> u64 {
        self.segments.values().map(|it| it.len).sum()
    }

    /// The base offset of the first segment that is not completely copied.
    pub(super) fn copied_offset(&self) -> i64 {
        let open = self.segments.iter().find(|(_, it)| !it.is_done);
        open.or(self.segments.last_key_value()).map_or(0, |(base, _)| *base)
    }

    /// Copies and syncs about `budget` bytes of committed data. Returns the bytes copied, which is less once the copy
    /// has caught up.
    pub(super) fn advance(&mut self, log: &LogReader, budget: u64) -> io::Result<u64> {
        let committed = log.high_watermark();
        let segments = log.segments();
        self.remove_stale_segments(&segments)?;
        let mut bytes = 0;
        for segment in segments
            .iter()
            .take_while(|it| it.base_offset() <= committed.segment_base)
        {
            let base = segment.base_offset();
            let (from, is_done) = self.segments.get(&base).map_or((0, false), |it| (it.len, it.is_done));
            if is_done {
                continue;
            }
            let is_closed = base < committed.segment_base;
            let end = if is_closed {
                segment.size()
            } else {
                committed.position.min(segment.size())
            };
            let len = end.min(from + budget - bytes).max(from);
            let copy = self.copy_range(&file_name(base, LOG), &**segment.file(), from..len);
            match copy.and_then(|copy| copy.sync_data()) {
                // Retention or compaction removed the segment meanwhile. The next step picks up its replacement.
                Err(_) if !log.segments().iter().any(|it| Arc::ptr_eq(it, segment)) => {
                    self.segments.insert(base, CopiedSegment::default()); // marks the copy as stale
                    return Ok(budget);
                }
                written => written?,
            }
            bytes += len - from;
            let (source, is_done) = (Arc::downgrade(segment), is_closed && len == end);
            self.segments.insert(base, CopiedSegment { source, len, is_done });
            for suffix in DERIVED_SUFFIXES.iter().filter(|_| is_done) {
                bytes += self.precopy_file(log.files(), file_name(base, suffix))?;
            }
            if bytes >= budget {
                return Ok(bytes);
            }
        }
        if !std::mem::replace(&mut self.has_saved_indexes, true) {
            for entry in log.files().disk.list(&log.files().dir)? {
                if matches!(parse_name(&entry.name), Some((_, ENTRIES))) {
                    bytes += self.precopy_file(log.files(), entry.name)?;
                }
            }
        }
        Ok(bytes)
    }

    /// Copies and syncs the remainder. The source must no longer change. `is_replacing`: the journal records a cleaned
    /// segment that may not have been renamed yet.
    pub(super) fn finish(&mut self, log: &LogReader, is_replacing: bool) -> io::Result<()> {
        log.write_tail()?;
        self.remove_stale_segments(&log.segments())?;
        let LogFiles { disk, dir, .. } = log.files();
        let mut entries = disk.list(dir)?;
        entries.retain(|entry| {
            let is = |suffix| entry.name.ends_with(suffix);
            !(entry.is_dir || is(DELETED) || is(".tmp") || (is(CLEANED) && !is_replacing))
        });
        for found in self.to.disk.list(&self.dir)? {
            if entries.binary_search(&found).is_err() {
                self.to.disk.remove_file(&self.dir.join(&found.name))?;
            }
        }
        for entry in entries {
            let file = disk.open(&dir.join(&entry.name))?;
            let len = file.len()?;
            let from = match parse_name(&entry.name) {
                Some((base, LOG)) => self.segments.get(&base).map(|it| it.len).filter(|it| *it <= len),
                _ => self.precopied.get(&entry.name).copied().filter(|it| *it == len),
            };
            if from != Some(len) {
                let copy = self.copy_range(&entry.name, &*file, from.unwrap_or(0)..len)?;
                if !Bug::MovedBeforeSync.is_planted() {
                    copy.sync_data()?;
                }
            }
        }
        self.to.disk.sync_dir(&self.dir)?;
        self.to.disk.sync_dir(&self.to.path)
    }

    /// Removes the copies of segments that the log no longer has.
    fn remove_stale_segments(&mut self, segments: &[Arc<Segment>]) -> io::Result<()> {
        let is_gone = |base: &i64, copied: &mut CopiedSegment| {
            let index = segments.binary_search_by_key(base, |it| it.base_offset());
            !index.is_ok_and(|index| std::ptr::eq(Arc::as_ptr(&segments[index]), copied.source.as_ptr()))
        };
        let gone: Vec<_> = self.segments.extract_if(.., is_gone).collect();
        for (base, _) in gone {
            for name in DERIVED_SUFFIXES
                .iter()
                .chain([&LOG])
                .map(|suffix| file_name(base, suffix))
            {
                remove_if_exists(&*self.to.disk, &self.dir.join(&name))?;
                self.precopied.remove(&name);
            }
        }
        Ok(())
    }

    /// Copies a file that may be missing or concurrently replaced. Returns the bytes copied.
    fn precopy_file(&mut self, from: &LogFiles, name: String) -> io::Result<u64> {
        let copy = || {
            let file = from.disk.open(&from.dir.join(&name))?;
            let len = file.len()?;
            self.copy_range(&name, &*file, 0..len)?.sync_data().map(|()| len)
        };
        match copy() {
            Ok(len) => {
                self.precopied.insert(name, len);
                Ok(len)
            }
            // `finish` copies it.
            Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::UnexpectedEof) => Ok(0),
            Err(error) => Err(error),
        }
    }

    /// Appends a byte range of `source` to its copy, and returns the copy unsynced. A range that starts at 0 recreates the file.
    fn copy_range(&self, name: &str, source: &dyn DiskFile, bytes: Range<u64>) -> io::Result<Arc<dyn DiskFile>> {
        let path = self.dir.join(name);
        let file = match bytes.start {
            0 => remove_if_exists(&*self.to.disk, &path).and_then(|()| self.to.disk.create(&path))?,
            _ => self.to.disk.open(&path)?,
        };
        let mut chunk = vec![0; CHUNK_BYTES.min(bytes.end - bytes.start) as usize];
        for position in bytes.clone().step_by(CHUNK_BYTES as usize) {
            let chunk = &mut chunk[..CHUNK_BYTES.min(bytes.end - position) as usize];
            read_exact_at(source, chunk, position)?;
            write_all_at(&*file, &[chunk], position)?;
        }
        Ok(file)
    }
}

fn file_name(base: i64, suffix: &str) -> String {
    format!("{base:020}.{suffix}")
}
