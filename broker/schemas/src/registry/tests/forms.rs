//! Stored texts, lookups and formats. Expected texts are those that Confluent's registry returns.

use serde_json::{Value, json};

use super::Registry;
use crate::registry::{Record, Values};

/// JSON with `'` for quotes.
fn quoted(text: &str) -> String {
    text.replace('\'', "\"")
}

fn with_field(field: &str) -> String {
    quoted(&format!(
        "{{'type':'record','name':'R','fields':[{{'name':'a',{field}}}]}}"
    ))
}

fn body(kind: &str, text: &str) -> Value {
    json!({"schemaType": kind, "schema": text})
}

/// Registers a schema, checks that both it and the stored text find that version, and returns the stored text.
fn stored_text(kind: &str, text: &str, query: &str) -> Result<String, u16> {
    let mut registry = Registry::default();
    registry.send(&format!("POST /subjects/s/versions{query}"), body(kind, text))?;
    let fetched = registry.call("GET /schemas/ids/1")?["schema"]
        .as_str()
        .unwrap()
        .to_owned();
    for text in [text, &fetched] {
        for path in ["s", "s/versions", "other/versions"] {
            let found = registry.send(&format!("POST /subjects/{path}{query}"), body(kind, text));
            assert_eq!(found.map(|it| it["id"].clone()), Ok(json!(1)), "{path} {text}");
        }
    }
    Ok(fetched)
}

/// A registry whose subject `s` has these texts, as an earlier release stored them.
fn legacy_registry(kind: &str, texts: &[&str]) -> Registry {
    Registry::from_log(texts.iter().zip(1..).map(|(text, number)| Record {
        key: json!({"keytype": "SCHEMA", "subject": "s", "version": number, "magic": 1}).to_string(),
        value: Some(json!({"id": number, "schemaType": kind, "schema": text}).to_string()),
    }))
}

#[test]
fn avro_is_stored_in_canonical_form() {
    for (sent, canonical, normalized) in [
        (
            "'type':'int','order':'ascending','aliases':[],'doc':null",
            "'type':'int'",
            "",
        ),
        (
            "'order':'Descending','type':{'type':'int','doc':'d'}",
            "'type':'int','order':'descending'",
            "",
        ),
        (
            "/* 'x' */ 'type':'int', // y\n'doc':'// \\' /* z */'",
            "'type':'int','doc':'// \\' /* z */'",
            "",
        ),
        (
            "'type':'int','doc':'\\u00e9\\/\\u001f'",
            "'type':'int','doc':'é/\\u001F'",
            "",
        ),
        ("'type':'double','default':'1.50'", "'type':'double','default':1.5", ""),
        ("'type':'double','default':1e10", "'type':'double','default':1.0E10", ""),
        (
            "'type':'float','default':1",
            "'type':'float','default':1",
            "'type':'float','default':1.0",
        ),
        (
            "'z':1,'b':{'y':0.00001,'x':-0},'aliases':['q','p','q'],'type':'int'",
            "'type':'int','aliases':['q','p'],'z':1,'b':{'y':1.0E-5,'x':0}",
            "'type':'int','aliases':['p','q'],'b':{'x':0,'y':1.0E-5},'z':1",
        ),
        (
            "'type':{'a':1,'scale':2,'precision':4,'logicalType':'decimal','type':'bytes'}",
            "'type':{'type':'bytes','a':1,'scale':2,'precision':4,'logicalType':'decimal'}",
            "'type':{'type':'bytes','logicalType':'decimal','precision':4,'scale':2,'a':1}",
        ),
        (
            "'type':{'aliases':['x.F'],'default':'A','symbols':['A'],'name':'x.E','type':'enum'}",
            "'type':{'type':'enum','name':'E','namespace':'x','symbols':['A'],'default':'A','aliases':['F']}",
            "",
        ),
    ] {
        let normalized = if normalized.is_empty() { canonical } else { normalized };
        assert_eq!(stored_text("AVRO", &with_field(sent), ""), Ok(with_field(canonical)));
        assert_eq!(
            stored_text("AVRO", &with_field(sent), "?normalize=true"),
            Ok(with_field(normalized))
        );
    }
    for invalid in [
        "'type':'int','order':'up'",
        "'type':'double','default':'x'",
        "'type':'int' /* open",
    ] {
        assert_eq!(stored_text("AVRO", &with_field(invalid), ""), Err(42201), "{invalid}");
    }
}

