//! `weir remote verify` and `weir remote repair`, and the offline tools and unclean recovery on a tiered topic.

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use tempfile::{TempDir, tempdir};

use crate::harness::{CliOutput, Weir, captured, log, weir};
use crate::nodes::quorum::{Nodes, is_full_size};
use crate::remote_restore::Transaction;
use crate::tiered::{
    await_tiered, consume_all, create_tiered, eventually, files_in, lines, open_tiered, produce_lines, tiering_options,
};

/// Starts a broker with offsets 0..150 in three remote segments, and 150..200 on its disk.
fn start_with_events(more: &[&str]) -> (Weir, TempDir) {
    let store = tempdir().unwrap();
    let weir = open_tiered(tempdir().unwrap(), store.path(), more);
    create_tiered(&weir, "events", &[]);
    produce_lines(&weir, "events", 0..200);
    await_tiered(&weir, "events");
    (weir, store)
}

fn stop_cleanly(mut weir: Weir) -> TempDir {
    assert_eq!(weir.stop(), Some(0));
    std::mem::replace(&mut weir.data, tempdir().unwrap())
}

/// Runs `weir remote verify` directly on the store, without a cluster.
fn verify(store: &Path, more: &[&str]) -> CliOutput {
    captured(
        weir()
            .args(["remote", "verify", "--store"])
            .arg(store)
            .args(more)
            .output()
            .unwrap(),
    )
}

fn remote_end(store: &Path) -> Value {
    let report: Value = serde_json::from_str(&verify(store, &["--json"]).out).unwrap_or_default();
    report["partitions"][0]["remote_end"].clone()
}

fn flip_bit(path: &Path) {
    let mut bytes = fs::read(path).unwrap();
    bytes[200] ^= 1;
    fs::write(path, bytes).unwrap();
}

#[track_caller]
fn assert_output(said: &CliOutput, code: i32, text: &str) {
    let CliOutput { out, err, .. } = said;
    assert!(
        said.code == Some(code) && (out.contains(text) || err.contains(text)),
        "{:?}: {out}{err}",
        said.code
    );
}

#[test]
fn lost_and_corrupt_objects_of_an_encrypted_store_are_found_and_repaired() {
    let key = tempfile::NamedTempFile::new().unwrap();
    fs::write(key.path(), "07".repeat(32)).unwrap();
    let (with_key, setting) = (
        ["--key-file", key.path().to_str().unwrap()],
        format!("weir.remote.key.file={}", key.path().display()),
    );
    let (weir, store) = start_with_events(&["--set", &setting]);
    let check = |more: &[&str]| verify(store.path(), &[&with_key, more].concat());
    assert_output(&verify(store.path(), &[]), 2, "the store is encrypted");
    assert_output(&check(&["other"]), 1, "the store has no topic other");
    let report = weir.json(&[&["remote", "verify", "events", "--deep"], &with_key[..]].concat());
    let found = &report["partitions"][0];
    assert_eq!(
        [&found["log_start"], &found["remote_end"], &found["segments"]],
        [0, 150, 3]
    );
    assert_eq!((&report["consistent"], &found["problems"]), (&json!(true), &json!([])));

    let segments = files_in(store.path(), ".segment");
    fs::remove_file(store.path().join("owner")).unwrap();
    assert_output(&check(&[]), 1, "has no `owner` object");
    assert_output(&weir.cli(&["remote", "repair"]), 0, "store: repaired");
    fs::remove_dir_all(segments[0].ancestors().nth(2).unwrap().join("manifest")).unwrap();
    assert_output(&check(&[]), 1, "/0/manifest is missing");
    assert_output(&weir.cli(&["remote", "repair", "events-0"]), 0, "events-0: repaired");
    assert_output(&check(&["--deep"]), 0, "no problems in 1 partition");

    // A zeroed segment, like an archived one, is detected only by reading it.
    let intact = fs::read(&segments[2]).unwrap();
    fs::write(&segments[2], vec![0; intact.len()]).unwrap();
    assert_output(&check(&[]), 1, "its index fails its checksum");
    fs::write(&segments[2], intact).unwrap();

    flip_bit(&segments[1]);
    assert_eq!(check(&[]).code, Some(0));
    assert_output(&check(&["--deep"]), 1, "block 0 fails its checksum");
    let refused = weir.cli(&["remote", "repair", "events", "--deep"]);
    assert_output(
        &refused,
        1,
        "would discard: offsets 0 to 99: the log will start at offset 100",
    );
    weir.ok(&["remote", "repair", "events", "--deep", "--accept-loss"], "");
    assert_eq!(consume_all(&weir, "events"), lines(100..200));
    assert_eq!(check(&["--deep"]).code, Some(0));
}

