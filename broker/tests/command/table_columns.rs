//! `weir kv columns`, `weir kv create --columns`, and `GET /columns`.

use std::io::Write;
use std::process::Stdio;

use serde_json::{Value, json};

use crate::harness::{Weir, captured, weir, weir_with};
use crate::tables::{http, start};

/// Runs `weir kv columns t`, and checks its exit status and a phrase in its standard error. Without one, it must not warn.
#[track_caller]
fn check(broker: &Weir, options: &[&str], code: i32, phrase: &str) {
    let said = broker.cli(&[&["kv", "columns", "t"], options].concat());
    assert_eq!(said.code, Some(code), "{}", said.err);
    assert!(
        said.err.contains(phrase) && said.err.is_empty() == phrase.is_empty(),
        "{}",
        said.err
    );
}

fn declaration(broker: &Weir) -> Value {
    http(broker, "GET /columns/t", &[], "").json()["declaration"].take()
}

#[test]
fn changes_are_checked_against_the_current_rows() {
    let broker = start(&[]);
    for (key, row) in [
        ("1", r#"{"id":"overwritten"}"#),
        ("1", r#"{"id":1,"at":"2026-03-01"}"#),
        ("2", r#"{"id":3,"at":"soon"}"#),
    ] {
        assert_eq!(http(&broker, &format!("PUT /kv/t/{key}"), &[], row).status, 200);
    }
    let suggested = broker.ok(&["kv", "columns", "t", "--suggest"], "");
    assert!(
        suggested.contains("weir kv columns t --set 'id bigint, at text'"),
        "{suggested}"
    );
    check(&broker, &["--strict"], 1, "needs a table with declared columns");
    check(&broker, &["--set", "id bigint"], 0, "");
    check(
        &broker,
        &["--set", "at date"],
        1,
        "1 of the rows of t do not fit kv.columns, such as record 0:2, where at is not a valid date",
    );
    check(&broker, &["--set", "at date", "--no-strict"], 0, "not a valid date");
    check(
        &broker,
        &["--primary-key", "id", "--dry-run"],
        0,
        "do not match the key in 1 of 2 rows",
    );
    check(&broker, &["--check"], 1, "not a valid date");
    check(&broker, &["--strict"], 1, "nothing was changed");
    check(&broker, &["--primary-key", "di"], 1, "not a declared column");
    check(&broker, &["--set", "at dtae"], 2, "a type, such as");
    let refused = broker.cli(&["config", "set", "kv.columns=strict (at uuid)", "--topic", "t"]);
    assert!(refused.err.contains("2 of the rows of t do not fit"), "{}", refused.err);
    let refused = http(&broker, "POST /kv/t", &[], r#"{"settings":{"kv.columns":"at date"}}"#);
    let has_cause = refused.body.contains("at is not a valid date") && !refused.body.contains("soon");
    assert!(refused.status == 400 && has_cause, "{}", refused.body);
    assert_eq!(declaration(&broker), "lenient (id bigint, at date)");
    check(&broker, &["--drop", "at", "--strict"], 0, "");
    assert_eq!(declaration(&broker), "strict (id bigint)");
    check(&broker, &["--clear"], 0, "");
    assert_eq!(declaration(&broker), "");
}

#[test]
fn declared_columns_reject_unfit_rows_on_every_write_path() {
    let broker = start(&[]);
    let columns = "id bigint primary key, total numeric not null";
    broker.ok(&["kv", "create", "t", "--columns", columns, "--key-type", "string"], "");
    broker.ok(&["kv", "put", "t", "1", r#"{"id":1,"total":1.50}"#], "");
    for (key, row) in [
        ("2", r#"{"id":2,"total":null}"#),
        ("2", r#"{"id":2,"total":"1,50"}"#),
        ("2", r#"{"id":1,"total":1}"#),
        ("2", r#"{"total":1}"#),
        ("01", r#"{"id":1,"total":1}"#),
    ] {
        let write = format!(r#""key":"{key}","put":{row}}}]}}"#);
        for (request, body) in [
            (format!("PUT /kv/t/{key}"), row.to_owned()),
            ("POST /kv/t".to_owned(), format!(r#"{{"writes":[{{{write}"#)),
            ("POST /kv".to_owned(), format!(r#"{{"writes":[{{"topic":"t",{write}"#)),
        ] {
            let refused = http(&broker, &request, &[], &body).body;
            assert!(refused.contains("column"), "{request} {body}: {refused}");
        }
        let produced = broker.run(&["produce", "t", "-K", ":"], format!("{key}:{row}\n").as_bytes());
        assert!(
            String::from_utf8_lossy(&produced.stderr).contains("column"),
            "{key}:{row}"
        );
    }
    assert_eq!(http(&broker, "PATCH /kv/t/1", &[], r#"{"total":null}"#).status, 400);
    assert_eq!(http(&broker, "GET /kv/t?count", &[], "").json(), json!({"count": 1}));
}

#[test]
fn a_snapshot_restores_rows_that_predate_a_strict_declaration() {
    let (broker, snapshots) = (start(&[]), tempfile::tempdir().unwrap());
    let place = snapshots.path().to_str().unwrap();
    broker.ok(&["kv", "put", "old", "1", r#"{"at":"soon"}"#], "");
    broker.ok(&["kv", "columns", "old", "--set", "at date", "--strict", "--yes"], "");
    broker.ok(&["kv", "snapshot", "old", place], "");
    broker.ok(&["kv", "restore", place, "t", "--of", "old"], "");
    assert_eq!(http(&broker, "GET /kv/t/1", &[], "").json(), json!({"at": "soon"}));
    assert_eq!(declaration(&broker), "strict (at date)");
}

#[test]
fn a_plain_topic_has_columns_but_cannot_be_made_strict() {
    let broker = start(&[]);
    assert_eq!(http(&broker, "GET /columns/t", &[], "").status, 404);
    broker.ok(&["topic", "create", "t"], "");
    check(&broker, &["--set", "at date"], 0, "");
    broker.ok(&["produce", "t"], "{\"n\":1}\n{\"n\":1.5}\n");
    check(&broker, &["--set", "n integer"], 0, "such as record 0:1, with 1.5");
    check(&broker, &["--strict"], 1, "needs a table");
    assert_eq!(declaration(&broker), "at date, n integer");
}

#[test]
fn a_restored_table_keeps_its_columns() {
    let broker = start(&[]);
    let list = "shop text, id bigint not null, primary key (shop, id)";
    broker.ok(&["kv", "create", "t", "--columns", list, "--strict"], "");
    assert_eq!(
        broker.ok(&["config", "get", "kv.key", "--topic", "t"], ""),
        "string/int\n"
    );
    let (backups, data) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    broker.ok(&["backup", backups.path().to_str().unwrap()], "");
    let restored = captured(
        weir()
            .arg("restore")
            .arg(backups.path())
            .arg("--data-dir")
            .arg(data.path())
            .output()
            .unwrap(),
    );
    assert_eq!(restored.code, Some(0), "{}", restored.err);

    let copy = Weir::open(data, &[]);
    let expected = json!({
        "origin": "setting", "declaration": format!("strict ({list})"), "primary_key": ["shop", "id"], "strict": true,
        "columns": [{"name": "shop", "type": "text", "not_null": false}, {"name": "id", "type": "bigint", "not_null": true}],
    });
    assert_eq!(copy.json(&["kv", "columns", "t"]), expected);
    assert_eq!(http(&copy, "GET /columns/t", &[], "").json(), expected);
}

#[test]
fn a_change_warns_if_it_affects_a_unique_index() {
    let broker = start(&[]);
    assert_eq!(http(&broker, "PUT /kv/t/1", &[], r#"{"v":"1.0"}"#).status, 200);
    broker.ok(&["kv", "add-index", "t", "v:unique"], "");
    check(&broker, &["--set", "v numeric"], 0, "will compare by the new types");
    check(&broker, &["--set", "other date"], 0, "");
}

#[test]
fn an_import_applies_its_change_after_a_concurrent_edit() {
    let broker = start(&[]);
    broker.ok(&["kv", "create", "t"], "");
    check(&broker, &["--set", "a text primary key, b text"], 0, "");
    let mut command = weir_with(&broker, &["kv", "import", "t", "-", "--key", "b", "--allow-duplicates"]);
    let mut import = command.stdin(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    // This exceeds a pipe's capacity, so the import has read the settings when the write returns.
    let rows = format!("{}\n", json!({"a": "x".repeat(10_000), "b": "y"})).repeat(120);
    import.stdin.as_mut().unwrap().write_all(rows.as_bytes()).unwrap();
    check(&broker, &["--set", "c date"], 0, "");
    let said = captured(import.wait_with_output().unwrap());
    assert_eq!(said.code, Some(0), "{}", said.err);
    let declared = http(&broker, "GET /columns/t", &[], "").json();
    assert_eq!(declared["primary_key"], json!([]), "{}", said.err);
    assert_eq!(declared["columns"][2]["name"], "c");
}
