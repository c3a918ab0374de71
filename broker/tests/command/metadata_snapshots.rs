//! Brokers whose metadata log is trimmed: they grow into a cluster, catch up, and are inspected and repaired.

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use crate::harness::{Weir, log};

/// Settings that snapshot after every change and trim the log up to the snapshot.
const EAGER_SNAPSHOTS: [&str; 4] = [
    "--set",
    "metadata.log.max.record.bytes.between.snapshots=1",
    "--set",
    "metadata.max.retention.bytes=0",
];

fn wait_until(what: &str, mut condition: impl FnMut() -> bool) {
    let begun = Instant::now();
    while !condition() {
        assert!(begun.elapsed() < Duration::from_secs(120), "timed out: {what}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

fn names_in(dir: &Path) -> Vec<String> {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    let mut names: Vec<_> = entries.map(|it| it.file_name().into_string().unwrap()).collect();
    names.sort();
    names
}

fn metadata_dir(data: &Path) -> PathBuf {
    data.join("__cluster_metadata-0")
}

/// The base offsets of the metadata log's segments.
fn segments(data: &Path) -> Vec<i64> {
    let names = names_in(&metadata_dir(data));
    names
        .iter()
        .filter_map(|it| it.strip_suffix(".log")?.parse().ok())
        .collect()
}

fn segment(data: &Path, base: i64) -> PathBuf {
    metadata_dir(data).join(format!("{base:020}.log"))
}

fn starts_after(data: &Path, offset: i64) -> bool {
    segments(data).first().is_some_and(|start| *start > offset)
}

fn topics(broker: &Weir) -> Vec<String> {
    let listed = broker.json(&["topic", "list"]);
    let names = listed.as_array().unwrap().iter().map(|it| it["name"].as_str().unwrap());
    names.map(str::to_owned).collect()
}

fn take_data(mut broker: Weir) -> tempfile::TempDir {
    std::mem::replace(&mut broker.data, tempfile::tempdir().unwrap())
}

/// Starts one of three nodes in the background.
fn start_node(node: i32, data: tempfile::TempDir, secret: &Path) -> std::thread::JoinHandle<Weir> {
    static SUBNET: LazyLock<String> = LazyLock::new(crate::harness::unique_subnet);
    let subnet = &*SUBNET;
    let nodes = [1, 2, 3].map(|node| format!("{node}@{subnet}.{node}:9391"));
    let secret = secret.to_owned();
    std::thread::spawn(move || {
        Weir::start_with(data, |command| {
            command.args(["--node-id", &node.to_string(), "--cluster", &nodes.join(",")]);
            command.arg("--cluster-secret-file").arg(secret);
            command.args(EAGER_SNAPSHOTS).stderr(Stdio::null());
        })
    })
}

#[test]
fn nodes_join_and_catch_up_after_the_log_is_trimmed() {
    let mut alone = Weir::open(tempfile::tempdir().unwrap(), &EAGER_SNAPSHOTS);
    alone.ok(&["topic", "create", "kept"], "");
    alone.ok(&["produce", "kept"], "first\n");
    wait_until("a trim", || starts_after(alone.data.path(), 0));
    assert_eq!(alone.stop(), Some(0));

    let secret = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&secret, "a secret of three brokers").unwrap();
    let empty = || tempfile::tempdir().unwrap();
    let starting = [(1, take_data(alone)), (2, empty()), (3, empty())];
    let starting = starting.map(|(node, data)| start_node(node, data, secret.path()));
    let [first, second, mut third] = starting.map(|node| node.join().unwrap());
    assert_eq!(third.ok(&["consume", "kept", "--exit"], ""), "first\n");
    // Nodes that join a broker with data serve clients before they vote.
    wait_until("three voters", || {
        let status = first.cli(&["cluster", "status", "--output", "json"]).out;
        serde_json::from_str::<serde_json::Value>(&status).is_ok_and(|it| it["voters"] == serde_json::json!([1, 2, 3]))
    });
    first.ok(&["topic", "create", "gone", "--replication-factor", "3"], "");
    wait_until("the replica", || third.data.path().join("gone-0").exists());

    // Node 3 misses a deletion, and the record of it is trimmed before the node returns.
    assert_eq!(third.stop(), Some(0));
    let (data, newest) = (take_data(third), *segments(first.data.path()).last().unwrap());
    first.ok(&["topic", "delete", "gone", "--yes"], "");
    let newest = newest.max(*segments(first.data.path()).last().unwrap());
    first.ok(&["topic", "create", "later"], "");
    for broker in [&first, &second] {
        wait_until("another trim", || starts_after(broker.data.path(), newest));
    }
    let third = start_node(3, data, secret.path()).join().unwrap();
    wait_until("the topics", || topics(&third) == ["kept", "later"]);
    let mut left = names_in(third.data.path());
    left.retain(|name| name.starts_with("gone-0") && !name.ends_with("-delete"));
    assert!(left.is_empty(), "{left:?}");

    // Nodes that installed a snapshot can elect a controller and commit changes.
    drop(first);
    wait_until("a new controller", || {
        third.cli(&["topic", "create", "last", "--replication-factor", "1"]);
        third.cli(&["topic", "list"]).out.contains("last")
    });
}

#[test]
fn corruption_before_a_snapshot_is_repaired_without_loss() {
    let mut weir = Weir::open(tempfile::tempdir().unwrap(), &EAGER_SNAPSHOTS[..2]);
    weir.ok(&["topic", "create", "t"], "");
    weir.ok(&["produce", "t"], "first\n");
    let is_snapshotted = || {
        let newest = segment(weir.data.path(), *segments(weir.data.path()).last().unwrap());
        log(&["dump", "--decode"], &newest).out.contains("SnapshotFooter")
    };
    wait_until("a snapshot", is_snapshotted);
    assert_eq!(weir.stop(), Some(0));
    let data = take_data(weir);
    let dumped = log(&["dump", "--decode"], &metadata_dir(data.path())).out;
    assert!(dumped.contains("SnapshotData { bytes: "), "{dumped}");
    // A snapshot contains all credentials, so the dump hides it by default.
    let plain = log(&["dump", "--records"], &metadata_dir(data.path())).out;
    assert!(plain.contains("--show-secrets"), "{plain}");

    let mut bytes = std::fs::read(segment(data.path(), 0)).unwrap();
    bytes[70] ^= 1;
    std::fs::write(segment(data.path(), 0), bytes).unwrap();
    assert_eq!(log(&["verify"], data.path()).code, Some(1));
    let repaired = log(&["repair", "--accept-loss"], data.path());
    assert!(
        repaired.out.contains("no metadata is lost"),
        "{}{}",
        repaired.out,
        repaired.err
    );
    let verified = log(&["verify"], data.path());
    assert_eq!(verified.code, Some(0), "{}{}", verified.out, verified.err);
    assert_eq!(Weir::open(data, &[]).ok(&["consume", "t", "--exit"], ""), "first\n");
}
