//! Receives a log from another replica into a staging directory next to the partition's.
//!
//! The staged log takes effect only once the journal records it. Each batch is verified on arrival, including the
//! fields outside its CRC. The segments are journaled like compacted ones, because this replica has no Raft entries for
//! them.
//!
//! An interrupted transfer can resume: the staged files are reread and verified like newly received data.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::batch_reader::BatchCursor;
use super::error::{LogError, io_error};
use super::files::{LEADER_EPOCH_CHECKPOINT, LOG, LogFiles, SNAPSHOT, TXN_INDEX, parse_name};
use super::segment::create_or_truncate;
use super::sibling_dirs::sibling_path;
use crate::disk::{Disk, DiskFile, read_exact_at, write_all_at};
use crate::journal::{CleanedSegment, EpochStart};
use crate::leader_epochs::LeaderEpochs;
use crate::planted::Bug;
use crate::producer_state::{Appendix, ProducerStates};
use crate::record_batch::{BatchHeader, HEADER_LEN, Marker, verify_crc};
use crate::txn_index::{self, Aborted, Finder, Witness};

/// Suffix of the staging directory.
pub const INSTALL: &str = "install";
const READ_CHUNK_BYTES: u64 = 256 << 10;
/// Bytes written between syncs.
const SYNC_INTERVAL_BYTES: u64 = 16 << 20;
/// Writeback starts after this many bytes. Larger bursts would delay the syncs of other logs on the disk.
const WRITEBACK_BYTES: u64 = 1 << 20;

/// The sender's description of a segment, sent before its data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Outline {
    pub base_offset: i64,
    /// Base offset of the next segment.
    pub end_offset: i64,
    pub size: u64,
    /// Set if the segment may have offset gaps: see [`CleanedSegment::stamps`].
    pub stamps: Option<u32>,
}

impl Outline {
    fn of_unknown_size(base_offset: i64) -> Self {
        Outline {
            base_offset,
            end_offset: i64::MAX,
            size: u64::MAX,
            stamps: Some(0),
        }
    }
}

/// A file prefix, identified by its length and checksum.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Beginning {
    pub len: u64,
    /// CRC32C of the prefix.
    pub crc: u32,
}

impl Beginning {
    /// Checksums the first `len` bytes of a file.
    pub fn of(file: &dyn DiskFile, len: u64) -> io::Result<Self> {
        let mut crc = 0;
        for chunk in read_chunks(file, len) {
            crc = crc32c::crc32c_append(crc, &chunk?);
        }
        Ok(Beginning { len, crc })
    }
}

/// Why a snapshot install failed.
#[derive(Debug, thiserror::Error)]
pub enum IncomingError {
    /// The sender's data is invalid. Its log may be corrupt.
    #[error("another replica sent {0}")]
    Wrong(String),
    /// A local I/O error.
    #[error(transparent)]
    Disk(#[from] LogError),
}

/// A log that is being received.
pub struct IncomingLog {
    files: LogFiles,
    /// Completed, synced segments.
    segments: Vec<CleanedSegment>,
    current: Option<IncomingSegment>,
    epochs: LeaderEpochs,
    /// Producer state: the sender's snapshot, plus the received batches from `producers_from` on.
    producers: ProducerStates,
    producers_from: i64,
    /// Used as the producers' last activity time, as in normal replication.
    received_ms: i64,
    /// Finds the aborted transactions in the received batches.
    finder: Finder,
    appendix: Appendix,
}

/// The segment that is being written.
struct IncomingSegment {
    outline: Outline,
    file: Arc<dyn DiskFile>,
    path: PathBuf,
    cursor: BatchCursor,
    /// Bytes of the batches that were checked.
    checked: u64,
    /// Bytes written to the file.
    written: u64,
    synced: u64,
    /// The file already exists and may be shared with another program, so it is neither written nor synced.
    preexisting: bool,
    /// The received part of an incomplete batch.
    partial: Vec<u8>,
    aborted: Vec<Aborted>,
}

/// The staging directory for a log received from another replica.
pub fn install_dir(dir: &Path) -> PathBuf {
    sibling_path(dir, &format!(".{INSTALL}"))
}

impl IncomingLog {
    /// Starts receiving a log. Staged files of the sorted `kept` segments are reused, which is safe only if the
    /// previous attempt was [paused](Self::pause). `producers` is a producer snapshot as of `producers_from`.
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
        reset_staging_dir(&*files.disk, &dir, kept).map_err(io_error("clear", &dir))?;
        Ok(IncomingLog {
            files: LogFiles::new(files.disk.clone(), dir),
            segments: Vec::new(),
            current: None,
            epochs: starts,
            producers,
            producers_from,
            received_ms: now_ms,
            finder: Finder::default(),
            appendix: Appendix::default(),
        })
    }

