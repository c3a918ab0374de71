//! A CSV or JSON file that an import reads as UTF-8, possibly more than once.

use std::fs::File;
use std::io::{self, Read, Seek};

use model::text_encoding::{Charset, TextReader};

use crate::Result;

/// Size of the sample that is checked against the declared charset.
const SAMPLE_BYTES: u64 = 256 << 10;

/// A file and its charset.
#[derive(Debug)]
pub(crate) struct TextFile<'f> {
    file: &'f File,
    charset: Charset,
    /// Set if the charset is probably wrong.
    pub(crate) warning: Option<String>,
}

impl<'f> TextFile<'f> {
    /// A byte-order mark overrides the declared charset, whose default is UTF-8.
    pub(crate) fn open(mut file: &'f File, declared: Option<Charset>) -> Result<Self> {
        let (charset, mut sample) = (declared.unwrap_or(Charset::UTF_8), Vec::new());
        if charset != Charset::UTF_8 {
            file.rewind()?;
            file.take(SAMPLE_BYTES).read_to_end(&mut sample)?;
        }
        if sample.starts_with("\u{feff}".as_bytes()) {
            sample.clear();
        }
        // In UTF-16, every separator and line break has a zero byte.
        if charset.is_utf_16() && !sample.is_empty() && !sample.contains(&0) {
            bail!("the file is not UTF-16: correct or omit --encoding");
        }
        // The sample may end within a character.
        let is_utf_8 = str::from_utf8(&sample).map_or_else(|error| error.error_len().is_none(), |_| true);
        let has_multibyte = sample.utf8_chunks().any(|chunk| !chunk.valid().is_ascii());
        let warning = (is_utf_8 && has_multibyte).then(|| {
            let name = charset.0.name();
            format!("the file looks like UTF-8, but was read as {name}; if its text is garbled, omit --encoding")
        });
        Ok(TextFile { file, charset, warning })
    }

    /// Rewinds the file and returns a decoding reader.
    pub(crate) fn reader_from_start(&self) -> io::Result<TextReader<&'f File>> {
        let mut file = self.file;
        file.rewind()?;
        Ok(self.decode(file))
    }

    /// Decodes another stream with this file's charset.
    pub(crate) fn decode<R: Read>(&self, source: R) -> TextReader<R> {
        TextReader::with_charset(source, self.charset)
    }
}