/// Stops the broker, corrupts its local log and repairs it. Returns the restarted broker and the repair's output.
fn corrupt_and_repair(weir: Weir, store: &Path, damage: impl FnOnce(&[PathBuf])) -> (Weir, CliOutput) {
    let data = stop_cleanly(weir);
    assert_eq!(log(&["verify"], data.path()).code, Some(0));
    damage(&files_in(&data.path().join("events-0"), ".log"));
    let repair = log(&["repair", "--accept-loss"], data.path());
    assert_output(&log(&["verify"], data.path()), 0, "");
    (open_tiered(data, store, &[]), repair)
}

#[test]
fn a_repair_of_the_whole_local_log_keeps_the_remote_log_and_its_offsets() {
    let (weir, store) = start_with_events(&[]);
    let (weir, repair) = corrupt_and_repair(weir, store.path(), |files| {
        fs::remove_dir_all(files[0].parent().unwrap()).unwrap()
    });
    assert_output(
        &repair,
        0,
        "offsets 150 to 199 are lost; the remote store has the records before them",
    );
    assert_eq!(consume_all(&weir, "events"), lines(0..150));
    produce_lines(&weir, "events", 200..300);
    await_tiered(&weir, "events");
    assert_eq!(remote_end(store.path()), 250);
    assert_eq!(consume_all(&weir, "events"), lines(0..150) + &lines(200..300));
    assert_eq!(verify(store.path(), &["--deep"]).code, Some(0));
}

