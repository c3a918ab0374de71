use proptest::prelude::*;
use prost_reflect::DynamicMessage;

use super::Proto;
use crate::schema::MatchLevel::Same;
use crate::{Format, Schema, Source, ValidationError, WorkBudget};

const PROTO3_FILE: &str = r#"
    syntax = "proto3";
    package shop;
    import "google/protobuf/timestamp.proto";
    import "google/protobuf/wrappers.proto";
    import "confluent/meta.proto";
    option java_package = "org.shop";
    // A comment, with a {.
    message Order {
      message Line { sint32 count = 1; }
      map<int32, Line> lines = 2;
      message Note { string text = 1 [(confluent.field_meta) = { tags: ["PII"], params: [{key: "a", value: "é"}, {key: "b", value: "2"}] }]; }
      int64 id = 1 [json_name = "ID", deprecated = true];
      repeated uint32 marks = 3;
      oneof paid { string card = 4; State state = 5; }
      optional bool is_gift = 6;
      google.protobuf.Timestamp at = 7;
      google.protobuf.StringValue name = 8;
      Order next = 9;
      reserved 20 to max;
      reserved "old";
    }
    enum State { option allow_alias = true; NEW = 0; DONE = 2; OVER = 2; LOST = -1; }
    service Shop { rpc Buy(stream Order) returns (Order); }"#;

const PROTO2_FILE: &str = r#"
    message Old {
      required string name = 1 [default = "a\"\n"];
      optional bytes raw = 2 [default = "\000\377"];
      repeated group Part = 3 { optional double size = 1 [default = -inf]; }
      extensions 100 to 199;
    }
    extend Old { optional int32 more = 100; }"#;

fn proto(text: &str) -> Schema {
    Schema::parse(Format::Protobuf, text, &[]).unwrap()
}

fn decode_json(schema: &Schema, payload: &[u8]) -> Result<String, ValidationError> {
    schema.to_json(payload, &mut WorkBudget::for_bytes(payload.len()))
}

#[test]
fn file_round_trips_through_descriptor() {
    for text in [PROTO3_FILE, PROTO2_FILE] {
        let schema = proto(text);
        let again = proto(&schema.formatted("serialized").unwrap().unwrap());
        assert!(
            schema.fingerprints().matches(Same, &again.fingerprints(), false),
            "{again:?}"
        );
        let [one, other] = [text, again.text()].map(|text| {
            let mut file = Proto::parse(text, &[]).unwrap().0.0.file_descriptor_proto().clone();
            file.source_code_info = None;
            file.service
                .iter_mut()
                .flat_map(|it| &mut it.method)
                .for_each(|method| method.options = None);
            file
        });
        assert_eq!(one, other, "{again:?}");
    }
    let [one, other] =
        ["int32 a = 1; int32 b = 2;", "int32 b = 2; int32 a = 1;"].map(|fields| message(fields).fingerprints());
    assert!(one.matches(Same, &other, true) && !one.matches(Same, &other, false));
}

fn message(fields: &str) -> Schema {
    let syntax = if fields.contains("required") || fields.contains("optional") {
        2
    } else {
        3
    };
    proto(&format!(
        "syntax = \"proto{syntax}\"; message M {{ {fields} }} message N {{}} enum E {{ Z = 0; }}"
    ))
}

#[test]
fn unsafe_label_changes_that_pass_get_a_warning() {
    for (reader, writer, kind) in [
        ("int32 a = 1;", "repeated int32 a = 1;", "FIELD_NUMERIC_LABEL_CHANGED"),
        (
            "required string a = 1;",
            "optional string a = 1;",
            "REQUIRED_FIELD_ADDED",
        ),
    ] {
        assert!(message(reader).compatibility_warnings(&message(writer))[0].starts_with(kind));
        assert_eq!(message(writer).compatibility_warnings(&message(reader)), [""; 0]);
    }
}

