use proptest::prelude::*;
use proptest::sample::select;
use serde_json::{Value, json};

use crate::{Format, Schema, Source, ValidationError, WorkBudget};

fn schema(json: &Value) -> Schema {
    Schema::parse(Format::Json, &json.to_string(), &[]).unwrap()
}

fn check(schema: &Schema, value: &Value) -> Result<(), ValidationError> {
    let payload = value.to_string();
    schema.check(payload.as_bytes(), &mut WorkBudget::for_bytes(payload.len()))
}

#[test]
fn narrowing_changes_are_incompatible() {
    let (text, number) = (json!({"type": "string"}), json!({"type": "number"}));
    let open = |properties: Value| json!({"type": "object", "properties": properties});
    let closed = |properties: Value| json!({"type": "object", "properties": properties, "additionalProperties": false});
    let tree = |kind: &str| json!({"$ref": "#/definitions/t", "definitions": {"t": open(json!({"v": {"type": kind}, "next": {"$ref": "#"}}))}});
    for (reader, writer, why_not) in [
        (number.clone(), json!({"type": "integer"}), ""),
        (json!({"type": "integer"}), number.clone(), "TYPE_NARROWED"),
        (
            json!({"oneOf": [{"type": "null"}, text]}),
            json!({"type": ["string", "null"]}),
            "",
        ),
        (
            text.clone(),
            json!({"oneOf": [{"type": "null"}, text]}),
            "TYPE_NARROWED",
        ),
        (
            json!({"anyOf": [text]}),
            json!({"anyOf": [text, number]}),
            "SUM_TYPE_NARROWED",
        ),
        (json!({"enum": [1, 2]}), json!({"enum": [1.0]}), ""),
        (json!({"enum": [1]}), json!({"enum": [1, 2]}), "ENUM_ARRAY_NARROWED"),
        (json!({"maxLength": 5}), json!({"maxLength": 4}), ""),
        (json!({"maxLength": 3}), json!({"maxLength": 4}), "LENGTH_NARROWED"),
        (
            json!({"exclusiveMinimum": 0}),
            json!({"minimum": 0}),
            "MINIMUM_INCREASED",
        ),
        (json!({"pattern": "a"}), json!({"pattern": "b"}), "PATTERN_CHANGED"),
        (
            json!({"items": text}),
            json!({"items": number}),
            "TYPE_NARROWED at /items",
        ),
        (open(json!({})), open(json!({"a": text})), ""),
        (
            open(json!({"a": text})),
            open(json!({})),
            "PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL at /a",
        ),
        (closed(json!({"a": text})), closed(json!({})), ""),
        (
            closed(json!({})),
            closed(json!({"a": text})),
            "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL",
        ),
        (closed(json!({})), open(json!({})), "ADDITIONAL_PROPERTIES_NARROWED"),
        (json!({"required": ["a"]}), json!({}), "REQUIRED_ATTRIBUTE_ADDED at /a"),
        (
            json!({"required": ["a"], "properties": {"a": {"default": 1}}}),
            json!({}),
            "",
        ),
        (tree("number"), tree("integer"), ""),
        (tree("integer"), tree("number"), "TYPE_NARROWED at /v"),
    ] {
        let reasons = schema(&reader).cannot_read(&schema(&writer)).join("; ");
        assert!(
            reasons.starts_with(why_not) && reasons.is_empty() == why_not.is_empty(),
            "{reader} {writer}: {reasons}"
        );
    }
}

