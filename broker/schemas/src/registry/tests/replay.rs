use std::collections::HashMap;

use proptest::prelude::*;
use serde_json::json;

use super::{Registry, record};
use crate::registry::Record;

/// Compacts the first `cleaned` records: keeps the latest per key, and drops tombstones unless `keeps_removals`.
fn compacted(log: &[Record], cleaned: usize, keeps_removals: bool) -> Vec<Record> {
    let (old, new) = log.split_at(cleaned.min(log.len()));
    let last: HashMap<_, _> = old
        .iter()
        .enumerate()
        .map(|(place, record)| (&record.key, place))
        .collect();
    let stays =
        |(place, record): &(usize, &Record)| last[&record.key] == *place && (keeps_removals || record.value.is_some());
    old.iter()
        .enumerate()
        .filter(stays)
        .map(|(_, record)| record)
        .chain(new)
        .cloned()
        .collect()
}

proptest! {
    /// After each step, the registry restarts from a randomly compacted log.
    #[test]
    fn compaction_preserves_state_and_ids_are_never_reused(
        steps in prop::collection::vec((0..10u8, 0..2u8, 1..5usize, 0..40usize, any::<bool>()), 1..60),
    ) {
        let (mut registry, mut input) = (Registry::default(), HashMap::new());
        for (kind, subject, number, cleaned, keeps_removals) in steps {
            let path = format!("/subjects/s{subject}");
            let outcome = match kind {
                0..4 => {
                    let schema = record(&[&format!("f{number}?")]);
                    let id = registry.register(&format!("s{subject}"), schema.clone()).unwrap();
                    prop_assert_eq!(input.entry(id).or_insert(schema.clone()).clone(), schema, "the id {}", id);
                    Ok(json!(id))
                }
                4 => registry.call(&format!("DELETE {path}")),
                5 => registry.call(&format!("DELETE {path}?permanent=true")),
                6 => registry.call(&format!("DELETE {path}/versions/{number}")),
                7 => registry.call(&format!("DELETE {path}/versions/{number}?permanent=true")),
                8 => registry.send(&format!("PUT /config/s{subject}"), json!({"compatibility": "FULL"})),
                _ => registry.call(&format!("DELETE /config/s{subject}")),
            };
            prop_assert!(outcome.err().is_none_or(|code| code / 100 == 404));
            let anew = Registry::from_log(compacted(&registry.log, cleaned, keeps_removals));
            prop_assert_eq!(&anew.state, &registry.state);
            registry = anew;
        }
    }
}

#[test]
fn continues_from_topic_of_another_registry() {
    let log = [
        (r#"{"keytype":"NOOP","magic":0}"#, None),
        ("no JSON", Some("at all")),
        (
            r#"{"keytype":"CONFIG","subject":null,"magic":0}"#,
            Some(r#"{"compatibilityLevel":"NONE"}"#),
        ),
        (
            r#"{"keytype":"SCHEMA","subject":"a","version":1,"magic":0}"#,
            Some(r#"{"subject":"a","version":1,"id":21,"schema":"{\"type\": \"long\"}"}"#),
        ),
        (
            r#"{"keytype":"SCHEMA","subject":"b","version":1,"magic":1}"#,
            Some(
                r#"{"subject":"b","version":1,"id":22,"md5":"00","schemaType":"XML","schema":"<a/>","deleted":false}"#,
            ),
        ),
        (
            r#"{"keytype":"SCHEMA","subject":":.c:a","version":1,"magic":1}"#,
            Some(r#"{"subject":":.c:a","version":1,"id":21,"schema":"\"int\"","deleted":false}"#),
        ),
    ];
    let log = log.map(|(key, value)| Record {
        key: key.to_owned(),
        value: value.map(str::to_owned),
    });
    let mut registry = Registry::from_log(log);
    assert_eq!(registry.call("GET /subjects"), Ok(json!(["a"])));
    assert_eq!(registry.call("GET /config"), Ok(json!({"compatibilityLevel": "NONE"})));
    assert_eq!(registry.register("a", json!({"schema": "\"long\""})), Ok(21));
    assert_eq!(registry.register("a", json!({"schema": "\"null\""})), Ok(23));
    let written = registry.log.last().unwrap();
    assert_eq!(
        written.key,
        r#"{"keytype":"SCHEMA","subject":"a","version":2,"magic":1}"#
    );
    let value = r#"{"subject":"a","version":2,"id":23,"schema":"\"null\"","deleted":false}"#;
    assert_eq!(written.value.as_deref(), Some(value));

    // The first version's key is serialized differently from ours. It must stay deleted after compaction.
    registry.call("DELETE /subjects/a").unwrap();
    registry.call("DELETE /subjects/a?permanent=true").unwrap();
    let mut anew = Registry::from_log(compacted(&registry.log, usize::MAX, false));
    assert_eq!(anew.call("GET /subjects?deleted=true"), Ok(json!([])));
    assert_eq!(anew.register("a", json!({"schema": "\"int\""})), Ok(24));
}

#[test]
fn highest_id_survives_permanent_delete_and_compaction() {
    let mut registry = Registry::default();
    registry.register("s", record(&[])).unwrap();
    registry.call("DELETE /subjects/s").unwrap();
    registry.call("DELETE /subjects/s?permanent=true").unwrap();
    let left = compacted(&registry.log, usize::MAX, false);
    let key = r#"{"keytype":"NOOP","subject":"weir.last.id","magic":0}"#;
    assert_eq!(Vec::from_iter(left.iter().map(|record| &record.key)), [key]);
    assert_eq!(Registry::from_log(left).register("s", record(&["a"])), Ok(2));
}
