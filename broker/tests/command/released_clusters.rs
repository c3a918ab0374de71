//! Clusters that released versions wrote go on whole, and are finalized only when somebody says so and all nodes are there.
//! Each file in `released_clusters` has the data of three nodes, as `python3 -m faults.upgrade --pack` of `compat-tests` leaves it.

use std::path::Path;
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

use kafka_protocol::ResponseError;
use kafka_protocol::messages::RemoveRaftVoterRequest;
use serde_json::Value;

use crate::secured::wire::Wire;
use crate::starter::{Said, said, weir};

/// Without what is waited for after so long it will not come.
const PATIENCE: Duration = Duration::from_secs(90);
const QUOTA: [&str; 4] = ["quota", "set", "producer_byte_rate=1MB", "--default-user"];
const LIST_INDEX: [&str; 4] = ["kv", "add-index", "users", "items[].sku"];

struct Cluster {
    data: tempfile::TempDir,
    nodes: Vec<Child>,
}

/// Of a node: 0 for clients, 1 for the other nodes. Below the ports that the system gives out, and above those of the other tests.
fn address(node: u32, purpose: u32) -> String {
    format!(
        "127.0.0.1:{}",
        31_000 + 10 * (std::process::id() % 100) + 2 * node + purpose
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
            // It may have ended.
            let _ = node.kill();
            let _ = node.wait();
        }
    }
}

/// Asks the first node until it says so.
fn until(args: &[&str], is_so: impl Fn(&Said) -> bool) -> Said {
    let begun = Instant::now();
    loop {
        let said = said(weir().env("WEIR_BOOTSTRAP", address(1, 0)).args(args).output().unwrap());
        if is_so(&said) {
            return said;
        }
        assert!(begun.elapsed() < PATIENCE, "{args:?}: {}{}", said.out, said.err);
        std::thread::sleep(Duration::from_millis(100));
    }
}

fn done(args: &[&str]) -> String {
    until(args, |said| said.code == Some(0)).out
}

#[test]
fn a_cluster_of_each_release_goes_on_and_is_finalized() {
    let releases = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/command/released_clusters");
    for archive in std::fs::read_dir(releases).unwrap() {
        let mut cluster = Cluster::unpack(&archive.unwrap().path());
        cluster.start(1);
        cluster.start(2);
        for command in [&["cluster", "upgrade"][..], &["cluster", "upgrade", "--dry-run"]] {
            until(command, |said| {
                assert_ne!(said.code, Some(0), "{}", said.out);
                said.err.contains("node 3 is unreachable")
            });
        }
        cluster.start(3);
        until(&["cluster", "health"], |said| said.code == Some(0));

        let mut records: Vec<u32> = done(&["consume", "orders", "-e"])
            .lines()
            .map(|it| it.parse().unwrap())
            .collect();
        records.sort_unstable();
        assert!(records.into_iter().eq(0..100));
        let group: Value = serde_json::from_str(&done(&["group", "describe", "readers", "--output", "json"])).unwrap();
        let offsets = group[0]["offsets"].as_array().unwrap().iter();
        assert_eq!(offsets.map(|it| it["committed"].as_i64().unwrap()).sum::<i64>(), 100);
        assert!(done(&["kv", "get", "users", "ana"]).contains("Oslo"));

        for command in [
            QUOTA,
            LIST_INDEX,
            ["config", "set", "kv.indexes=items[].sku", "--topic=users"],
        ] {
            until(&command, |said| {
                assert_ne!(said.code, Some(0));
                said.err.contains("run `weir cluster upgrade`")
            });
        }
        for node in 1..=3 {
            let removal = RemoveRaftVoterRequest::default().with_cluster_id(None).with_voter_id(3);
            let response = Wire::plain(&address(node, 0)).ask(0, &removal).unwrap();
            assert_eq!(response.error_code, ResponseError::UnsupportedVersion.code());
        }
        assert!((1..=3).all(|node| cluster.has_format(node, 2)), "it can still go back");
        done(&["cluster", "upgrade"]);
        done(&QUOTA);
        done(&LIST_INDEX);
        until(&["quota", "list"], |said| {
            said.out.contains("1000000") && (1..=3).all(|node| cluster.has_format(node, 6))
        });
    }
}
