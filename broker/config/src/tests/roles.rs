//! `process.roles` with one role.

use node::metadata::image::Roles;

use super::{broker, config_error};
use crate::HostPort;

const VOTERS: &str = "controller.quorum.voters";
const BOOTSTRAP: &str = "controller.quorum.bootstrap.servers";
const NAMES: (&str, &str) = ("controller.listener.names", "CONTROLLER");

fn address(text: &str) -> HostPort {
    text.parse().unwrap()
}

#[test]
fn a_controller_has_only_the_controller_listener() {
    let file = |list, listeners| [("process.roles", "controller"), NAMES, list, ("listeners", listeners)];
    for list in [(VOTERS, "1@a:9093"), (BOOTSTRAP, "a:9093,b:9093,c:9093")] {
        let config = broker(&file(list, "CONTROLLER://:9093"));
        assert!(config.is_controller_only() && config.listeners.clients.is_empty());
        assert_eq!(config.listeners.first().name, "CONTROLLER");
        assert_eq!(config.cluster.unwrap().peer_listen, address(":9093"));
    }
    let with_clients = file((VOTERS, "1@a:9093"), "PLAINTEXT://:9092,CONTROLLER://:9093");
    assert!(config_error(&with_clients).contains("remove PLAINTEXT"));
    assert!(config_error(&file((VOTERS, ""), "CONTROLLER://:9093")).contains(VOTERS));
}

#[test]
fn a_broker_needs_no_peer_address() {
    let config = broker(&[
        ("process.roles", "broker"),
        ("node.id", "4"),
        NAMES,
        (VOTERS, "1@a:9093"),
        ("listeners", "OUTSIDE://:9092,INSIDE://10.0.0.4:19092"),
        ("advertised.listeners", "OUTSIDE://localhost:29092,INSIDE://d:19092"),
        ("listener.security.protocol.map", "OUTSIDE:PLAINTEXT,INSIDE:PLAINTEXT"),
        ("inter.broker.listener.name", "INSIDE"),
        ("num.partitions", "6"),
    ]);
    assert_eq!(config.listeners.controller, None);
    assert_eq!(config.as_standalone().unwrap().cluster, None);
    let cluster = config.cluster.unwrap();
    assert_eq!((cluster.roles, cluster.is_peer_port_default), (Roles::Broker, true));
    assert_eq!(cluster.peer_listen, address("10.0.0.4:9093"));
    assert_eq!(cluster.peer_advertised, Some(address("d:9093")));
    assert_eq!(cluster.declaration.topic_defaults, [("num.partitions".to_owned(), 6)]);
}

#[test]
fn a_broker_among_the_voters_is_a_controller_too() {
    let config = broker(&[("process.roles", "broker"), (VOTERS, "1@a:9093,2@b:9093,3@c:9093")]);
    assert!(config.warnings().iter().any(|it| it.contains("it is a controller too")));
    assert_eq!(config.cluster.unwrap().roles, Roles::Combined);
}

#[test]
fn a_node_that_lists_only_itself_is_standalone_unless_it_has_a_peer_address() {
    for roles in ["broker", "broker,controller"] {
        let alone = [
            ("process.roles", roles),
            NAMES,
            ("listeners", "PLAINTEXT://:9092,CONTROLLER://:9093"),
        ];
        for list in [(VOTERS, "1@a:9093"), (BOOTSTRAP, "localhost:9093")] {
            assert_eq!(broker(&[&alone[..], &[list]].concat()).cluster, None);
            let open = [list, ("weir.peer.listen", ":9093")];
            assert!(broker(&[&alone[..], &open].concat()).cluster.is_some());
        }
    }
}
