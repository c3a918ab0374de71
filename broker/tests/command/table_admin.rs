//! `weir kv create`, `list`, `drop-index` and `skipped`, and `weir produce --key-field`.

use serde_json::{Value, json};

use crate::harness::{Weir, captured};
use crate::tables::start;

fn words(command: &str) -> Vec<&str> {
    command.split(' ').collect()
}

#[track_caller]
fn ok(weir: &Weir, command: &str, input: &str) -> String {
    weir.ok(&words(command), input)
}

/// Checks a command's exit status and a phrase in its standard error.
#[track_caller]
fn check(weir: &Weir, command: &str, input: &str, code: i32, phrase: &str) {
    let said = captured(weir.run(&words(command), input.as_bytes()));
    assert_eq!(said.code, Some(code), "{command}: {}", said.err);
    assert!(said.err.contains(phrase), "{command}: {}", said.err);
}

/// Returns a topic's config overrides.
fn settings(weir: &Weir, topic: &str) -> Value {
    weir.json(&["topic", "describe", topic])[0]["configs"].take()
}

#[test]
fn a_table_is_created_with_its_settings() {
    let weir = start(&[]);
    ok(&weir, "kv put written k {}", "");
    ok(&weir, "kv create plain", "");
    assert_eq!(settings(&weir, "plain"), settings(&weir, "written"));

    let create = "kv create t -p 3 --key-type string/int --value-format json --index city+age --index email:unique --ttl 30m \
                  -c segment.bytes=2000000 -c compression.type=lz4";
    assert!(ok(&weir, &format!("{create} --dry-run"), "").contains("would be created"));
    let created = weir.json(&words(create))[0].take();
    assert_eq!(
        (&created["partitions"], &created["outcome"]),
        (&json!(3), &json!("created"))
    );
    let expected = json!({
        "cleanup.policy": "compact", "compression.type": "lz4", "segment.bytes": "2000000", "kv.enable": "true",
        "kv.key": "string/int", "kv.value": "json", "kv.indexes": "city+age email:unique", "kv.ttl.ms": "1800000",
    });
    assert_eq!(settings(&weir, "t"), expected);
    check(&weir, "kv create t", "", 1, "already exists");
    assert_eq!(weir.json(&words("kv create t --if-not-exists"))[0]["outcome"], "exists");
    assert_eq!(settings(&weir, "t"), expected);

    ok(&weir, "topic create events", "");
    assert_eq!(settings(&weir, "events"), json!({}));
    check(&weir, "kv create events --if-not-exists", "", 1, "is not a table");
    for (options, code, phrase) in [
        ("--key-type number", 2, "kv.key must be"),
        ("--ttl 1h -c kv.ttl.ms=5", 2, "--ttl sets kv.ttl.ms"),
        ("-c kv.enable=false", 2, "omit --config kv.enable"),
        ("--ttl 0", 1, "would delete every row"),
        ("--value-format bytes --index a", 1, "no fields to index"),
    ] {
        check(&weir, &format!("kv create bad {options}"), "", code, phrase);
    }
    ok(
        &weir,
        "topic create bad -c cleanup.policy=compact -c kv.enable=true",
        "",
    );
    assert_eq!(settings(&weir, "bad")["compression.type"], "uncompressed");
}

