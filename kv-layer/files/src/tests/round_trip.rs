//! Exporting and reimporting gives the same rows in every format.

use std::collections::BTreeMap;

use proptest::prelude::*;
use proptest::sample::select;
use serde_json::value::RawValue;

use super::{NOW_MS, OwnedRow, exported, imported, options, origin, rows_of, settings};
use crate::{Destination, Format, ImportOptions, Settings};

const FORMATS: [Format; 3] = [Format::Parquet, Format::Csv, Format::JsonLines];

/// A JSON value, normalized so that formatting and field order do not matter.
#[derive(Debug, PartialEq)]
enum Normalized {
    /// Compared verbatim: `null`, booleans, numbers that do not fit a float, and strings with a lone surrogate.
    Verbatim(String),
    Float(u64),
    Text(String),
    List(Vec<Normalized>),
    Object(BTreeMap<String, Normalized>),
}

fn normalize(json: &str) -> Normalized {
    let json = json.trim();
    let digits = json
        .bytes()
        .take_while(|byte| *byte != b'e')
        .filter(u8::is_ascii_digit)
        .count();
    let is_float = |float: &f64| float.is_finite() && (digits < 16 || digits < 25 && json.contains(['.', 'e']));
    if let Ok(fields) = serde_json::from_str::<BTreeMap<String, &RawValue>>(json) {
        Normalized::Object(
            fields
                .into_iter()
                .map(|(name, value)| (name, normalize(value.get())))
                .collect(),
        )
    } else if let Ok(elements) = serde_json::from_str::<Vec<&RawValue>>(json) {
        Normalized::List(elements.into_iter().map(|element| normalize(element.get())).collect())
    } else if let Some(float) = json.parse().ok().filter(is_float) {
        Normalized::Float(float.to_bits())
    } else {
        serde_json::from_str(json).map_or_else(|_| Normalized::Verbatim(json.to_owned()), Normalized::Text)
    }
}

fn name() -> impl Strategy<Value = &'static str> {
    let odd = vec![
        "",
        " a",
        "_key",
        "\\u005frest",
        "_value",
        "_expires",
        "a:text",
        "=a",
        "é",
        "\\u00e9",
        "a,\\\"b",
        "\\n",
        "A",
        "thirteen_long",
        "fourteen_long_",
    ];
    prop_oneof![8 => select(vec!["a", "b", "c"]), 1 => select(odd)]
}

fn scalar() -> impl Strategy<Value = String> {
    let written = |all: &'static [&'static str]| select(all).prop_map(str::to_owned);
    prop_oneof![
        written(&["null", "null", "true", "false"]),
        written(&[
            "0",
            "-0",
            "7",
            "-7",
            "1.5",
            "2.0",
            "1e3",
            "1e999",
            "0.1234567890123456789012345678"
        ]),
        written(&[
            "9007199254740993",
            "-9223372036854775808",
            "18446744073709551615",
            "-1234567890123456789012345678901234567890"
        ]),
        written(&[
            "\"\"",
            "\"7\"",
            "\"007\"",
            "\"TRUE\"",
            "\"null\"",
            "\"[1]\"",
            "\"1,5\"",
            "\"\\ud800\"",
            "\"\\ud83d\\ude00\\/\""
        ]),
        (-1e6..1e6f64).prop_map(|float| format!("{float:?}")),
        "[a1 '=@,;\"\\\\\n\r\t\u{0}é-]{0,4}".prop_map(|text| serde_json::to_string(&text).unwrap()),
    ]
}

fn fields(values: impl Strategy<Value = String>) -> impl Strategy<Value = String> {
    (
        prop::collection::vec((name(), values), 0..4),
        select(vec!["", " ", "\r\n"]),
    )
        .prop_map(|(fields, space)| {
            let fields: Vec<_> = fields
                .iter()
                .map(|(name, value)| format!("\"{name}\":{space}{value}"))
                .collect();
            format!("{{{space}{}}}", fields.join(","))
        })
}

fn list(elements: impl Strategy<Value = String>) -> impl Strategy<Value = String> {
    prop::collection::vec(elements, 0..3).prop_map(|elements| format!("[{}]", elements.join(", ")))
}

/// Generates arbitrary JSON objects.
pub(super) fn object() -> impl Strategy<Value = String> {
    fields(scalar().prop_recursive(3, 12, 3, |inner| prop_oneof![list(inner.clone()), fields(inner)]))
}

/// An object whose fields have one type in all rows, or are `null` or missing: these get columns of structs and lists.
fn typed_object() -> impl Strategy<Value = String> {
    fn or_null(values: impl Strategy<Value = String> + 'static) -> BoxedStrategy<String> {
        prop_oneof![1 => Just("null".to_owned()), 5 => values].boxed()
    }
    fn object_ab(a: BoxedStrategy<String>, b: BoxedStrategy<String>) -> impl Strategy<Value = String> {
        let field = |name: &'static str, values| {
            prop::option::weighted(
                0.85,
                Strategy::prop_map(values, move |value| format!("\"{name}\":{value}")),
            )
        };
        (field("a", a), field("b", b))
            .prop_map(|(a, b)| format!("{{{}}}", a.into_iter().chain(b).collect::<Vec<_>>().join(",")))
    }
    let (int, text) = (or_null("[1-9]"), or_null("\"[a-c]\""));
    let inner = or_null(object_ab(or_null(list(or_null(list(int.clone())))), text));
    object_ab(or_null(list(inner.clone())), or_null(object_ab(int, inner)))
}

