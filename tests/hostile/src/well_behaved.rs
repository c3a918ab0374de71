//! Well-behaved clients, whose errors and latencies decide whether a test passes.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use bytes::Bytes;
use crash_tests::client::{Acks, ClientError, Committed, Connection, NewTopic};
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{GroupId, HeartbeatRequest, JoinGroupRequest, SyncGroupRequest};
use kafka_protocol::protocol::StrBytes;
use parking_lot::Mutex;
use storage::compression::Codec;
use storage::record_batch::BatchBuilder;

use crate::latency::Latencies;

pub const TOPIC: &str = "good";
const GROUP: &str = "good";
/// A slower request counts as a failure.
pub const MAX_LATENCY: Duration = Duration::from_secs(5);
/// The consumer's `fetch.max.wait.ms`.
const MAX_WAIT_MS: i32 = 500;
const SMALL_BYTES: usize = 200;
/// Too large for the part of the request memory that is reserved for small requests.
const LARGE_BYTES: usize = 400_000;
const MEMBER_ID_REQUIRED: i16 = 79;

/// The good clients' latencies and errors since the last [`GoodClients::take`].
#[derive(Debug, Default, Clone)]
pub struct ClientStats {
    /// Small batches, with acks=all.
    pub produces: Latencies,
    /// Large batches, with acks=all.
    pub large_produces: Latencies,
    /// Heartbeats and commits.
    pub group: Latencies,
    /// Time to connect and complete ApiVersions and Metadata.
    pub connects: Latencies,
    /// Records read.
    pub records: u64,
    /// Errors and slow requests.
    pub problems: Vec<String>,
}

/// Client threads that run until this is dropped.
#[derive(Debug)]
pub struct GoodClients {
    stats: Arc<Mutex<ClientStats>>,
    stop: Arc<AtomicBool>,
    threads: Vec<JoinHandle<()>>,
}

type Client = fn(SocketAddr, &Monitor) -> Result<(), ClientError>;

/// State shared between a client thread and the test.
struct Monitor {
    stats: Arc<Mutex<ClientStats>>,
    stop: Arc<AtomicBool>,
}

impl Monitor {
    fn is_running(&self) -> bool {
        !self.stop.load(Ordering::Relaxed)
    }

    /// Runs a request and records its latency minus `allowed`.
    fn timed<T>(
        &self,
        what: &str,
        allowed: Duration,
        of: impl Fn(&mut ClientStats) -> &mut Latencies,
        act: impl FnOnce() -> Result<T, ClientError>,
    ) -> Result<T, ClientError> {
        let began = Instant::now();
        let done = act();
        let took = began.elapsed().saturating_sub(allowed);
        let mut seen = self.stats.lock();
        of(&mut seen).push(took);
        if took >= MAX_LATENCY {
            seen.problems.push(format!("{what} took {took:?}"));
        }
        done
    }
}

impl GoodClients {
    /// Creates the topic and starts the clients.
    pub fn start(address: SocketAddr) -> Result<Self, String> {
        let topic = NewTopic {
            name: TOPIC,
            partitions: 2,
            configs: &[],
        };
        let created = Connection::open(address).and_then(|mut client| {
            client.create_topic(&topic)?;
            client.find_coordinator(GROUP)
        });
        created.map_err(|problem| problem.to_string())?;
        let mut clients = GoodClients {
            stats: Arc::default(),
            stop: Arc::default(),
            threads: Vec::new(),
        };
        let all: [(&'static str, Client); 5] = [
            ("a producer", produce_small),
            ("a producer of large batches", produce_large),
            ("a consumer", consume),
            ("a member", run_group_member),
            ("a new client", connect),
        ];
        for (who, run) in all {
            let monitor = Monitor {
                stats: clients.stats.clone(),
                stop: clients.stop.clone(),
            };
            let thread = move || {
                while monitor.is_running() {
                    if let Err(problem) = run(address, &monitor) {
                        monitor.stats.lock().problems.push(format!("{who}: {problem}"));
                        std::thread::sleep(Duration::from_millis(200));
                    }
                }
            };
            clients.threads.push(std::thread::spawn(thread));
        }
        Ok(clients)
    }

    /// Whether the group member has yet to complete a heartbeat.
    pub fn has_no_member(&self) -> bool {
        self.stats.lock().group.is_empty()
    }

    /// Returns and resets the statistics.
    pub fn take(&self) -> ClientStats {
        std::mem::take(&mut *self.stats.lock())
    }
}

impl Drop for GoodClients {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        for thread in self.threads.drain(..) {
            let _ = thread.join();
        }
    }
}

fn batch(bytes: usize) -> Bytes {
    let mut batch = BatchBuilder::new(Codec::None);
    batch.push(-1, None, Some(&vec![7; bytes]), &[]).build()
}

