//! Interaction with changes that other programs make to a table.

use super::*;

fn populated_table() -> Table {
    let (place, keep) = (location(Arc::new(InMemory::new())), NonZeroUsize::MIN);
    run_now(write(place.clone(), keep));
    check(&place, keep)
}

/// A child of the current snapshot without a checkpoint.
fn foreign_snapshot(table: &Table) -> Snapshot {
    let current = table.metadata.current_snapshot().unwrap().clone();
    Snapshot {
        snapshot_id: 7,
        parent_snapshot_id: Some(current.snapshot_id),
        sequence_number: current.sequence_number + 1,
        summary: Default::default(),
        ..current
    }
}

#[test]
fn cleanup_deletes_only_own_files_and_honors_gc_enabled() {
    let mut table = populated_table();
    let lost = CommitAttempt {
        version: table.version,
        id: Uuid::nil(),
    };
    let files = [lost.file(names::LIST_EXT), lost.file("list.avro.bak")];
    for name in &files {
        run_now(table.put(METADATA, name, Bytes::new()));
    }
    for (enabled, left) in [("false", [true, true]), ("true", [false, true])] {
        table
            .metadata
            .properties
            .insert(metadata::GC_ENABLED.to_owned(), enabled.to_owned());
        run_now(table.clean_up());
        let all = run_now(table.metadata_files());
        assert_eq!(files.each_ref().map(|it| all.contains(it)), left);
    }
}

#[test]
fn rollback_to_foreign_snapshot_restores_its_offsets() {
    let mut table = populated_table();
    let before = table.checkpoint().unwrap().unwrap();
    table.metadata.add_snapshot(foreign_snapshot(&table), &before);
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
    assert!(run_now(table.commit(&commit)));
    let mut rolled_back = json!(table.metadata);
    rolled_back["current-snapshot-id"] = json!(7);
    table.metadata = serde_json::from_value(rolled_back).unwrap();
    assert_eq!(table.checkpoint().unwrap(), Some(before));
}

#[test]
fn catalog_update_fails_rather_than_losing_tag_or_branch() {
    let table = populated_table();
    let tagged = |id: i64| {
        let mut copy = json!(table.metadata);
        copy["refs"]["audit"] = json!({"type": "tag", "snapshot-id": id});
        table.catalog_update(copy)
    };
    assert!(tagged(table.metadata.current_snapshot().unwrap().snapshot_id).is_ok());
    assert!(tagged(7).unwrap_err().to_string().contains("\"audit\""));

    let mut copy = table.metadata.clone();
    copy.last_sequence_number += 1;
    copy.snapshots.push(Snapshot {
        manifest_list: "snap-7.avro".to_owned(),
        ..foreign_snapshot(&table)
    });
    let refusal = table.catalog_update(json!(copy)).unwrap_err().to_string();
    assert!(refusal.starts_with("another writer has committed"));
}
