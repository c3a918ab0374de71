//! What happens to tiered records over time: retention, compaction, disabling, an outage of the store, and a change of its key.

use std::path::Path;

use crate::harness::Weir;
use crate::tiered::{
    await_tiered, consume_all, create_tiered, eventually, files_in, lines, open_tiered, produce_lines,
};

/// Restarts the broker, which empties its cache.
fn restart(mut weir: Weir, store: &Path, more: &[&str]) -> Weir {
    assert_eq!(weir.stop(), Some(0));
    let data = std::mem::replace(&mut weir.data, tempfile::tempdir().unwrap());
    open_tiered(data, store, more)
}

/// A broker whose topic `events` has offsets 0 to 249 only in the store, and 250 to 299 on its disk.
fn start_with_events(store: &Path, more: &[&str]) -> Weir {
    let weir = open_tiered(tempfile::tempdir().unwrap(), store, more);
    create_tiered(&weir, "events", &[]);
    produce_lines(&weir, "events", 0..300);
    await_tiered(&weir, "events");
    weir
}

#[track_caller]
fn assert_unreadable(weir: &Weir) {
    let said = weir.cli(&["consume", "events", "--exit", "--timeout", "3"]);
    assert_eq!((said.code, said.out.as_str()), (Some(1), ""));
    assert!(said.err.contains("KAFKA_STORAGE_ERROR"), "{}", said.err);
}

fn alter(weir: &Weir, topic: &str, settings: &[&str]) -> crate::harness::CliOutput {
    let settings = settings.iter().flat_map(|it| ["--set", it]);
    weir.cli(&Vec::from_iter(
        ["topic", "alter", topic, "--yes"].into_iter().chain(settings),
    ))
}

#[test]
fn retention_counts_both_tiers_and_disabling_leaves_the_local_log() {
    let store = tempfile::tempdir().unwrap();
    let weir = start_with_events(store.path(), &[]);
    // A segment has about 5,500 bytes, and retention never shrinks the log below the limit.
    assert_eq!(alter(&weir, "events", &["retention.bytes=12000"]).code, Some(0));
    eventually("three segments have expired", || {
        files_in(store.path(), ".segment").len() == 2
    });
    assert_eq!(consume_all(&weir, "events"), lines(150..300));

    let refused = alter(&weir, "events", &["remote.storage.enable=false"]);
    assert!(
        refused.err.contains("remote.log.delete.on.disable=true"),
        "{}",
        refused.err
    );
    let disable = ["remote.storage.enable=false", "remote.log.delete.on.disable=true"];
    assert_eq!(alter(&weir, "events", &disable).code, Some(0));
    eventually("the remote segments are deleted", || {
        files_in(store.path(), ".segment").is_empty()
    });
    assert_eq!(consume_all(&weir, "events"), lines(250..300));
}

#[test]
fn an_outage_stops_only_remote_reads_and_deletes_nothing() {
    let parent = tempfile::tempdir().unwrap();
    let (store, unmounted) = (parent.path().join("store"), parent.path().join("unmounted"));
    let weir = start_with_events(&store, &[]);
    std::fs::rename(&store, &unmounted).unwrap();
    let weir = restart(weir, &store, &[]);

    produce_lines(&weir, "events", 300..450);
    assert_unreadable(&weir);
    assert_eq!(
        weir.ok(&["consume", "events", "--exit", "-o", "250"], ""),
        lines(250..450)
    );
    assert!(!store.exists());

    std::fs::rename(&unmounted, &store).unwrap();
    await_tiered(&weir, "events");
    assert_eq!(consume_all(&weir, "events"), lines(0..450));
}

#[test]
fn objects_are_encrypted_and_the_key_can_be_changed() {
    let (store, keys) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let setting = |name: &str, bytes: &[&str]| {
        let path = keys.path().join(name);
        std::fs::write(&path, Vec::from_iter(bytes.iter().map(|it| it.repeat(32))).join("\n")).unwrap();
        format!("--set=weir.remote.key.file={}", path.display())
    };
    let (old, both, new) = (
        setting("old", &["01"]),
        setting("both", &["02", "01"]),
        setting("new", &["02"]),
    );
    let weir = start_with_events(store.path(), &[&old]);
    for segment in files_in(store.path(), ".segment") {
        assert!(!std::fs::read(segment).unwrap().windows(20).any(|it| it == [b'0'; 20]));
    }

    let weir = restart(weir, store.path(), &[&new]);
    assert_unreadable(&weir);

    let owner = || std::fs::read(store.path().join("owner")).unwrap();
    let sealed_with_old = owner();
    let weir = restart(weir, store.path(), &[&both]);
    eventually("the data key is sealed with the new key", || owner() != sealed_with_old);
    produce_lines(&weir, "events", 300..400);
    await_tiered(&weir, "events");

    let weir = restart(weir, store.path(), &[&new]);
    assert_eq!(consume_all(&weir, "events"), lines(0..400));
}

#[test]
fn a_compacted_topic_is_compacted_in_the_store() {
    let store = tempfile::tempdir().unwrap();
    let more = ["--set", "log.cleaner.backoff.ms=100"];
    let weir = open_tiered(tempfile::tempdir().unwrap(), store.path(), &more);
    create_tiered(
        &weir,
        "users",
        &["cleanup.policy=compact", "min.cleanable.dirty.ratio=0.01"],
    );
    let version = |number: usize| String::from_iter((0..50).map(|key| format!("k{key}:{number:0100}\n")));
    for number in 0..6 {
        weir.ok(&["produce", "users", "-K", ":"], &version(number));
    }
    await_tiered(&weir, "users");
    // The last version is in the active segment, which is not compacted.
    eventually("older versions are gone", || {
        weir.ok(&["consume", "users", "--exit", "-K", ":"], "") == version(4) + &version(5)
    });
    eventually("their objects are deleted", || {
        files_in(store.path(), ".segment").len() == 1
    });

    let disable = ["remote.storage.enable=false", "remote.log.delete.on.disable=true"];
    for (settings, problem) in [
        (&["cleanup.policy=delete"][..], "compact cannot be added to or removed"),
        (&["kv.enable=true"], "cannot become a table"),
        (&[disable[0], disable[1], "kv.enable=true"], "cannot become a table"),
    ] {
        let said = alter(&weir, "users", settings);
        assert!(
            said.code == Some(1) && said.err.contains(problem),
            "{settings:?}: {}",
            said.err
        );
    }
}

#[test]
fn uploads_make_no_produce_request_fail() {
    let store = tempfile::tempdir().unwrap();
    let weir = start_with_events(store.path(), &[]);
    let errors = || {
        let metrics = weir.metrics();
        let series = r#"weir_request_errors_total{api="Produce"}"#;
        let line = metrics.lines().find(|it| it.starts_with(series));
        line.expect(series).to_owned()
    };
    let before = errors();
    std::thread::scope(|scope| {
        for _ in 0..3 {
            scope.spawn(|| produce_lines(&weir, "events", 0..2_000));
        }
    });
    assert_eq!(errors(), before);
}
