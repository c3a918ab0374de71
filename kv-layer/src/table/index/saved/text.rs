//! Text indexes in the same files, by the same rules: a piece is one segment.

use model::{Error, Index, Result};
use storage::log::NewFile;
use text::{Segment, Shelf};

use super::file::{Checkpoint, IndexFile, footer, head};
use crate::store::{IndexKind, LastBatch, finish_file, unavailable};
use crate::table::Table;

const LOG_TARGET: &str = "tables::index::saved::text";

impl Table {
    /// What is saved of a text index, with the offset from which on records have to enter it.
    pub(crate) fn load_text(&self, index: &Index) -> Option<(Shelf, i64)> {
        let unusable = |reason: &dyn std::fmt::Display| {
            let partition = &self.partition;
            tracing::warn!(target: LOG_TARGET, %partition, %index, %reason, "cannot load a saved index; rebuilding it");
        };
        let saved = IndexFile::open(self.reader.files(), self.identity(&IndexKind::fields(index)));
        let saved = saved.inspect_err(|reason| unusable(reason)).ok()??;
        if !saved.made.last.is_in(&self.reader) || saved.made.from > self.applied() {
            return None;
        }
        let (mut segments, mut piece, mut position) = (Vec::new(), Vec::new(), 0);
        while position < saved.len {
            let has_room = |_, end: u64| {
                self.memory()
                    .make_room(end as usize, crate::store::CachePriority::Declared)
            };
            let read = saved.piece(&mut position, usize::MAX, has_room, &mut piece);
            read.inspect_err(|reason| unusable(reason)).ok()?;
            let segment = Segment::from_bytes(&piece);
            segments.push(segment.inspect_err(|reason| unusable(reason)).ok()?);
        }
        Some((Shelf::of(segments), saved.made.from))
    }

    /// Saves one that has all rows whose records lie below `from`.
    pub(crate) fn save_text(&self, index: &Index, shelf: &Shelf, from: i64) {
        if let Err(error) = self.write_text(index, shelf, from) {
            self.cannot_save(&error);
        }
    }

    fn write_text(&self, index: &Index, shelf: &Shelf, from: i64) -> Result<()> {
        let (files, identity) = (self.reader.files(), self.identity(&IndexKind::fields(index)));
        // The room is the log's, where there is little.
        if files.disk.free_bytes(&files.dir).map_err(unavailable)? / 2 < shelf.size() as u64 {
            return Err(Error::Full("the disk is nearly full".to_owned()));
        }
        let last = LastBatch::of(&self.reader).ok_or_else(|| unavailable("the log's last batch was removed"))?;
        let mut new = NewFile::begin(files, &identity.path(files)).map_err(unavailable)?;
        let mut write = || {
            let mut len = 0;
            for segment in shelf.segments() {
                let piece = segment.to_bytes()?;
                for bytes in [&head(&piece)[..], &piece] {
                    new.write(bytes).map_err(unavailable)?;
                    len += bytes.len() as u64;
                }
            }
            new.write(&footer(&Checkpoint { identity, from, last }, len))
                .map_err(unavailable)?;
            // The directory may be somebody else's by now.
            self.serves().then_some(()).ok_or_else(|| self.out_of_service())
        };
        let written = write();
        finish_file(new, written)
    }
}
