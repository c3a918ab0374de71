//! Incremental writing and atomic replacement of a derived file in a partition's directory.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::files::{LogFiles, temporary_name};
use super::segment::create_or_truncate;
use crate::disk::{DiskFile, write_all_at};

/// A file being written under a temporary name. If it is neither renamed nor discarded, the next startup removes it.
#[derive(Debug)]
pub struct NewFile {
    files: LogFiles,
    path: PathBuf,
    file: Arc<dyn DiskFile>,
    len: u64,
}

impl NewFile {
    /// Creates the temporary file for `path`.
    pub fn begin(files: &LogFiles, path: &Path) -> io::Result<NewFile> {
        let _guard = files.hold().ok_or(io::ErrorKind::NotFound)?;
        Ok(NewFile {
            files: files.clone(),
            path: path.to_owned(),
            file: create_or_truncate(&*files.disk, &temporary_name(path))?,
            len: 0,
        })
    }

    /// Appends `bytes`.
    pub fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        write_all_at(&*self.file, &[bytes], self.len)?;
        self.len += bytes.len() as u64;
        Ok(())
    }

    /// Syncs the data written so far, to keep the final sync short.
    pub fn sync(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    /// Syncs the file and renames it, with the guarantees of [`LogFiles::put_in_place`].
    pub fn put_in_place(self) -> io::Result<()> {
        self.file.sync_data()?;
        let _guard = self.files.hold().ok_or(io::ErrorKind::NotFound)?;
        self.files.disk.rename(&temporary_name(&self.path), &self.path)
    }

    /// Removes the temporary file.
    pub fn discard(self) {
        if let Some(_guard) = self.files.hold() {
            // If this fails, the next startup removes it.
            let _ = self.files.disk.remove_file(&temporary_name(&self.path));
        }
    }
}
