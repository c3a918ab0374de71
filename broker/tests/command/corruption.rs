//! `weir log dump`, `verify` and `repair`, and how corruption is reported.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::harness::{Weir, captured, log};

#[test]
fn files_are_dumped_and_verified() {
    let weir = Weir::start();
    weir.ok(&["topic", "create", "t"], "");
    weir.ok(&["produce", "t", "-K", ":", "-H", "h=1"], "a:1\nb:2\n");
    let dir = weir.data.path().join("t-0");
    let dumped = log(&["dump", "--records"], &dir);
    assert_eq!(dumped.code, Some(0), "{}{}", dumped.out, dumped.err);
    for part in [
        "batch 0 to 1 at byte 0",
        "2 records",
        "crc ok",
        "key \"a\" value \"1\" \"h\"=\"1\"",
    ] {
        assert!(dumped.out.contains(part), "{}", dumped.out);
    }
    let metadata = log(
        &["dump", "--decode", "--output", "json"],
        &weir.data.path().join("__cluster_metadata-0"),
    );
    assert!(
        metadata
            .out
            .lines()
            .all(|line| serde_json::from_str::<Value>(line).is_ok())
    );
    assert!(metadata.out.contains("Topic(TopicRecord"), "{}", metadata.out);

    // A lone segment file, as in any Kafka partition directory.
    let copy = tempfile::tempdir().unwrap();
    let partition = copy.path().join("t-0");
    std::fs::create_dir(&partition).unwrap();
    let segment = partition.join("00000000000000000000.log");
    let mut bytes = std::fs::read(dir.join("00000000000000000000.log")).unwrap();
    std::fs::write(&segment, &bytes).unwrap();
    for path in [&partition, &segment] {
        let sound = log(&["verify"], path);
        assert!(
            sound.code == Some(0) && sound.out.contains("1 batches"),
            "{}{}",
            sound.out,
            sound.err
        );
    }
    *bytes.last_mut().unwrap() ^= 1;
    std::fs::write(&segment, &bytes).unwrap();
    for path in [&partition, &segment] {
        let damaged = log(&["verify"], path);
        assert!(
            damaged.code == Some(1) && damaged.out.contains("corrupt at byte 0"),
            "{}",
            damaged.out
        );
    }
    let damaged = log(&["dump"], &segment);
    assert!(
        damaged.code == Some(1) && damaged.out.contains("PROBLEM at byte 0"),
        "{}",
        damaged.out
    );
}

/// A consumer hits corruption that the broker has not detected yet. Everything else is still read.
#[test]
fn consumer_reads_intact_data_and_reports_corruption() {
    let mut weir = Weir::start();
    weir.ok(&["topic", "create", "t", "--partitions", "2"], "");
    for value in ["one", "two", "three"] {
        weir.ok(&["produce", "t", "--partition", "0"], value);
        weir.ok(&["produce", "t", "--partition", "1"], value);
    }
    weir.process.kill().unwrap();
    weir.process.wait().unwrap();
    let data = std::mem::replace(&mut weir.data, tempfile::tempdir().unwrap());
    drop(weir);
    // Startup reads only batch headers, so it misses a corrupt value.
    corrupt_batch(&data.path().join("t-0/00000000000000000000.log"), "two", 0);
    let weir = Weir::open(data, &[]);
    let read = captured(weir.run(&["consume", "t", "--exit", "-f", "%p %s\\n"], b""));
    let mut lines: Vec<&str> = read.out.lines().collect();
    lines.sort_unstable();
    assert_eq!(lines, ["0 one", "1 one", "1 three", "1 two"], "{}", read.err);
    assert!(
        read.code == Some(1) && read.err.contains("t-0") && read.err.contains("offset 1"),
        "{}",
        read.err
    );
    assert_eq!(weir.ok(&["consume", "t:0", "--count", "1"], ""), "one\n");
    // The broker found it, so a consumer that checks no CRC does not get the batch either.
    assert!(read.err.contains("weir log repair"), "{}", read.err);
}