    /// Describes the file that an earlier attempt staged for this segment, if it could be a prefix of it.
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

    /// Starts the next segment, reusing the first `kept` bytes of its staged file.
    pub fn begin_segment(&mut self, outline: Outline, kept: u64) -> Result<(), IncomingError> {
        let current = self.open_segment(outline, kept, false)?;
        let (file, path) = (current.file.clone(), current.path.clone());
        for chunk in read_chunks(&*file, kept) {
            self.write(&chunk.map_err(io_error("read", &path))?)?;
        }
        Ok(())
    }

    fn open_segment(
        &mut self,
        outline: Outline,
        kept: u64,
        preexisting: bool,
    ) -> Result<&IncomingSegment, IncomingError> {
        let follows = self.segments.last().is_none_or(|s| s.end_offset == outline.base_offset);
        if self.current.is_some() || !follows || !(0..outline.end_offset).contains(&outline.base_offset) {
            return Err(invalid("a segment that does not follow the previous one"));
        }
        let path = self.files.path(outline.base_offset, LOG);
        let file = match kept {
            0 if !preexisting => create_or_truncate(&*self.files.disk, &path),
            _ => self.files.disk.open(&path),
        };
        let file = file.map_err(io_error("create", &path))?;
        Ok(self.current.insert(IncomingSegment {
            outline,
            file,
            path,
            cursor: BatchCursor::at(outline.base_offset),
            checked: 0,
            written: kept,
            synced: kept,
            preexisting,
            partial: Vec::new(),
            aborted: Vec::new(),
        }))
    }

    /// Starts a segment of unknown size, whose offsets may have gaps.
    pub fn begin_unannounced(&mut self, base_offset: i64) -> Result<(), IncomingError> {
        self.begin_segment(Outline::of_unknown_size(base_offset), 0)
    }

    /// Like [`Self::begin_unannounced`], for a file already in the directory. The caller still passes its bytes for
    /// verification, and syncs it.
    pub fn begin_existing(&mut self, base_offset: i64) -> Result<(), IncomingError> {
        self.open_segment(Outline::of_unknown_size(base_offset), 0, true)
            .map(drop)
    }

    /// Adds a segment whose file is already in the directory, without reading it; the caller syncs it. It is verified
    /// before its first fetch. Such segments come first, and the last one ends at the offset of the producer snapshot.
    ///
    /// `aborted_from` is the lowest first offset of the transactions aborted in this segment. Its transaction index is
    /// built on first use.
    pub fn add_unread(
        &mut self,
        offsets: Range<i64>,
        size: u64,
        aborted_from: Option<i64>,
    ) -> Result<(), IncomingError> {
        let follows = self.segments.last().is_none_or(|s| s.end_offset == offsets.start);
        if self.current.is_some() || !follows || offsets.is_empty() || offsets.end > self.producers_from {
            return Err(invalid("a segment that does not follow the previous one"));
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
            self.finder = Finder::with_open_txns(open.collect());
        }
        Ok(())
    }

