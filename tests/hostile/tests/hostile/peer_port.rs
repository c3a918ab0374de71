//! The port between nodes under what no node would send, while clients go on: nobody is let in without the secret, memory and the
//! log stay small, and real nodes are not kept out.
//!
//! `WEIR_PEER_ROUNDS` says how often each thing is tried at each node (20), `WEIR_CRASH_SEED` repeats the bytes.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;

use crash_tests::check::{Keeps, ReadBack, check_brokers};
use crash_tests::cluster::{Cluster, SECRET};
use crash_tests::ledger::Ledger;
use crash_tests::load::Load;
use crash_tests::summary::{from_env, say};
use hostile_tests::metrics::rss_anon;
use hostile_tests::peer::{Challenge, Greeting, Purpose, Stranger, part};
use hostile_tests::raw::frame;
use hostile_tests::watch::MemoryWatch;
use kafka_protocol::messages::ApiKey;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

/// The nodes whose ports are tried. The third is the one that restarts.
const TRIED: [i32; 2] = [1, 2];
/// From here on no node has the id.
const NOBODY: i32 = 100;
/// Less than one of the frames that are claimed.
const MAX_GROWTH: u64 = 100 << 20;
const CLAIMED: u32 = 120 << 20;
const HALF_FRAMES: i32 = 8;
/// At each node: several times what it keeps.
const SILENT: usize = 200;
const MAX_LINES: usize = 10;

#[test]
fn nobody_is_let_in_without_the_secret() {
    under_load("without the secret", |scene| {
        for id in TRIED {
            let to = scene.cluster.peer_address(id);
            for _ in 0..rounds() {
                garbage(scene, to);
                for purpose in [Purpose::Stream, Purpose::Call, Purpose::Client] {
                    false_proofs(scene, to, purpose);
                }
            }
            let lines = scene.log(id).matches("rejected a connection to the peer port").count();
            assert!(
                (1..=MAX_LINES).contains(&lines),
                "{lines} lines of the log tell of one address"
            );
        }
    });
}

#[test]
fn bad_frames_of_who_knows_the_secret_cost_their_connection_alone() {
    under_load("bad frames", |scene| {
        let mut unfinished = Vec::new();
        for to in TRIED.map(|id| scene.cluster.peer_address(id)) {
            for purpose in [Purpose::Stream, Purpose::Call] {
                for _ in 0..rounds() {
                    let oversized = scene.random.random_range(1 << 28..=u32::MAX).to_be_bytes().to_vec();
                    for bytes in [oversized, part(&[]), part(&scene.noise())] {
                        let mut stranger = scene.let_in(to, purpose, NOBODY);
                        stranger.send(&bytes);
                        assert!(stranger.is_turned_away(), "{purpose:?}: {bytes:?}");
                    }
                }
                for number in 1..=HALF_FRAMES {
                    let mut stranger = scene.let_in(to, purpose, NOBODY + number);
                    stranger.send(&CLAIMED.to_be_bytes());
                    stranger.send(&scene.noise());
                    unfinished.push(stranger);
                }
            }
        }
        scene.await_progress();
    });
}

#[test]
fn silent_connections_do_not_keep_a_node_out() {
    under_load("silent connections", |scene| {
        let ports = TRIED.map(|id| scene.cluster.peer_address(id));
        let greeting = scene.greeting.0.clone();
        // Every other one stops in the middle of its greeting.
        let open = |number: usize| {
            let mut stranger = Stranger::connect(ports[number / SILENT]).unwrap();
            stranger.send(&greeting[..number % 2 * (number % greeting.len())]);
            stranger
        };
        let mut crowd: Vec<_> = (0..ports.len() * SILENT).map(open).collect();
        std::thread::scope(|scope| {
            let (_goes_on, ends) = channel::<()>();
            let crowd = &mut crowd;
            scope.spawn(move || {
                while ends.recv_timeout(Duration::from_millis(100)) == Err(RecvTimeoutError::Timeout) {
                    for (number, stranger) in crowd.iter_mut().enumerate().filter(|(_, it)| it.was_turned_away()) {
                        *stranger = open(number);
                    }
                }
            });
            // Not by the luck of a free place: at each attempt.
            let call = scene.greeting.changed(Purpose::Call, NOBODY);
            for to in ports.repeat(3) {
                assert!(
                    call.is_answered_at(to),
                    "who comes from the nodes' address is turned away"
                );
            }
            scene.cluster.kill(3);
            scene.await_progress();
            scene.cluster.restart(3);
            scene.cluster.await_whole();
        });
        assert!(crowd.iter().all(Stranger::is_turned_away), "who says nothing stays");
    });
}

