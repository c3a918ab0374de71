use proptest::prelude::*;

use crate::java_properties::parse;

fn pairs(text: &str) -> Vec<(String, String)> {
    parse(text.as_bytes())
        .unwrap()
        .into_iter()
        .map(|entry| (entry.key, entry.value))
        .collect()
}

fn one(text: &str) -> (String, String) {
    let mut pairs = pairs(text);
    assert_eq!(pairs.len(), 1, "{pairs:?}");
    pairs.remove(0)
}

fn pair(key: &str, value: &str) -> (String, String) {
    (key.to_owned(), value.to_owned())
}

#[test]
fn separator_is_equals_sign_colon_or_whitespace() {
    for text in [
        "a.b=c d",
        "a.b:c d",
        "a.b c d",
        "  a.b  =  c d",
        "\ta.b\t:\tc d",
        "a.b \u{c} c d",
    ] {
        assert_eq!(one(text), pair("a.b", "c d"), "{text:?}");
    }
    assert_eq!(one("a=b=c:d"), pair("a", "b=c:d"));
    assert_eq!(one("a = = b"), pair("a", "= b"));
    assert_eq!(one("a"), pair("a", ""));
    assert_eq!(one("=b"), pair("", "b"));
    assert_eq!(one("a=b  "), pair("a", "b  "));
}

#[test]
fn skips_comments_and_blank_lines() {
    assert_eq!(one("# a=b\n  ! c=d\n\n \t \nx=y # z\n"), pair("x", "y # z"));
}

#[test]
fn accepts_lf_crlf_and_cr_line_endings() {
    assert_eq!(pairs("a=1\nb=2\r\nc=3\rd=4").len(), 4);
}

#[test]
fn a_backslash_at_the_end_continues_a_line() {
    assert_eq!(one("a=b,\\\n   c,\\\r\n\td"), pair("a", "b,c,d"));
    assert_eq!(one("a=b\\\n# c"), pair("a", "b# c"));
    assert_eq!(one("a=b\\"), pair("a", "b"));
    assert_eq!(pairs("a=b\\\\\nc=d"), [pair("a", "b\\"), pair("c", "d")]);
    assert_eq!(pairs("# a\\\nb=c"), [pair("b", "c")]);
}

#[test]
fn escapes_are_resolved() {
    assert_eq!(one(r"a\=b\:c\ d=\t\n\r\f\q\\"), pair("a=b:c d", "\t\n\r\u{c}q\\"));
    assert_eq!(one(r"a=\u00e9\uD83D\uDE00"), pair("a", "é😀"));
    assert_eq!(one(r"a=\uD83D"), pair("a", "\u{fffd}"));
    assert_eq!(parse(b"x=1\na=\\u00g0").unwrap_err().line, 2);
    assert_eq!(parse(b"a=\\u12").unwrap_err().line, 1);
}

#[test]
fn only_comments_may_be_latin_1() {
    let problem = parse(b"x=1\na=\xe9").unwrap_err();
    assert!(problem.line == 2 && problem.to_string().contains("UTF-8"), "{problem}");
    assert_eq!(parse("a=é".as_bytes()).unwrap()[0].value, "é");
    assert_eq!(parse(b"# \xe9\na=\xc3\xa9").unwrap()[0].value, "é");
}

#[test]
fn decodes_byte_order_mark_and_utf_16() {
    let text = "# é\r\nbroker.rack=ü\r\nnum.partitions=3\r\n";
    let expected = [pair("broker.rack", "ü"), pair("num.partitions", "3")];
    let marked = format!("\u{feff}{text}");
    let low_first = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>();
    let high_first = marked.encode_utf16().flat_map(u16::to_be_bytes).collect();
    for bytes in [marked.clone().into_bytes(), low_first(&marked), high_first] {
        let read: Vec<_> = parse(&bytes)
            .unwrap()
            .into_iter()
            .map(|it| (it.key, it.value))
            .collect();
        assert_eq!(read, expected, "{bytes:?}");
    }
}

#[test]
fn rejects_binary_content() {
    let problem = parse(b"a=1\nb=\0\0").unwrap_err();
    assert_eq!(problem.line, 2);
    assert!(problem.to_string().contains("UTF-8"), "{problem}");
}

#[test]
fn entries_record_their_first_line_number() {
    let entries = parse(b"\n# c\na=\\\n  b\nc=d").unwrap();
    assert_eq!(entries.iter().map(|entry| entry.line).collect::<Vec<_>>(), [3, 5]);
}

/// Escapes text as `java.util.Properties.store` does.
fn escape(text: &str, key: bool) -> String {
    let mut escaped = String::new();
    for (at, c) in text.chars().enumerate() {
        match c {
            ' ' if key || at == 0 => escaped.push_str("\\ "),
            '\t' => escaped.push_str("\\t"),
            '\n' => escaped.push_str("\\n"),
            '\r' => escaped.push_str("\\r"),
            '\u{c}' => escaped.push_str("\\f"),
            '=' | ':' | '#' | '!' | '\\' => escaped.extend(['\\', c]),
            ' '..='~' => escaped.push(c),
            c => c
                .encode_utf16(&mut [0; 2])
                .iter()
                .for_each(|unit| escaped.push_str(&format!("\\u{unit:04X}"))),
        }
    }
    escaped
}

proptest! {
    #[test]
    fn arbitrary_bytes_do_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..512)) {
        let _ = parse(&bytes);
    }

    #[test]
    fn special_characters_do_not_panic(text in r"[a\\u0D8\r\n\t #!=:é]{0,200}") {
        let _ = parse(text.as_bytes());
    }

    #[test]
    fn java_escaped_properties_round_trip(map in prop::collection::vec((any::<String>(), any::<String>()), 0..8)) {
        let text: String = map.iter().map(|(k, v)| format!("{}={}\n", escape(k, true), escape(v, false))).collect();
        prop_assert_eq!(pairs(&text), map);
    }
}
