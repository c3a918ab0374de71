//! Restores from the store of a running cluster, and of only some topics.

use super::*;

#[test]
fn restore_takes_over_running_cluster_only_with_force() {
    let store = tempdir().unwrap();
    let store = store.path();
    // This interval gives the broker five seconds of slack to respond to the restore's liveness probe.
    let running = open_tiered(
        tempdir().unwrap(),
        store,
        &["--set", "remote.log.manager.task.interval.ms=1500"],
    );
    create_tiered(&running, "events", &[]);
    produce_lines(&running, "events", 0..100);
    await_restorable(store, &[], &[("/tiered_topics/0/end_offsets", json!([50]))]);
    assert_refused(store, &["--topic=events"], "is still running");

    let owner = fs::read(store.join("owner")).unwrap();
    let copy = Weir::open(restore(store, &["--topic=events", "--read-only"]).0, &[]);
    assert_eq!(consume_all(&copy, "events"), lines(0..50));
    assert_eq!(fs::read(store.join("owner")).unwrap(), owner);
    restore(store, &["--force"]);
    assert_ne!(fs::read(store.join("owner")).unwrap(), owner);
}

#[test]
fn a_full_restore_after_a_partial_one_has_all_settings_and_offsets() {
    let store = tempdir().unwrap();
    let (store, options) = (store.path(), ["--set", "offsets.topic.num.partitions=1"]);
    let old = open_tiered(tempdir().unwrap(), store, &options);
    run(&old, "topic create local -p 2");
    run(&old, &format!("kv create rows -p 1 -c {TIERED} -c segment.ms=1"));
    old.ok(&["produce", "rows", "-K", "="], "ana={}\n");
    for topic in ["chosen", "deleted", "other"] {
        create_tiered(&old, topic, &["retention.ms=987654321"]);
    }
    produce_lines(&old, "other", 0..100);
    run(&old, "group reset g --topic other --to-offset 7 --execute");
    let wanted = [
        ("/tiered_topics/2/end_offsets", json!([50])),
        ("/tiered_topics/3/end_offsets", json!([1])),
        ("/groups", json!(1)),
    ];
    await_restorable(store, &[], &wanted);
    drop(old);

    let partial = open_tiered(restore(store, &["--topic=chosen,deleted"]).0, store, &[]);
    run(&partial, "topic delete deleted --yes");
    run(&partial, "topic create marker -p 1");
    await_restorable(store, &["--topic=marker"], &[("/topics", json!(1))]);
    // The next controller finds the omitted topics in its own cluster's state.
    let partial = open_tiered(kill(partial), store, &[]);
    run(&partial, "topic create new -p 1");
    await_restorable(store, &["--topic=new"], &[("/topics", json!(1))]);
    drop(partial);

    let (data, report) = restore(store, &[]);
    assert_eq!(report["empty_topics"], json!(["local", "marker", "new"]));
    assert_eq!(report["topics"], 6);
    let full = open_tiered(data, store, &[]);
    assert!(
        full.json(&["topic", "describe", "other"])
            .to_string()
            .contains("987654321")
    );
    assert_eq!(full.json(&["group", "describe", "g"])[0]["offsets"][0]["committed"], 7);
    assert_eq!(http(&full, "GET /kv/rows/ana", &[], "").status, 200);
}
