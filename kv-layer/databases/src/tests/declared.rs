//! Declared columns in SQLite, and the values that other databases get for them.

use files::{Layout, Settings, Spool};

use super::sqlite::spooled;
use super::target::Target;
use crate::catalog::{Column, Table};
use crate::column_type::Kind;
use crate::declared::target_type;
use crate::dialect::Dialect::{MySql, Postgres, Sqlite};
use crate::export::create_table::build_sql;
use crate::import::object::from_row;
use crate::value::{Loss, conversion_loss, respell};
use crate::{Address, Extent, WriteOptions};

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

#[test]
fn only_a_strict_table_gets_types_that_could_fail_a_later_export() {
    let columns = "a integer, b varchar(2), c uuid, ip inet, ips inet[], tiny real";
    let uuid = "123e4567-e89b-12d3-a456-426614174000";
    let row = format!(r#"{{"a":1,"b":"x","c":"{uuid}","tiny":1e-60}}"#);
    let records = [(format!("1/x/{uuid}"), Some(row))];
    let address = Address::named("postgres://user@127.0.0.1/db", None).unwrap().unwrap();
    let (target, folder) = (address.table(None, "t").unwrap(), tempfile::tempdir().unwrap());
    for (declared, expected) in [
        (columns.to_owned(), "a bigint, b text, c text, ip text, ips text[]"),
        (
            format!("strict ({columns})"),
            "a integer, b varchar(2), c uuid, ip inet, ips inet[]",
        ),
    ] {
        let options = WriteOptions {
            layout: Layout::of(&Settings::from([("kv.columns".into(), declared)]), 1).unwrap(),
            keys: ["a", "b", "c"].map(String::from).into(),
            extent: Extent::Rows,
            allows_loss: false,
            before: None,
            after: None,
        };
        let mut rows = spooled(Spool::new(folder.path(), 0).unwrap(), &records);
        let (sql, _) = build_sql(&mut rows, &target, &options).unwrap();
        let sql = sql.replace('"', "").replace(" NOT NULL", "").to_lowercase();
        assert!(sql.contains(&format!("({expected}, tiny double precision,")), "{sql}");
    }
}

#[test]
fn an_import_restores_the_exact_value_unless_its_column_was_edited() {
    for (dialect, sql, exact, stored, edited) in [
        (Postgres, "real", "0.123456789012", "0.12345679", "0.1234568"),
        (Postgres, "real[]", "[0.123456789012]", "[0.12345679]", "[0.12345679,1]"),
        (
            Postgres,
            "time(0) without time zone",
            "\"12:00:00.6\"",
            "\"12:00:01\"",
            "\"12:00:02\"",
        ),
        (Postgres, "date", "1", "1970-01-02", "1970-01-03"),
        (MySql, "time", "\"12:00:00.6\"", "12:00:00", "11:59:59"),
        (Sqlite, "text", "1", "1970-01-02", "2"),
        (Sqlite, "text", "1500", "00:00:01.500000", "00:00:02"),
        (Sqlite, "text", "1500", "1970-01-01T00:00:01.5+00:00", "soon"),
    ] {
        let column = |name, sql: &str| Column::planned(name, Kind::of(sql, dialect), sql.to_owned());
        let table = Table::of_key(dialect, vec![column("a", sql), column("_rest", "text")]);
        let rest = format!("{{\"a\":{exact}}}");
        for (cell, is_restored) in [(stored, true), (edited, false)] {
            let row = from_row(&table, &[cell.into(), rest.as_str().into()]);
            assert_eq!(
                row.starts_with(&format!("{{\"a\":{exact},")),
                is_restored,
                "{sql} {row}"
            );
        }
    }
}

#[test]
fn rounding_in_an_array_is_detected() {
    for (sql, json, expected) in [
        ("real[]", "[0.1,null]", Loss::None),
        ("real[]", "[1,0.123456789012]", Loss::Precision),
        ("time(1)[]", r#"["12:00:00.5","12:00:00.55"]"#, Loss::Precision),
    ] {
        let column = Column::planned("a", Kind::Other, sql.to_owned());
        assert_eq!(conversion_loss(json, &json.into(), &column, Postgres), expected);
    }
}
