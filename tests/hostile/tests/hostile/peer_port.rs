//! Sends invalid traffic to the inter-broker port of a cluster under load. No connection may be accepted without the
//! secret, memory and logging must stay bounded, and real nodes must still be able to connect.
//!
//! `WEIR_PEER_ROUNDS` sets the repetitions per case and node (default 20), and `WEIR_CRASH_SEED` replays the random
//! bytes.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;

use crash_tests::check::{Guarantee, ReadBack, check_brokers};
use crash_tests::cluster::{Cluster, SECRET};
use crash_tests::ledger::Ledger;
use crash_tests::load::Load;
use crash_tests::summary::{from_env, print_status};
use hostile_tests::metrics::rss_anon;
use hostile_tests::peer::{Challenge, FakePeer, Greeting, Purpose, length_prefixed};
use hostile_tests::raw::frame;
use hostile_tests::watch::MemoryWatch;
use kafka_protocol::messages::ApiKey;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

/// The nodes that receive the invalid traffic. Node 3 is restarted instead.
const TARGETS: [i32; 2] = [1, 2];
/// No node has this id or a higher one.
const UNUSED_ID: i32 = 100;
/// Less than the declared size of a single frame.
const MAX_MEMORY_GROWTH: u64 = 100 << 20;
const DECLARED_BYTES: u32 = 120 << 20;
const PARTIAL_FRAMES: i32 = 8;
/// Per node. Several times the number of pending handshakes that a node allows.
const IDLE_CONNECTIONS: usize = 200;
const MAX_LOG_LINES: usize = 10;

#[test]
fn rejects_peers_without_cluster_secret() {
    under_load("without the secret", |fixture| {
        for id in TARGETS {
            let to = fixture.cluster.peer_address(id);
            for _ in 0..rounds() {
                assert_garbage_rejected(fixture, to);
                for purpose in [Purpose::Stream, Purpose::Call, Purpose::Client] {
                    assert_bad_proofs_rejected(fixture, to, purpose);
                }
            }
            let lines = fixture
                .log(id)
                .matches("rejected a connection to the peer port")
                .count();
            assert!(
                (1..=MAX_LOG_LINES).contains(&lines),
                "{lines} log lines for one address"
            );
        }
    });
}

#[test]
fn bad_frame_from_authenticated_peer_closes_only_its_connection() {
    under_load("bad frames", |fixture| {
        let mut unfinished = Vec::new();
        for to in TARGETS.map(|id| fixture.cluster.peer_address(id)) {
            for purpose in [Purpose::Stream, Purpose::Call] {
                for _ in 0..rounds() {
                    let oversized = fixture.random.random_range(1 << 28..=u32::MAX).to_be_bytes().to_vec();
                    for bytes in [oversized, length_prefixed(&[]), length_prefixed(&fixture.noise())] {
                        let mut peer = fixture.authenticate(to, purpose, UNUSED_ID);
                        peer.send(&bytes);
                        assert!(peer.is_rejected(), "{purpose:?}: {bytes:?}");
                    }
                }
                for number in 1..=PARTIAL_FRAMES {
                    let mut peer = fixture.authenticate(to, purpose, UNUSED_ID + number);
                    peer.send(&DECLARED_BYTES.to_be_bytes());
                    peer.send(&fixture.noise());
                    unfinished.push(peer);
                }
            }
        }
        fixture.await_progress();
    });
}

