use super::*;
use crate::escapes::parse_delimiter;

fn options() -> InputOptions {
    InputOptions {
        format: InputFormat::Text,
        delimiter: None,
        key_delimiter: None,
        key: None,
        key_fields: None,
        headers: Vec::new(),
        null: false,
        placement: Placement::ByKey,
    }
}

struct OneByteReader<'a>(&'a [u8]);

impl Read for OneByteReader<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let Some((first, rest)) = self.0.split_first() else {
            return Ok(0);
        };
        into[0] = *first;
        self.0 = rest;
        Ok(1)
    }
}

fn read(options: impl Fn() -> InputOptions, text: &str) -> (Vec<NewRecord>, Result<Warnings, String>) {
    read_bytes(options, text.as_bytes())
}

fn read_bytes(options: impl Fn() -> InputOptions, text: &[u8]) -> (Vec<NewRecord>, Result<Warnings, String>) {
    let run = |source: &mut dyn Read| {
        let (sender, mut records) = mpsc::channel(1000);
        let outcome = Input::new(options(), RecordLimit::default()).read(source, &sender);
        drop(sender);
        let mut all = Vec::new();
        while let Some(chunk) = records.blocking_recv() {
            all.extend(chunk.into_iter().map(|record| NewRecord { timestamp: 0, ..record }));
        }
        (all, outcome)
    };
    let (whole, dripped) = (run(&mut &*text), run(&mut OneByteReader(text)));
    assert_eq!(whole, dripped);
    whole
}

fn pairs(records: &[NewRecord]) -> Vec<(Option<&str>, Option<&str>)> {
    let text = |bytes: &'static [u8]| std::str::from_utf8(bytes).unwrap();
    let leak = |bytes: &Option<Bytes>| bytes.as_ref().map(|bytes| text(bytes.to_vec().leak()));
    records
        .iter()
        .map(|record| (leak(&record.key), leak(&record.value)))
        .collect()
}

#[test]
fn splits_lines_without_requiring_final_newline() {
    let (records, outcome) = read(options, "a\n\nb");
    assert_eq!(
        pairs(&records),
        [(None, Some("a")), (None, Some("")), (None, Some("b"))]
    );
    assert_eq!(outcome, Ok(Vec::new()));
    assert!(read(options, "").0.is_empty());
    assert_eq!(read(options, "a\n").0.len(), 1);
}

#[test]
fn applies_key_delimiter_headers_and_null_option() {
    let with = || InputOptions {
        delimiter: Some(parse_delimiter("\\r\\n").unwrap()),
        key_delimiter: Some(parse_delimiter("::").unwrap()),
        headers: vec![("h".to_owned(), None)],
        null: true,
        placement: Placement::Fixed(3),
        ..options()
    };
    let (records, notes) = read(with, "k::v\r\n::v:\r\r\nk::\r\nno key\r\n");
    assert!(
        notes
            .unwrap_err()
            .starts_with("record 4 of standard input does not contain the --key-delimiter")
    );
    let expected = [(Some("k"), Some("v")), (None, Some("v:\r")), (Some("k"), None)];
    assert_eq!(pairs(&records), expected);
    assert!(
        records
            .iter()
            .all(|it| it.partition == Some(3) && it.headers == [("h".to_owned(), None)])
    );
}

#[test]
fn parses_json_lines_until_invalid_record() {
    let json = || InputOptions {
        format: InputFormat::Json,
        ..options()
    };
    let (records, outcome) = read(json, "{\"key\":\"a\",\"value\":null}\n\n{\"value\":\"b\"}\nno\n");
    assert_eq!(pairs(&records), [(Some("a"), None), (None, Some("b"))]);
    assert!(
        outcome
            .unwrap_err()
            .starts_with("record 3 of standard input is not a valid JSON record: ")
    );
}

fn keyed() -> InputOptions {
    InputOptions {
        key_delimiter: Some(parse_delimiter(":").unwrap()),
        ..options()
    }
}

#[test]
fn strips_crlf_unless_delimiter_is_given() {
    let (records, _) = read(options, "a\r\n b\r\r\nc\r");
    assert_eq!(
        pairs(&records),
        [(None, Some("a")), (None, Some(" b\r")), (None, Some("c"))]
    );
    let named = || InputOptions {
        delimiter: Some(parse_delimiter("\\n").unwrap()),
        ..options()
    };
    let (records, _) = read(named, "\u{feff}a\r\nb");
    assert_eq!(pairs(&records), [(None, Some("\u{feff}a\r")), (None, Some("b"))]);
}

#[test]
fn decodes_utf8_and_utf16_with_byte_order_mark() {
    let text = "\u{feff}k:ü\r\n\r\nl:😀\r\n";
    let utf_16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in [text.as_bytes(), &utf_16] {
        let (records, outcome) = read_bytes(keyed, bytes);
        assert_eq!(pairs(&records), [(Some("k"), Some("ü")), (Some("l"), Some("😀"))]);
        assert_eq!(outcome, Ok(Vec::new()));
    }
    let json = || InputOptions {
        format: InputFormat::Json,
        ..options()
    };
    let (records, _) = read(json, "\u{feff}{\"value\":\"a\"}\r\n");
    assert_eq!(pairs(&records), [(None, Some("a"))]);
}

