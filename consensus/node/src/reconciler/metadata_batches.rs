//! Reads the verified batches of the metadata log, from a running replica or from the files of a stopped node.

use std::io;
use std::path::Path;

use bytes::Bytes;
use storage::disk::{is_lost, read_exact_at};
use storage::log::{HeaderWalk, LOG, LogError, LogFiles, LogPosition, LogReader, Step, parse_name};
use storage::record_batch::{BatchHeader, verify_crc};

use super::metadata_log::MetadataError;

/// Bytes read at once.
const READ_BYTES: u64 = 1 << 20;

/// Called for each batch. Returns whether to continue.
pub(crate) type Visitor<'a> = dyn FnMut(&BatchHeader, &Bytes) -> Result<bool, MetadataError> + 'a;

/// A metadata log up to some offset.
pub(crate) trait BatchSource {
    /// The base offsets of its segments, in ascending order.
    fn segments(&self) -> Vec<i64>;
    /// Visits the batches from this offset on.
    fn scan(&self, from: i64, visit: &mut Visitor<'_>) -> Result<(), MetadataError>;
}

/// The part of a replica's log that was committed when this was created.
pub(crate) struct CommittedLog<'a> {
    reader: &'a LogReader,
    limit: LogPosition,
}

impl<'a> CommittedLog<'a> {
    pub(crate) fn of(reader: &'a LogReader) -> Self {
        let limit = reader.high_watermark();
        CommittedLog { reader, limit }
    }
}

impl BatchSource for CommittedLog<'_> {
    fn segments(&self) -> Vec<i64> {
        let (segments, readable) = (self.reader.segments(), self.reader.start_offset()..self.limit.offset);
        let bases = segments.iter().map(|segment| segment.base_offset());
        bases.filter(|base| readable.contains(base)).collect()
    }

    fn scan(&self, mut next: i64, visit: &mut Visitor<'_>) -> Result<(), MetadataError> {
        while next < self.limit.offset
            && let Some(slice) = self.reader.read(next, self.limit, READ_BYTES)?
        {
            let unreadable = |source| LogError::plain_io("read", self.reader.files().dir.clone(), source);
            if !visit_batches(slice.read().map_err(unreadable)?.into(), &mut next, visit)? {
                break;
            }
        }
        Ok(())
    }
}

/// The files of a stopped node, below an offset. It can be scanned only from the start of a segment.
pub(crate) struct OfflineLog<'a> {
    files: &'a LogFiles,
    bases: Vec<i64>,
    end: i64,
}

impl<'a> OfflineLog<'a> {
    pub(crate) fn open(files: &'a LogFiles, end: i64) -> Result<Self, MetadataError> {
        let entries = files
            .disk
            .list(&files.dir)
            .map_err(|error| read_error(&files.dir, 0, error))?;
        let mut bases: Vec<i64> = entries
            .iter()
            .filter_map(|entry| parse_name(&entry.name))
            .filter_map(|(base, suffix)| (suffix == LOG && base < end).then_some(base))
            .collect();
        bases.sort_unstable();
        Ok(OfflineLog { files, bases, end })
    }
}

impl BatchSource for OfflineLog<'_> {
    fn segments(&self) -> Vec<i64> {
        self.bases.clone()
    }

    fn scan(&self, from: i64, visit: &mut Visitor<'_>) -> Result<(), MetadataError> {
        let mut next = from;
        for base in self.bases.iter().filter(|base| **base >= from) {
            let path = self.files.path(*base, LOG);
            let unreadable = |error| read_error(&path, *base, error);
            let file = self.files.disk.open(&path).map_err(unreadable)?;
            let size = file.len().map_err(unreadable)?;
            let mut walk = HeaderWalk::new(file.clone(), 0, size);
            while next < self.end
                && let Step::Batch { position, header } = walk.step().map_err(unreadable)?
            {
                let mut bytes = vec![0; header.size()];
                read_exact_at(&*file, &mut bytes, position).map_err(unreadable)?;
                if !visit_batches(bytes.into(), &mut next, visit)? {
                    return Ok(());
                }
            }
        }
        Ok(())
    }
}

/// Visits whole batches, the first of which has to contain `next`. Returns whether the visitor wants more.
fn visit_batches(mut bytes: Bytes, next: &mut i64, visit: &mut Visitor<'_>) -> Result<bool, MetadataError> {
    while !bytes.is_empty() {
        let header = BatchHeader::parse(&bytes).map_err(|error| corrupt(*next, error))?;
        // Offsets lie outside the CRC, and a log has no gaps: a skipped record could be a topic.
        if !(header.base_offset..header.next_offset()).contains(next) {
            let reason = format!("found a batch with base offset {} instead", header.base_offset);
            return Err(corrupt(*next, reason));
        }
        let batch = bytes.split_to(header.size().min(bytes.len()));
        verify_crc(&batch, &header).map_err(|error| corrupt(*next, error))?;
        *next = header.next_offset();
        if !visit(&header, &batch)? {
            return Ok(false);
        }
    }
    Ok(true)
}

pub(crate) fn corrupt(offset: i64, reason: impl ToString) -> MetadataError {
    let reason = reason.to_string();
    MetadataError::Content { offset, reason }
}

/// Only data that the device has lost counts as corrupt: the remedy for corruption discards records.
fn read_error(path: &Path, offset: i64, error: io::Error) -> MetadataError {
    match is_lost(&error) {
        true => corrupt(offset, error),
        false => LogError::plain_io("read", path.to_owned(), error).into(),
    }
}
