//! Open connections lose their access with their password, certificate or ACL.

use std::fs;
use std::future::poll_fn;
use std::io::{BufRead, BufReader, Write};
use std::pin::Pin;
use std::time::Duration;

use axum::body::Body;
use axum::http::Request;
use base64::prelude::{BASE64_STANDARD, Engine};
use hyper::body::{Body as _, Frame, Incoming};
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use kafka_protocol::messages::{CreateDelegationTokenRequest, DescribeDelegationTokenRequest, FetchRequest};

use super::certificates::fetch;
use super::gateways::{ACL_SETTINGS, http_request, redis};
use super::wire::{Conn, frame};
use super::{SecuredBroker, TestCa, eventually};
use crate::table_service::{field, framed};

fn logged_in(broker: &SecuredBroker, user: &str) -> Conn {
    let mut wire = broker.plain("LOGIN");
    assert_eq!(wire.log_in(user, &format!("{user}-secret")).error_code, 0);
    wire
}

/// Starts a fetch that waits for the first record of `t`.
fn start_fetch(wire: &mut Conn) {
    let request = fetch("t", 1 << 20).with_min_bytes(1).with_max_wait_ms(60_000);
    wire.write_all(&frame(12, &request)).unwrap();
}

#[test]
fn deleted_user_or_changed_password_ends_sessions_of_every_protocol() {
    for change in [&["user", "delete", "carol", "--yes"][..], &["user", "passwd", "carol"]] {
        let broker = SecuredBroker::start(&[]);
        broker.weir.ok(&["user", "add", "carol"], "carol-secret\n");
        broker.weir.ok(&["topic", "create", "t", "--partitions=1"], "");
        broker.weir.ok(&["kv", "put", "rows", "first", "{}"], "");
        let [mut idle, mut fetching, mut other] = ["carol", "carol", "alice"].map(|user| logged_in(&broker, user));
        start_fetch(&mut fetching);
        let mut client = BufReader::new(broker.plain("LOGIN"));
        assert_eq!(
            redis(&mut client, &["AUTH carol carol-secret", "PING"], 2),
            ["+OK", "+PONG"]
        );
        let mut watcher = broker.plain("LOGIN");
        let request = http_request("carol", "GET /kv/rows?watch", "");
        watcher.write_all(request.as_bytes()).unwrap();
        let mut events = BufReader::new(watcher).lines().map_while(Result::ok);
        assert!(events.any(|line| line.starts_with("event: place")));

        broker.weir.ok(change, "other\n");
        broker.weir.ok(&["produce", "t"], "hidden\n");
        broker.weir.ok(&["kv", "put", "rows", "hidden", "{}"], "");
        assert!(!idle.is_served() && other.is_served());
        assert!(fetching.response::<FetchRequest>(12).is_err());
        assert_eq!(redis(&mut client, &["GET a"], 1), ["-NOAUTH"]);
        assert!(events.all(|line| !line.contains("hidden")));
    }
}

async fn next_frame(body: &mut Incoming) -> Frame<bytes::Bytes> {
    let frame = poll_fn(|cx| Pin::new(&mut *body).poll_frame(cx));
    let frame = tokio::time::timeout(Duration::from_secs(60), frame).await;
    frame.unwrap().unwrap().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_user_loses_its_grpc_streams_and_calls() {
    const UNAUTHENTICATED: &str = "16";
    let broker = SecuredBroker::start(&[]);
    broker.weir.ok(&["user", "add", "carol"], "carol-secret\n");
    broker.weir.ok(&["kv", "put", "rows", "first", "{}"], "");
    let socket = tokio::net::TcpStream::connect(broker.address("LOGIN")).await.unwrap();
    let handshake = http2::handshake(TokioExecutor::new(), TokioIo::new(socket));
    let (mut sender, connection) = handshake.await.unwrap();
    tokio::spawn(connection);
    let watch = || {
        let login = format!("Basic {}", BASE64_STANDARD.encode("carol:carol-secret"));
        let request = Request::post("http://localhost/weir.kv.v1.Kv/Watch")
            .header("content-type", "application/grpc")
            .header("authorization", login);
        request.body(Body::from(framed(&field(1, field(1, "rows"))))).unwrap()
    };
    let mut changes = sender.send_request(watch()).await.unwrap().into_body();
    assert!(next_frame(&mut changes).await.is_data());

    broker.weir.ok(&["user", "delete", "carol", "--yes"], "");
    broker.weir.ok(&["kv", "put", "rows", "hidden", "{}"], "");
    let trailers = loop {
        match next_frame(&mut changes).await.into_data() {
            Ok(data) => assert!(!String::from_utf8_lossy(&data).contains("hidden")),
            Err(frame) => break frame.into_trailers().unwrap(),
        }
    };
    assert_eq!(trailers["grpc-status"], UNAUTHENTICATED);
    let again = sender.send_request(watch()).await.unwrap();
    assert_eq!(again.headers()["grpc-status"], UNAUTHENTICATED);
}

#[test]
fn deleting_a_user_revokes_its_delegation_tokens() {
    let broker = SecuredBroker::start(&["delegation.token.secret.key=key"]);
    broker.weir.ok(&["user", "add", "carol"], "carol-secret\n");
    let created = logged_in(&broker, "carol").call(3, &CreateDelegationTokenRequest::default());
    assert_eq!(created.unwrap().error_code, 0);
    let all = DescribeDelegationTokenRequest::default().with_owners(None);
    let count = || logged_in(&broker, "alice").call(3, &all).unwrap().tokens.len();
    assert_eq!(count(), 1);
    broker.weir.ok(&["user", "delete", "carol", "--yes"], "");
    assert_eq!(count(), 0);
}

#[test]
fn waiting_fetch_gets_no_records_after_its_acl_is_removed() {
    let broker = SecuredBroker::start(&ACL_SETTINGS);
    broker.weir.ok(&["topic", "create", "t", "--partitions=1"], "");
    broker.weir.ok(&["acl", "allow", "alice", "read", "topic:t"], "");
    let mut wire = logged_in(&broker, "alice");
    start_fetch(&mut wire);
    broker.weir.ok(&["acl", "remove", "--user", "alice", "--yes"], "");
    broker.weir.ok(&["produce", "t"], "hidden\n");
    let response = wire.response::<FetchRequest>(12).unwrap();
    let partition = &response.responses[0].partitions[0];
    assert_eq!(partition.error_code, 29);
    assert!(partition.records.as_ref().is_none_or(|records| records.is_empty()));
}

#[test]
fn connection_ends_after_its_issuer_leaves_the_trust_store() {
    let broker = SecuredBroker::start(&[]);
    let mut wire = broker.encrypted("CERTS", Some(&broker.authority.issue("alice", 2100)));
    let trust = |pem: String| {
        fs::write(broker.file("next.pem"), pem).unwrap();
        fs::rename(broker.file("next.pem"), broker.file("ca.pem")).unwrap();
    };
    assert!(wire.is_served());
    let other = TestCa::new("other");
    trust(broker.authority.0.pem() + &other.0.pem());
    let newcomer = other.issue("bob", 2100);
    eventually(
        || broker.encrypted("CERTS", Some(&newcomer)).is_served(),
        || broker.log(),
    );
    assert!(wire.is_served());
    trust(other.0.pem());
    eventually(|| !wire.is_served(), || broker.log());
}