fn produce_small(address: SocketAddr, monitor: &Monitor) -> Result<(), ClientError> {
    let mut client = Connection::open(address)?;
    while monitor.is_running() {
        let produce = || client.produce(TOPIC, 0, batch(SMALL_BYTES), Acks::All);
        monitor.timed("a produce", Duration::ZERO, |seen| &mut seen.produces, produce)?;
        std::thread::sleep(Duration::from_millis(2));
    }
    Ok(())
}

fn produce_large(address: SocketAddr, monitor: &Monitor) -> Result<(), ClientError> {
    let mut client = Connection::open(address)?;
    while monitor.is_running() {
        let produce = || client.produce(TOPIC, 1, batch(LARGE_BYTES), Acks::All);
        monitor.timed(
            "a large produce",
            Duration::ZERO,
            |seen| &mut seen.large_produces,
            produce,
        )?;
        std::thread::sleep(Duration::from_millis(50));
    }
    Ok(())
}

fn consume(address: SocketAddr, monitor: &Monitor) -> Result<(), ClientError> {
    let mut client = Connection::open(address)?;
    let mut next = client.list_offset(TOPIC, 0, crash_tests::client::LATEST)?;
    while monitor.is_running() {
        let began = Instant::now();
        let fetched = client.fetch(TOPIC, 0, next, MAX_WAIT_MS)?;
        let took = began.elapsed();
        let mut seen = monitor.stats.lock();
        if took >= MAX_LATENCY {
            seen.problems.push(format!("a fetch took {took:?}"));
        }
        for record in fetched.batches.iter().flat_map(|batch| &batch.records) {
            if record.offset >= next {
                seen.records += 1;
                next = record.offset + 1;
            }
        }
    }
    Ok(())
}

fn run_group_member(address: SocketAddr, monitor: &Monitor) -> Result<(), ClientError> {
    let mut client = Connection::open(address)?;
    let mut member = StrBytes::new();
    let (member, generation) = loop {
        let protocol = JoinGroupRequestProtocol::default()
            .with_name(StrBytes::from_static_str("range"))
            .with_metadata(Bytes::from_static(b"metadata"));
        let request = JoinGroupRequest::default()
            .with_group_id(group())
            .with_session_timeout_ms(30_000)
            .with_rebalance_timeout_ms(10_000)
            .with_member_id(member.clone())
            .with_protocol_type(StrBytes::from_static_str("consumer"))
            .with_protocols(vec![protocol]);
        let answer = client.call(&request)?;
        match answer.error_code {
            0 => break (answer.member_id, answer.generation_id),
            MEMBER_ID_REQUIRED => member = answer.member_id,
            code => return Err(ClientError::Protocol(format!("JoinGroup: error {code}"))),
        }
    };
    let assignment = SyncGroupRequestAssignment::default()
        .with_member_id(member.clone())
        .with_assignment(Bytes::from_static(b"assignment"));
    let request = SyncGroupRequest::default()
        .with_group_id(group())
        .with_generation_id(generation)
        .with_member_id(member.clone())
        .with_protocol_type(Some(StrBytes::from_static_str("consumer")))
        .with_protocol_name(Some(StrBytes::from_static_str("range")))
        .with_assignments(vec![assignment]);
    check_code("SyncGroup", client.call(&request)?.error_code)?;
    let mut offset = 0;
    while monitor.is_running() {
        let request = HeartbeatRequest::default()
            .with_group_id(group())
            .with_generation_id(generation)
            .with_member_id(member.clone());
        let heartbeat = || client.call(&request);
        let answer = monitor.timed("a heartbeat", Duration::ZERO, |seen| &mut seen.group, heartbeat)?;
        check_code("Heartbeat", answer.error_code)?;
        // Commit for a separate group, because an active group accepts commits only from its members.
        let committed = Committed {
            offset,
            metadata: "note".to_owned(),
        };
        let commit = || client.commit("good-offsets", TOPIC, &[0, 1], &committed);
        monitor.timed("a commit", Duration::ZERO, |seen| &mut seen.group, commit)?;
        offset += 1;
        std::thread::sleep(Duration::from_millis(20));
    }
    Ok(())
}

fn connect(address: SocketAddr, monitor: &Monitor) -> Result<(), ClientError> {
    while monitor.is_running() {
        let connect = || Connection::open(address)?.describe_topics(Some(&[TOPIC]));
        monitor.timed(
            "a connect and Metadata request",
            Duration::ZERO,
            |seen| &mut seen.connects,
            connect,
        )?;
        std::thread::sleep(Duration::from_millis(50));
    }
    Ok(())
}

fn group() -> GroupId {
    GroupId(StrBytes::from_static_str(GROUP))
}

fn check_code(api: &str, code: i16) -> Result<(), ClientError> {
    match code {
        0 => Ok(()),
        code => Err(ClientError::Protocol(format!("{api}: error {code}"))),
    }
}
