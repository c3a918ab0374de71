use proptest::prelude::*;
use serde_json::{Value, json};

use crate::{Format, Schema, Source, ValidationError, WorkBudget};

fn avro(json: Value) -> Schema {
    Schema::parse(Format::Avro, &json.to_string(), &[]).unwrap()
}

fn record(fields: Value) -> Value {
    json!({"type": "record", "name": "R", "fields": fields})
}

fn check(schema: &Schema, payload: &[u8]) -> Result<(), ValidationError> {
    schema.check(payload, &mut WorkBudget::for_bytes(payload.len()))
}

#[test]
fn compatibility_follows_avro_resolution_rules() {
    let of = |kind: &str| json!({"name": "a", "type": kind});
    let symbols = |symbols: Value| json!({"type": "enum", "name": "E", "symbols": symbols});
    let fixed = |name: &str, size: u8| json!({"type": "fixed", "name": name, "size": size});
    let list = |kind: &str| record(json!([of(kind), {"name": "next", "type": ["null", "R"]}]));
    for (reader, writer, why_not) in [
        (json!("long"), json!("int"), ""),
        (json!("double"), json!("float"), ""),
        (json!("string"), json!("bytes"), ""),
        (json!("int"), json!("long"), "TYPE_MISMATCH"),
        (json!(["null", "long"]), json!("int"), ""),
        (json!("int"), json!(["null", "int"]), "TYPE_MISMATCH"),
        (json!(["null", "int"]), json!(["string", "int"]), "MISSING_UNION_BRANCH"),
        (
            json!({"type": "map", "values": "int"}),
            json!({"type": "map", "values": "long"}),
            "TYPE_MISMATCH",
        ),
        (
            json!({"type": "array", "items": "int"}),
            json!({"type": "map", "values": "int"}),
            "TYPE_MISMATCH",
        ),
        (record(json!([])), record(json!([of("int")])), ""),
        (
            record(json!([of("int")])),
            record(json!([])),
            "READER_FIELD_MISSING_DEFAULT_VALUE at /a",
        ),
        (
            record(json!([{"name": "a", "type": "int", "default": 1}])),
            record(json!([])),
            "",
        ),
        (
            record(json!([{"name": "a", "type": "int", "default": null}])),
            record(json!([])),
            "",
        ),
        (
            record(json!([{"name": "b", "type": "int", "aliases": ["a"]}])),
            record(json!([of("int"), {"name": "b", "type": "int"}])),
            "NAME_MISMATCH at /b",
        ),
        (
            json!({"type": "fixed", "name": "x.G", "size": 2, "aliases": ["F"]}),
            fixed("x.F", 2),
            "",
        ),
        (
            json!({"type": "fixed", "name": "x.G", "size": 2, "aliases": ["F"]}),
            fixed("y.F", 2),
            "NAME_MISMATCH",
        ),
        (json!([fixed("F", 3), fixed("x.F", 2)]), fixed("F", 2), ""),
        (
            json!([fixed("F", 3), fixed("x.F", 4)]),
            fixed("F", 2),
            "FIXED_SIZE_MISMATCH",
        ),
        (
            record(json!([{"name": "b", "type": "int", "aliases": ["a"]}])),
            record(json!([of("int")])),
            "",
        ),
        (symbols(json!(["A", "B"])), symbols(json!(["A"])), ""),
        (
            symbols(json!(["A"])),
            symbols(json!(["A", "B"])),
            "MISSING_ENUM_SYMBOLS",
        ),
        (
            json!({"type": "enum", "name": "E", "symbols": ["A"], "default": "A"}),
            symbols(json!(["B"])),
            "",
        ),
        (fixed("x.F", 2), fixed("y.F", 2), ""),
        (fixed("F", 2), fixed("F", 3), "FIXED_SIZE_MISMATCH"),
        (fixed("F", 2), fixed("G", 2), "NAME_MISMATCH"),
        (list("long"), list("int"), ""),
        (list("int"), list("long"), "TYPE_MISMATCH at /a"),
    ] {
        let reasons = avro(reader.clone()).cannot_read(&avro(writer.clone())).join("; ");
        assert!(
            reasons.starts_with(why_not) && reasons.is_empty() == why_not.is_empty(),
            "{reader} {writer}: {reasons}"
        );
    }
}