#[test]
fn a_change_passes_if_it_is_safe_or_confluent_accepts_it() {
    let (text, number) = (json!({"type": "string"}), json!({"type": "number"}));
    for (reader, writer, why_not) in [
        (
            json!({"type": ["string", "null"]}),
            json!({"oneOf": [{"type": "null"}, text]}),
            "",
        ),
        (json!({"oneOf": [{"type": "null"}, text]}), text.clone(), ""),
        (text.clone(), json!({"oneOf": [{"type": "null"}, text]}), "TYPE_CHANGED"),
        (
            json!({"oneOf": [{"type": "integer"}, number]}),
            json!({"anyOf": [{"type": "integer"}, number]}),
            "COMBINED_TYPE_CHANGED",
        ),
        (
            json!({"anyOf": [number, text]}),
            json!({"anyOf": [text, {"type": "null"}]}),
            "COMBINED_TYPE_SUBSCHEMAS_CHANGED",
        ),
        (
            json!({"required": ["a"], "properties": {"a": text}}),
            json!({"properties": {"a": text}}),
            "REQUIRED_ATTRIBUTE_ADDED at /a",
        ),
        (json!({"anyOf": [{}, text]}), json!({"anyOf": [text, number]}), ""),
        (
            json!({"anyOf": [number, true]}),
            json!({"anyOf": [text, {"type": "null"}]}),
            "",
        ),
        (text.clone(), json!({"enum": ["a"]}), ""),
        (text.clone(), json!({"type": "string", "enum": ["a"]}), ""),
        (text.clone(), json!({"maxLength": 3}), ""),
        (json!({"type": "string", "minLength": 0}), text.clone(), ""),
        (
            json!({"type": "number", "connect.type": "bytes"}),
            json!({"type": "string", "connect.type": "bytes"}),
            "",
        ),
        (
            json!({"items": [text, number]}),
            json!({"items": [text]}),
            "TYPE_CHANGED at /items/1",
        ),
        (
            json!({"items": [text, number]}),
            json!({"items": [text], "additionalItems": false}),
            "",
        ),
        (
            json!({"dependencies": {"a": ["b", "c"]}}),
            json!({"dependencies": {"a": ["b"]}}),
            "DEPENDENCY_ARRAY_EXTENDED",
        ),
        (
            json!({"not": number}),
            json!({"not": {"type": "integer"}}),
            "NOT_TYPE_EXTENDED",
        ),
    ] {
        let reasons = schema(&reader).cannot_read(&schema(&writer)).join("; ");
        assert!(
            reasons.contains(why_not) && reasons.is_empty() == why_not.is_empty(),
            "{reader} {writer}: {reasons}"
        );
    }
}

#[test]
fn refs_resolve_only_to_registered_references() {
    let text = r##"{"$id":"https://example.invalid/s/address.json","$defs":{"zip":{"$anchor":"z","type":"integer"}},"$ref":"#z"}"##;
    let sources = [Source {
        name: "address.json",
        text,
    }];
    for reference in [
        "address.json",
        "./address.json#/$defs/zip",
        "https://example.invalid/s/address.json#z",
    ] {
        let json = json!({"$id": "https://example.invalid/t/user.json", "properties": {"zip": {"$ref": reference}}});
        let schema = Schema::parse(Format::Json, &json.to_string(), &sources).unwrap();
        assert_eq!(check(&schema, &json!({"zip": 1})), Ok(()));
        assert_eq!(
            check(&schema, &json!({"zip": "1"})).unwrap_err().to_string(),
            "at zip: found string, expected integer"
        );
    }
    for reference in ["https://example.invalid/other.json", "file:///other.json", "#/nothing"] {
        let refused = Schema::parse(Format::Json, &json!({"$ref": reference}).to_string(), &sources);
        assert!(refused.unwrap_err().to_string().contains("cannot resolve $ref"));
    }
}

#[test]
fn patterns_use_javascript_regex_semantics() {
    for (pattern, good, bad) in [
        (r"^\d{2}$", "12", "١٢"),
        ("^(?!x)[a-z]+$", "ab", "xb"),
        (r"^\p{L}{1,64}$", "é", "1"),
    ] {
        let schema = schema(&json!({"pattern": pattern}));
        assert_eq!(check(&schema, &json!(good)), Ok(()));
        assert!(matches!(
            check(&schema, &json!(bad)),
            Err(ValidationError::Wrong { .. })
        ));
    }
    assert_eq!(check(&schema(&json!({"multipleOf": 0.01})), &json!(0.07)), Ok(()));
}

