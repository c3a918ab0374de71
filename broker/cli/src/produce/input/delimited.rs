//! A stream of bytes cut into pieces at a delimiter, or a text cut into lines.

use bytes::{Buf, Bytes, BytesMut};
use files::split::RecordLimit;

use crate::escapes::Delimiter;

/// Pieces out of a stream of bytes.
#[derive(Debug)]
pub(super) struct Delimited {
    delimiter: Delimiter,
    /// Lines of a text, which may end as on Windows. Else the pieces are what stands between the delimiters.
    is_text: bool,
    buffer: BytesMut,
    /// Where the search for a delimiter goes on.
    searched: usize,
    /// Delimiters so far.
    count: u64,
    limit: RecordLimit,
}

impl Delimited {
    /// Lines where there is no delimiter.
    pub(super) fn new(delimiter: Option<Delimiter>, limit: RecordLimit) -> Self {
        Delimited {
            is_text: delimiter.is_none(),
            delimiter: delimiter.unwrap_or_else(|| Delimiter(b"\n".to_vec())),
            buffer: BytesMut::new(),
            searched: 0,
            count: 0,
            limit,
        }
    }

    /// Takes the next bytes, and gives the pieces that are whole.
    pub(super) fn push(&mut self, bytes: &[u8]) -> Result<Vec<Bytes>, String> {
        if self.buffer.len() > self.limit.bytes() {
            let record = format!("record {} of standard input", self.count + 1);
            return Err(self
                .limit
                .exceeded(&record, "set the correct delimiter with --delimiter"));
        }
        self.limit.append(&mut self.buffer, bytes);
        let mut pieces = Vec::new();
        while let Some(end) = self.delimiter.find(&self.buffer, self.searched) {
            let piece = self.buffer.split_to(end).freeze();
            self.buffer.advance(self.delimiter.0.len());
            self.searched = 0;
            self.count += 1;
            pieces.push(self.trim(piece));
        }
        // The beginning of a delimiter may stand at the end.
        self.searched = (self.buffer.len() + 1).saturating_sub(self.delimiter.0.len());
        Ok(pieces)
    }

    /// What stands behind the last delimiter.
    pub(super) fn finish(&mut self) -> Result<Option<Bytes>, String> {
        if self.buffer.is_empty() {
            return Ok(None);
        }
        let last = self.buffer.split().freeze();
        let last = self.trim(last);
        if self.is_text && self.count == 0 && last.contains(&b'\r') {
            return Err(
                "standard input has carriage returns but no line feeds: split at them with -D '\\r', or keep them in one record with -D '\\n'"
                    .to_owned(),
            );
        }
        Ok(Some(last))
    }

    fn trim(&self, piece: Bytes) -> Bytes {
        match piece.as_ref() {
            [line @ .., b'\r'] if self.is_text => piece.slice(..line.len()),
            _ => piece,
        }
    }
}