#[test]
fn a_table_that_cannot_be_loaded_does_not_hide_the_others() {
    let weir = start(&["--set", "weir.tables.memory.bytes=100000"]);
    check(&weir, "kv list", "", 0, "no tables");
    ok(&weir, "topic create events", "");
    ok(
        &weir,
        "kv create users -p 2 --key-type int --index city -c kv.invalid=skip",
        "",
    );
    ok(&weir, "produce users -K :", "1:{}\n2:{}\n3:text\n");
    let users = json!({
        "name": "users", "partitions": 2, "key_type": "int", "value_format": "json", "indexes": ["city"], "rows": 2, "invalid": 1,
        "error": null,
    });
    assert_eq!(weir.json(&["kv", "list"]), json!([users]));
    assert_eq!(
        ok(&weir, "kv list", ""),
        "TABLE  PARTITIONS  KEY  VALUE  ROWS  SKIPPED  INDEXES\nusers           2  int  json      2        1  city\n"
    );

    ok(
        &weir,
        "topic create huge -c cleanup.policy=compact -c kv.value=bytes",
        "",
    );
    let rows: String = (0..20_000).map(|number| format!("row{number}:x\n")).collect();
    ok(&weir, "produce huge -K :", &rows);
    ok(&weir, "config set kv.enable=true --topic huge --yes", "");
    let listed = weir.cli(&words("kv list --output json"));
    assert_eq!(listed.code, Some(1), "{}", listed.err);
    assert!(listed.err.contains("cannot count the rows of huge"), "{}", listed.err);
    let tables: Value = serde_json::from_str(&listed.out).unwrap();
    assert_eq!(
        (&tables[0]["value_format"], &tables[0]["rows"]),
        (&json!("bytes"), &Value::Null)
    );
    assert!(
        tables[0]["error"]
            .as_str()
            .unwrap()
            .contains("weir.tables.memory.bytes")
    );
    assert_eq!(tables[1], users);
    assert_eq!(weir.json(&words("kv list use")), json!([users]));
    assert_eq!(weir.json(&words("kv list --no-count"))[1]["rows"], Value::Null);
}

