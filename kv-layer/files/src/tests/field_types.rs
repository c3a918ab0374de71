//! Imports into a table that has rows.

use super::{file_of, lines_of, options};
use crate::FieldTypes;

const ROW: &str = r#"{"zip":"0150","n":1,"ok":true,"tags":[],"none":null}"#;

fn import(table: &[&str], text: &str) -> Result<(Vec<String>, String), String> {
    let mut types = FieldTypes::default();
    table.iter().for_each(|row| types.note(row.as_bytes()));
    lines_of(options(&["id"]).read(file_of(text.as_bytes()), types))
}

#[test]
fn csv_columns_take_the_types_of_the_table() {
    let (rows, notes) = import(&[ROW], "id,zip,n,ok,tags,none\nb,5003,1e5,TRUE,[1],7\nc,,,,,\n").unwrap();
    let full = r#"b {"id":"b","zip":"5003","n":1e5,"ok":true,"tags":[1],"none":7}"#;
    assert_eq!(rows, [full, r#"c {"id":"c"}"#]);
    assert_eq!(notes, "column \"zip\" was read as text, to match the table's rows");
    for cell in ["true", "[1]", "1,5"] {
        let rows = import(&[ROW], &format!("id;zip\nb;{cell}\n")).unwrap().0;
        assert_eq!(rows, [format!(r#"b {{"id":"b","zip":"{cell}"}}"#)]);
    }
    assert_eq!(
        import(&[ROW], "id;n;ok\nb;1,5;\n").unwrap().0,
        [r#"b {"id":"b","n":1.5}"#]
    );
}

#[test]
fn rejects_cell_of_wrong_type_unless_declared_text() {
    for (column, first, second) in [
        ("n", "7", "007"),
        ("n", "7", "+47"),
        ("n", "1,5", "NaN"),
        ("n", "7", "1,200"),
        ("ok", "true", "1"),
        ("tags", "[]", "a"),
    ] {
        let cells = format!("\na;{first}\nb;{second}\n");
        let problem = import(&[ROW], &format!("id;{column}{cells}")).unwrap_err();
        let expected = format!("line 3: column \"{column}\" contains \"{second}\", but the table has");
        assert!(
            problem.starts_with(&expected) && problem.contains("--text"),
            "{problem}"
        );
        let rows = import(&[ROW], &format!("id;{column}:text{cells}")).unwrap().0;
        assert_eq!(rows[1], format!(r#"b {{"id":"b","{column}":"{second}"}}"#));
    }
}

#[test]
fn warns_about_mixed_field_types_and_json_type_conflicts() {
    let (rows, notes) = import(&[ROW, r#"{"zip":1}"#], "id,zip\nb,5003\n").unwrap();
    assert_eq!(rows, [r#"b {"id":"b","zip":5003}"#]);
    assert!(notes.contains("several types in field \"zip\""), "{notes}");
    let (rows, notes) = import(
        &[ROW],
        "{\"id\":1,\"n\":2}\n{\"id\":2,\"zip\":5003}\n{\"id\":3,\"zip\":1}",
    )
    .unwrap();
    assert_eq!(rows[1], r#"2 {"id":2,"zip":5003}"#);
    let expected = "line 2: field \"zip\" has numbers here, but text in the table; the file's values were kept";
    assert_eq!(notes, expected);
}

#[test]
fn field_types_are_complete_after_a_non_null_value_per_untyped_column() {
    let columns = options(&[])
        .untyped_columns(&file_of(b"_key,a,b:text,c,_rest\n"))
        .unwrap();
    assert_eq!(columns, ["a", "c"]);
    let mut types = FieldTypes::wanting(columns);
    types.note(br#"{"a":1,"b":1,"c":null}"#);
    assert!(!types.is_complete());
    types.note(br#"{"a":"x","c":1}"#);
    assert!(types.is_complete());
}

#[test]
fn a_numeric_field_does_not_decide_an_ambiguous_period() {
    for text in ["id;n\nb;1.200\n", "id;n;price\nb;1.200;1,5\n"] {
        let problem = import(&[ROW], text).unwrap_err();
        assert!(
            problem.contains("\"1.200\"") && problem.contains("--decimal comma"),
            "{problem}"
        );
    }
}
