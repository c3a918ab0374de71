//! The character encodings that `--encoding` names, and their conversion to UTF-8. Invalid bytes are an error, never replaced.

use std::io::{self, Cursor, Read};
use std::str::FromStr;

use encoding_rs::{Decoder, DecoderResult, Encoding};

const CHUNK_BYTES: usize = 16 << 10;
/// Names that Python and Windows use, but the Encoding Standard does not list.
const ALIASES: [(&str, &str); 8] = [
    ("cp932", "shift_jis"),
    ("cp936", "gbk"),
    ("cp949", "euc-kr"),
    ("cp950", "big5"),
    ("latin-1", "latin1"),
    ("utf-8-sig", "utf-8"),
    ("utf-16-be", "utf-16be"),
    ("utf-16-le", "utf-16le"),
];

/// A character encoding of the WHATWG Encoding Standard, parsed from any of its labels.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Charset(pub(crate) &'static Encoding);

impl FromStr for Charset {
    type Err = &'static str;

    fn from_str(label: &str) -> Result<Self, Self::Err> {
        let dashed = label.to_ascii_lowercase().replace('_', "-");
        let alias = ALIASES.iter().find(|(alias, _)| *alias == dashed);
        [label, alias.map_or(dashed.as_str(), |(_, name)| name)]
            .into_iter()
            .find_map(|label| Encoding::for_label_no_replacement(label.as_bytes()))
            .map(Charset)
            .ok_or(
                "unknown encoding: use utf-8, utf-16, windows-1250 to windows-1258, latin1, iso-8859-N, macintosh, koi8-r, \
                 shift_jis, euc-jp, euc-kr, gbk, gb18030 or big5",
            )
    }
}

/// Reads text as UTF-8. A byte-order mark is removed, and overrides the charset.
pub(crate) struct Transcoder<R> {
    source: R,
    decoder: Decoder,
    ready: Cursor<Vec<u8>>,
    line: u64,
    is_at_end: bool,
}

impl<R: Read> Transcoder<R> {
    pub(crate) fn new(source: R, charset: Charset) -> Self {
        Transcoder {
            source,
            decoder: charset.0.new_decoder(),
            ready: Cursor::default(),
            line: 1,
            is_at_end: false,
        }
    }

    fn convert_chunk(&mut self) -> io::Result<()> {
        let mut chunk = [0; CHUNK_BYTES];
        let read = self.source.read(&mut chunk)?;
        self.is_at_end = read == 0;
        let length = self.decoder.max_utf8_buffer_length_without_replacement(read);
        let mut text = vec![0; length.expect("the size of a chunk does not overflow")];
        let (result, _, written) =
            self.decoder
                .decode_to_utf8_without_replacement(&chunk[..read], &mut text, self.is_at_end);
        text.truncate(written);
        self.line += text.iter().filter(|byte| **byte == b'\n').count() as u64;
        self.ready = Cursor::new(text);
        if result == DecoderResult::InputEmpty {
            return Ok(());
        }
        let (line, name) = (self.line, self.decoder.encoding().name());
        let problem = format!("line {line}: invalid {name}: check that --encoding names the file's encoding");
        Err(io::Error::new(io::ErrorKind::InvalidData, problem))
    }
}

impl<R: Read> Read for Transcoder<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while !self.is_at_end && self.ready.position() == self.ready.get_ref().len() as u64 {
            self.convert_chunk()?;
        }
        self.ready.read(into)
    }
}
