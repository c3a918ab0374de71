//! Imports and exports with declared columns.

use std::collections::BTreeMap;

use model::columns::{Columns, SETTING};
use parquet::basic::Compression;
use parquet::file::reader::{FileReader, SerializedFileReader};
use proptest::prelude::*;
use proptest::sample::select;

use super::{OwnedRow, exported, file_of, lines_of, options, rows_of, settings};
use crate::{Destination, FieldTypes, Format, Importer, Read, Result, SourceColumn, parquet_writer};

/// A type, values that Parquet stores in it, and one that it does not.
const VALUES: &[(&str, &[&str], &str)] = &[
    ("boolean", &["true", "\"f\"", "1"], "2"),
    ("smallint", &["-32768", "1.0", "\"7\""], "32768"),
    ("real", &["0.1", "1", "0.123456789", "1e30", "\"-Infinity\""], "\"NaN\""),
    (
        "numeric(12,2)",
        &["1.50", "-0.5", "20", "1e2", "\"3.10\"", "-0.0"],
        "\"NaN\"",
    ),
    ("numeric(38,3)", &["-12345678901234567890.125", "0"], "[]"),
    ("bytea", &["\"AP8=\"", "\"\\\\x00\"", "\"\""], "\"?\""),
    (
        "uuid",
        &[
            "\"123e4567-e89b-12d3-a456-426614174000\"",
            "\"123E4567E89B12D3A456426614174000\"",
        ],
        "1",
    ),
    ("date", &["\"2026-03-01\"", "-1"], "\"infinity\""),
    ("time(6)", &["\"09:30:00\"", "\"23:59:59.5\"", "1"], "\"24:00:00\""),
    (
        "timestamp(6)",
        &["\"1969-12-31T23:59:59.500\"", "\"2026-03-01T00:00:00.123456789\""],
        "\"soon\"",
    ),
    (
        "timestamptz(6)",
        &["\"2026-03-01T12:00:00Z\"", "\"2026-03-01 13:00+01\"", "1"],
        "true",
    ),
    ("date[]", &["[]", "[\"2026-03-01\",null]", "[1]"], "[[1]]"),
];

fn destination(table: Option<&str>) -> Destination {
    table.map_or(Destination::New(settings(&[])), |it| {
        Destination::Existing(settings(&[(SETTING, it)]))
    })
}

/// Imports into a table with these columns, or into a new one.
fn import(table: Option<&str>, given: &str, keys: &[&str], bytes: impl AsRef<[u8]>) -> Result<Read> {
    let mut import = options(keys);
    (import.destination, import.columns) = (destination(table), Some(given.parse().unwrap()));
    import.read(file_of(bytes.as_ref()), FieldTypes::default())
}

/// An empty file with the same columns, as another program would write it.
fn foreign_copy(file: &[u8]) -> Vec<u8> {
    let reader = SerializedFileReader::new(file_of(file)).unwrap();
    let fields = reader.metadata().file_metadata().schema().get_fields().to_vec();
    let copy = parquet_writer::create(
        Vec::new(),
        "row",
        fields,
        parquet_writer::properties(Compression::SNAPPY),
    );
    copy.unwrap().into_inner().unwrap()
}

fn rows_with(values: &[&str]) -> Vec<OwnedRow> {
    let value = |json: &str| {
        if json.is_empty() {
            "{}".to_owned()
        } else {
            format!("{{\"a\":{json}}}")
        }
    };
    values
        .iter()
        .zip(b'a'..)
        .map(|(json, key)| (vec![key], value(json).into(), None))
        .collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(96))]

    #[test]
    fn parquet_has_the_declared_type_and_restores_each_spelling(
        (ty, fitting, misfit) in select(VALUES),
        picks in prop::collection::vec(any::<prop::sample::Index>(), 0..5),
    ) {
        let (choices, declared) = ([fitting, &["null", ""]].concat(), format!("a {ty}"));
        let mut values: Vec<_> = picks.iter().map(|pick| *pick.get(&choices)).collect();
        let export = |values: &[&str]| exported(&rows_with(values), settings(&[(SETTING, &declared)]), Format::Parquet);
        let file = export(&values);
        prop_assert_eq!(&import(None, "", &[], foreign_copy(&file)).unwrap().settings[SETTING], &declared);
        let read = import(None, "", &[], file).unwrap();
        prop_assert_eq!(&read.settings[SETTING], &declared);
        prop_assert_eq!(rows_of(read.spool), rows_with(&values));

        values.push(misfit);
        let rows = rows_of(import(None, "", &[], export(&values)).unwrap().spool);
        prop_assert_eq!(rows.last().cloned(), rows_with(&values).pop());
    }

    #[test]
    fn equal_keys_replace_each_other_and_stored_keys_stay(
        imports in prop::collection::vec(prop::collection::vec((0..3usize, 0..3usize), 1..4), 1..4),
    ) {
        const SPELLINGS: [[&str; 3]; 3] = [["10", "10.0", "1e1"], ["0", "-0", "0.00"], ["1.5", "1.50", "15e-1"]];
        let (mut table, mut expected) = (BTreeMap::new(), BTreeMap::new());
        for rows in imports {
            let line = |(id, spelling): &(usize, usize)| format!(r#"{{"s":"1.0","id":{}}}"#, SPELLINGS[*id][*spelling]);
            expected.extend(rows.iter().map(|row| (row.0, line(row))));
            let text: String = rows.iter().map(line).collect();
            upsert(&mut table, import(Some(""), "", &["s", "id"], text));
            prop_assert_eq!(table.len(), expected.len());
            prop_assert!(table.iter().all(|(key, row)| key.starts_with("1.0/") && expected.values().any(|it| it == row)));
        }
    }
}

