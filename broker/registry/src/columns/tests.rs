use schemas::registry::{SchemaCache, State};
use serde_json::{Value, json};
use weir_view::debezium::Event;
use weir_view::{Definition, Envelope, Format, Sample, SourceRecord};

use super::*;

/// A registry in which these schemas are the versions of `t-value`, with ids from 1.
fn registry(format: &str, schemas: &[&str]) -> State {
    let mut state = State::default();
    for (schema, id) in schemas.iter().zip(1..) {
        let key = json!({"keytype": "SCHEMA", "subject": "t-value", "version": id, "magic": 1});
        let value = json!({"id": id, "schemaType": format, "schema": schema});
        state.apply(key.to_string().as_bytes(), Some(value.to_string().as_bytes()));
    }
    state
}

fn columns(state: &State) -> Columns {
    let cache = SchemaCache::default();
    registered_columns(Values::briefly(state, &cache).connect_schemas("t-value")).unwrap_or_default()
}

/// Encodes a row, checks that the topic's columns describe it, and returns it as a view stores it.
fn view_row(state: &State, row: &Value) -> String {
    let cache = SchemaCache::default();
    let values = || Values::new(state, &cache, 0);
    let value = values().value_of("t-value", row.to_string().as_bytes(), None).unwrap();
    for decoded in [values().row_of(&value), values().json_of(&value)] {
        columns(state).check_row(decoded.unwrap().as_bytes()).unwrap();
    }
    unwrapped(state, &value)
}

fn unwrapped(state: &State, value: &[u8]) -> String {
    let envelope = Values::new(state, &SchemaCache::default(), 0).envelope_of(value);
    match Envelope::Connect.value(envelope.unwrap().as_bytes()) {
        Ok(Event::Row { json, .. }) => String::from_utf8(json).unwrap(),
        other => panic!("{other:?}"),
    }
}

fn record(fields: &[(&str, Value)]) -> String {
    let fields = Value::from_iter(fields.iter().map(|(name, ty)| json!({"name": name, "type": ty})));
    json!({"type": "record", "name": "R", "fields": fields}).to_string()
}

#[test]
fn avro_logical_types_become_columns() {
    let logical = |ty, name| json!({"type": ty, "logicalType": name});
    let schema = record(&[
        ("n", json!(["null", {"type": "int", "connect.type": "int16"}])),
        (
            "price",
            json!({"type": "bytes", "logicalType": "decimal", "precision": 8, "scale": 2}),
        ),
        ("days", json!({"type": "array", "items": logical("int", "date")})),
        ("at", logical("long", "timestamp-millis")),
        ("seen", logical("long", "local-timestamp-micros")),
        ("opens", logical("int", "time-millis")),
        ("odd", logical("string", "time-millis")),
        ("mixed", json!(["int", "string"])),
        ("next", json!(["null", "R"])),
    ]);
    let state = registry("AVRO", &[&schema]);
    assert_eq!(
        columns(&state).to_string(),
        "n smallint, price numeric(8,2), days date[], at timestamptz, seen timestamp(6), opens time(3), odd text, next jsonb"
    );
    let row = json!({"n": 1, "price": 7.5, "days": ["2026-05-01"], "at": "2026-05-01T09:30:00Z", "seen": 1, "opens": 1,
        "odd": "x", "mixed": 1, "next": null});
    let expected = [
        r#"{"n":1,"price":7.50,"days":["2026-05-01"],"at":"2026-05-01T09:30:00.000Z","#,
        r#""seen":"1970-01-01T00:00:00.000001","opens":"00:00:00.001","odd":"x","mixed":1,"next":null}"#,
    ];
    assert_eq!(view_row(&state, &row), expected.concat());
}

#[test]
fn views_decode_decimals_beyond_128_bits() {
    let wide = json!({"type": "bytes", "logicalType": "decimal", "precision": 60, "scale": 9});
    let value = [&[0, 0, 0, 0, 1, 34, 1][..], &[0; 16]].concat();
    assert_eq!(
        unwrapped(&registry("AVRO", &[&record(&[("n", wide)])]), &value),
        r#"{"n":340282366920938463463374607431.768211456}"#
    );
}

