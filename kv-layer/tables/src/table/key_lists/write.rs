//! Writes a segment's key list in steps, because that reads the whole segment.

use std::sync::Arc;

use model::Result;
use storage::log::{KEYS, LogFiles, NewFile, Segment};
use storage::planted::Bug;
use storage::record_batch::BatchHeader;
use storage::txn_index::{Aborted, AbortedSet};

use super::file::{KeyListFingerprint, SegmentCoverage, encode_section, encode_trailer};
use crate::store::{
    KEY_ENTRY_LEN, LastBatch, SHARDS, check_free_space, encode_key_entry, finish_file, for_each_batch, for_each_key,
    read_batches, unavailable,
};
use crate::table::Table;

/// The number of entries per block, all of which are buffered in memory.
const BLOCK_ENTRIES: usize = if cfg!(test) { 5 } else { 1 << 20 };

/// Writes a key list incrementally.
pub(super) struct KeyListWriter {
    pub(super) segment: Arc<Segment>,
    /// The byte position in the segment at which the list ends.
    pub(super) end: u64,
    /// The aborted transactions, whose records are omitted.
    aborted: (Vec<Aborted>, AbortedSet),
    file: NewFile,
    covered: SegmentCoverage,
    shards: Vec<Vec<u8>>,
    entries: usize,
    index: Vec<u8>,
}

impl KeyListWriter {
    /// Starts the key list for the first `end` bytes of a segment.
    pub(super) fn begin(
        files: &LogFiles,
        segment: &Arc<Segment>,
        end: u64,
        aborted: Vec<Aborted>,
    ) -> Result<KeyListWriter> {
        let base = segment.base_offset();
        check_free_space(files, end)?;
        Ok(KeyListWriter {
            segment: segment.clone(),
            end,
            aborted: (aborted.clone(), AbortedSet::new(aborted)),
            file: NewFile::begin(files, &files.path(base, KEYS)).map_err(unavailable)?,
            covered: SegmentCoverage {
                base,
                size: 0,
                next_offset: base,
                compaction_fingerprint: segment.cleaned().map(|cleaned| cleaned.stamps),
                last: LastBatch::default(),
            },
            shards: vec![Vec::new(); SHARDS],
            entries: 0,
            index: Vec::new(),
        })
    }

    /// Adds the next chunk of the segment. Returns whether to continue.
    pub(super) fn write_chunk(&mut self, table: &Table) -> Result<bool> {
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
            if self.aborted.1.of(header).is_some() && !Bug::AbortedRowListed.is_planted() {
                return Ok(());
            }
            let times = table.write_times(header, batch)?;
            let at = Some((0, at));
            for_each_key(header, batch, at, table.max_decompressed, |key, location, value| {
                let hash = table.keydir.hash(key);
                let entries = &mut self.shards[hash.shard()];
                let before = entries.len();
                let kind = times.attach_write_time(table.classify_record(key, location.offset, value), location.offset);
                encode_key_entry(hash, location, kind, entries);
                self.entries += (entries.len() - before) / KEY_ENTRY_LEN;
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
            encode_section(entries, &mut self.index);
            self.file.write(entries).map_err(unavailable)?;
            entries.clear();
        }
        self.entries = 0;
        Ok(())
    }

    /// Writes the trailer and installs the file.
    pub(super) fn finish(mut self, table: &Table) -> Result<()> {
        let written = self.end_block().and_then(|()| {
            let identity = KeyListFingerprint::of(table, &self.aborted.0);
            let ending = encode_trailer(std::mem::take(&mut self.index), &identity, &self.covered);
            self.file.write(&ending).map_err(unavailable)
        });
        finish_file(self.file, written)
    }

    pub(super) fn discard(self) {
        self.file.discard();
    }
}
