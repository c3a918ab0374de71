//! Schema changes in a catalog, and in the table's own files.

use serde_json::Value;

use super::*;

type Columns<'c> = &'c [(i32, &'c str)];

const FIRST: Columns<'_> = &[(11, "a"), (12, "b")];

/// Metadata that has had these schemas, in this order.
fn history(base: &Metadata, schemas: &[Columns<'_>]) -> Metadata {
    let mut metadata = base.clone();
    metadata.schemas.clear();
    for (columns, schema_id) in schemas.iter().zip(0..) {
        let mut fields = Schema::builtin().as_array().unwrap().clone();
        for (id, name) in *columns {
            fields.push(json!({"id": id, "name": name, "required": false, "type": "string"}));
            metadata.last_column_id = metadata.last_column_id.max(*id);
        }
        metadata
            .schemas
            .push(json!({"type": "struct", "schema-id": schema_id, "fields": fields}));
        metadata.current_schema_id = schema_id;
    }
    metadata
}

/// The schema updates for a catalog.
fn updates(ours: &[Columns<'_>], theirs: &[Columns<'_>]) -> Result<Vec<Value>> {
    let mut table = run_now(Table::open(location(Arc::new(InMemory::new())), NonZeroUsize::MIN));
    let copy = json!(history(&table.metadata, theirs));
    table.metadata = history(&table.metadata, ours);
    let request = table.catalog_update(copy.clone())?.unwrap();
    let requirement = json!({"type": "assert-current-schema-id", "current-schema-id": copy["current-schema-id"]});
    assert!(request["requirements"].as_array().unwrap().contains(&requirement));
    let all = request["updates"].as_array().unwrap().iter();
    Ok(all.filter(|it| it["action"] != "set-properties").cloned().collect())
}

#[test]
fn a_schema_change_through_the_catalog_is_refused() {
    let next: Columns<'_> = &[(11, "a"), (12, "b"), (13, "city")];
    let added: Columns<'_> = &[(11, "a"), (12, "b"), (13, "note")];
    let (renamed, dropped): (Columns<'_>, Columns<'_>) = (&[(11, "a"), (12, "c")], &[(11, "a")]);
    for theirs in [
        &[FIRST, added][..],
        &[FIRST, added, FIRST],
        &[FIRST, renamed],
        &[FIRST, dropped],
    ] {
        // Before and after the table has used the next id.
        for ours in [&[dropped, FIRST][..], &[dropped, FIRST, next]] {
            let problem = updates(ours, theirs).unwrap_err();
            assert!(problem.to_string().contains("changed through the catalog"), "{problem}");
            assert!(!problem.may_pass());
        }
    }
}

#[test]
fn additions_renames_and_drops_reach_the_catalog() {
    assert!(updates(&[FIRST], &[FIRST]).unwrap().is_empty());
    let added: Columns<'_> = &[(11, "a"), (12, "b"), (13, "c")];
    let (renamed, dropped): (Columns<'_>, Columns<'_>) = (&[(11, "a"), (12, "c")], &[(11, "a")]);
    // In the first case the catalog's schema has expired in the table.
    for ours in [&[added][..], &[FIRST, added], &[FIRST, renamed], &[FIRST, dropped]] {
        let updates = updates(ours, &[FIRST]).unwrap();
        let sent = updates[0]["schema"]["fields"].as_array().unwrap().iter().skip(7);
        let names = ours[ours.len() - 1].iter().map(|(_, name)| *name);
        assert!(sent.map(|it| it["name"].as_str().unwrap()).eq(names));
        assert_eq!(updates[1], json!({"action": "set-current-schema", "schema-id": -1}));
    }
    let back = updates(&[FIRST, renamed, FIRST], &[FIRST, renamed]).unwrap();
    assert_eq!(back, [json!({"action": "set-current-schema", "schema-id": 0})]);
}
