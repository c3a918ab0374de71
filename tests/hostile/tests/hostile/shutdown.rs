//! Shutdown must finish cleanly within ten seconds, whatever requests are in flight. Also tests the broker's log
//! messages.

use std::io::Write;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use bytes::Bytes;
use crash_tests::client::{Acks, Connection, NewTopic};
use crash_tests::fixture::Fixture;
use crash_tests::ledger::Ledger;
use crash_tests::summary::print_status;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::{ApiKey, JoinGroupRequest};
use kafka_protocol::protocol::StrBytes;
use rustix::process::Signal;
use storage::compression::Codec;
use storage::record_batch::BatchBuilder;

const TOPIC: &str = "long";
/// The batches total more than the kernel's socket buffers hold.
const BATCHES: usize = 60;
const BATCH_BYTES: usize = 900_000;
const MAX_SHUTDOWN_TIME: Duration = Duration::from_secs(10);

fn create_large_topic(address: SocketAddr) {
    let mut client = Connection::open(address).unwrap();
    let topic = NewTopic {
        name: TOPIC,
        partitions: 1,
        configs: &[],
    };
    client.create_topic(&topic).unwrap();
    let value = vec![b'x'; BATCH_BYTES];
    let batch: Bytes = BatchBuilder::new(Codec::None)
        .push(-1, None, Some(&value), &[])
        .build()
        .to_vec()
        .into();
    for _ in 0..BATCHES {
        client.produce(TOPIC, 0, batch.clone(), Acks::All).unwrap();
    }
}

/// The body of a Fetch v4 request with no size or wait limit.
fn fetch(offset: i64, min_bytes: i32) -> Vec<u8> {
    let partition = [&0_i32.to_be_bytes()[..], &offset.to_be_bytes(), &i32::MAX.to_be_bytes()].concat();
    let topic = [
        &4_i16.to_be_bytes()[..],
        TOPIC.as_bytes(),
        &1_i32.to_be_bytes(),
        &partition,
    ]
    .concat();
    let head = [-1_i32, i32::MAX, min_bytes, i32::MAX].map(i32::to_be_bytes).concat();
    [&head[..], &[0], &1_i32.to_be_bytes(), &topic].concat()
}

#[test]
fn long_requests_do_not_delay_shutdown() {
    // Keeps the JoinGroup of a new group pending.
    let settings = [("group.initial.rebalance.delay.ms", "60000")];
    let mut fixture = Fixture::new(None, &settings, Ledger::default()).unwrap();
    let mut signals = [Signal::HUP, Signal::TERM, Signal::INT].into_iter().peekable();
    let broker = fixture.start().unwrap();
    create_large_topic(broker.address);
    let mut running = Some(broker);
    while let (Some(broker), Some(signal)) = (running.take(), signals.next()) {
        let raw = |frame: &[u8]| {
            let mut stream = Connection::open(broker.address).unwrap().stream().unwrap();
            stream.write_all(frame).unwrap();
            stream
        };
        let framed = |body: &[u8]| hostile_tests::raw::frame(ApiKey::Fetch, 4, body);
        // In flight: unread responses, a long-polling fetch, a slowly arriving request, and a pending JoinGroup.
        let _unread = raw(&framed(&fetch(0, 0)).repeat(20));
        let _waiting = raw(&framed(&fetch(BATCHES as i64, 1)));
        let mut upload = raw(&[&50_000_000_i32.to_be_bytes()[..], &[0; 6]].concat());
        let mut member = Connection::open(broker.address).unwrap();
        let protocol = JoinGroupRequestProtocol::default().with_name(StrBytes::from_static_str("range"));
        let join = JoinGroupRequest::default()
            .with_group_id(StrBytes::from_static_str("long").into())
            .with_group_instance_id(Some(StrBytes::from_static_str("one")))
            .with_protocol_type(StrBytes::from_static_str("consumer"))
            .with_session_timeout_ms(60_000)
            .with_rebalance_timeout_ms(300_000)
            .with_protocols(vec![protocol]);
        member.send(&join).unwrap();
        let uploading = std::thread::spawn(move || {
            while upload.write_all(&[0; 10_000]).is_ok() {
                std::thread::sleep(Duration::from_millis(10));
            }
        });
        std::thread::sleep(Duration::from_millis(300));
        let asked = Instant::now();
        broker.stop_with(signal, &fixture.options).unwrap();
        let took = asked.elapsed();
        uploading.join().unwrap();
        print_status(&format!("{signal:?}: stopped in {took:?}"));
        assert!(
            took < MAX_SHUTDOWN_TIME,
            "{signal:?}: {took:?}; {}",
            fixture.with_log("")
        );
        running = signals.peek().map(|_| fixture.start().unwrap());
    }
    let log = std::fs::read_to_string(&fixture.options.log).unwrap();
    assert!(!log.contains("shutdown timed out and is aborted"), "{log}");
    assert!(!log.contains("runs crash recovery"), "{log}");
    assert!(!log.contains("as after a kill"), "{log}");
}

#[test]
fn logs_wrong_protocol_connections_and_topic_changes() {
    let mut fixture = Fixture::new(None, &[], Ledger::default()).unwrap();
    let broker = fixture.start().unwrap();
    for _ in 0..3 {
        let mut client = std::net::TcpStream::connect(broker.address).unwrap();
        client.write_all(&[0x16, 3, 1, 0, 200, 1, 0, 0]).unwrap();
        // Read until the broker closes the connection.
        let _ = std::io::copy(&mut client, &mut std::io::sink());
    }
    let mut client = std::net::TcpStream::connect(broker.admin).unwrap();
    client
        .write_all(&hostile_tests::raw::frame(ApiKey::ApiVersions, 0, &[]))
        .unwrap();
    let _ = std::io::copy(&mut client, &mut std::io::sink());
    let mut client = Connection::open(broker.address).unwrap();
    let topic = NewTopic {
        name: "named",
        partitions: 2,
        configs: &[("retention.ms", "4711000")],
    };
    client.create_topic(&topic).unwrap();
    client.create_partitions("named", 3).unwrap();
    client.delete_topic("named").unwrap();
    broker.stop(&fixture.options).unwrap();
    let log = std::fs::read_to_string(&fixture.options.log).unwrap();
    let lines = |text: &str| log.lines().filter(|line| line.contains(text)).count();
    for text in [
        "the client speaks TLS",
        "a Kafka client connected to the admin listener",
        "topic created topic=\"named\" partitions=2",
        "settings=\"retention.ms=4711000\"",
        "partitions added topic=\"named\" before=2 partitions=3",
        "topic deleted topic=\"named\"",
    ] {
        assert_eq!(lines(text), 1, "{text}: {log}");
    }
}
