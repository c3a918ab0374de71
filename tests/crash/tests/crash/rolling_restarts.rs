//! Rolling restarts: availability with two brokers, and cluster secret rotation with three.

use std::io::Write;
use std::net::TcpStream;

use crash_tests::client::Acks;
use crash_tests::cluster::{Cluster, SECRET, Setting, create_topic};
use crash_tests::payload;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::{
    AddPartitionsToTxnRequest, EndTxnRequest, FindCoordinatorRequest, InitProducerIdRequest,
};
use kafka_protocol::messages::{ApiKey, add_partitions_to_txn_request::AddPartitionsToTxnTopic};
use kafka_protocol::protocol::StrBytes;
use storage::compression::Codec;

const TIMESTAMP: i64 = 1_790_000_000_000;

fn two_replicas(_: i32) -> Vec<Setting> {
    let settings = [
        ("offsets.topic.replication.factor", "2"),
        ("offsets.topic.num.partitions", "2"),
        ("transaction.state.log.replication.factor", "2"),
        ("transaction.state.log.min.isr", "1"),
        ("transaction.state.log.num.partitions", "2"),
    ];
    settings.map(|(name, value)| (name, value.to_owned())).into()
}

/// Writes one record with `acks=all` through whichever broker leads. Returns its offset.
fn produce(cluster: &Cluster, topic: &str, partition: i32, number: u64) -> Result<i64, String> {
    let batch = payload::batch(0, number, 1, None, Codec::None, TIMESTAMP);
    let mut errors = String::new();
    for node in cluster.running() {
        match cluster
            .connect(node)
            .produce(topic, partition, batch.clone(), Acks::All)
        {
            Ok(offset) => return Ok(offset),
            Err(error) => errors += &format!("{error:?} "),
        }
    }
    Err(errors)
}

/// Starts a new transactional producer, and commits a transaction, which writes a marker to `t-1`.
fn transact(cluster: &Cluster, node: i32, id: &str) -> Result<(), String> {
    let id = StrBytes::from_string(id.to_owned());
    let check = |code: i16| (code == 0).then_some(()).ok_or(format!("error {code}"));
    let mut connection = cluster.connect(node);
    let find = FindCoordinatorRequest::default()
        .with_key_type(1)
        .with_coordinator_keys(vec![id.clone()]);
    let coordinator = connection.call(&find).unwrap().coordinators.remove(0);
    check(coordinator.error_code)?;
    if !cluster.running().contains(&coordinator.node_id.0) {
        return Err(format!("{coordinator:?}"));
    }
    connection = cluster.connect(coordinator.node_id.0);
    connection.use_version(ApiKey::AddPartitionsToTxn, 3);
    connection.use_version(ApiKey::EndTxn, 3);
    let init = InitProducerIdRequest::default()
        .with_transactional_id(Some(id.clone().into()))
        .with_transaction_timeout_ms(60_000);
    let producer = connection.call(&init).unwrap();
    check(producer.error_code)?;
    let topic = AddPartitionsToTxnTopic::default()
        .with_name(StrBytes::from_static_str("t").into())
        .with_partitions(vec![1]);
    let add = AddPartitionsToTxnRequest::default()
        .with_v3_and_below_transactional_id(id.clone().into())
        .with_v3_and_below_producer_id(producer.producer_id)
        .with_v3_and_below_producer_epoch(producer.producer_epoch)
        .with_v3_and_below_topics(vec![topic]);
    let added = connection.call(&add).unwrap().results_by_topic_v3_and_below.remove(0);
    check(added.results_by_partition[0].partition_error_code)?;
    let end = EndTxnRequest::default()
        .with_transactional_id(id.into())
        .with_producer_id(producer.producer_id)
        .with_producer_epoch(producer.producer_epoch)
        .with_committed(true);
    check(connection.call(&end).unwrap().error_code)
}

fn http(cluster: &Cluster, node: i32, request: &str, body: &str) -> Result<String, String> {
    let mut stream = TcpStream::connect(cluster.address(node)).unwrap();
    let head = format!("Host: localhost\r\nConnection: close\r\nContent-Length: {}", body.len());
    write!(stream, "{request} HTTP/1.1\r\n{head}\r\n\r\n{body}").unwrap();
    let response = std::io::read_to_string(stream).unwrap();
    match response.starts_with("HTTP/1.1 2") {
        true => Ok(response),
        false => Err(response),
    }
}

