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

/// The columns that these commits add, and the last one's file. Between them the schema goes through its form in the metadata.
fn commit(commits: &[&[&str]]) -> (Vec<String>, DataFile) {
    let (mut schema, mut file) = (Schema::of(&Schema::first(), Schema::FIRST_IDS).unwrap(), None);
    for values in commits {
        let rows = rows(values);
        schema.infer(rows.iter().filter_map(Row::object));
        file = Some(write(&schema, &rows).unwrap());
        schema = Schema::of(&schema.to_json(), schema.last_id).unwrap();
    }
    (schema.added_since(Schema::FIRST_IDS), file.unwrap())
}

/// A column of each row, as the library shows it.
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
fn a_type_widens_until_it_is_committed_and_gets_a_neighbour_after() {
    let (whole, broken) = (r#"{"n":1,"l":[1]}"#, r#"{"n":1.5,"l":[1,2.5]}"#);
    assert_eq!(commit(&[&[whole, broken]]).0, ["n double", "l list"]);
    let (columns, file) = commit(&[&[whole], &[broken, whole, r#"{"n":"x"}"#]]);
    assert_eq!(
        columns,
        ["n long", "l list", "n_double double", "l_list list", "n_string string"]
    );
    assert_eq!(column(&file, "n"), ["null", "1", "null"]);
    assert_eq!(column(&file, "n_double"), ["1.5", "null", "null"]);
    assert_eq!(file.misfits, 0);
}

#[test]
fn names_are_those_that_all_readers_tell_apart() {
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
fn what_fits_no_column_is_in_the_rest() {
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
    assert_eq!((file.records, file.misfits, file.opaque), (5, 2, 2));
}

#[test]
fn columns_have_a_limit() {
    let fields: Vec<_> = (0..1100).map(|number| format!("\"f{number}\":1")).collect();
    let (columns, file) = commit(&[&[&format!("{{{}}}", fields.join(","))]]);
    assert_eq!((columns.len(), file.misfits, file.statistics.len()), (992, 1, 100));
}

#[test]
fn bounds_of_long_texts_hold() {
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
fn a_number_that_its_column_rounds_is_also_in_the_rest() {
    let values = [
        r#"{"n":0.30000000000000004}"#,
        r#"{"n":99999999999999.99}"#,
        r#"{"n":0.0}"#,
    ];
    let (columns, file) = commit(&[&values]);
    assert_eq!((columns, file.misfits), (vec!["n double".to_owned()], 1));
    assert!(column(&file, "_rest")[1].contains("99999999999999.99"));
    assert!(json::has_nanoseconds("\"2026-01-31T09:00:00.000000001Z\""));
    assert!(!json::has_nanoseconds("\"2026-01-31T09:00:00.000001Z\""));
}
