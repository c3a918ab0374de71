//! Converts text files to UTF-8. A byte-order mark (BOM), as Notepad and PowerShell write it, selects the encoding and is removed.
//!
//! Invariant: an encoding is never guessed.

use std::borrow::Cow;
use std::io::{self, Cursor, Read};
use std::str::FromStr;

use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8, UTF_16BE, UTF_16LE};

const CHUNK_BYTES: usize = 16 << 10;
const SAVE_ADVICE: &str = "save it as UTF-8";
const FLAG_ADVICE: &str = "name the file's encoding with --encoding, such as windows-1252";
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
pub struct Charset(pub &'static Encoding);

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

impl Charset {
    pub const UTF_8: Charset = Charset(&encoding_rs::UTF_8_INIT);

    pub fn is_utf_16(self) -> bool {
        self.0 == UTF_16LE || self.0 == UTF_16BE
    }
}

/// Decodes a whole file, which is UTF-8 unless it has a BOM.
pub fn decode(bytes: &[u8]) -> io::Result<Cow<'_, str>> {
    match UTF_8.decode(bytes) {
        (text, _, false) => Ok(text),
        (text, encoding, true) => {
            let valid = text.split(char::REPLACEMENT_CHARACTER).next().unwrap_or_default();
            Err(invalid_text(valid.matches('\n').count() + 1, encoding, SAVE_ADVICE))
        }
    }
}

/// Like [`decode`], but invalid bytes become U+FFFD.
pub fn decode_lossy(bytes: &[u8]) -> Cow<'_, str> {
    UTF_8.decode(bytes).0
}

/// Reads a stream as UTF-8. Invalid bytes are an error, never replaced.
pub struct TextReader<R> {
    source: R,
    /// The encoding of input without a BOM. `None` passes such input on unchanged.
    charset: Option<Charset>,
    state: State,
    ready: Cursor<Vec<u8>>,
    line: usize,
}

enum State {
    /// The first bytes, until they show whether there is a BOM.
    Starting(Vec<u8>),
    Unchanged,
    Decoding(Decoder),
    Ended,
}

impl<R: Read> TextReader<R> {
    /// Passes input without a BOM on unchanged.
    pub fn new(source: R) -> Self {
        TextReader {
            source,
            charset: None,
            state: State::Starting(Vec::new()),
            ready: Cursor::default(),
            line: 1,
        }
    }

    /// For a command with `--encoding`, which errors name.
    pub fn with_charset(source: R, charset: Charset) -> Self {
        TextReader {
            charset: Some(charset),
            ..TextReader::new(source)
        }
    }

    fn start(&mut self, first: Vec<u8>) -> io::Result<()> {
        let encoding = match (Encoding::for_bom(&first), unmarked_utf_16(&first), self.charset) {
            (Some((marked, _)), ..) => marked,
            (None, Some(unmarked), Some(charset)) if charset.is_utf_16() => unmarked,
            (None, Some(_), charset) => {
                let advice = charset.map_or(SAVE_ADVICE, |_| "use --encoding utf-16");
                let problem = format!("the text looks like UTF-16 without a byte-order mark: {advice}");
                return Err(io::Error::new(io::ErrorKind::InvalidData, problem));
            }
            (None, None, Some(charset)) => charset.0,
            (None, None, None) => {
                (self.state, self.ready) = (State::Unchanged, Cursor::new(first));
                return Ok(());
            }
        };
        self.state = State::Decoding(encoding.new_decoder_with_bom_removal());
        self.convert(&first)
    }

    /// An empty chunk ends the input.
    fn convert(&mut self, chunk: &[u8]) -> io::Result<()> {
        let State::Decoding(decoder) = &mut self.state else {
            unreachable!("only a decoder converts");
        };
        let length = decoder.max_utf8_buffer_length_without_replacement(chunk.len());
        let mut text = vec![0; length.expect("the size of a chunk does not overflow")];
        let (result, _, written) = decoder.decode_to_utf8_without_replacement(chunk, &mut text, chunk.is_empty());
        let (encoding, is_valid) = (decoder.encoding(), result == DecoderResult::InputEmpty);
        text.truncate(written);
        self.line += memchr::memchr_iter(b'\n', &text).count();
        self.ready = Cursor::new(text);
        if chunk.is_empty() || !is_valid {
            self.state = State::Ended;
        }
        let advice = self.charset.map_or(SAVE_ADVICE, |_| FLAG_ADVICE);
        match is_valid {
            true => Ok(()),
            false => Err(invalid_text(self.line, encoding, advice)),
        }
    }
}

impl<R: Read> Read for TextReader<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while self.ready.position() == self.ready.get_ref().len() as u64 {
            match &mut self.state {
                State::Starting(first) => {
                    // A terminal's first line must not wait for the second.
                    while is_undecided(first) && self.source.by_ref().take(1).read_to_end(first)? > 0 {}
                    let first = std::mem::take(first);
                    self.start(first)?;
                }
                State::Unchanged => return self.source.read(into),
                State::Decoding(_) => {
                    let mut chunk = [0; CHUNK_BYTES];
                    let read = self.source.read(&mut chunk)?;
                    self.convert(&chunk[..read])?;
                }
                State::Ended => break,
            }
        }
        self.ready.read(into)
    }
}

/// Whether these bytes could still be the start of a BOM or of UTF-16.
fn is_undecided(first: &[u8]) -> bool {
    matches!(first, [] | [_] | [0xef, 0xbb] | [0, _] | [_, 0] | [0, _, 0] | [_, 0, _])
}

/// UTF-16 that starts with two ASCII characters would pass for UTF-8.
fn unmarked_utf_16(first: &[u8]) -> Option<&'static Encoding> {
    let is_text = |byte: u8| byte.is_ascii_graphic() || byte.is_ascii_whitespace();
    match *first {
        [one, 0, two, 0] if is_text(one) && is_text(two) => Some(UTF_16LE),
        [0, one, 0, two] if is_text(one) && is_text(two) => Some(UTF_16BE),
        _ => None,
    }
}

fn invalid_text(line: usize, encoding: &'static Encoding, advice: &str) -> io::Error {
    let problem = format!("line {line}: invalid {}: {advice}", encoding.name());
    io::Error::new(io::ErrorKind::InvalidData, problem)
}

#[cfg(test)]
mod tests;
