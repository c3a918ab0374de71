//! TLS between nodes: a rolling switch to TLS, followed by every kind of traffic between nodes.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use tempfile::TempDir;
use weir::Weir as Database;

use super::{TestCa, wait_until};
use crate::harness::{Weir, captured, serve};
use crate::{redis, transactions};

struct Nodes {
    root: TestCa,
    /// The hosts of the peer listeners.
    hosts: [String; 3],
    secret: String,
}

impl Nodes {
    fn new() -> Self {
        let subnet = crate::harness::unique_subnet();
        let root = TestCa::new("root");
        Nodes {
            hosts: [1, 2, 3].map(|node| format!("{subnet}.{node}")),
            secret: root.file("secret", "a secret of three brokers"),
            root,
        }
    }

    fn arguments(&self, node: usize, settings: &[String]) -> Vec<String> {
        let list = self.hosts.iter().zip(1..).map(|(host, id)| format!("{id}@{host}:9392"));
        let common = [
            format!("node.id={}", node + 1),
            format!("controller.quorum.voters={}", list.collect::<Vec<_>>().join(",")),
            format!("weir.cluster.secret.file={}", self.secret),
            "transaction.state.log.num.partitions=3".to_owned(),
        ];
        common.iter().chain(settings).map(|it| format!("--set={it}")).collect()
    }

    /// Issues a new certificate and returns the node's TLS settings.
    fn tls(&self, node: usize) -> Vec<String> {
        let keys = self.root.issue(&format!("node-{node}"), &[&self.hosts[node]], 2999);
        vec![
            "security.inter.broker.protocol=SSL".to_owned(),
            format!("ssl.keystore.location={keys}"),
            format!("ssl.truststore.location={}", self.root.ca_path),
        ]
    }

    fn start(&self, node: usize, data: TempDir, settings: &[String]) -> Weir {
        let log = File::create(self.root.folder.path().join(format!("{node}.log"))).unwrap();
        Weir::start_with(data, |command| {
            _ = command.args(self.arguments(node, settings)).stderr(log)
        })
    }

    fn log(&self, node: usize) -> String {
        fs::read_to_string(self.root.folder.path().join(format!("{node}.log"))).unwrap()
    }
}

#[tokio::test]
async fn rolling_restart_enables_peer_tls() {
    let nodes = &Nodes::new();
    let mut brokers = thread::scope(|scope| {
        let starting = [0, 1, 2].map(|node| scope.spawn(move || nodes.start(node, tempfile::tempdir().unwrap(), &[])));
        starting.map(|broker| broker.join().unwrap())
    });
    brokers[0].ok(&["topic", "create", "t", "-p", "1", "-r", "3"], "");
    let mut written = String::new();
    for allowed in [true, false] {
        for (node, broker) in brokers.iter_mut().enumerate() {
            broker.stop();
            let data = std::mem::replace(&mut broker.data, tempfile::tempdir().unwrap());
            let mut settings = nodes.tls(node);
            settings.push(format!("weir.peer.plaintext.allowed={allowed}"));
            *broker = nodes.start(node, data, &settings);
            // Large enough to be replicated directly from the segment file.
            let record = format!("{}\n", node.to_string().repeat(300_000));
            broker.ok(&["produce", "t"], &record);
            written.push_str(&record);
            wait_until("all replicas are in sync", || has_full_isr(broker));
        }
    }
    assert!(brokers[0].ok(&["consume", "t", "--exit"], "") == written);
    for node in 0..3 {
        assert!(!nodes.log(node).contains("tls=false"), "{}", nodes.log(node));
        assert!(!nodes.log(node).contains("has no effect"), "{}", nodes.log(node));
    }
    let mut plain = TcpStream::connect((&*nodes.hosts[0], 9392)).unwrap();
    let mut alert = [0; 3];
    plain.write_all(b"WEIRPEER").unwrap();
    plain.read_exact(&mut alert).unwrap();
    assert!(security::tls::begins_a_record(&alert));

    // Use Redis, HTTP, and table and Kafka transactions on every broker, so that most requests are forwarded.
    for (count, (broker, id)) in (1..).zip(brokers.iter().zip(["a", "b", "c"])) {
        assert_eq!(redis::Client::connect(broker).call("INCR visits"), format!(":{count}"));
        let db = Database::connect(&broker.kafka).await.unwrap();
        let work = async |tx: weir::Transaction| {
            tx.kv("giro").increment("ana", -1).await?;
            tx.kv("savings").increment("ana", 1).await
        };
        assert_eq!(db.transaction(work).await, Ok(count));
        transactions::begin(broker, id).await;
        broker.ok(&["transaction", "abort", id, "--yes"], "");
    }
    brokers[0].ok(&["produce", "t"], "behind the markers");
    wait_until("the markers are written", || {
        brokers[0]
            .ok(&["consume", "t", "--exit"], "")
            .ends_with("behind the markers\n")
    });

    // A view pulls from another node. It skips the seven committed records, which have no keys.
    brokers[0].ok(
        &["view", "create", "v", "--from", "t", "-p", "3", "--on-error", "skip"],
        "",
    );
    assert_eq!(
        brokers[1].json(&["view", "wait", "v", "--max-wait", "2m"])["skipped"],
        7
    );

    // Draining moves a replica to another node by file transfer.
    brokers[0].ok(&["topic", "create", "single", "-p", "1", "-r", "1"], "");
    brokers[0].ok(&["produce", "single"], &written);
    let leader = || brokers[0].json(&["topic", "describe", "single"])[0]["partitions"][0]["leader"].to_string();
    let first = leader();
    brokers[0].ok(&["cluster", "drain", &first], "");
    assert_ne!(leader(), first);
    assert!(brokers[0].ok(&["consume", "single", "--exit"], "") == written);

    nodes.tls(0);
    wait_until("a new certificate is loaded", || {
        nodes
            .log(0)
            .contains("reloaded certificates and keys for peer connections")
    });
}

