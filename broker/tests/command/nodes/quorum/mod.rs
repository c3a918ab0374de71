//! Membership of the metadata quorum, and broker-only and controller-only nodes.

mod nodes;

use std::fs;

use serde_json::{Value, json};

use crate::harness::{captured, weir};
pub(crate) use nodes::Nodes;

const COMBINED: &str = "broker,controller";

/// Whether to run the slow tests, as `./test all` does.
pub(crate) fn is_full_size() -> bool {
    std::env::var("WEIR_TEST_SIZE").is_ok_and(|size| size == "full")
}

/// Returns the nodes without which the metadata would lose its quorum, according to `cluster status`.
fn critical_voters(status: &Value) -> Vec<i64> {
    let nodes = status["nodes"].as_array().into_iter().flatten();
    let is_needed = |node: &&Value| {
        node["needed_by"]
            .as_array()
            .unwrap()
            .contains(&json!("__cluster_metadata-0"))
    };
    nodes.filter(is_needed).filter_map(|node| node["id"].as_i64()).collect()
}

#[test]
fn replaced_node_becomes_voter_again_and_quorum_survives_rack_loss() {
    let mut nodes = Nodes::new();
    let list = nodes.voters(&[1, 2, 3]);
    for (id, rack) in [(1, "a"), (2, "b"), (3, "c"), (4, "a")] {
        nodes.add(id, COMBINED, &[&list, &format!("broker.rack={rack}")]);
    }
    nodes.await_ready();
    nodes.await_voters(2, &[1, 2, 3]);

    nodes.kill(3);
    fs::remove_dir_all(nodes.data_dir(3)).unwrap();
    nodes.retry(2, &["cluster", "replace", "3", "--yes"]);
    nodes.await_voters(2, &[1, 2, 4]);
    let shown = nodes.retry(2, &["cluster", "status"]);
    assert!(shown.contains("1,2,4 (listed: 1,2,3)"), "{shown}");
    nodes.start(3);
    nodes.await_ready();
    nodes.await_voters(2, &[1, 2, 3]);
    nodes.await_voters(3, &[1, 2, 3]);

    nodes.kill(1);
    nodes.kill(4);
    nodes.retry(2, &["config", "set", "--all-brokers", "log.retention.ms=1000000"]);
}

#[test]
fn controllers_hold_no_partitions_and_brokers_do_not_vote() {
    let mut nodes = Nodes::new();
    let list = nodes.bootstrap_servers(&[1, 2, 3]);
    for id in [4, 5] {
        nodes.add(
            id,
            "broker",
            &[&list, "num.partitions=4", "offsets.topic.num.partitions=2"],
        );
    }
    (1..=3).for_each(|id| nodes.add(id, "controller", &[&list]));
    nodes.await_ready();
    let status = nodes.await_voters(4, &[1, 2, 3]);
    assert_eq!(
        (&status["roles"]["1"], &status["roles"]["5"]),
        (&json!("controller"), &json!("broker"))
    );

    // Two brokers are too few for the default of three replicas. The brokers' settings apply.
    nodes.retry(4, &["topic", "create", "t"]);
    nodes.retry(5, &["group", "reset", "g", "--topic", "t", "--to-latest", "--execute"]);
    let status = nodes.json(5, &["cluster", "status"]);
    let replicas = status["nodes"].as_array().unwrap().iter().map(|node| &node["replicas"]);
    assert_eq!(Vec::from_iter(replicas), [0, 0, 0, 3, 3], "{status}");
    let refused = nodes.cli(4, &["topic", "create", "u", "--replication-factor", "3"]);
    assert!(refused.err.contains("only 2 broker"), "{}", refused.err);
    let health = nodes.retry(4, &["cluster", "health"]);
    assert!(health.contains("2 brokers"), "{health}");

    // A controller with a lost disk is replaced by its successor, not by a broker.
    nodes.kill(3);
    fs::remove_dir_all(nodes.data_dir(3)).unwrap();
    let replaced = nodes.retry(4, &["cluster", "replace", "3", "--yes"]);
    assert!(replaced.contains("empty --data-dir"), "{replaced}");
    nodes.await_voters(4, &[1, 2]);
    nodes.start(3);
    nodes.await_ready();
    nodes.wait_for("three voters in sync", || {
        critical_voters(&nodes.await_voters(4, &[1, 2, 3]))
            .is_empty()
            .then_some(())
    });

    // A broker comes back at another peer port, while the first controller is down.
    nodes.kill(1);
    nodes.kill(5);
    nodes.start(5);
    nodes.await_ready();
    nodes.retry(5, &["config", "set", "--topic", "t", "retention.ms=1000000"]);
}

