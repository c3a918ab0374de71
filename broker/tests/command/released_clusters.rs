//! Clusters from earlier releases start without loss. An upgrade is finalized only on request, with all nodes
//! reachable. Each file in `released_clusters` has three nodes' data, written by `python3 -m faults.upgrade --pack` in
//! `compat-tests`.

use std::path::Path;
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

use kafka_protocol::ResponseError;
use kafka_protocol::messages::RemoveRaftVoterRequest;
use serde_json::Value;

use crate::harness::{CliOutput, captured, weir};
use crate::secured::wire::Conn;

const TIMEOUT: Duration = Duration::from_secs(90);
const QUOTA: [&str; 4] = ["quota", "set", "producer_byte_rate=1MB", "--default-user"];
const LIST_INDEX: [&str; 4] = ["kv", "add-index", "users", "items[].sku"];
const COLUMNS: [&str; 4] = ["config", "set", "kv.columns=city text", "--topic=users"];

struct Cluster {
    data: tempfile::TempDir,
    nodes: Vec<Child>,
}

/// Returns a node's address: `listener` is 0 for clients and 1 for peers. The ports are above the other tests' and
/// below the ephemeral range.
fn address(node: u32, listener: u32) -> String {
    format!(
        "127.0.0.1:{}",
        31_000 + 10 * (std::process::id() % 100) + 2 * node + listener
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
        let list: Vec<String> = (1..=3).map(|node| format!("{node}@{}", address(node, 1))).collect();
        let mut command = weir();
        command.args(["serve", "--node-id", &node.to_string(), "--cluster", &list.join(",")]);
        command.args(["--listen", &address(node, 0), "--admin-listen", "127.0.0.1:0"]);
        command.args(["--set", "offsets.retention.minutes=2147483647"]);
        command.arg("--data-dir").arg(self.data.path().join(node.to_string()));
        command.env("XDG_STATE_HOME", self.data.path());
        self.nodes
            .push(command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap());
    }

    fn has_format(&self, node: u32, format: u32) -> bool {
        let meta = std::fs::read_to_string(self.data.path().join(format!("{node}/weir.meta")));
        meta.unwrap().starts_with(&format!("format={format}\n"))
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

#[test]
fn cluster_of_every_release_starts_and_finalizes_upgrade() {
    let releases = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/command/released_clusters");
    for archive in std::fs::read_dir(releases).unwrap() {
        let mut cluster = Cluster::unpack(&archive.unwrap().path());
        cluster.start(1);
        cluster.start(2);
        for command in [&["cluster", "upgrade"][..], &["cluster", "upgrade", "--dry-run"]] {
            retry_until(command, |said| {
                assert_ne!(said.code, Some(0), "{}", said.out);
                said.err.contains("node 3 is unreachable")
            });
        }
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

        for command in [
            QUOTA,
            LIST_INDEX,
            COLUMNS,
            ["config", "set", "kv.indexes=items[].sku", "--topic=users"],
        ] {
            retry_until(&command, |said| {
                assert_ne!(said.code, Some(0));
                said.err.contains("run `weir cluster upgrade`")
            });
        }
        for node in 1..=3 {
            let removal = RemoveRaftVoterRequest::default().with_cluster_id(None).with_voter_id(3);
            let response = Conn::plain(&address(node, 0)).call(0, &removal).unwrap();
            assert_eq!(response.error_code, ResponseError::UnsupportedVersion.code());
        }
        assert!(
            (1..=3).all(|node| cluster.has_format(node, 2)),
            "a downgrade is still possible"
        );
        retry_ok(&["cluster", "upgrade"]);
        retry_ok(&QUOTA);
        retry_ok(&LIST_INDEX);
        retry_ok(&COLUMNS);
        retry_until(&["quota", "list"], |said| {
            said.out.contains("1000000") && (1..=3).all(|node| cluster.has_format(node, 7))
        });
    }
}
