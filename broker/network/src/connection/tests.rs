//! Tests over raw sockets. The first byte of a request's body selects the mock service's behaviour.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::MetadataRequest;
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::{Notify, Semaphore};
use tokio::time::timeout;
use weir_metrics::{Limit, Metrics};
use weir_wire::{Part, Response};

use super::test_file::TestFile;
use super::{Limits, Outcome, Request, Service};
use crate::server::{ConnectionQuotas, Server, Workers};

mod fairness;
mod files;
mod lane;
mod large;
mod limits;
mod memory;
mod old_clients;
mod quotas;

/// Upper bound on waiting for an expected event.
const TIMEOUT: Duration = Duration::from_secs(60);
/// How long to wait to confirm that nothing happens.
const QUIET_PERIOD: Duration = Duration::from_millis(100);

struct MockService {
    called: AtomicUsize,
    pressure_signals: AtomicUsize,
    draining: Notify,
    /// Each permit completes one `L`, `W`, `H`, `R` or `T` request.
    gate: Arc<Semaphore>,
    /// Each permit ends the round of one `R` request.
    rounds: Arc<Semaphore>,
    /// The current and peak number of `H` responses being built.
    building: Arc<(AtomicUsize, AtomicUsize)>,
    file: Mutex<Option<Arc<TestFile>>>,
}

impl Service for MockService {
    fn call(&self, request: Request) -> Outcome {
        self.called.fetch_add(1, SeqCst);
        let header = request.header.clone();
        let echo = Part::Bytes(request.body.clone());
        match request.body.first() {
            Some(b'S') => Outcome::Silent,
            // Mutes for a second.
            Some(b'M') => {
                request.connection.mute_request.mute(Duration::from_secs(1));
                Response::from_parts(&header, vec![echo]).into()
            }
            Some(b'C') => Outcome::Close("as told".into()),
            Some(b'L') => {
                let gate = self.gate.clone();
                Outcome::later(async move {
                    gate.acquire().await.unwrap().forget();
                    Response::from_parts(&header, vec![echo]).into()
                })
            }
            // Like `L`, but first waits for a round.
            Some(b'R') => {
                let ticket = request.connection.sequence.lane.issue();
                let (rounds, gate) = (self.rounds.clone(), self.gate.clone());
                Outcome::later(async move {
                    rounds.acquire().await.unwrap().forget();
                    drop(ticket);
                    gate.acquire().await.unwrap().forget();
                    Response::from_parts(&header, vec![echo]).into()
                })
            }
            // Like `L`, but first waits for its turn in the lane.
            Some(b'T') => {
                let (ticket, gate) = (request.connection.sequence.lane.defer_if_busy(), self.gate.clone());
                Outcome::later(async move {
                    if let Some(ticket) = ticket {
                        ticket.turn().await;
                    }
                    gate.acquire().await.unwrap().forget();
                    Response::from_parts(&header, vec![echo]).into()
                })
            }
            // Like `L`, but detached from the request's frame.
            Some(b'W') => {
                let gate = self.gate.clone();
                Outcome::detached(async move {
                    gate.acquire().await.unwrap().forget();
                    Response::from_parts(&header, Vec::new()).into()
                })
            }
            // A large response.
            Some(b'H') => {
                let (gate, building) = (self.gate.clone(), self.building.clone());
                Outcome::large(move || {
                    let (current, peak) = &*building;
                    peak.fetch_max(current.fetch_add(1, SeqCst) + 1, SeqCst);
                    while gate.try_acquire().map(|permit| permit.forget()).is_err() {
                        std::thread::sleep(Duration::from_millis(1));
                    }
                    current.fetch_sub(1, SeqCst);
                    Response::from_parts(&header, vec![echo]).into()
                })
            }
            Some(b'D') => Outcome::later(async move {
                tokio::task::yield_now().await;
                Response::from_parts(&header, vec![echo]).into()
            }),
            // The file range twice, surrounded by in-memory parts.
            Some(b'F') => {
                let file = self.file.lock().clone().unwrap();
                let len = storage::disk::DiskFile::len(&*file).unwrap();
                let range = Part::File {
                    file,
                    position: 1,
                    len: len - 1,
                };
                Response::from_parts(&header, vec![echo.clone(), range.clone(), echo.clone(), range, echo]).into()
            }
            // Uses up the connection's time slice.
            Some(b'Z') => {
                std::thread::sleep(Duration::from_millis(3));
                Outcome::Silent
            }
            // The number of calls so far.
            Some(b'N') => {
                let called = self.called.load(SeqCst).to_be_bytes();
                Response::from_parts(&header, vec![Part::Bytes(called.to_vec().into())]).into()
            }
            // A 1 MiB response.
            Some(b'B') => Response::from_parts(&header, vec![Part::Bytes(vec![b'b'; 1 << 20].into())]).into(),
            Some(b'\x7f') => match request.decode::<MetadataRequest>() {
                Ok(_) => Outcome::Silent,
                Err(error) => error.into(),
            },
            _ => Response::from_parts(&header, vec![echo]).into(),
        }
    }

