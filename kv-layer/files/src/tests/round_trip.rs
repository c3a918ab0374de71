//! What is written comes back as the same rows, in every format.

use std::collections::BTreeMap;

use proptest::prelude::*;
use proptest::sample::select;
use serde_json::value::RawValue;

use super::{NOW_MS, Owned, exported, imported, origin, reading, rows_of, settings};
use crate::{Destination, Format, ImportOptions, Settings};

const FORMATS: [Format; 3] = [Format::Parquet, Format::Csv, Format::JsonLines];

/// What a value says, whatever its spelling and the order of its fields.
#[derive(Debug, PartialEq)]
enum Said {
    /// `null`, yes and no, numbers that no float holds, texts with half a character.
    Written(String),
    Float(u64),
    Text(String),
    List(Vec<Said>),
    Object(BTreeMap<String, Said>),
}

fn said(json: &str) -> Said {
    let json = json.trim();
    let digits = json
        .bytes()
        .take_while(|byte| *byte != b'e')
        .filter(u8::is_ascii_digit)
        .count();
    let is_float = |float: &f64| float.is_finite() && (digits < 16 || digits < 25 && json.contains(['.', 'e']));
    if let Ok(fields) = serde_json::from_str::<BTreeMap<String, &RawValue>>(json) {
        Said::Object(
            fields
                .into_iter()
                .map(|(name, value)| (name, said(value.get())))
                .collect(),
        )
    } else if let Ok(elements) = serde_json::from_str::<Vec<&RawValue>>(json) {
        Said::List(elements.into_iter().map(|element| said(element.get())).collect())
    } else if let Some(float) = json.parse().ok().filter(is_float) {
        Said::Float(float.to_bits())
    } else {
        serde_json::from_str(json).map_or_else(|_| Said::Written(json.to_owned()), Said::Text)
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

/// Any object.
pub(super) fn object() -> impl Strategy<Value = String> {
    fields(scalar().prop_recursive(3, 12, 3, |inner| prop_oneof![list(inner.clone()), fields(inner)]))
}

/// An object whose fields have one type in all rows, or are `null` or missing: these get columns of structs and lists.
fn typed() -> impl Strategy<Value = String> {
    fn or_null(values: impl Strategy<Value = String> + 'static) -> BoxedStrategy<String> {
        prop_oneof![1 => Just("null".to_owned()), 5 => values].boxed()
    }
    fn both(a: BoxedStrategy<String>, b: BoxedStrategy<String>) -> impl Strategy<Value = String> {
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
    let inner = or_null(both(or_null(list(or_null(list(int.clone())))), text));
    both(or_null(list(inner.clone())), or_null(both(int, inner)))
}

fn bytes() -> impl Strategy<Value = Vec<u8>> {
    prop_oneof![6 => "[a1 '=,\"\né-]{0,3}".prop_map(String::into_bytes), 1 => prop::collection::vec(any::<u8>(), 0..3)]
}

fn rows(
    keys: impl Strategy<Value = Vec<u8>>,
    values: impl Strategy<Value = Vec<u8>>,
) -> impl Strategy<Value = Vec<Owned>> {
    let end = prop::option::weighted(0.2, prop_oneof![NOW_MS + 1..NOW_MS + 9, Just(i64::MAX)]);
    prop::collection::btree_map(keys, (values, end), 0..6)
        .prop_map(|rows| rows.into_iter().map(|(key, (value, end))| (key, value, end)).collect())
}

fn check(rows: &[Owned], settings: &Settings) {
    let is_bytes = settings.contains_key("kv.value");
    let meant = |rows: &[Owned]| -> Vec<_> {
        let value = |value: &[u8]| match is_bytes {
            true => Said::Written(value.escape_ascii().to_string()),
            false => said(str::from_utf8(value).unwrap()),
        };
        rows.iter().map(|row| (row.0.clone(), value(&row.1), row.2)).collect()
    };
    for format in FORMATS {
        let file = exported(rows, settings.clone(), format);
        let shown = String::from_utf8_lossy(&file[..file.len().min(2000)]);
        let read = imported(&file, &reading(&[])).unwrap_or_else(|problem| panic!("{problem}\n{shown}"));
        assert_eq!(read.notes, [""; 0]);
        assert_eq!(
            read.origin,
            (format == Format::Parquet).then(|| origin(settings.clone()))
        );
        assert!(rows.is_empty() || read.settings.contains_key("kv.value") == is_bytes);
        assert_eq!(meant(&rows_of(read.spool)), meant(rows), "{shown}");
    }
}

fn numbered(values: impl IntoIterator<Item = String>) -> Vec<Owned> {
    let row = |(key, value): (usize, String)| (key.to_string().into_bytes(), value.into_bytes(), None);
    values.into_iter().enumerate().map(row).collect()
}

proptest! {
    #[test]
    fn any_rows_come_back(rows in rows(bytes(), object().prop_map(String::into_bytes))) {
        check(&rows, &Settings::new());
    }

    #[test]
    fn structs_and_lists_come_back(values in prop::collection::vec(typed(), 0..5)) {
        check(&numbered(values), &Settings::new());
    }

    #[test]
    fn bytes_and_numbers_as_keys_come_back(
        of_bytes in rows(bytes(), bytes()),
        of_numbers in rows(prop_oneof![9 => any::<i64>().prop_map(|key| key.to_string()), 1 => Just(u64::MAX.to_string())].prop_map(String::into_bytes), bytes()),
    ) {
        check(&of_bytes, &settings(&[("kv.value", "bytes")]));
        check(&of_numbers, &settings(&[("kv.value", "bytes"), ("kv.key", "int")]));
    }

    #[test]
    fn a_damaged_parquet_file_is_read_or_refused(values in prop::collection::vec(typed(), 1..4), at in any::<prop::sample::Index>(), byte in any::<u8>()) {
        let mut file = unsealed(&numbered(values));
        *at.get_mut(&mut file) = byte;
        if let Ok(read) = imported(&file, &reading(&[])) {
            prop_assert!(rows_of(read.spool).iter().all(|(_, value, _)| crate::json::is_object(value)));
        }
    }
}

#[test]
fn no_changed_byte_of_an_export_changes_a_row() {
    let rows = numbered([r#"{"city":"Oslo","age":31}"#, r#"{"city":"Rome"}"#].map(str::to_owned));
    let file = exported(&rows, Settings::new(), Format::Parquet);
    for at in 0..file.len() {
        let mut file = file.clone();
        file[at] ^= 2;
        if let Ok(read) = imported(&file, &reading(&[])) {
            assert_eq!(rows_of(read.spool), rows, "byte {at}");
        }
    }
}

/// An export as if another program had written it: without a checksum.
fn unsealed(rows: &[Owned]) -> Vec<u8> {
    let mut file = exported(rows, Settings::new(), Format::Parquet);
    let at = file.windows(12).rposition(|some| some == b"weir version").unwrap();
    file[at] = b'W';
    file
}

#[test]
fn no_wrong_count_in_a_file_of_others_loses_a_row() {
    let file = unsealed(&numbered((0..37).map(|_| "{}".to_owned())));
    let footer = u32::from_le_bytes(file[file.len() - 8..][..4].try_into().unwrap()) as usize;
    // Thrift writes 37 as 74, and -1 as 1.
    let counts = (file.len() - 8 - footer..file.len()).filter(|at| file[*at] == 74);
    for (at, less) in counts.flat_map(|at| [(at, 72), (at, 0), (at, 1)]) {
        let mut file = file.clone();
        file[at] = less;
        if let Ok(read) = imported(&file, &reading(&[])) {
            assert_eq!(read.count, 37, "byte {at}");
        }
    }
}

#[test]
fn a_dictionary_gets_no_memory_for_values_that_it_cannot_have() {
    let mut file = unsealed(&numbered([r#"{"a":"x"}"#.to_owned()]));
    // Its header in Thrift: one value, plain, not sorted. It becomes that of an empty page with the largest count.
    let at = file
        .windows(8)
        .position(|some| some == [0x4c, 0x15, 2, 0x15, 0, 0x12, 0, 0])
        .unwrap();
    file[at - 3] = 0;
    file[at - 1] = 0;
    file[at..at + 11].copy_from_slice(&[0x4c, 0x15, 0xfe, 0xff, 0xff, 0xff, 0x0f, 0x15, 0, 0, 0]);
    let problem = imported(&file, &reading(&[])).unwrap_err().to_string();
    assert!(problem.contains("claims 2147483647 values"), "{problem}");
}

#[test]
fn rows_beyond_the_limits_of_columns_come_back() {
    let wide = |count: usize| {
        (0..count)
            .map(|number| format!("\"f{number}\":{number}"))
            .collect::<Vec<_>>()
            .join(",")
    };
    let deep = format!("{{\"deep\":{}1{}}}", "[".repeat(30), "]".repeat(30));
    check(
        &numbered([
            format!("{{\"map\":{{{}}}}}", wide(300)),
            deep,
            format!("{{{}}}", wide(1100)),
        ]),
        &Settings::new(),
    );
}

#[test]
fn several_groups_of_rows_come_back_with_a_field_of_the_last() {
    let large = (0..40).map(|number| format!("{{\"n\":[{number}],\"text\":\"{}\"}}", "x".repeat(900_000)));
    let rows = numbered(large.chain(["{\"late\":true}".to_owned()]));
    let file = exported(&rows, Settings::new(), Format::Parquet);
    assert!(rows_of(imported(&file, &reading(&[])).unwrap().spool) == rows);
}

#[test]
fn what_is_no_row_is_left_out_and_leaves_no_column() {
    let rows = numbered(["{\"a\":null}", "{\"a\":1,\"junk\":", "[1]", "{}"].map(str::to_owned));
    for format in FORMATS {
        let file = exported(&rows, Settings::new(), format);
        assert!(!file.windows(4).any(|bytes| bytes == b"junk"));
        assert_eq!(
            rows_of(imported(&file, &reading(&[])).unwrap().spool),
            [rows[0].clone(), rows[3].clone()]
        );
    }
}

#[test]
fn a_new_table_gets_the_settings_of_the_old_but_those_of_its_cluster() {
    let old = settings(&[("kv.key", "int"), ("kv.indexes", "a"), ("min.insync.replicas", "2")]);
    let file = exported(&numbered(["{\"a\":\"x\"}".to_owned()]), old, Format::Parquet);
    let names = |keys: &[&str]| {
        let settings = imported(&file, &reading(keys)).unwrap().settings;
        ["kv.enable", "kv.indexes", "kv.key", "min.insync.replicas"].map(|name| settings.contains_key(name))
    };
    assert_eq!(names(&[]), [true, true, true, false]);
    assert_eq!(names(&["a"]), [true, true, false, false]);
}

#[test]
fn values_that_are_bytes_do_not_become_a_field_of_json() {
    let rows = numbered(["{\"a\":1}".to_owned()]);
    let of = |values: &str| settings(&[("kv.value", values)]);
    let import = |from: &str, format, destination, keys: &[&str]| {
        let reading = ImportOptions {
            destination,
            ..reading(keys)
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
    // A field of that name is none of these.
    check(&numbered(["{\"_value\":\"a\"}".to_owned()]), &Settings::new());
}