#[test]
fn rejects_bare_cr_unmarked_utf16_and_quoted_delimiter() {
    let said = |text: &[u8]| read_bytes(keyed, text).1.unwrap_err();
    assert!(said(b"a:b\rc:d\r").contains("-D '\\r'"));
    assert!(said(b"a\0:\0").contains("UTF-16"));
    let (records, outcome) = read(keyed, "a:b\n\"c:d\":e\n");
    assert_eq!(pairs(&records), [(Some("a"), Some("b"))]);
    assert!(
        outcome
            .unwrap_err()
            .starts_with("record 2 of standard input has the key delimiter inside quotes")
    );
    // Quotes are ordinary characters unless they enclose the first delimiter.
    let (records, _) = read(keyed, "\"a\":\"b:c\"\n{\"d\":1}\n");
    assert_eq!(
        pairs(&records),
        [(Some("\"a\""), Some("\"b:c\"")), (Some("{\"d\""), Some("1}"))]
    );
}

#[test]
fn sends_invalid_utf8_unchanged_with_warning() {
    let (records, outcome) = read_bytes(options, b"a\nb\xfc\n");
    assert_eq!(records[1].value.as_deref(), Some(&b"b\xfc"[..]));
    let notes = outcome.unwrap();
    assert!(
        notes.len() == 1 && notes[0].starts_with("record 2 of standard input is not UTF-8"),
        "{notes:?}"
    );
}

#[test]
fn parses_csv_rows_as_key_and_value() {
    let csv = || InputOptions {
        format: InputFormat::Csv,
        ..options()
    };
    let long = "x".repeat(10_000);
    let text = format!("\u{feff}sep=,\r\nk,v\r\n,\r\n  \r\n\"a, b\",\"say \"\"hi\"\"\nagain\"\r\n\r\nl,{long}");
    let (records, outcome) = read(csv, &text);
    let expected = [
        (Some("k"), Some("v")),
        (Some("a, b"), Some("say \"hi\"\nagain")),
        (Some("l"), Some(long.as_str())),
    ];
    assert_eq!((pairs(&records), outcome), (expected.to_vec(), Ok(Vec::new())));
    let semicolons = || InputOptions {
        key_delimiter: Some(parse_delimiter(";").unwrap()),
        ..csv()
    };
    assert_eq!(pairs(&read(semicolons, "1,5;2,5\n").0), [(Some("1,5"), Some("2,5"))]);
    let (records, outcome) = read(csv, "a,b\nc;d\n");
    assert_eq!(records.len(), 1);
    assert!(outcome.unwrap_err().starts_with("row 2 of standard input has 1 field,"));
}

#[test]
fn rejects_csv_with_unclosed_quote_or_ambiguous_separator() {
    let csv = || InputOptions {
        format: InputFormat::Csv,
        ..options()
    };
    let comma = || InputOptions {
        key_delimiter: Some(parse_delimiter(",").unwrap()),
        ..csv()
    };
    for (text, reason) in [
        (
            "a,b\nk1,\"abc\nk2,v2\nk3,v3\n",
            "row 2 of standard input has an unclosed quote",
        ),
        ("k1,\"abc", "row 1 of standard input has an unclosed quote"),
        (
            "\nk1;1,5\nk2;2,5\n",
            "row 1 of standard input has both a comma and ';': choose the separator",
        ),
    ] {
        let refused = read(csv, text).1.unwrap_err();
        assert!(refused.starts_with(reason), "{text}: {refused}");
    }
    assert_eq!(pairs(&read(comma, "k;1,5\n").0), [(Some("k;1"), Some("5"))]);
    for whole in ["k,\"v\"", "k,\"v\"\n", "k,\"v\n\"\n\n"] {
        let (records, outcome) = read(csv, whole);
        assert_eq!((records.len(), outcome), (1, Ok(Vec::new())), "{whole:?}");
    }
    let named = read(csv, "key,value\nk,v\n");
    assert!(named.0.is_empty() && named.1.unwrap_err().contains("is a header"));
}

#[test]
fn oversized_record_fails_with_its_position() {
    let limit = RecordLimit::for_topic(1 << 20);
    for (form, beginning, position) in [
        (InputFormat::Text, "a\n", "record 2"),
        (InputFormat::Csv, "k,v\nk,\"", "the row at line 2"),
        (InputFormat::Json, "{}\n{\"value\":\"", "the object at line 2"),
    ] {
        let (sender, mut records) = mpsc::channel(1000);
        let mut rest = io::repeat(b'x').take(2 * limit.bytes() as u64);
        let input = Input::new(
            InputOptions {
                format: form,
                ..options()
            },
            limit,
        );
        let problem = input.read(beginning.as_bytes().chain(&mut rest), &sender).unwrap_err();
        let expected = format!("{position} of standard input exceeds the limit of 16777216 bytes");
        assert!(problem.starts_with(&expected), "{problem}");
        assert!(rest.limit() > limit.bytes() as u64 / 2);
        assert_eq!(records.try_recv().unwrap().len(), 1);
    }
}

#[test]
fn rejects_tsv_cell_with_ambiguous_quote() {
    let tsv = || InputOptions {
        format: InputFormat::Csv,
        key_delimiter: Some(parse_delimiter("\\t").unwrap()),
        ..options()
    };
    for text in ["a\t1\nb\t\"big\" pipe\n", "a\t1\nb\t\"big\nc\t6\"\n"] {
        let (records, outcome) = read(tsv, text);
        assert_eq!(pairs(&records), [(Some("a"), Some("1"))]);
        assert!(outcome.unwrap_err().starts_with("line 2: a cell"));
    }
}
