//! Receives a log from another replica, into a directory beside the one that it will replace.
//!
//! Nothing of it counts before the journal says so. Each batch is checked as it comes, with what lies outside of its checksum, and the
//! segments are noted as those that a cleaner writes are: Raft has no entries of them here.
//!
//! A transfer that broke off can go on with the files that it has left: they are read and checked as if they came again.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::batch_reader::BatchCursor;
use super::error::LogError;
use super::files::{LEADER_EPOCH_CHECKPOINT, LOG, LogFiles, SNAPSHOT, TXN_INDEX, parse_name};
use super::segment::create_or_empty;
use super::sibling_dirs::name_beside;
use crate::disk::{Disk, DiskFile, read_exact_at, write_all_at};
use crate::journal::{CleanedSegment, EpochStart};
use crate::leader_epochs::LeaderEpochs;
use crate::planted::{Bug, is_planted};
use crate::producer_state::{Appendix, ProducerStates};
use crate::record_batch::{BatchHeader, HEADER_LEN, Marker, verify_crc};
use crate::txn_index::{self, Aborted, Finder, Witness};

/// What the name of such a directory ends in.
pub const INSTALL: &str = "install";
/// Bytes that are read at once.
const READ_AT_ONCE: u64 = 256 << 10;
/// Bytes that are synced at once.
const SYNCED_AT_ONCE: u64 = 16 << 20;
/// Bytes that go to the device at once, ahead of their sync. The syncs of other logs on the disk wait for such a burst.
const WRITEBACK_BYTES: u64 = 1 << 20;

/// A segment as the replica that has it announces it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Outline {
    /// The offset in its name.
    pub base_offset: i64,
    /// Where the next one begins.
    pub end_offset: i64,
    /// Its bytes.
    pub size: u64,
    /// Of one whose offsets may have gaps: see [`CleanedSegment::stamps`].
    pub stamps: Option<u32>,
}

impl Outline {
    fn unannounced(base_offset: i64) -> Self {
        Outline {
            base_offset,
            end_offset: i64::MAX,
            size: u64::MAX,
            stamps: Some(0),
        }
    }
}

/// The first bytes of a file, known by their checksum.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Beginning {
    /// How many.
    pub len: u64,
    /// Their CRC32C.
    pub crc: u32,
}

impl Beginning {
    /// Reads so many bytes of a file.
    pub fn of(file: &dyn DiskFile, len: u64) -> io::Result<Self> {
        let mut crc = 0;
        for piece in pieces(file, len) {
            crc = crc32c::crc32c_append(crc, &piece?);
        }
        Ok(Beginning { len, crc })
    }
}

/// Why a log is not taken over.
#[derive(Debug, thiserror::Error)]
pub enum IncomingError {
    /// What the other replica has sent cannot be: its log may be damaged.
    #[error("another replica sent {0}")]
    Wrong(String),
    /// The disk here.
    #[error(transparent)]
    Disk(#[from] LogError),
}

/// A log on its way.
pub struct IncomingLog {
    files: LogFiles,
    /// Whole segments, which are synced.
    segments: Vec<CleanedSegment>,
    current: Option<Current>,
    epochs: LeaderEpochs,
    /// What is remembered of producers, from `producers_from` on by the batches that come.
    producers: ProducerStates,
    producers_from: i64,
    /// When it came: by that producers are remembered, as by who got their batches one by one.
    came_ms: i64,
    /// Aborted transactions are found in the batches that come.
    finder: Finder,
    appendix: Appendix,
}

/// The segment that is being written.
struct Current {
    outline: Outline,
    file: Arc<dyn DiskFile>,
    path: PathBuf,
    place: BatchCursor,
    /// Bytes of the batches that were checked.
    checked: u64,
    /// Bytes that the file has, and those of them that are synced.
    written: u64,
    synced: u64,
    /// The file was there whole. It may be another program's, too, so it is neither written nor synced.
    is_given: bool,
    /// The beginning of the next batch.
    rest: Vec<u8>,
    aborted: Vec<Aborted>,
}

/// Where a partition's log is written that comes from another replica.
pub fn install_dir(dir: &Path) -> PathBuf {
    name_beside(dir, &format!(".{INSTALL}"))
}

impl IncomingLog {
    /// Begins one for the partition of this directory. Of what an earlier try has left, the files of the segments `kept` stay, which
    /// are sorted: name some only if that try was [paused](Self::pause). `producers` is what was remembered of them at an offset.
    pub fn begin(
        files: &LogFiles,
        kept: &[Outline],
        epochs: &[EpochStart],
        (producers, producers_from): (&[u8], i64),
        now_ms: i64,
    ) -> Result<Self, IncomingError> {
        let producers = ProducerStates::decode_snapshot(producers, usize::MAX)
            .map_err(|error| IncomingError::Wrong(format!("an unreadable producer snapshot: {error}")))?;
        let mut starts = LeaderEpochs::default();
        for epoch in epochs {
            match i32::try_from(epoch.term) {
                Ok(term) if epoch.start >= 0 => _ = starts.assign(term, epoch.start),
                _ => return Err(IncomingError::Wrong(format!("an invalid epoch: {epoch:?}"))),
            }
        }
        let dir = install_dir(&files.dir);
        clear(&*files.disk, &dir, kept).map_err(|error| LogError::io("clear", &dir, error))?;
        Ok(IncomingLog {
            files: LogFiles::new(files.disk.clone(), dir),
            segments: Vec::new(),
            current: None,
            epochs: starts,
            producers,
            producers_from,
            came_ms: now_ms,
            finder: Finder::default(),
            appendix: Appendix::default(),
        })
    }

