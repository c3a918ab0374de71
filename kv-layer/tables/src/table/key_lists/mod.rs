//! Key lists: a summary of each segment's keys, so that a start need not read the values.
//!
//! The log is the source of truth. A list is built from a stable segment, records what it was built from, and is valid only for that.
//! Without a list the segment itself is read. No sync is needed, because a list may be lost, stale or corrupt.

mod file;
mod write;

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::thread::available_parallelism;

use model::Result;
use storage::log::{KEYS, Segment, Watermarks};

use super::Table;
use crate::store::{OpenTransactions, SHARDS, unavailable};
use file::{KeyList, KeyListFingerprint};
use write::KeyListWriter;

/// In a full save, the active segment gets a key list only if at least this many of its bytes are unlisted. With fewer,
/// reading the segment at startup is just as fast.
const MIN_UNLISTED_BYTES: u64 = if cfg!(test) { 1 } else { 4 << 20 };
/// From this many entries on, key lists are loaded by several threads.
const PARALLEL_LOAD_MIN_ENTRIES: usize = 200_000;
/// The maximum number of threads that load key lists. More would gain little.
const MAX_THREADS: usize = 4;

/// Which segments have a key list, and the list that is being written.
#[derive(Default)]
pub(crate) struct KeyLists {
    /// By base offset: each segment, and how many of its bytes are listed. A failed attempt counts as listed.
    listed: HashMap<i64, (Weak<Segment>, u64)>,
    writing: Option<KeyListWriter>,
}

impl KeyLists {
    /// Marks all key lists for rewriting.
    pub(crate) fn invalidate(&mut self) {
        if let Some(writing) = self.writing.take() {
            writing.discard();
        }
        // Keep the entries, so that the list of a deleted segment is still removed.
        self.listed.values_mut().for_each(|(_, size)| *size = 0);
    }

    fn listed_bytes(&self, segment: &Arc<Segment>) -> u64 {
        let listed = self.listed.get(&segment.base_offset());
        let listed = listed.filter(|(of, _)| std::ptr::eq(of.as_ptr(), Arc::as_ptr(segment)));
        listed.map_or(0, |(_, size)| *size)
    }

    fn set_listed_bytes(&mut self, segment: &Arc<Segment>, size: u64) {
        self.listed
            .insert(segment.base_offset(), (Arc::downgrade(segment), size));
    }
}

impl Table {
    /// Loads all committed records: from the key lists, which have only stable ones, and from the log where there are none.
    pub(crate) fn load(&self) -> Result<()> {
        let limit = self.last_stable_position().offset;
        let segments = self.reader.segments();
        let mut run = Vec::new();
        for (segment, next_index) in segments.iter().zip(1..) {
            let end = segments
                .get(next_index)
                .map_or(limit, |next| next.base_offset())
                .min(limit);
            let list = KeyList::open(self.reader.files(), segment);
            // Compaction may have left a gap after the last batch.
            let end_of = |list: &KeyList| match list.covered.size == segment.size() {
                true => end,
                false => list.covered.next_offset,
            };
            let list = list.filter(|list| {
                let aborted = || {
                    self.reader
                        .aborted_in_range(&segments, segment.base_offset(), end_of(list))
                };
                list.covered.next_offset <= limit
                    && aborted().is_ok_and(|aborted| list.identity == KeyListFingerprint::of(self, &aborted))
            });
            let covered = list.as_ref().map_or(0, |list| list.covered.size);
            if let Some(list) = list {
                self.key_lists.lock().set_listed_bytes(segment, covered);
                run.push((end_of(&list), list));
            }
            if covered < segment.size() {
                self.load_key_lists(std::mem::take(&mut run))?;
                self.apply_to(end)?;
            }
        }
        self.load_key_lists(run)?;
        self.apply_committed()
    }

