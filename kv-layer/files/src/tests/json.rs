//! JSON import, and its agreement with the table engine's parser.

use model::Picker;
use proptest::prelude::*;

use super::round_trip::object;
use super::{lines, options};
use crate::json::{self, Number};

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1000))]

    #[test]
    fn is_object_agrees_with_table_parser(
        object in object(),
        changes in prop::collection::vec((any::<prop::sample::Index>(), prop::sample::select(b"\"\\{}[],:0-.eu \n\x01\xff".to_vec()), any::<bool>()), 0..3),
    ) {
        let mut bytes = object.into_bytes();
        for (at, byte, is_added) in changes {
            let at = at.index(bytes.len());
            if is_added { bytes.insert(at, byte) } else { bytes[at] = byte }
        }
        prop_assert_eq!(json::is_object(&bytes), Picker::new([]).pick(&bytes).is_ok(), "{}", bytes.escape_ascii());
    }

    #[test]
    fn number_parsing_agrees_with_std(text in "-?(0|[1-9][0-9]{0,20})(\\.[0-9]{1,20})?(e-?[0-9]{1,3})?") {
        let number = Number::of(text.as_bytes()).unwrap();
        prop_assert_eq!(number.float().map(f64::to_bits), text.parse().ok().map(f64::to_bits));
        prop_assert_eq!(number.int(), text.parse().ok().filter(|_| text != "-0"));
    }
}

#[test]
fn validates_arbitrarily_deep_nesting() {
    let deep = format!("{{\"a\":{}1{}}}", "[{\"b\":".repeat(100_000), "}]".repeat(100_000));
    assert!(json::is_object(deep.as_bytes()));
    assert!(!json::is_object(deep.replacen("}]", "]}", 1).as_bytes()));
}

#[test]
fn imports_objects_in_any_layout() {
    let expected = ["1 {\"id\":1,\"n\":1.50}", "b {\"id\":\"b\"}"];
    for text in [
        "{\"id\":1,\"n\":1.50}\n{\"id\":\"b\"}",
        "\u{feff}[\r\n {\r\n  \"id\": 1,\r\n  \"n\": 1.50\r\n },\r\n {\"id\": \"b\"}\r\n]\r\n",
    ] {
        assert_eq!(lines(text, &options(&["id"])).unwrap().0, expected);
    }
    let joined = lines("{\"a\":\"x/%\",\"b\":7}", &options(&["a", "b"])).unwrap().0;
    assert_eq!(joined, ["x%2F%25/7 {\"a\":\"x/%\",\"b\":7}"]);
}

#[test]
fn errors_report_line_number() {
    for (text, keys, said) in [
        (
            "{\"id\":1}\n\n{\"id\":2,}\n",
            &["id"][..],
            "line 3: \"{\\\"id\\\":2,}\" is not a JSON object",
        ),
        (
            "{\"id\":1}\n{\"id\":null}\n",
            &["id"],
            "line 2: key column \"id\" has no string or number",
        ),
        ("{\"id\":1}\n[2]\n", &["id"], "line 2: "),
        (
            "{\"id\":1}",
            &[],
            "line 1: missing _key: specify the key column with --key COLUMN, or use --generate-key; the row has \"id\"",
        ),
        ("{\"_key\":1,\"_expires\":\"soon\"}", &[], "line 1: invalid _expires"),
        ("{\"_key\":1,\"_rest\":3}", &[], "line 1: _rest contains"),
        (
            "{\"_key\":1,\"_value\":\"a\"}\n{\"_key\":2,\"b\":1}",
            &[],
            "line 2: the table's values are bytes",
        ),
        (
            &format!("{{\"_key\":1,\"a\":\"{}\"}}", "x".repeat(1 << 20)),
            &[],
            "line 1: the record is",
        ),
        ("PK\u{3}\u{4}", &[], "the file is a spreadsheet"),
        ("PAR1 and no more of it", &[], "the Parquet footer is missing"),
    ] {
        let problem = lines(text, &options(keys)).unwrap_err();
        assert!(problem.starts_with(said), "{problem}");
    }
}
