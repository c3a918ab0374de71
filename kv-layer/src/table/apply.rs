//! Committed records come into the table: in the same way at a start and while it serves.
//!
//! Order: the keydir has a batch's records, then `applied` moves behind the batch, then the records leave the window.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use model::Result;
use storage::log::Segment;
use storage::planted::{Bug, is_planted};
use storage::record_batch::BatchHeader;

use super::Table;
use crate::store::{
    KeyHash, READ_BYTES, RecordKind, Value, each_key, for_each_batch, read_batches, read_log, read_stable,
};

const LOG_TARGET: &str = "tables::apply";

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
        self.check_intact()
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
        let Some((slice, bytes, aborted)) = read_stable(&self.reader, from, limit, READ_BYTES)? else {
            self.has_applied(limit.offset);
            return Ok(());
        };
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
                RecordKind::Written(written_ms) => {
                    self.ends.note_written(hash, place.offset, written_ms);
                    self.keydir.put(hash, place);
                    return;
                }
                RecordKind::Row(ends_ms) => {
                    self.ends.note(hash, place.offset, ends_ms);
                    self.keydir.put(hash, place);
                    return;
                }
                RecordKind::Gone => self.keydir.remove(hash),
                RecordKind::Stray(reason) => self.keydir.put_stray(hash, place.offset, reason),
            }
            self.ends.note(hash, place.offset, None);
        })
    }

    /// What a record says of its key.
    pub(crate) fn says(&self, key: &[u8], offset: i64, value: Option<Value>) -> RecordKind {
        match value {
            None => RecordKind::Gone,
            Some(value) if self.is_row(offset, key, value.bytes) => RecordKind::Row(value.ends_ms),
            Some(_) => RecordKind::Stray(self.layout.skip_reason(self.partition.id.partition, key)),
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
        self.pending.lock().leave(end);
        self.uniques.leave(end);
        self.indexes.texts.follow(end);
        self.count_memory();
    }

    /// Queues a segment that the cleaner has put in the place of others.
    pub(crate) fn was_cleaned(&self, new: &Arc<Segment>, old: &[Arc<Segment>]) {
        let (new, old) = (new.clone(), old.to_vec());
        self.cleaned.lock().push_back(Cleaned { new, old, followed: 0 });
        self.catch_up.ask();
    }

    /// Learns where the records lie that the cleaner has moved: a piece at a time, since others wait for the same thread.
    pub(crate) fn note_cleaned(&self) {
        // In their order: what took the place of some may have been replaced in turn.
        let Some(mut cleaned) = self.cleaned.lock().pop_front() else {
            return;
        };
        if cleaned.followed == 0 {
            self.uncache(&cleaned.new);
        }
        match self.follow_records(&mut cleaned) {
            Ok(true) => {
                self.cleaned.lock().push_front(cleaned);
                return self.catch_up.ask();
            }
            Ok(false) => {}
            Err(error) => {
                tracing::debug!(target: LOG_TARGET, partition = %self.partition, %error, "cannot read a compacted segment");
            }
        }
        let _one_at_a_time = self.applying.lock();
        let numbers = self.files.numbers_of(cleaned.old.iter().map(|segment| segment.file()));
        // A key whose latest record the table does not have yet may still name an earlier one, which is gone.
        let left = self.keydir.leave_files(&numbers);
        if left > 0 {
            tracing::debug!(target: LOG_TARGET, partition = %self.partition, left, "rows lost their file position; reads are slower until they are rewritten");
        }
        self.files.remove(&numbers);
        self.catch_up.ask();
    }

    /// Frees the decompressed batches of the segments that `new` has replaced.
    fn uncache(&self, new: &Segment) {
        let segments = self.reader.segments();
        let next = segments.iter().find(|next| next.base_offset() > new.base_offset());
        let offsets = new.base_offset()..next.map_or(i64::MAX, |next| next.base_offset());
        self.memory().batches().remove(self.cache_owner, offsets);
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
        let bytes = read_batches(&self.reader, &cleaned.new, position..end, cleaned.new.base_offset())?;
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
