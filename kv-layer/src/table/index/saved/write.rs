//! Writes an index to disk in chunks, concurrently with updates.

use std::sync::Arc;

use model::{Error, Result};
use storage::log::NewFile;

use super::file::{CHUNK_BYTES, Checkpoint, IndexFingerprint, chunk_header, encode_footer};
use crate::store::{LastBatch, finish_file, unavailable};
use crate::table::Table;
use crate::table::index::IndexDefinition;

/// Syncing after this many bytes limits how long one call blocks.
const SYNC_BYTES: u64 = 16 << 20;

/// Writes an index file incrementally.
pub(super) struct IndexFileWriter {
    definition: Arc<IndexDefinition>,
    pub(super) identity: IndexFingerprint,
    /// The applied offset when writing started.
    from: i64,
    /// The start key of the next block.
    next: Box<[u8]>,
    file: NewFile,
    len: u64,
}

impl IndexFileWriter {
    /// Starts to save a fully built index that takes `size` bytes of memory.
    pub(super) fn begin(
        table: &Table,
        definition: Arc<IndexDefinition>,
        identity: IndexFingerprint,
        size: usize,
    ) -> Result<IndexFileWriter> {
        let files = table.reader.files();
        // Leave scarce disk space to the log.
        if files.disk.free_bytes(&files.dir).map_err(unavailable)? / 2 < size as u64 {
            return Err(Error::Full("the disk is nearly full".to_owned()));
        }
        Ok(IndexFileWriter {
            definition,
            identity,
            from: table.applied_offset(),
            next: Box::default(),
            file: NewFile::begin(files, &identity.path(files)).map_err(unavailable)?,
            len: 0,
        })
    }

    /// Writes the next chunk, and returns whether there are more.
    pub(super) fn write_chunk(&mut self, table: &Table) -> Result<bool> {
        let list = table.indexes.list.read();
        let index = list
            .iter()
            .find(|index| Arc::ptr_eq(&index.definition, &self.definition));
        let index = index.ok_or_else(|| unavailable("the index was dropped"))?;
        let (entries, next) = index.blocks.encode_chunk(&self.next, CHUNK_BYTES);
        drop(list);
        let before = self.len;
        for bytes in [&chunk_header(&entries)[..], &entries] {
            self.file.write(bytes).map_err(unavailable)?;
            self.len += bytes.len() as u64;
        }
        if self.len / SYNC_BYTES > before / SYNC_BYTES {
            self.file.sync().map_err(unavailable)?;
        }
        self.next = next.unwrap_or_default();
        // Only the first block has an empty start key.
        Ok(!self.next.is_empty())
    }

    /// Writes the footer and installs the file.
    pub(super) fn finish(mut self, table: &Table) -> Result<Checkpoint> {
        // An index has only committed records.
        let last = LastBatch::of(&table.reader);
        let written = last
            .ok_or_else(|| unavailable("the log's last batch was removed"))
            .and_then(|last| {
                let (identity, from) = (self.identity, self.from);
                let checkpoint = Checkpoint { identity, from, last };
                self.file
                    .write(&encode_footer(&checkpoint, self.len))
                    .map_err(unavailable)?;
                Ok(checkpoint)
            });
        finish_file(self.file, written)
    }

    pub(super) fn discard(self) {
        self.file.discard();
    }
}
