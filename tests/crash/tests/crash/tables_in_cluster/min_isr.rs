//! No table write is acknowledged with fewer copies than `min.insync.replicas`, although a majority has committed it.

use std::net::SocketAddr;
use std::thread::{scope, sleep};
use std::time::Duration;

use crash_tests::client::LATEST;
use crash_tests::cluster::{Cluster, create_topic, without_rebalancing};

use super::Client;
use super::transactions::COMMIT_LOG;
use crate::cluster_moves::{await_replicas, reassign};

const STRICT: &str = "strict";
const TABLE: [(&str, &str); 2] = [("cleanup.policy", "compact"), ("kv.enable", "true")];
const KEY: &str = "Idempotency-Key: k\r\n";
const TRANSACTION: &str = r#"{"writes":[{"topic":"strict","key":"t","put":{}},{"topic":"other","key":"t","put":{}}]}"#;

fn send(address: SocketAddr, request: &str, headers: &str, body: &str) -> (u16, String) {
    let mut client = Client::open(address).unwrap();
    client.http_with_headers(request, headers, body).unwrap()
}

fn await_leader(cluster: &Cluster, at: i32, topic: &str, in_sync: usize) -> i32 {
    let described = cluster.await_topic(at, topic, "the ISR has the expected size", |topic| {
        let partition = topic.partitions.first();
        partition.is_some_and(|it| it.leader_id.0 > 0 && it.isr_nodes.len() == in_sync)
    });
    described.partitions[0].leader_id.0
}

/// Returns a cluster that has committed a transaction, the leader of [`STRICT`], and a node that leads none of the tables.
fn start() -> (Cluster, i32, i32) {
    let cluster = Cluster::start(3, without_rebalancing);
    let strict = [TABLE[0], TABLE[1], ("min.insync.replicas", "3")];
    create_topic(cluster.any_addr(), STRICT, (1, 3), &strict);
    create_topic(cluster.any_addr(), "other", (1, 1), &TABLE);
    let leader = await_leader(&cluster, 1, STRICT, 3);
    await_leader(&cluster, 1, "other", 1);
    reassign(&cluster, "other", &[leader]);
    await_replicas(&cluster, "other", &[leader]);
    let (status, text) = send(cluster.address(leader), "POST /kv", "", TRANSACTION);
    assert_eq!(status, 200, "{text}");
    let coordinator = await_leader(&cluster, leader, COMMIT_LOG, 3);
    let follower = (1..=3).find(|node| ![leader, coordinator].contains(node));
    (cluster, leader, follower.unwrap())
}

#[test]
fn writes_below_min_isr_fail_without_effect() {
    let (mut cluster, leader, follower) = start();
    cluster.kill(follower);
    await_leader(&cluster, leader, STRICT, 2);
    let writes = [
        ("PUT /kv/strict/a", "", "{}"),
        ("PUT /kv/strict/b", KEY, "{}"),
        ("PATCH /kv/strict/t", "", r#"{"n":1}"#),
        ("DELETE /kv/strict/t", "", ""),
        ("POST /kv/strict", "", r#"{"writes":[{"key":"c","put":{}}]}"#),
        ("POST /kv", "", r#"{"writes":[{"topic":"strict","key":"d","put":{}}]}"#),
        ("POST /kv", "", TRANSACTION),
    ];
    scope(|scope| {
        for address in cluster.running().into_iter().map(|node| cluster.address(node)) {
            for (request, headers, body) in writes {
                scope.spawn(move || {
                    let (status, text) = send(address, request, headers, body);
                    let is_refused = status == 503 && text.contains("strict-0 has too few in-sync replicas");
                    assert!(is_refused, "{request} {body}: {status} {text}");
                });
            }
        }
    });
    let end = cluster.connect(leader).list_offset(STRICT, 0, LATEST);
    assert_eq!(end.unwrap(), 1, "only the first transaction is in the log");
    assert_eq!(send(cluster.address(leader), "GET /kv/strict/t", "", "").0, 200);
    cluster.restart(follower);
    let (status, text) = send(cluster.address(leader), "PUT /kv/strict/b", KEY, "{}");
    assert_eq!((status, text.trim()), (200, r#"{"revision":"0:1"}"#));
    cluster.stop();
}

#[test]
fn retries_and_transactions_wait_for_min_isr() {
    let (cluster, leader, follower) = start();
    let address = cluster.address(leader);
    let put = |age_ms: u32| {
        send(
            address,
            "PUT /kv/strict/a",
            &format!("{KEY}Weir-Age-Ms: {age_ms}\r\n"),
            "{}",
        )
    };
    // A paused follower stays in the ISR for seconds, so both writes are appended and committed.
    cluster.pause(follower);
    scope(|scope| {
        let transaction = scope.spawn(|| send(address, "POST /kv", "", TRANSACTION));
        let (first, retry) = (put(0), put(5_000));
        let retry_without_age = send(address, "PUT /kv/strict/a", KEY, "{}");
        sleep(Duration::from_millis(200));
        let is_answered = transaction.is_finished();
        let read = send(address, "GET /kv/strict/t", "", "");
        cluster.resume(follower);
        assert!(!is_answered, "the transaction was answered with two copies");
        for (status, text) in [retry, retry_without_age, first] {
            let is_unknown = status == 503 && text.contains("min.insync.replicas, and the write may have been done");
            assert!(is_unknown, "{status} {text}");
        }
        assert_eq!(read.0, 200, "the transaction does not block readers");
        assert_eq!(transaction.join().unwrap().0, 200);
    });
    await_leader(&cluster, leader, STRICT, 3);
    let (status, text) = put(10_000);
    assert_eq!(status, 200, "{text}");
    let end = cluster.connect(leader).list_offset(STRICT, 0, LATEST);
    assert_eq!(end.unwrap(), 3, "each write is in the log once");
    cluster.stop();
}

#[test]
fn transaction_in_doubt_names_the_commit_log_below_min_isr() {
    let (cluster, leader, follower) = start();
    for (topic, setting) in [(STRICT, "min.insync.replicas=2"), (COMMIT_LOG, "min.insync.replicas=3")] {
        let alter = ["topic", "alter", topic, "--set", setting];
        cluster.wait_until("the topic is changed", || cluster.run_cli(leader, &alter));
    }
    let address = cluster.address(leader);
    assert_eq!(send(address, "POST /kv", "", TRANSACTION).0, 200);
    // The decision is appended while the paused follower is still in the ISR.
    cluster.pause(follower);
    let (status, text) = send(address, "POST /kv", "", TRANSACTION);
    cluster.resume(follower);
    let cause = format!("{COMMIT_LOG}-0 fell below min.insync.replicas, and the write may have been done");
    assert!(status == 503 && text.contains(&cause), "{status} {text}");
    cluster.stop();
}