#[test]
fn one_controller_serves_three_brokers() {
    let mut nodes = Nodes::new();
    let list = nodes.voters(&[1]);
    nodes.add(1, "controller", &[&list]);
    nodes.await_ready();
    (2..=4).for_each(|id| nodes.add(id, "broker", &[&list]));
    nodes.await_ready();
    nodes.retry(2, &["topic", "create", "t"]);
    let status = nodes.await_voters(2, &[1]);
    let replicas = status["nodes"].as_array().unwrap().iter().map(|node| &node["replicas"]);
    assert_eq!(Vec::from_iter(replicas), [0, 1, 1, 1], "{status}");
    assert_eq!(status["nodes"][0]["not_spread"], json!(["__cluster_metadata-0"]));

    // A broker with replicas cannot become controller-only.
    nodes.kill(4);
    nodes.add(4, "controller", &[&list]);
    nodes.wait_for("the refusal", || {
        nodes.log(4).contains("weir cluster drain 4").then_some(())
    });

    nodes.kill(1);
    nodes.wait_for("the reason why no topic can be created", || {
        let refused = nodes.cli(2, &["topic", "create", "u", "--timeout", "5"]);
        refused.err.contains("No controller is active").then_some(())
    });
}

#[test]
fn a_dedicated_controller_applies_the_brokers_defaults_and_promotes_a_link() {
    let mut source = Nodes::new();
    let list = source.voters(&[1]);
    source.add(1, COMBINED, &[&list]);
    let mut nodes = Nodes::new();
    let list = nodes.voters(&[1]);
    nodes.add(1, "controller", &[&list]);
    for id in [2, 3] {
        nodes.add(
            id,
            "broker",
            &[&list, "default.replication.factor=2", "log.retention.ms=60000"],
        );
    }
    source.await_ready();
    nodes.await_ready();
    source.retry(1, &["topic", "create", "mirror"]);
    let address = source.client_address(1);
    nodes.retry(
        2,
        &[
            "link",
            "create",
            "l",
            "--bootstrap",
            &address,
            "--topics=mirror",
            "--acls=false",
        ],
    );
    nodes.wait_for("the controller's survey", || {
        let status = nodes.json(3, &["link", "status", "l"]);
        (status["topics"][0]["lag"] == 0).then_some(())
    });

    // The source's retention is the controller's default, but not the brokers'.
    let retention = nodes.retry(2, &["config", "get", "--topic", "mirror", "retention.ms"]);
    assert!(retention.contains("604800000"), "{retention}");
    nodes.retry(2, &["kv", "put", "table", "key", "{}"]);
    for topic in ["mirror", "table"] {
        let described = nodes.json(2, &["topic", "describe", topic]);
        assert_eq!(described[0]["replication_factor"], 2, "{described}");
    }

    // Without --force, a promotion waits until the source has been idle for three seconds.
    let force: &[&str] = if is_full_size() { &[] } else { &["--force", "--yes"] };
    nodes.retry(2, &[&["link", "promote", "l"], force].concat());
}

#[test]
fn five_voters_tolerate_two_failures_and_are_recovered_after_three() {
    if !is_full_size() {
        return;
    }
    let mut nodes = Nodes::new();
    let (all, list) = ([1, 2, 3, 4, 5], nodes.voters(&[1, 2, 3, 4, 5]));
    all.into_iter().for_each(|id| nodes.add(id, COMBINED, &[&list]));
    nodes.await_ready();
    nodes.await_voters(5, &all);
    nodes.retry(5, &["topic", "create", "t", "--replication-factor", "5"]);
    let await_needed = |nodes: &Nodes, dead: usize, expected: &[i64]| {
        nodes.wait_for(&format!("{expected:?} to be needed"), || {
            let status = nodes.await_voters(5, &all);
            let listed = status["nodes"].as_array()?.iter();
            (listed.filter(|node| node["lives"] == false).count() == dead && critical_voters(&status) == expected)
                .then_some(())
        });
    };
    nodes.kill(1);
    await_needed(&nodes, 1, &[]);
    nodes.kill(2);
    await_needed(&nodes, 2, &[3, 4, 5]);
    nodes.retry(5, &["config", "set", "--topic", "t", "retention.ms=1000000"]);

    (3..=5).for_each(|id| nodes.kill(id));
    let recover = |id, more: &[&str]| {
        let mut command = weir();
        command.args(["cluster", "recover", "--output", "json", "--data-dir"]);
        let said = captured(command.arg(nodes.data_dir(id)).args(more).output().unwrap());
        let report: Value = serde_json::from_str(&said.out).expect(&said.err);
        (report["epoch"].as_u64(), report["entries"].as_u64())
    };
    let best = [4, 5].into_iter().max_by_key(|id| recover(*id, &[])).unwrap();
    recover(best, &["--accept-loss"]);
    (4..=5).for_each(|id| nodes.start(id));
    nodes.await_ready();
    nodes.await_voters(5, &[best]);
    nodes.retry(5, &["cluster", "recover", "--accept-loss"]);
    for id in 1..=3 {
        fs::remove_dir_all(nodes.data_dir(id)).unwrap();
        nodes.retry(5, &["cluster", "replace", &id.to_string(), "--yes"]);
        nodes.start(id);
    }
    nodes.await_ready();
    await_needed(&nodes, 0, &[]);
    let settings = nodes.retry(1, &["config", "get", "--topic", "t", "retention.ms"]);
    assert!(settings.contains("1000000"), "{settings}");
}
