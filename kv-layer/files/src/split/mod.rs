//! Splits streamed text into CSV rows or JSON objects.

mod limit;
mod objects;
mod quotes;
mod rows;

use std::fs::File;
use std::io::{self, Read, Seek};

pub use limit::RecordLimit;
pub use objects::Objects;
pub use rows::Rows;

use crate::Result;
use crate::text_encoding::TextReader;

/// Bytes that are read at once.
const CHUNK_BYTES: usize = 64 << 10;

/// The text of a file from its beginning.
pub(crate) fn text_of(mut file: &File) -> io::Result<TextReader<&File>> {
    file.rewind()?;
    Ok(TextReader::new(file))
}

/// Gives the text of a file piece by piece, and an empty piece at its end.
pub(crate) fn each(file: &File, take: impl FnMut(&[u8]) -> Result<()>) -> Result<()> {
    each_of(text_of(file)?, take)
}

/// The same for a stream.
pub(crate) fn each_of(mut text: impl Read, mut take: impl FnMut(&[u8]) -> Result<()>) -> Result<()> {
    let mut chunk = vec![0; CHUNK_BYTES];
    loop {
        let read = text.read(&mut chunk)?;
        take(&chunk[..read])?;
        if read == 0 {
            return Ok(());
        }
    }
}