fn bytes() -> impl Strategy<Value = Vec<u8>> {
    prop_oneof![6 => "[a1 '=,\"\né-]{0,3}".prop_map(String::into_bytes), 1 => prop::collection::vec(any::<u8>(), 0..3)]
}

fn rows(
    keys: impl Strategy<Value = Vec<u8>>,
    values: impl Strategy<Value = Vec<u8>>,
) -> impl Strategy<Value = Vec<OwnedRow>> {
    let end = prop::option::weighted(0.2, prop_oneof![NOW_MS + 1..NOW_MS + 9, Just(i64::MAX)]);
    prop::collection::btree_map(keys, (values, end), 0..6)
        .prop_map(|rows| rows.into_iter().map(|(key, (value, end))| (key, value, end)).collect())
}

fn assert_round_trip(rows: &[OwnedRow], settings: &Settings) {
    let is_bytes = settings.contains_key("kv.value");
    let meant = |rows: &[OwnedRow]| -> Vec<_> {
        let value = |value: &[u8]| match is_bytes {
            true => Normalized::Verbatim(value.escape_ascii().to_string()),
            false => normalize(str::from_utf8(value).unwrap()),
        };
        rows.iter().map(|row| (row.0.clone(), value(&row.1), row.2)).collect()
    };
    for format in FORMATS {
        let file = exported(rows, settings.clone(), format);
        let shown = String::from_utf8_lossy(&file[..file.len().min(2000)]);
        let read = imported(&file, &options(&[])).unwrap_or_else(|problem| panic!("{problem}\n{shown}"));
        assert_eq!(read.notes, [""; 0]);
        assert_eq!(
            read.origin,
            (format == Format::Parquet).then(|| origin(settings.clone()))
        );
        assert!(rows.is_empty() || read.settings.contains_key("kv.value") == is_bytes);
        assert_eq!(meant(&rows_of(read.spool)), meant(rows), "{shown}");
    }
}

fn numbered(values: impl IntoIterator<Item = String>) -> Vec<OwnedRow> {
    let row = |(key, value): (usize, String)| (key.to_string().into_bytes(), value.into_bytes(), None);
    values.into_iter().enumerate().map(row).collect()
}

proptest! {
    #[test]
    fn arbitrary_rows_round_trip(rows in rows(bytes(), object().prop_map(String::into_bytes))) {
        assert_round_trip(&rows, &Settings::new());
    }

    #[test]
    fn structs_and_lists_round_trip(values in prop::collection::vec(typed_object(), 0..5)) {
        assert_round_trip(&numbered(values), &Settings::new());
    }

    #[test]
    fn binary_and_integer_keys_round_trip(
        of_bytes in rows(bytes(), bytes()),
        of_numbers in rows(prop_oneof![9 => any::<i64>().prop_map(|key| key.to_string()), 1 => Just(u64::MAX.to_string())].prop_map(String::into_bytes), bytes()),
    ) {
        assert_round_trip(&of_bytes, &settings(&[("kv.value", "bytes")]));
        assert_round_trip(&of_numbers, &settings(&[("kv.value", "bytes"), ("kv.key", "int")]));
    }

    #[test]
    fn corrupt_parquet_yields_valid_rows_or_error(values in prop::collection::vec(typed_object(), 1..4), at in any::<prop::sample::Index>(), byte in any::<u8>()) {
        let mut file = without_checksum(&numbered(values));
        *at.get_mut(&mut file) = byte;
        if let Ok(read) = imported(&file, &options(&[])) {
            prop_assert!(rows_of(read.spool).iter().all(|(_, value, _)| crate::json::is_object(value)));
        }
    }
}