    fn on_memory_pressure(&self) {
        self.pressure_signals.fetch_add(1, SeqCst);
    }

    fn drain(&self) {
        self.draining.notify_one();
    }
}

struct Fixture {
    server: Arc<Server<MockService>>,
    service: Arc<MockService>,
    metrics: Arc<Metrics>,
    address: std::net::SocketAddr,
}

async fn start(limits: Limits, quotas: ConnectionQuotas) -> Fixture {
    start_on(Workers::start(2).unwrap(), limits, quotas).await
}

async fn start_on(workers: Workers, limits: Limits, quotas: ConnectionQuotas) -> Fixture {
    let service = Arc::new(MockService {
        called: AtomicUsize::new(0),
        pressure_signals: AtomicUsize::new(0),
        draining: Notify::new(),
        gate: Arc::new(Semaphore::new(0)),
        rounds: Arc::new(Semaphore::new(0)),
        building: Arc::default(),
        file: Mutex::new(None),
    });
    let metrics = Arc::new(Metrics::default());
    let server = Server::new(service.clone(), workers, limits, quotas, metrics.clone());
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    server.listen(listener, crate::authentication::Authenticator::open("PLAINTEXT"));
    Fixture {
        server,
        service,
        metrics,
        address,
    }
}

async fn start_default() -> Fixture {
    start(Limits::default(), ConnectionQuotas::default()).await
}

impl Fixture {
    async fn connect(&self) -> Client {
        Client {
            stream: TcpStream::connect(self.address).await.unwrap(),
        }
    }

    async fn connect_from(&self, host: &str) -> Client {
        let socket = TcpSocket::new_v4().unwrap();
        socket
            .bind((host.parse::<std::net::IpAddr>().unwrap(), 0).into())
            .unwrap();
        Client {
            stream: socket.connect(self.address).await.unwrap(),
        }
    }

    async fn wait_until(&self, condition: impl Fn(&Self) -> bool) {
        timeout(TIMEOUT, async {
            while !condition(self) {
                tokio::time::sleep(Duration::from_millis(2)).await;
            }
        })
        .await
        .expect("the condition comes true");
    }

    /// Polls, because memory is released only after the service call and after the connection count drops.
    async fn until_request_memory_is_released(&self) {
        self.wait_until(|fixture| gauge(fixture, "weir_requests_in_flight_bytes ") == 0)
            .await;
    }

    async fn until_limit_is_reached(&self, limit: Limit) {
        self.wait_until(|fixture| fixture.metrics.limits.get(limit) > 0).await;
    }

    fn called(&self) -> usize {
        self.service.called.load(SeqCst)
    }
}