#[test]
fn detects_incompatible_field_changes() {
    for (reader, writer, why_not) in [
        ("int32 a = 1; string b = 2;", "int32 a = 1;", ""),
        ("", "int32 a = 1;", ""),
        ("int64 renamed = 1;", "E a = 1;", ""),
        ("bytes a = 1;", "repeated string a = 1;", ""),
        ("sint32 a = 1;", "int32 a = 1;", "FIELD_SCALAR_KIND_CHANGED at M.a"),
        ("int32 a = 1;", "repeated int32 a = 1;", ""),
        (
            "optional int32 a = 1;",
            "repeated int32 a = 1;",
            "FIELD_NUMERIC_LABEL_CHANGED",
        ),
        (
            "required int32 a = 1;",
            "optional int32 a = 1;",
            "FIELD_NUMERIC_LABEL_CHANGED",
        ),
        ("optional int32 a = 1;", "required int32 a = 1;", ""),
        (
            "repeated int32 a = 1; optional bool b = 2;",
            "optional int32 a = 1;",
            "",
        ),
        ("required string a = 1;", "optional string a = 1;", ""),
        (
            "oneof p { int32 a = 1; }",
            "oneof o { int32 a = 1; int32 b = 2; }",
            "ONEOF_FIELD_REMOVED at M.b",
        ),
        ("int32 a = 1;", "oneof o { int32 a = 1; int32 b = 2; }", ""),
        (
            "oneof p { int32 a = 1; int32 b = 2; }",
            "oneof o { int32 a = 1; int32 b = 2; }",
            "",
        ),
        (
            "oneof p { string a = 1; }",
            "oneof o { int32 a = 1; }",
            "FIELD_SCALAR_KIND_CHANGED",
        ),
        ("", "oneof o { int32 a = 1; int32 b = 2; }", ""),
        (
            "oneof o { int32 a = 1; int32 b = 2; }",
            "oneof o { int32 a = 1; } oneof p { int32 b = 2; }",
            "FIELD_MOVED_TO_EXISTING_ONEOF",
        ),
        ("N a = 1;", "int32 a = 1;", "FIELD_KIND_CHANGED"),
        ("N a = 1;", "M a = 1;", "FIELD_NAMED_TYPE_CHANGED"),
        ("map<string, int64> b = 1;", "map<string, int32> a = 1;", ""),
        (
            "map<string, float> a = 1;",
            "map<string, int32> a = 1;",
            "FIELD_SCALAR_KIND_CHANGED",
        ),
        ("", "message Inner {}", "MESSAGE_REMOVED at M.Inner"),
        ("required int32 a = 1;", "", "REQUIRED_FIELD_ADDED"),
        ("", "required int32 a = 1;", "REQUIRED_FIELD_REMOVED"),
        ("oneof o { int32 a = 1; int32 b = 2; }", "int32 a = 1;", ""),
        (
            "oneof o { int32 a = 1; int32 b = 2; }",
            "int32 a = 1; int32 b = 2;",
            "MULTIPLE_FIELDS_MOVED_TO_ONEOF",
        ),
        (
            "oneof o { int32 a = 1; }",
            "oneof o { int32 a = 1; int32 b = 2; }",
            "ONEOF_FIELD_REMOVED",
        ),
    ] {
        let reasons = message(reader).cannot_read(&message(writer)).join("; ");
        assert!(
            reasons.starts_with(why_not) && reasons.is_empty() == why_not.is_empty(),
            "{reader} | {writer}: {reasons}"
        );
    }
}

#[test]
fn compatibility_check_covers_imported_references() {
    let text = "import \"a/inner.proto\"; message M { optional Inner inner = 1; }";
    let with = |inner| {
        Schema::parse(
            Format::Protobuf,
            text,
            &[Source {
                name: "a/inner.proto",
                text: inner,
            }],
        )
        .unwrap()
    };
    let (one, other) = (
        with("message Inner { optional int32 a = 1; }"),
        with("message Inner { optional float a = 1; }"),
    );
    assert!(one.cannot_read(&other)[0].starts_with("FIELD_SCALAR_KIND_CHANGED at Inner.a"));
    let reported = Schema::parse(Format::Protobuf, text, &[]).unwrap_err().to_string();
    assert!(
        reported.contains("a/inner.proto") && reported.contains("references"),
        "{reported}"
    );
}