fn upsert(table: &mut BTreeMap<String, String>, read: Result<Read>) {
    let rows = read.unwrap().spool.finish().unwrap();
    let mut keys = crate::KeySpellings::for_rows(&rows).unwrap();
    table.keys().for_each(|key| keys.add(key));
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
    let written = keys.respell(rows, &std::env::temp_dir()).unwrap().each(|row| {
        table.insert(text(row.key), text(row.value));
        Ok(())
    });
    written.unwrap();
}

#[test]
fn csv_keys_are_compared_by_their_type() {
    for (columns, stored, cells, expected) in [
        ("", "1", "1.0 2.0 1.1 1.10", "1 1.1 1.10 2"),
        ("", "1.0", "1 2.0", "1.0 2.0"),
        ("id numeric", "1.10", "1.1", "1.10"),
        ("id bigint", "1.0", "1 2.0", "1.0 2"),
        (
            "id timestamptz",
            "2026-03-01T12:00:00.000Z",
            "2026-03-01T13:00+01",
            "2026-03-01T12:00:00.000Z",
        ),
    ] {
        let mut table = BTreeMap::from([(stored.to_owned(), String::new())]);
        upsert(
            &mut table,
            import(Some(columns), "", &["id"], format!("id {cells}").replace(' ', "\n")),
        );
        assert!(
            table.keys().eq(expected.split(' ')) && !table[stored].is_empty(),
            "{table:?}"
        );
    }
}

#[test]
fn unconstrained_numeric_gets_the_scale_of_its_values() {
    let rows = rows_with(&["1", "0.125", "99999999999999.99"]);
    let file = exported(&rows, settings(&[(SETTING, "a numeric")]), Format::Parquet);
    let copy = import(None, "", &["a"], foreign_copy(&file)).unwrap();
    assert_eq!(copy.settings[SETTING], "a numeric(38,3), primary key (a)");
    assert!(!file.windows(5).any(|it| it == b"_rest"));
    assert_eq!(rows_of(import(None, "", &[], file).unwrap().spool), rows);
}

#[test]
fn csv_cells_follow_the_declared_types() {
    let columns = "id integer primary key, zip text, ok boolean, n numeric, doc jsonb";
    let text = "id,zip,ok,n,doc\n007,5003,t,NaN,1\n8,1,0,.5,{}\n";
    let expected = [
        r#"7 {"id":7,"zip":"5003","ok":true,"n":"NaN","doc":1}"#,
        r#"8 {"id":8,"zip":"1","ok":false,"n":0.5,"doc":{}}"#,
    ];
    for read in [
        import(Some(columns), "", &[], text),
        import(None, columns, &["id"], text),
    ] {
        assert_eq!(
            lines_of(read).unwrap(),
            (expected.map(String::from).into(), String::new())
        );
    }
}

#[test]
fn only_a_lenient_table_accepts_rows_that_do_not_fit() {
    let columns = "id integer primary key, day date not null";
    for row in [r#""id":2,"day":"soon""#, r#""id":2"#, r#""id":3,"day":0"#] {
        let text = format!("{{\"_key\":\"1\",\"id\":1,\"day\":0}}\n{{\"_key\":\"2\",{row}}}");
        let (rows, notes) = lines_of(import(Some(&format!("lenient ({columns})")), "", &[], &text)).unwrap();
        assert!(rows.len() == 2 && notes.starts_with("line 2: "), "{notes}");
        let problem = lines_of(import(Some(columns), "", &[], &text)).unwrap_err();
        assert!(
            problem.starts_with("line 2: ") && problem.contains("lenient"),
            "{problem}"
        );
    }
}

#[test]
fn a_source_extends_only_what_may_change() {
    let source: Columns = "id bigint, at text, n text".parse().unwrap();
    for (table, is_strict, expected) in [
        (None, true, "strict (id bigint, at text, n text, primary key (id))"),
        (Some(""), false, ""),
        (
            Some("id integer, at date, n integer"),
            false,
            "id bigint, at date, n text",
        ),
        (Some("n text primary key"), false, "n text, id bigint, at text"),
        (Some("strict (id integer)"), false, "strict (id integer)"),
        (Some("strict (id integer)"), true, "strict (id bigint, at text, n text)"),
    ] {
        let (mut options, given) = (
            options(&["id"]),
            Columns {
                is_strict,
                ..Columns::default()
            },
        );
        (options.destination, options.columns) = (destination(table), Some(given));
        let mut importer = Importer::new(&options).unwrap();
        importer.add_source(source.columns.iter().cloned().map(SourceColumn::from).collect());
        importer
            .take(crate::At::Row(1), br#"{"id":1,"at":"2026-03-01","n":"many"}"#)
            .unwrap();
        assert_eq!(importer.finish().settings[SETTING], expected);
    }
}

#[test]
fn integer_csv_cells_in_time_columns_are_numbers() {
    let columns = "id integer primary key, at timestamptz, day date, t time";
    let text = "id,at,day,t\n1,1772366400000,-1,5\n2,2026-03-01T12:00:00Z,2,12:00:00\n";
    let expected = [
        r#"1 {"id":1,"at":1772366400000,"day":-1,"t":5}"#,
        r#"2 {"id":2,"at":"2026-03-01T12:00:00Z","day":2,"t":"12:00:00"}"#,
    ];
    for read in [
        import(Some(columns), "", &[], text),
        import(None, columns, &["id"], text),
    ] {
        assert_eq!(
            lines_of(read).unwrap(),
            (expected.map(String::from).into(), String::new())
        );
    }
}
