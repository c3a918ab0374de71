use serde_json::{Value, json};

use super::{Registry, record};
use crate::ValidationError;
use crate::registry::{Record, ValueError, Values};

fn merge(mut body: Value, more: Value) -> Value {
    body.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    body
}

#[test]
fn equivalent_schemas_share_one_id_across_subjects() {
    let mut registry = Registry::default();
    assert_eq!(
        registry.register("a", json!({"schema": r#"{"type": "string"}"#})),
        Ok(1)
    );
    assert_eq!(
        registry.register("a", json!({"schema": "\"string\"", "references": null})),
        Ok(1)
    );
    assert_eq!(registry.register("b%2Fc", json!({"schema": " \"string\" "})), Ok(1));
    assert_eq!(registry.log.len(), 2);
    assert_eq!(registry.call("GET /subjects"), Ok(json!(["a", "b/c"])));
    assert_eq!(registry.call("GET /subjects?offset=1&limit=-1"), Ok(json!(["b/c"])));
    assert_eq!(registry.call("GET /schemas/ids/1"), Ok(json!({"schema": "\"string\""})));
    assert_eq!(registry.call("GET /schemas/ids/1/subjects"), Ok(json!(["a", "b/c"])));
    let first = json!({"subject": "a", "version": 1, "id": 1, "schema": "\"string\""});
    assert_eq!(registry.call("GET /subjects/a/versions/latest"), Ok(first.clone()));
    assert_eq!(
        registry.send("POST /subjects/a", json!({"schema": "\"string\""})),
        Ok(first)
    );
    for (line, code) in [
        ("GET /subjects/x/versions", 40401),
        ("GET /subjects/a/versions/2", 40402),
        ("GET /schemas/ids/2", 40403),
        ("GET /subjects/a/versions/0", 42202),
        ("GET /subjects/:.other:a/versions", 42208),
        ("GET /config/a", 40408),
        ("GET /mode/a", 40409),
        ("PATCH /subjects/a", 405),
        ("GET /associations/resources/-/a", 404),
    ] {
        assert_eq!(registry.call(line), Err(code), "{line}");
    }
    assert_eq!(registry.send("POST /subjects/a", record(&[])), Err(40403));
    assert_eq!(registry.register("a", json!({"schema": "{"})), Err(42201));
    assert_eq!(
        registry.register("a", json!({"schema": "{}", "schemaType": "XML"})),
        Err(42201)
    );
}

#[test]
fn normalize_ignores_member_order() {
    let mut registry = Registry::default();
    let json = |text: &str| json!({"schemaType": "JSON", "schema": text});
    let (one, other) = (
        json(r#"{"type":"string","title":"t"}"#),
        json(r#"{"title":"t","type":"string"}"#),
    );
    assert_eq!(registry.register("a", one), Ok(1));
    assert_eq!(registry.send("POST /subjects/a", other.clone()), Err(40403));
    assert!(registry.send("POST /subjects/a?normalize=True", other.clone()).is_ok());
    registry.send("PUT /config", json!({"normalize": true})).unwrap();
    assert_eq!(registry.register("a", other), Ok(1));
}

#[test]
fn enforces_each_compatibility_level() {
    // With versions [a] and [a?] registered: whether each level accepts the schemas [], [a, b] and [a, b?].
    for (level, taken) in [
        ("NONE", [true, true, true]),
        ("BACKWARD", [true, false, true]),
        ("BACKWARD_TRANSITIVE", [true, false, true]),
        ("FORWARD", [true, true, true]),
        ("FORWARD_TRANSITIVE", [false, true, true]),
        ("FULL", [true, false, true]),
        ("FULL_TRANSITIVE", [false, false, true]),
    ] {
        let mut registry = Registry::default();
        registry.register("s", record(&["a"])).unwrap();
        registry.register("s", record(&["a?"])).unwrap();
        registry
            .send("PUT /config/s", json!({"compatibility": level.to_lowercase()}))
            .unwrap();
        for (fields, is_taken) in [&[][..], &["a", "b"], &["a", "b?"]].into_iter().zip(taken) {
            let verdict = registry
                .send("POST /compatibility/subjects/s/versions?verbose=true", record(fields))
                .unwrap();
            assert_eq!(verdict["is_compatible"], is_taken, "{level} {fields:?}");
            assert_eq!(verdict["messages"] == json!([]), is_taken);
            let registered = Registry::from_log(registry.log.clone()).register("s", record(fields));
            assert_eq!(
                registered,
                if is_taken { Ok(3) } else { Err(409) },
                "{level} {fields:?}"
            );
        }
    }
    let mut registry = Registry::default();
    registry.register("s", record(&[])).unwrap();
    registry.register("s", record(&["a?"])).unwrap();
    registry
        .send("PUT /config", json!({"compatibility": "BACKWARD_TRANSITIVE"}))
        .unwrap();
    assert_eq!(registry.register("s", record(&["a"])), Err(409));
    let against_latest = registry.send("POST /compatibility/subjects/s/versions/latest", record(&["a"]));
    assert_eq!(against_latest, Ok(json!({"is_compatible": true})));
    assert_eq!(registry.send("PUT /config", json!({"compatibility": "UP"})), Err(42203));
    assert_eq!(registry.send("PUT /config", json!({"alias": "t"})), Err(42205));
}

#[test]
fn referencedby_omits_hidden_subjects() {
    let mut registry = Registry::default();
    registry.register("inner", record(&["a"])).unwrap();
    let references = json!([{"name": "R", "subject": "inner", "version": 1}]);
    let outer = json!({"schema": r#"["null","R"]"#, "references": references});
    registry.register("outer", outer).unwrap();
    let mut registry = Registry::from_log(registry.log.into_iter().map(|mut record| {
        record.key = record.key.replace("outer", "secret");
        record.value = record.value.map(|value| value.replace("outer", "secret"));
        record
    }));
    assert_eq!(
        registry.call("GET /subjects/inner/versions/1/referencedby"),
        Ok(json!([]))
    );
    assert_eq!(registry.call("DELETE /subjects/inner"), Err(42206));
}

#[test]
fn delete_is_soft_then_permanent_and_blocked_by_references() {
    let mut registry = Registry::default();
    registry.register("inner", record(&["a"])).unwrap();
    let references = json!([{"name": "R", "subject": "inner", "version": -1}]);
    let outer = json!({"schema": r#"["null","R"]"#, "references": references});
    assert_eq!(registry.register("outer", outer.clone()), Ok(2));
    for (line, answer) in [
        ("GET /subjects/inner/versions/1/referencedby", Ok(json!([2]))),
        ("DELETE /subjects/inner", Err(42206)),
        ("DELETE /subjects/outer?permanent=true", Err(40405)),
        ("DELETE /subjects/outer/versions/1?permanent=true", Err(40407)),
        ("DELETE /subjects/outer/versions/latest", Ok(json!(1))),
        ("DELETE /subjects/outer/versions/1", Err(40406)),
        ("DELETE /subjects/inner", Ok(json!([1]))),
        ("DELETE /subjects/inner", Err(40404)),
        ("GET /subjects", Ok(json!([]))),
        ("GET /subjects?deleted=true", Ok(json!(["inner", "outer"]))),
        ("GET /schemas/ids/2/schema", Ok(json!(["null", "R"]))),
        ("DELETE /subjects/inner?permanent=true", Err(42206)),
        ("DELETE /subjects/outer?permanent=true", Ok(json!([1]))),
        ("GET /schemas/ids/2", Err(40403)),
    ] {
        assert_eq!(registry.call(line), answer, "{line}");
    }
    assert_eq!(registry.register("outer", outer), Err(42201));
    assert_eq!(registry.register("inner", record(&["a"])), Ok(1));
    assert_eq!(registry.call("GET /subjects/inner/versions"), Ok(json!([2])));
}

#[test]
fn enforces_import_and_readonly_modes() {
    let mut registry = Registry::default();
    let at = |fields, id, version| merge(record(fields), json!({"id": id, "version": version}));
    assert_eq!(registry.register("s", at(&["a"], 70, 5)), Err(42205));
    registry.register("old", record(&[])).unwrap();
    assert_eq!(registry.send("PUT /mode", json!({"mode": "IMPORT"})), Err(42205));
    registry.send("PUT /mode/s", json!({"mode": "IMPORT"})).unwrap();
    assert_eq!(registry.register("s", at(&["a"], 70, 5)), Ok(70));
    assert_eq!(registry.register("s", at(&["b"], 60, 4)), Ok(60));
    for refused in [at(&["c"], 70, 6), at(&["c"], 71, 5), record(&["c"])] {
        assert_eq!(registry.register("s", refused), Err(42205));
    }
    assert_eq!(registry.call("DELETE /mode/s"), Ok(json!({"mode": "IMPORT"})));
    assert_eq!(registry.register("s", record(&["a", "c?"])), Ok(71));
    registry.send("PUT /mode", json!({"mode": "READONLY"})).unwrap();
    assert_eq!(registry.register("s", record(&["a"])), Ok(70));
    assert_eq!(registry.register("t", record(&["a"])), Err(42205));
    assert_eq!(registry.call("DELETE /subjects/s"), Err(42205));
    registry.send("PUT /mode/t", json!({"mode": "READWRITE"})).unwrap();
    assert_eq!(registry.register("t", record(&["a"])), Ok(70));
    registry
        .send("PUT /mode", json!({"mode": "READONLY_OVERRIDE"}))
        .unwrap();
    assert_eq!(registry.register("t", record(&[])), Err(42205));
    assert_eq!(registry.send("PUT /mode", json!({"mode": "ANY"})), Err(42204));
}

#[test]
fn subject_mode_reports_global_override() {
    let mut registry = Registry::default();
    let [own, global] = ["READWRITE", "READONLY_OVERRIDE"].map(|mode| json!({"mode": mode}));
    registry.send("PUT /mode/s", own.clone()).unwrap();
    registry.send("PUT /mode", global.clone()).unwrap();
    for line in ["GET /mode/s", "GET /mode/s?defaultToGlobal=true", "GET /mode/other"] {
        assert_eq!(registry.call(line), Ok(global.clone()), "{line}");
    }
    registry.send("PUT /mode", json!({"mode": "READONLY"})).unwrap();
    assert_eq!(registry.call("GET /mode/s"), Ok(own));
}

#[test]
fn new_version_inherits_metadata_and_rules() {
    let mut registry = Registry::default();
    let beside = json!({"metadata": {"properties": {"major": "2"}}, "ruleSet": {"domainRules": [{"name": "encrypt"}]}});
    registry.register("s", merge(record(&[]), beside.clone())).unwrap();
    assert_eq!(registry.register("s", record(&[])), Ok(1));
    assert_eq!(registry.register("s", record(&["a?"])), Ok(2));
    let found = registry.call("GET /subjects/s/metadata?key=major&value=2").unwrap();
    assert_eq!((&found["id"], &found["ruleSet"]), (&json!(2), &beside["ruleSet"]));
}

#[test]
fn hides_unauthorized_subjects() {
    let mut registry = Registry::from_log([Record {
        key: r#"{"keytype":"SCHEMA","subject":"secret","version":1,"magic":1}"#.to_owned(),
        value: Some(json!({"id": 1, "schema": r#"{"type":"record","name":"R","fields":[]}"#}).to_string()),
    }]);
    assert_eq!(registry.call("GET /subjects"), Ok(json!([])));
    assert_eq!(registry.call("GET /schemas"), Ok(json!([])));
    assert_eq!(registry.call("GET /schemas/ids/1"), Err(40301));
    let referring = json!({"schema": "\"R\"", "references": [{"name": "R", "subject": "secret", "version": 1}]});
    assert_eq!(registry.register("mine", referring), Err(40301));
    assert_eq!(registry.register("mine", record(&[])), Ok(1));
    assert_eq!(registry.call("GET /schemas/ids/1/subjects"), Ok(json!(["mine"])));
}

#[test]
fn values_must_match_live_version_of_subject() {
    let mut registry = Registry::default();
    registry.register("t-value", record(&["a"])).unwrap();
    registry.register("other", record(&["b"])).unwrap();
    let check = |registry: &Registry, in_passing: bool, value: &[u8]| {
        let values = match in_passing {
            true => Values::in_passing(&registry.state, &registry.cache, value.len()),
            false => Values::new(&registry.state, &registry.cache, value.len()),
        };
        values.check_all("t-value", [None, Some(value)].into_iter())
    };
    let good = [0, 0, 0, 0, 1, 2];
    assert_eq!(check(&registry, true, &good), Err((1, ValueError::TakesLonger)));
    assert_eq!(
        (check(&registry, false, &good), check(&registry, true, &good)),
        (Ok(()), Ok(()))
    );
    assert_eq!(check(&registry, true, b"{}"), Err((1, ValueError::NotFramed)));
    assert!(matches!(
        check(&registry, true, &[0, 0, 0, 0, 2, 2]),
        Err((1, ValueError::Unknown { id: 2, .. }))
    ));
    assert!(matches!(
        check(&registry, true, &good[..5]),
        Err((1, ValueError::Mismatch(1, ValidationError::Wrong { .. })))
    ));
    registry.call("DELETE /subjects/t-value").unwrap();
    assert!(matches!(
        check(&registry, true, &good),
        Err((1, ValueError::Unknown { id: 1, .. }))
    ));
    let shown = Values::new(&registry.state, &registry.cache, 0).json_of(&good);
    assert_eq!(shown.as_deref(), Ok(r#"{"a":1}"#));
}

#[test]
fn an_unsafe_change_that_confluent_accepts_gets_a_warning() {
    let body = |schema: serde_json::Value| json!({"schemaType": "JSON", "schema": schema.to_string()});
    let mut registry = Registry::default();
    registry.register("s", body(json!({"type": "object"}))).unwrap();
    let stricter = body(json!({"type": "object", "required": ["a"]}));
    let tested = registry
        .send("POST /compatibility/subjects/s/versions?verbose=true", stricter.clone())
        .unwrap();
    assert_eq!(
        (&tested["is_compatible"], &tested["messages"]),
        (&json!(true), &json!([]))
    );
    let registered = registry.send("POST /subjects/s/versions", stricter).unwrap();
    assert_eq!(
        (&registered["id"], &registered["warnings"]),
        (&json!(2), &tested["warnings"])
    );
    assert!(
        tested["warnings"][0]
            .as_str()
            .unwrap()
            .contains("REQUIRED_ATTRIBUTE_ADDED at /a")
    );
    let relaxed = registry.send("POST /subjects/s/versions", body(json!({}))).unwrap();
    assert_eq!(relaxed.get("warnings"), None);
}