#[test]
fn rejects_invalid_schemas_with_reason() {
    let twice = json!([{"name": "a", "type": "int"}, {"name": "a", "type": "int"}]);
    for (json, why) in [
        (json!("Other"), "not defined"),
        (json!(["int", {"type": "int"}]), "'int' twice"),
        (json!([["int"]]), "cannot directly contain a union"),
        (record(twice), "'a' twice"),
        (
            record(json!([{"name": "a", "type": record(json!([]))}])),
            "defined twice",
        ),
        (record(json!([{"name": "a-b", "type": "int"}])), "invalid name"),
        (json!({"type": "array"}), "'items' is missing"),
    ] {
        let reported = Schema::parse(Format::Avro, &json.to_string(), &[])
            .unwrap_err()
            .to_string();
        assert!(reported.contains(why), "{json}: {reported}");
    }
}

#[test]
fn equivalent_spellings_produce_same_text() {
    let long = json!({"fields": [{"type": ["null", "x.R"], "name": "a"}, {"name": "b", "type": {"type": "int"}}], "name": "x.R", "type": "record"});
    let text = r#"{"type":"record","name":"R","namespace":"x","fields":[{"name":"a","type":["null","R"]},{"name":"b","type":"int"}]}"#;
    assert_eq!(avro(long).text(), text);
    let outer = Schema::parse(Format::Avro, r#"["x.R"]"#, &[Source { name: "x.R", text }]).unwrap();
    assert_eq!(check(&outer, &[0, 0, 2]), Ok(()));
}

#[test]
fn decodes_values_to_readable_json() {
    let logical = |kind: &str, logical: &str| json!({"type": kind, "logicalType": logical, "precision": 4, "scale": 2});
    for (json, payload, shown) in [
        (json!(["null", "string"]), &[2, 2, b'"'][..], r#""\"""#),
        (
            json!({"type": "map", "values": "boolean"}),
            &[1, 6, 2, b'k', 1, 0],
            r#"{"k":true}"#,
        ),
        (json!({"type": "array", "items": "null"}), &[4, 0], "[null,null]"),
        (logical("int", "date"), &[2], r#""1970-01-02""#),
        (
            logical("long", "timestamp-millis"),
            &[1],
            r#""1969-12-31T23:59:59.999Z""#,
        ),
        (logical("bytes", "decimal"), &[2, 0xfb], "-0.05"),
        (json!("float"), &f32::NAN.to_le_bytes(), r#""NaN""#),
        (json!("bytes"), b"raw", r#""cmF3""#),
    ] {
        assert_eq!(
            avro(json).to_json(payload, &mut WorkBudget::inline(1 << 20)).as_deref(),
            Ok(shown)
        );
    }
}

#[test]
fn malicious_values_hit_work_and_depth_limits() {
    let huge = [0xfe, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x7f];
    assert_eq!(
        check(&avro(json!({"type": "array", "items": "null"})), &huge),
        Err(ValidationError::TooCostly)
    );
    assert!(matches!(
        check(&avro(json!("string")), &huge),
        Err(ValidationError::Wrong { .. })
    ));
    let list = avro(record(json!([{"name": "next", "type": ["null", "R"]}])));
    assert_eq!(check(&list, &[2; 100_000]), Err(ValidationError::TooDeep));
    assert_eq!(
        check(&avro(record(json!([{"name": "again", "type": "R"}]))), &[]),
        Err(ValidationError::TooDeep)
    );
}

proptest! {
    /// Apache's library fully consumes every payload that we accept, and the payload decodes to valid JSON.
    #[test]
    fn apache_avro_reads_every_accepted_payload(payload in prop::collection::vec(0..5u8, 3..8)) {
        let json = record(json!([
            {"name": "a", "type": ["null", "string", {"type": "enum", "name": "E", "symbols": ["A", "B"]}]},
            {"name": "b", "type": {"type": "array", "items": "int"}},
            {"name": "c", "type": "boolean"},
        ]));
        let (ours, theirs) = (avro(json.clone()), apache_avro::Schema::parse(json).unwrap());
        let reader = apache_avro::reader::datum::GenericDatumReader::builder(&theirs).build().unwrap();
        for payload in (0..=payload.len()).map(|len| &payload[..len]).filter(|it| check(&ours, it).is_ok()) {
            let mut rest = payload;
            prop_assert!(reader.read_value(&mut rest).is_ok() && rest.is_empty());
            let shown = ours.to_json(payload, &mut WorkBudget::inline(1 << 20)).unwrap();
            prop_assert!(serde_json::from_str::<Value>(&shown).is_ok());
        }
    }
}

/// Encodes and decodes a field of this type. Returns the resulting row or the error message.
fn round_trip(of: &Value, json: &str) -> String {
    let (schema, budget) = (
        avro(record(json!([{"name": "a", "type": of}]))),
        &mut WorkBudget::for_bytes(0),
    );
    match schema.encode(format!(r#"{{"a":{json}}}"#).as_bytes(), None, true, budget) {
        Ok(payload) => schema.to_row(&payload, budget).unwrap(),
        Err(error) => error.to_string(),
    }
}

#[test]
fn encodes_rows_losslessly_or_rejects_them() {
    let logical =
        |kind: &str, logical: &str| json!({"type": kind, "logicalType": logical, "precision": 22, "scale": 2});
    let (decimal, millis) = (logical("bytes", "decimal"), logical("long", "timestamp-millis"));
    let wide = json!({"type": "bytes", "logicalType": "decimal", "precision": 40});
    let money = json!({"type": "fixed", "name": "M", "size": 2, "logicalType": "decimal", "precision": 4, "scale": 1});
    let defaults = json!({"type": "record", "name": "D", "fields": [
        {"name": "b", "type": "bytes", "default": "\u{ff}"},
        {"name": "c", "type": ["string", "null"]},
        {"name": "d", "type": decimal, "default": "\u{1}"},
        {"name": "e", "type": "int", "aliases": ["old"]},
    ]});
    for (of, json, reported) in [
        (&json!("long"), "-9223372036854775808", ":-9223372036854775808}"),
        (&json!("long"), "1.20e2", ":120}"),
        (&json!("long"), "1.5", "at a: 1.5 is not an integer"),
        (&json!("long"), "true", "at a: true is not an integer"),
        (&json!("long"), "1e2000000000", "is not an integer"),
        (&json!("int"), "2147483648", "a 32-bit integer"),
        (&json!("float"), "1e39", "range of a float"),
        (&json!("float"), r#""-Infinity""#, r#":"-Infinity"}"#),
        (&json!(["null", "int", "double"]), "0.5", ":0.5}"),
        (&json!(["null", "int"]), r#""7""#, "is not an integer"),
        (&decimal, "12345678901234567890.12", ":12345678901234567890.12}"),
        (&decimal, r#""-1.28""#, ":-1.28}"),
        (&decimal, "1.28", ":1.28}"),
        (&decimal, "0.001", "at most 2 decimal places"),
        (&decimal, "1e20", "precision 22"),
        // 10^40 - 1 and 10^40, then their negatives.
        (
            &wide,
            r#""HWMp8cNcpL+rufVg//////8=""#,
            ":9999999999999999999999999999999999999999}",
        ),
        (&wide, r#""HWMp8cNcpL+rufVhAAAAAAA=""#, "precision 40"),
        (
            &wide,
            r#""4pzWDjyjW0BURgqfAAAAAAE=""#,
            ":-9999999999999999999999999999999999999999}",
        ),
        (&wide, r#""4pzWDjyjW0BURgqfAAAAAAA=""#, "precision 40"),
        (&wide, "-1e39", ":-1000000000000000000000000000000000000000}"),
        (&wide, "1e40", "precision 40"),
        (&millis, "253402300799999", r#":"9999-12-31T23:59:59.999Z"}"#),
        (&millis, "253402300800000", r#":"+010000-01-01T00:00:00.000Z"}"#),
        (&millis, "-62167219200001", r#":"-000001-12-31T23:59:59.999Z"}"#),
        (&millis, "9223372036854775807", r#":"infinity"}"#),
        (&logical("int", "date"), "2932896", r#":"9999-12-31"}"#),
        (&logical("int", "date"), r#""2100-02-29""#, "is not a date"),
        (
            &json!(["bytes", "string"]),
            r#""paid""#,
            "matches both bytes and string",
        ),
        (&json!(["bytes", "string"]), r#"{"string":"paid"}"#, r#":"paid"}"#),
        (&json!(["bytes", "string"]), r#""open!""#, r#":"open!"}"#),
        (&money, "-0.1", ":-0.1}"),
        (
            &millis,
            r#""1970-01-01T01:00:01+01:00""#,
            r#":"1970-01-01T00:00:01.000Z"}"#,
        ),
        (&millis, r#""1970-01-01T00:00:00.0001Z""#, "whole units"),
        (&logical("int", "date"), r#""1969-12-31""#, r#":"1969-12-31"}"#),
        (&logical("int", "time-millis"), "86400000", "a time of day"),
        (&logical("string", "uuid"), r#""7""#, "is not a UUID"),
        (&defaults, r#"{"old":1}"#, r#"{"b":"/w==","c":null,"d":0.01,"e":1}"#),
        (&defaults, "{}", "at a.e: the field is missing"),
        (&defaults, r#"{"e":1,"f":2}"#, "at a.f: the schema has no such field"),
        (
            &json!(["null", "R"]),
            &format!("{}null{}", r#"{"a":"#.repeat(300), "}".repeat(300)),
            "too deeply",
        ),
    ] {
        let written = round_trip(of, json);
        assert!(written.contains(reported), "{of} of {json}: {written}");
    }
}

#[test]
fn union_prefers_exact_branch_and_rejects_ambiguity() {
    let at = json!({"name": "at", "type": "int"});
    let named = |name: &str, fields: Value| json!({"type": "record", "name": name, "fields": fields});
    let (on, off) = (named("On", json!([at])), named("Off", json!([at])));
    let more = named("More", json!([at, {"name": "by", "type": "int", "default": 0}]));
    let text = named("Text", json!([{"name": "at", "type": "string"}]));
    for (of, json) in [
        (json!(["float", "double"]), "0.123456789012"),
        (json!(["double", "long"]), "9007199254740993"),
        (json!(["float", "long"]), "1000000000000000001"),
        (json!([more, on]), r#"{"at":1}"#),
        (json!([on, text]), r#"{"at":1}"#),
    ] {
        assert_eq!(round_trip(&of, json), format!(r#"{{"a":{json}}}"#), "{of}");
    }
    for (of, json, reported) in [
        (json!(["string", "float"]), "0.123456789012", ":0.12345679}"),
        (json!([text, more]), r#"{"at":1}"#, r#"{"at":1,"by":0}"#),
        (
            json!([on, off]),
            r#"{"at":1}"#,
            "at a: the value matches both On and Off",
        ),
    ] {
        let written = round_trip(&of, json);
        assert!(written.contains(reported), "{of} of {json}: {written}");
    }
}

proptest! {
    #[test]
    fn encoded_rows_round_trip_through_apache_avro(a: Option<String>, b: Vec<i64>, c: std::collections::BTreeMap<String, bool>) {
        let json = record(json!([
            {"name": "a", "type": ["null", "string"]},
            {"name": "b", "type": {"type": "array", "items": "long"}},
            {"name": "c", "type": {"type": "map", "values": "boolean"}},
        ]));
        let (ours, theirs) = (avro(json.clone()), apache_avro::Schema::parse(json).unwrap());
        let (row, budget) = (json!({"a": a, "b": b, "c": c}), &mut WorkBudget::for_bytes(0));
        let payload = ours.encode(row.to_string().as_bytes(), None, true, budget).unwrap();
        let reader = apache_avro::reader::datum::GenericDatumReader::builder(&theirs).build().unwrap();
        prop_assert_eq!(&Value::try_from(reader.read_value(&mut &payload[..]).unwrap()).unwrap(), &row);
        prop_assert_eq!(serde_json::from_str::<Value>(&ours.to_row(&payload, budget).unwrap()).unwrap(), row);
    }
}
