//! Provides an import's source as a local file that can be read more than once.

use std::fmt::Display;
use std::fs::File;
use std::io::{self, Read, Write};

use files::ImportOptions;
use futures_util::StreamExt;
use object_storage::Location;
use object_storage::object_store::path::Path;
use object_storage::object_store::{self, ObjectStoreExt};

use super::file_error;
use crate::error::{ToolError, failed};

/// Copies standard input to a temporary file.
pub(in crate::kv) fn spool_stdin(import: &ImportOptions) -> Result<File, ToolError> {
    copy_to_temp(io::stdin().lock(), "standard input", import)
}

/// Opens a regular file directly. Copies a pipe or an object to a temporary file.
pub(in crate::kv) async fn open(location: &Location, import: &ImportOptions) -> Result<File, ToolError> {
    let Some(path) = &location.local else {
        let copy = download(location, &location.path).await;
        return copy.map_err(|problem| file_error("read", location, problem));
    };
    let unreadable = |problem: io::Error| file_error("read", location, problem);
    let file = File::open(path).map_err(unreadable)?;
    match file.metadata().map_err(unreadable)?.is_file() {
        true => Ok(file),
        false => copy_to_temp(file, location, import),
    }
}

/// Downloads an object to a temporary file.
pub(super) async fn download(location: &Location, path: &Path) -> Result<File, String> {
    let read_error = |problem: object_store::Error| match problem {
        object_store::Error::NotFound { .. } => "the object does not exist".to_owned(),
        problem => object_storage::describe(&problem),
    };
    let copy_error =
        |problem: io::Error| format!("cannot make a temporary copy: {problem}; set TMPDIR to another directory");
    let mut chunks = location.store.get(path).await.map_err(read_error)?.into_stream();
    let mut copy = tempfile::tempfile().map_err(copy_error)?;
    while let Some(chunk) = chunks.next().await {
        copy.write_all(&chunk.map_err(read_error)?).map_err(copy_error)?;
    }
    Ok(copy)
}

fn copy_to_temp(source: impl Read, name: impl Display, import: &ImportOptions) -> Result<File, ToolError> {
    let copy = import.copy_stream(source);
    copy.map_err(|problem| failed!("{name}: {problem}\n  nothing was written"))
}
