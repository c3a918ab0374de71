//! Three brokers with default settings.

use std::collections::BTreeMap;
use std::net::TcpListener;

use serde_json::Value;
use tempfile::{NamedTempFile, TempDir, tempdir};

use crate::harness::Weir;
use crate::{kill, records, run, wait_for};

struct Cluster {
    members: String,
    secret: NamedTempFile,
}

impl Cluster {
    fn new() -> Self {
        // Below the ephemeral ports, so that no connection takes the port of a broker that is down.
        let first = 10_000 + 3 * (std::process::id() % 600) as u16;
        let ports = (first..12_000).filter(|port| TcpListener::bind(("127.0.0.1", *port)).is_ok());
        let members = (1..=3).zip(ports).map(|(id, port)| format!("{id}@127.0.0.1:{port}"));
        let secret = NamedTempFile::new().unwrap();
        std::fs::write(secret.path(), "the secret of this cluster").unwrap();
        Cluster {
            members: Vec::from_iter(members).join(","),
            secret,
        }
    }

    /// Blocks until the broker is ready, which requires the other brokers to be running.
    fn start(&self, id: u64, data: TempDir) -> Weir {
        Weir::start_with(data, |command| {
            command.args([
                "--log",
                "error",
                "--node-id",
                &id.to_string(),
                "--cluster",
                &self.members,
            ]);
            command.arg("--cluster-secret-file").arg(self.secret.path());
        })
    }
}

fn leader_with_full_isr(weir: &Weir) -> u64 {
    wait_for("three in-sync replicas", || {
        let output = weir.cli(&["topic", "describe", "events", "--output", "json"]).out;
        let partition = &serde_json::from_str::<Value>(&output).ok()?[0]["partitions"][0];
        let is_in_sync = partition["isr"].as_array()?.len() == 3;
        partition["leader"].as_u64().filter(|_| is_in_sync)
    })
}

#[test]
fn failover_keeps_acknowledged_records() {
    let cluster = &Cluster::new();
    let mut brokers = BTreeMap::from(std::thread::scope(|scope| {
        let starting = [1, 2, 3].map(|id| scope.spawn(move || (id, cluster.start(id, tempdir().unwrap()))));
        starting.map(|thread| thread.join().unwrap())
    }));
    wait_for("three registered brokers", || {
        let created = brokers[&1].cli(&[
            "topic",
            "create",
            "events",
            "--replication-factor",
            "3",
            "--if-not-exists",
        ]);
        (created.code == Some(0)).then_some(())
    });
    for first in [0, 1000] {
        let leader = leader_with_full_isr(&brokers[&1]);
        run(&brokers[&leader], "produce events", &records(first..first + 500));
        let data = kill(brokers.remove(&leader).unwrap());

        let survivor = brokers.values().next().unwrap();
        run(survivor, "produce events", &records(first + 500..first + 1000));
        assert_eq!(run(survivor, "consume events -e", ""), records(0..first + 1000));
        brokers.insert(leader, cluster.start(leader, data));
    }
    leader_with_full_isr(&brokers[&1]);
}
