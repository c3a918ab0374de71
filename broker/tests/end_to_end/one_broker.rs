//! One broker with default settings.

use std::process::Stdio;

use tempfile::{TempDir, tempdir};

use crate::harness::{Weir, ready_field, weir};
use crate::{http, kill, records, run, wait_for};

fn start(data: TempDir) -> Weir {
    Weir::start_with(data, |command| {
        command.args(["--log", "error"]);
    })
}

fn sorted(lines: &str) -> String {
    let mut lines = Vec::from_iter(lines.split_inclusive('\n'));
    lines.sort_unstable();
    lines.concat()
}

#[test]
fn consumes_in_order_with_every_codec() {
    let weir = start(tempdir().unwrap());
    for codec in ["none", "gzip", "snappy", "lz4", "zstd"] {
        run(&weir, &format!("topic create {codec}"), "");
        run(&weir, &format!("produce {codec} -z {codec}"), &records(0..20_000));
        assert!(
            run(&weir, &format!("consume {codec} -e"), "") == records(0..20_000),
            "{codec}"
        );
    }
}

#[test]
fn group_resumes_from_its_committed_offsets_after_a_kill() {
    let mut weir = start(tempdir().unwrap());
    run(&weir, "topic create orders -p 2", "");
    for first in [0, 100] {
        run(&weir, "produce orders -p 0", &records(first..first + 30));
        run(&weir, "produce orders -p 1", &records(first + 30..first + 100));
        let consumed = run(&weir, "consume orders --group billing -e", "");
        assert_eq!(sorted(&consumed), records(first..first + 100));
        weir = start(kill(weir));
    }
    assert_eq!(weir.json(&["group", "describe", "billing"])[0]["lag"], 0);
}

#[test]
fn recovers_acknowledged_records_after_kills() {
    let mut weir = start(tempdir().unwrap());
    run(&weir, "topic create events", "");
    for end in [500, 1000, 1500] {
        run(&weir, "produce events --batch-bytes 1024", &records(end - 500..end));
        weir = start(kill(weir));
        assert_eq!(run(&weir, "consume events -e", ""), records(0..end));
    }
    assert_eq!(weir.stop(), Some(0));
}

#[test]
fn table_serves_the_latest_value_of_a_key() {
    let (oslo, rome) = (r#"{"city":"Oslo"}"#, r#"{"city":"Rome"}"#);
    let mut weir = start(tempdir().unwrap());
    run(
        &weir,
        "topic create users -p 3 -c cleanup.policy=compact -c kv.enable=true",
        "",
    );
    run(
        &weir,
        "produce users -K : -Z",
        &format!("ana:{oslo}\nbo:{oslo}\nana:{rome}\nbo:\n"),
    );
    assert_eq!(http(&weir, "PUT", "/kv/users/cy", oslo).0 / 100, 2);
    for _ in 0..2 {
        assert_eq!(http(&weir, "GET", "/kv/users/ana", ""), (200, rome.into()));
        assert_eq!(http(&weir, "GET", "/kv/users/bo", "").0, 404);
        assert_eq!(http(&weir, "GET", "/kv/users/cy", ""), (200, oslo.into()));
        assert!(run(&weir, "consume users -e -K :", "").contains(&format!("cy:{oslo}\n")));
        weir = start(kill(weir));
    }
}

#[test]
fn ephemeral_data_is_removed_after_a_kill() {
    let parent = tempdir().unwrap();
    let mut command = weir();
    command
        .arg("serve")
        .arg(format!("--ephemeral={}", parent.path().display()));
    command.stderr(Stdio::null());
    let weir = Weir::spawn(command, parent);
    run(&weir, "topic create events", "");
    let data = std::path::PathBuf::from(ready_field(&weir.ready, "data="));
    assert!(data.exists());
    let _parent = kill(weir);
    wait_for("the removal", || (!data.exists()).then_some(()));
}

#[test]
fn bench_measures_a_broker() {
    let weir = start(tempdir().unwrap());
    let report = run(&weir, "bench end-to-end --seconds 2", "");
    let row = report.lines().find_map(|line| line.strip_prefix("end to end")).unwrap();
    let columns = Vec::from_iter(row.split_whitespace());
    let (rate, errors) = (columns[0], columns[columns.len() - 1]);
    assert!(rate != "0" && errors == "0", "{report}");
}

#[test]
fn only_a_debug_build_recommends_the_release_flag() {
    let log = tempfile::NamedTempFile::new().unwrap();
    let mut weir = Weir::start_with(tempdir().unwrap(), |command| {
        command.args(["--log", "info"]).stderr(log.reopen().unwrap());
    });
    assert_eq!(weir.stop(), Some(0));
    let log = std::fs::read_to_string(log.path()).unwrap();
    assert_eq!(
        log.matches("--release").count(),
        usize::from(cfg!(debug_assertions)),
        "{log}"
    );
}
