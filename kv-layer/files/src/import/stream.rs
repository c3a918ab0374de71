//! Copies a stream to a temporary file, because an import reads its input more than once.

use std::fs::File;
use std::io::{self, Read, Seek, Write};

use super::{ImportOptions, format_of};
use crate::csv::Header;
use crate::error::INPUT_DESCRIPTION;
use crate::split::{self, Objects, Rows};
use crate::text_file::TextFile;
use crate::{Error, Format, Result, scratch};

/// Large enough to contain a CSV header in any encoding.
const PREFIX_BYTES: u64 = 2 << 20;

impl ImportOptions {
    /// Returns a copy of the stream, in its original encoding. An oversized record of CSV or JSON ends the copying, so it cannot fill
    /// the temporary folder.
    pub fn copy_stream(&self, source: impl Read) -> Result<File> {
        let copy = scratch::temporary_file(&self.folder)?;
        let (mut rest, mut prefix) = (Tee(source, copy.try_clone()?), Vec::new());
        if (rest.by_ref().take(PREFIX_BYTES).read_to_end(&mut prefix)? as u64) < PREFIX_BYTES {
            return Ok(copy);
        }
        let format = format_of(&copy, self)?;
        let text = (format != Format::Parquet).then(|| TextFile::open(&copy, self.charset));
        let text = text.transpose()?;
        let head = match &text {
            Some(text) if format == Format::Csv => Header::read(text, self)?,
            _ => None,
        };
        // Both handles share one position, which reading the prefix has moved.
        (&copy).seek(io::SeekFrom::End(0))?;
        let mut all = prefix.as_slice().chain(rest);
        match (text, head) {
            (Some(text), Some(head)) => {
                let rows = Rows::new(head.separator, INPUT_DESCRIPTION);
                let mut rows = rows.with_unchecked_lines(u64::MAX);
                split::for_each_chunk(text.decode(all), |chunk| {
                    rows.push(chunk, &mut Vec::new()).map_err(Error::File)
                })?;
            }
            (Some(text), None) if format == Format::JsonLines => {
                let mut objects = Objects::new(INPUT_DESCRIPTION);
                split::for_each_chunk(text.decode(all), |chunk| {
                    objects.push(chunk).map(drop).map_err(Error::File)
                })?;
            }
            _ => _ = io::copy(&mut all, &mut io::sink())?,
        }
        Ok(copy)
    }
}

/// Writes everything that is read to a file.
struct Tee<R>(R, File);

impl<R: Read> Read for Tee<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let count = self.0.read(into)?;
        self.1.write_all(&into[..count]).map_err(|problem| {
            io::Error::other(format!(
                "cannot write a temporary copy: {problem}; set TMPDIR to another directory"
            ))
        })?;
        Ok(count)
    }
}
