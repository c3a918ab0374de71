//! Committed records come into the table: in the same way at a start and while it serves.
//!
//! Order: the keydir has a batch's records, then `applied` moves behind the batch, then the records leave the window.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use model::Result;
use storage::compression::Codec;
use storage::disk::{DiskFile, read_exact_at};
use storage::log::{LogPosition, LogReader, Segment};
use storage::planted::{Bug, is_planted};
use storage::record_batch::{BatchHeader, HEADER_LEN, KeyedRecords, LoneRecord, Record, RecordHeader, Records};
use storage::txn_index::AbortedSet;

use crate::Table;
use crate::ends::EXPIRES;
use crate::keydir::{KeyHash, Place, PlaceInFile, Says};
use crate::table::unavailable;

/// Bytes of the log that are read at once, unless one batch has more.
pub(crate) const READ_BYTES: u64 = 1 << 20;

impl Table {
    /// Has all below `end` in the table, which has to be committed; as far as it is stable.
    pub(crate) fn apply_to(&self, end: i64) -> Result<()> {
        let is_behind = || self.applied() < end && self.applied() < self.stable().offset;
        while is_behind() {
            let _one_at_a_time = self.applying.lock();
            if is_behind() {
                if !self.is_made() {
                    self.check_memory()?;
                }
                self.apply_next()?;
            }
        }
        Ok(())
    }

    /// Applies the next piece of the log. Only under the lock `applying`.
    fn apply_next(&self) -> Result<()> {
        let limit = self.stable();
        let from = self.applied().max(self.reader.start_offset());
        if let Some(own) = self.own.take(from, limit.offset)
            && !self.indexes.are_there()
            && (!self.has_company() || own.is_in(&self.reader))
            && let Some(segment) = own.segment(&self.reader)
        {
            let (header, start) = (&own.appended.header, own.appended.start);
            let file = self.files.number_of(segment.file());
            self.place_rows(header, &own.bytes, file.map(|file| (file, start.position)))?;
            self.has_applied(header.next_offset());
            return Ok(());
        }
        let Some(fetched) = self
            .reader
            .fetch_stable(from, limit, READ_BYTES, false)
            .map_err(unavailable)?
        else {
            // The cleaner has left nothing up to there, unless damage begins there.
            self.reader.check_damage(limit.offset - 1).map_err(unavailable)?;
            self.has_applied(limit.offset);
            return Ok(());
        };
        let (slice, aborted) = (fetched.slice, AbortedSet::new(fetched.aborted));
        let bytes = Bytes::from(slice.read().map_err(unavailable)?);
        let file = self.files.number_of(&slice.file);
        for_each_batch(&bytes, |at, header, batch| {
            if aborted.of(header).is_none() || is_planted(Bug::AbortedRowApplied) {
                self.apply_batch(header, batch, file.map(|file| (file, slice.position + at as u64)))?;
            }
            self.has_applied(header.next_offset());
            Ok(())
        })
    }

    fn apply_batch(&self, header: &BatchHeader, batch: &Bytes, at: Option<(u16, u64)>) -> Result<()> {
        if !self.indexes.are_there() || header.attributes.is_control() {
            return self.place_rows(header, batch, at);
        }
        let entering = self
            .indexes
            .entering(&self.keydir, &self.layout.keys, batch, self.max_decompressed)?;
        let mut indexes = self.indexes.lock();
        self.place_rows(header, batch, at)?;
        indexes.enter(&self.keydir, entering);
        Ok(())
    }

    fn place_rows(&self, header: &BatchHeader, batch: &Bytes, at: Option<(u16, u64)>) -> Result<()> {
        // A batch may have records that were deleted from the log's beginning.
        let start = self.reader.start_offset();
        let times = self.times(header, batch)?;
        each_key(header, batch, at, self.max_decompressed, |key, place, value| {
            if place.offset < start {
                return;
            }
            let hash = self.keydir.hash(key);
            // An end is there before its row, and goes after it.
            match times.add_to(self.says(key, place.offset, value), place.offset) {
                Says::Written(written_ms) => {
                    self.ends.note_written(hash, place.offset, written_ms);
                    self.keydir.put(hash, place);
                    return;
                }
                Says::Row(ends_ms) => {
                    self.ends.note(hash, place.offset, ends_ms);
                    self.keydir.put(hash, place);
                    return;
                }
                Says::Gone => self.keydir.remove(hash),
                Says::Stray(reason) => self.keydir.put_stray(hash, place.offset, reason),
            }
            self.ends.note(hash, place.offset, None);
        })
    }

