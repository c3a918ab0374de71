//! The audit log as a file. It is opened for each write, so it can be renamed or removed at any time.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::sync::Arc;

/// A file that is made is for its owner alone.
const MODE: u32 = 0o600;

/// Opens it, or makes it.
///
/// # Errors
/// The system's.
pub fn open(path: &Path) -> io::Result<File> {
    OpenOptions::new().append(true).create(true).mode(MODE).open(path)
}

/// Appends lines, and syncs them. That orders nothing: an act is answered before its line is written.
///
/// # Errors
/// The system's. No part of them stays then, so that they can be written again.
pub fn append(path: &Path, lines: &[Arc<str>]) -> io::Result<()> {
    let mut file = open(path)?;
    let before = file.metadata()?;
    let text: String = lines.iter().flat_map(|line| [&**line, "\n"]).collect();
    // It may be a pipe, or a terminal.
    if !before.is_file() {
        return file.write_all(text.as_bytes());
    }
    let written = file.write_all(text.as_bytes()).and_then(|()| file.sync_data());
    written.inspect_err(|_| _ = file.set_len(before.len()))
}
