//! A copy is exact and complete, or the command fails.

use std::io::Write;
use std::time::{SystemTime, UNIX_EPOCH};

use serde_json::{Value, json};
use tempfile::TempDir;

use super::{assert_contains, import, rows};
use crate::harness::Weir;

const KINDS: [&str; 4] = ["parquet", "csv", "jsonl", "db"];

/// A file of this kind, or a SQLite database.
fn place(folder: &TempDir, kind: &str) -> String {
    let scheme = if kind == "db" { "sqlite:" } else { "" };
    format!("{scheme}{}/t.{kind}", folder.path().display())
}

/// Runs a command that must fail, and returns its stderr.
fn refusal(weir: &Weir, args: &[&str]) -> String {
    let said = weir.cli(args);
    assert_eq!(said.code, Some(1), "{args:?}: {}", said.err);
    said.err
}

fn create(weir: &Weir, name: &str, settings: &[&str]) {
    let settings = ["cleanup.policy=compact", "kv.enable=true"].iter().chain(settings);
    let args = ["topic", "create", name, "-p", "1"]
        .into_iter()
        .chain(settings.flat_map(|it| ["-c", *it]));
    weir.ok(&args.collect::<Vec<_>>(), "");
}

fn register(weir: &Weir, subject: &str, kind: &str, schema: &str) {
    let body = json!({"schemaType": kind, "schema": schema}).to_string();
    let head = format!(
        "Host: localhost\r\nContent-Type: application/json\r\nContent-Length: {}",
        body.len()
    );
    let mut registry = std::net::TcpStream::connect(&weir.admin).unwrap();
    write!(
        registry,
        "POST /subjects/{subject}/versions HTTP/1.0\r\n{head}\r\n\r\n{body}"
    )
    .unwrap();
    assert_contains(&std::io::read_to_string(registry).unwrap(), "\"id\":");
}

/// Copies table `t` through each kind of file, and compares the records as this `weir consume --format` prints them.
fn assert_copies_equal(weir: &Weir, format: &str) -> TempDir {
    let folder = tempfile::tempdir().unwrap();
    let records = |table: &str| {
        let output = weir.run(&["consume", table, "-e", "-f", &format!("{format}~")], b"");
        assert!(output.status.success() && !output.stdout.is_empty());
        let mut records: Vec<_> = output
            .stdout
            .split(|byte| *byte == b'~')
            .map(|it| it.escape_ascii().to_string())
            .collect();
        records.sort();
        records
    };
    for kind in KINDS {
        let place = place(&folder, kind);
        weir.ok(&["kv", "export", "t", &place], "");
        let table: &[&str] = if kind == "db" { &["--table", "t"] } else { &[] };
        import(weir, &[&[kind, &place], table].concat(), "", 0);
        assert_eq!(records(kind), records("t"), "{kind}");
    }
    folder
}

