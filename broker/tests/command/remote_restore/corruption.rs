//! `--accept-loss` with missing and corrupt objects.

use std::path::PathBuf;

use super::*;

/// Creates a topic, and returns the folder of its partition in the store.
fn remote_dir_of(store: &Path, create: impl FnOnce()) -> PathBuf {
    let folders = || {
        fs::read_dir(store)
            .unwrap()
            .map(|it| it.unwrap().path().join("0"))
            .filter(|it| it.exists())
    };
    let known = Vec::from_iter(folders());
    create();
    eventually("the topic has objects", || folders().count() > known.len());
    folders().find(|it| !known.contains(it)).unwrap()
}

fn flip_bit(path: &Path) {
    let mut bytes = fs::read(path).unwrap();
    bytes[70] ^= 1;
    fs::write(path, bytes).unwrap();
}

#[test]
fn only_the_damaged_segments_are_lost() {
    /// Corrupts a partition, given its three segments and all its manifests.
    type Corruption = fn(&[PathBuf], &[PathBuf]);
    fn remove(paths: &[PathBuf]) {
        paths.iter().for_each(|it| fs::remove_file(it).unwrap());
    }
    let cases: [(&str, Corruption, &[usize]); 8] = [
        ("first", |segments, _| remove(&segments[..1]), &[50, 100]),
        ("all", |segments, _| remove(segments), &[]),
        (
            "truncated",
            |segments, _| fs::write(&segments[2], "x").unwrap(),
            &[0, 50],
        ),
        ("flipped", |segments, _| flip_bit(&segments[1]), &[0, 100]),
        ("no-manifest", |_, manifests| remove(manifests), &[0, 50, 100]),
        ("old-manifest", |_, manifests| remove(&manifests[1..]), &[0, 50, 100]),
        (
            "corrupt-manifest",
            |_, manifests| flip_bit(manifests.last().unwrap()),
            &[0, 50, 100],
        ),
        (
            "both",
            |segments, manifests| remove(&[&segments[1..2], manifests].concat()),
            &[0, 100],
        ),
    ];
    let store = tempdir().unwrap();
    let store = store.path();
    let old = open_tiered(tempdir().unwrap(), store, &[]);
    let folders = cases.map(|(topic, ..)| {
        let folder = remote_dir_of(store, || create_tiered(&old, topic, &["file.delete.delay.ms=3600000"]));
        produce_lines(&old, topic, 0..200);
        folder
    });
    cases.iter().for_each(|(topic, ..)| await_tiered(&old, topic));
    await_restorable(
        store,
        &["--topic=both"],
        &[("/tiered_topics/0/not_uploaded_offsets", json!(50))],
    );
    drop(old);
    for ((_, damage, _), folder) in cases.iter().zip(&folders) {
        damage(&files_in(folder, ".segment"), &files_in(&folder.join("manifest"), ""));
    }

    let objects = files_in(store, "");
    assert_refused(store, &[], "offsets 0 to 49 are lost");
    let (copy, _) = restore(store, &["--accept-loss", "--read-only"]);
    restore(store, &["--accept-loss", "--dry-run"]);
    assert_eq!(files_in(store, ""), objects);
    let (data, report) = restore(store, &["--accept-loss", "--deep", "--force"]);
    assert_eq!(report["damage"].as_array().unwrap().len(), cases.len(), "{report}");
    let (copy, new) = (Weir::open(copy, &[]), open_tiered(data, store, &[]));
    for (topic, _, kept) in cases {
        let kept: String = kept.iter().map(|from| lines(*from..from + 50)).collect();
        assert_eq!(consume_all(&copy, topic), kept, "{topic}");
        assert_eq!(consume_all(&new, topic), kept, "{topic}");
        produce_lines(&new, topic, 150..250);
        await_tiered(&new, topic);
        assert_eq!(consume_all(&new, topic), kept + &lines(150..250), "{topic}");
    }
    assert!(run(&new, "remote verify --deep").contains("no problems"));

    drop(new);
    fs::remove_dir_all(store.join("state")).unwrap();
    let (data, _) = restore(store, &["--accept-loss", "--force"]);
    let owner = fs::read(store.join("owner")).unwrap();
    restore(store, &[]);
    assert_eq!(fs::read(store.join("owner")).unwrap(), owner);
    assert_eq!(
        consume_all(&open_tiered(data, store, &[]), "no-manifest"),
        lines(0..200)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_keeps_the_outcomes_of_transactions_whose_markers_are_corrupt() {
    let store = tempdir().unwrap();
    let store = store.path();
    let old = open_tiered(
        tempdir().unwrap(),
        store,
        &["--set", "transaction.state.log.num.partitions=1"],
    );
    run(
        &old,
        &format!("kv create rows -p 1 -c {TIERED} -c internal.segment.bytes=8192 -c min.compaction.lag.ms=3600000"),
    );
    let padding = json!({"padding": "x".repeat(5_000)});
    let begin_segment = |key: &str| old.ok(&["produce", "rows", "-K", "="], &format!("{key}={padding}\n"));
    begin_segment("first");
    let committed = Transaction::begin(&old, "committed", &["rows"]).await;
    let aborted = Transaction::begin(&old, "aborted", &["rows"]).await;
    begin_segment("lost");
    committed.end(true).await;
    aborted.end(false).await;
    eventually("the markers are written", || {
        old.json(&["topic", "describe", "rows"])[0]["partitions"][0]["latest"] == 6
    });
    begin_segment("last");
    run(&old, "config set --topic rows segment.ms=1");
    await_restorable(store, &[], &[("/tiered_topics/0/end_offsets", json!([7]))]);
    drop(old);
    let segments = files_in(store, ".segment");
    flip_bit(
        segments
            .iter()
            .find(|it| it.to_string_lossy().contains(&format!("-{:020}-", 3)))
            .unwrap(),
    );

    assert_refused(store, &[], "may have an older value again");
    let new = open_tiered(restore(store, &["--accept-loss", "--force"]).0, store, &[]);
    assert_eq!(
        new.ok(&["consume", "rows", "-e", "-f", "%k "], ""),
        "first committed last "
    );
    let statuses = ["first", "committed", "aborted", "lost", "last"]
        .map(|key| http(&new, &format!("GET /kv/rows/{key}"), &[], "").status);
    assert_eq!(statuses, [200, 200, 404, 404, 200]);
}
