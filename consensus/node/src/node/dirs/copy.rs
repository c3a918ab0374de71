//! The copy of a partition's directory on another disk: made piece by piece while the partition serves, and ended when it is closed.
//!
//! Invariant: what is copied while it serves is committed, so it is never cut; and it counts only as long as the log has that very
//! segment, in whose place the cleaner may have put another.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use storage::disk::{DiskFile, read_exact_at, write_all_at};
use storage::log::{CLEANED, DELETED, ENTRIES, INDEX, KEYS, LOG, LogFiles, LogReader, Segment, TIME_INDEX, parse_name};
use storage::planted::{Bug, is_planted};

use crate::store::dirs::LogDir;

/// Bytes that are read and written at once.
const PIECE: u64 = 1 << 20;
/// What is made of a closed segment and may be large. Each is checked before it is used, so an old one does no harm.
const DERIVED: [&str; 3] = [INDEX, TIME_INDEX, KEYS];

/// A copy under way.
pub(super) struct Copy {
    to: Arc<LogDir>,
    pub(super) dir: PathBuf,
    /// By their base offsets.
    segments: BTreeMap<i64, Copied>,
    /// Other files that were copied ahead, with their lengths.
    ahead: BTreeMap<String, u64>,
    has_saved_indexes: bool,
}

struct Copied {
    of: Weak<Segment>,
    len: u64,
    /// All of it is, and what is made of it.
    is_whole: bool,
}

impl Copy {
    /// Begins one in `dir`, where whatever was there goes.
    pub(super) fn begin(to: Arc<LogDir>, dir: PathBuf) -> io::Result<Self> {
        to.disk.remove_dir_all(&dir)?;
        to.disk.create_dir_all(&dir)?;
        Ok(Copy {
            to,
            dir,
            segments: BTreeMap::new(),
            ahead: BTreeMap::new(),
            has_saved_indexes: false,
        })
    }

    /// Bytes of batches that it has.
    pub(super) fn size(&self) -> u64 {
        self.segments.values().map(|it| it.len).sum()
    }

    /// The base offset of the first segment that it does not have whole.
    pub(super) fn reaches(&self) -> i64 {
        let open = self.segments.iter().find(|(_, it)| !it.is_whole);
        open.or(self.segments.last_key_value()).map_or(0, |(base, _)| *base)
    }

    /// Copies about `budget` bytes of what is committed, and syncs them. Answers how many: fewer where there were no more.
    pub(super) fn advance(&mut self, log: &LogReader, budget: u64) -> io::Result<u64> {
        let committed = log.high_watermark();
        let segments = log.segments();
        self.forget_gone(&segments)?;
        let mut bytes = 0;
        for segment in segments
            .iter()
            .take_while(|it| it.base_offset() <= committed.segment_base)
        {
            let base = segment.base_offset();
            let (from, is_whole) = self.segments.get(&base).map_or((0, false), |it| (it.len, it.is_whole));
            if is_whole {
                continue;
            }
            let is_closed = base < committed.segment_base;
            let end = if is_closed {
                segment.size()
            } else {
                committed.position.min(segment.size())
            };
            let len = end.min(from + budget - bytes).max(from);
            match self.write(&name_of(base, LOG), &**segment.file(), from..len, true) {
                // Retention or the cleaner has taken it meanwhile: the next step sees what is in its place.
                Err(_) if !log.segments().iter().any(|it| Arc::ptr_eq(it, segment)) => {
                    self.segments.insert(base, Copied::of_none());
                    return Ok(budget);
                }
                written => written?,
            }
            bytes += len - from;
            let (of, is_whole) = (Arc::downgrade(segment), is_closed && len == end);
            self.segments.insert(base, Copied { of, len, is_whole });
            for suffix in DERIVED.iter().filter(|_| is_whole) {
                bytes += self.copy_ahead(log.files(), name_of(base, suffix))?;
            }
            if bytes >= budget {
                return Ok(bytes);
            }
        }
        if !std::mem::replace(&mut self.has_saved_indexes, true) {
            for entry in log.files().disk.list(&log.files().dir)? {
                if matches!(parse_name(&entry.name), Some((_, ENTRIES))) {
                    bytes += self.copy_ahead(log.files(), entry.name)?;
                }
            }
        }
        Ok(bytes)
    }

    /// Makes it what the log's directory is, durably. Nobody changes that any more. `is_replacing`: the journal knows of a cleaned
    /// segment that may not have its name yet.
    pub(super) fn end(&mut self, log: &LogReader, is_replacing: bool) -> io::Result<()> {
        self.forget_gone(&log.segments())?;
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
                _ => self.ahead.get(&entry.name).copied().filter(|it| *it == len),
            };
            if from != Some(len) {
                let syncs = !is_planted(Bug::MovedBeforeSync);
                self.write(&entry.name, &*file, from.unwrap_or(0)..len, syncs)?;
            }
        }
        self.to.disk.sync_dir(&self.dir)?;
        self.to.disk.sync_dir(&self.to.path)
    }

    /// Removes what is of segments that the log has no more.
    fn forget_gone(&mut self, segments: &[Arc<Segment>]) -> io::Result<()> {
        let is_gone = |base: &i64, copied: &mut Copied| {
            let place = segments.binary_search_by_key(base, |it| it.base_offset());
            !place.is_ok_and(|place| std::ptr::eq(Arc::as_ptr(&segments[place]), copied.of.as_ptr()))
        };
        let gone: Vec<_> = self.segments.extract_if(.., is_gone).collect();
        for (base, _) in gone {
            for name in DERIVED.iter().chain([&LOG]).map(|suffix| name_of(base, suffix)) {
                self.remove(&self.dir.join(&name))?;
                self.ahead.remove(&name);
            }
        }
        Ok(())
    }

    /// Copies a file that may not be there, or be replaced meanwhile; its bytes.
    fn copy_ahead(&mut self, from: &LogFiles, name: String) -> io::Result<u64> {
        let copy = || {
            let file = from.disk.open(&from.dir.join(&name))?;
            let len = file.len()?;
            self.write(&name, &*file, 0..len, true).map(|()| len)
        };
        match copy() {
            Ok(len) => {
                self.ahead.insert(name, len);
                Ok(len)
            }
            // The end sees to it.
            Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::UnexpectedEof) => Ok(0),
            Err(error) => Err(error),
        }
    }

    /// Adds bytes of a file to its copy, which ends where they begin, or is made anew where that is the file's beginning.
    fn write(&self, name: &str, source: &dyn DiskFile, bytes: std::ops::Range<u64>, syncs: bool) -> io::Result<()> {
        let path = self.dir.join(name);
        let file = match bytes.start {
            0 => self.remove(&path).and_then(|()| self.to.disk.create(&path))?,
            _ => self.to.disk.open(&path)?,
        };
        let mut piece = vec![0; PIECE.min(bytes.end - bytes.start) as usize];
        for position in bytes.clone().step_by(PIECE as usize) {
            let piece = &mut piece[..PIECE.min(bytes.end - position) as usize];
            read_exact_at(source, piece, position)?;
            write_all_at(&*file, &[piece], position)?;
        }
        if syncs { file.sync_data() } else { Ok(()) }
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        match self.to.disk.remove_file(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed,
        }
    }
}

impl Copied {
    /// Of a segment that is gone.
    fn of_none() -> Self {
        Copied {
            of: Weak::new(),
            len: 0,
            is_whole: false,
        }
    }
}

fn name_of(base: i64, suffix: &str) -> String {
    format!("{base:020}.{suffix}")
}
