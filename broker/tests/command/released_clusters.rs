//! A cluster of an earlier release is upgraded by a full stop, and a node that is upgraded alone changes nothing. Each file in
//! `released_clusters` has three nodes' data.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::harness::{CliOutput, captured, weir};

const TIMEOUT: Duration = Duration::from_secs(90);
const QUOTA: [&str; 4] = ["quota", "set", "producer_byte_rate=1MB", "--default-user"];
const LIST_INDEX: [&str; 4] = ["kv", "add-index", "users", "items[].sku"];
const COLUMNS: [&str; 4] = ["config", "set", "kv.columns=city text", "--topic=users"];

struct Cluster {
    data: tempfile::TempDir,
    nodes: Vec<Child>,
}

/// Returns a node's address: `listener` is 0 for clients, 1 for peers and 2 for probes. The ports are above the other tests' and
/// below the ephemeral range.
fn address(node: u32, listener: u32) -> String {
    format!(
        "127.0.0.1:{}",
        31_000 + 10 * (std::process::id() % 100) + 3 * (node - 1) + listener
    )
}

impl Cluster {
    fn unpack(archive: &Path) -> Self {
        let data = tempfile::tempdir().unwrap();
        let unzipped = flate2::read::GzDecoder::new(std::fs::File::open(archive).unwrap());
        tar::Archive::new(unzipped).unpack(data.path()).unwrap();
        Cluster {
            data,
            nodes: Vec::new(),
        }
    }

    fn start(&mut self, node: u32) {
        self.start_at(node, &address(node, 1));
    }

    /// Starts a node at a peer address that only its own list has.
    fn start_at(&mut self, node: u32, peer_address: &str) {
        let entry = |id: u32| match id == node {
            true => format!("{id}@{peer_address}"),
            false => format!("{id}@{}", address(id, 1)),
        };
        let list: Vec<String> = (1..=3).map(entry).collect();
        let mut command = weir();
        command.args(["serve", "--node-id", &node.to_string(), "--cluster", &list.join(",")]);
        command.args(["--listen", &address(node, 0), "--admin-listen", &address(node, 2)]);
        command.args(["--set", "offsets.retention.minutes=2147483647"]);
        command.arg("--data-dir").arg(self.data.path().join(node.to_string()));
        command.env("XDG_STATE_HOME", self.data.path());
        self.nodes
            .push(command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap());
    }

    fn is_migrated(&self, node: u32) -> bool {
        let meta = std::fs::read_to_string(self.data.path().join(format!("{node}/weir.meta")));
        meta.unwrap()
            .lines()
            .any(|line| ["format=8", "format=1008"].contains(&line))
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for node in &mut self.nodes {
            // The process may have exited already.
            let _ = node.kill();
            let _ = node.wait();
        }
    }
}

/// The content of the files below `dir`, except for the lock.
fn files(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for path in std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            found.extend(files(&path));
        } else if !path.ends_with(".lock") {
            found.insert(path.clone(), std::fs::read(path).unwrap());
        }
    }
    found
}

fn readiness(node: u32) -> std::io::Result<String> {
    let (mut stream, mut response) = (TcpStream::connect(address(node, 2))?, String::new());
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.write_all(b"GET /readyz HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")?;
    stream.read_to_string(&mut response).map(|_| response)
}

/// Waits until a node's response to `/readyz` has all these parts.
fn await_readiness(node: u32, parts: &[&str]) {
    let begun = Instant::now();
    loop {
        let response = readiness(node);
        if response
            .as_ref()
            .is_ok_and(|it| parts.iter().all(|part| it.contains(part)))
        {
            return;
        }
        assert!(begun.elapsed() < TIMEOUT, "{parts:?}: {response:?}");
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// Retries a CLI command against node 1 until its output satisfies `condition`.
fn retry_until(args: &[&str], condition: impl Fn(&CliOutput) -> bool) -> CliOutput {
    let begun = Instant::now();
    loop {
        let said = captured(weir().env("WEIR_BOOTSTRAP", address(1, 0)).args(args).output().unwrap());
        if condition(&said) {
            return said;
        }
        assert!(begun.elapsed() < TIMEOUT, "{args:?}: {}{}", said.out, said.err);
        std::thread::sleep(Duration::from_millis(100));
    }
}

fn retry_ok(args: &[&str]) -> String {
    retry_until(args, |said| said.code == Some(0)).out
}

/// Node 1 cannot dial node 2, and learns of it only by being dialled.
fn assert_peer_at_a_new_address_counts(archive: &Path) {
    let mut cluster = Cluster::unpack(archive);
    cluster.start(1);
    cluster.start_at(2, &address(3, 2));
    let begun = Instant::now();
    while !(cluster.is_migrated(1) && cluster.is_migrated(2)) {
        assert!(begun.elapsed() < TIMEOUT, "the nodes still wait for each other");
        std::thread::sleep(Duration::from_millis(100));
    }
}

#[test]
fn cluster_of_every_release_is_upgraded_by_a_majority_and_has_all_features() {
    let releases = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/command/released_clusters");
    for archive in std::fs::read_dir(releases).unwrap() {
        let archive = archive.unwrap().path();
        assert_peer_at_a_new_address_counts(&archive);

        let mut cluster = Cluster::unpack(&archive);
        let first = cluster.data.path().join("1");
        let before = files(&first);
        cluster.start(1);
        await_readiness(1, &[" 503 ", "the nodes [2, 3]", "Stop all nodes"]);
        assert!(files(&first) == before, "the data directory was changed");

        // A majority serves, and the third node comes later.
        cluster.start(2);
        retry_ok(&QUOTA);
        assert!(cluster.is_migrated(1) && cluster.is_migrated(2) && !cluster.is_migrated(3));
        cluster.start(3);
        retry_until(&["cluster", "health"], |said| said.code == Some(0));

        let mut records: Vec<u32> = retry_ok(&["consume", "orders", "-e"])
            .lines()
            .map(|it| it.parse().unwrap())
            .collect();
        records.sort_unstable();
        assert!(records.into_iter().eq(0..100));
        let group: Value =
            serde_json::from_str(&retry_ok(&["group", "describe", "readers", "--output", "json"])).unwrap();
        let offsets = group[0]["offsets"].as_array().unwrap().iter();
        assert_eq!(offsets.map(|it| it["committed"].as_i64().unwrap()).sum::<i64>(), 100);
        assert!(retry_ok(&["kv", "get", "users", "ana"]).contains("Oslo"));

        assert_eq!(
            retry_ok(&["cluster", "upgrade", "--dry-run"]),
            "all feature levels are up to date\n"
        );
        retry_ok(&LIST_INDEX);
        retry_ok(&COLUMNS);
        retry_until(&["quota", "list"], |said| {
            said.out.contains("1000000") && cluster.is_migrated(3)
        });
        await_readiness(1, &[" 200 "]);
    }
}
