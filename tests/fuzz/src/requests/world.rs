//! A node on a simulated disk and clock, with its API handlers and pending requests.

use std::future::poll_fn;
use std::net::SocketAddr;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::Poll;
use std::time::{Duration, Instant};

use ::node::{Clock, Node};
use bytes::Bytes;
use kafka_protocol::messages::ApiKey;
use storage::disk::SimulatedDisk;
use tokio::runtime::Runtime;
use weir_kafka::api::{Api, Context};
use weir_kafka::live_config::{LiveConfig, Observers};
use weir_network::connection::{ConnectionInfo, Outcome, Request, Service};
use weir_wire::versions::APIS;
use weir_wire::{ApiSpec, Part, RequestHeader, Response};

use super::counters::count;
use super::known_values::{KnownValues, Membership};
use super::plausible::PlausibleValues;
use crate::choices::Choices;
use crate::mutate::mutate;
use crate::node::{self, FuzzClock};
use crate::schema::{Field, MESSAGES, Value, put_varint, read, write};

/// A node is replaced after this many inputs, or when it reaches `MAX_PARTITIONS`.
const MAX_RUNS: usize = 500;
const MAX_PARTITIONS: usize = 120;
/// Maximum number of pending requests. Beyond that, the oldest request's client disconnects.
const MAX_PENDING: usize = 16;
/// The disk capacity of some nodes.
const SMALL_DISK: u64 = 256 << 10;
/// Longer than any request timeout.
const MAX_WAIT_MS: u64 = 60 * 86_400_000;
/// Real-time limit for work on other threads.
const WALL_TIMEOUT: Duration = Duration::from_secs(20);
const CONNECTIONS: usize = 3;
/// The initial topics.
const TOPICS: [&str; 3] = ["t0", "t1", "t2"];

#[derive(Debug, Clone)]
struct SentRequest {
    api: &'static ApiSpec,
    version: i16,
    correlation_id: i32,
    is_mutated: bool,
    /// The group id in the request.
    group: String,
}

struct Pending {
    sent: SentRequest,
    answer: Pin<Box<dyn Future<Output = Outcome> + Send>>,
}

pub(crate) struct World {
    runtime: Rc<Runtime>,
    clock: Arc<FuzzClock>,
    disk: SimulatedDisk,
    node: Arc<Node>,
    context: Arc<Context>,
    api: Api,
    connections: Vec<Arc<ConnectionInfo>>,
    known: KnownValues,
    pending: Vec<Pending>,
    runs: usize,
    next_correlation_id: i32,
}

impl World {
    /// Creates a node. The first input decides whether its disk is small.
    pub(super) fn new(input: &[u8]) -> Self {
        let mut world = Self::with_topics(&TOPICS);
        // FindCoordinator v1 for a transactional id, then InitProducerId v0 with a one-minute timeout.
        let id = b"\0\x03tx0";
        world.call_and_wait(ApiKey::FindCoordinator, 1, [&id[..], &[1]].concat());
        world.call_and_wait(ApiKey::InitProducerId, 0, [&id[..], &60_000_i32.to_be_bytes()].concat());
        if Choices::new(input).percent(20) {
            world.disk.set_capacity(Some(SMALL_DISK));
        }
        world
    }

    /// A node with these topics and a coordinator.
    pub(crate) fn with_topics(topics: &[&str]) -> Self {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .start_paused(true)
            .build();
        let runtime = runtime.expect("a runtime without I/O always builds");
        let disk = SimulatedDisk::new(1);
        let clock = Arc::new(FuzzClock::default());
        let config = node::config();
        let node = node::open(&disk, &clock, &config).expect("an empty disk");
        let context = Arc::new(Context::new(node.clone(), config.clone()));
        let live = Arc::new(LiveConfig::new(context.config.clone()));
        node.set_observer(Arc::new(Observers::new(vec![live, context.coordinators.clone()])));
        node::register(&node, &config);
        runtime.spawn(context.carry_out_orders());
        runtime.spawn(context.carry_out_share_orders());
        let mut world = World {
            runtime: Rc::new(runtime),
            clock,
            api: Api::new(context.clone()),
            node,
            context,
            connections: (0..CONNECTIONS as u64).map(connection).collect(),
            known: KnownValues::default(),
            pending: Vec::new(),
            runs: 0,
            next_correlation_id: 1,
            disk,
        };
        world.set_up(topics);
        world
    }