#[test]
fn invalid_defaults_are_refused_with_normalize_or_by_config() {
    let inner =
        "{'type':'record','name':'I','fields':[{'name':'x','type':'int'},{'name':'y','type':'int','default':0}]}";
    for (of, valid, invalid) in [
        ("'string'", "''", "null"),
        ("'int'", "2147483647", "2147483648"),
        ("'long'", "1", "1.0"),
        ("['null','string']", "'a'", "1"),
        ("{'type':'array','items':'int'}", "[1]", "[1,'x']"),
        ("{'type':'map','values':'int'}", "{'k':1}", "{'k':null}"),
        (inner, "{'x':1}", "{'y':1}"),
    ] {
        let [valid, invalid] = [valid, invalid].map(|default| with_field(&format!("'type':{of},'default':{default}")));
        assert_eq!(stored_text("AVRO", &valid, "?normalize=true"), Ok(valid.clone()));
        assert_eq!(
            stored_text("AVRO", &invalid, "?normalize=true"),
            Err(42201),
            "{invalid}"
        );
        assert_eq!(stored_text("AVRO", &invalid, ""), Ok(invalid.clone()));
    }
    let invalid = with_field("'type':'string','default':null");
    let (mut registry, invalid) = (legacy_registry("AVRO", &[&invalid]), body("AVRO", &invalid));
    let tested = registry.send(
        "POST /compatibility/subjects/t/versions?normalize=true",
        invalid.clone(),
    );
    assert_eq!(tested, Err(42201));
    let hyphen = body("AVRO", &quoted("{'type':'fixed','name':'a-b.F','size':1}"));
    assert_eq!(registry.register("before", hyphen.clone()), Ok(2));
    registry
        .send("PUT /config", json!({"validateNewSchemas": true}))
        .unwrap();
    assert_eq!(registry.register("s", invalid.clone()), Ok(1));
    assert_eq!(registry.register("t", invalid), Err(42201));
    assert_eq!(registry.register("t", hyphen), Err(42201));
}

#[test]
fn versions_of_earlier_releases_keep_their_ids() {
    let [ascending, plain, empty] = [
        "'order':'ascending','type':'int'",
        "'type':'int'",
        "'aliases':[],'type':'int'",
    ]
    .map(with_field);
    let first = with_field("'type':'int','order':'ascending'");
    assert_eq!(
        legacy_registry("AVRO", &[&first]).register("s", body("AVRO", &plain)),
        Ok(1)
    );
    let mut registry = legacy_registry("AVRO", &[&first, &plain]);
    for (text, id) in [(&ascending, 1), (&plain, 2), (&empty, 2)] {
        for path in ["s", "s?normalize=true", "s/versions", &format!("other{id}/versions")] {
            let found = registry.send(&format!("POST /subjects/{path}"), body("AVRO", text));
            assert_eq!(found.unwrap()["id"], id, "{path} {text}");
        }
    }
    assert_eq!(registry.call("GET /schemas/ids/1"), Ok(json!({"schema": first})));

    let [before, after] = [
        "message M { oneof o { int32 a = 1; } optional int32 b = 2; }",
        "message M { optional int32 b = 2; oneof o { int32 a = 1; } }",
    ];
    assert_eq!(
        legacy_registry("PROTOBUF", &[before]).register("s", body("PROTOBUF", after)),
        Ok(1)
    );
    let mut registry = legacy_registry("PROTOBUF", &[before, after]);
    for [one, other] in [["s", "s"], ["t", "u"]] {
        assert_eq!(registry.register(one, body("PROTOBUF", before)), Ok(1));
        assert_eq!(registry.register(other, body("PROTOBUF", after)), Ok(2));
    }
}

#[test]
fn avro_references_are_resolved_on_request() {
    let mut registry = Registry::default();
    let inner = quoted("{'type':'fixed','name':'F','namespace':'x','size':1}");
    registry.register("inner", body("AVRO", &inner)).unwrap();
    let (outer, resolved) = (with_field("'type':'x.F'"), with_field(&format!("'type':{inner}")));
    let request = json!({"schema": outer, "references": [{"name": "x.F", "subject": "inner", "version": 1}]});
    for line in [
        "POST /subjects/s/versions",
        "POST /subjects/s",
        "GET /subjects/s/versions/1",
        "GET /schemas/ids/2",
    ] {
        for (format, text) in [
            ("resolved", &resolved),
            ("RESOLVED", &resolved),
            ("serialized", &outer),
            ("", &outer),
        ] {
            let answer = registry
                .send(&format!("{line}?format={format}"), request.clone())
                .unwrap();
            assert_eq!(
                (&answer["schema"], &answer["references"]),
                (&json!(text), &request["references"])
            );
        }
    }
    let text = registry.call("GET /schemas/ids/2/schema?format=resolved").unwrap();
    assert_eq!(text["fields"][0]["type"]["size"], 1);
    assert_eq!(registry.register("s", body("AVRO", &resolved)), Ok(2));
    assert_eq!(registry.call("GET /schemas/ids/2?format=logical"), Err(42205));
}