    /// Ends and syncs a segment of unknown size. The next segment starts at `end_offset`.
    pub fn end_unannounced(&mut self, end_offset: i64) -> Result<(), IncomingError> {
        let is_complete =
            |current: &&mut IncomingSegment| current.partial.is_empty() && current.cursor.offset <= end_offset;
        let current = self.current.as_mut().filter(is_complete);
        let current = current.ok_or_else(|| invalid("a segment with an unexpected end"))?;
        current.outline.end_offset = end_offset;
        current.outline.size = current.checked;
        current.outline.stamps = Some(current.cursor.prefix_checksum());
        self.end_segment()
    }

    /// Adds an epoch that was not passed to [`Self::begin`]. Call before writing its first batch.
    pub fn begin_epoch(&mut self, epoch: i32, start: i64) {
        self.epochs.assign(epoch, start);
    }

    /// Verifies and writes the next bytes of the current segment.
    pub fn write(&mut self, bytes: &[u8]) -> Result<(), IncomingError> {
        let current = self.current.as_mut().ok_or_else(|| invalid("data outside a segment"))?;
        let mut buffer = std::mem::take(&mut current.partial);
        buffer.extend_from_slice(bytes);
        if current.checked + buffer.len() as u64 > current.outline.size {
            return Err(invalid("more bytes than announced"));
        }
        let mut verified = 0;
        while let Some(header) = current.verify_next_batch(&buffer[verified..], &self.epochs)? {
            let marker = Marker::read(&header, &buffer[verified..]);
            current.aborted.extend(self.finder.see(&header, marker));
            if header.base_offset >= self.producers_from {
                self.producers.record_with(&header, marker, self.received_ms);
            }
            verified += header.size();
        }
        if !current.preexisting {
            current.write(&buffer[..verified])?;
        }
        buffer.drain(..verified);
        current.partial = buffer;
        Ok(())
    }

