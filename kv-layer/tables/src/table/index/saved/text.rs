//! Saves text indexes in the same file format as other indexes, with one segment per chunk.

use model::{Index, Result};
use storage::log::NewFile;
use text::{Segment, SegmentSet};

use super::file::{Checkpoint, IndexFile, encode_footer, last_batch, write_chunk};
use crate::store::{CachePriority, IndexKind, check_free_space, finish_file, unavailable};
use crate::table::Table;

impl Table {
    /// Loads a text index from its file. Also returns the offset from which records must be indexed again.
    pub(crate) fn load_text_index(&self, index: &Index) -> Option<(SegmentSet, i64)> {
        let unusable = |reason: &dyn std::fmt::Display| {
            let partition = &self.partition;
            tracing::warn!(%partition, %index, %reason, "cannot load a saved index; rebuilding it");
        };
        let identity = self.index_fingerprint(&IndexKind::for_index_fields(index));
        let saved = IndexFile::open(self.reader.files(), identity);
        let saved = saved.inspect_err(|reason| unusable(reason)).ok()??;
        if !saved.checkpoint.last.is_committed_in_log(&self.reader) || saved.checkpoint.from > self.decided_offset() {
            return None;
        }
        let (mut segments, mut chunk, mut position) = (Vec::new(), Vec::new(), 0);
        while position < saved.len {
            let has_room = |_, end: u64| self.memory().make_room(end as usize, CachePriority::Declared);
            let read = saved.read_chunk(&mut position, usize::MAX, has_room, &mut chunk);
            read.inspect_err(|reason| unusable(reason)).ok()?;
            let segment = Segment::from_bytes(&chunk);
            segments.push(segment.inspect_err(|reason| unusable(reason)).ok()?);
        }
        Some((SegmentSet::of(segments), saved.checkpoint.from))
    }

    /// Saves a text index that has all rows below offset `from`.
    pub(crate) fn save_text_index(&self, index: &Index, shelf: &SegmentSet, from: i64) {
        if let Err(error) = self.write_text_index_file(index, shelf, from) {
            self.log_save_error(&error);
        }
    }

    fn write_text_index_file(&self, index: &Index, shelf: &SegmentSet, from: i64) -> Result<()> {
        let identity = self.index_fingerprint(&IndexKind::for_index_fields(index));
        let files = self.reader.files();
        check_free_space(files, 2 * shelf.size() as u64)?;
        let last = last_batch(self)?;
        let mut new = NewFile::begin(files, &identity.path(files)).map_err(unavailable)?;
        let mut write = || {
            let mut len = 0;
            for segment in shelf.segments() {
                len += write_chunk(&mut new, &segment.to_bytes()?)?;
            }
            new.write(&encode_footer(&Checkpoint { identity, from, last }, len))
                .map_err(unavailable)?;
            // The directory may belong to another replica by now.
            self.serves().then_some(()).ok_or_else(|| self.out_of_service_error())
        };
        let written = write();
        finish_file(new, written)
    }
}
