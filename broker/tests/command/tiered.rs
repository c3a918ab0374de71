//! Tiered topics, with a folder as the remote store.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use crate::harness::Weir;

/// The options of a broker that tiers to this folder without delay.
pub(crate) fn tiering_options(store: &Path) -> Vec<String> {
    let settings = [
        "remote.log.storage.system.enable=true".to_owned(),
        format!("weir.remote.store={}", store.display()),
        "remote.log.manager.task.interval.ms=50".to_owned(),
        "log.retention.check.interval.ms=100".to_owned(),
        "log.segment.delete.delay.ms=100".to_owned(),
    ];
    settings.into_iter().flat_map(|it| ["--set".to_owned(), it]).collect()
}

/// Starts a broker with `tiering_options` and extra arguments.
pub(crate) fn open_tiered(data: tempfile::TempDir, store: &Path, more: &[&str]) -> Weir {
    let options = tiering_options(store);
    Weir::open(
        data,
        &[&Vec::from_iter(options.iter().map(String::as_str)), more].concat(),
    )
}

/// Creates a tiered topic of one partition with small segments, which keeps no closed segment locally once it is uploaded.
pub(crate) fn create_tiered(weir: &Weir, topic: &str, more: &[&str]) {
    let configs = [
        "remote.storage.enable=true",
        "internal.segment.bytes=8192",
        "local.retention.bytes=1",
    ];
    let configs = configs.iter().chain(more).flat_map(|it| ["-c", it]);
    weir.ok(
        &Vec::from_iter(["topic", "create", topic, "-p", "1"].into_iter().chain(configs)),
        "",
    );
}

/// Lines of about 100 bytes.
pub(crate) fn lines(numbers: std::ops::Range<usize>) -> String {
    numbers.map(|number| format!("{number:0100}\n")).collect()
}

/// Produces [`lines`], 50 at a time, so that each batch fits into a segment.
pub(crate) fn produce_lines(weir: &Weir, topic: &str, numbers: std::ops::Range<usize>) {
    for from in numbers.clone().step_by(50) {
        weir.ok(&["produce", topic], &lines(from..numbers.end.min(from + 50)));
    }
}

/// All values of a topic.
pub(crate) fn consume_all(weir: &Weir, topic: &str) -> String {
    weir.ok(&["consume", topic, "--exit"], "")
}

/// Recursively lists the files whose names end with `suffix`.
pub(crate) fn files_in(folder: &Path, suffix: &str) -> Vec<PathBuf> {
    let paths = std::fs::read_dir(folder)
        .into_iter()
        .flatten()
        .flatten()
        .map(|it| it.path());
    let mut files: Vec<_> = paths
        .flat_map(|path| match path.is_dir() {
            true => files_in(&path, suffix),
            false => Vec::from_iter(path.to_string_lossy().ends_with(suffix).then_some(path)),
        })
        .collect();
    files.sort();
    files
}

#[track_caller]
pub(crate) fn eventually(what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while !holds() {
        assert!(Instant::now() < deadline, "timed out waiting until {what}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// Waits until only the active segment of partition 0 is on the local disk.
#[track_caller]
pub(crate) fn await_tiered(weir: &Weir, topic: &str) {
    let dir = weir.data.path().join(format!("{topic}-0"));
    eventually("the closed segments are only remote", || {
        files_in(&dir, ".log").len() == 1
    });
}

#[test]
fn old_records_are_read_from_the_store_also_after_a_restart() {
    let store = tempfile::tempdir().unwrap();
    let mut weir = open_tiered(tempfile::tempdir().unwrap(), store.path(), &[]);
    create_tiered(&weir, "events", &[]);
    produce_lines(&weir, "events", 0..300);
    await_tiered(&weir, "events");
    assert_eq!(files_in(store.path(), ".segment").len(), 5);
    assert_eq!(consume_all(&weir, "events"), lines(0..300));

    assert_eq!(weir.stop(), Some(0));
    let data = std::mem::replace(&mut weir.data, tempfile::tempdir().unwrap());
    let weir = open_tiered(data, store.path(), &[]);
    assert_eq!(consume_all(&weir, "events"), lines(0..300));
    weir.ok(&["topic", "delete", "events", "--yes"], "");
    eventually("only the owner is left", || {
        files_in(store.path(), ".segment").is_empty()
    });
}

#[test]
fn imported_table_is_tiered_only_if_the_cluster_has_tiered_storage() {
    let [data, store, folder] = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let (tiered, plain) = (open_tiered(data, store.path(), &[]), Weir::start());
    let create = "topic create t -c cleanup.policy=compact -c kv.enable=true -c remote.storage.enable=true";
    tiered.ok(&Vec::from_iter(create.split_whitespace()), "");
    tiered.ok(&["kv", "put", "t", "k", r#"{"stored":1}"#], "");
    let file = folder.path().join("t.parquet").display().to_string();
    tiered.ok(&["kv", "export", "t", &file], "");
    for (weir, is_tiered) in [(&tiered, true), (&plain, false)] {
        weir.ok(&["kv", "import", "copy", &file], "");
        assert!(weir.ok(&["kv", "get", "copy", "k"], "").contains("stored"));
        let description = weir.ok(&["topic", "describe", "copy"], "");
        assert_eq!(
            description.contains("remote.storage.enable"),
            is_tiered,
            "{description}"
        );
    }
}