#[test]
fn malicious_input_hits_work_and_depth_limits() {
    let long = |count| json!("a".repeat(count) + "!");
    let doubling: serde_json::Map<_, _> = (0..60)
        .map(|level| {
            let next = if level == 59 {
                json!(true)
            } else {
                json!({"$ref": format!("#/$defs/{}", level + 1)})
            };
            (level.to_string(), json!({"allOf": [next, next]}))
        })
        .collect();
    let doubling = json!({"not": {"$ref": "#/$defs/0"}, "$defs": doubling});
    assert_eq!(
        schema(&doubling).check(b"1", &mut WorkBudget::inline(1 << 20)),
        Err(ValidationError::TooCostly)
    );
    assert_eq!(
        check(&schema(&json!({"not": {"$ref": "#"}})), &json!(1)),
        Err(ValidationError::TooDeep)
    );
    assert!(matches!(
        check(&schema(&json!({"pattern": "^(a+)+$"})), &long(10_000)),
        Err(ValidationError::Wrong { .. })
    ));
    assert_eq!(
        check(&schema(&json!({"pattern": r"^(a*)*\1b"})), &long(100)),
        Err(ValidationError::TooCostly)
    );
    assert_eq!(
        check(&schema(&json!({"pattern": "(a{1,100}){1,50}b"})), &long(100_000)),
        Err(ValidationError::TooCostly)
    );
    let large = json!({"pattern": "((a{1000}){1000}){1000}"}).to_string();
    assert!(
        Schema::parse(Format::Json, &large, &[])
            .unwrap_err()
            .to_string()
            .contains("too large")
    );
    let any = schema(&json!({}));
    assert!(
        any.check("[".repeat(50_000).as_bytes(), &mut WorkBudget::inline(1 << 20))
            .is_err()
    );
    let endless = schema(&json!({"allOf": [{"$ref": "#"}]}));
    assert!(endless.compatibility_warnings(&endless)[0].starts_with("TOO_COMPLEX"));
    let endless = schema(&json!({"$ref": "#"}));
    assert!(endless.cannot_read(&endless)[0].starts_with("TOO_COMPLEX"));
}

#[test]
fn warns_if_reader_rejects_writer_members_as_unevaluated() {
    let closed = |mut json: Value| {
        json["unevaluatedItems"] = json!(false);
        json["unevaluatedProperties"] = json!(false);
        schema(&json)
    };
    let has_a = json!({"properties": {"a": true}});
    let branch = json!({"anyOf": [true, {"required": ["b"], "properties": {"a": true}}]});
    let pairs = [
        (json!({"allOf": [true]}), json!({"contains": true}), json!([null])),
        (branch.clone(), json!({"allOf": [has_a]}), json!({"a": 1})),
        (
            json!({"dependentSchemas": {"b": has_a}}),
            json!({"dependentSchemas": {"a": has_a, "b": has_a}}),
            json!({"a": 1}),
        ),
        (
            json!({"allOf": [true]}),
            json!({"allOf": [{"allOf": [true], "unevaluatedItems": true}]}),
            json!([null]),
        ),
    ];
    for (reader, writer, value) in pairs {
        let (reader, writer) = (closed(reader), closed(writer));
        assert!(check(&writer, &value).is_ok() && check(&reader, &value).is_err());
        assert_ne!(
            reader.compatibility_warnings(&writer),
            Vec::<String>::new(),
            "{writer:?}"
        );
    }
    let (reader, writer) = (closed(json!({"allOf": [has_a]})), closed(branch));
    assert_eq!(reader.cannot_read(&writer), Vec::<String>::new());
}

#[test]
fn schema_with_enum_in_branch_is_self_compatible() {
    let json = json!({"anyOf": [{"type": "integer"}, {"enum": [0]}], "minimum": 2});
    assert_eq!(schema(&json).cannot_read(&schema(&json)), Vec::<String>::new());
}