#[test]
fn every_kind_of_index_can_be_dropped() {
    let weir = Weir::start();
    ok(
        &weir,
        "kv create t --index city+age --index email:unique --index body:text",
        "",
    );
    ok(&weir, r#"kv put t a {"email":"x"}"#, "");
    check(&weir, r#"kv put t b {"email":"x"}"#, "", 1, "email");
    let missing = "table t has no index email\n  indexes of t: city+age email:unique body:text\n";
    check(&weir, "kv drop-index t email", "", 1, missing);
    check(&weir, "kv drop-index t email:unique", "", 0, "t: city+age body:text\n");
    ok(&weir, r#"kv put t b {"email":"x"}"#, "");
    check(&weir, "kv drop-index t body:text", "", 0, "t: city+age\n");
    check(&weir, "kv drop-index t city+age", "", 0, "t: none\n");
    let stats = weir.json(&words("kv stats t"));
    assert_eq!((&stats["indexes"], &stats["rows"]), (&json!([]), &json!(2)));
    check(&weir, "kv drop-index nobody a", "", 1, "does not exist");
}

#[test]
fn skipped_records_are_listed_with_their_causes() {
    let weir = start(&[]);
    ok(&weir, "kv put valid k {}", "");
    check(&weir, "kv skipped valid", "", 0, "valid has no skipped records");
    ok(&weir, "topic create t -c kv.key=int -c kv.invalid=skip", "");
    // Key 2 is corrected, 3 is deleted, 4 loses its row, and 5 is invalid twice.
    let records = "1:{}\n2:bad\n3:bad\n4:{}\n5:bad\nx:{}\n2:{}\n3:\n4:{\"a\":}\n5:[1]\n:keyless\n";
    ok(&weir, "produce t -K : -Z -z lz4", records);
    ok(
        &weir,
        "config set cleanup.policy=compact kv.enable=true --topic t --yes",
        "",
    );
    let record = |offset: i64, key: Option<&str>, reason: &str, cause: &str| json!({"partition": 0, "offset": offset, "key": key, "reason": reason, "cause": cause});
    let (not_int, not_object) = (
        "key 'x' does not match kv.key=int: expected an integer such as 42",
        "the value is not a JSON object",
    );
    let syntax = format!("{not_object}: expected value at line 1 column 6");
    let expected = [
        record(5, Some("x"), "invalid_key", not_int),
        record(8, Some("4"), "invalid_value", &syntax),
        record(9, Some("5"), "invalid_value", not_object),
        record(10, None, "missing_key", "the record has no key"),
    ];
    let (all, first) = (
        weir.json(&words("kv skipped t")),
        weir.json(&words("kv skipped t -n 1")),
    );
    assert_eq!(
        (&all["records"], &first["records"]),
        (&json!(expected), &json!([expected[0]]))
    );
    assert_eq!(first["skipped"], json!({"invalid_key": 1, "invalid_value": 2}));
    assert_eq!(first["skipped"], weir.json(&words("kv stats t"))["skipped"]);
    assert_eq!(first["without_key"], 1);
    check(&weir, "kv skipped t -n 1", "", 0, "listed 1 of 4 records");
    let text = ok(&weir, "kv skipped t", "");
    assert!(text.contains("invalid_value: 2 keys\n  fix the producer"), "{text}");
    assert!(ok(&weir, "kv stats t", "").contains("`weir kv skipped t`"));
    check(&weir, "kv export t -", "", 0, "`weir kv skipped t`");

    ok(&weir, "topic create old -p 6 -c cleanup.policy=compact", "");
    check(&weir, "kv skipped old", "", 1, "is not a table");
    // murmur2 puts "abc" in partition 3.
    for partition in [5, 3, 0] {
        ok(&weir, &format!("produce old -K : -p {partition}"), "abc:{}\n");
    }
    let enable = "config set kv.enable=true kv.value=schema --topic old --yes";
    check(&weir, enable, "", 0, "`weir kv skipped old`");
    let old = weir.json(&words("kv skipped old"));
    assert_eq!(old["skipped"], json!({"wrong_partition": 2, "invalid_value": 1}));
    assert_eq!(old["skipped"], weir.json(&words("kv stats old"))["skipped"]);
    assert!(weir.cli(&["cluster", "health"]).out.contains("`weir kv skipped old`"));
    let causes = [
        (0, "belongs in partition 3 under kv.partitioner=murmur2"),
        (3, "a schema id"),
        (5, "belongs in partition 3"),
    ];
    for (index, (partition, cause)) in causes.into_iter().enumerate() {
        let record = &old["records"][index];
        assert_eq!(record["partition"], partition);
        assert!(record["cause"].as_str().unwrap().contains(cause), "{record}");
    }
    assert!(
        old["fixes"]["wrong_partition"]
            .as_str()
            .unwrap()
            .contains("murmur2_random")
    );
}

#[test]
fn keys_are_taken_from_json_fields() {
    let weir = Weir::start();
    ok(&weir, "topic create events", "");
    let lines = "{\"user\":{\"id\":\"a\\u00e9/b\"}}\n\n{\"user\":{\"id\":123456789012345678901234567890}}\n";
    ok(&weir, "produce events --key-field user.id", lines);
    let copied = r#"{"key":"old","value":"{\"id\":7}"}"#;
    ok(&weir, "produce events --input json --key-field id", copied);
    assert_eq!(
        ok(&weir, "consume events -e -f %k,", ""),
        "aé/b,123456789012345678901234567890,7,"
    );

    ok(
        &weir,
        "kv create longs -p 3 --key-type long -c kv.partitioner=crc32",
        "",
    );
    ok(&weir, "produce longs --key-field id", "{\"id\":-7}\n{\"id\":\"42\"}\n");
    assert_eq!(ok(&weir, "kv scan longs", ""), "-7\t{\"id\":-7}\n42\t{\"id\":\"42\"}\n");
    ok(&weir, "kv create lines --key-type string/int", "");
    let line = "{\"order\":\"a/b\",\"n\":1}\n";
    ok(&weir, "produce lines --key-field order --key-field n", line);
    assert_eq!(ok(&weir, "kv get lines a%2Fb/1", ""), line);

    for (line, problem) in [
        (r#"{"Id":1}"#, "the value has no field id; did you mean Id?"),
        (r#"{"id":null}"#, "field id is null"),
        (r#"{"id":""}"#, "field id is an empty string"),
        (r#"{"id":[1]}"#, "field id is a list"),
        (r#"{"id":1.5}"#, "key '1.5' does not match kv.key=long"),
        (r#"{"id":1"#, "the value is not a JSON object: EOF"),
    ] {
        let input = format!("{{\"id\":1}}\n\n{line}\n{{\"id\":2}}\n");
        let message = format!("line 3 of standard input has no usable --key-field: {problem}");
        check(&weir, "produce longs --key-field id", &input, 1, &message);
    }
    // Lines before the error were written, and none after it.
    assert_eq!(weir.json(&words("kv stats longs"))["rows"], 3);
    let tombstone = r#"{"key":"1"}"#;
    check(
        &weir,
        "produce longs --input json --key-field id",
        tombstone,
        1,
        "the value is null",
    );
    check(&weir, "produce longs --key-field id -K :", "", 2, "cannot be used with");
    check(
        &weir,
        "produce longs --key-field id --input csv",
        "",
        2,
        "omit --key-field",
    );
}
