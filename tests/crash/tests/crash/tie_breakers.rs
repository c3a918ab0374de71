//! Replication factor 2 on three brokers: each broker can be lost, and clients see two replicas.

use crash_tests::client::{Acks, Brokers, ClientError, Committed, Connection};
use crash_tests::cluster::{Cluster, Setting, create_topic, without_rebalancing};
use crash_tests::payload;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    DescribeLogDirsRequest, EndTxnRequest, FindCoordinatorRequest, InitProducerIdRequest, MetadataRequest,
    ProduceRequest,
};
use kafka_protocol::protocol::StrBytes;
use storage::compression::Codec;
use storage::record_batch::BatchBuilder;

const TOPIC: &str = "pairs";
/// Each broker is the first replica, the second one and the tie-breaker of one partition.
const PARTITIONS: [i32; 3] = [0, 1, 2];
const NOT_ENOUGH_REPLICAS: i16 = 19;

fn two_replica_settings(id: i32) -> Vec<Setting> {
    let settings = [
        ("offsets.topic.replication.factor", "2"),
        ("offsets.topic.num.partitions", "3"),
        ("transaction.state.log.replication.factor", "2"),
        ("transaction.state.log.num.partitions", "3"),
    ];
    let settings = settings.into_iter().map(|(name, value)| (name, value.to_owned()));
    settings.chain(without_rebalancing(id)).collect()
}

fn produce(broker: &mut Connection, topic: &str, partition: i32, round: u64) -> Result<i64, ClientError> {
    let batch = payload::batch(0, round, 1, None, Codec::None, -1);
    broker.produce(topic, partition, batch, Acks::All)
}

/// Sends a request to one broker after the other until it succeeds.
fn call<R: kafka_protocol::protocol::Request>(
    brokers: &mut Brokers,
    request: &R,
    code: impl Fn(&R::Response) -> i16,
) -> Result<R::Response, String> {
    let response = brokers.call_until(|it| it.call(request), |response| code(response) == 0);
    let response = response.map_err(|error| error.to_string())?;
    match code(&response) {
        0 => Ok(response),
        code => Err(format!("error {code} for API key {}", R::KEY)),
    }
}

/// Commits a transaction with one record.
fn transact(brokers: &mut Brokers, id: &'static str, partition: i32) -> Result<(), String> {
    let id = StrBytes::from_static_str(id);
    let find = FindCoordinatorRequest::default()
        .with_key_type(1)
        .with_coordinator_keys(vec![id.clone()]);
    call(brokers, &find, |it| it.coordinators[0].error_code)?;
    let init = InitProducerIdRequest::default()
        .with_transactional_id(Some(id.clone().into()))
        .with_transaction_timeout_ms(60_000);
    let producer = call(brokers, &init, |it| it.error_code)?;
    let batch = BatchBuilder::new(Codec::None).producer(producer.producer_id.0, producer.producer_epoch, 0);
    let records = batch.transactional().push(-1, None, Some(b"committed"), &[]).build();
    let data = PartitionProduceData::default().with_index(partition);
    let topic = TopicProduceData::default()
        .with_name(StrBytes::from_static_str(TOPIC).into())
        .with_partition_data(vec![data.with_records(Some(records))]);
    let produce = ProduceRequest::default()
        .with_transactional_id(Some(id.clone().into()))
        .with_acks(-1)
        .with_timeout_ms(30_000)
        .with_topic_data(vec![topic]);
    call(brokers, &produce, |it| {
        it.responses[0].partition_responses[0].error_code
    })?;
    let end = EndTxnRequest::default()
        .with_transactional_id(id.into())
        .with_producer_id(producer.producer_id)
        .with_producer_epoch(producer.producer_epoch)
        .with_committed(true);
    call(brokers, &end, |it| it.error_code).map(drop)
}

/// Writes to every partition of the topic, and of both coordinators' topics. Returns the offsets of the plain records.
fn exercise_all_apis(cluster: &Cluster, round: u64) -> [i64; 3] {
    let mut brokers = cluster.connect_all();
    // These names hash to different partitions.
    [("a", 0), ("b", 1), ("c", 2)].map(|(name, partition)| {
        let committed = Committed {
            offset: round as i64,
            metadata: String::new(),
        };
        brokers.call(|it| it.find_coordinator(name)).unwrap();
        let before = brokers.call(|it| it.committed(name, TOPIC, &[partition])).unwrap();
        assert_eq!(before[0].offset, committed.offset - 1);
        brokers
            .call(|it| it.commit(name, TOPIC, &[partition], &committed))
            .unwrap();
        cluster.wait_until("a transaction commits", || transact(&mut brokers, name, partition));
        brokers.call(|it| produce(it, TOPIC, partition, round)).unwrap()
    })
}

fn assert_tie_breakers_hidden(cluster: &Cluster) {
    for id in cluster.running() {
        let metadata = cluster.connect(id).call(&MetadataRequest::default().with_topics(None));
        for it in metadata.unwrap().topics.iter().flat_map(|topic| &topic.partitions) {
            assert_eq!(it.replica_nodes.len(), 2, "{it:?}");
            assert!(it.isr_nodes.iter().all(|id| it.replica_nodes.contains(id)), "{it:?}");
            assert!(it.leader_id.0 < 0 || it.isr_nodes.contains(&it.leader_id), "{it:?}");
        }
    }
}

fn cli_json(cluster: &Cluster, command: &str) -> String {
    let arguments: Vec<&str> = command.split(' ').chain(["--output", "json"]).collect();
    let output = cluster.run_cli(cluster.running()[0], &arguments);
    output.unwrap().split_whitespace().collect()
}

