//! Writing down an index: a piece at a time, while it changes.

use std::sync::Arc;

use model::{Error, Result};
use storage::log::NewFile;

use super::file::{Checkpoint, Identity, PIECE, footer, head};
use crate::store::{LastBatch, finish_file, unavailable};
use crate::table::Table;
use crate::table::index::IndexDefinition;

/// So many bytes are written before they are synced: no call waits for more.
const SYNCED_AT_ONCE: u64 = 16 << 20;

/// Writes an index file incrementally.
pub(super) struct IndexFileWriter {
    definition: Arc<IndexDefinition>,
    pub(super) identity: Identity,
    /// All below had their entries when it began.
    from: i64,
    /// The block that is next.
    next: Box<[u8]>,
    new: NewFile,
    len: u64,
}

impl IndexFileWriter {
    /// Begins with an index that has all rows, and takes so many bytes of memory.
    pub(super) fn begin(
        table: &Table,
        definition: Arc<IndexDefinition>,
        identity: Identity,
        size: usize,
    ) -> Result<IndexFileWriter> {
        let files = table.reader.files();
        // The room is the log's, where there is little.
        if files.disk.free_bytes(&files.dir).map_err(unavailable)? / 2 < size as u64 {
            return Err(Error::Full("the disk is nearly full".to_owned()));
        }
        Ok(IndexFileWriter {
            definition,
            identity,
            from: table.applied(),
            next: Box::default(),
            new: NewFile::begin(files, &identity.path(files)).map_err(unavailable)?,
            len: 0,
        })
    }

    /// Adds the next piece; whether there is more.
    pub(super) fn go_on(&mut self, table: &Table) -> Result<bool> {
        let list = table.indexes.list.read();
        let index = list
            .iter()
            .find(|index| Arc::ptr_eq(&index.definition, &self.definition));
        let index = index.ok_or_else(|| unavailable("the index was dropped"))?;
        let (entries, next) = index.blocks.bytes(&self.next, PIECE);
        drop(list);
        let before = self.len;
        for bytes in [&head(&entries)[..], &entries] {
            self.new.write(bytes).map_err(unavailable)?;
            self.len += bytes.len() as u64;
        }
        if self.len / SYNCED_AT_ONCE > before / SYNCED_AT_ONCE {
            self.new.sync().map_err(unavailable)?;
        }
        self.next = next.unwrap_or_default();
        // Only the first block has no name.
        Ok(!self.next.is_empty())
    }

    /// Puts it in its place.
    pub(super) fn finish(mut self, table: &Table) -> Result<Checkpoint> {
        // An index has nothing that is not committed.
        let last = LastBatch::of(&table.reader);
        let ended = last
            .ok_or_else(|| unavailable("the log's last batch was removed"))
            .and_then(|last| {
                let (identity, from) = (self.identity, self.from);
                let made = Checkpoint { identity, from, last };
                self.new.write(&footer(&made, self.len)).map_err(unavailable)?;
                Ok(made)
            });
        finish_file(self.new, ended)
    }

    pub(super) fn discard(self) {
        self.new.discard();
    }
}
