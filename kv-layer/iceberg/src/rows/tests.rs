use parquet::file::reader::{FileReader, SerializedFileReader};

use super::*;

fn rows(values: &[&str]) -> Vec<Row> {
    let row = |(value, offset): (&&str, i64)| {
        let value = Some(Bytes::from(value.to_string()));
        Row {
            partition: 0,
            json: value.clone(),
            record: Record {
                offset,
                timestamp: -1,
                key: None,
                value,
                headers: Vec::new(),
            },
        }
    };
    values.iter().zip(0..).map(row).collect()
}

/// Returns the columns that these commits add, and the last data file. The schema round-trips through JSON between
/// commits.
fn commit(commits: &[&[&str]]) -> (Vec<String>, DataFile) {
    let (mut schema, mut file) = (
        Schema::from_json(&Schema::builtin(), Schema::LAST_BUILTIN_ID).unwrap(),
        None,
    );
    for values in commits {
        let rows = rows(values);
        schema.infer(rows.iter().filter_map(Row::json_fields));
        file = Some(write(&schema, &rows).unwrap());
        schema = Schema::from_json(&schema.to_json(), schema.last_id).unwrap();
    }
    (schema.columns_added_since(Schema::LAST_BUILTIN_ID), file.unwrap())
}

/// Each row's value in a column, as the `parquet` crate formats it.
fn column(file: &DataFile, name: &str) -> Vec<String> {
    let reader = SerializedFileReader::new(file.bytes.clone()).unwrap();
    let cell = |row: parquet::record::Row| row.get_column_iter().find(|(it, _)| *it == name).unwrap().1.to_string();
    reader
        .get_row_iter(None)
        .unwrap()
        .map(|row| cell(row.unwrap()))
        .collect()
}