/// A request frame. Tests mostly use Metadata v1 (3, 1) and Produce v3 (0, 3).
fn frame_of(key: i16, version: i16, correlation_id: i32, body: &[u8]) -> Bytes {
    let mut frame = BytesMut::new();
    frame.put_i32(body.len() as i32 + 10);
    frame.put_i16(key);
    frame.put_i16(version);
    frame.put_i32(correlation_id);
    frame.put_i16(-1);
    frame.put_slice(body);
    frame.freeze()
}

fn frame(correlation_id: i32, body: &[u8]) -> Bytes {
    frame_of(3, 1, correlation_id, body)
}

struct Client {
    stream: TcpStream,
}

impl Client {
    async fn send(&mut self, bytes: &[u8]) {
        self.stream.write_all(bytes).await.unwrap();
    }

    async fn receive(&mut self) -> (i32, Vec<u8>) {
        timeout(TIMEOUT, async {
            let size = self.stream.read_i32().await.unwrap();
            let correlation_id = self.stream.read_i32().await.unwrap();
            let mut body = vec![0; size as usize - 4];
            self.stream.read_exact(&mut body).await.unwrap();
            (correlation_id, body)
        })
        .await
        .expect("a response")
    }

    async fn assert_no_response(&mut self) {
        assert!(
            timeout(QUIET_PERIOD, self.stream.read_u8()).await.is_err(),
            "nothing was expected"
        );
    }

    /// Asserts that the server closes the connection without sending anything.
    async fn assert_closed(&mut self) {
        let mut rest = Vec::new();
        match timeout(TIMEOUT, self.stream.read_to_end(&mut rest))
            .await
            .expect("the end")
        {
            Ok(_) => assert_eq!(rest, b""),
            Err(error) => assert_eq!(error.kind(), std::io::ErrorKind::ConnectionReset),
        }
    }
}

#[tokio::test]
async fn pipelined_responses_keep_request_order() {
    let fixture = start_default().await;
    let mut client = fixture.connect().await;
    let all = [
        frame(1, b"L1"),
        frame(2, b"now"),
        frame(3, b"S"),
        frame(4, b"L2"),
        frame(5, b"end"),
    ]
    .concat();
    client.send(&all).await;
    fixture.wait_until(|fixture| fixture.called() == 5).await;
    client.assert_no_response().await;
    fixture.service.gate.add_permits(1);
    assert_eq!(client.receive().await, (1, b"L1".to_vec()));
    assert_eq!(client.receive().await, (2, b"now".to_vec()));
    client.assert_no_response().await;
    fixture.service.gate.add_permits(1);
    assert_eq!(client.receive().await, (4, b"L2".to_vec()));
    assert_eq!(client.receive().await, (5, b"end".to_vec()));
    let text = fixture.metrics.render();
    assert!(text.contains("weir_requests_total{api=\"Metadata\"} 5\n"), "{text}");
    assert!(text.contains("weir_requests_in_flight_bytes 0\n"), "{text}");
    assert!(
        text.contains(&format!("weir_network_received_bytes_total {}\n", all.len())),
        "{text}"
    );
}

#[tokio::test]
async fn only_produces_are_dispatched_while_a_produce_is_pending() {
    let fixture = start_default().await;
    let mut client = fixture.connect().await;
    client.send(&frame_of(0, 3, 1, b"L")).await;
    client.send(&frame_of(0, 3, 2, b"L")).await;
    client.send(&frame(3, b"now")).await;
    client.send(&frame_of(0, 3, 4, b"D")).await;
    fixture.wait_until(|fixture| fixture.called() == 2).await;
    client.assert_no_response().await;
    fixture.service.gate.add_permits(1);
    assert_eq!(client.receive().await.0, 1);
    fixture.wait_until(|fixture| fixture.called() >= 2).await;
    client.assert_no_response().await;
    assert_eq!(fixture.called(), 2);
    fixture.service.gate.add_permits(1);
    for i in 2..=4 {
        assert_eq!(client.receive().await.0, i);
    }
}