#[test]
fn a_table_with_schemas_is_copied_byte_for_byte() {
    let weir = Weir::start();
    let avro = r#"{"type":"record","name":"R","fields":[{"name":"s","type":["bytes","string"]},{"name":"n","type":"double"}]}"#;
    register(&weir, "t-value", "AVRO", avro);
    register(
        &weir,
        "proto",
        "PROTOBUF",
        r#"syntax = "proto3"; message A { string s = 1; } message B { int64 m = 1; }"#,
    );
    register(&weir, "json", "JSON", r#"{"type":"object"}"#);
    create(&weir, "t", &["kv.value=schema"]);
    let records =
        "a=\0\0\0\0\x01\x02\x08paid\0\0\0\0\0\0\0@\nb=\0\0\0\0\x02\x02\x02\x08\x07\nc=\0\0\0\0\x03{ \"n\": 1.50 }\n";
    weir.ok(&["produce", "t", "-K", "="], records);
    let later = avro.replace("}]}", r#"},{"name":"plan","type":"string","default":"free"}]}"#);
    register(&weir, "t-value", "AVRO", &later);
    assert_contains(&rows(&weir, "t")[0], r#""plan":"free""#);
    let snapshots = tempfile::tempdir().unwrap();
    let snapshots = snapshots.path().to_str().unwrap();
    weir.ok(&["kv", "snapshot", "t", snapshots], "");
    assert_contains(
        &refusal(&weir, &["kv", "restore", snapshots, "restored"]),
        "under subject restored-value",
    );
    assert_contains(
        &import(&weir, &["csv", "-"], rows(&weir, "t").concat(), 1),
        "under subject csv-value",
    );
    for kind in KINDS {
        register(&weir, &format!("{kind}-value"), "AVRO", &later);
    }
    let folder = assert_copies_equal(&weir, "%k %s");
    assert_contains(&weir.ok(&["kv", "get", "csv", "a"], ""), r#""plan":"free""#);
    let file = place(&folder, "jsonl");

    create(&weir, "plain", &[]);
    assert_contains(&import(&weir, &["plain", &file], "", 1), "--config kv.value=json");
    import(&weir, &["plain", &file, "-c", "kv.value=json"], "", 0);
    assert_eq!(
        weir.ok(&["kv", "get", "plain", "c"], "").replace(' ', ""),
        "{\"n\":1.50}\n"
    );

    let edited = rows(&weir, "t")[2].replace("1.50", "2");
    assert_contains(&import(&weir, &["edited", "-"], edited, 1), "row \"c\": it was edited");
    let other = Weir::start();
    register(&other, "x", "JSON", r#"{"type":"object"}"#);
    assert_contains(&import(&other, &["t", &file], "", 1), "subject t-value has no schema");
}

#[test]
fn an_undecodable_row_fails_the_export() {
    let (weir, folder) = (Weir::start(), tempfile::tempdir().unwrap());
    register(&weir, "t-value", "JSON", r#"{"type":"object"}"#);
    weir.ok(&["topic", "create", "t", "-p", "1", "-c", "cleanup.policy=compact"], "");
    weir.ok(&["produce", "t", "-K", "="], "a=\0\0\0\0\x01{}\nb=\0\0\0\0\x07{}\n");
    let lake = place(&folder, "lake");
    assert_contains(
        &refusal(&weir, &["iceberg", "append", "t", &lake]),
        "cannot decode offset 1 of t-0",
    );
    weir.ok(
        &[
            "config",
            "set",
            "kv.enable=true",
            "kv.value=schema",
            "kv.invalid=skip",
            "--topic",
            "t",
            "--yes",
        ],
        "",
    );
    for kind in KINDS {
        assert_contains(
            &refusal(&weir, &["kv", "export", "t", &place(&folder, kind)]),
            "cannot decode row \"b\"",
        );
    }
    let said = weir.cli(&["kv", "export", "t", "-", "--allow-skipped"]);
    assert_eq!((said.code, said.out.lines().count()), (Some(0), 1));
    assert_contains(&said.err, "skipped row \"b\": its schema 7 is not registered");
}

#[test]
fn headers_and_binary_keys_are_copied() {
    let weir = Weir::start();
    create(&weir, "t", &["kv.key=integer"]);
    let headers = ["-H", "trace=1", "-H", "trace", "-H", "expires=0", "-H", "commit=abc"];
    weir.ok(
        &[&["produce", "t", "-K", "="][..], &headers].concat(),
        "\0\0\0\x07={\"n\":1}\n",
    );
    weir.ok(
        &["produce", "t", "-K", "=", "-H", "expires=4102444800000"],
        "\0\0\0\x08={\"n\":2}\n",
    );
    assert_copies_equal(&weir, "%k %s %h");
}

#[test]
fn a_table_ttl_does_not_restart() {
    let weir = Weir::start();
    create(&weir, "t", &["kv.ttl.ms=10800000"]);
    let now_ms = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as i64;
    let row = |key: &str, age_ms: i64| json!({"_key": key, "_kafka_record": {"timestamp": now_ms - age_ms, "ttl": 3_600_000}});
    let (new, old) = (row("new", 600_000), row("old", 7_200_000));
    assert_contains(&import(&weir, &["t", "-"], format!("{new}{old}"), 0), "imported 2 rows");
    let folder = assert_copies_equal(&weir, "%k %s %T %h");
    for kind in KINDS {
        assert_eq!(
            weir.ok(&["config", "get", "kv.ttl.ms", "--topic", kind], "").trim(),
            "10800000"
        );
    }

    let snapshots = place(&folder, "snapshots");
    weir.ok(&["kv", "snapshot", "t", &snapshots], "");
    create(&weir, "restored", &["kv.ttl.ms=3600000"]);
    weir.ok(&["kv", "restore", &snapshots, "restored", "--snapshot-only"], "");
    weir.ok(&["config", "set", "kv.ttl.ms=3600000", "--topic", "t", "--yes"], "");
    for table in ["t", "restored"] {
        let rows: Vec<Value> = rows(&weir, table).iter().map(|row| row.parse().unwrap()).collect();
        assert_eq!(rows, std::slice::from_ref(&new));
    }
}

#[test]
fn a_second_database_export_keeps_nothing_that_was_deleted() {
    let (weir, folder) = (Weir::start(), tempfile::tempdir().unwrap());
    let database = place(&folder, "db");
    let export = |flags: &[&'static str]| [&["kv", "export", "t", database.as_str()], flags].concat();
    let stored = |table: &str| {
        import(&weir, &[table, &database, "--table", "t"], "", 0);
        rows(&weir, table)
    };
    import(
        &weir,
        &["t", "-"],
        r#"{"_key":"a","n":1,"phone":"5"}{"_key":"b","n":2}"#,
        0,
    );
    weir.ok(&export(&[]), "");
    weir.ok(&["kv", "put", "t", "a", r#"{"n":3}"#], "");
    assert_contains(&refusal(&weir, &export(&[])), "column \"phone\" has values");
    weir.ok(&["kv", "del", "t", "b"], "");
    for flags in [&[][..], &["--follow"]] {
        assert_contains(&refusal(&weir, &export(flags)), "1 of its 2 rows are not in Weir");
    }
    assert_eq!(stored("unchanged")[0], r#"{"_key":"a","n":1,"phone":"5"}"#);
    weir.ok(&export(&["--merge"]), "");
    assert_eq!(
        stored("merged"),
        [r#"{"_key":"a","n":3,"phone":"5"}"#, r#"{"_key":"b","n":2}"#]
    );
    weir.ok(&export(&["--replace"]), "");
    weir.ok(&["produce", "t", "-K", "=", "-H", "trace=1"], "c={}\n");
    weir.ok(&export(&[]), "");
    assert_eq!(stored("replaced"), rows(&weir, "t"));
}

#[test]
fn iceberg_gives_old_records_the_defaults_of_later_fields() {
    let (weir, folder) = (Weir::start(), tempfile::tempdir().unwrap());
    let avro = r#"{"type":"record","name":"R","fields":[{"name":"n","type":"int"}]}"#;
    register(&weir, "t-value", "AVRO", avro);
    weir.ok(&["topic", "create", "t", "-p", "1"], "");
    weir.ok(&["produce", "t"], "\0\0\0\0\x01\x02\n");
    let later = avro.replace("}]}", r#"},{"name":"plan","type":"string","default":"free"}]}"#);
    register(&weir, "t-value", "AVRO", &later);
    assert_contains(
        &weir.cli(&["iceberg", "append", "t", &place(&folder, "lake")]).err,
        "plan string",
    );
}

#[test]
fn iceberg_does_not_split_a_field() {
    let (weir, folder) = (Weir::start(), tempfile::tempdir().unwrap());
    let (lake, other) = (place(&folder, "lake"), place(&folder, "other"));
    weir.ok(&["topic", "create", "t", "-p", "1"], "");
    weir.ok(&["produce", "t"], "{\"price\":8}\n");
    weir.ok(&["iceberg", "append", "t", &lake], "");
    weir.ok(&["produce", "t"], "{\"price\":12.5}\n");
    assert_contains(
        &refusal(&weir, &["iceberg", "append", "t", &lake]),
        "--column price=double",
    );
    weir.ok(
        &[
            "iceberg",
            "append",
            "t",
            &other,
            "--column",
            "price=double",
            "--commit-bytes=1",
        ],
        "",
    );
    assert_contains(
        &weir.cli(&["iceberg", "append", "t", &lake, "--accept-misfits"]).err,
        "price_double",
    );
}