#[test]
fn a_repair_loses_only_the_local_segments_that_are_not_uploaded() {
    let store = tempdir().unwrap();
    let weir = open_tiered(tempdir().unwrap(), store.path(), &[]);
    create_tiered(&weir, "events", &[]);
    weir.ok(&["config", "set", "--topic", "events", "local.retention.bytes=-2"], "");
    produce_lines(&weir, "events", 0..200);
    eventually("the closed segments are uploaded", || remote_end(store.path()) == 150);
    weir.ok(
        &["config", "set", "--topic", "events", "remote.log.copy.disable=true"],
        "",
    );
    produce_lines(&weir, "events", 200..300);
    let (weir, repair) = corrupt_and_repair(weir, store.path(), |files| flip_bit(&files[1]));
    assert_output(&repair, 0, "the local log now begins at offset 100");
    assert_eq!(consume_all(&weir, "events"), lines(0..300));

    let (weir, repair) = corrupt_and_repair(weir, store.path(), |files| {
        files[..2].iter().for_each(|it| fs::remove_file(it).unwrap())
    });
    assert_output(&repair, 0, "offsets 150 to 199 are lost");
    assert_eq!(consume_all(&weir, "events"), lines(0..150) + &lines(200..300));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_discarded_abort_marker_hides_no_later_transaction() {
    let (weir, store) = start_with_events(&["--set", "transaction.state.log.num.partitions=1"]);
    let aborted = Transaction::begin(&weir, "same", &["events"]).await;
    produce_lines(&weir, "events", 200..250);
    aborted.end(false).await;
    await_tiered(&weir, "events");
    let (weir, repair) = corrupt_and_repair(weir, store.path(), |files| flip_bit(&files[0]));
    assert_output(&repair, 0, "weir transaction find-hanging");
    let committed = || consume_all(&weir, "events");
    assert_eq!(committed(), lines(0..200));

    Transaction::begin(&weir, "same", &["events"]).await.end(true).await;
    let expected = lines(0..200) + "{\"by\":\"same\"}\n";
    eventually("the later transaction is read", || committed() == expected);
    produce_lines(&weir, "events", 250..350);
    await_tiered(&weir, "events");
    assert_eq!(committed(), expected + &lines(250..350));
}

#[test]
fn a_tiered_partition_is_dumped_encrypted_and_decrypted() {
    let (weir, store) = start_with_events(&[]);
    let (data, key) = (stop_cleanly(weir), tempfile::NamedTempFile::new().unwrap());
    fs::write(key.path(), "07".repeat(32)).unwrap();
    for path in [data.path().join("events-0"), data.path().join("journal")]
        .iter()
        .filter(|it| it.exists())
    {
        assert_output(&log(&["dump"], path), 0, "");
    }
    for command in ["encrypt", "verify", "decrypt"] {
        assert_output(
            &log(&[command, "--key-file", key.path().to_str().unwrap()], data.path()),
            0,
            "",
        );
    }
    assert_eq!(
        consume_all(&open_tiered(data, store.path(), &[]), "events"),
        lines(0..200)
    );
}

#[test]
fn unclean_recovery_of_lagging_replica_resumes_at_remote_end() {
    if !is_full_size() {
        return;
    }
    let (mut nodes, store) = (Nodes::new(), tempdir().unwrap());
    let mut settings = tiering_options(store.path());
    settings.retain(|it| it != "--set");
    settings.push(nodes.voters(&[1, 2, 3]));
    (1..=3).for_each(|id| {
        nodes.add(
            id,
            "broker,controller",
            &Vec::from_iter(settings.iter().map(String::as_str)),
        )
    });
    nodes.await_ready();
    nodes.await_voters(1, &[1, 2, 3]);
    let tiered = ["-c", "remote.storage.enable=true", "-c", "internal.segment.bytes=8192"];
    nodes.retry(
        1,
        &[
            &["topic", "create", "events", "-p", "1", "--replication-factor", "3"],
            &tiered[..],
        ]
        .concat(),
    );
    nodes.retry(
        1,
        &[
            &["kv", "create", "rows", "-p", "1", "--replication-factor", "3"],
            &tiered[..],
        ]
        .concat(),
    );
    let value = format!("{{\"text\":\"{}\"}}", "x".repeat(5_000));
    let write = |nodes: &Nodes, id: i32, number: usize| {
        let input = nodes.folder.path().join("input");
        fs::write(&input, lines(50 * number..50 * (number + 1))).unwrap();
        let mut produce = weir();
        produce.args(["produce", "events", "-b", &nodes.client_address(id)]);
        assert_output(
            &captured(produce.stdin(fs::File::open(input).unwrap()).output().unwrap()),
            0,
            "",
        );
        nodes.retry(id, &["kv", "put", "rows", &number.to_string(), &value]);
    };
    write(&nodes, 3, 0);
    nodes.kill(3);
    (1..4).for_each(|number| write(&nodes, 1, number));
    nodes.wait_for("the uploads", || {
        let report: Value = serde_json::from_str(&verify(store.path(), &["--json"]).out).ok()?;
        (report["partitions"][0]["remote_end"] == 150 && report["partitions"][1]["remote_end"] == 3).then_some(())
    });
    (1..=2).for_each(|id| nodes.kill(id));

    let mut recover = weir();
    recover.args(["cluster", "recover", "--accept-loss", "--data-dir"]);
    assert_output(
        &captured(recover.arg(nodes.data_dir(3)).output().unwrap()),
        0,
        "--confirm-recovery",
    );
    nodes.start(3);
    nodes.await_voters(3, &[3]);
    nodes.wait_for("a plan", || {
        nodes.json(3, &["cluster", "recover", "events"])["partitions"][0]["survivor"]["end"].as_i64()
    });
    let report = nodes.json(3, &["cluster", "recover", "--accept-loss"]);
    let events = report["partitions"]
        .as_array()
        .unwrap()
        .iter()
        .find(|it| it["topic"] == "events");
    assert_eq!(events.unwrap()["survivor"]["end"], 150, "{report}");
    assert_eq!(nodes.retry(3, &["consume", "events", "--exit"]), lines(0..150));
    assert_eq!(nodes.retry(3, &["kv", "get", "rows", "2"]).trim(), value);
    assert_output(
        &nodes.cli(3, &["remote", "repair"]),
        1,
        "the cluster metadata was recovered",
    );
    assert_output(
        &nodes.cli(3, &["remote", "repair", "events", "--confirm-recovery"]),
        0,
        "events-0: nothing to repair",
    );

    for id in 1..=2 {
        fs::remove_dir_all(nodes.data_dir(id)).unwrap();
        nodes.retry(3, &["cluster", "replace", &id.to_string(), "--yes"]);
        nodes.start(id);
    }
    nodes.wait_for("the new replicas", || {
        (nodes.json(3, &["cluster", "status"])["lacking"] == json!([])).then_some(())
    });
    (3..5).for_each(|number| write(&nodes, 1, number));
    assert_eq!(nodes.retry(2, &["consume", "events", "--exit"]), lines(0..250));
    assert_output(
        &nodes.cli(1, &["remote", "verify", "--deep"]),
        0,
        "no problems in 2 partitions",
    );
}