/// Uses a topic, a group, a transaction and a table through one broker.
fn exercise_all_apis(cluster: &Cluster, node: i32, round: u64) -> i64 {
    let offset = cluster.wait_until("a record is written", || produce(cluster, "t", 0, round));
    cluster.wait_until("a new producer gets an id", || {
        cluster.connect(node).init_producer_id().map_err(|it| it.to_string())
    });
    let reset = ["group", "reset", "readers", "--topic", "t", "--to-latest", "--execute"];
    cluster.wait_until("a group commits", || cluster.run_cli(node, &reset));
    cluster.wait_until("a transaction commits", || {
        transact(cluster, node, &format!("id-{round}"))
    });
    let row = format!("/kv/rows/{round}");
    cluster.wait_until("a row is written", || http(cluster, node, &format!("PUT {row}"), "{}"));
    for earlier in 0..=round {
        cluster.wait_until("a row is read", || {
            http(cluster, node, &format!("GET /kv/rows/{earlier}"), "")
        });
    }
    offset
}

/// Waits until `cluster status` reports that every node is safe to stop.
fn await_safe_to_stop(cluster: &Cluster) {
    cluster.await_healthy();
    for node in cluster.running() {
        cluster.wait_until("all replicas are voters", || {
            let status = cluster.run_cli(node, &["cluster", "status"])?;
            (!status.contains("no: ")).then_some(()).ok_or(status)
        });
    }
}

#[test]
fn two_brokers_keep_serving_during_a_rolling_restart() {
    let mut cluster = Cluster::start(2, two_replicas);
    create_topic(cluster.any_addr(), "t", (2, 2), &[]);
    create_topic(cluster.any_addr(), "strict", (1, 2), &[("min.insync.replicas", "2")]);
    create_topic(
        cluster.any_addr(),
        "rows",
        (1, 2),
        &[("cleanup.policy", "compact"), ("kv.enable", "true")],
    );
    let mut offsets = vec![exercise_all_apis(&cluster, 2, 0)];
    // Node 1 is the only controller.
    for (stopped, other) in [(1, 2), (2, 1)] {
        await_safe_to_stop(&cluster);
        cluster.stop_node(stopped);
        offsets.push(exercise_all_apis(&cluster, other, offsets.len() as u64));
        let refusal = cluster.wait_until("min.insync.replicas refuses", || {
            let error = produce(&cluster, "strict", 0, 0).expect_err("one replica acknowledged it");
            let is_refused = error.contains(&format!("code: {}", ResponseError::NotEnoughReplicas.code()));
            if !is_refused {
                return Err(error);
            }
            cluster
                .run_cli(other, &["cluster", "status", "--spare", &other.to_string()])
                .err()
                .ok_or(error)
        });
        assert!(refusal.contains("has the only replica that can lead"), "{refusal}");
        cluster.restart(stopped);
    }
    await_safe_to_stop(&cluster);
    cluster.wait_until("both replicas acknowledge", || produce(&cluster, "strict", 0, 1));
    // Each broker has now caught up on the records written while it was down.
    cluster.stop_node(1);
    let fetched = cluster.wait_until("the records are read", || {
        cluster.connect(2).fetch("t", 0, 0, 100).map_err(|it| it.to_string())
    });
    let records: Vec<_> = fetched.batches.iter().flat_map(|batch| &batch.records).collect();
    for (round, offset) in (0..).zip(offsets) {
        let record = records
            .iter()
            .find(|it| it.offset == offset)
            .expect("the record was acknowledged");
        assert_eq!(payload::identify(record).expect("this test wrote the record").1, round);
    }
    cluster.stop();
}

#[test]
fn rolling_restart_rotates_secret_and_stop_check_respects_min_isr() {
    const NEW_SECRET: &str = "the next secret of these brokers";
    let mut cluster = Cluster::start(3, |_| Vec::new());
    create_topic(cluster.any_addr(), "t", (1, 3), &[("min.insync.replicas", "3")]);
    cluster.await_healthy();
    let refusal = cluster.run_cli(1, &["cluster", "status", "--spare", "2"]).unwrap_err();
    assert!(
        refusal.contains("node 2 is needed for min.insync.replicas of t-0"),
        "{refusal}"
    );

    // Nodes read the secret files at startup.
    let (file, second) = (cluster.dir().join("secret"), cluster.dir().join("secret.accepted"));
    for (current, accepted) in [
        (SECRET, Some(NEW_SECRET)),
        (NEW_SECRET, Some(SECRET)),
        (NEW_SECRET, None),
    ] {
        std::fs::write(&file, current).unwrap();
        match accepted {
            Some(accepted) => std::fs::write(&second, accepted).unwrap(),
            None => std::fs::remove_file(&second).unwrap(),
        }
        for node in 1..=3 {
            cluster.stop_node(node);
            cluster.restart(node);
            cluster.wait_until("all three replicas acknowledge", || produce(&cluster, "t", 0, 0));
        }
    }

    cluster.stop_node(3);
    std::fs::write(&file, SECRET).unwrap();
    let starting = cluster.launch(3);
    let options = cluster.options(3).clone();
    cluster.wait_until("the old secret is refused", || {
        let log = options.log_tail();
        log.contains("does not know this cluster's secret")
            .then_some(())
            .ok_or(log)
    });
    drop(starting);
    cluster.stop();
}