/// Every tool reports a corrupt partition immediately and suggests the next step.
#[test]
fn every_tool_reports_corrupt_partition() {
    let mut weir = Weir::start();
    weir.ok(&["topic", "create", "t", "--partitions", "2"], "");
    for value in ["one", "two", "three"] {
        weir.ok(&["produce", "t", "--partition", "0"], value);
    }
    // Kill the broker, so that the next start recovers the log's tail.
    weir.process.kill().unwrap();
    weir.process.wait().unwrap();
    let data = std::mem::replace(&mut weir.data, tempfile::tempdir().unwrap());
    drop(weir);
    let partition = data.path().join("t-0");
    let segment = partition.join("00000000000000000000.log");
    // Corrupt the magic byte, because recovery reads only the headers of synced batches.
    corrupt_batch(&segment, "two", -51);

    let weir = Weir::open(data, &[]);
    let begin = Instant::now();
    let listed = weir.cli(&["topic", "list"]);
    assert!(listed.out.contains("1 out of service"), "{}{}", listed.out, listed.err);
    assert!(listed.err.contains("weir cluster health"), "{}", listed.err);
    let described = weir.json(&["topic", "describe", "t"]);
    let partitions = &described[0]["partitions"];
    assert!(
        partitions[0]["trouble"].as_str().unwrap().starts_with("damaged: "),
        "{described}"
    );
    assert!(partitions[1].get("trouble").is_none(), "{described}");
    let cluster = weir.cli(&["cluster"]);
    assert!(
        cluster.out.contains("out of service") && cluster.code == Some(0),
        "{}",
        cluster.out
    );
    let health = weir.cli(&["cluster", "health"]);
    assert!(
        health.code == Some(1) && health.out.contains("weir log repair"),
        "{}",
        health.out
    );
    let metrics = weir.metrics();
    assert!(metrics.contains("\nweir_partitions_out_of_service 1\n"), "{metrics}");
    for command in [&["produce", "t", "--partition", "0"][..], &["consume", "t", "--exit"]] {
        let said = captured(weir.run(command, b"four"));
        assert!(
            said.err.contains("damaged") && said.err.contains("weir log repair"),
            "{command:?}: {}",
            said.err
        );
        assert_eq!(said.code, Some(1), "{command:?}: {}", said.err);
    }
    // Well below the 30-second default timeout, even on a busy machine.
    assert!(begin.elapsed() < Duration::from_secs(20), "{:?}", begin.elapsed());
}

/// Returns a cleanly stopped broker's directory, with ten records in `pay` that the group `billing` has consumed.
fn dir_with_consumed_topic() -> tempfile::TempDir {
    let mut weir = Weir::start();
    weir.ok(&["topic", "create", "pay"], "");
    for value in 0..10 {
        weir.ok(&["produce", "pay"], &format!("old {value}"));
    }
    let read = weir.ok(&["consume", "pay", "--group", "billing", "--exit"], "");
    assert_eq!(read.lines().count(), 10, "{read}");
    assert_eq!(weir.stop(), Some(0));
    std::mem::replace(&mut weir.data, tempfile::tempdir().unwrap())
}

/// Flips a bit `from_value` bytes from the start of `value` in a segment.
fn corrupt_batch(segment: &Path, value: &str, from_value: isize) {
    let mut bytes = std::fs::read(segment).unwrap();
    let place = bytes.windows(value.len()).position(|part| part == value.as_bytes());
    bytes[place.unwrap().checked_add_signed(from_value).unwrap()] ^= 1;
    std::fs::write(segment, bytes).unwrap();
}

const USER: u32 = 12_345;

/// Recursively changes the owner to `USER`.
fn chown_recursive(path: &Path) {
    std::os::unix::fs::lchown(path, Some(USER), Some(USER)).unwrap();
    if path.is_dir() {
        std::fs::read_dir(path)
            .unwrap()
            .for_each(|entry| chown_recursive(&entry.unwrap().path()));
    }
}

/// Whether `USER` owns `path` and everything below it.
fn is_owned(path: &Path) -> bool {
    let mut entries = std::fs::read_dir(path).into_iter().flatten();
    path.metadata().unwrap().uid() == USER && entries.all(|entry| is_owned(&entry.unwrap().path()))
}