#[test]
fn versions_are_merged_unless_the_unit_of_a_time_changes() {
    let time = |name| json!({"type": "long", "connect.name": format!("io.debezium.time.{name}")});
    let old = record(&[
        ("n", json!("int")),
        ("at", time("Timestamp")),
        ("gone", json!("boolean")),
    ]);
    let new = record(&[
        ("n", json!("long")),
        ("at", time("MicroTimestamp")),
        ("added", json!("bytes")),
    ]);
    let merged = columns(&registry("AVRO", &[&old, "not a schema", &new]));
    assert_eq!(merged.to_string(), "n bigint, gone boolean, added bytea");
    assert!(columns(&registry("AVRO", &[r#""string""#])).is_empty());
}

#[test]
fn protobuf_fields_become_columns() {
    let schema = r#"syntax = "proto3";
        import "confluent/type/decimal.proto"; import "google/protobuf/timestamp.proto"; import "google/protobuf/wrappers.proto";
        message Order { uint64 id = 1; confluent.type.Decimal total = 2; google.protobuf.Timestamp at = 3;
            google.protobuf.Int32Value n = 4; repeated string tags = 5; map<string, Line> lines = 6; }
        message Line { confluent.type.Decimal price = 1; }"#;
    let state = registry("PROTOBUF", &[schema]);
    assert_eq!(
        columns(&state).to_string(),
        "id numeric(20,0), total jsonb, at timestamptz, n integer, tags text[], lines jsonb"
    );
    let row = json!({"id": u64::MAX, "total": {"value": "Au4=", "scale": 2}, "at": "2026-05-01T09:30:00.123456789Z", "n": 3,
        "lines": {"a": {"price": {}}}});
    assert_eq!(
        view_row(&state, &row),
        r#"{"id":18446744073709551615,"total":7.50,"at":"2026-05-01T09:30:00.123456789Z","n":3,"tags":[],"lines":{"a":{"price":0}}}"#
    );
    assert_eq!(
        unwrapped(&state, &[0, 0, 0, 0, 1, 2, 2, 10, 3, 10, 1, 5]),
        r#"{"price":5}"#
    );
    let ambiguous = r#"syntax = "proto3"; message A { int32 n = 1; } message B { string n = 1; }"#;
    assert!(columns(&registry("PROTOBUF", &[ambiguous])).is_empty());
}

#[test]
fn json_schema_properties_become_columns() {
    let schema = json!({"type": "object", "definitions": {"time": {"type": "string", "format": "date-time"}}, "properties": {
        "at": {"$ref": "#/definitions/time"},
        "born": {"oneOf": [{"type": "null"}, {"type": "integer", "title": "org.apache.kafka.connect.data.Date"}]},
        "mixed": {"type": ["string", "number"]},
        "n": {"type": ["integer", "null"]},
        "parent": {"$ref": "#"},
    }});
    let state = registry("JSON", &[&schema.to_string()]);
    assert_eq!(
        columns(&state).to_string(),
        "at timestamptz, born date, n bigint, parent jsonb"
    );
    assert_eq!(view_row(&state, &json!({"born": 1})), r#"{"born":"1970-01-02"}"#);
}

/// Debezium 3.8.0 wrote these for an insert, a delete and a TRUNCATE in PostgreSQL 15, with the connectors of
/// `compat-tests/views/typed.py`. A line has a schema with its id, or a connector's key and value in hex.
#[test]
fn recorded_avro_events_become_typed_rows() {
    let lines = |kind: &'static str| {
        let all = include_str!("recorded.tsv").lines();
        all.filter_map(move |line| line.strip_prefix(kind)?.trim_start().split_once('\t'))
    };
    let state = registry("AVRO", &Vec::from_iter(lines("schema").map(|(_, schema)| schema)));
    let cache = SchemaCache::default();
    let decode = |value: &[u8]| Ok(Values::new(&state, &cache, 0).envelope_of(value).unwrap().into());
    let unhex = |hex: &str| -> Option<Vec<u8>> {
        (0..hex.len())
            .step_by(2)
            .map(|at| u8::from_str_radix(hex.get(at..at + 2)?, 16).ok())
            .collect()
    };
    let row = concat!(
        r#"{"id":7,"wide":-123456789012345678901234567890.50000000000000000000,"free":0.001,"n":1,"code":"a","d":"2026-05-01","#,
        r#""t":"09:30:00.250000","ts":"2026-05-01T09:30:00.123456","ts0":"2026-05-01T09:30:00.000","#,
        r#""tz":"2026-05-01T07:30:00.000000Z","i":"P0Y1M-3DT0H0M-1.25S","j":{"a": 1.10},"ns":[1.50,null]"#
    );
    let columns = "id bigint, wide numeric(50,20), free numeric, n smallint, code varchar(5), d date, t time, ts timestamp, \
                   ts0 timestamp(0), tz timestamptz, i interval, j jsonb, ns numeric(6,2)[], ";
    for (connector, envelope) in [("avro", Envelope::Debezium), ("flat", Envelope::Connect)] {
        let bytes = Vec::from_iter(lines(connector).map(|(key, value)| (unhex(key), unhex(value))));
        let definition = Definition {
            version: 2,
            format: Format::Schema,
            unwrap: Some(envelope),
            is_upsert: true,
            ..Definition::new("t", "")
        };
        let preview = |indexes: &[usize]| {
            let records = indexes.iter().map(|it| &bytes[*it]).map(|(key, value)| SourceRecord {
                offset: 0,
                timestamp: 0,
                key: key.as_deref(),
                value: value.as_deref(),
            });
            let sample = Sample {
                records: records.collect(),
                decode: &decode,
            };
            assert_eq!(sample.envelope(Format::Schema), Some(envelope));
            sample.preview(&definition, &model::KeyFormat::default(), 0).unwrap()
        };
        let inserted = preview(&[0]);
        let (actual, seen) = (&inserted.rows[&b"7"[..]], &inserted.seen_columns);
        assert!(actual.starts_with(row.as_bytes()), "{actual:?}");
        assert!(seen.to_string().starts_with(columns) && seen.key == ["id"], "{seen}");
        seen.check_row(actual).unwrap();
        for removal in 1..bytes.len() {
            let removed = preview(&[0, removal]);
            assert_eq!(
                (removed.rows.len(), removed.checkpoint.skipped),
                (0, 0),
                "{connector} {removal}"
            );
        }
    }
}
