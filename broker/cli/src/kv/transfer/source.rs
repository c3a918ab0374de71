//! What is imported, as a file of this machine that can be read more than once.

use std::fmt::Display;
use std::fs::File;
use std::io::{self, Read, Write};

use files::ImportOptions;
use futures_util::StreamExt;
use objects::Location;
use objects::object_store::{self, ObjectStoreExt};

use super::cannot;
use crate::error::ToolError;

/// All of standard input.
pub(in crate::kv) fn standard_input(reading: &ImportOptions) -> Result<File, ToolError> {
    copy_of(io::stdin().lock(), "standard input", reading)
}

/// A file itself; of a pipe or an object, a copy.
pub(in crate::kv) async fn open(place: &Location, reading: &ImportOptions) -> Result<File, ToolError> {
    let Some(path) = &place.local else {
        return download(place).await;
    };
    let unreadable = |problem: io::Error| cannot("read", place, problem);
    let file = File::open(path).map_err(unreadable)?;
    match file.metadata().map_err(unreadable)?.is_file() {
        true => Ok(file),
        false => copy_of(file, place, reading),
    }
}

async fn download(place: &Location) -> Result<File, ToolError> {
    let not_read = |problem: object_store::Error| match problem {
        object_store::Error::NotFound { .. } => cannot("read", place, "the object does not exist"),
        problem => cannot("read", place, problem),
    };
    let not_kept = |problem: io::Error| {
        cannot(
            "make a temporary copy of",
            place,
            format!("{problem}; set TMPDIR to another directory"),
        )
    };
    let mut pieces = place.store.get(&place.path).await.map_err(not_read)?.into_stream();
    let mut copy = tempfile::tempfile().map_err(not_kept)?;
    while let Some(piece) = pieces.next().await {
        copy.write_all(&piece.map_err(not_read)?).map_err(not_kept)?;
    }
    Ok(copy)
}

fn copy_of(source: impl Read, name: impl Display, reading: &ImportOptions) -> Result<File, ToolError> {
    let copy = files::copy_stream(source, reading);
    copy.map_err(|problem| ToolError::Failed(format!("{name}: {problem}\n  nothing was written")))
}