    /// What a record says of its key.
    pub(crate) fn says(&self, key: &[u8], offset: i64, value: Option<Value>) -> Says {
        match value {
            None => Says::Gone,
            Some(value) if self.is_row(offset, key, value.bytes) => Says::Row(value.ends_ms),
            Some(_) => Says::Stray(self.layout.skip_reason(self.partition.id.partition, key)),
        }
    }

    /// The keys of all records from `from` on: of what an index has had until now, at least.
    pub(crate) fn written_since(&self, mut from: i64) -> Result<Vec<KeyHash>> {
        let mut written = HashSet::new();
        // An index can have a batch before `applied` says so, but nothing that is not committed. Reading is faster than
        // writing: it comes to an end.
        while from < self.stable().offset && !is_planted(Bug::SearchLooksOnce) {
            let limit = self.stable();
            let Some(bytes) = read_log(&self.reader, from, limit)? else {
                break;
            };
            for_each_batch(&bytes, |_, header, batch| {
                from = header.next_offset();
                each_key(header, batch, None, self.max_decompressed, |key, _, _| {
                    written.insert(self.keydir.hash(key));
                })
            })?;
        }
        Ok(written.into_iter().collect())
    }

    pub(crate) fn has_applied(&self, end: i64) {
        self.applied.store(end, Ordering::Release);
        self.window.lock().leave(end);
        self.uniques.leave(end);
        self.indexes.texts.follow(end);
        self.count_memory();
    }

    /// Learns where the records lie that the cleaner has moved: a piece at a time, since others wait for the same thread.
    pub(crate) fn note_cleaned(&self) {
        // In their order: what took the place of some may have been replaced in turn.
        let Some(mut cleaned) = self.cleaned.lock().pop_front() else {
            return;
        };
        match self.follow_records(&mut cleaned) {
            Ok(true) => {
                self.cleaned.lock().push_front(cleaned);
                return self.catch_up.ask();
            }
            Ok(false) => {}
            Err(error) => {
                tracing::debug!(partition = %self.partition, %error, "a cleaned segment cannot be read");
            }
        }
        let _one_at_a_time = self.applying.lock();
        let numbers = self.files.numbers_of(cleaned.old.iter().map(|segment| segment.file()));
        // A key whose latest record the table does not have yet may still name an earlier one, which is gone.
        let left = self.keydir.leave_files(&numbers);
        if left > 0 {
            tracing::debug!(partition = %self.partition, left, "rows that are read slowly until they are written again");
        }
        self.files.remove(&numbers);
        self.catch_up.ask();
    }

    /// Follows the records of the next piece; whether there is more.
    fn follow_records(&self, cleaned: &mut Cleaned) -> Result<bool> {
        let (file, end) = (cleaned.new.file(), cleaned.new.size());
        let number = {
            let _one_at_a_time = self.applying.lock();
            self.files.number_of(file)
        };
        let Some(number) = number.filter(|_| cleaned.followed < end) else {
            return Ok(false);
        };
        let position = cleaned.followed;
        let bytes = read_batches(&**file, position, end).map_err(unavailable)?;
        for_each_batch(&bytes, |at, header, batch| {
            let place = Some((number, position + at as u64));
            each_key(header, batch, place, self.max_decompressed, |key, place, value| {
                if value.is_some() {
                    self.keydir.moved(self.keydir.hash(key), place);
                }
            })
        })?;
        cleaned.followed += bytes.len() as u64;
        Ok(true)
    }
}

/// A segment that the cleaner has put in the place of others.
pub(crate) struct Cleaned {
    new: Arc<Segment>,
    old: Vec<Arc<Segment>>,
    /// So many of its bytes were read.
    followed: u64,
}

impl Cleaned {
    pub(crate) fn new(new: &Arc<Segment>, old: &[Arc<Segment>]) -> Self {
        Cleaned {
            new: new.clone(),
            old: old.to_vec(),
            followed: 0,
        }
    }
}

/// Whole batches of a file from `position` on, one at least.
pub(crate) fn read_batches(file: &dyn DiskFile, position: u64, end: u64) -> std::io::Result<Bytes> {
    let mut len = (end - position).min(READ_BYTES) as usize;
    loop {
        let mut bytes = vec![0; len];
        read_exact_at(file, &mut bytes, position)?;
        let mut whole = 0;
        while let Ok(header) = BatchHeader::parse(&bytes[whole..])
            && whole + header.size() <= len
        {
            whole += header.size();
        }
        if whole > 0 {
            bytes.truncate(whole);
            return Ok(bytes.into());
        }
        let first = BatchHeader::parse(&bytes).map_err(|error| std::io::Error::other(error.to_string()))?;
        if first.size() as u64 > end - position {
            return Err(std::io::ErrorKind::UnexpectedEof.into());
        }
        len = first.size();
    }
}