#[test]
fn flipped_bit_in_export_never_alters_rows() {
    let rows = numbered([r#"{"city":"Oslo","age":31}"#, r#"{"city":"Rome"}"#].map(str::to_owned));
    let file = exported(&rows, Settings::new(), Format::Parquet);
    for at in 0..file.len() {
        let mut file = file.clone();
        file[at] ^= 2;
        if let Ok(read) = imported(&file, &options(&[])) {
            assert_eq!(rows_of(read.spool), rows, "byte {at}");
        }
    }
}

/// An export whose checksum is not recognized, as if another program had written it.
fn without_checksum(rows: &[OwnedRow]) -> Vec<u8> {
    let mut file = exported(rows, Settings::new(), Format::Parquet);
    let at = file.windows(12).rposition(|some| some == b"weir version").unwrap();
    file[at] = b'W';
    file
}

#[test]
fn corrupt_row_count_never_drops_rows_silently() {
    let file = without_checksum(&numbered((0..37).map(|_| "{}".to_owned())));
    let footer = u32::from_le_bytes(file[file.len() - 8..][..4].try_into().unwrap()) as usize;
    // Thrift writes 37 as 74, and -1 as 1.
    let counts = (file.len() - 8 - footer..file.len()).filter(|at| file[*at] == 74);
    for (at, less) in counts.flat_map(|at| [(at, 72), (at, 0), (at, 1)]) {
        let mut file = file.clone();
        file[at] = less;
        if let Ok(read) = imported(&file, &options(&[])) {
            assert_eq!(read.count, 37, "byte {at}");
        }
    }
}

#[test]
fn rejects_dictionary_with_impossible_value_count() {
    let mut file = without_checksum(&numbered([r#"{"a":"x"}"#.to_owned()]));
    // Find the dictionary's Thrift header (one value, plain, unsorted), and patch it to an empty page with the maximum
    // count.
    let at = file
        .windows(8)
        .position(|some| some == [0x4c, 0x15, 2, 0x15, 0, 0x12, 0, 0])
        .unwrap();
    file[at - 3] = 0;
    file[at - 1] = 0;
    file[at..at + 11].copy_from_slice(&[0x4c, 0x15, 0xfe, 0xff, 0xff, 0xff, 0x0f, 0x15, 0, 0, 0]);
    let problem = imported(&file, &options(&[])).unwrap_err().to_string();
    assert!(problem.contains("claims 2147483647 values"), "{problem}");
}

#[test]
fn rows_exceeding_column_limits_round_trip() {
    let wide = |count: usize| {
        (0..count)
            .map(|number| format!("\"f{number}\":{number}"))
            .collect::<Vec<_>>()
            .join(",")
    };
    let deep = format!("{{\"deep\":{}1{}}}", "[".repeat(30), "]".repeat(30));
    assert_round_trip(
        &numbered([
            format!("{{\"map\":{{{}}}}}", wide(300)),
            deep,
            format!("{{{}}}", wide(1100)),
        ]),
        &Settings::new(),
    );
}

#[test]
fn field_only_in_last_row_group_round_trips() {
    let large = (0..40).map(|number| format!("{{\"n\":[{number}],\"text\":\"{}\"}}", "x".repeat(900_000)));
    let rows = numbered(large.chain(["{\"late\":true}".to_owned()]));
    let file = exported(&rows, Settings::new(), Format::Parquet);
    assert!(rows_of(imported(&file, &options(&[])).unwrap().spool) == rows);
}

#[test]
fn invalid_rows_are_skipped_and_add_no_columns() {
    let rows = numbered(["{\"a\":null}", "{\"a\":1,\"junk\":", "[1]", "{}"].map(str::to_owned));
    for format in FORMATS {
        let file = exported(&rows, Settings::new(), format);
        assert!(!file.windows(4).any(|bytes| bytes == b"junk"));
        assert_eq!(
            rows_of(imported(&file, &options(&[])).unwrap().spool),
            [rows[0].clone(), rows[3].clone()]
        );
    }
}

#[test]
fn new_table_inherits_all_but_cluster_specific_settings() {
    let old = settings(&[("kv.key", "int"), ("kv.indexes", "a"), ("min.insync.replicas", "2")]);
    let file = exported(&numbered(["{\"a\":\"x\"}".to_owned()]), old, Format::Parquet);
    let names = |keys: &[&str]| {
        let settings = imported(&file, &options(keys)).unwrap().settings;
        ["kv.enable", "kv.indexes", "kv.key", "min.insync.replicas"].map(|name| settings.contains_key(name))
    };
    assert_eq!(names(&[]), [true, true, true, false]);
    assert_eq!(names(&["a"]), [true, true, false, false]);
}

#[test]
fn rejects_binary_values_for_json_table() {
    let rows = numbered(["{\"a\":1}".to_owned()]);
    let of = |values: &str| settings(&[("kv.value", values)]);
    let import = |from: &str, format, destination, keys: &[&str]| {
        let reading = ImportOptions {
            destination,
            ..options(keys)
        };
        let read = imported(&exported(&rows, of(from), format), &reading);
        read.map(|read| rows_of(read.spool)).map_err(|it| it.to_string())
    };
    let json = || Destination::Existing(Settings::new());
    for format in FORMATS {
        for to in [
            json(),
            Destination::New(of("json")),
            Destination::Existing(of("schema")),
        ] {
            let problem = import("bytes", format, to, &[]).unwrap_err();
            assert!(
                problem.contains("import into a new table or one with kv.value=bytes"),
                "{problem}"
            );
        }
        assert_eq!(
            import("bytes", format, Destination::Existing(of("bytes")), &[]),
            Ok(rows.clone())
        );
    }
    for keys in [&[][..], &["_key"]] {
        let problem = import("schema", Format::Parquet, json(), keys).unwrap_err();
        assert!(problem.contains("`weir kv export` on that to get JSON"), "{problem}");
    }
    assert_eq!(
        import("schema", Format::Parquet, Destination::Existing(of("schema")), &[]),
        Ok(rows.clone())
    );
    // An ordinary JSON field named `_value` still round-trips.
    assert_round_trip(&numbered(["{\"_value\":\"a\"}".to_owned()]), &Settings::new());
}
