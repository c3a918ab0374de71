//! Clusters that are adopted and restored broker by broker.

use std::path::Path;
use std::process::{Child, Command, Stdio};

use serde_json::{Value, json};
use tempfile::TempDir;

use super::kafka::Batch::Plain;
use super::kafka::{Kafka, migration, topic};
use super::{adopt, assert_refused, eventually, success_json};
use crate::harness::{CliOutput, captured, serve, weir};

/// Three nodes, each with a directory named by its id.
struct Cluster {
    home: TempDir,
    subnet: String,
    nodes: [Option<Child>; 3],
}

impl Cluster {
    fn new() -> Self {
        let home = tempfile::tempdir().unwrap();
        std::fs::write(home.path().join("secret"), "a secret of three brokers").unwrap();
        let nodes = [None, None, None];
        Cluster {
            home,
            subnet: crate::harness::unique_subnet(),
            nodes,
        }
    }

    fn dir(&self, name: impl ToString) -> std::path::PathBuf {
        self.home.path().join(name.to_string())
    }

    fn host(&self, node: usize) -> String {
        format!("{}.{node}", self.subnet)
    }

    fn command(&self, node: usize, data: &Path) -> Command {
        let list = [1, 2, 3].map(|node| format!("{node}@{}:9391", self.host(node)));
        let mut command = weir();
        command.args(["serve", "--node-id", &node.to_string(), "--cluster", &list.join(",")]);
        command.args(["--listen", &format!("{}:9392", self.host(node))]);
        command.args([
            "--admin-listen",
            "127.0.0.1:0",
            "--set",
            "offsets.topic.num.partitions=2",
        ]);
        command.arg("--cluster-secret-file").arg(self.dir("secret"));
        command.arg("--data-dir").arg(data);
        command
    }

    fn start(&mut self, node: usize) {
        let log = std::fs::File::create(self.dir(format!("{node}.log"))).unwrap();
        let mut command = self.command(node, &self.dir(node));
        self.nodes[node - 1] = Some(command.stdout(Stdio::null()).stderr(log).spawn().unwrap());
    }

    fn kill(&mut self, node: usize) {
        if let Some(mut process) = self.nodes[node - 1].take() {
            // The process may have exited already.
            _ = process.kill();
            _ = process.wait();
        }
    }

    fn log(&self, node: usize) -> String {
        std::fs::read_to_string(self.dir(format!("{node}.log"))).unwrap_or_default()
    }

    /// Runs a CLI command against node 1.
    fn cli(&self, args: &[&str]) -> CliOutput {
        let bootstrap = format!("{}:9392", self.host(1));
        captured(weir().env("WEIR_BOOTSTRAP", bootstrap).args(args).output().unwrap())
    }

    /// Retries a CLI command until it succeeds.
    fn ok(&self, args: &[&str]) -> String {
        let mut out = None;
        eventually(&args.join(" "), || {
            out = Some(self.cli(args)).filter(|said| said.code == Some(0));
            out.is_some()
        });
        out.unwrap().out
    }

    /// Waits until the partitions of `t` have these replicas, all in sync.
    fn await_replicas(&self, wanted: &Value) {
        eventually("the partitions have their replicas", || {
            let described: Value =
                serde_json::from_str(&self.ok(&["topic", "describe", "t", "--output=json"])).unwrap();
            let partitions = described[0]["partitions"].as_array().unwrap();
            let count = |list: &Value| list.as_array().unwrap().len();
            partitions.iter().all(|it| count(&it["isr"]) == count(&it["replicas"]))
                && Value::from_iter(partitions.iter().map(|it| it["replicas"].clone())) == *wanted
        });
    }

    fn records(&self) -> Vec<String> {
        let read = self.ok(&["consume", "t", "-e", "-f", "%p %o %s\\n"]);
        let mut lines: Vec<_> = read.lines().map(str::to_owned).collect();
        lines.sort_unstable();
        lines
    }

    /// The partitions of `t` that a node has a directory for.
    fn partitions_on(&self, node: usize) -> Vec<i32> {
        Vec::from_iter((0..3).filter(|index| self.dir(format!("{node}/t-{index}")).exists()))
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for node in 1..=3 {
            self.kill(node);
            if std::thread::panicking() {
                eprintln!("node {node}:\n{}", self.log(node));
            }
        }
    }
}

const RECORDS: [&str; 6] = ["0 0 a", "0 1 b", "0 2 c", "1 0 d", "1 1 e", "2 0 f"];

/// Node 2 leads partition 0. Node 1 lacks the log's tail, and node 3 has divergent records from an earlier leader.
fn kafka_cluster() -> [Kafka; 3] {
    let metadata = topic("t", 77, &[(&[3, 1, 2], &[2, 1]), (&[3, 1], &[3, 1]), (&[1], &[1])]);
    let mut nodes = [1, 2, 3].map(|node| Kafka::new(node, &metadata));
    nodes[0].write_log("t", 0, &[&[Plain("a"), Plain("b")]]);
    nodes[1].write_log("t", 0, &[&[Plain("a")], &[Plain("b")], &[Plain("c")]]);
    nodes[2].write_log("t", 0, &[&[Plain("a"), Plain("x"), Plain("y"), Plain("z")]]);
    nodes[0].write_log("t", 1, &[&[Plain("d")]]);
    nodes[2].write_log("t", 1, &[&[Plain("d")], &[Plain("e")]]);
    nodes[0].write_log("t", 2, &[&[Plain("f")]]);
    nodes[1].set_metadata(&[metadata, migration(0)].concat());
    nodes
}

