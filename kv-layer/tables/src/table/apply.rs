//! Applies committed records to the table, in the same way at startup and while serving.
//!
//! Order: a batch's records enter the keydir, `applied` moves past the batch, the records leave the pending window.

use std::collections::HashSet;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use model::Result;
use storage::log::{Segment, Watermarks};
use storage::planted::Bug;
use storage::record_batch::BatchHeader;

use super::Table;
use crate::planted::PlantedBug;
use crate::store::{
    KeyHash, Location, READ_BYTES, RecordKind, Value, for_each_batch, for_each_key, read_batches, read_committed,
    read_log,
};

/// The number of keys whose keydir slots are prefetched together. For fewer, locking all shards does not pay off.
const KEYS_PER_PREFETCH: usize = if cfg!(test) { 2 } else { 128 };

/// The records of a batch that are applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Selection {
    All,
    /// Those of a committed Kafka transaction that no later record has replaced.
    Undecided,
}

impl Table {
    /// Applies all records below `end`, which must be committed.
    pub(crate) fn apply_to(&self, end: i64) -> Result<()> {
        let is_behind = || self.applied_offset() < end.min(self.reader.committed());
        while is_behind() {
            let _applying = self.applying.lock();
            if is_behind() {
                if !self.is_loaded() {
                    self.check_memory()?;
                }
                let marks = self.reader.watermarks();
                self.apply_next_chunk(marks)?;
                self.end_unmarked_transactions(marks)?;
            }
        }
        self.check_log_intact()
    }

    /// Applies all records that are committed now.
    pub(crate) fn apply_committed(&self) -> Result<()> {
        self.apply_to(self.reader.high_watermark().offset)
    }

    /// Applies the next chunk of the log. The caller must hold `applying`.
    fn apply_next_chunk(&self, marks: Watermarks) -> Result<()> {
        let (committed, stable) = (marks.committed.offset, marks.stable.offset);
        let from = self.applied_offset().max(self.reader.start_offset());
        if let Some(cached) = self.append_cache.take(from, committed)
            && !self.indexes.has_any()
            && (!self.is_replicated() || cached.is_in_log(&self.reader))
            && let Some(segment) = cached.segment(&self.reader)
        {
            let (header, start) = (&cached.appended.header, cached.appended.start);
            assert!(
                header.next_offset() <= committed,
                "a cached batch would be applied before its commit"
            );
            let at = self.files.get_or_assign_number(segment.file());
            self.update_keydir(
                header,
                &cached.bytes,
                at.map(|file| (file, start.position)),
                Selection::All,
            )?;
            self.set_applied(header.next_offset());
            return Ok(());
        }
        let Some((slice, bytes, aborted)) = read_committed(&self.reader, from, marks, READ_BYTES)? else {
            self.set_applied(if from < stable { stable } else { committed });
            return Ok(());
        };
        let file = self.files.get_or_assign_number(&slice.file);
        for_each_batch(&bytes, |at, header, batch| {
            if header.attributes.is_control() {
                self.apply_marker(header, batch)?;
            } else if self.must_defer(header, stable) {
                self.defer_batch(header, batch)?;
            } else if aborted.of(header).is_none() || Bug::AbortedRowApplied.is_planted() {
                let at = file.map(|file| (file, slice.position + at as u64));
                self.apply_batch(header, batch, at, Selection::All)?;
            }
            self.set_applied(header.next_offset());
            Ok(())
        })
    }

    pub(super) fn apply_batch(
        &self,
        header: &BatchHeader,
        batch: &Bytes,
        at: Option<(u16, u64)>,
        selection: Selection,
    ) -> Result<()> {
        if !self.indexes.has_any() || header.attributes.is_control() {
            return self.update_keydir(header, batch, at, selection);
        }
        self.apply_indexed(batch, || self.update_keydir(header, batch, at, selection))
    }

    fn update_keydir(
        &self,
        header: &BatchHeader,
        batch: &Bytes,
        at: Option<(u16, u64)>,
        selection: Selection,
    ) -> Result<()> {
        // The log start offset may be inside this batch.
        let start = self.reader.start_offset();
        let times = self.write_times(header, batch)?;
        let mut changes = Vec::new();
        let apply = |(hash, location, kind): (KeyHash, Location, RecordKind)| {
            self.update_key((hash, location, kind));
            if !PlantedBug::CommitReplacesLaterRecord.is_planted() {
                self.transactions.release(|open| open.supersede(hash, location.offset));
            }
        };
        let result = for_each_key(header, batch, at, self.max_decompressed, |key, location, value| {
            let hash = self.keydir.hash(key);
            let is_selected = || {
                selection == Selection::All || self.transactions.read(|open| open.is_undecided(hash, location.offset))
            };
            if location.offset < start || !is_selected() {
                return;
            }
            let kind = times.attach_write_time(self.classify_record(key, location.offset, value), location.offset);
            changes.push((hash, location, kind));
            if changes.len() == KEYS_PER_PREFETCH {
                self.keydir.prefetch(changes.iter().map(|(hash, ..)| *hash));
                changes.drain(..).for_each(apply);
            }
        });
        changes.into_iter().for_each(apply);
        result
    }

    fn update_key(&self, (hash, location, kind): (KeyHash, Location, RecordKind)) {
        // Set the expiry time before the row appears, and clear it after the row is removed.
        match kind {
            RecordKind::RowWithTtl(written_ms) => {
                self.expiries.set_write_time(hash, location.offset, written_ms);
                self.keydir.put(hash, location);
                return;
            }
            RecordKind::Row(expiry_ms) => {
                self.expiries.set(hash, location.offset, expiry_ms);
                self.keydir.put(hash, location);
                return;
            }
            RecordKind::Tombstone => self.keydir.remove(hash),
            RecordKind::Skipped(reason) => self.keydir.put_skipped(hash, location.offset, reason),
        }
        self.expiries.set(hash, location.offset, None);
    }

