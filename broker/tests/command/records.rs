//! `weir produce` and `weir consume` with plain lines, JSON and compression.

use std::io::Read;
use std::process::Stdio;
use std::time::Duration;

use serde_json::Value;

use crate::harness::{Weir, captured, weir_with};

#[test]
fn records_round_trip_and_group_offsets_can_be_reset() {
    let weir = Weir::start();
    weir.ok(&["topic", "create", "t", "-p", "2"], "");
    let many: String = (0..20_000)
        .map(|number| format!("k{}:{number}\n", number % 7))
        .collect();
    weir.ok(
        &["produce", "t", "-K", ":", "-z", "lz4", "--batch-bytes", "10000"],
        &many,
    );
    let mut found: Vec<String> = weir
        .ok(&["consume", "t", "-e", "-K", ":"], "")
        .lines()
        .map(str::to_owned)
        .collect();
    let mut expected: Vec<String> = many.lines().map(str::to_owned).collect();
    found.sort_unstable();
    expected.sort_unstable();
    assert!(found == expected, "{} records of {}", found.len(), expected.len());
    let last = weir.ok(&["consume", "t", "-e", "-o", "-1", "-f", "%t %k\\n"], "");
    assert_eq!(last.lines().count(), 2, "{last}");

    let plan = weir.json(&["group", "reset", "g", "--topic", "t", "--to-latest"]);
    assert_eq!(plan["executed"], false);
    assert_eq!(weir.cli(&["group", "describe", "g"]).code, Some(1));
    weir.ok(&["group", "reset", "g", "--topic", "t", "--to-latest", "--execute"], "");
    let shifted = weir.json(&["group", "reset", "g", "--all-topics", "--shift-by", "-5", "--execute"]);
    assert_eq!(shifted["partitions"].as_array().map(Vec::len), Some(2));
    assert_eq!(weir.json(&["group", "describe", "g"])[0]["lag"], 10);
    weir.ok(&["group", "delete", "g", "--yes"], "");
    assert_eq!(weir.json(&["group", "list"]), Value::Array(Vec::new()));
}

#[test]
fn json_input_rejects_key_flags_and_unknown_fields() {
    let weir = Weir::start();
    weir.ok(&["topic", "create", "t"], "");
    for option in [&["-k", "x"][..], &["-K", ":"], &["-Z"]] {
        let said = weir.cli(&[&["produce", "t", "--input", "json"], option].concat());
        assert!(
            said.code == Some(2) && said.err.contains("--input json"),
            "{option:?}: {}",
            said.err
        );
    }
    let said = captured(weir.run(
        &["produce", "t", "--input", "json"],
        b"{\"value\":\"a\"}\n{\"val\":\"b\"}\n",
    ));
    assert_eq!(said.code, Some(1));
    assert!(
        said.err
            .contains("record 2 of standard input is not a valid JSON record: unknown field `val`"),
        "{}",
        said.err
    );
    assert_eq!(weir.ok(&["consume", "t", "-e"], ""), "a\n");
}

/// Highly compressed records must not all be decompressed at once.
#[test]
fn consumer_memory_is_bounded_with_compressed_batches() {
    const RECORDS: usize = 300_000;
    let weir = Weir::start();
    weir.ok(&["topic", "create", "t", "--partitions", "4"], "");
    let line = "the same again and again ".repeat(40) + "\n";
    weir.ok(
        &["produce", "t", "-z", "zstd", "--batch-bytes", "1000000"],
        &line.repeat(RECORDS),
    );
    let mut command = weir_with(&weir, &["consume", "t"]);
    let mut consumer = command.stdout(Stdio::piped()).spawn().unwrap();
    // Leave stdout unread, so the consumer prefetches as much as it can.
    let status = format!("/proc/{}/status", consumer.id());
    let mut memory = 0;
    for _ in 0..30 {
        std::thread::sleep(Duration::from_millis(100));
        let status = std::fs::read_to_string(&status).unwrap();
        let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:")).unwrap();
        memory = line.trim().trim_end_matches(" kB").parse::<u64>().unwrap().max(memory);
    }
    let mut read =
        std::io::read_to_string(consumer.stdout.take().unwrap().take((line.len() * RECORDS) as u64)).unwrap();
    consumer.kill().unwrap();
    consumer.wait().unwrap();
    read.truncate(line.len());
    assert_eq!(read, line);
    // Decompressing everything would take at least 300 MB.
    assert!(memory < 150_000, "{memory} kB");
}

#[test]
fn produce_reports_partition_and_offsets() {
    let weir = Weir::start();
    weir.ok(&["topic", "create", "t"], "");
    let produce = |args: &[&str]| captured(weir.run(&[&["produce", "t"], args].concat(), b"a\nb\n"));
    let first = produce(&[]);
    assert_eq!(
        (first.out.as_str(), first.err.as_str()),
        ("", "2 records: t-0 at offsets 0 to 1\n")
    );
    let second = produce(&["--output", "json"]);
    let second: Value = serde_json::from_str(&second.out).unwrap();
    assert_eq!(
        (second[0]["first_offset"].as_i64(), second[0]["last_offset"].as_i64()),
        (Some(2), Some(3))
    );
    assert_eq!(produce(&["--quiet"]).err, "");
}