#[test]
fn a_third_node_relays_if_a_peer_connection_is_refused() {
    let nodes = &Nodes::new();
    let mut brokers = thread::scope(|scope| {
        let start = |node: usize| nodes.start(node, tempfile::tempdir().unwrap(), &nodes.tls(node));
        let starting = [0, 1, 2].map(|node| scope.spawn(move || start(node)));
        starting.map(|broker| broker.join().unwrap())
    });
    brokers[0].ok(&["topic", "create", "t", "-p", "3", "-r", "3"], "");
    // The first node dials the second at a closed port, as if a firewall rejected its connections.
    let [one, two, three] = &nodes.hosts;
    let mut settings = nodes.tls(0);
    settings.push(format!(
        "controller.quorum.voters=1@{one}:9392,2@{two}:9393,3@{three}:9392"
    ));
    brokers[0].stop();
    let data = std::mem::replace(&mut brokers[0].data, tempfile::tempdir().unwrap());
    brokers[0] = nodes.start(0, data, &settings);
    wait_until("the health check reports the relay", || {
        let health = brokers[1].cli(&["cluster", "health"]).out;
        health.contains("broker 1: cannot connect to broker 2; broker 3 relays")
    });
    assert!(brokers[0].metrics().contains(r#"weir_peer_relayed{node="2"} 1"#));
    wait_until("all replicas are in sync", || has_full_isr(&brokers[0]));
    wait_until("the relay is not safe to stop", || {
        let spare = brokers[2].cli(&["cluster", "status", "--spare", "3"]);
        assert_eq!(spare.code, Some(1));
        spare
            .err
            .contains("node 3 is not safe to stop: it relays traffic between nodes 1 and 2")
    });
    // Some of these keys are in partitions that the second node leads.
    let mut client = redis::Client::connect(&brokers[0]);
    for key in 0..24 {
        assert_eq!(client.call(&format!("INCR key-{key}")), ":1");
    }
}

#[test]
fn a_third_node_relays_if_a_peer_connection_hangs() {
    static HANGS: AtomicBool = AtomicBool::new(false);
    let nodes = &Nodes::new();
    let mut brokers = thread::scope(|scope| {
        let starting = [0, 1, 2].map(|node| scope.spawn(move || nodes.start(node, tempfile::tempdir().unwrap(), &[])));
        starting.map(|broker| broker.join().unwrap())
    });
    brokers[0].ok(&["topic", "create", "t", "-p", "3", "-r", "3"], "");
    // The first two nodes reach each other through proxies.
    for (node, other) in [(0, 1), (1, 0)] {
        let mut addresses = nodes.hosts.clone().map(|host| format!("{host}:9392"));
        addresses[other] = proxy(addresses[other].clone(), &HANGS);
        let [one, two, three] = addresses;
        brokers[node].stop();
        let data = std::mem::replace(&mut brokers[node].data, tempfile::tempdir().unwrap());
        brokers[node] = nodes.start(
            node,
            data,
            &[format!("controller.quorum.voters=1@{one},2@{two},3@{three}")],
        );
    }
    for hangs in [false, true] {
        HANGS.store(hangs, Ordering::Relaxed);
        wait_until("both directions take the route that works", || {
            brokers.iter().zip([2, 1]).all(|(broker, peer)| {
                let metrics = broker.metrics();
                metrics.contains(&format!(r#"weir_peer_connected{{node="{peer}"}} 1"#))
                    && metrics.contains(&format!(r#"weir_peer_relayed{{node="{peer}"}} {}"#, u8::from(hangs)))
            })
        });
        wait_until("all replicas are in sync", || has_full_isr(&brokers[0]));
    }
}

/// Starts a proxy to `target`. While `hangs` is set, it accepts data but forwards nothing, not even a close.
fn proxy(target: String, hangs: &'static AtomicBool) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let copy = move |mut from: TcpStream, mut to: TcpStream| {
        let mut bytes = [0; 4096];
        while let Ok(count @ 1..) = from.read(&mut bytes) {
            if !hangs.load(Ordering::Relaxed) {
                _ = to.write_all(&bytes[..count]);
            }
        }
        if !hangs.load(Ordering::Relaxed) {
            _ = to.shutdown(Shutdown::Both);
        }
    };
    thread::spawn(move || {
        for near in listener.incoming().map_while(Result::ok) {
            let Ok(far) = TcpStream::connect(&target) else { continue };
            for (from, to) in [(far.try_clone().unwrap(), near.try_clone().unwrap()), (near, far)] {
                thread::spawn(move || copy(from, to));
            }
        }
    });
    address
}

fn has_full_isr(broker: &Weir) -> bool {
    let described = broker.cli(&["topic", "describe", "t", "--output", "json"]).out;
    let described = serde_json::from_str::<serde_json::Value>(&described).unwrap_or_default();
    described[0]["partitions"][0]["isr"]
        .as_array()
        .is_some_and(|isr| isr.len() == 3)
}

#[test]
fn node_with_unusable_peer_tls_settings_fails_to_start() {
    let (nodes, other, data) = (Nodes::new(), TestCa::new("other"), tempfile::tempdir().unwrap());
    let of_controllers = [
        "controller.listener.names=CONTROLLER",
        "listener.security.protocol.map=CONTROLLER:SSL",
    ];
    let stranger = format!(
        "listener.name.controller.ssl.keystore.location={}",
        other.issue("node", &[], 2999)
    );
    for (settings, why) in [
        (
            nodes.tls(0)[..1].to_vec(),
            "from the settings of listener SSL: ssl.keystore.location",
        ),
        (nodes.tls(0)[..2].to_vec(), "ssl.truststore.location"),
        (
            [nodes.tls(0), of_controllers.map(String::from).into(), vec![stranger]].concat(),
            "listener CONTROLLER: nodes with these stores would not accept each other",
        ),
    ] {
        let said = captured(serve(data.path()).args(nodes.arguments(0, &settings)).output().unwrap());
        assert!(said.code != Some(0) && said.err.contains(why), "{}", said.err);
    }
}

/// Two of the three nodes also use encryption at rest, each with its own key.
#[test]
fn nodes_restart_with_dynamic_keystore_and_encryption_keys() {
    let nodes = &Nodes::new();
    let key = |node: usize| {
        nodes
            .root
            .file(&format!("{node}.key"), &format!("{node:02}").repeat(32))
    };
    let settings = [0, 1, 2].map(|node| {
        let at_rest = (node < 2).then(|| format!("weir.encryption.key.file={}", key(node)));
        nodes.tls(node).into_iter().chain(at_rest).collect::<Vec<_>>()
    });
    let mut brokers = thread::scope(|scope| {
        let start = |node: usize| nodes.start(node, tempfile::tempdir().unwrap(), &settings[node]);
        [0, 1, 2]
            .map(|node| scope.spawn(move || start(node)))
            .map(|broker| broker.join().unwrap())
    });
    brokers[0].ok(&["topic", "create", "t", "-p", "1", "-r", "3"], "");
    let record = format!("{}\n", "Marmalade".repeat(30_000));
    brokers[0].ok(&["produce", "t"], &record);

    let renewed = nodes.root.issue("node-0", &[&nodes.hosts[0]], 2999);
    let renewed = nodes.root.file("renewed.pem", &fs::read_to_string(renewed).unwrap());
    let setting = format!("listener.name.ssl.ssl.keystore.location={renewed}");
    brokers[0].ok(&["config", "set", &setting, "--broker", "1"], "");
    wait_until("the setting applies", || {
        nodes
            .log(0)
            .contains("reloaded certificates and keys for peer connections")
    });
    // Put an expired certificate in the statically configured keystore.
    nodes.root.issue("node-0", &[&nodes.hosts[0]], 2021);
    for node in [0, 1] {
        let data = std::mem::replace(&mut brokers[node].data, tempfile::tempdir().unwrap());
        brokers[node].stop();
        brokers[2].ok(&["produce", "t"], &record);
        brokers[node] = nodes.start(node, data, &settings[node]);
        wait_until("all replicas are in sync", || has_full_isr(&brokers[node]));
    }
    for (node, broker) in brokers.iter().enumerate() {
        assert!(broker.ok(&["consume", "t", "--exit"], "") == record.repeat(3));
        let stored = fs::read(broker.data.path().join("t-0/00000000000000000000.log")).unwrap();
        assert!(stored.len() > 3 * 270_000);
        assert_eq!(stored.windows(9).any(|it| it == b"Marmalade"), node == 2);
    }
}
