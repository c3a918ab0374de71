//! Reads text files that have a byte-order mark (BOM) or are in UTF-16, as saved by Notepad and PowerShell.

use std::io::{self, Read};

/// Read size for UTF-16 input.
const CHUNK_BYTES: usize = 16 << 10;

/// The character encoding of a text file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Encoding {
    /// UTF-8 or another ASCII-compatible encoding, which needs no conversion.
    Plain,
    /// Little-endian UTF-16.
    Utf16Le,
    /// Big-endian UTF-16.
    Utf16Be,
}

/// The encoding and BOM detected at the start of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Beginning {
    /// Without a BOM, UTF-16 is detected only if the first two characters are ASCII.
    pub encoding: Encoding,
    /// Length of the BOM in bytes, or 0.
    pub mark: usize,
}

impl Beginning {
    /// Detection never needs more bytes than this.
    const SNIFF_BYTES: usize = 4;

    /// Whether these bytes could still be the start of a BOM or of UTF-16. If not, the reader need not wait for more
    /// input.
    fn needs_more_bytes(bytes: &[u8]) -> bool {
        let has_bom = Beginning::of(bytes).mark > 0;
        match bytes {
            [0xef, 0xbb] => true,
            [one, two, ..] => !has_bom && (*one == 0 || *two == 0),
            _ => true,
        }
    }

    /// Detects the encoding from the first bytes of a file.
    pub fn of(bytes: &[u8]) -> Self {
        const fn is_ascii_text(byte: u8) -> bool {
            matches!(byte, b'\t' | b'\n' | b'\r' | b' '..=b'~')
        }
        let (encoding, mark) = match bytes {
            [0xef, 0xbb, 0xbf, ..] => (Encoding::Plain, 3),
            [0xff, 0xfe, ..] => (Encoding::Utf16Le, 2),
            [0xfe, 0xff, ..] => (Encoding::Utf16Be, 2),
            [one, 0, two, 0, ..] if is_ascii_text(*one) && is_ascii_text(*two) => (Encoding::Utf16Le, 0),
            [0, one, 0, two, ..] if is_ascii_text(*one) && is_ascii_text(*two) => (Encoding::Utf16Be, 0),
            _ => (Encoding::Plain, 0),
        };
        Beginning { encoding, mark }
    }
}

/// A streaming UTF-16 decoder. Invalid sequences become U+FFFD.
#[derive(Debug)]
pub struct Utf16Decoder {
    encoding: Encoding,
    /// Up to three bytes of an incomplete character.
    rest: Vec<u8>,
}

impl Utf16Decoder {
    /// Decodes big-endian for [`Encoding::Utf16Be`], and otherwise little-endian.
    pub fn new(encoding: Encoding) -> Self {
        Utf16Decoder {
            encoding,
            rest: Vec::new(),
        }
    }

    /// Adds input, and returns the characters that are now complete.
    pub fn decode(&mut self, bytes: &[u8]) -> String {
        self.rest.extend_from_slice(bytes);
        let mut units = self.to_code_units(&self.rest);
        let mut whole = units.len() * 2;
        // Hold back a high surrogate until the low one arrives.
        if units.last().is_some_and(|unit| (0xd800..0xdc00).contains(unit)) {
            units.pop();
            whole -= 2;
        }
        self.rest.drain(..whole);
        String::from_utf16_lossy(&units)
    }

    /// Ends the input. Returns U+FFFD if it ended in the middle of a character.
    pub fn finish(&mut self) -> &'static str {
        match std::mem::take(&mut self.rest).is_empty() {
            true => "",
            false => "\u{fffd}",
        }
    }

    fn to_code_units(&self, bytes: &[u8]) -> Vec<u16> {
        let unit = match self.encoding {
            Encoding::Utf16Be => u16::from_be_bytes,
            _ => u16::from_le_bytes,
        };
        bytes.as_chunks::<2>().0.iter().map(|pair| unit(*pair)).collect()
    }
}

/// A reader that strips the BOM, and converts to UTF-8 if the BOM indicates UTF-16. Other input passes through
/// unchanged.
#[derive(Debug)]
pub struct TextReader<R> {
    source: R,
    /// `None` until the encoding is detected.
    detected: Option<Beginning>,
    decoder: Utf16Decoder,
    sniffed: Vec<u8>,
    /// Decoded output, of which `consumed` bytes have been returned.
    buffer: Vec<u8>,
    consumed: usize,
}

impl<R: Read> TextReader<R> {
    /// `source` must be at the start of the file.
    pub fn new(source: R) -> Self {
        TextReader {
            source,
            detected: None,
            decoder: Utf16Decoder::new(Encoding::Plain),
            sniffed: Vec::new(),
            buffer: Vec::new(),
            consumed: 0,
        }
    }

    fn detect_encoding(&mut self) -> io::Result<Beginning> {
        if let Some(beginning) = self.detected {
            return Ok(beginning);
        }
        while self.sniffed.len() < Beginning::SNIFF_BYTES && Beginning::needs_more_bytes(&self.sniffed) {
            let mut byte = [0];
            if self.source.read(&mut byte)? == 0 {
                break;
            }
            self.sniffed.extend(byte);
        }
        let first = std::mem::take(&mut self.sniffed);
        let beginning = Beginning::of(&first);
        if beginning.encoding != Encoding::Plain && beginning.mark == 0 {
            let problem =
                "the input looks like UTF-16 without a byte-order mark: convert it to UTF-8, for example with iconv";
            return Err(io::Error::new(io::ErrorKind::InvalidData, problem));
        }
        self.detected = Some(beginning);
        self.decoder = Utf16Decoder::new(beginning.encoding);
        self.fill_buffer(beginning, &first[beginning.mark..]);
        Ok(beginning)
    }

    fn fill_buffer(&mut self, beginning: Beginning, bytes: &[u8]) {
        self.consumed = 0;
        self.buffer.clear();
        match beginning.encoding {
            Encoding::Plain => self.buffer.extend_from_slice(bytes),
            _ => self.buffer.extend_from_slice(self.decoder.decode(bytes).as_bytes()),
        }
    }
}

impl<R: Read> Read for TextReader<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let beginning = self.detect_encoding()?;
        while self.consumed == self.buffer.len() {
            if beginning.encoding == Encoding::Plain {
                return self.source.read(into);
            }
            let mut chunk = [0; CHUNK_BYTES];
            let read = self.source.read(&mut chunk)?;
            self.fill_buffer(beginning, &chunk[..read]);
            if read == 0 {
                self.buffer.extend(self.decoder.finish().as_bytes());
                break;
            }
        }
        let ready = &self.buffer[self.consumed..];
        let length = ready.len().min(into.len());
        into[..length].copy_from_slice(&ready[..length]);
        self.consumed += length;
        Ok(length)
    }
}

#[cfg(test)]
mod tests;
