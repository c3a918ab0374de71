//! Oversized records are refused with their position and the limit.

use std::io::{self, Read, Seek};

use super::{lines, options, settings};
use crate::{Destination, ImportOptions};

const LIMIT: usize = 128 << 20;
/// Pairs of a file prefix whose last record never ends, and the expected start of the error.
const ENDLESS: [(&str, &str); 4] = [
    (
        "id,a\n1,x\n2,\"",
        "the row at line 3 of the file exceeds the limit of 134217728 bytes",
    ),
    (
        "{\"id\":1}\n{\"id\":\"",
        "the object at line 2 of the file exceeds the limit of 134217728 bytes",
    ),
    ("id,", "line 1: the line exceeds the limit of 524288 bytes"),
    ("", "line 1: the line exceeds the limit of 524288 bytes"),
];

#[test]
fn whitespace_does_not_count_toward_row_size_limit() {
    let text = format!("{{\"id\":\"a\",{}\"n\":1}}", " ".repeat(17 << 20));
    assert_eq!(lines(text, &options(&["id"])).unwrap().0, [r#"a {"id":"a","n":1}"#]);
}

#[test]
fn a_stream_is_not_copied_beyond_an_oversized_record() {
    for (beginning, expected) in ENDLESS {
        let mut rest = io::repeat(b'x').take(2 * LIMIT as u64);
        let problem = options(&["id"])
            .copy_stream(beginning.as_bytes().chain(&mut rest))
            .unwrap_err();
        assert!(problem.to_string().starts_with(expected), "{problem}");
        assert!(rest.limit() > LIMIT as u64 / 2);
    }
}

#[test]
fn a_long_stream_is_copied_unchanged() {
    let cell = "x".repeat(1000);
    for (first, row) in [
        ("id,a\n", format!("1,{cell}\n")),
        ("", format!("{{\"a\":\"{cell}\"}}")),
        ("PAR1", cell),
    ] {
        let text = first.to_owned() + &row.repeat(3000);
        let mut copy = options(&["id"]).copy_stream(text.as_bytes()).unwrap();
        copy.rewind().unwrap();
        assert!(io::read_to_string(copy).unwrap() == text);
    }
}

#[test]
fn a_row_may_be_as_large_as_max_message_bytes() {
    let reading = ImportOptions {
        destination: Destination::New(settings(&[("max.message.bytes", "20000000")])),
        ..options(&["id"])
    };
    let rows = lines(format!("id,a\n1,{}\n", "x".repeat(17 << 20)), &reading)
        .unwrap()
        .0;
    assert!(rows[0].len() > 17 << 20);
}