    /// What an earlier try has left of a segment, if that can be its beginning.
    pub fn left_of(&self, outline: &Outline) -> Result<Option<Beginning>, LogError> {
        let path = self.files.path(outline.base_offset, LOG);
        let left = self.files.disk.open(&path).and_then(|file| {
            let len = Some(file.len()?).filter(|len| (1..=outline.size).contains(len));
            len.map(|len| Beginning::of(&*file, len)).transpose()
        });
        match left {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            left => left.map_err(|error| LogError::io("read", path, error)),
        }
    }

    /// The next segment comes, but for so many bytes at its beginning that its file has already.
    pub fn begin_segment(&mut self, outline: Outline, kept: u64) -> Result<(), IncomingError> {
        let current = self.open_segment(outline, kept, false)?;
        let (file, path) = (current.file.clone(), current.path.clone());
        for piece in pieces(&*file, kept) {
            self.write(&piece.map_err(|error| LogError::io("read", &path, error))?)?;
        }
        Ok(())
    }

    fn open_segment(&mut self, outline: Outline, kept: u64, is_given: bool) -> Result<&Current, IncomingError> {
        let follows = self
            .segments
            .last()
            .is_none_or(|it| it.end_offset == outline.base_offset);
        if self.current.is_some() || !follows || !(0..outline.end_offset).contains(&outline.base_offset) {
            return Err(wrong("a segment that does not follow the previous one"));
        }
        let path = self.files.path(outline.base_offset, LOG);
        let file = match kept {
            0 if !is_given => create_or_empty(&*self.files.disk, &path),
            _ => self.files.disk.open(&path),
        };
        let file = file.map_err(|error| LogError::io("create", &path, error))?;
        Ok(self.current.insert(Current {
            outline,
            file,
            path,
            place: BatchCursor::at(outline.base_offset),
            checked: 0,
            written: kept,
            synced: kept,
            is_given,
            rest: Vec::new(),
            aborted: Vec::new(),
        }))
    }

    /// The next segment comes, and nobody knows yet how long it will be. Its offsets may have gaps.
    pub fn begin_unannounced(&mut self, base_offset: i64) -> Result<(), IncomingError> {
        self.begin_segment(Outline::unannounced(base_offset), 0)
    }

    /// The same where its file is in the directory already. Its bytes still come, to be checked; the caller sees to its sync.
    pub fn begin_given(&mut self, base_offset: i64) -> Result<(), IncomingError> {
        self.open_segment(Outline::unannounced(base_offset), 0, true).map(drop)
    }

    /// Adds a segment whose file is in the directory already, without reading it; the caller sees to its sync. It is verified before its
    /// first fetch. Such segments come first, and the last one ends at the offset of the producer snapshot.
    ///
    /// `aborted_from` is the lowest first offset of the aborted transactions whose markers it has. They are found on first use.
    pub fn add_unread(
        &mut self,
        offsets: Range<i64>,
        size: u64,
        aborted_from: Option<i64>,
    ) -> Result<(), IncomingError> {
        let follows = self.segments.last().is_none_or(|it| it.end_offset == offsets.start);
        if self.current.is_some() || !follows || offsets.is_empty() || offsets.end > self.producers_from {
            return Err(wrong("a segment that does not follow the previous one"));
        }
        self.appendix.aborted.extend(aborted_from.map(|lowest_first| Witness {
            segment_base: offsets.start,
            lowest_first,
            tally: None,
        }));
        self.segments.push(CleanedSegment {
            base_offset: offsets.start,
            end_offset: offsets.end,
            size,
            stamps: CleanedSegment::UNKNOWN_STAMPS,
        });
        if offsets.end == self.producers_from {
            let producers = self.producers.iter();
            let open = producers.filter_map(|(id, entry)| Some((id, entry.transaction_first_offset()?)));
            self.finder = Finder::with_open(open.collect());
        }
        Ok(())
    }