    pub(crate) fn node(&self) -> &Arc<Node> {
        &self.node
    }

    pub(crate) fn disk(&self) -> &SimulatedDisk {
        &self.disk
    }

    /// Sends a request and waits for its response.
    pub(crate) fn call_and_wait(&mut self, key: ApiKey, version: i16, body: Vec<u8>) {
        let runtime = self.runtime.clone();
        runtime.block_on(async {
            self.call(key, version, body);
            self.await_responses(1_000).await;
        });
        assert!(self.pending.is_empty(), "the request gets a response");
    }

    /// Creates the initial topics and a group coordinator.
    fn set_up(&mut self, topics: &[&str]) {
        let runtime = self.runtime.clone();
        runtime.block_on(async {
            let text = |text: &str| [&(text.len() as i16).to_be_bytes()[..], text.as_bytes()].concat();
            // Metadata v4: topic names, and `allow_auto_topic_creation`.
            let count = (topics.len() as i32).to_be_bytes();
            let names = topics.iter().copied().map(text).collect::<Vec<_>>().concat();
            self.call(ApiKey::Metadata, 4, [&count[..], &names, &[1]].concat());
            // Metadata v12: all topics, to learn their ids.
            self.await_responses(1_000).await;
            self.call(ApiKey::Metadata, 12, vec![0, 0, 0, 0]);
            self.call(ApiKey::FindCoordinator, 0, text("g0"));
            self.await_responses(1_000).await;
            assert!(self.pending.is_empty(), "the setup requests get responses");
        });
    }

    pub(super) fn needs_replacement(&self) -> bool {
        self.runs >= MAX_RUNS || self.node.topics().load().partitions().count() >= MAX_PARTITIONS
    }

    /// Sends the requests of an input.
    pub(super) fn run(&mut self, choices: &mut Choices<'_>) {
        self.runs += 1;
        let runtime = self.runtime.clone();
        runtime.block_on(async {
            for _ in 0..=choices.below(6) {
                self.request(choices);
                self.run_until_idle().await;
                if choices.percent(15) {
                    let ms = choices.pick(&[1, 100, 3_000, 60_000]);
                    self.advance_time(ms).await;
                }
            }
            match choices.below(64) {
                0 => self.await_all().await,
                1..8 => self.await_responses(60_000).await,
                8..32 => self.await_responses(200).await,
                _ => {}
            }
        });
    }

    fn request(&mut self, choices: &mut Choices<'_>) {
        let api = &APIS[choices.below(APIS.len())];
        let version = api.min + choices.below((api.max - api.min) as usize + 1) as i16;
        let Some(message) = MESSAGES.request(api.key) else {
            unreachable!("the schema tests cover every API")
        };
        let now_ms = self.clock.wall_ms();
        let mut values = PlausibleValues::new(choices, &mut self.known, now_ms);
        let mut body = write(message, version, &mut values);
        let group = std::mem::take(&mut values.group);
        let is_mutated = choices.percent(30);
        if is_mutated {
            mutate(choices, &mut body, 4);
        }
        // ApiVersions gets a response at any version. The body then does not match the version, so it counts as
        // mutated.
        let (version, is_mutated) = match api.is(ApiKey::ApiVersions) && choices.percent(5) {
            true => (choices.byte() as i16, true),
            false => (version, is_mutated),
        };
        let connection = choices.below(CONNECTIONS);
        let sent = SentRequest {
            api,
            version,
            correlation_id: self.correlation_id(),
            is_mutated,
            group,
        };
        self.send(sent, &body, connection);
    }

    fn correlation_id(&mut self) -> i32 {
        self.next_correlation_id += 1;
        self.next_correlation_id
    }

