//! Views whose partitions and sources are on different brokers.

use std::process::Stdio;

use serde_json::json;

use super::{feed, get, rows, run, sales, totals, wait};
use crate::harness::Weir;

/// Starts three brokers.
pub(super) fn cluster(options: &'static [&'static str]) -> Vec<Weir> {
    let subnet = crate::harness::unique_subnet();
    let nodes: Vec<_> = (1..=3).map(|node| format!("{node}@{subnet}.{node}:9391")).collect();
    let start = |node: usize| {
        let (nodes, data) = (nodes.join(","), tempfile::tempdir().unwrap());
        std::thread::spawn(move || {
            let secret = data.path().join("secret");
            std::fs::write(&secret, "the secret of a test cluster").unwrap();
            let mut command = crate::harness::serve(&data.path().join("data"));
            command
                .args(["--node-id", &node.to_string(), "--cluster", &nodes])
                .args(options);
            command.arg("--cluster-secret-file").arg(secret).stderr(Stdio::null());
            Weir::spawn(command, data)
        })
    };
    let starting: Vec<_> = (1..=3).map(start).collect();
    starting.into_iter().map(|it| it.join().unwrap()).collect()
}

#[test]
fn sums_stay_exact_when_a_leader_is_killed() {
    let mut brokers = cluster(&[]);
    let first = &brokers[0];
    super::eventually(
        || match first.cli(&["topic", "create", "sales", "-p", "6", "-r", "3", "--if-not-exists"]) {
            said if said.code == Some(0) => Ok(()),
            said => Err(said.err),
        },
    );
    feed(first, "produce sales -K = -z lz4", &sales(0..500));
    run(
        first,
        "view create totals --from sales --group-by shop --sum cents -p 3 -c max.message.bytes=1500",
    );
    // Two of the brokers have no replica of this view.
    run(first, "view create latest --from sales -p 1 -r 1");
    for broker in &brokers {
        assert_eq!(rows(broker, "totals"), totals(500));
        assert_eq!(get(broker, "/kv/latest/499?fresh"), json!({"shop": "s2", "cents": 499}));
        assert_eq!(get(broker, "/kv/latest/0"), json!({"shop": "s0", "cents": 0}));
    }
    let leader = wait(first, "totals")["partitions"][0]["leader"].as_u64().unwrap();
    run(first, "view delete latest --yes");

    feed(first, "produce sales -K = -z lz4", &sales(500..4_000));
    drop(brokers.remove(leader as usize - 1));
    feed(&brokers[0], "produce sales -K =", &sales(4_000..4_500));
    for broker in &brokers {
        assert_eq!(rows(broker, "totals"), totals(4_500));
    }
    let view = wait(&brokers[1], "totals");
    assert_ne!(view["partitions"][0]["leader"], leader);
    assert_eq!((&view["lag_offsets"], &view["skipped"]), (&json!(0), &json!(0)));
}

#[test]
fn a_view_pauses_below_its_min_insync_replicas() {
    let mut brokers = cluster(&["--set", "replica.lag.time.max.ms=2000"]);
    let first = &brokers[0];
    super::eventually(
        || match first.cli(&["topic", "create", "t", "-r", "3", "--if-not-exists"]) {
            said if said.code == Some(0) => Ok(()),
            said => Err(said.err),
        },
    );
    run(first, "view create v --from t -c min.insync.replicas=3");
    wait(first, "v");
    brokers.pop();
    let first = &brokers[0];
    super::eventually(|| {
        feed(first, "produce t -K =", "a={}\n");
        let view = first.json(&["view", "describe", "v"]);
        let is_paused = view["state"] == "paused" && view["reason"].as_str().unwrap().contains("min.insync.replicas");
        is_paused.then_some(()).ok_or_else(|| view.to_string())
    });
    feed(first, "produce t -K =", "b={}\n");
    run(first, "config set min.insync.replicas=2 --topic v --yes");
    assert_eq!(rows(first, "v"), json!({"a": {}, "b": {}}));
}
