//! Fuzzes the Redis protocol parser with fragmented input.
//!
//! Checks that any fragmentation yields the same commands and the same error, and that the buffer space the parser
//! requests is bounded.

use bytes::{Bytes, BytesMut};
use weir_redis::parse::{MAX_BYTES, MAX_WORDS, Malformed, Parser};

use crate::choices::Choices;
use crate::mutate::mutate;

const WORDS: [&str; 12] = [
    "GET",
    "SET",
    "MULTI",
    "EXEC",
    "k",
    "",
    "\r\n",
    "*1\r\n",
    "$1\r\n",
    "-1",
    "9223372036854775807",
    "\0",
];

/// Runs one input.
pub fn run(input: &[u8]) {
    let mut choices = Choices::new(input);
    let mut bytes = Vec::new();
    for _ in 0..choices.below(6) {
        let words: Vec<_> = (0..choices.below(5)).map(|_| choices.pick(&WORDS)).collect();
        bytes.extend(format!("*{}\r\n", words.len()).bytes());
        for word in words {
            bytes.extend(format!("${}\r\n{word}\r\n", word.len()).bytes());
        }
    }
    if choices.percent(60) {
        mutate(&mut choices, &mut bytes, 3);
    }
    let whole = read(&bytes, |_| bytes.len());
    let in_pieces = read(&bytes, |_| 1 + choices.below(20));
    assert_eq!(whole, in_pieces, "{}", String::from_utf8_lossy(&bytes));
}

fn read(bytes: &[u8], mut cut: impl FnMut(usize) -> usize) -> (Vec<Vec<Bytes>>, Option<Malformed>) {
    let (mut parser, mut buffer, mut found, mut rest) = (Parser::default(), BytesMut::new(), Vec::new(), bytes);
    while !rest.is_empty() {
        let (piece, others) = rest.split_at(cut(rest.len()).min(rest.len()));
        buffer.extend_from_slice(piece);
        rest = others;
        let looked = parser.look(&buffer);
        let commands = parser.take(&mut buffer);
        found.extend((0..commands.len()).map(|number| commands.get(number).to_vec()));
        if let Err(malformed) = looked {
            return (found, Some(malformed));
        }
        assert!(parser.expected() <= MAX_BYTES + 6 * MAX_WORDS + 64);
    }
    (found, None)
}
