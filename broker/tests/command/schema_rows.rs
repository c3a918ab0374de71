//! Tables with `kv.value=schema`: rows are read as consumers see them, and updates keep the other fields' bytes.

use std::io::Write;
use std::net::TcpStream;

use serde_json::{Value, json};

use crate::harness::Weir;
use crate::tables::http;

fn registry(weir: &Weir, request: &str, body: &str) -> String {
    let (mut stream, length) = (TcpStream::connect(&weir.admin).unwrap(), body.len());
    write!(stream, "{request} HTTP/1.0\r\nContent-Length: {length}\r\n\r\n{body}").unwrap();
    std::io::read_to_string(stream).unwrap()
}

fn register(weir: &Weir, format: &str, schema: &str) {
    let body = json!({"schemaType": format, "schema": schema}).to_string();
    let response = registry(weir, "POST /subjects/t-value/versions", &body);
    assert!(response.contains("\"id\":"), "{response}");
}

fn register_avro(weir: &Weir, fields: &[&Value]) {
    register(
        weir,
        "AVRO",
        &json!({"type": "record", "name": "R", "fields": fields}).to_string(),
    );
}

/// Starts a broker with the table `t`.
fn start(indexes: &str) -> Weir {
    let weir = Weir::start();
    let line = format!(
        "topic create t --partitions=1 --config=cleanup.policy=compact --config=kv.enable=true --config=kv.value=schema \
         --config=kv.indexes={indexes}"
    );
    weir.ok(&Vec::from_iter(line.split(' ')), "");
    weir
}

/// Writes a payload of the first schema.
fn produce(weir: &Weir, key: &str, payload: &[u8]) {
    let line = [key.as_bytes(), b":\0\0\0\0\x01", payload, b"\n"].concat();
    assert!(weir.run(&["produce", "t", "-K", ":"], &line).status.success());
}

fn assert_last_payload(weir: &Weir, payload: &[u8]) {
    let consumed = weir.run(&["consume", "t", "-e"], b"").stdout;
    let last = [&b"\0\0\0\0\x01"[..], payload, b"\n"].concat();
    assert!(consumed.ends_with(&last), "{}", consumed.escape_ascii());
}

fn write(weir: &Weir, request: &str, body: &str) {
    let response = http(weir, request, &[], body);
    assert!(response.status < 300, "{request}: {}", response.body);
}

fn keys(weir: &Weir, condition: &str) -> Vec<String> {
    let found = weir.ok(&["kv", "scan", "t", "--where", condition], "");
    let mut keys = Vec::from_iter(found.lines().map(|line| line.split('\t').next().unwrap().to_owned()));
    keys.sort();
    keys
}

#[test]
fn added_field_has_its_default_in_reads_queries_and_indexes() {
    let weir = start("tier");
    let until = json!({"name": "until", "type": {"type": "long", "logicalType": "timestamp-millis"}});
    let tier = |default: &str| json!({"name": "tier", "type": "string", "default": default});
    register_avro(&weir, &[&until]);
    write(&weir, "PUT /kv/t/old", r#"{"until":253402300799999}"#);
    assert!(keys(&weir, "tier = 'free'").is_empty());

    register_avro(&weir, &[&until, &tier("free")]);
    let row = json!({"until": "9999-12-31T23:59:59.999Z", "tier": "free"});
    assert_eq!(http(&weir, "GET /kv/t/old", &[], "").json(), row);
    write(&weir, "PUT /kv/t/new", r#"{"until":9223372036854775807}"#);
    assert_eq!(keys(&weir, "tier = 'free'"), ["new", "old"]);
    assert_eq!(keys(&weir, "until > '2030-01-01'"), ["new", "old"]);

    register_avro(&weir, &[&until, &tier("basic")]);
    assert_eq!(keys(&weir, "tier = 'basic'"), ["old"]);
    registry(&weir, "DELETE /subjects/t-value/versions/3", "");
    assert_eq!(keys(&weir, "tier = 'free'"), ["new", "old"]);
    let delete = |more: &str| {
        registry(
            &weir,
            &format!("DELETE /subjects/t-value/versions/3?permanent=true{more}"),
            "",
        )
    };
    assert!(delete("").contains("would become unreadable"));
    assert!(delete("&force=true").contains(" 200 "));
}

#[test]
fn watch_fails_at_an_undecodable_value_until_it_is_skipped_or_overwritten() {
    let weir = start("n");
    weir.ok(&["config", "set", "kv.invalid=skip", "--topic", "t"], "");
    register_avro(&weir, &[&json!({"name": "n", "type": "int"})]);
    produce(&weir, "a", b"\x02");
    produce(&weir, "b", b"\x80");
    produce(&weir, "c", b"\x06");
    let watch = |more: &[&str]| weir.cli(&[&["kv", "watch", "t", "--current"][..], more].concat());
    let kinds = |out: &str| Vec::from_iter(out.lines().map(|line| line.split('\t').next().unwrap().to_owned()));

    let failed = watch(&["-n", "3"]);
    assert_eq!(kinds(&failed.out), ["put"]);
    assert!(
        failed.code == Some(1) && failed.err.contains("row 'b': revision 0:1: "),
        "{}",
        failed.err
    );
    assert_eq!(
        kinds(&watch(&["-n", "3", "--skip-invalid"]).out),
        ["put", "delete", "put"]
    );

    produce(&weir, "b", b"\x04");
    assert_eq!(kinds(&watch(&["-n", "3"]).out), ["put"; 3]);
}

#[test]
fn every_update_keeps_the_branch_of_a_union() {
    let weir = start("n");
    let fields = [
        json!({"name": "n", "type": "int"}),
        json!({"name": "status", "type": ["bytes", "string"]}),
    ];
    register_avro(&weir, &fields.each_ref());
    produce(&weir, "a", b"\x02\x02\x08paid");
    for (n, request, body) in [
        (2, "PATCH /kv/t/a", r#"{"n":2}"#),
        (3, "PUT /kv/t/a", r#"{"n":3,"status":"paid"}"#),
        (4, "POST /kv", r#"{"writes":[{"topic":"t","key":"a","merge":{"n":4}}]}"#),
        (
            6,
            "POST /kv/t",
            r#"{"writes":[{"key":"a","put":{"n":6,"status":"paid"}}]}"#,
        ),
    ] {
        write(&weir, request, body);
        assert_last_payload(&weir, &[&[2 * n][..], b"\x02\x08paid"].concat());
    }
    let new = http(&weir, "PUT /kv/t/b", &[], r#"{"n":1,"status":"paid"}"#);
    assert!(new.status == 400 && new.body.contains("matches both"), "{}", new.body);
}

#[test]
fn protobuf_row_keeps_its_type_and_unknown_fields() {
    let weir = start("n");
    let schema = r#"syntax = "proto3"; message Order { int32 n = 1; Line line = 2; } message Line { int32 n = 1; }"#;
    register(&weir, "PROTOBUF", schema);
    produce(&weir, "a", b"\x02\x02\x08\x01\x78\x09");
    let row = http(&weir, "GET /kv/t/a", &[], "").body;
    write(&weir, "PUT /kv/t/a", &row);
    assert_last_payload(&weir, b"\x02\x02\x08\x01\x78\x09");
    write(&weir, "PUT /kv/t/b", &row);
    assert_last_payload(&weir, b"\x02\x02\x08\x01");
    write(
        &weir,
        "POST /kv",
        r#"{"writes":[{"topic":"t","key":"a","merge":{"n":2}}]}"#,
    );
    assert_last_payload(&weir, b"\x02\x02\x08\x02\x78\x09");
}