#[test]
fn idle_connections_do_not_lock_out_real_nodes() {
    under_load("silent connections", |fixture| {
        let ports = TARGETS.map(|id| fixture.cluster.peer_address(id));
        let greeting = fixture.greeting.0.clone();
        // Every second connection stalls in the middle of its greeting.
        let open = |number: usize| {
            let mut peer = FakePeer::connect(ports[number / IDLE_CONNECTIONS]).unwrap();
            peer.send(&greeting[..number % 2 * (number % greeting.len())]);
            peer
        };
        let mut crowd: Vec<_> = (0..ports.len() * IDLE_CONNECTIONS).map(open).collect();
        std::thread::scope(|scope| {
            let (_goes_on, ends) = channel::<()>();
            let crowd = &mut crowd;
            scope.spawn(move || {
                while ends.recv_timeout(Duration::from_millis(100)) == Err(RecvTimeoutError::Timeout) {
                    for (number, peer) in crowd.iter_mut().enumerate().filter(|(_, it)| it.is_closed()) {
                        *peer = open(number);
                    }
                }
            });
            // Every attempt must succeed, not only one that happens to find a free slot.
            let call = fixture.greeting.with_sender(Purpose::Call, UNUSED_ID);
            for to in ports.repeat(3) {
                assert!(
                    call.is_answered_at(to),
                    "a connection from the nodes' address was rejected"
                );
            }
            fixture.cluster.kill(3);
            fixture.await_progress();
            fixture.cluster.restart(3);
            fixture.cluster.await_healthy();
        });
        assert!(
            crowd.iter().all(FakePeer::is_rejected),
            "a silent connection stayed open"
        );
    });
}