#[test]
fn decodes_messages_and_reports_error_paths() {
    let (wide, old) = (proto(PROTO3_FILE), proto(PROTO2_FILE));
    let order =
        b"\0\x08\x07\x12\x06\x08\x01\x12\x02\x08\x03\x1a\x02\x01\x02\x18\x03\x22\x01c\x28\x02\x3a\x02\x08\x3c\x42\x00";
    let json =
        r#"{"id":7,"lines":{"1":{"count":-2}},"marks":[1,2,3],"state":"DONE","at":"1970-01-01T00:01:00Z","name":""}"#;
    assert_eq!(decode_json(&wide, order).unwrap().replace("OVER", "DONE"), json);
    // `Note` has index 2 if the map entry type counts, and index 1 otherwise.
    for places in [b"\x04\x00\x04", b"\x04\x00\x02"] {
        assert_eq!(
            decode_json(&wide, &[&places[..], b"\x0a\x01x"].concat()).as_deref(),
            Ok(r#"{"text":"x"}"#)
        );
    }
    assert_eq!(
        decode_json(&old, b"\0\x0a\0\x1b\x1c").as_deref(),
        Ok(r#"{"name":"","part":[{}]}"#)
    );
    for (schema, payload, why) in [
        (
            &wide,
            &b"\0\x4a\x02\x20\x01"[..],
            "at next.card: wrong wire type for string",
        ),
        (&wide, b"\0\x22\x01\xff", "at card: a string is not valid UTF-8"),
        (&wide, b"\0\x22\x05", "unexpected end of data"),
        (&wide, b"\x02\x02", "the schema has no message with the indexes [1]"),
        (&old, b"\0", "at name: required, but missing"),
    ] {
        assert_eq!(decode_json(schema, payload).unwrap_err().to_string(), why);
    }
}

#[test]
fn deeply_nested_input_hits_depth_limits() {
    let wide = proto(PROTO3_FILE);
    assert_eq!(
        decode_json(&wide, &[&[0][..], &[0x7b; 100_000]].concat()),
        Err(ValidationError::TooDeep)
    );
    let mut nested = Vec::new();
    for _ in 0..300 {
        let mut outer = vec![0x4a];
        prost_reflect::prost::encoding::encode_varint(nested.len() as u64, &mut outer);
        nested = [outer, nested].concat();
    }
    assert_eq!(
        decode_json(&wide, &[vec![0], nested].concat()),
        Err(ValidationError::TooDeep)
    );
    for text in [
        format!("option (a) = {};", "{a:".repeat(100_000)),
        format!("option (a){} = 1;", ".a".repeat(100_000)),
    ] {
        assert!(
            Schema::parse(Format::Protobuf, &text, &[])
                .unwrap_err()
                .to_string()
                .contains("levels")
        );
    }
    let deepest = format!("{}{}", "message M {".repeat(30), "}".repeat(30));
    assert!(
        proto(&proto(&deepest).formatted("serialized").unwrap().unwrap())
            .text()
            .contains("message M")
    );
}

#[test]
fn validation_agrees_with_prost_reflect() {
    let (ours, theirs) = (
        proto(PROTO3_FILE),
        Proto::parse(PROTO3_FILE, &[]).unwrap().0.0.messages().next().unwrap(),
    );
    let bytes = prop::sample::select(vec![
        0, 1, 2, 0x08, 0x12, 0x18, 0x1a, 0x22, 0x28, 0x3a, 0x4a, 0x50, 0x53, 0x54, 0xff,
    ]);
    proptest!(|(payload in prop::collection::vec(bytes, 0..8))| {
        for payload in (0..=payload.len()).map(|len| &payload[..len]) {
            let json = decode_json(&ours, &[&[0], payload].concat());
            prop_assert_eq!(json.is_ok(), DynamicMessage::decode(theirs.clone(), payload).is_ok(), "{:?}", payload);
            prop_assert!(json.iter().all(|json| serde_json::from_str::<serde_json::Value>(json).is_ok()));
        }
    });
}

#[test]
fn encodes_rows_losslessly_or_rejects_them() {
    let (wide, old) = (proto(PROTO3_FILE), proto(PROTO2_FILE));
    let free = proto(
        r#"syntax = "proto3"; import "google/protobuf/struct.proto"; message A { google.protobuf.Struct s = 1; }"#,
    );
    let (two, part) = (
        proto("message A {} message B { optional int32 b = 1; }"),
        proto("message A {} message B { optional A a = 1; }"),
    );
    let write = |schema: &Schema, json: &str, before: Option<&[u8]>| {
        let budget = &mut WorkBudget::for_bytes(0);
        let payload = schema.encode(json.as_bytes(), before.map(|it| (schema, it)), true, budget);
        payload.map_or_else(
            |error| error.to_string(),
            |payload| schema.to_row(&payload, budget).unwrap(),
        )
    };
    for (schema, json) in [
        (
            &wide,
            r#"{"id":-7,"lines":{"-1":{"count":-2}},"marks":[1,4294967295],"state":"LOST","is_gift":false,"at":"1969-12-31T23:59:59.500000000Z","name":""}"#,
        ),
        (&old, r#"{"name":"é","raw":"AP8=","part":[{"size":"-Infinity"},{}]}"#),
        (&free, r#"{"s":{"a":[1.5,null,"x",true,{}],"b":null}}"#),
        (&part, r#"{"a":{}}"#),
    ] {
        assert_eq!(write(schema, json, None), json);
    }
    for (schema, json, reported) in [
        (&wide, r#"{"ID":1,"card":null}"#, r#"{"id":1,"lines":{},"marks":[]}"#),
        (&wide, r#"{"@type":"shop.Order.Note","text":"x"}"#, r#"{"text":"x"}"#),
        (
            &wide,
            r#"{"@type":"google.protobuf.Timestamp"}"#,
            "no message with the full name",
        ),
        (&wide, r#"{"card":"c","state":"NEW"}"#, "at state: conflicts with card"),
        (&wide, r#"{"ID":1,"id":2}"#, "conflicts with"),
        (&wide, r#"{"next":{"marks":[-1]}}"#, "at next.marks.0: -1 is not"),
        (&wide, r#"{"lines":{"x":{}}}"#, "at lines.x: "),
        (&wide, r#"{"size":1}"#, "at size: the schema has no such field"),
        (&old, "{}", "at name: required"),
        (&two, r#"{"b":1}"#, "several messages"),
    ] {
        let written = write(schema, json, None);
        assert!(written.contains(reported), "{json}: {written}");
    }
    assert_eq!(write(&two, r#"{"b":1}"#, Some(b"\x02\x02")), r#"{"b":1}"#);
}