    /// An unannounced segment ends with the batches that have come, and the next one begins at this offset. On return they are synced.
    pub fn end_unannounced(&mut self, end_offset: i64) -> Result<(), IncomingError> {
        let is_whole = |current: &&mut Current| current.rest.is_empty() && current.place.offset <= end_offset;
        let current = self.current.as_mut().filter(is_whole);
        let current = current.ok_or_else(|| wrong("a segment with an unexpected end"))?;
        current.outline.end_offset = end_offset;
        current.outline.size = current.checked;
        current.outline.stamps = Some(current.place.stamps());
        self.end_segment()
    }

    /// An epoch that was not announced begins with a batch that has not come yet.
    pub fn begin_epoch(&mut self, epoch: i32, start: i64) {
        self.epochs.assign(epoch, start);
    }

    /// Takes the next bytes of the segment.
    pub fn write(&mut self, bytes: &[u8]) -> Result<(), IncomingError> {
        let current = self.current.as_mut().ok_or_else(|| wrong("data outside a segment"))?;
        let mut bytes_here = std::mem::take(&mut current.rest);
        bytes_here.extend_from_slice(bytes);
        if current.checked + bytes_here.len() as u64 > current.outline.size {
            return Err(wrong("more bytes than announced"));
        }
        let mut whole = 0;
        while let Some(header) = current.check(&bytes_here[whole..], &self.epochs)? {
            let marker = Marker::read(&header, &bytes_here[whole..]);
            current.aborted.extend(self.finder.see(&header, marker));
            if header.base_offset >= self.producers_from {
                self.producers.record_with(&header, marker, self.came_ms);
            }
            whole += header.size();
        }
        if !current.is_given {
            current.write(&bytes_here[..whole])?;
        }
        bytes_here.drain(..whole);
        current.rest = bytes_here;
        Ok(())
    }

    /// All bytes of the segment have come. On return they are synced.
    pub fn end_segment(&mut self) -> Result<(), IncomingError> {
        let mut current = self
            .current
            .take()
            .ok_or_else(|| wrong("an end marker outside a segment"))?;
        let (outline, stamps) = (current.outline, current.place.stamps());
        let is_whole = match outline.stamps {
            Some(announced) => announced == stamps || announced == CleanedSegment::UNKNOWN_STAMPS,
            None => current.place.offset == outline.end_offset,
        };
        if !is_whole || current.checked != outline.size {
            return Err(wrong("batches that differ from those announced"));
        }
        match current.is_given {
            true => current.check_length()?,
            false => current.sync()?,
        }
        if let Some(witness) = Witness::of(outline.base_offset, &current.aborted) {
            let path = self.files.path(outline.base_offset, TXN_INDEX);
            self.write_whole(&path, &txn_index::encode(&current.aborted))?;
            self.appendix.aborted.push(witness);
        }
        self.segments.push(CleanedSegment {
            base_offset: outline.base_offset,
            end_offset: outline.end_offset,
            size: outline.size,
            stamps,
        });
        Ok(())
    }

    /// Nothing more comes for now. On return all that is written is synced, and another try may go on with it: a file whose sync has
    /// failed can read right and still be lost.
    pub fn pause(self) -> Result<(), LogError> {
        self.current.map_or(Ok(()), |mut current| current.sync())
    }

    /// All segments are here: adds an empty one behind them, at `end`, and what belongs to the log there. On return all of it is
    /// durable.
    pub fn finish(self, end: i64) -> Result<Vec<CleanedSegment>, IncomingError> {
        let is_whole = self.current.is_none() && self.segments.last().is_none_or(|last| last.end_offset == end);
        if !is_whole && !is_planted(Bug::PartialInstall) {
            return Err(wrong("too few segments"));
        }
        let others = [
            (self.files.path(end, LOG), Vec::new()),
            (
                self.files.path(end, SNAPSHOT),
                self.producers.encode_snapshot_with(&self.appendix),
            ),
            (self.files.dir.join(LEADER_EPOCH_CHECKPOINT), self.epochs.encode()),
        ];
        for (path, content) in others {
            self.write_whole(&path, &content)?;
        }
        self.files.sync_names()?;
        Ok(self.segments)
    }

