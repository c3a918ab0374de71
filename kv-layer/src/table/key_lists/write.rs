//! Making the list of a segment: a piece at a time, for it reads the whole segment.

use std::sync::Arc;

use model::{Error, Result};
use storage::log::{KEYS, LogFiles, NewFile, Segment};
use storage::planted::{Bug, is_planted};
use storage::record_batch::BatchHeader;
use storage::txn_index::{Aborted, AbortedSet};

use super::file::{Covered, Identity, ending, section};
use crate::store::{
    KeyListEntry, LISTED_LEN, LastBatch, SHARDS, each_key, finish_file, for_each_batch, read_batches, unavailable,
};
use crate::table::Table;

/// Entries of one block: as many are in memory.
const BLOCK_ENTRIES: usize = if cfg!(test) { 5 } else { 1 << 20 };

/// Writes a key list incrementally.
pub(super) struct KeyListWriter {
    pub(super) segment: Arc<Segment>,
    /// Where it is to end.
    pub(super) end: u64,
    /// Their records are left out.
    aborted: (Vec<Aborted>, AbortedSet),
    new: NewFile,
    covered: Covered,
    shards: Vec<Vec<u8>>,
    entries: usize,
    index: Vec<u8>,
}

impl KeyListWriter {
    /// Begins the list of the first `end` bytes of a segment, in which these transactions were aborted.
    pub(super) fn begin(
        files: &LogFiles,
        segment: &Arc<Segment>,
        end: u64,
        aborted: Vec<Aborted>,
    ) -> Result<KeyListWriter> {
        let base = segment.base_offset();
        // The room is the log's, where there is little.
        if files.disk.free_bytes(&files.dir).map_err(unavailable)? < end {
            return Err(Error::Full("the disk is nearly full".to_owned()));
        }
        Ok(KeyListWriter {
            segment: segment.clone(),
            end,
            aborted: (aborted.clone(), AbortedSet::new(aborted)),
            new: NewFile::begin(files, &files.path(base, KEYS)).map_err(unavailable)?,
            covered: Covered {
                base,
                size: 0,
                next_offset: base,
                stamps: segment.cleaned().map(|cleaned| cleaned.stamps),
                last: LastBatch::default(),
            },
            shards: vec![Vec::new(); SHARDS],
            entries: 0,
            index: Vec::new(),
        })
    }

    /// Adds the next piece of the segment; whether there is more.
    pub(super) fn go_on(&mut self, table: &Table) -> Result<bool> {
        let position = self.covered.size;
        if position >= self.end {
            return Ok(false);
        }
        let bytes = read_batches(
            &table.reader,
            &self.segment,
            position..self.end,
            self.covered.next_offset,
        )?;
        for_each_batch(&bytes, |at, header: &BatchHeader, batch| {
            let at = position + at as u64;
            self.covered.last = LastBatch::new(at, header);
            self.covered.next_offset = header.next_offset();
            if self.aborted.1.of(header).is_some() && !is_planted(Bug::AbortedRowListed) {
                return Ok(());
            }
            let times = table.times(header, batch)?;
            let at = Some((0, at));
            each_key(header, batch, at, table.max_decompressed, |key, place, value| {
                if value.is_none() && is_planted(Bug::DeletionNotListed) {
                    return;
                }
                let hash = table.keydir.hash(key);
                let entries = &mut self.shards[hash.shard()];
                let before = entries.len();
                let says = times.add_to(table.says(key, place.offset, value), place.offset);
                KeyListEntry::write(hash, place, says, entries);
                self.entries += (entries.len() - before) / LISTED_LEN;
            })
        })?;
        self.covered.size += bytes.len() as u64;
        if self.entries >= BLOCK_ENTRIES {
            self.end_block()?;
        }
        Ok(true)
    }

    fn end_block(&mut self) -> Result<()> {
        for entries in &mut self.shards {
            self.index.extend(section(entries));
            self.new.write(entries).map_err(unavailable)?;
            entries.clear();
        }
        self.entries = 0;
        Ok(())
    }

    /// Puts it in its place.
    pub(super) fn finish(mut self, table: &Table) -> Result<()> {
        let written = self.end_block().and_then(|()| {
            let identity = Identity::of(table, &self.aborted.0);
            let ending = ending(std::mem::take(&mut self.index), &identity, &self.covered);
            self.new.write(&ending).map_err(unavailable)
        });
        finish_file(self.new, written)
    }

    pub(super) fn discard(self) {
        self.new.discard();
    }
}
