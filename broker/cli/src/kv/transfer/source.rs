//! What is imported, as a file of this machine that can be read more than once.

use std::fmt::Display;
use std::fs::File;
use std::io::{self, Read, Write};

use files::FileImport;
use futures_util::StreamExt;
use objects::Location;
use objects::object_store::path::Path;
use objects::object_store::{self, ObjectStoreExt};

use super::cannot;
use crate::error::ToolError;

/// All of standard input.
pub(in crate::kv) fn standard_input(reading: &FileImport) -> Result<File, ToolError> {
    copy_of(io::stdin().lock(), "standard input", reading)
}

/// A file itself; of a pipe or an object, a copy.
pub(in crate::kv) async fn open(place: &Location, reading: &FileImport) -> Result<File, ToolError> {
    let Some(path) = &place.local else {
        let copy = download(place, &place.path).await;
        return copy.map_err(|problem| cannot("read", place, problem));
    };
    let unreadable = |problem: io::Error| cannot("read", place, problem);
    let file = File::open(path).map_err(unreadable)?;
    match file.metadata().map_err(unreadable)?.is_file() {
        true => Ok(file),
        false => copy_of(file, place, reading),
    }
}

/// A temporary copy of an object in the store of `place`.
pub(super) async fn download(place: &Location, path: &Path) -> Result<File, String> {
    let not_read = |problem: object_store::Error| match problem {
        object_store::Error::NotFound { .. } => "the object does not exist".to_owned(),
        problem => objects::describe(&problem),
    };
    let not_kept =
        |problem: io::Error| format!("cannot make a temporary copy: {problem}; set TMPDIR to another directory");
    let mut pieces = place.store.get(path).await.map_err(not_read)?.into_stream();
    let mut copy = tempfile::tempfile().map_err(not_kept)?;
    while let Some(piece) = pieces.next().await {
        copy.write_all(&piece.map_err(not_read)?).map_err(not_kept)?;
    }
    Ok(copy)
}

fn copy_of(source: impl Read, name: impl Display, reading: &FileImport) -> Result<File, ToolError> {
    let copy = reading.copy_stream(source);
    copy.map_err(|problem| ToolError::Failed(format!("{name}: {problem}\n  nothing was written")))
}