#[tokio::test]
async fn produce_behind_long_poll_unblocks_later_requests() {
    let fixture = start_default().await;
    let mut client = fixture.connect().await;
    client.send(&frame(1, b"L")).await;
    client.send(&frame_of(0, 3, 2, b"D")).await;
    client.send(&frame(3, b"now")).await;
    fixture.wait_until(|fixture| fixture.called() == 3).await;
    fixture.service.gate.add_permits(1);
    for i in 1..=3 {
        assert_eq!(client.receive().await.0, i);
    }
}

#[tokio::test]
async fn reassembles_fragmented_frames() {
    let fixture = start_default().await;
    let mut client = fixture.connect().await;
    client.stream.set_nodelay(true).unwrap();
    for byte in frame(1, b"slow") {
        client.send(&[byte]).await;
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    assert_eq!(client.receive().await, (1, b"slow".to_vec()));
    // Frames of many sizes, some larger than every internal buffer, split at odd positions.
    let sizes = [0, 1, 4090, 70_000, 3, 65_536, 1_000_000, 300_000, 65_530, 10, 5_000_000];
    let bodies: Vec<Vec<u8>> = sizes
        .iter()
        .map(|size| (0..*size).map(|i| (i % 256) as u8 & 0x3f).collect())
        .collect();
    let all: Vec<u8> = bodies
        .iter()
        .enumerate()
        .flat_map(|(i, body)| frame(i as i32, body))
        .collect();
    let (mut read, mut write) = client.stream.into_split();
    let sender = tokio::spawn(async move {
        for piece in all.chunks(33_333) {
            write.write_all(piece).await.unwrap();
            tokio::task::yield_now().await;
        }
        write
    });
    for (i, body) in bodies.iter().enumerate() {
        assert_eq!(read.read_i32().await.unwrap() as usize, body.len() + 4);
        assert_eq!(read.read_i32().await.unwrap(), i as i32);
        let mut response = vec![0; body.len()];
        read.read_exact(&mut response).await.unwrap();
        assert!(response == *body, "body {i}");
    }
    sender.await.unwrap();
}

#[tokio::test]
async fn malformed_frame_closes_only_its_connection() {
    let fixture = start_default().await;
    let mut bystander = fixture.connect().await;
    let raw = |size: i32, rest: &[u8]| [&size.to_be_bytes()[..], rest].concat();
    // A request that declares two billion topics and reaches the decoder.
    let hostile = frame(9, b"\x7f\xff\xff\xff");
    let hostile_deeper = frame(9, b"\x7f\x00\x00\x00\x00\x00\x00\x00");
    let bad: Vec<Vec<u8>> = vec![
        raw(0, b""),
        raw(1, b"x"),
        raw(7, b"\0\x12\0\0\0\0\0"),
        raw(-1, b""),
        raw(i32::MIN, b""),
        raw(i32::MAX, b""),
        raw(100 * 1024 * 1024 + 1, b"\0\0\0\x03"),
        raw(9 << 20, b"\0\x03\0\x01"),
        raw(10, b"\0\x04\0\0\0\0\0\0\xff\xff"),
        raw(10, b"\0\0\0\x02\0\0\0\0\xff\xff"),
        raw(10, b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff"),
        b"GET / HTTP/1.1\r\nHost: x\r\n\r\n".to_vec(),
        hostile.to_vec(),
        hostile_deeper.to_vec(),
        frame(9, b"C").to_vec(),
    ];
    let count = bad.len();
    for (i, bytes) in bad.into_iter().enumerate() {
        let mut client = fixture.connect().await;
        // The preceding request still gets its response.
        client.send(&[&frame(i as i32, b"before")[..], &bytes].concat()).await;
        assert_eq!(client.receive().await, (i as i32, b"before".to_vec()), "{bytes:?}");
        client.assert_closed().await;
        bystander.send(&frame(1, b"fine")).await;
        assert_eq!(bystander.receive().await, (1, b"fine".to_vec()));
    }
    fixture.wait_until(|fixture| fixture.server.connections() == 1).await;
    let text = fixture.metrics.render();
    assert!(
        text.contains(&format!("weir_connections_closed_malformed_total {count}\n")),
        "{text}"
    );
    // Two exceed the maximum frame size (negative sizes do not count), and one the non-Produce limit.
    let limits = &fixture.metrics.limits;
    assert!(limits.get(Limit::SocketRequestMaxBytes) >= 2);
    assert_eq!(limits.get(Limit::MaxRequestBytes), 1);
}

#[tokio::test]
async fn http_client_gets_admin_listener_address() {
    let fixture = start_default().await;
    fixture.server.set_admin("127.0.0.1:9644".parse().unwrap());
    let mut client = fixture.connect().await;
    client.send(b"GET /metrics HTTP/1.1\r\nHost: x\r\n\r\n").await;
    let mut response = String::new();
    let read = timeout(TIMEOUT, client.stream.read_to_string(&mut response));
    read.await.expect("the end").unwrap();
    let (head, body) = response.split_once("\r\n\r\n").expect("HTTP");
    assert!(head.starts_with("HTTP/1.1 400 "), "{response}");
    assert!(
        head.contains(&format!("Content-Length: {}\r\n", body.len())),
        "{response}"
    );
    assert!(body.contains(" 127.0.0.1:9644"), "{response}");
    let mut client = fixture.connect().await;
    client.send(&[0x16, 3, 1, 0, 200, 1, 0, 0]).await;
    client.assert_closed().await;
    // Another protocol does not count as an oversized frame.
    assert_eq!(fixture.metrics.limits.get(Limit::SocketRequestMaxBytes), 0);
}

#[tokio::test]
async fn disconnect_frees_connection_with_pending_request() {
    let fixture = start_default().await;
    let mut client = fixture.connect().await;
    client.send(&frame(1, b"L")).await;
    fixture.wait_until(|fixture| fixture.called() == 1).await;
    drop(client);
    fixture.wait_until(|fixture| fixture.server.connections() == 0).await;
}

#[tokio::test]
async fn shutdown_completes_in_flight_requests() {
    let fixture = start_default().await;
    let mut waiting = fixture.connect().await;
    let mut idle = fixture.connect().await;
    waiting.send(&frame(1, b"L")).await;
    fixture
        .wait_until(|fixture| fixture.called() == 1 && fixture.server.connections() == 2)
        .await;
    let server = fixture.server.clone();
    let stop = tokio::spawn(async move { server.stop(TIMEOUT).await });
    timeout(TIMEOUT, fixture.service.draining.notified())
        .await
        .expect("the service is notified");
    idle.assert_closed().await;
    waiting.send(&frame(2, b"too late")).await;
    fixture.service.gate.add_permits(1);
    assert_eq!(waiting.receive().await, (1, b"L".to_vec()));
    waiting.assert_closed().await;
    assert_eq!(stop.await.unwrap(), 0);
    assert!(TcpStream::connect(fixture.address).await.is_err());
}

#[tokio::test]
async fn shutdown_aborts_connections_at_deadline() {
    let fixture = start_default().await;
    let mut client = fixture.connect().await;
    client.send(&frame(1, b"L")).await;
    fixture.wait_until(|fixture| fixture.called() == 1).await;
    assert_eq!(fixture.server.stop(QUIET_PERIOD).await, 1);
    client.assert_closed().await;
}

/// Reads a gauge from the rendered metrics.
fn gauge(fixture: &Fixture, name: &str) -> usize {
    let text = fixture.metrics.render();
    let value = text.lines().find_map(|line| line.strip_prefix(name)).expect("a gauge");
    value.trim().parse().unwrap()
}
