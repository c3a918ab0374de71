//! Splits streamed text into CSV rows or JSON objects.

mod limit;
mod objects;
mod quotes;
mod rows;

use std::io::Read;

pub use limit::RecordLimit;
pub use objects::Objects;
pub use rows::Rows;

use crate::Result;

/// Bytes that are read at once.
const CHUNK_BYTES: usize = 64 << 10;

/// Gives a text piece by piece, and an empty piece at its end.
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