    fn call(&mut self, key: ApiKey, version: i16, body: Vec<u8>) {
        let api = weir_wire::versions::by_key(key as i16).expect("an API of the setup requests");
        let sent = SentRequest {
            api,
            version,
            correlation_id: self.correlation_id(),
            is_mutated: false,
            group: String::new(),
        };
        self.send(sent, &body, 0);
    }

    fn send(&mut self, sent: SentRequest, body: &[u8], connection: usize) {
        let (api, version) = (sent.api, sent.version);
        let mut frame = Vec::with_capacity(body.len() + 20);
        frame.extend(api.key.to_be_bytes());
        frame.extend(version.to_be_bytes());
        frame.extend(sent.correlation_id.to_be_bytes());
        frame.extend([0, 4]);
        frame.extend(b"fuzz");
        if api.is_flexible(version) {
            put_varint(&mut frame, 0);
        }
        frame.extend_from_slice(body);
        let mut frame = Bytes::from(frame);
        let header = RequestHeader::decode(&mut frame).expect("the header is valid and the version supported");
        let request = Request {
            header,
            body: frame,
            connection: self.connections[connection].clone(),
            received_at: Instant::now(),
        };
        let outcome = self.api.call(request);
        self.handle_outcome(sent, outcome);
    }

    fn handle_outcome(&mut self, sent: SentRequest, outcome: Outcome) {
        let (api, version) = (sent.api, sent.version);
        match outcome {
            Outcome::Ready(response) => {
                count(api, version, |counts| match response.has_failed() {
                    true => &mut counts.refused,
                    false => &mut counts.answered,
                });
                self.check(sent, response);
            }
            Outcome::Later(answer) | Outcome::Detached(answer) => {
                if self.pending.len() == MAX_PENDING {
                    self.disconnect(0);
                }
                self.pending.push(Pending { sent, answer });
            }
            Outcome::Large(build) => self.handle_outcome(sent, build()),
            Outcome::Silent => {
                assert!(api.is(ApiKey::Produce), "only Produce may have no response");
                count(api, version, |counts| &mut counts.silent);
            }
            Outcome::Close(reason) => {
                let is_malformed = reason.starts_with("malformed") || reason.contains("cannot encode the");
                assert!(
                    sent.is_mutated || !is_malformed,
                    "{} {version}, which was valid: {reason}",
                    api.name
                );
                assert!(
                    !reason.contains("cannot encode the"),
                    "{} {version}: {reason}",
                    api.name
                );
                count(api, version, |counts| &mut counts.closed);
            }
        }
    }

    fn disconnect(&mut self, index: usize) {
        let SentRequest { api, version, .. } = self.pending.remove(index).sent;
        count(api, version, |counts| &mut counts.silent);
    }

    /// Validates a response against its schema, and remembers its values.
    fn check(&mut self, sent: SentRequest, response: Response) {
        let (api, version) = (sent.api, sent.version);
        let bytes = bytes_of(response);
        let size = (bytes.len() - 4) as i32;
        assert_eq!(bytes[..4], size.to_be_bytes(), "{} {version}: response size", api.name);
        assert_eq!(
            bytes[4..8],
            sent.correlation_id.to_be_bytes(),
            "{} {version}: correlation ID",
            api.name
        );
        let mut body = &bytes[8..];
        if api.is_flexible(version) && !api.is(ApiKey::ApiVersions) {
            assert_eq!(body[0], 0, "{} {version}: header tags", api.name);
            body = &body[1..];
        }
        // An unsupported version of ApiVersions gets a version 0 response.
        let version = if api.serves(version) { version } else { 0 };
        let Some(message) = MESSAGES.response(api.key) else {
            unreachable!("the schema tests cover every API")
        };
        let known = &mut self.known;
        let mut membership = Membership {
            group: sent.group,
            member: String::new(),
            generation: -1,
        };
        let learn = |field: &Field, value: Value| {
            match (&*field.meaning, &value) {
                ("memberid", Value::Text(member)) if membership.member.is_empty() => {
                    membership.member.clone_from(member)
                }
                ("generationid", Value::Number(generation)) => membership.generation = *generation,
                ("sessionid", Value::Number(id)) if *id != 0 => known.add_session(*id),
                _ => {}
            }
            known.learn(field, value);
        };
        if let Err(problem) = read(message, version, body, learn) {
            panic!("response to {} {version}: {problem}\n{body:02x?}", api.name);
        }
        if api.is(ApiKey::JoinGroup) && !membership.member.is_empty() {
            known.add_member(membership);
        }
    }