#[test]
fn type_change_widens_before_commit_and_adds_column_after() {
    let (whole, broken) = (r#"{"n":1,"l":[1]}"#, r#"{"n":1.5,"l":[1,2.5]}"#);
    assert_eq!(commit(&[&[whole, broken]]).0, ["n double", "l list"]);
    let (columns, file) = commit(&[&[whole], &[broken, whole, r#"{"n":"x"}"#]]);
    assert_eq!(
        columns,
        ["n long", "l list", "n_double double", "l_list list", "n_string string"]
    );
    assert_eq!(column(&file, "n"), ["null", "1", "null"]);
    assert_eq!(column(&file, "n_double"), ["1.5", "null", "null"]);
    assert_eq!(file.rows_with_rest, 0);
}

#[test]
fn a_value_outside_the_first_column_of_its_field_is_a_misfit() {
    for (first, second, expected) in [
        ("8", "12.5", Some(("n", Some("double")))),
        ("8", "18446744073709551616", Some(("n", Some("json")))),
        ("8", r#""x""#, Some(("n", Some("json")))),
        (r#"{"a":8}"#, r#"{"a":12.5}"#, Some(("a", None))),
        ("12.5", "8", None),
        ("8", "null", None),
    ] {
        let [first, second] = [first, second].map(|value| format!(r#"{{"n":{value}}}"#));
        let misfit = commit(&[&[&first], &[&second]]).1.misfit;
        assert_eq!(
            misfit.as_ref().map(|it| (it.field.as_str(), it.wider_type)),
            expected,
            "{second}"
        );
    }
}

#[test]
fn column_names_are_sanitized_and_unique_ignoring_case() {
    let value = r#"{"a.b":1,"a":{"b":2},"A":3,"a_b":4,"_pos":5,"_rest":6,"":7}"#;
    let (columns, file) = commit(&[&[value], &[value]]);
    assert_eq!(
        columns,
        [
            "a_b long",
            "a struct",
            "A_2 long",
            "a_b_2 long",
            "_pos_2 long",
            "_rest_2 long"
        ]
    );
    assert_eq!(column(&file, "_rest"), [r#""{"":7}""#]);
}

#[test]
fn values_without_matching_column_go_to_rest_column() {
    let deep = format!(r#"{{"deep":{}1{}}}"#, "[".repeat(100_000), "]".repeat(100_000));
    let values = [
        r#"{"mixed":[1,"a"],"huge":18446744073709551616,"far":1e999,"half":"\ud800","fine":true}"#,
        r#"{"none":null,"empty":{"list":[]}}"#,
        &deep,
        "[1]",
        r#"{"cut":"#,
    ];
    let (columns, file) = commit(&[&values]);
    assert_eq!(columns, ["fine boolean"]);
    let rest = column(&file, "_rest");
    assert_eq!(rest[0], format!("\"{}\"", values[0].replace(r#","fine":true"#, "")));
    assert_eq!((&rest[1][..], rest[2].len()), ("null", deep.len() + 2));
    assert_eq!((file.records, file.rows_with_rest, file.opaque_rows), (5, 2, 2));
}

#[test]
fn limits_number_of_columns() {
    let fields: Vec<_> = (0..1100).map(|number| format!("\"f{number}\":1")).collect();
    let (columns, file) = commit(&[&[&format!("{{{}}}", fields.join(","))]]);
    assert_eq!(
        (columns.len(), file.rows_with_rest, file.statistics.len()),
        (992, 1, 100)
    );
}

#[test]
fn truncated_bounds_enclose_long_strings() {
    for text in [
        "short".to_owned(),
        "z".repeat(33),
        "é".repeat(40),
        format!("a{}", "\u{10ffff}".repeat(20)),
    ] {
        let (_, file) = commit(&[&[&format!(r#"{{"t":"{text}"}}"#)]]);
        let bounds = file.statistics.last().unwrap();
        let [lower, upper] = [&bounds.lower, &bounds.upper].map(|it| String::from_utf8(it.clone().unwrap()).unwrap());
        assert!(lower <= text && text <= upper && upper.len() <= 36, "{lower} {upper}");
    }
}

#[test]
fn rounded_number_is_kept_exactly_in_rest_column() {
    let values = [
        r#"{"n":0.30000000000000004}"#,
        r#"{"n":99999999999999.99}"#,
        r#"{"n":0.0}"#,
    ];
    let (columns, file) = commit(&[&values]);
    assert_eq!((columns, file.rows_with_rest), (vec!["n double".to_owned()], 1));
    assert!(column(&file, "_rest")[1].contains("99999999999999.99"));
    assert!(json::has_nanoseconds("\"2026-01-31T09:00:00.000000001Z\""));
    assert!(!json::has_nanoseconds("\"2026-01-31T09:00:00.000001Z\""));
}

#[test]
fn declared_columns_persist_across_commits_and_keep_misfits() {
    let mut schema = Schema::from_json(&Schema::builtin(), Schema::LAST_BUILTIN_ID).unwrap();
    schema.infer(rows(&[r#"{"old":1.5}"#]).iter().filter_map(Row::json_fields));
    let rows = rows(&[
        r#"{"old":2.5,"n":99999999999999.99,"at":1000000001,"days":["2026-03-01",null]}"#,
        r#"{"n":"n/a","at":"1970-01-01 00:00:01"}"#,
    ]);
    for precision in [16, 20] {
        let declared = format!("old numeric, n numeric({precision},2), at timestamp(9), days date[]");
        schema.apply_declaration(&declared.parse().unwrap());
        schema.infer(rows.iter().filter_map(Row::json_fields));
        let expected = [
            "old double",
            "n decimal",
            "at timestamp",
            "days list",
            "n_string string",
        ];
        assert_eq!(schema.columns_added_since(Schema::LAST_BUILTIN_ID), expected);
        let file = write(&schema, &rows).unwrap();
        assert_eq!(column(&file, "old"), ["2.5", "null"]);
        assert_eq!(column(&file, "n"), ["99999999999999.99", "null"]);
        assert_eq!(column(&file, "n_string"), ["null", "\"n/a\""]);
        assert_eq!(column(&file, "days"), ["[2026-03-01, null]", "null"]);
        assert!(
            column(&file, "at")
                .iter()
                .all(|it| it.starts_with("1970-01-01 00:00:01"))
        );
        assert_eq!(column(&file, "_rest"), [r#""{"at":1000000001}""#, "null"]);
        schema = Schema::from_json(&schema.to_json(), schema.last_id).unwrap();
    }
}