/// Does something with each of the batches that follow each other in `bytes`.
pub(crate) fn for_each_batch(
    bytes: &Bytes,
    mut act: impl FnMut(usize, &BatchHeader, &Bytes) -> Result<()>,
) -> Result<()> {
    let mut at = 0;
    while at < bytes.len() {
        let header = BatchHeader::parse(&bytes[at..]).map_err(unavailable)?;
        let end = (at + header.size()).min(bytes.len());
        act(at, &header, &bytes.slice(at..end))?;
        at = end;
    }
    Ok(())
}

/// The value of a record, and when its row ends.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Value<'r> {
    pub(crate) bytes: &'r [u8],
    pub(crate) ends_ms: Option<i64>,
}

/// Whether a record's header `expires`, if it has one, is a whole number. One below [`model::MIN_EXPIRY_MS`] is accepted and ignored.
pub fn says_end(headers: &[RecordHeader]) -> bool {
    let expires = headers.iter().rfind(|header| header.key == EXPIRES);
    let is_number = |value: &[u8]| str::from_utf8(value).is_ok_and(|text| text.trim().parse::<i64>().is_ok());
    expires.is_none_or(|header| header.value.as_deref().is_some_and(is_number))
}

/// The expiry time in a record's `expires` header.
pub(crate) fn expiry_of(record: &Record) -> Option<i64> {
    let expires = record.headers.iter().rfind(|header| header.key == EXPIRES);
    end_of(expires?.value.as_deref())
}

/// The end that a header `expires` gives.
pub(crate) fn end_of(header: Option<&[u8]>) -> Option<i64> {
    model::expiry_of_header(header?)
}

/// Tells of each record that has a key where it lies, and its value, if it has one. `at` is the number of the batch's file and the
/// byte at which it begins.
pub(crate) fn each_key(
    header: &BatchHeader,
    batch: &Bytes,
    at: Option<(u16, u64)>,
    max_decompressed: usize,
    mut tell: impl FnMut(&[u8], Place, Option<Value<'_>>),
) -> Result<()> {
    if header.attributes.is_control() {
        return Ok(());
    }
    if header.attributes.codec().map_err(unavailable)? != Codec::None {
        for record in Records::new(batch, max_decompressed).map_err(unavailable)? {
            let record = record.map_err(unavailable)?;
            if let Some(key) = &record.key {
                let place = Place {
                    offset: record.offset,
                    bytes: None,
                };
                let ends_ms = expiry_of(&record);
                let value = record.value.as_deref().map(|bytes| Value { bytes, ends_ms });
                tell(key, place, value);
            }
        }
        return Ok(());
    }
    let records = batch.get(HEADER_LEN..).unwrap_or_default();
    for record in KeyedRecords::new(header, records) {
        let record = record.map_err(unavailable)?;
        let Some(key) = record.key else { continue };
        let in_file = |(file, position): (u16, u64)| {
            Some(PlaceInFile {
                file,
                position: u32::try_from(position + (HEADER_LEN + record.start) as u64).ok()?,
                len: record.end - record.start,
            })
        };
        let place = Place {
            offset: header.base_offset + i64::from(record.offset_delta),
            bytes: at.and_then(in_file),
        };
        let value = record.has_value.then(|| {
            let whole = LoneRecord::read(&records[record.start..], EXPIRES).ok();
            Value {
                bytes: whole.and_then(|whole| whole.value).unwrap_or_default(),
                ends_ms: end_of(whole.and_then(|whole| whole.header)),
            }
        });
        tell(key, place, value);
    }
    Ok(())
}

/// Reads whole batches from offset `from` on: [`READ_BYTES`] of them, or one larger batch. `None` if there is none below `limit`.
pub(crate) fn read_log(reader: &LogReader, from: i64, limit: LogPosition) -> Result<Option<Bytes>> {
    let slice = reader.read(from, limit, READ_BYTES).map_err(unavailable)?;
    let bytes = slice.map(|slice| slice.read()).transpose().map_err(unavailable)?;
    Ok(bytes.map(Bytes::from))
}
