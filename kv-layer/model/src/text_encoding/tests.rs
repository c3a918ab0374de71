use std::io::{self, Read};

use super::{Beginning, Encoding, TextReader, Utf16Decoder};

#[test]
fn detects_encoding_from_first_bytes() {
    let of = |bytes: &[u8]| {
        let beginning = Beginning::of(bytes);
        (beginning.encoding, beginning.mark)
    };
    assert_eq!(of(b"\xef\xbb\xbfa"), (Encoding::Plain, 3));
    assert_eq!(of(b"\xff\xfea\0"), (Encoding::Utf16Le, 2));
    assert_eq!(of(b"\xfe\xff\0a"), (Encoding::Utf16Be, 2));
    assert_eq!(of(b"a\0b\0"), (Encoding::Utf16Le, 0));
    assert_eq!(of(b"\0a\0b"), (Encoding::Utf16Be, 0));
    for plain in [
        &b""[..],
        b"a",
        b"ab=c",
        "é".as_bytes(),
        b"\0\0\0\0",
        b"a\0",
        b"\xef\xbb",
    ] {
        assert_eq!(of(plain), (Encoding::Plain, 0), "{plain:?}");
    }
}

#[test]
fn decodes_utf_16_in_chunks_of_any_size() {
    let text = "a=é\r\n😀\u{feff}z";
    let low_first: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let high_first: Vec<u8> = text.encode_utf16().flat_map(u16::to_be_bytes).collect();
    for (encoding, bytes) in [(Encoding::Utf16Le, low_first), (Encoding::Utf16Be, high_first)] {
        for size in 1..=bytes.len() {
            let mut decoder = Utf16Decoder::new(encoding);
            let read: String = bytes.chunks(size).map(|piece| decoder.decode(piece)).collect();
            assert_eq!(read, text, "{size}");
            assert_eq!(decoder.finish(), "");
        }
    }
}

#[test]
fn truncated_input_yields_replacement_character() {
    let mut decoder = Utf16Decoder::new(Encoding::Utf16Le);
    assert_eq!(decoder.decode(b"a\0b"), "a");
    assert_eq!(decoder.finish(), "\u{fffd}");
}

/// Returns one byte per read, and `Interrupted` before each.
struct OneByteReader<'a>(&'a [u8], bool);

impl Read for OneByteReader<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.1 = !self.1;
        if self.1 {
            return Err(io::ErrorKind::Interrupted.into());
        }
        let length = into.len().min(1);
        self.0.read(&mut into[..length])
    }
}

#[test]
fn reader_strips_bom_and_converts_utf_16() {
    let read = |bytes: &[u8]| {
        let mut texts = [Vec::new(), Vec::new()];
        TextReader::new(bytes).read_to_end(&mut texts[0]).unwrap();
        TextReader::new(OneByteReader(bytes, false))
            .read_to_end(&mut texts[1])
            .unwrap();
        assert_eq!(texts[0], texts[1]);
        texts[0].clone()
    };
    let utf_16: Vec<u8> = "\u{feff}ü😀".encode_utf16().flat_map(u16::to_be_bytes).collect();
    assert_eq!(read(&utf_16), "ü😀".as_bytes());
    assert_eq!(read(b"\xef\xbb\xbfa"), b"a");
    for plain in [
        &b""[..],
        b"a",
        b"\n",
        b"abcdef",
        b"\xef\xbb",
        b"\0\x01\x02\x03\x04",
        b"\xff",
        b"a\0\0b",
    ] {
        assert_eq!(read(plain), plain);
    }
    let problem = TextReader::new(&b"a\0b\0"[..])
        .read_to_end(&mut Vec::new())
        .unwrap_err();
    assert!(problem.to_string().contains("UTF-16"), "{problem}");
}