fn values() -> impl Strategy<Value = Value> {
    let leaf = select(vec![
        json!(null),
        json!(true),
        json!(0),
        json!(2),
        json!(2.5),
        json!(""),
        json!("ab"),
    ]);
    leaf.prop_recursive(2, 6, 3, |inner| {
        let members = prop::collection::vec((select(vec!["a", "b", "ab"]), inner.clone()), 0..3);
        prop_oneof![
            prop::collection::vec(inner, 0..3).prop_map(Value::from),
            members.prop_map(Value::from_iter)
        ]
    })
}

/// Generates random schemas. Pass `oneOf` as `alternative` only if no two different schemas are compared.
fn schemas(alternative: &'static str) -> impl Strategy<Value = Value> {
    let plain = json!([
        ["type", "integer"], ["type", ["number", "null"]], ["type", "string"], ["type", "object"], ["type", "array"],
        ["minimum", 2], ["exclusiveMaximum", 2.5], ["multipleOf", 2], ["minLength", 1], ["pattern", "^a"], ["enum", [0, "ab", []]],
        ["required", ["a"]], ["maxProperties", 1], ["dependentRequired", {"a": ["b"]}], ["minItems", 1], ["uniqueItems", true],
    ]);
    let plain: Vec<(String, Value)> = serde_json::from_value(plain).unwrap();
    let leaf = prop_oneof![
        any::<bool>().prop_map(Value::from),
        prop::collection::vec(select(plain.clone()), 0..3).prop_map(Value::from_iter),
    ];
    leaf.prop_recursive(3, 12, 3, move |inner| {
        let keywords = vec![
            "items",
            "contains",
            "additionalProperties",
            "propertyNames",
            "not",
            "if",
            "then",
            "else",
            "unevaluatedProperties",
            "unevaluatedItems",
            "allOf",
            "anyOf",
            alternative,
            "prefixItems",
            "properties",
            "patternProperties",
            "dependentSchemas",
        ];
        let nested = (select(keywords), inner.clone(), inner).prop_map(|(keyword, one, other)| {
            let value = match keyword {
                "allOf" | "anyOf" | "oneOf" | "prefixItems" => json!([one, other]),
                "properties" | "patternProperties" | "dependentSchemas" => json!({"a": one, "b": other}),
                _ => one,
            };
            (keyword.to_owned(), value)
        });
        prop::collection::vec(prop_oneof![2 => nested, 1 => select(plain.clone())], 1..4).prop_map(Value::from_iter)
    })
}

proptest! {
    #[test]
    fn validation_agrees_with_jsonschema_crate(json in schemas("oneOf"), values in prop::collection::vec(values(), 20)) {
        let (ours, theirs) = (schema(&json), jsonschema::draft202012::new(&json).unwrap());
        for value in values {
            prop_assert_eq!(check(&ours, &value).is_ok(), theirs.is_valid(&value), "{} by {}", value, json);
        }
    }

    #[test]
    fn a_schema_is_compatible_with_itself(json in schemas("oneOf")) {
        prop_assert_eq!(schema(&json).cannot_read(&schema(&json)), Vec::<String>::new(), "{}", json);
    }

    /// The reader is the writer with some keywords replaced, so that many pairs are compatible.
    #[test]
    fn reader_without_warnings_accepts_all_writer_values(
        json in schemas("anyOf"),
        others in schemas("anyOf"),
        values in prop::collection::vec(values(), 20),
    ) {
        let mut changed = json.as_object().cloned().unwrap_or_default();
        changed.extend(others.as_object().cloned().unwrap_or_default());
        let (one, other) = (schema(&json), schema(&changed.into()));
        prop_assert_eq!(one.cannot_read(&schema(&json)), Vec::<String>::new(), "{}", json);
        for (reader, writer) in [(&one, &other), (&other, &one)] {
            if reader.compatibility_warnings(writer).is_empty() {
                prop_assert!(reader.cannot_read(writer).is_empty());
                for value in values.iter().filter(|value| check(writer, value).is_ok()) {
                    prop_assert!(check(reader, value).is_ok(), "{:?} does not take {} of {:?}", reader, value, writer);
                }
            }
        }
    }
}