#[test]
fn a_cluster_is_adopted_backed_up_and_restored_broker_by_broker() {
    let (kafka, mut cluster) = (kafka_cluster(), Cluster::new());
    let all = ["--brokers", "1,2,3", "--from", kafka[1].path().to_str().unwrap()];
    let adopted = [1, 2, 3].map(|node| success_json(&adopt(&kafka[node - 1], &cluster.dir(node), &all)));
    assert!(adopted.iter().all(|it| it["fingerprint"] == adopted[0]["fingerprint"]));
    assert_eq!([1, 2, 3].map(|node| cluster.partitions_on(node)), [[2], [0], [1]]);
    for node in [1, 2] {
        let mut alone = serve(&cluster.dir(node));
        assert_refused(
            &captured(alone.args(["--node-id", &node.to_string()]).output().unwrap()),
            "--cluster",
        );
    }

    cluster.start(1);
    cluster.start(2);
    // Node 3 is rejected with an empty directory, and with one converted from its own stale metadata.
    let stale = cluster.dir("stale");
    success_json(&adopt(&kafka[2], &stale, &all[..2]));
    for (data, reason) in [
        (cluster.dir("empty"), "data directory is empty"),
        (stale, "from other input"),
    ] {
        assert_refused(&captured(cluster.command(3, &data).output().unwrap()), reason);
    }
    eventually("node 2 waits for node 3", || {
        cluster.log(2).contains("waiting for brokers")
    });
    assert_ne!(cluster.cli(&["topic", "list", "--timeout", "1"]).code, Some(0));
    cluster.kill(2);
    cluster.start(2);
    cluster.start(3);
    let replicas = json!([[3, 1, 2], [3, 1], [1]]);
    cluster.await_replicas(&replicas);
    assert_eq!(cluster.records(), RECORDS);

    cluster.ok(&["group", "reset", "g", "--topic", "t", "--to-offset", "1", "--execute"]);
    let backups = cluster.dir("backups");
    cluster.ok(&["backup", backups.to_str().unwrap()]);
    cluster.kill(2);
    assert_eq!(
        cluster.records(),
        RECORDS,
        "the other replicas have the leader's records"
    );

    let mut restored = Cluster::new();
    for node in 1..=3 {
        cluster.kill(node);
        let mut command = weir();
        command
            .arg("restore")
            .arg(&backups)
            .args(&all[..2])
            .arg("--output=json");
        command.args(["--node-id", &node.to_string(), "--data-dir"]);
        success_json(&captured(command.arg(restored.dir(node)).output().unwrap()));
    }
    let shares = [1, 2, 3].map(|node| restored.partitions_on(node));
    assert_eq!(shares, [vec![2], vec![], vec![0, 1]]);
    (1..=3).for_each(|node| restored.start(node));
    restored.await_replicas(&replicas);
    assert_eq!(restored.records(), RECORDS);
    let group: Value = serde_json::from_str(&restored.ok(&["group", "describe", "g", "--output=json"])).unwrap();
    let offsets = group[0]["offsets"].as_array().unwrap().iter();
    assert_eq!(
        Value::from_iter(offsets.map(|it| it["committed"].clone())),
        json!([1, 1, 1])
    );
}

#[test]
fn a_broker_is_not_adopted_if_records_may_be_missing() {
    let (kafka, home) = (kafka_cluster(), tempfile::tempdir().unwrap());
    let refused =
        |node: usize, more: &[&str], reason| assert_refused(&adopt(&kafka[node - 1], home.path(), more), reason);
    let older = kafka[0].path().to_str().unwrap();
    refused(
        2,
        &["--brokers", "1,2,3", "--from", older],
        "has no metadata as new as node 2's",
    );
    refused(1, &["--brokers", "1,2"], "may contain newer records: node 3");
    refused(3, &["--brokers", "3"], "no in-sync replica: t-0");
    refused(1, &["--brokers", "2,3"], "neither in --brokers");
    refused(1, &["--brokers", "1,2,3", "--node-id", "2"], "a node keeps its id");
    std::fs::remove_file(kafka[1].path().join(".kafka_cleanshutdown")).unwrap();
    refused(2, &["--brokers", "1,2,3"], "did not shut down cleanly");
    std::fs::remove_dir_all(kafka[2].path().join("t-1")).unwrap();
    refused(3, &["--brokers", "1,2,3"], "would be empty: t-1");
}

#[test]
fn a_corrupt_adopted_segment_is_not_replicated() {
    let metadata = topic("t", 77, &[(&[1, 2], &[1, 2]), (&[1, 2], &[1, 2])]);
    let (mut kafka, mut cluster) = ([1, 2].map(|node| Kafka::new(node, &metadata)), Cluster::new());
    for index in 0..2 {
        kafka[0].write_log("t", index, &[&[Plain("a"), Plain("b")], &[Plain("c")]]);
    }
    kafka[0].corrupt("t-0", 0);
    for node in [1, 2] {
        success_json(&adopt(&kafka[node - 1], &cluster.dir(node), &["--brokers", "1,2"]));
    }
    // Node 3 is new, and starts empty.
    (1..=3).for_each(|node| cluster.start(node));
    let copied =
        |index| std::fs::metadata(cluster.dir(format!("2/t-{index}/{:020}.log", 0))).is_ok_and(|it| it.len() > 0);
    eventually("the intact partition is copied", || copied(1));
    eventually("the corruption is reported", || {
        let health = cluster.cli(&["cluster", "health"]).out;
        health.contains("t-0") && health.contains("damaged")
    });
    assert!(!copied(0));
}
