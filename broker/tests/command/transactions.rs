//! `weir transaction`, on a transaction that is open and on one that hangs.

use std::time::{Duration, Instant};

use client::{Cluster, Options};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{InitProducerIdRequest, ProduceRequest};
use kafka_protocol::protocol::StrBytes;
use serde_json::json;
use storage::compression::Codec;
use storage::record_batch::BatchBuilder;

use crate::harness::Weir;

/// Writes a record into the topic `t`, in a transaction that it leaves open.
pub(crate) async fn begin(weir: &Weir, id: &'static str) {
    begin_with(weir, id, None, b"open").await;
}

pub(crate) async fn begin_with(weir: &Weir, id: &'static str, key: Option<&[u8]>, value: &[u8]) {
    let options = Options {
        bootstrap: vec![weir.connect().peer_addr().unwrap().to_string().parse().unwrap()],
        timeout: Duration::from_secs(120),
        client_id: "test".to_owned(),
        security: Default::default(),
        on_delay: None,
    };
    let cluster = Cluster::connect(options).await.unwrap();
    let (name, id) = (id, Some(StrBytes::from_static_str(id).into()));
    let init = InitProducerIdRequest::default()
        .with_transactional_id(id.clone())
        .with_transaction_timeout_ms(900_000);
    // The coordinator may still be loading, or move.
    let started = Instant::now();
    let producer = loop {
        match async { cluster.transaction_coordinator(name).await?.call(&init).await }.await {
            Ok(producer) if producer.error_code == 0 => break producer,
            failure => assert!(started.elapsed() < Duration::from_secs(120), "{failure:?}"),
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    };
    let batch = BatchBuilder::new(Codec::None).producer(producer.producer_id.0, producer.producer_epoch, 0);
    let records = batch.transactional().push(0, key, Some(value), &[]).build();
    let topic = TopicProduceData::default()
        .with_name(StrBytes::from_static_str("t").into())
        .with_partition_data(vec![PartitionProduceData::default().with_records(Some(records))]);
    let produce = ProduceRequest::default()
        .with_transactional_id(id)
        .with_acks(-1)
        .with_timeout_ms(120_000)
        .with_topic_data(vec![topic]);
    let leader = cluster.topic("t").await.unwrap().partitions[0].leader.unwrap();
    let connection = cluster.broker(leader).await.unwrap();
    let answer = connection.call(&produce).await.unwrap();
    assert_eq!(answer.responses[0].partition_responses[0].error_code, 0);
}

fn start() -> Weir {
    let weir = Weir::open(
        tempfile::tempdir().unwrap(),
        &["--set", "transaction.state.log.num.partitions=2"],
    );
    weir.ok(&["topic", "create", "t", "-p", "1"], "");
    weir
}

fn committed(weir: &Weir) -> String {
    weir.ok(&["consume", "t", "-e"], "")
}

#[tokio::test]
async fn an_open_transaction_is_shown_and_aborted_by_its_id() {
    let weir = start();
    begin(&weir, "billing").await;
    weir.ok(&["produce", "t"], "behind\n");
    assert_eq!(committed(&weir), "");
    assert_eq!(weir.json(&["transaction", "list", "--open"])[0]["id"], "billing");
    let described = weir.json(&["transaction", "describe", "billing"]);
    assert_eq!(described[0]["partitions"], json!([{"topic": "t", "partition": 0}]));
    assert!(weir.cli(&["transaction", "describe", "biling"]).err.contains("billing"));
    assert_eq!(weir.json(&["transaction", "find-hanging"]), json!([]));
    let past_it = [
        "transaction",
        "abort",
        "--topic",
        "t",
        "--partition",
        "0",
        "--start-offset",
        "0",
        "-y",
    ];
    assert!(
        weir.cli(&past_it)
            .err
            .contains("abort a transaction that its coordinator knows by its id")
    );
    weir.ok(&["transaction", "abort", "billing", "--yes"], "");
    assert_eq!(committed(&weir), "behind\n");
    assert_eq!(weir.json(&["transaction", "list", "--open"]), json!([]));
}

#[tokio::test]
async fn a_transaction_that_its_coordinator_has_lost_is_found_and_aborted() {
    let weir = start();
    begin(&weir, "billing").await;
    weir.ok(&["produce", "t"], "behind\n");
    weir.ok(&["topic", "delete", "__transaction_state", "--yes"], "");
    let found = weir.cli(&["transaction", "find-hanging", "--topic", "t"]);
    assert_eq!(found.code, Some(1));
    let advice = found.err.split('`').nth(1).unwrap();
    let abort: Vec<&str> = advice.split(' ').skip(1).chain(["--yes"]).collect();
    weir.ok(&abort, "");
    assert_eq!(committed(&weir), "behind\n");
    assert_eq!(weir.json(&["transaction", "find-hanging"]), json!([]));
}
