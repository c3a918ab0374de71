//! Data directories from earlier releases open without loss. Each `released/COMMIT/` has a cleanly stopped directory,
//! one whose broker was killed while producing, and that release's output for the first.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use crate::harness::Weir;

const TOPICS: [&str; 3] = ["orders", "latest", "grown"];

/// Disables retention, compaction and offset expiry.
const KEEP_FOREVER: [&str; 6] = [
    "--set",
    "log.retention.ms=-1",
    "--set",
    "log.cleaner.enable=false",
    "--set",
    "offsets.retention.minutes=2147483647",
];

#[test]
fn opens_data_of_every_release_without_loss() {
    let releases = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/command/released");
    for release in std::fs::read_dir(releases).unwrap() {
        let release = release.unwrap().path();
        let expected = String::from_utf8(decompress(&release.join("expected.txt.zst"))).unwrap();
        let stopped = dump_state(&start_on_archive(&release, "stopped"));
        assert_eq!(stopped, expected.lines().map(str::to_owned).collect(), "{release:?}");
        // The killed broker received more records.
        let killed = dump_state(&start_on_archive(&release, "killed"));
        assert!(killed.is_superset(&stopped), "{release:?}: {:?}", &stopped - &killed);
    }
}

#[test]
fn old_data_gets_all_feature_levels_at_once() {
    let release = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/command/released/67af193");
    let weir = start_on_archive(&release, "stopped");
    let level = |name: &str| {
        let features = weir.json(&["cluster"])["features"].as_array().cloned().unwrap();
        features
            .iter()
            .find(|it| it["name"] == name)
            .map(|it| it["level"].clone())
    };
    assert_eq!(
        (level("transaction.version"), level("group.version")),
        (Some(json!(2)), Some(json!(1)))
    );
    assert_eq!(level("streams.version"), Some(json!(1)));
    assert_eq!(level("share.version"), Some(json!(2)));
    assert_eq!(
        weir.ok(&["cluster", "upgrade"], ""),
        "all feature levels are up to date\n"
    );
}

fn decompress(file: &PathBuf) -> Vec<u8> {
    zstd::decode_all(std::fs::File::open(file).unwrap()).unwrap()
}

/// Starts a broker on a copy of an archived data directory.
fn start_on_archive(release: &Path, name: &str) -> Weir {
    let dir = tempfile::tempdir().unwrap();
    let archive = decompress(&release.join(format!("{name}.tar.zst")));
    for entry in tar::Archive::new(archive.as_slice()).entries().unwrap() {
        let mut entry = entry.unwrap();
        let path = dir.path().join(entry.path().unwrap().strip_prefix(name).unwrap());
        entry.unpack(path).unwrap();
    }
    Weir::open(dir, &KEEP_FOREVER)
}

/// Returns the records, committed offsets, topics and one setting, in the format of `expected.txt`.
fn dump_state(weir: &Weir) -> BTreeSet<String> {
    let mut lines: BTreeSet<String> = ["groups", "topics", "config"].map(|part| format!("== {part}")).into();
    for topic in TOPICS {
        lines.insert(format!("== {topic}"));
        let records = weir.ok(&["consume", topic, "-e", "--output", "json"], "");
        lines.extend(records.lines().map(str::to_owned));
    }
    let group = weir.json(&["group", "describe", "readers"]);
    let group = group.get(0).unwrap_or(&group);
    let offset = |it: &Value| format!("{} {} {}", text(&it["topic"]), it["partition"], it["committed"]);
    lines.extend(group["offsets"].as_array().unwrap().iter().map(offset));
    let topic = |it: &Value| {
        let is_internal = if it["internal"] == json!(true) { "True" } else { "False" };
        format!("{} {} {is_internal}", text(&it["name"]), it["partitions"])
    };
    lines.extend(weir.json(&["topic", "list"]).as_array().unwrap().iter().map(topic));
    let size = weir.json(&["config", "get", "max.message.bytes", "--topic", "orders"]);
    lines.insert(text(&size["value"]).to_owned());
    lines
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap()
}