/// The first node looks for the controller while others are still joining.
#[test]
fn a_node_that_has_no_cluster_yet_refuses_nobody() {
    let cluster = Cluster::new(3, |_| Vec::new());
    let waiting = cluster.launch(2);
    let greeting = Greeting::overheard(&cluster, 1).unwrap();
    let founder = greeting.changed(Purpose::Call, 1).of_cluster("just-founded");
    let (mut founder, challenge) = Stranger::greet(cluster.peer_address(2), &founder).unwrap();
    founder.send(&challenge.proof(SECRET));
    let answer = founder.ask(r#"{"Applied":{"until":0}}"#).unwrap();
    assert_eq!(answer, r#"{"Later":"the node has not joined a cluster yet"}"#);
    drop(waiting);
    cluster.stop();
}

fn rounds() -> u32 {
    from_env("WEIR_PEER_ROUNDS", 20)
}

/// Bytes in place of a greeting, and behind its first ones.
fn garbage(scene: &mut Scene, to: SocketAddr) {
    let kafka = frame(ApiKey::ApiVersions, 0, &[]);
    let other_version = [&scene.greeting.0[..8], &[0xff]].concat();
    let other_purpose = [&scene.greeting.0[..9], &[0xff]].concat();
    for beginning in [&[][..], &CLAIMED.to_be_bytes(), &kafka, &other_version, &other_purpose] {
        let mut stranger = Stranger::connect(to).unwrap();
        stranger.send(&[beginning, &scene.noise()].concat());
        assert!(stranger.is_turned_away(), "{beginning:?}");
    }
}

/// A greeting that is let in with the right proof is not with any other, nor with the same once more.
fn false_proofs(scene: &mut Scene, to: SocketAddr, purpose: Purpose) {
    let greeting = scene.greeting.changed(purpose, NOBODY);
    let question = match purpose {
        Purpose::Stream => Vec::new(),
        Purpose::Call => [part(br#""State""#), part(&[])].concat(),
        Purpose::Client => b"GET /cluster HTTP/1.1\r\nHost: weir\r\n\r\n".to_vec(),
    };
    let attempt = |prove: &dyn Fn(&Challenge) -> Vec<u8>| {
        let (mut stranger, challenge) = Stranger::greet(to, &greeting).unwrap();
        let proof = prove(&challenge);
        stranger.send(&[&proof[..], &question].concat());
        (stranger, proof)
    };
    let (known, recorded) = attempt(&|it| it.proof(SECRET));
    // A stream is never answered.
    assert!(
        purpose == Purpose::Stream || !known.is_turned_away(),
        "{purpose:?} with the secret"
    );

    let refused = |what: &str, prove: &dyn Fn(&Challenge) -> Vec<u8>| {
        assert!(attempt(prove).0.is_turned_away(), "{purpose:?} is let in with {what}");
    };
    refused("a replayed hello", &|_| recorded.clone());
    refused("another secret", &|it| it.proof("the secret of other brokers"));
    refused("an empty secret", &|it| it.proof(""));
    refused("the node's own proof", &|it| it.theirs.clone());
    let bit = scene.random.random_range(0..8 * recorded.len());
    refused("one wrong bit", &|it| {
        let mut proof = it.proof(SECRET);
        proof[bit / 8] ^= 1 << (bit % 8);
        proof
    });
}

struct Scene {
    cluster: Cluster,
    ledger: Arc<Ledger>,
    greeting: Greeting,
    random: StdRng,
}

impl Scene {
    /// Longer than a greeting.
    fn noise(&mut self) -> Vec<u8> {
        let len = self.random.random_range(400..4_000);
        (0..len).map(|_| self.random.random()).collect()
    }

    fn let_in(&self, to: SocketAddr, purpose: Purpose, node_id: i32) -> Stranger {
        let (mut stranger, challenge) = Stranger::greet(to, &self.greeting.changed(purpose, node_id)).unwrap();
        stranger.send(&challenge.proof(SECRET));
        stranger
    }

    fn await_progress(&self) {
        self.cluster.await_progress(&self.ledger);
    }

    fn log(&mut self, id: i32) -> String {
        std::fs::read_to_string(&self.cluster.options(id).log).unwrap()
    }
}

/// Does something to three brokers under load, and checks that it did no harm.
fn under_load(name: &str, deed: impl FnOnce(&mut Scene)) {
    let seed: u64 = from_env("WEIR_CRASH_SEED", rand::random());
    let mut cluster = Cluster::start(3, |_| vec![("offsets.topic.num.partitions", "3".to_owned())]);
    say(&format!(
        "{name}: WEIR_CRASH_SEED={seed}, logs in {}",
        cluster.dir().display()
    ));
    cluster.await_whole();
    cluster.end(3);
    let greeting = Greeting::overheard(&cluster, 3).unwrap();
    cluster.restart(3);
    cluster.await_whole();
    let mut scene = Scene {
        cluster,
        ledger: Arc::default(),
        greeting,
        random: StdRng::seed_from_u64(seed),
    };
    let mut load = Load::for_cluster(seed, scene.ledger.clone()).without_creator();
    load.create_topics(scene.cluster.any()).unwrap();
    let findings = load.run_in_cluster(scene.cluster.addresses.clone(), || {
        scene.await_progress();
        let pids = TRIED.map(|id| scene.cluster.broker(id).pid());
        let watches = pids.map(|pid| (rss_anon(pid).unwrap(), MemoryWatch::of(pid)));
        deed(&mut scene);
        scene.await_progress();
        let grown = watches.map(|(before, watch)| watch.take_most().saturating_sub(before));
        say(&format!(
            "{name}: memory grew by {:?} MiB",
            grown.map(|bytes| bytes >> 20)
        ));
        assert!(grown.iter().all(|bytes| *bytes < MAX_GROWTH));
    });
    assert_eq!(findings, [""; 0]);
    // It counts the nodes, too.
    scene.cluster.await_whole();
    let report = check_brokers(
        &mut scene.cluster.connect_all(),
        &scene.ledger,
        &mut ReadBack::new(),
        Keeps::Everything,
    );
    assert_eq!(report.unwrap().problems(), [""; 0]);
    for id in TRIED {
        assert!(!scene.log(id).contains("panicked"), "node {id}");
    }
    scene.cluster.stop();
}
