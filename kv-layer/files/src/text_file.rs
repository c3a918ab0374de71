//! A CSV or JSON file that an import reads as UTF-8, possibly more than once.

use std::fs::File;
use std::io::{self, Read, Seek};

use encoding_rs::{UTF_8, UTF_16BE, UTF_16LE};

use crate::charset::Transcoder;
use crate::text_encoding::{Beginning, Encoding, TextReader};
use crate::{Charset, Result};

/// Size of the sample that is checked against the declared charset.
const SAMPLE_BYTES: u64 = 256 << 10;

/// A file and its charset.
#[derive(Debug)]
pub(crate) struct TextFile<'f> {
    file: &'f File,
    charset: Option<Charset>,
    /// Set if the charset is probably wrong.
    pub(crate) warning: Option<String>,
}

impl<'f> TextFile<'f> {
    /// Without a charset, a byte-order mark selects UTF-16, and all other bytes are passed on unchanged.
    pub(crate) fn open(mut file: &'f File, declared: Option<Charset>) -> Result<Self> {
        let mut sample = Vec::new();
        file.rewind()?;
        file.take(SAMPLE_BYTES).read_to_end(&mut sample)?;
        let beginning = Beginning::of(&sample);
        let is_utf_16 = declared.is_some_and(|it| it.0 == UTF_16LE || it.0 == UTF_16BE);
        let charset = match (beginning.encoding, is_utf_16) {
            _ if beginning.mark > 0 => declared,
            (Encoding::Utf16Le, true) => Some(Charset(UTF_16LE)),
            (Encoding::Utf16Be, true) => Some(Charset(UTF_16BE)),
            (Encoding::Utf16Le | Encoding::Utf16Be, false) => {
                bail!("the file looks like UTF-16 without a byte-order mark: use --encoding utf-16");
            }
            // In UTF-16, every separator and line break has a zero byte.
            (Encoding::Plain, true) if !sample.is_empty() && !sample.contains(&0) => {
                bail!("the file is not UTF-16: correct or omit --encoding");
            }
            (Encoding::Plain, _) => declared,
        };
        // The sample may end within a character.
        let is_utf_8 = str::from_utf8(&sample).map_or_else(|error| error.error_len().is_none(), |_| true);
        let has_multibyte = sample.utf8_chunks().any(|chunk| !chunk.valid().is_ascii());
        let suspect = charset.filter(|it| it.0 != UTF_8 && beginning.mark == 0 && is_utf_8 && has_multibyte);
        let warning = suspect.map(|it| {
            let name = it.0.name();
            format!("the file looks like UTF-8, but was read as {name}; if its text is garbled, omit --encoding")
        });
        Ok(TextFile { file, charset, warning })
    }

    /// Rewinds the file and returns a decoding reader.
    pub(crate) fn reader_from_start(&self) -> io::Result<Box<dyn Read + 'f>> {
        let mut file = self.file;
        file.rewind()?;
        Ok(self.decode(file))
    }

    /// Decodes another stream with this file's charset.
    pub(crate) fn decode<'s>(&self, source: impl Read + 's) -> Box<dyn Read + 's> {
        match self.charset {
            Some(charset) => Box::new(Transcoder::new(source, charset)),
            None => Box::new(TextReader::new(source)),
        }
    }
}