#[test]
fn json_schema_is_stored_in_canonical_form() {
    let sent =
        quoted("{ 'title': '\\u0041\\/', 'maximum': 1.50, 'minimum': 1e2, 'default': 0.00000001, 'const': 0.05 }");
    let canonical = quoted("{'title':'A/','maximum':1.50,'minimum':1E+2,'default':1E-8,'const':0.05}");
    let normalized = quoted("{'const':0.05,'default':1E-8,'maximum':1.50,'minimum':1E+2,'title':'A/'}");
    assert_eq!(stored_text("JSON", &sent, ""), Ok(canonical));
    assert_eq!(stored_text("JSON", &sent, "?normalize=true"), Ok(normalized));
}

/// As Kafka Connect's converter writes the key of a Debezium topic.
const CONNECT: &str = r#"syntax = "proto3";
package db-1.public.orders;

message Key {
  int32 id = 1 [(confluent.field_meta) = {
    params: [
      {
        key: "connect.type",
        value: "int16"
      }
    ]
  }];
}
"#;

#[test]
fn kafka_connect_protobuf_is_stored_and_decoded() {
    for package in ["db-1.public.orders", "io.confluent.shop"] {
        let text = CONNECT.replace("db-1.public.orders", package);
        assert_eq!(stored_text("PROTOBUF", &text, ""), Ok(text.clone()));
        assert!(
            stored_text("PROTOBUF", &text, "?normalize=true")
                .unwrap()
                .contains("params: {\n")
        );
        let mut registry = Registry::default();
        registry.register("s", body("PROTOBUF", &text)).unwrap();
        let json = Values::new(&registry.state, &registry.cache, 0).json_of(b"\0\0\0\0\x01\0\x08\x07");
        assert_eq!(json.as_deref(), Ok(r#"{"id":7}"#));
        assert_eq!(
            registry.register("s", body("PROTOBUF", &text.replace("int16", "int8"))),
            Ok(2)
        );
    }
    for (text, is_valid) in [
        (
            "message M { optional google.protobuf.Timestamp a = 1; optional .confluent.type.Decimal b = 2; }",
            true,
        ),
        ("import 'api.proto'; message M { option (api.route).get = '/'; }", true),
        ("import 'api.proto'; message M { optional Api a = 1; }", false),
        (
            "message M { optional int32 a = 1 [(confluent.field_meta).doc = 'd']; optional int32 b = 1; }",
            false,
        ),
    ] {
        assert_eq!(
            stored_text("PROTOBUF", text, "").err(),
            (!is_valid).then_some(42201),
            "{text}"
        );
    }
    // A descriptor of `message M { int32 a = 1 [(confluent.field_meta).doc = "d"]; }`, also without the import.
    let descriptor = stored_text("PROTOBUF", "IhYKAU0SEQoBYRgBKAVCBoJEAwoBZCABYgZwcm90bzM=", "").unwrap();
    assert!(
        descriptor.contains("int32 a = 1 [(confluent.field_meta) = {\n    doc: \"d\"\n  }];"),
        "{descriptor}"
    );
}

#[test]
fn protobuf_is_stored_in_canonical_form() {
    let sent = "syntax = 'proto3'; // A comment
        enum E { Z = 0; reserved 7 to 7, 3; } package p;
        message M { oneof o { E c = 3; } map<string,E> b = 0x2; int32 a = 1 [json_name = 'A', (my.own) = 1, deprecated = true]; }";
    let canonical = r#"syntax = "proto3";
package p;

message M {
  map<string, E> b = 2;
  int32 a = 1 [
    (my.own) = 1,
    deprecated = true,
    json_name = "A"
  ];

  oneof o {
    E c = 3;
  }
}
enum E {
  reserved 7 to 7, 3;
  Z = 0;
}
"#;
    let normalized = canonical
        .replace("  map<string, E> b = 2;\n", "")
        .replace("  ];\n", "  ];\n  map<string, .p.E> b = 2;\n")
        .replace("    (my.own) = 1,\n", "")
        .replace("\"A\"\n", "\"A\",\n    (my.own) = 1\n")
        .replace("E c", ".p.E c")
        .replace("7 to 7, 3;", "3;\n  reserved 7;");
    assert_eq!(stored_text("PROTOBUF", sent, "").as_deref(), Ok(canonical));
    assert_eq!(stored_text("PROTOBUF", sent, "?normalize=true"), Ok(normalized));
    let answer = legacy_registry("PROTOBUF", &[sent]).call("GET /schemas/ids/1?format=ignore_extensions");
    assert_eq!(answer.unwrap()["schema"], canonical.replace("    (my.own) = 1,\n", ""));
    // With the map first, its entry would take the index of N.
    let nested = "message M { message N {} map<string, N> m = 1; }";
    assert_eq!(stored_text("PROTOBUF", nested, "").as_deref(), Ok(nested));
}
