//! What other programs have done to a table.

use super::*;

fn written() -> Table {
    let (place, keep) = (place(Arc::new(InMemory::new())), NonZeroUsize::MIN);
    at_once(write(place.clone(), keep));
    check(&place, keep)
}

/// A snapshot on top of the current one that says nothing of offsets.
fn foreign(table: &Table) -> Snapshot {
    let current = table.metadata.current().unwrap().clone();
    Snapshot {
        snapshot_id: 7,
        parent_snapshot_id: Some(current.snapshot_id),
        sequence_number: current.sequence_number + 1,
        summary: Default::default(),
        ..current
    }
}

#[test]
fn only_our_own_files_are_swept_and_only_where_the_table_lets_them_go() {
    let mut table = written();
    let lost = Attempt {
        version: table.version,
        id: Uuid::nil(),
    };
    let files = [lost.file(names::LIST), lost.file("list.avro.bak")];
    for name in &files {
        at_once(table.put(METADATA, name, Bytes::new()));
    }
    for (enabled, left) in [("false", [true, true]), ("true", [false, true])] {
        table
            .metadata
            .properties
            .insert(metadata::GC_ENABLED.to_owned(), enabled.to_owned());
        at_once(table.tidy());
        let all = at_once(table.metadata_files());
        assert_eq!(files.each_ref().map(|it| all.contains(it)), left);
    }
}

#[test]
fn a_rollback_to_a_snapshot_of_others_goes_back_to_its_offsets() {
    let mut table = written();
    let before = table.checkpoint().unwrap().unwrap();
    table.metadata.add(foreign(&table), &before);
    table.keep = NonZeroUsize::new(2).unwrap();
    let schema = table.schema().unwrap();
    let commit = Commit {
        schema: &schema,
        file: &crate::rows::write(&schema, &[]).unwrap(),
        checkpoint: &Checkpoint {
            offsets: vec![END + 1],
            ..before.clone()
        },
        now_ms: 0,
    };
    assert!(at_once(table.commit(&commit)));
    let mut rolled_back = json!(table.metadata);
    rolled_back["current-snapshot-id"] = json!(7);
    table.metadata = serde_json::from_value(rolled_back).unwrap();
    assert_eq!(table.checkpoint().unwrap(), Some(before));
}

#[test]
fn a_catalog_loses_no_tag_and_no_branch_unsaid() {
    let table = written();
    let tagged = |id: i64| {
        let mut copy = json!(table.metadata);
        copy["refs"]["audit"] = json!({"type": "tag", "snapshot-id": id});
        table.changes_of(copy)
    };
    assert!(tagged(table.metadata.current().unwrap().snapshot_id).is_ok());
    assert!(tagged(7).unwrap_err().to_string().contains("\"audit\""));

    let mut copy = table.metadata.clone();
    copy.last_sequence_number += 1;
    copy.snapshots.push(Snapshot {
        manifest_list: "snap-7.avro".to_owned(),
        ..foreign(&table)
    });
    let refusal = table.changes_of(json!(copy)).unwrap_err().to_string();
    assert!(refusal.starts_with("another writer has committed"));
}