/// The first node looks for the controller while others are still joining.
#[test]
fn node_without_cluster_id_tells_peers_to_retry() {
    let cluster = Cluster::new(3, |_| Vec::new());
    let waiting = cluster.launch(2);
    let greeting = Greeting::capture(&cluster, 1).unwrap();
    let founder = greeting.with_sender(Purpose::Call, 1).with_cluster_id("just-founded");
    let (mut founder, challenge) = FakePeer::open_stream(cluster.peer_address(2), &founder).unwrap();
    founder.send(&challenge.proof(SECRET));
    let answer = founder.call(r#"{"Applied":{"until":0}}"#).unwrap();
    assert_eq!(answer, r#"{"Later":"the node has not joined a cluster yet"}"#);
    drop(waiting);
    cluster.stop();
}

fn rounds() -> u32 {
    from_env("WEIR_PEER_ROUNDS", 20)
}

/// Sends random bytes instead of a greeting, or after the start of one.
fn assert_garbage_rejected(fixture: &mut Fixture, to: SocketAddr) {
    let kafka = frame(ApiKey::ApiVersions, 0, &[]);
    let other_version = [&fixture.greeting.0[..8], &[0xff]].concat();
    let other_purpose = [&fixture.greeting.0[..9], &[0xff]].concat();
    for beginning in [
        &[][..],
        &DECLARED_BYTES.to_be_bytes(),
        &kafka,
        &other_version,
        &other_purpose,
    ] {
        let mut peer = FakePeer::connect(to).unwrap();
        peer.send(&[beginning, &fixture.noise()].concat());
        assert!(peer.is_rejected(), "{beginning:?}");
    }
}

/// Checks that a greeting is accepted with the correct proof, and rejected with a wrong or replayed one.
fn assert_bad_proofs_rejected(fixture: &mut Fixture, to: SocketAddr, purpose: Purpose) {
    let greeting = fixture.greeting.with_sender(purpose, UNUSED_ID);
    let question = match purpose {
        Purpose::Stream => Vec::new(),
        Purpose::Call => [length_prefixed(br#""State""#), length_prefixed(&[])].concat(),
        Purpose::Client => b"GET /cluster HTTP/1.1\r\nHost: weir\r\n\r\n".to_vec(),
    };
    let attempt = |prove: &dyn Fn(&Challenge) -> Vec<u8>| {
        let (mut peer, challenge) = FakePeer::open_stream(to, &greeting).unwrap();
        let proof = prove(&challenge);
        peer.send(&[&proof[..], &question].concat());
        (peer, proof)
    };
    let (known, recorded) = attempt(&|it| it.proof(SECRET));
    // Stream connections are one-way, so there is no response to wait for.
    assert!(
        purpose == Purpose::Stream || !known.is_rejected(),
        "{purpose:?} with the secret"
    );

    let refused = |what: &str, prove: &dyn Fn(&Challenge) -> Vec<u8>| {
        assert!(attempt(prove).0.is_rejected(), "{purpose:?} was accepted with {what}");
    };
    refused("a replayed hello", &|_| recorded.clone());
    refused("another secret", &|it| it.proof("the secret of other brokers"));
    refused("an empty secret", &|it| it.proof(""));
    refused("the node's own proof", &|it| it.server_proof.clone());
    let bit = fixture.random.random_range(0..8 * recorded.len());
    refused("one wrong bit", &|it| {
        let mut proof = it.proof(SECRET);
        proof[bit / 8] ^= 1 << (bit % 8);
        proof
    });
}

struct Fixture {
    cluster: Cluster,
    ledger: Arc<Ledger>,
    greeting: Greeting,
    random: StdRng,
}

impl Fixture {
    /// Random bytes, longer than a greeting.
    fn noise(&mut self) -> Vec<u8> {
        let len = self.random.random_range(400..4_000);
        (0..len).map(|_| self.random.random()).collect()
    }

    fn authenticate(&self, to: SocketAddr, purpose: Purpose, node_id: i32) -> FakePeer {
        let (mut peer, challenge) = FakePeer::open_stream(to, &self.greeting.with_sender(purpose, node_id)).unwrap();
        peer.send(&challenge.proof(SECRET));
        peer
    }

    fn await_progress(&self) {
        self.cluster.await_progress(&self.ledger);
    }

    fn log(&mut self, id: i32) -> String {
        std::fs::read_to_string(&self.cluster.options(id).log).unwrap()
    }
}

/// Runs `scenario` against three brokers under load, then checks their data, memory use and logs.
fn under_load(name: &str, scenario: impl FnOnce(&mut Fixture)) {
    let seed: u64 = from_env("WEIR_CRASH_SEED", rand::random());
    let mut cluster = Cluster::start(3, |_| vec![("offsets.topic.num.partitions", "3".to_owned())]);
    print_status(&format!(
        "{name}: WEIR_CRASH_SEED={seed}, logs in {}",
        cluster.dir().display()
    ));
    cluster.await_healthy();
    cluster.stop_node(3);
    let greeting = Greeting::capture(&cluster, 3).unwrap();
    cluster.restart(3);
    cluster.await_healthy();
    let mut fixture = Fixture {
        cluster,
        ledger: Arc::default(),
        greeting,
        random: StdRng::seed_from_u64(seed),
    };
    let mut load = Load::for_cluster(seed, fixture.ledger.clone()).without_creator();
    load.create_topics(fixture.cluster.any_addr()).unwrap();
    let findings = load.run_in_cluster(fixture.cluster.addresses.clone(), || {
        fixture.await_progress();
        let pids = TARGETS.map(|id| fixture.cluster.broker(id).pid());
        let watches = pids.map(|pid| (rss_anon(pid).unwrap(), MemoryWatch::start(pid)));
        scenario(&mut fixture);
        fixture.await_progress();
        let grown = watches.map(|(before, watch)| watch.take_peak().saturating_sub(before));
        print_status(&format!(
            "{name}: memory grew by {:?} MiB",
            grown.map(|bytes| bytes >> 20)
        ));
        assert!(grown.iter().all(|bytes| *bytes < MAX_MEMORY_GROWTH));
    });
    assert_eq!(findings, [""; 0]);
    // This also checks the number of nodes.
    fixture.cluster.await_healthy();
    let report = check_brokers(
        &mut fixture.cluster.connect_all(),
        &fixture.ledger,
        &mut ReadBack::new(),
        Guarantee::AllAcknowledged,
    );
    assert_eq!(report.unwrap().problems(), [""; 0]);
    for id in TARGETS {
        assert!(!fixture.log(id).contains("panicked"), "node {id}");
    }
    fixture.cluster.stop();
}
