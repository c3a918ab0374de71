//! A file beside the journal that records how far it was synced: a truncated journal cannot detect its own truncation, and a
//! cluster node would continue without votes that it has cast.
//!
//! ```text
//! journal.end:  generation u64 | synced end u64 | CRC32C of both u32        big-endian
//! ```
//!
//! Invariant: the file is written only after a journal sync, so it is a lower bound. It needs no sync of its own: a
//! missing, torn or stale file only weakens the check.

use std::io;
use std::sync::Arc;

use crc32c::crc32c;

use super::{Journal, JournalError};
use crate::disk::{DiskFile, read_file, write_all_at};

const EXTENSION: &str = "end";

impl Journal {
    /// Fails if the journal is shorter than `journal.end` records, and updates that file from now on. Call before the
    /// first append.
    pub fn keep_witness(&self) -> Result<(), JournalError> {
        let path = self.dir.with_extension(EXTENSION);
        let (recorded, file) = match read_file(&*self.disk, &path) {
            Ok(bytes) => (decode(&bytes), self.disk.open(&path)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => (None, self.disk.create(&path)),
            Err(error) => return Err(JournalError::io("read", &path)(error)),
        };
        let mut end_file = self.sync_lock.lock();
        let current = &self.state.lock().file;
        if let Some((_, synced_end)) = recorded.filter(|recorded| *recorded > (current.generation, current.len)) {
            return Err(JournalError::Damaged {
                path: current.path.clone(),
                position: current.len,
                synced_end,
            });
        }
        *end_file = PositionFile(Some(file.map_err(JournalError::io("open", &path))?));
        Ok(())
    }
}

/// The open `journal.end`, if enabled.
#[derive(Debug, Default)]
pub(super) struct PositionFile(Option<Arc<dyn DiskFile>>);

impl PositionFile {
    /// Records that `generation` is synced up to `end`.
    pub(super) fn record(&self, generation: u64, end: u64) {
        let Some(file) = &self.0 else { return };
        let fields = [generation.to_be_bytes(), end.to_be_bytes()].concat();
        if let Err(error) = write_all_at(&**file, &[&fields, &crc32c(&fields).to_be_bytes()], 0) {
            tracing::debug!(%error, "cannot record the journal's synced position; will retry at the next sync");
        }
    }
}

fn decode(bytes: &[u8]) -> Option<(u64, u64)> {
    let (fields, crc) = bytes.split_first_chunk::<16>()?;
    let both = u128::from_be_bytes(*fields);
    (crc == crc32c(fields).to_be_bytes()).then_some(((both >> 64) as u64, both as u64))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::disk::{Disk, SimulatedDisk};

    #[test]
    fn rejects_journal_truncated_below_synced_position() {
        let (disk, dir) = (SimulatedDisk::new(1), Path::new("/data"));
        disk.create_dir_all(dir).unwrap();
        let open = || {
            let (journal, _) = Journal::open(Arc::new(disk.clone()), dir)?;
            journal.keep_witness().map(|()| journal)
        };
        open().unwrap().stopped().unwrap();
        let file = open().unwrap().state.lock().file.file.clone();
        file.set_len(file.len().unwrap() - 1).unwrap();
        for _ in 0..2 {
            assert!(matches!(open(), Err(JournalError::Damaged { .. })));
        }
    }
}
