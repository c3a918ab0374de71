//! Tests which settings prevent a new broker from starting standalone.

use super::broker;

const BOOTSTRAP: &str = "controller.quorum.bootstrap.servers";

/// The startup error on a host named `here` with the address 10.0.0.2.
fn startup_error(file: &[(&str, &str)]) -> Option<String> {
    let local = |host: &str| match host {
        "localhost" | "127.0.0.1" => vec![[127, 0, 0, 1].into()],
        "127.0.0.2" => vec![[127, 0, 0, 2].into()],
        "here" | "10.0.0.2" => vec![[10, 0, 0, 2].into()],
        _ => Vec::new(),
    };
    broker(file).standalone_start_error(&local)
}

fn with_bootstrap(node_id: &str, server: &str, controller: &str) -> Option<String> {
    let listeners = format!("PLAINTEXT://:9092,CONTROLLER://{controller}");
    startup_error(&[
        ("node.id", node_id),
        (BOOTSTRAP, server),
        ("controller.listener.names", "CONTROLLER"),
        ("listeners", &listeners),
    ])
}

#[test]
fn a_node_that_is_its_own_bootstrap_server_starts() {
    for (node_id, server, controller) in [
        ("1", "localhost:9093", ":9093"),
        ("1", "localhost:9093", ":19093"),
        ("7", "here:9093", "0.0.0.0:9093"),
        ("7", "here:9093", "10.0.0.2:9093"),
        ("7", "unresolved:9093", "unresolved:9093"),
    ] {
        assert_eq!(
            with_bootstrap(node_id, server, controller),
            None,
            "{server} {controller}"
        );
    }
    let behind_a_service = [
        (BOOTSTRAP, "kafka:9093"),
        ("advertised.listeners", "PLAINTEXT://kafka:9092"),
    ];
    assert_eq!(startup_error(&behind_a_service), None);
}

#[test]
fn rejects_standalone_start_if_bootstrap_server_is_another_node() {
    for (node_id, server, controller) in [
        ("2", "elsewhere:9093", ":9093"),
        ("1", "elsewhere:9093", ":9093"),
        ("2", "localhost:9093", ":9094"),
        ("2", "127.0.0.1:9093", "127.0.0.2:9093"),
    ] {
        let refusal = with_bootstrap(node_id, server, controller).unwrap_or_default();
        assert!(refusal.contains("list of all brokers"), "{server} {controller}");
    }
    assert!(startup_error(&[("node.id", "2"), (BOOTSTRAP, "localhost:9093")]).is_some());
    assert!(startup_error(&[("node.id", "2"), ("controller.quorum.voters", "1@a:9093")]).is_some());
    assert_eq!(startup_error(&[("node.id", "2"), (BOOTSTRAP, "")]), None);
    assert_eq!(startup_error(&[("controller.quorum.voters", "1@a:9093")]), None);
}

#[test]
fn rejects_zookeeper_config_that_suggests_multiple_brokers() {
    let zookeeper = ("zookeeper.connect", "zk:2181");
    assert_eq!(startup_error(&[zookeeper, ("broker.id", "0")]), None);
    assert_eq!(startup_error(&[zookeeper, ("broker.id", "1")]), None);
    assert_eq!(startup_error(&[("zookeeper.connect", ""), ("broker.id", "2")]), None);
    let voters = ("controller.quorum.voters", "1@a:9093,2@b:9093");
    assert_eq!(startup_error(&[zookeeper, voters, ("broker.id", "2")]), None);
    for sign in [
        ("broker.id", "2"),
        ("default.replication.factor", "3"),
        ("min.insync.replicas", "2"),
    ] {
        assert!(startup_error(&[zookeeper, sign]).is_some(), "{sign:?}");
    }
    assert!(startup_error(&[("zookeeper.connect", "a:2181,b:2181")]).is_some());
}
