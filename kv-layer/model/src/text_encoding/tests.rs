use std::io::{self, Read};

use super::{Charset, TextReader, decode};

#[test]
fn decodes_a_whole_file_by_its_byte_order_mark() {
    let text = "\u{feff}a=é\r\n😀";
    let low_first: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let high_first: Vec<u8> = text.encode_utf16().flat_map(u16::to_be_bytes).collect();
    for bytes in [text.as_bytes(), &text.as_bytes()[3..], &low_first, &high_first] {
        assert_eq!(decode(bytes).unwrap(), "a=é\r\n😀");
    }
    let problem = decode(b"a\nb=\xe9\n").unwrap_err();
    assert_eq!(problem.to_string(), "line 2: invalid UTF-8: save it as UTF-8");
}

#[test]
fn invalid_or_truncated_text_is_an_error() {
    for (bytes, expected) in [
        (&b"a\nb\n\xe9,c"[..], "line 3: invalid UTF-8"),
        (b"a\xc3", "line 1: invalid UTF-8"),
        (b"\xff\xfea\0b", "line 1: invalid UTF-16LE"),
        (b"a\0b\0", "UTF-16 without a byte-order mark"),
    ] {
        let read = TextReader::with_charset(bytes, Charset::UTF_8).read_to_end(&mut Vec::new());
        let problem = read.unwrap_err().to_string();
        assert!(
            problem.contains(expected) && problem.contains("--encoding"),
            "{problem}"
        );
    }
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
