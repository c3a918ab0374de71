//! Read-only access to Kafka's files.

pub(crate) mod batches;
pub(crate) mod log_dir;
pub(crate) mod metadata;
pub(crate) mod replica;
pub(crate) mod unread;

use std::path::Path;
use std::{fs, io};

use crate::Result;
use crate::error::read_error;

/// Lists a directory's entries, sorted. Skips non-UTF-8 names, which Kafka never creates.
fn list_dir(dir: &Path) -> Result<Vec<String>> {
    let list = || fs::read_dir(dir)?.map(|entry| Ok(entry?.file_name())).collect();
    let names: io::Result<Vec<_>> = list();
    let names = names.map_err(read_error(dir))?.into_iter();
    let mut names: Vec<_> = names.filter_map(|name| name.into_string().ok()).collect();
    names.sort_unstable();
    Ok(names)
}

/// Reads a small text file; `None` if it does not exist.
fn read_text(path: &Path) -> Result<Option<String>> {
    Ok(read_bytes(path)?.map(|bytes| String::from_utf8_lossy(&bytes).into_owned()))
}

/// Reads a small file; `None` if it does not exist.
fn read_bytes(path: &Path) -> Result<Option<Vec<u8>>> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(read_error(path)(error)),
    }
}