#[test]
fn producers_groups_and_transactions_survive_the_loss_of_each_broker() {
    let mut cluster = Cluster::start(3, two_replica_settings);
    create_topic(cluster.any_addr(), TOPIC, (3, 2), &[("min.insync.replicas", "3")]);
    let mut written = vec![exercise_all_apis(&cluster, 0)];
    let all = [true, false]
        .into_iter()
        .flat_map(|is_killed| [1, 2, 3].map(|id| (id, is_killed)));
    let is_full = std::env::var("WEIR_TEST_SIZE").is_ok_and(|size| size == "full");
    for (id, is_killed) in all.step_by(if is_full { 1 } else { 4 }) {
        cluster.await_healthy();
        match is_killed {
            true => cluster.kill(id),
            false => cluster.stop_node(id),
        }
        assert_tie_breakers_hidden(&cluster);
        written.push(exercise_all_apis(&cluster, written.len() as u64));
        assert_tie_breakers_hidden(&cluster);
        cluster.restart(id);
    }

    let mut brokers = cluster.connect_all();
    for (offsets, round) in written.iter().zip(0..) {
        for (partition, offset) in PARTITIONS.into_iter().zip(*offsets) {
            let fetched = brokers.call_until(
                |it| it.fetch(TOPIC, partition, offset, 100),
                |it| !it.batches.is_empty(),
            );
            assert_eq!(
                payload::identify(&fetched.unwrap().batches[0].records[0]),
                Ok((0, round))
            );
        }
    }
    cluster.wait_until("every transaction is visible", || {
        let records = cluster.run_cli(1, &["consume", TOPIC, "--exit"])?;
        let count = records.lines().filter(|line| *line == "committed").count();
        (count == 3 * written.len()).then_some(()).ok_or(records)
    });
    cluster.wait_until(
        "only listed replicas are in log directories, so no tie-breaker leads",
        || {
            let request = DescribeLogDirsRequest::default().with_topics(None);
            let dirs = (1..=3).flat_map(|id| cluster.connect(id).call(&request).unwrap().results);
            let count: usize = dirs.flat_map(|dir| dir.topics).map(|it| it.partitions.len()).sum();
            (count == 3 * 3 * 2).then_some(()).ok_or(count.to_string())
        },
    );
    cluster.stop();
}

#[test]
fn commands_remove_and_add_tie_breakers() {
    let cluster = Cluster::start(3, two_replica_settings);
    create_topic(cluster.any_addr(), TOPIC, (3, 2), &[]);
    exercise_all_apis(&cluster, 0);
    let tie_breakers = |topic: &str| {
        cli_json(&cluster, &format!("topic describe {topic}"))
            .matches(r#""tie_breaker":{"#)
            .count()
    };
    assert_eq!(tie_breakers(TOPIC), 3);

    cli_json(&cluster, "cluster drain 3");
    cluster.wait_until("the drained node holds nothing", || {
        let status = cli_json(&cluster, "cluster status");
        (status.contains(r#""replicas":0"#) && tie_breakers(TOPIC) == 0)
            .then_some(())
            .ok_or(status)
    });
    let refusal = cluster
        .run_cli(1, &["cluster", "replicate", "--tie-breakers"])
        .unwrap_err();
    assert!(refusal.contains("no third broker"), "{refusal}");
    cli_json(&cluster, "cluster drain 3 --undo");
    cluster.wait_until("internal topics get tie-breakers", || {
        let count = tie_breakers("__consumer_offsets");
        (count == 3).then_some(()).ok_or(count.to_string())
    });
    let health = || {
        cluster
            .run_cli(1, &["cluster", "health"])
            .unwrap_or_else(|problems| problems)
    };
    cluster.wait_until("the health check suggests the command", || {
        let report = health();
        report.contains("--tie-breakers").then_some(()).ok_or(report)
    });

    let plan = cli_json(&cluster, "cluster replicate --tie-breakers --dry-run");
    assert!(
        plan.contains(r#""partitions":3"#) && !plan.contains(r#""bytes":0"#),
        "{plan}"
    );
    assert_eq!(tie_breakers(TOPIC), 0);
    cli_json(&cluster, "cluster replicate --tie-breakers");
    assert_eq!(tie_breakers(TOPIC), 3);
    assert_tie_breakers_hidden(&cluster);
    exercise_all_apis(&cluster, 1);
    cluster.stop();
}

#[test]
fn min_insync_replicas_2_requires_both_racks() {
    let rack = |id| vec![("broker.rack", if id == 2 { "b" } else { "a" }.to_owned())];
    let mut cluster = Cluster::start(3, rack);
    for (topic, min) in [("strict", "2"), ("lenient", "1")] {
        create_topic(cluster.any_addr(), topic, (1, 2), &[("min.insync.replicas", min)]);
        cluster.connect_all().call(|it| produce(it, topic, 0, 0)).unwrap();
    }
    cluster.await_healthy();
    cluster.kill(2);
    cluster.connect_all().call(|it| produce(it, "lenient", 0, 1)).unwrap();
    cluster.wait_until("a write to one rack is refused", || {
        let results = [1, 3].map(|id| produce(&mut cluster.connect(id), "strict", 0, 1));
        assert!(results.iter().all(Result::is_err), "{results:?}");
        let is_refused = |it: &_| {
            matches!(
                it,
                Err(ClientError::Refused {
                    code: NOT_ENOUGH_REPLICAS,
                    ..
                })
            )
        };
        results
            .iter()
            .any(is_refused)
            .then_some(())
            .ok_or(format!("{results:?}"))
    });
    cluster.stop();
}
