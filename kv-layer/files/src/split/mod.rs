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

const CHUNK_BYTES: usize = 64 << 10;

/// Passes the input to `visit` in chunks, followed by an empty chunk at the end.
pub(crate) fn for_each_chunk(mut text: impl Read, mut visit: impl FnMut(&[u8]) -> Result<()>) -> Result<()> {
    let mut chunk = vec![0; CHUNK_BYTES];
    loop {
        let read = text.read(&mut chunk)?;
        visit(&chunk[..read])?;
        if read == 0 {
            return Ok(());
        }
    }
}
