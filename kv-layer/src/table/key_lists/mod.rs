//! Key lists: a summary of each segment's keys, so that a start need not read the values.
//!
//! The log is the source of truth. A list is built from a stable segment, records what it was built from, and is valid only for that.
//! Without a list the segment itself is read. No sync is needed, because a list may be lost, stale or corrupt.

mod file;
mod write;

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::thread::available_parallelism;

use model::Result;
use storage::log::{KEYS, Segment, Watermarks};

use super::Table;
use crate::store::{SHARDS, unavailable};
use file::{Identity, KeyList};
use write::KeyListWriter;

const LOG_TARGET: &str = "tables::lists";

/// The active segment gets a list at the end only if so many bytes of it have none: less is read as fast.
const WORTH_LISTING: u64 = if cfg!(test) { 1 } else { 4 << 20 };
/// From so many entries on several threads enter them.
const MANY_ENTRIES: usize = 200_000;
/// More threads than these gain little.
const MAX_THREADS: usize = 4;

/// Which segments have a key list, and the list that is being written.
#[derive(Default)]
pub(crate) struct KeyLists {
    /// By base offset the segment, and how much of it is listed. What cannot be listed counts as if it was.
    listed: HashMap<i64, (Weak<Segment>, u64)>,
    writing: Option<KeyListWriter>,
}

impl KeyLists {
    /// All are to be made anew.
    pub(crate) fn forget(&mut self) {
        if let Some(writing) = self.writing.take() {
            writing.discard();
        }
        // The segments stay known, so that the list of one that is gone is removed.
        self.listed.values_mut().for_each(|(_, size)| *size = 0);
    }

    fn has(&self, segment: &Arc<Segment>) -> u64 {
        let listed = self.listed.get(&segment.base_offset());
        let listed = listed.filter(|(of, _)| std::ptr::eq(of.as_ptr(), Arc::as_ptr(segment)));
        listed.map_or(0, |(_, size)| *size)
    }

    fn note(&mut self, segment: &Arc<Segment>, size: u64) {
        self.listed
            .insert(segment.base_offset(), (Arc::downgrade(segment), size));
    }
}

impl Table {
    /// Has all that is committed in the table: what lists tell, and what they do not tell from the log.
    pub(crate) fn load(&self) -> Result<()> {
        let limit = self.stable().offset;
        let segments = self.reader.segments();
        let mut run = Vec::new();
        for (segment, place) in segments.iter().zip(1..) {
            let end = segments.get(place).map_or(limit, |next| next.base_offset()).min(limit);
            let list = KeyList::open(self.reader.files(), segment);
            let list = list.filter(|list| {
                let is_whole = list.covered.size == segment.size();
                let until = if is_whole { end } else { list.covered.next_offset };
                let aborted = || self.reader.aborted_among(&segments, segment.base_offset(), until);
                list.covered.next_offset <= limit
                    && aborted().is_ok_and(|aborted| list.identity == Identity::of(self, &aborted))
            });
            let covered = list.as_ref().map_or(0, |list| list.covered.size);
            if let Some(list) = list {
                self.lists.lock().note(segment, covered);
                // The cleaner may have left a gap behind the last batch.
                let to = if covered == segment.size() {
                    end
                } else {
                    list.covered.next_offset
                };
                run.push((list, to));
            }
            if covered < segment.size() {
                self.enter_lists(std::mem::take(&mut run))?;
                self.apply_to(end)?;
            }
        }
        self.enter_lists(run)?;
        self.apply_to(limit)
    }

