//! Open connections lose their access with their password, certificate or ACL.

use std::fs;
use std::io::{BufRead, BufReader, Write};

use kafka_protocol::messages::{CreateDelegationTokenRequest, DescribeDelegationTokenRequest, FetchRequest};

use super::certificates::fetch;
use super::gateways::{ACL_SETTINGS, http_request, redis};
use super::wire::{Conn, frame};
use super::{SecuredBroker, TestCa, eventually};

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