    /// Writes a small file, and syncs it.
    fn write_whole(&self, path: &Path, content: &[u8]) -> Result<(), LogError> {
        let written = create_or_empty(&*self.files.disk, path).and_then(|file| {
            write_all_at(&*file, &[content], 0)?;
            sync(&*file)
        });
        written.map_err(|error| LogError::io("write", path, error))
    }
}

impl Current {
    /// Checks and passes the batch that these bytes begin with; `None` while it is not whole.
    fn check(&mut self, bytes: &[u8], epochs: &LeaderEpochs) -> Result<Option<BatchHeader>, IncomingError> {
        if bytes.len() < HEADER_LEN {
            return Ok(None);
        }
        let next = self.place.offset;
        let misfit = || IncomingError::Wrong(format!("an invalid batch at offset {next}"));
        let header = BatchHeader::parse(bytes).map_err(|_| misfit())?;
        let has_gaps = self.outline.stamps.is_some();
        let fits = (header.base_offset == next || (has_gaps && header.base_offset > next))
            && (0..self.outline.end_offset.saturating_sub(header.base_offset))
                .contains(&header.last_offset_delta.into())
            && self.checked + header.size() as u64 <= self.outline.size
            && epochs
                .epoch_for_offset(header.base_offset)
                .is_none_or(|epoch| epoch == header.leader_epoch);
        if !fits {
            return Err(misfit());
        }
        let Some(batch) = bytes.get(..header.size()) else {
            return Ok(None);
        };
        verify_crc(batch, &header).map_err(|_| misfit())?;
        self.place.pass(&header, batch);
        self.checked += batch.len() as u64;
        Ok(Some(header))
    }

    /// Writes the batches that were checked last, as far as the file lacks them.
    fn write(&mut self, batches: &[u8]) -> Result<(), LogError> {
        let lacking = self.checked.saturating_sub(self.written) as usize;
        let written = write_all_at(&*self.file, &[&batches[batches.len() - lacking..]], self.written);
        written.map_err(|error| LogError::io("write", &self.path, error))?;
        let bursts = self.written / WRITEBACK_BYTES;
        self.written += lacking as u64;
        if self.written / WRITEBACK_BYTES > bursts {
            self.file.start_writeback(self.written - self.written % WRITEBACK_BYTES);
        }
        match self.written - self.synced >= SYNCED_AT_ONCE {
            true => self.sync(),
            false => Ok(()),
        }
    }

    fn check_length(&self) -> Result<(), IncomingError> {
        let len = self.file.len();
        match len.map_err(|error| LogError::io("measure", &self.path, error))? == self.checked {
            true => Ok(()),
            false => Err(wrong("batches that differ from those in the file")),
        }
    }

    fn sync(&mut self) -> Result<(), LogError> {
        sync(&*self.file).map_err(|error| LogError::io("sync", &self.path, error))?;
        self.synced = self.written;
        Ok(())
    }
}

fn sync(file: &dyn DiskFile) -> io::Result<()> {
    match is_planted(Bug::InstallBeforeSync) {
        true => Ok(()),
        false => file.sync_data(),
    }
}

/// Sees to it that the directory is there, with nothing in it but files of these segments.
fn clear(disk: &dyn Disk, dir: &Path, kept: &[Outline]) -> io::Result<()> {
    if kept.is_empty() {
        disk.remove_dir_all(dir)?;
    }
    disk.create_dir_all(dir)?;
    for entry in disk.list(dir)? {
        let is_kept = |(base, suffix)| suffix == LOG && kept.binary_search_by_key(&base, |it| it.base_offset).is_ok();
        if !parse_name(&entry.name).is_some_and(is_kept) {
            disk.remove_file(&dir.join(entry.name))?;
        }
    }
    Ok(())
}

/// The first `len` bytes of a file.
fn pieces(file: &dyn DiskFile, len: u64) -> impl Iterator<Item = io::Result<Vec<u8>>> {
    (0..len).step_by(READ_AT_ONCE as usize).map(move |at| {
        let mut piece = vec![0; (len - at).min(READ_AT_ONCE) as usize];
        read_exact_at(file, &mut piece, at).map(|()| piece)
    })
}

fn wrong(what: &str) -> IncomingError {
    IncomingError::Wrong(what.to_owned())
}