    /// Enters what lists tell that follow each other, each with the offset behind it. If one turns out to be damaged the log is
    /// read in their place: it says the same again, and more.
    fn enter_lists(&self, run: Vec<(KeyList, i64)>) -> Result<()> {
        let Some(&(_, end)) = run.last() else { return Ok(()) };
        let _one_at_a_time = self.applying.lock();
        let mut lists = Vec::with_capacity(run.len());
        for (list, _) in run {
            let Some(file) = self.files.number_of(list.segment.file()) else {
                return Ok(());
            };
            lists.push((file, list));
        }
        let entries = |shard: usize| lists.iter().map(|(_, list)| list.entries(shard)).sum::<usize>();
        let threads = match (0..SHARDS).map(entries).sum::<usize>() {
            MANY_ENTRIES.. => available_parallelism().map_or(1, |threads| threads.get().min(MAX_THREADS)),
            _ => 1,
        };
        let enter = |first: usize| {
            let mut bytes = Vec::new();
            for shard in (first..SHARDS).step_by(threads) {
                // In one list most keys are other ones; from list to list they may be the same.
                let most = lists.iter().map(|(_, list)| list.entries(shard)).max();
                let mut entering = self.keydir.enter(shard, most.unwrap_or_default());
                let is_whole = lists.iter().all(|(file, list)| {
                    list.read(shard, &mut bytes, |listed| {
                        entering.enter(listed, *file, self.reader.start_offset(), &self.ends);
                    })
                });
                drop(entering);
                self.check_memory()?;
                if !is_whole {
                    return Ok(false);
                }
            }
            Ok(true)
        };
        let is_whole = match threads {
            1 => enter(0)?,
            _ => std::thread::scope(|scope| {
                let others: Vec<_> = (1..threads).map(|first| scope.spawn(move || enter(first))).collect();
                let own = enter(0);
                let each = others.into_iter().map(|thread| thread.join().unwrap_or(Ok(false)));
                each.chain([own])
                    .try_fold(true, |all, one: Result<bool>| Ok(all & one?))
            })?,
        };
        if is_whole {
            self.has_applied(end);
        } else {
            tracing::warn!(target: LOG_TARGET, partition = %self.partition, "a key list is corrupt; reading the log instead");
            // They are made anew.
            self.lists.lock().listed.clear();
        }
        Ok(())
    }

    /// Writes the next piece of a list that is missing beside a sealed segment; whether there is more to do. `at_end`: nobody
    /// writes any more, and the active segment gets one as well.
    pub(crate) fn list_some(&self, at_end: bool) -> bool {
        if !self.serves() {
            return false;
        }
        let mut lists = self.lists.lock();
        let lists = &mut *lists;
        let writing = match lists.writing.take() {
            Some(writing) => Some(writing),
            None => {
                // The limit first: the segments have the markers of all below it.
                let (limit, segments) = (self.reader.watermarks(), self.reader.segments());
                let Some((segment, end, end_offset)) = self.to_list(lists, &segments, limit, at_end) else {
                    return false;
                };
                lists.note(&segment, end);
                let aborted = self.reader.aborted_among(&segments, segment.base_offset(), end_offset);
                let begun = aborted
                    .map_err(unavailable)
                    .and_then(|aborted| KeyListWriter::begin(self.reader.files(), &segment, end, aborted));
                begun.inspect_err(|error| self.cannot_list(error)).ok()
            }
        };
        let Some(mut writing) = writing else { return true };
        match writing.go_on(self) {
            Ok(true) => lists.writing = Some(writing),
            Ok(false) => {
                let _ = writing.finish(self).inspect_err(|error| self.cannot_list(error));
            }
            Err(error) => {
                self.cannot_list(&error);
                writing.discard();
            }
        }
        true
    }

    fn cannot_list(&self, error: &model::Error) {
        tracing::debug!(target: LOG_TARGET, partition = %self.partition, %error, "cannot write a key list; the next start reads the segment");
    }

    /// The first segment that lacks a list, and up to which byte and offset it gets one. Lists of segments that are gone go as well.
    fn to_list(
        &self,
        lists: &mut KeyLists,
        segments: &[Arc<Segment>],
        limit: Watermarks,
        at_end: bool,
    ) -> Option<(Arc<Segment>, u64, i64)> {
        let (is_all_stable, limit) = (limit.stable == limit.committed, limit.stable);
        let is_there = |base: i64| {
            segments
                .binary_search_by_key(&base, |segment| segment.base_offset())
                .is_ok()
        };
        let gone: Vec<i64> = lists.listed.keys().copied().filter(|base| !is_there(*base)).collect();
        for base in gone {
            lists.listed.remove(&base);
            self.remove_list(base);
        }
        let sealed = segments.iter().zip(segments.iter().skip(1));
        let mut sealed = sealed.filter(|(_, next)| next.base_offset() <= limit.offset);
        if let Some((segment, next)) = sealed.find(|(segment, _)| lists.has(segment) < segment.size()) {
            return Some((segment.clone(), segment.size(), next.base_offset()));
        }
        let active = segments
            .last()
            .filter(|active| at_end && is_all_stable && active.base_offset() == limit.segment_base)?;
        (limit.position >= lists.has(active) + WORTH_LISTING).then(|| (active.clone(), limit.position, limit.offset))
    }

    /// Removes all lists: the topic is no table any more.
    pub(crate) fn remove_lists(&self) {
        let mut lists = self.lists.lock();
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
            let path: PathBuf = files.path(base, KEYS);
            // Where it stays nobody trusts it.
            let _ = files.disk.remove_file(&path);
        }
    }
}