/// A group that committed offsets in the range dropped by the repair must not skip new records.
#[test]
fn a_group_gets_every_record_after_a_repair() {
    for is_all_lost in [true, false] {
        let data = dir_with_consumed_topic();
        let partition = data.path().join("pay-0");
        let segment = partition.join("00000000000000000000.log");
        match is_all_lost {
            true => std::fs::remove_file(&segment).unwrap(),
            false => corrupt_batch(&segment, "old 4", 0),
        }
        let is_root = rustix::process::geteuid().is_root();
        if is_root {
            chown_recursive(data.path());
        }
        let repaired = log(&["repair", "--accept-loss"], &partition);
        assert!(
            !is_root || is_owned(data.path()),
            "the broker's user cannot open files created by root"
        );
        let lost = if is_all_lost {
            "offsets 0 to 9 are lost"
        } else {
            "offsets 4 to 9 are lost"
        };
        assert!(
            repaired.out.contains(lost) && !repaired.out.contains("group reset"),
            "{}{}",
            repaired.out,
            repaired.err
        );
        assert!(
            log(&["repair", "--accept-loss"], &partition)
                .out
                .contains("no corruption found")
        );
        assert_eq!(log(&["verify"], data.path()).code, Some(0));
        let weir = Weir::open(data, &[]);
        let all = weir.ok(&["consume", "pay", "--exit"], "");
        assert_eq!(all.lines().count(), if is_all_lost { 0 } else { 4 }, "{all}");
        for value in 0..5 {
            weir.ok(&["produce", "pay"], &format!("new {value}"));
        }
        let read = weir.ok(
            &["consume", "pay", "--group", "billing", "--exit", "-f", "%o %s\\n"],
            "",
        );
        assert_eq!(read, "10 new 0\n11 new 1\n12 new 2\n13 new 3\n14 new 4\n");
        if !is_all_lost {
            let later = weir.ok(&["consume", "pay", "--offset", "7", "--exit"], "");
            assert_eq!(later.lines().count(), 5, "{later}");
        }
    }
}

/// The CRC does not cover the base offset. A wrong one must be reported, or consumers would silently stop early.
#[test]
fn reports_corrupt_base_offset_in_live_log() {
    let weir = Weir::start();
    weir.ok(&["topic", "create", "t"], "");
    for value in 0..10 {
        weir.ok(&["produce", "t"], &format!("value {value}"));
    }
    let segment = weir.data.path().join("t-0/00000000000000000000.log");
    let mut bytes = std::fs::read(&segment).unwrap();
    let size = bytes.len() / 10;
    // Flip a high bit in the fifth batch's base offset.
    bytes[4 * size + 2] ^= 1;
    std::fs::write(&segment, bytes).unwrap();
    for offset in ["beginning", "4", "5"] {
        let said = weir.cli(&["consume", "t", "--exit", "--offset", offset]);
        assert_eq!(said.code, Some(1), "from {offset}: {}{}", said.out, said.err);
        let fragments = ["t-0", "offset", "weir log verify"];
        assert!(fragments.iter().all(|word| said.err.contains(word)), "{}", said.err);
    }
    let health = weir.cli(&["cluster", "health"]);
    assert!(
        health.code == Some(1) && health.out.contains("damaged"),
        "{}",
        health.out
    );
}

/// If the metadata loses a topic, its records are kept and reported, and the documented procedure restores them.
#[test]
fn recovers_records_of_topic_lost_from_metadata() {
    let data = dir_with_consumed_topic();
    std::fs::remove_file(data.path().join("__cluster_metadata-0/00000000000000000000.log")).unwrap();
    let verified = log(&["verify"], data.path());
    assert!(
        verified
            .out
            .contains("may have lost this partition; its records are kept"),
        "{}",
        verified.out
    );
    let metadata = data.path().join("__cluster_metadata-0");
    assert!(verified.err.contains(metadata.to_str().unwrap()), "{}", verified.err);
    let repaired = log(&["repair", "--accept-loss"], &metadata);
    assert_eq!(repaired.code, Some(0), "{}", repaired.err);
    let weir = Weir::open(data, &[]);
    let health = weir.cli(&["cluster", "health"]);
    assert!(
        health.code == Some(0) && health.out.contains("-stray"),
        "{}",
        health.out
    );
    let names = std::fs::read_dir(weir.data.path())
        .unwrap()
        .map(|entry| entry.unwrap().path());
    let is_stray = |path: &Path| {
        let name = path.file_name().unwrap().to_string_lossy().into_owned();
        name.starts_with("pay-0.") && name.ends_with("-stray")
    };
    let stray = names.into_iter().find(|path| is_stray(path)).unwrap();
    let dumped = log(&["dump", "--records", "--output", "json"], &stray);
    let mut records = String::new();
    for line in dumped.out.lines() {
        let item: Value = serde_json::from_str(line).unwrap();
        if item["type"] == "record" {
            let wanted = ["timestamp", "key", "value", "headers"].map(|name| (name.to_owned(), item[name].clone()));
            records += &format!("{}\n", Value::Object(wanted.into_iter().collect()));
        }
    }
    weir.ok(&["topic", "create", "pay"], "");
    weir.ok(&["produce", "pay", "--partition", "0", "--input", "json"], &records);
    let read = weir.ok(&["consume", "pay", "--exit"], "");
    assert_eq!(read.lines().count(), 10, "{read}");
}
