//! Writes an index to disk in chunks, concurrently with updates.

use std::sync::Arc;

use model::Result;
use storage::log::NewFile;

use super::IndexToSave;
use super::file::{CHUNK_BYTES, Checkpoint, IndexFingerprint, encode_footer, last_batch, write_chunk};
use crate::store::{check_free_space, finish_file, unavailable};
use crate::table::Table;
use crate::table::index::IndexDefinition;

/// Syncing after this many bytes limits how long one call blocks.
const SYNC_BYTES: u64 = 16 << 20;

/// Writes an index file incrementally.
pub(super) struct IndexFileWriter {
    definition: Arc<IndexDefinition>,
    pub(super) identity: IndexFingerprint,
    /// The decided offset when writing started.
    from: i64,
    /// The start key of the next block.
    next: Box<[u8]>,
    file: NewFile,
    len: u64,
}

impl IndexFileWriter {
    /// Starts to save a fully built index.
    pub(super) fn begin(table: &Table, index: IndexToSave) -> Result<IndexFileWriter> {
        let files = table.reader.files();
        check_free_space(files, 2 * index.size as u64)?;
        Ok(IndexFileWriter {
            definition: index.definition,
            identity: index.identity,
            from: table.decided_offset(),
            next: Box::default(),
            file: NewFile::begin(files, &index.identity.path(files)).map_err(unavailable)?,
            len: 0,
        })
    }

    /// Writes the next chunk, and returns whether there are more.
    pub(super) fn write_chunk(&mut self, table: &Table) -> Result<bool> {
        let list = table.indexes.list.read();
        let index = list.iter().find(|index| index.has_definition(&self.definition));
        let index = index.ok_or_else(|| unavailable("the index was dropped"))?;
        let (entries, next) = index.blocks.encode_chunk(&self.next, CHUNK_BYTES);
        drop(list);
        let before = self.len;
        self.len += write_chunk(&mut self.file, &entries)?;
        if self.len / SYNC_BYTES > before / SYNC_BYTES {
            self.file.sync().map_err(unavailable)?;
        }
        self.next = next.unwrap_or_default();
        // Only the first block has an empty start key.
        Ok(!self.next.is_empty())
    }

    /// Writes the footer and installs the file.
    pub(super) fn finish(mut self, table: &Table) -> Result<Checkpoint> {
        let written = last_batch(table).and_then(|last| {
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