    /// Checks that the current segment is complete, and syncs it.
    pub fn end_segment(&mut self) -> Result<(), IncomingError> {
        let mut current = self
            .current
            .take()
            .ok_or_else(|| invalid("an end marker outside a segment"))?;
        let (outline, stamps) = (current.outline, current.cursor.prefix_checksum());
        let is_complete = match outline.stamps {
            Some(announced) => announced == stamps || announced == CleanedSegment::UNKNOWN_STAMPS,
            None => current.cursor.offset == outline.end_offset,
        };
        if !is_complete || current.checked != outline.size {
            return Err(invalid("batches that differ from those announced"));
        }
        match current.preexisting {
            true => current.check_length()?,
            false => current.sync()?,
        }
        if let Some(witness) = Witness::of(outline.base_offset, &current.aborted) {
            let path = self.files.path(outline.base_offset, TXN_INDEX);
            self.write_synced(&path, &txn_index::encode(&current.aborted))?;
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

    /// Syncs the received data so that a later attempt can resume. Never resume after an error: a file whose sync
    /// failed can read correctly without being durable.
    pub fn pause(self) -> Result<(), LogError> {
        self.current.map_or(Ok(()), |mut current| current.sync())
    }

    /// Completes the log with an empty active segment at `end`, a producer snapshot and the leader epochs. Everything
    /// is durable on return.
    pub fn finish(self, end: i64) -> Result<Vec<CleanedSegment>, IncomingError> {
        let is_complete = self.current.is_none() && self.segments.last().is_none_or(|last| last.end_offset == end);
        if !is_complete && !Bug::PartialInstall.is_planted() {
            return Err(invalid("too few segments"));
        }
        let snapshot = self.producers.encode_snapshot_with(&self.appendix);
        self.write_synced(&self.files.path(end, LOG), &[])?;
        self.write_synced(&self.files.path(end, SNAPSHOT), &snapshot)?;
        self.write_synced(&self.files.dir.join(LEADER_EPOCH_CHECKPOINT), &self.epochs.encode())?;
        self.files.sync_dirs()?;
        Ok(self.segments)
    }

    /// Writes a small file, and syncs it.
    fn write_synced(&self, path: &Path, content: &[u8]) -> Result<(), LogError> {
        let written = create_or_truncate(&*self.files.disk, path).and_then(|file| {
            write_all_at(&*file, &[content], 0)?;
            if !Bug::InstallBeforeSync.is_planted() {
                file.sync_data()?;
            }
            Ok(())
        });
        written.map_err(|error| LogError::io("write", path, error))
    }
}

impl IncomingSegment {
    /// Verifies and consumes the batch at the start of `bytes`. Returns `None` if it is incomplete.
    fn verify_next_batch(&mut self, bytes: &[u8], epochs: &LeaderEpochs) -> Result<Option<BatchHeader>, IncomingError> {
        if bytes.len() < HEADER_LEN {
            return Ok(None);
        }
        let next = self.cursor.offset;
        let bad_batch = || IncomingError::Wrong(format!("an invalid batch at offset {next}"));
        let header = BatchHeader::parse(bytes).map_err(|_| bad_batch())?;
        let has_gaps = self.outline.stamps.is_some();
        let fits = (header.base_offset == next || (has_gaps && header.base_offset > next))
            && (0..self.outline.end_offset.saturating_sub(header.base_offset))
                .contains(&header.last_offset_delta.into())
            && self.checked + header.size() as u64 <= self.outline.size
            && epochs
                .epoch_for_offset(header.base_offset)
                .is_none_or(|epoch| epoch == header.leader_epoch);
        if !fits {
            return Err(bad_batch());
        }
        let Some(batch) = bytes.get(..header.size()) else {
            return Ok(None);
        };
        verify_crc(batch, &header).map_err(|_| bad_batch())?;
        self.cursor.advance(&header);
        self.checked += batch.len() as u64;
        Ok(Some(header))
    }

    /// Writes verified batches, skipping any bytes that an earlier attempt already wrote.
    fn write(&mut self, batches: &[u8]) -> Result<(), LogError> {
        let missing = self.checked.saturating_sub(self.written) as usize;
        let written = write_all_at(&*self.file, &[&batches[batches.len() - missing..]], self.written);
        written.map_err(io_error("write", &self.path))?;
        let bursts = self.written / WRITEBACK_BYTES;
        self.written += missing as u64;
        if self.written / WRITEBACK_BYTES > bursts {
            self.file.start_writeback(self.written - self.written % WRITEBACK_BYTES);
        }
        match self.written - self.synced >= SYNC_INTERVAL_BYTES {
            true => self.sync(),
            false => Ok(()),
        }
    }

    fn check_length(&self) -> Result<(), IncomingError> {
        let len = self.file.len();
        match len.map_err(io_error("measure", &self.path))? == self.checked {
            true => Ok(()),
            false => Err(invalid("batches that differ from those in the file")),
        }
    }

    fn sync(&mut self) -> Result<(), LogError> {
        if !Bug::InstallBeforeSync.is_planted() {
            let synced = self.file.sync_data();
            synced.map_err(io_error("sync", &self.path))?;
        }
        self.synced = self.written;
        Ok(())
    }
}

/// Creates the staging directory, and removes all files but those of the `kept` segments.
fn reset_staging_dir(disk: &dyn Disk, dir: &Path, kept: &[Outline]) -> io::Result<()> {
    if kept.is_empty() {
        disk.remove_dir_all(dir)?;
    }
    disk.create_dir_all(dir)?;
    for entry in disk.list(dir)? {
        let is_kept = |(base, suffix)| suffix == LOG && kept.binary_search_by_key(&base, |s| s.base_offset).is_ok();
        if !parse_name(&entry.name).is_some_and(is_kept) {
            disk.remove_file(&dir.join(entry.name))?;
        }
    }
    Ok(())
}

/// Reads the first `len` bytes of a file in chunks.
fn read_chunks(file: &dyn DiskFile, len: u64) -> impl Iterator<Item = io::Result<Vec<u8>>> {
    (0..len).step_by(READ_CHUNK_BYTES as usize).map(move |at| {
        let mut chunk = vec![0; (len - at).min(READ_CHUNK_BYTES) as usize];
        read_exact_at(file, &mut chunk, at).map(|()| chunk)
    })
}

fn invalid(what: &str) -> IncomingError {
    IncomingError::Wrong(what.to_owned())
}
