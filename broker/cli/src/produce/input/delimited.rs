//! Splits a byte stream at a delimiter, or text into lines.

use bytes::{Buf, Bytes, BytesMut};
use files::split::RecordLimit;

use crate::escapes::Delimiter;

#[derive(Debug)]
pub(super) struct Splitter {
    delimiter: Delimiter,
    /// Line mode, which strips the `\r` of CRLF endings. Otherwise bytes are kept unchanged.
    is_text: bool,
    buffer: BytesMut,
    /// The buffer position at which the search for a delimiter resumes.
    searched: usize,
    /// The number of delimiters found so far.
    count: u64,
    limit: RecordLimit,
}

impl Splitter {
    /// Splits into lines if `delimiter` is `None`.
    pub(super) fn new(delimiter: Option<Delimiter>, limit: RecordLimit) -> Self {
        Splitter {
            is_text: delimiter.is_none(),
            delimiter: delimiter.unwrap_or_else(|| Delimiter(b"\n".to_vec())),
            buffer: BytesMut::new(),
            searched: 0,
            count: 0,
            limit,
        }
    }

    /// Appends input, and returns the records that are now complete.
    pub(super) fn push(&mut self, bytes: &[u8]) -> Result<Vec<Bytes>, String> {
        if self.buffer.len() > self.limit.bytes() {
            let record = format!("record {} of standard input", self.count + 1);
            return Err(self
                .limit
                .exceeded(&record, "set the correct delimiter with --delimiter"));
        }
        self.limit.append(&mut self.buffer, bytes);
        let mut records = Vec::new();
        while let Some(end) = self.delimiter.find(&self.buffer, self.searched) {
            let piece = self.buffer.split_to(end).freeze();
            self.buffer.advance(self.delimiter.0.len());
            self.searched = 0;
            self.count += 1;
            records.push(self.strip_carriage_return(piece));
        }
        // The buffer may end with a partial delimiter.
        self.searched = (self.buffer.len() + 1).saturating_sub(self.delimiter.0.len());
        Ok(records)
    }

    /// Returns the bytes after the last delimiter, if any.
    pub(super) fn finish(&mut self) -> Result<Option<Bytes>, String> {
        if self.buffer.is_empty() {
            return Ok(None);
        }
        let last = self.buffer.split().freeze();
        let last = self.strip_carriage_return(last);
        if self.is_text && self.count == 0 && last.contains(&b'\r') {
            return Err(
                "standard input has carriage returns but no line feeds: split at them with -D '\\r', or keep them in one record with -D '\\n'"
                    .to_owned(),
            );
        }
        Ok(Some(last))
    }

    fn strip_carriage_return(&self, piece: Bytes) -> Bytes {
        match piece.as_ref() {
            [line @ .., b'\r'] if self.is_text => piece.slice(..line.len()),
            _ => piece,
        }
    }
}
