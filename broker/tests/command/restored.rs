//! How a restored broker treats cursors, revisions and offsets that clients saved before the restore.

use std::io::{BufRead, BufReader, Write};
use std::process::Stdio;

use tempfile::TempDir;

use crate::harness::{Weir, captured, weir, weir_with};
use crate::tables::{http, start};

fn path(dir: &TempDir, name: &str) -> String {
    dir.path().join(name).to_str().unwrap().to_owned()
}

/// Restores a backup and starts a broker on it. Also returns the restore's output.
fn restore(backups: &str, more: &[&str]) -> (Weir, String) {
    let data = tempfile::tempdir().unwrap();
    let mut command = weir();
    command
        .args(["restore", backups, "--data-dir"])
        .arg(data.path())
        .args(more);
    let said = captured(command.output().unwrap());
    assert_eq!(said.code, Some(0), "{}", said.err);
    (Weir::start_with(data, |_| ()), said.out)
}

/// Writes a row; returns its revision.
fn put(weir: &Weir, key: &str) -> String {
    let written = http(weir, &format!("PUT /kv/t/{key}"), &[], r#"{"n":1}"#);
    written.json()["revision"].as_str().unwrap().to_owned()
}

/// The names and ids of the first events of a watch.
fn events(weir: &Weir, query: &str, count: usize) -> Vec<(String, String)> {
    let mut stream = weir.connect();
    write!(stream, "GET /kv/t?watch{query} HTTP/1.0\r\nHost: localhost\r\n\r\n").unwrap();
    let mut lines = BufReader::new(stream).lines().map(Result::unwrap);
    let mut field = |name: &str| {
        lines
            .find_map(|line| Some(line.strip_prefix(name)?.to_owned()))
            .unwrap()
    };
    (0..count).map(|_| (field("event: "), field("id: "))).collect()
}

fn cursor(weir: &Weir) -> String {
    events(weir, "", 1).remove(0).1
}

/// Returns the name of a watch's first event after its initial position event.
fn first_change(weir: &Weir, query: &str) -> String {
    events(weir, query, 2).remove(1).0
}

fn confirm(weir: &Weir, cursor: &str) -> u16 {
    http(
        weir,
        "POST /kv/t",
        &[],
        &format!(r#"{{"group":"g","confirm":"{cursor}"}}"#),
    )
    .status
}

#[test]
fn restore_invalidates_cursors_and_revisions_newer_than_the_backup() {
    let dir = tempfile::tempdir().unwrap();
    let (backups, old) = (
        path(&dir, "backups"),
        start(&["--set", "offsets.topic.num.partitions=1"]),
    );
    let kept_revision = put(&old, "kept");
    let kept_cursor = cursor(&old);
    assert_eq!(confirm(&old, &kept_cursor), 200);
    old.ok(&["backup", &backups], "");
    let mut lost = (put(&old, "k"), cursor(&old));
    // The second iteration restores the same backup again, losing the first restored broker's writes.
    for _ in 0..2 {
        let (new, _) = restore(&backups, &[]);
        let revision = put(&new, "k");
        let new_cursor = cursor(&new);
        put(&new, "later");
        let replace = |key: &str, revision: &str| {
            let only_if = format!("If-Match: \"{revision}\"");
            http(&new, &format!("PUT /kv/t/{key}"), &[&only_if], "{}").status
        };
        assert_eq!((replace("k", &lost.0), replace("kept", &kept_revision)), (412, 200));
        for (from, expected) in [
            (&lost.1, "restart"),
            (&lost.0, "restart"),
            (&kept_cursor, "put"),
            (&new_cursor, "put"),
        ] {
            assert_eq!(first_change(&new, &format!("&from={from}")), expected, "{from}");
        }
        assert_eq!(first_change(&new, "&group=g"), "restart");
        assert_eq!(confirm(&new, &new_cursor), 200);
        assert_eq!(first_change(&new, "&group=g"), "put");
        lost = (revision, new_cursor);
        // Restores are distinguished by their timestamp in seconds.
        std::thread::sleep(std::time::Duration::from_secs(1));
    }
}

#[test]
fn exports_resume_only_if_the_restored_log_has_every_exported_record() {
    let dir = tempfile::tempdir().unwrap();
    let (backups, old) = (path(&dir, "backups"), start(&[]));
    let iceberg = |weir: &Weir, name: &str| weir.cli(&["iceberg", "append", "t", &path(&dir, name)]);
    // Starts `kv export --follow` and returns its first status line.
    let follow = |weir: &Weir, name: &str| {
        let database = format!("sqlite:{}.db", path(&dir, name));
        let mut command = weir_with(weir, &["kv", "export", "t", &database, "--follow"]);
        let mut process = command.stderr(Stdio::piped()).spawn().unwrap();
        let mut lines = BufReader::new(process.stderr.take().unwrap())
            .lines()
            .map(Result::unwrap);
        let line = lines.find(|line| !line.starts_with("exported")).unwrap();
        process.kill().unwrap();
        process.wait().unwrap();
        line
    };
    let continues = |weir: &Weir, name: &str| {
        let (appended, followed) = (iceberg(weir, name), follow(weir, name));
        assert_eq!(appended.code, Some(0), "{}", appended.err);
        assert!(followed.contains("is following t from"), "{followed}");
    };
    put(&old, "kept");
    continues(&old, "before");
    old.ok(&["backup", &backups], "");
    put(&old, "lost");
    continues(&old, "after");
    let (new, _) = restore(&backups, &[]);
    for key in ["one", "two"] {
        put(&new, key);
        continues(&new, "before");
    }
    for refusal in [iceberg(&new, "after").err, follow(&new, "after")] {
        assert!(
            refusal.contains("lost the records that were read at offsets 1 to 1"),
            "{refusal}"
        );
    }
}

#[test]
fn topics_keep_the_defaults_of_the_old_broker() {
    let dir = tempfile::tempdir().unwrap();
    let backups = path(&dir, "backups");
    let old = start(&[
        "--set",
        "log.retention.hours=-1",
        "--set",
        "log.cleanup.policy=compact,delete",
    ]);
    old.ok(&["topic", "create", "events"], "");
    old.ok(&["topic", "create", "short", "--config", "retention.ms=1"], "");
    old.ok(&["produce", "short", "-K", ":"], "k:v\n");
    old.ok(&["backup", &backups], "");
    let (new, notes) = restore(&backups, &[]);
    assert!(notes.contains("short: has records older than its retention"), "{notes}");
    let described = new.json(&["topic", "describe", "events"]).to_string();
    assert!(described.contains(r#""retention.ms":"-1""#), "{described}");
    assert!(
        described.contains(r#""cleanup.policy":"compact,delete""#),
        "{described}"
    );
}

#[test]
fn point_in_time_restore_handles_recreated_table() {
    let dir = tempfile::tempdir().unwrap();
    let (backups, old) = (path(&dir, "backups"), start(&[]));
    let moment = || {
        let pause = || std::thread::sleep(std::time::Duration::from_millis(5));
        pause();
        let now = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis().to_string();
        pause();
        now
    };
    let first_revision = put(&old, "first");
    old.ok(&["backup", &backups], "");
    let before = moment();
    old.ok(&["topic", "delete", "t", "--yes"], "");
    assert_ne!(put(&old, "second"), first_revision);
    let after = moment();
    old.ok(&["backup", &backups], "");
    for (until, key) in [(before, "first"), (after, "second")] {
        let (new, _) = restore(&backups, &["--until", &until]);
        assert_eq!(new.ok(&["consume", "t", "-e", "-f", "%k"], ""), key);
    }
}

#[test]
fn share_group_offsets_are_restored_within_the_log() {
    let dir = tempfile::tempdir().unwrap();
    let few = [
        "--set=offsets.topic.num.partitions=3",
        "--set=share.coordinator.state.topic.num.partitions=3",
    ];
    let (backups, old) = (path(&dir, "backups"), start(&few));
    let reset = |weir: &Weir, group: &str, offset: &str| {
        let reset = ["group", "reset", group, "--share", "--topic", "jobs", "--execute"];
        weir.ok(&[&reset[..], &["--to-offset", offset]].concat(), "");
    };
    let start_and_lag = |weir: &Weir, group: &str| {
        let described = weir.json(&["group", "describe", group]);
        let partition = &described[0]["offsets"][0];
        (partition["committed"].as_i64(), partition["lag"].as_i64())
    };
    old.ok(&["topic", "create", "jobs", "--partitions", "1"], "");
    old.ok(&["produce", "jobs"], "a\nb\nc\n");
    reset(&old, "behind", "1");
    reset(&old, "ahead", "3");
    old.ok(&["backup", &backups], "");
    old.ok(&["produce", "jobs"], &"lost\n".repeat(5));
    reset(&old, "ahead", "8");

    let (new, _) = restore(&backups, &[]);
    new.ok(&["produce", "jobs"], &"new\n".repeat(8));
    assert_eq!(start_and_lag(&new, "behind"), (Some(1), Some(10)));
    assert_eq!(start_and_lag(&new, "ahead"), (Some(3), Some(8)));
    reset(&new, "ahead", "4");
    assert_eq!(start_and_lag(&new, "ahead"), (Some(4), Some(7)));
}

#[test]
fn stale_revision_does_not_match_row_in_recreated_table() {
    let weir = start(&[]);
    let create = "topic create t --partitions 1 --config cleanup.policy=compact --config kv.enable=true";
    let mut revisions = Vec::new();
    for is_open in [false, false, true] {
        weir.ok(&Vec::from_iter(create.split(' ')), "");
        if is_open {
            assert_eq!(http(&weir, "GET /kv/t/k", &[], "").status, 404);
        }
        weir.ok(&["produce", "t", "-K", "="], "k={}\n");
        for old in &revisions {
            let only_if = format!("If-Match: \"{old}\"");
            assert_eq!(http(&weir, "PUT /kv/t/k", &[&only_if], "{}").status, 412);
        }
        let found = http(&weir, "GET /kv/t", &[], "").json();
        revisions.push(found["rows"][0]["revision"].as_str().unwrap().to_owned());
        assert_eq!(weir.ok(&["consume", "t", "--exit"], ""), "{}\n");
        weir.ok(&["topic", "delete", "t", "--yes"], "");
    }
}
