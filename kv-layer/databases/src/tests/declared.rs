//! Declared columns in SQLite, and the values that other databases get for them.

use super::target::Target;
use crate::declared::target_type;
use crate::dialect::Dialect::Postgres;
use crate::value::respell;

const COLUMNS: &str = "SELECT name, type, pk FROM pragma_table_info('t') WHERE name NOT IN ('_rest', '_expires')";

#[tokio::test]
async fn a_plain_declaration_keeps_the_key_column() {
    let mut target = Target::new("").await;
    target.columns = "n integer, id integer primary key";
    let written = target.put(&[("1", r#"{"id":1}"#)]).await.unwrap();
    assert_eq!(target.rows(COLUMNS).await, ["_key TEXT 1", "n BIGINT 0", "id BIGINT 0"]);
    assert!(written.notes.is_empty(), "{written:?}");
}

#[tokio::test]
async fn an_export_follows_a_changing_declaration_and_keeps_misfits() {
    let mut target = Target::new("").await;
    target.columns = "strict (n integer, id integer primary key, price numeric(6,2), day date)";
    target.put(&[("1", r#"{"id":1,"price":2,"day":1}"#)]).await.unwrap();
    assert_eq!(
        target.rows(COLUMNS).await,
        ["n BIGINT 0", "id BIGINT 1", "price DOUBLE PRECISION 0", "day TEXT 0"]
    );

    target.columns = "n integer, id integer primary key, photo bytea";
    target.put(&[("2", r#"{"id":3,"n":1.5}"#)]).await.unwrap();
    assert_eq!(target.rows(COLUMNS).await[4], "photo BLOB 0");
    let rows = target.rows("SELECT id, n, day, _rest FROM t ORDER BY id").await;
    assert_eq!(rows, [r#"1 null 1970-01-02 {"day":1}"#, r#"2 1.5 null {"id":3}"#]);
}

#[tokio::test]
async fn rows_that_contradict_the_declaration_get_inferred_columns() {
    let mut target = Target::new("").await;
    target.columns = "strict (id integer primary key, n integer)";
    let written = target.put(&[("a", r#"{"id":1,"n":"many"}"#)]).await.unwrap();
    assert_eq!(target.rows(COLUMNS).await, ["_key TEXT 1", "id BIGINT 0", "n TEXT 0"]);
    assert_eq!(written.notes.len(), 2, "{written:?}");
}

#[test]
fn postgres_gets_values_in_a_form_that_it_reads() {
    for (ty, json, expected) in [
        ("timestamptz(6)", "-1", Some("\"1969-12-31T23:59:59.999999+00:00\"")),
        ("timestamptz", "\"2026-03-01T12:00:00Z\"", None),
        ("time(3)", "86400000", Some("\"24:00:00.000000\"")),
        ("interval", "-500000", Some("\"-00:00:00.500000\"")),
        ("bytea[]", "[\"AP8=\",null]", Some("[\"\\\\x00ff\",null]")),
        ("integer[]", "[1.0]", Some("[1]")),
        ("integer[]", "[1, 2]", None),
    ] {
        let ty = ty.parse().unwrap();
        let (kind, _) = target_type(ty, Postgres).unwrap();
        assert_eq!(respell(json, ty, kind, Postgres).as_deref(), expected);
    }
}