    /// Classifies a record as a row, a tombstone or invalid.
    pub(crate) fn classify_record(&self, key: &[u8], offset: i64, value: Option<Value>) -> RecordKind {
        match value {
            None => RecordKind::Tombstone,
            Some(value) if self.is_valid_row(offset, key, value.bytes) => RecordKind::Row(value.expiry_ms),
            Some(_) if crate::store::is_view_state_key(key) => RecordKind::Tombstone,
            Some(_) => RecordKind::Skipped(self.layout.skip_reason(self.partition.id.partition, key)),
        }
    }

    /// The keys whose rows may have changed since [`Table::deferred_range`] returned `deferred`, at least as far as any index has
    /// applied.
    pub(crate) fn keys_written_since(&self, deferred: Range<i64>) -> Result<Vec<KeyHash>> {
        let mut written = HashSet::new();
        // An index can be ahead of `applied`, but not of the high watermark.
        if self.collect_keys(deferred.end..i64::MAX, &mut written)? {
            self.collect_keys(deferred, &mut written)?;
        }
        Ok(written.into_iter().collect())
    }

    /// Adds the keys of the committed records in a range. Returns whether it has a transaction marker.
    fn collect_keys(&self, offsets: Range<i64>, keys: &mut HashSet<KeyHash>) -> Result<bool> {
        let (mut from, mut has_marker) = (offsets.start.max(self.reader.start_offset()), false);
        // The loop ends because reads outpace writes.
        while from < offsets.end.min(self.reader.committed()) {
            let Some(bytes) = read_log(&self.reader, from, self.reader.high_watermark())? else {
                break;
            };
            for_each_batch(&bytes, |_, header, batch| {
                from = header.next_offset();
                has_marker |= header.attributes.is_control();
                for_each_key(header, batch, None, self.max_decompressed, |key, _, _| {
                    keys.insert(self.keydir.hash(key));
                })
            })?;
        }
        Ok(has_marker)
    }

    pub(crate) fn set_applied(&self, end: i64) {
        self.applied.store(end, Ordering::Release);
        self.pending.lock().remove_applied(end);
        self.uniques.remove_applied(end);
        self.transactions.release(|open| open.remove_appended_below(end));
        self.indexes.texts.on_applied(self.decided_offset());
        self.update_memory_reservation();
    }

    /// Queues a compacted segment that has replaced `old`.
    pub(crate) fn on_compacted(&self, new: &Arc<Segment>, old: &[Arc<Segment>]) {
        let (new, old) = (new.clone(), old.to_vec());
        self.cleaned.lock().push_back(SegmentSwap { new, old, position: 0 });
        self.catch_up.schedule();
    }

    /// Updates the positions of records that compaction has moved, one chunk per call because the thread is shared.
    pub(crate) fn relocate_compacted(&self) {
        // Oldest first, because a compacted segment may have been replaced in turn.
        let Some(mut cleaned) = self.cleaned.lock().pop_front() else {
            return;
        };
        if cleaned.position == 0 {
            self.evict_replaced_batches(&cleaned.new);
        }
        match self.relocate_chunk(&mut cleaned) {
            Ok(true) => {
                self.cleaned.lock().push_front(cleaned);
                return self.catch_up.schedule();
            }
            Ok(false) => {}
            Err(error) => {
                tracing::debug!(partition = %self.partition, %error, "cannot read a compacted segment");
            }
        }
        let _applying = self.applying.lock();
        let numbers = self.files.numbers_of(cleaned.old.iter().map(|segment| segment.file()));
        // If a key's latest record is not applied yet, its slot may still point to an earlier record that was removed.
        let left = self.keydir.clear_positions(&numbers);
        if left > 0 {
            tracing::debug!(partition = %self.partition, left, "rows lost their file position; reads are slower until they are rewritten");
        }
        self.files.remove(&numbers);
        self.catch_up.schedule();
    }

    /// Frees the decompressed batches of the segments that `new` has replaced.
    fn evict_replaced_batches(&self, new: &Segment) {
        let segments = self.reader.segments();
        let next = segments.iter().find(|next| next.base_offset() > new.base_offset());
        let offsets = new.base_offset()..next.map_or(i64::MAX, |next| next.base_offset());
        self.memory().batch_cache().remove(self.cache_owner, offsets);
    }

    /// Updates the positions of the records in the next chunk. Returns whether to continue.
    fn relocate_chunk(&self, cleaned: &mut SegmentSwap) -> Result<bool> {
        let (file, end) = (cleaned.new.file(), cleaned.new.size());
        let number = {
            let _applying = self.applying.lock();
            self.files.get_or_assign_number(file)
        };
        let Some(number) = number.filter(|_| cleaned.position < end) else {
            return Ok(false);
        };
        let position = cleaned.position;
        let bytes = read_batches(&self.reader, &cleaned.new, position..end, cleaned.new.base_offset())?;
        for_each_batch(&bytes, |at, header, batch| {
            let at = Some((number, position + at as u64));
            for_each_key(header, batch, at, self.max_decompressed, |key, location, value| {
                if value.is_some() {
                    self.keydir.relocate(self.keydir.hash(key), location);
                }
            })
        })?;
        cleaned.position += bytes.len() as u64;
        Ok(true)
    }
}

/// A compacted segment, and the segments that it has replaced.
pub(crate) struct SegmentSwap {
    new: Arc<Segment>,
    old: Vec<Arc<Segment>>,
    /// The number of bytes of `new` that have been read.
    position: u64,
}
