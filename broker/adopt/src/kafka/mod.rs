//! Kafka's files, which are opened for reading alone.

pub(crate) mod batches;
pub(crate) mod log_dir;
pub(crate) mod metadata;
pub(crate) mod replica;
pub(crate) mod unread;

use std::path::Path;
use std::{fs, io};

use crate::Result;
use crate::error::reading;

/// The names in a directory, in order. Kafka makes none that is no text.
fn names(dir: &Path) -> Result<Vec<String>> {
    let list = || fs::read_dir(dir)?.map(|entry| Ok(entry?.file_name())).collect();
    let names: io::Result<Vec<_>> = list();
    let names = names.map_err(reading(dir))?.into_iter();
    let mut names: Vec<_> = names.filter_map(|name| name.into_string().ok()).collect();
    names.sort_unstable();
    Ok(names)
}

/// A small file, if it is there.
fn text(path: &Path) -> Result<Option<String>> {
    Ok(content(path)?.map(|bytes| String::from_utf8_lossy(&bytes).into_owned()))
}

/// The same as bytes.
fn content(path: &Path) -> Result<Option<Vec<u8>>> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(reading(path)(error)),
    }
}