    /// Loads consecutive key lists, each given with its end offset. If one is corrupt, `applied` does not advance, and
    /// replaying the log overwrites the partial result.
    fn load_key_lists(&self, run: Vec<(i64, KeyList)>) -> Result<()> {
        let Some(&(end, _)) = run.last() else { return Ok(()) };
        let _applying = self.applying.lock();
        let mut lists = Vec::with_capacity(run.len());
        for (_, list) in run {
            let Some(file) = self.files.get_or_assign_number(list.segment.file()) else {
                return Ok(());
            };
            lists.push((file, list));
        }
        let entries = |shard: usize| lists.iter().map(|(_, list)| list.entry_count(shard)).sum::<usize>();
        let threads = match (0..SHARDS).map(entries).sum::<usize>() {
            PARALLEL_LOAD_MIN_ENTRIES.. => available_parallelism().map_or(1, |threads| threads.get().min(MAX_THREADS)),
            _ => 1,
        };
        let load = |first: usize| {
            let mut bytes = Vec::new();
            for shard in (first..SHARDS).step_by(threads) {
                // Size for the largest list: keys are mostly distinct within a list, but may repeat across lists.
                let largest = lists.iter().map(|(_, list)| list.entry_count(shard)).max();
                let mut loader = self.keydir.shard_loader(shard, largest.unwrap_or_default());
                let is_intact = lists.iter().all(|(file, list)| {
                    list.read(shard, &mut bytes, |listed| {
                        loader.load(listed, *file, self.reader.start_offset(), &self.expiries);
                    })
                });
                drop(loader);
                self.check_memory()?;
                if !is_intact {
                    return Ok(false);
                }
            }
            Ok(true)
        };
        let is_intact = std::thread::scope(|scope| {
            let others: Vec<_> = (1..threads).map(|first| scope.spawn(move || load(first))).collect();
            let own = load(0);
            let each = others.into_iter().map(|thread| thread.join().unwrap_or(Ok(false)));
            each.chain([own])
                .try_fold(true, |all, one: Result<bool>| Ok(all & one?))
        })?;
        if is_intact {
            // The log may have been read past `end` already. That part is applied again.
            self.transactions.release(OpenTransactions::clear_deferred);
            self.set_applied(end);
        } else {
            tracing::warn!(partition = %self.partition, "a key list is corrupt; reading the log instead");
            // Have the lists rewritten.
            self.key_lists.lock().listed.clear();
        }
        Ok(())
    }

    /// Writes the next chunk of a sealed segment's missing key list, and returns whether there is more to do. With
    /// `is_full_save`, the active segment gets a list too.
    pub(crate) fn write_key_list_step(&self, is_full_save: bool) -> bool {
        if !self.serves() {
            return false;
        }
        let mut lists = self.key_lists.lock();
        let lists = &mut *lists;
        let writing = match lists.writing.take() {
            Some(writing) => Some(writing),
            None => {
                // Read the limit first, so that the segments include the markers of all transactions below it.
                let (limit, segments) = (self.reader.watermarks(), self.reader.segments());
                let Some((segment, end, end_offset)) =
                    self.next_unlisted_segment(lists, &segments, limit, is_full_save)
                else {
                    return false;
                };
                lists.set_listed_bytes(&segment, end);
                let aborted = self
                    .reader
                    .aborted_in_range(&segments, segment.base_offset(), end_offset);
                let started = aborted
                    .map_err(unavailable)
                    .and_then(|aborted| KeyListWriter::begin(self.reader.files(), &segment, end, aborted));
                started.inspect_err(|error| self.log_list_error(error)).ok()
            }
        };
        let Some(mut writing) = writing else { return true };
        match writing.write_chunk(self) {
            Ok(true) => lists.writing = Some(writing),
            Ok(false) => {
                let _ = writing.finish(self).inspect_err(|error| self.log_list_error(error));
            }
            Err(error) => {
                self.log_list_error(&error);
                writing.discard();
            }
        }
        true
    }

    fn log_list_error(&self, error: &model::Error) {
        tracing::debug!(partition = %self.partition, %error, "cannot write a key list; the next start reads the segment");
    }

    /// The next segment that needs a key list, with its end position and offset. Also removes orphaned lists.
    fn next_unlisted_segment(
        &self,
        lists: &mut KeyLists,
        segments: &[Arc<Segment>],
        limit: Watermarks,
        is_full_save: bool,
    ) -> Option<(Arc<Segment>, u64, i64)> {
        let (is_all_stable, limit) = (limit.stable == limit.committed, limit.stable);
        let exists = |base: i64| {
            segments
                .binary_search_by_key(&base, |segment| segment.base_offset())
                .is_ok()
        };
        for (base, _) in lists.listed.extract_if(|base, _| !exists(*base)) {
            self.remove_list(base);
        }
        let sealed = segments.iter().zip(segments.iter().skip(1));
        let mut sealed = sealed.filter(|(_, next)| next.base_offset() <= limit.offset);
        if let Some((segment, next)) = sealed.find(|(segment, _)| lists.listed_bytes(segment) < segment.size()) {
            return Some((segment.clone(), segment.size(), next.base_offset()));
        }
        let active = segments
            .last()
            .filter(|active| is_full_save && is_all_stable && active.base_offset() == limit.segment_base)?;
        (limit.position >= lists.listed_bytes(active) + MIN_UNLISTED_BYTES)
            .then(|| (active.clone(), limit.position, limit.offset))
    }

    /// Removes all key lists, after the topic has stopped being a table.
    pub(crate) fn remove_lists(&self) {
        let mut lists = self.key_lists.lock();
        if let Some(writing) = lists.writing.take() {
            writing.discard();
        }
        for segment in self.reader.segments().iter() {
            self.remove_list(segment.base_offset());
        }
    }

    fn remove_list(&self, base: i64) {
        let files = self.reader.files();
        if let Some(_held) = files.hold() {
            // A leftover file fails validation and is ignored.
            let _ = files.disk.remove_file(&files.path(base, KEYS));
        }
    }
}