    /// Runs all work that can progress without advancing the clock.
    async fn run_until_idle(&mut self) {
        loop {
            // Yield to the tasks that write markers or wait for a coordinator.
            tokio::task::yield_now().await;
            let mut has_moved = false;
            while self.node.run_once() {
                has_moved = true;
            }
            let mut index = 0;
            while index < self.pending.len() {
                let answer = &mut self.pending[index].answer;
                match poll_fn(|cx| Poll::Ready(answer.as_mut().poll(cx))).await {
                    Poll::Ready(outcome) => {
                        has_moved = true;
                        let sent = self.pending.remove(index).sent;
                        self.handle_outcome(sent, outcome);
                    }
                    Poll::Pending => index += 1,
                }
            }
            if !has_moved {
                return;
            }
        }
    }

    async fn advance_time(&mut self, ms: u64) {
        self.clock.advance(ms);
        tokio::time::advance(Duration::from_millis(ms)).await;
        self.context.coordinators.tick();
        self.node.housekeep();
        self.context.coordinators.housekeep();
        self.run_until_idle().await;
    }

    /// Advances time until no request is pending, for about `max_ms` at most.
    async fn await_responses(&mut self, max_ms: u64) {
        let (mut passed, mut step) = (0, 1);
        self.run_until_idle().await;
        while !self.pending.is_empty() && passed < max_ms {
            self.advance_time(step).await;
            passed += step;
            step *= 4;
        }
    }

    /// Asserts that every request eventually gets a response.
    async fn await_all(&mut self) {
        self.await_responses(MAX_WAIT_MS).await;
        let began = Instant::now();
        while !self.pending.is_empty() {
            let waiting: Vec<_> = self.pending.iter().map(|pending| &pending.sent).collect();
            assert!(began.elapsed() < WALL_TIMEOUT, "no response to {waiting:?}");
            std::thread::sleep(Duration::from_micros(100));
            self.advance_time(60_000).await;
        }
    }

    /// Stops the node gracefully.
    pub(crate) fn stop(&mut self) {
        self.pending.clear();
        let runtime = self.runtime.clone();
        runtime.block_on(async {
            self.advance_time(1_000).await;
            self.context.coordinators.stop();
            self.context.stop().await;
        });
        self.node.flusher().stop();
        self.node.stop();
    }

    /// Stops the node gracefully and checks that it restarts from the same disk.
    pub(super) fn end(mut self) {
        self.disk.set_capacity(None);
        self.stop();
        let World {
            disk,
            clock,
            node,
            context,
            ..
        } = self;
        let config = context.config.load_full();
        drop((context, node));
        let again = match node::open(&disk, &clock, &config) {
            Ok(again) => again,
            Err(error) => panic!("the node failed to restart: {error}"),
        };
        assert!(
            again.out_of_service().is_empty(),
            "out of service: {:?}",
            again.out_of_service()
        );
    }
}

fn bytes_of(response: Response) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(response.len() as usize);
    for part in response.into_parts() {
        match part {
            Part::Bytes(part) => bytes.extend_from_slice(&part),
            Part::File { file, position, len } => {
                let begin = bytes.len();
                bytes.resize(begin + len as usize, 0);
                storage::disk::read_exact_at(&*file, &mut bytes[begin..], position)
                    .expect("the response's range is readable");
            }
        }
    }
    bytes
}

fn connection(id: u64) -> Arc<ConnectionInfo> {
    let address = SocketAddr::from(([127, 0, 0, 1], 1));
    Arc::new(ConnectionInfo {
        id,
        peer: address,
        local: address,
        listener: "PLAINTEXT".into(),
        software: Default::default(),
        shown: Default::default(),
        sequence: Default::default(),
        misdirected_requests: Default::default(),
        mute_request: Default::default(),
    })
}
