//! TLS: data integrity, rejected clients, and certificate reloading.

use std::fs;
use std::io::{Read, Write};

use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{FetchRequest, FetchResponse, ProduceRequest, TopicName};
use kafka_protocol::protocol::StrBytes;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

use super::wire::{Conn, frame, handshake};
use super::{SecuredBroker, TestCa, eventually};

fn topic(name: &'static str) -> TopicName {
    TopicName(StrBytes::from_static_str(name))
}

pub(super) fn fetch(name: &'static str, max: i32) -> FetchRequest {
    let partition = FetchPartition::default().with_partition_max_bytes(max);
    let topic = FetchTopic::default()
        .with_topic(topic(name))
        .with_partitions(vec![partition]);
    FetchRequest::default().with_max_bytes(max).with_topics(vec![topic])
}

#[test]
fn records_round_trip_unchanged_over_tls() {
    let broker = SecuredBroker::start(&[]);
    let lines: String = (0..3_000)
        .map(|number| format!("{number:07}").repeat(150) + "\n")
        .collect();
    for name in ["first", "copy"] {
        broker.weir.ok(&["topic", "create", name, "--partitions", "1"], "");
    }
    broker.weir.ok(&["produce", "first"], &lines);
    let records = |answer: FetchResponse| answer.responses[0].partitions[0].records.clone().unwrap();
    let all = records(broker.plain("OPEN").call(12, &fetch("first", 50 << 20)).unwrap());
    assert!(all.len() > 3_000_000);

    // Request more than the socket buffer holds before reading anything.
    let mut wire = broker.encrypted("CERTS", Some(&broker.authority.issue("carol", 2100)));
    wire.write_all(&frame(12, &fetch("first", 50 << 20)).repeat(8)).unwrap();
    for _ in 0..8 {
        assert!(records(wire.response::<FetchRequest>(12).unwrap()) == all);
    }

    let mut rest = all;
    while !rest.is_empty() {
        let length = 12 + u32::from_be_bytes(rest[8..12].try_into().unwrap()) as usize;
        let mut batch = rest.split_to(length).to_vec();
        batch[..8].fill(0);
        let partition = PartitionProduceData::default().with_records(Some(batch.into()));
        let data = TopicProduceData::default()
            .with_name(topic("copy"))
            .with_partition_data(vec![partition]);
        let request = ProduceRequest::default()
            .with_acks(-1)
            .with_timeout_ms(60_000)
            .with_topic_data(vec![data]);
        assert_eq!(
            wire.call(9, &request).unwrap().responses[0].partition_responses[0].error_code,
            0
        );
    }
    assert!(broker.weir.ok(&["consume", "copy", "--exit"], "") == lines);
}

#[test]
fn tls_rejections_are_logged_with_reason() {
    let broker = SecuredBroker::start(&[]);
    let expired = broker.authority.issue("carol", 2001);
    let foreign = TestCa::new("theirs").issue("carol", 2100);
    for (own, said) in [
        (None, "certificate"),
        (Some(&expired), "expired"),
        (Some(&foreign), "issuer"),
    ] {
        assert!(!broker.encrypted("CERTS", own.map(String::as_str)).is_served());
        broker.await_log(said);
    }
    let mut alert = broker.plain("BOTH");
    alert.write_all(&frame(12, &fetch("first", 1))).unwrap();
    broker.await_log("the client does not use TLS, but this listener is SASL_SSL");
    assert!(!Conn::encrypted(&broker.address("LOGIN"), &broker.authority.0.pem(), None).is_served());
    broker.await_log("the client uses TLS, but this listener is SASL_PLAINTEXT");

    for (sent, suffix) in [
        ("GET /kv/a/b HTTP/1.1\r\n\r\n", "use https://.\n"),
        ("*1\r\n$4\r\nPING\r\n", "--tls\r\n"),
    ] {
        let (mut wire, mut answer) = (broker.plain("BOTH"), String::new());
        wire.write_all(sent.as_bytes()).unwrap();
        wire.read_to_string(&mut answer).unwrap();
        assert!(answer.ends_with(suffix), "{answer}");
    }
}

#[test]
fn abandoned_handshake_is_counted_without_a_warning() {
    let broker = SecuredBroker::start(&[]);
    // The connection closes in the middle of a ClientHello.
    broker
        .plain("CERTS")
        .write_all(b"\x16\x03\x01\x02\x00\x01\0\x01\xfc\x03\x03")
        .unwrap();
    let reason = "closed the connection during the TLS handshake";
    broker.await_log(reason);
    for line in broker.log().lines().filter(|line| line.contains(reason)) {
        assert!(line.contains("INFO"), "{line}");
    }
    let metrics = broker.weir.metrics();
    assert!(metrics.contains("\nweir_tls_handshakes_failed_total 1\n"), "{metrics}");
}

#[test]
fn reloads_valid_certificate_and_rejects_invalid_one() {
    let broker = SecuredBroker::start(&[]);
    let mut before = broker.encrypted("BOTH", None);
    before.log_in("alice", "alice-secret");
    let shows = |pem: &str| {
        broker.encrypted("BOTH", None).server_certificate() == CertificateDer::from_pem_slice(pem.as_bytes()).unwrap()
    };

    let second = broker.authority.issue("broker", 2101);
    fs::write(broker.file("next.pem"), &second).unwrap();
    fs::rename(broker.file("next.pem"), broker.file("broker.pem")).unwrap();
    eventually(|| shows(&second), || broker.log());
    assert!(
        broker
            .weir
            .metrics()
            .contains("seconds{listener=\"BOTH\"} 4133980800\n")
    );

    fs::write(broker.file("broker.pem"), "half a file").unwrap();
    broker.await_log("the previous configuration stays in effect");
    assert!(shows(&second));

    let set = |file: &str| {
        let setting = format!(
            "listener.name.both.ssl.keystore.location={}",
            broker.file(file).display()
        );
        broker.weir.cli(&["config", "set", "--broker", "1", &setting])
    };
    let refused = set("third.pem");
    assert!(
        refused.code != Some(0) && refused.err.contains("third.pem"),
        "{}",
        refused.err
    );
    let third = broker.authority.issue("broker", 2102);
    fs::write(broker.file("third.pem"), &third).unwrap();
    let taken = set("third.pem");
    assert_eq!(taken.code, Some(0), "{}", taken.err);
    eventually(|| shows(&third), || broker.log());
    assert!(before.is_served());

    // The dynamic config may be stricter than the file, so the broker must not fall back to the file.
    fs::write(broker.file("broker.pem"), &second).unwrap();
    fs::rename(broker.file("third.pem"), broker.file("lost.pem")).unwrap();
    let broker = broker.restart();
    broker.await_log("the listener rejects all connections until this is fixed");
    let is_answered = || broker.encrypted("BOTH", None).call(1, &handshake("PLAIN")).is_ok();
    assert!(!is_answered());
    fs::rename(broker.file("lost.pem"), broker.file("third.pem")).unwrap();
    eventually(is_answered, || broker.log());
}
