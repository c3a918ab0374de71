//! The audit log as a file. It is opened for each write, so it can be renamed or removed at any time.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::sync::Arc;

/// Only the owner can access a newly created file.
const MODE: u32 = 0o600;

/// Opens the file for appending, and creates it if missing.
pub fn open(path: &Path) -> io::Result<File> {
    OpenOptions::new().append(true).create(true).mode(MODE).open(path)
}

/// Appends and syncs lines. Nothing waits for the sync: an operation is acknowledged before its line is written.
///
/// # Errors
/// After an I/O error the partial write is truncated, so the caller can retry.
pub fn append(path: &Path, lines: &[Arc<str>]) -> io::Result<()> {
    let mut file = open(path)?;
    let before = file.metadata()?;
    let text: String = lines.iter().flat_map(|line| [&**line, "\n"]).collect();
    // A pipe or terminal cannot be synced or truncated.
    if !before.is_file() {
        return file.write_all(text.as_bytes());
    }
    let written = file.write_all(text.as_bytes()).and_then(|()| file.sync_data());
    written.inspect_err(|_| _ = file.set_len(before.len()))
}
