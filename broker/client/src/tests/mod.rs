//! Tests the client's error handling against a scripted fake broker.

mod deleted_topics;
mod fake_broker;
mod hung;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use kafka_protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use kafka_protocol::messages::list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{FetchResponse, FindCoordinatorResponse, ListOffsetsResponse, MetadataRequest};
use storage::compression::Codec;
use storage::record_batch::BatchBuilder;
use weir_metadata::fault::{FaultKind, PartitionFault};

use super::admin::{IfDeleted, OffsetSpec, Resource, ResourceKind};
use super::consume::{Consumer, FetchOptions, Position};
use super::{ClientError, Cluster, ErrorCode, Options, topic_name};
use fake_broker::{FakeBroker, RequestKind, ResponseKind};

const TOPIC: &str = "t";
const STORAGE_ERROR: i16 = 56;
const TIMEOUT: Duration = Duration::from_secs(2);
/// For tests that must finish well before the timeout.
const LONG_TIMEOUT: Duration = Duration::from_secs(60);

async fn cluster(broker: &FakeBroker) -> std::sync::Arc<Cluster> {
    cluster_with(broker, TIMEOUT).await
}

async fn cluster_with(broker: &FakeBroker, timeout: Duration) -> std::sync::Arc<Cluster> {
    let options = Options {
        bootstrap: vec![broker.address.clone()],
        timeout,
        client_id: "test".to_owned(),
        security: Default::default(),
        on_delay: None,
    };
    Cluster::connect(options).await.unwrap()
}

fn batch(offset: i64, value: &str) -> Bytes {
    let mut builder = BatchBuilder::new(Codec::None).base_offset(offset);
    builder.push(1, None, Some(value.as_bytes()), &[]);
    builder.build()
}

/// Builds a Fetch response by calling `respond` with each requested partition and offset.
fn fetch_response(request: &RequestKind, respond: impl Fn(i32, i64) -> Result<Bytes, i16>) -> ResponseKind {
    let RequestKind::Fetch(request) = request else {
        panic!("{request:?}")
    };
    let data = |partition: &kafka_protocol::messages::fetch_request::FetchPartition| {
        let data = PartitionData::default().with_partition_index(partition.partition);
        match respond(partition.partition, partition.fetch_offset) {
            Ok(records) => data.with_records(Some(records)),
            Err(code) => data.with_error_code(code),
        }
    };
    let topic = |topic: &kafka_protocol::messages::fetch_request::FetchTopic| {
        FetchableTopicResponse::default()
            .with_topic(topic.topic.clone())
            .with_partitions(topic.partitions.iter().map(data).collect())
    };
    let response = FetchResponse::default().with_responses(request.topics.iter().map(topic).collect());
    ResponseKind::Fetch(response)
}

fn start_positions(partitions: i32, end: Option<i64>) -> BTreeMap<(String, i32), Position> {
    (0..partitions)
        .map(|partition| ((TOPIC.to_owned(), partition), Position { next: 0, end }))
        .collect()
}

/// The consumer fails although the other partition makes progress, and it backs off between retries.
#[tokio::test]
async fn consumer_times_out_on_offline_partition() {
    static FETCHES: AtomicUsize = AtomicUsize::new(0);
    let broker = FakeBroker::start(TOPIC, 2, |request| {
        FETCHES.fetch_add(1, Ordering::Relaxed);
        fetch_response(request, |partition, offset| match partition {
            0 => Ok(batch(offset, "v")),
            _ => Err(STORAGE_ERROR),
        })
    })
    .await;
    let mut consumer = Consumer::start(
        cluster(&broker).await,
        start_positions(2, None),
        FetchOptions::default(),
    );
    let begin = Instant::now();
    let mut read = 0;
    let error = loop {
        match consumer.next().await {
            Ok(Some(chunk)) => read += chunk.decoded.records.len(),
            Ok(None) => panic!("it came to an end"),
            Err(error) => break error,
        }
    };
    assert_eq!(error.code(), Some(ErrorCode(STORAGE_ERROR)), "{error}");
    assert!(error.to_string().starts_with("t-1: "), "{error}");
    assert!(
        begin.elapsed() >= TIMEOUT && read > 1,
        "{read} in {:?}",
        begin.elapsed()
    );
    // The backoff allows five fetches per second.
    assert!(FETCHES.load(Ordering::Relaxed) < 30, "{FETCHES:?}");
}

/// Corruption that the broker reports is not retried.
#[tokio::test]
async fn reports_corruption_after_reading_intact_records() {
    let fault = PartitionFault {
        kind: FaultKind::Damaged,
        reason: "byte 5".to_owned(),
    };
    let broker = FakeBroker::start_with_fault(TOPIC, 2, Some((1, fault)), |request| {
        fetch_response(request, |partition, offset| match partition {
            1 if offset > 0 => Err(STORAGE_ERROR),
            _ => Ok(batch(offset, "v")),
        })
    })
    .await;
    let options = FetchOptions {
        finish_others: true,
        ..FetchOptions::default()
    };
    let mut consumer = Consumer::start(cluster(&broker).await, start_positions(2, Some(3)), options);
    let mut read = 0;
    let error = loop {
        match consumer.next().await {
            Ok(Some(chunk)) => read += chunk.decoded.records.len(),
            Ok(None) => panic!("it came to an end"),
            Err(error) => break error,
        }
    };
    assert_eq!(read, 4);
    assert_eq!(error.to_string(), "t-1 is out of service (damaged): byte 5");
}

/// The fetcher finds the corruption while earlier responses are still buffered.
#[tokio::test]
async fn slow_reader_gets_exactly_the_records_before_corruption() {
    let broker_error: fn(&RequestKind) -> ResponseKind = |request| corrupt_at_three(request, Err(STORAGE_ERROR));
    let wrong_offset = |request: &_| corrupt_at_three(request, Ok(batch(0, "v")));
    let wrong_checksum = |request: &_| {
        let mut bytes = batch(3, "v").to_vec();
        *bytes.last_mut().unwrap() ^= 1;
        corrupt_at_three(request, Ok(bytes.into()))
    };
    for handler in [broker_error, wrong_offset, wrong_checksum] {
        let fault = PartitionFault {
            kind: FaultKind::Damaged,
            reason: "byte 5".to_owned(),
        };
        let broker = FakeBroker::start_with_fault(TOPIC, 1, Some((0, fault)), handler).await;
        let options = FetchOptions {
            finish_others: true,
            ..FetchOptions::default()
        };
        let mut consumer = Consumer::start(cluster(&broker).await, start_positions(1, Some(20)), options);
        tokio::time::sleep(Duration::from_millis(200)).await;
        let mut offsets = Vec::new();
        let error = loop {
            match consumer.next().await {
                Ok(Some(chunk)) => offsets.extend(chunk.decoded.records.iter().map(|it| it.0.offset)),
                Ok(None) => panic!("the corruption was not reported"),
                Err(error) => break error,
            }
        };
        assert_eq!(offsets, [0, 1, 2], "{error}");
    }
}

/// Responds with one valid batch per fetch, but with `corrupt` at offset 3.
fn corrupt_at_three(request: &RequestKind, corrupt: Result<Bytes, i16>) -> ResponseKind {
    fetch_response(request, |_, offset| match offset {
        3 => corrupt.clone(),
        _ => Ok(batch(offset, "v")),
    })
}

/// The lookup is not retried, because a failed partition needs a restart.
#[tokio::test]
async fn coordinator_lookup_reports_failed_offsets_partition() {
    let fault = PartitionFault {
        kind: FaultKind::Failed,
        reason: "a sync failed".to_owned(),
    };
    let broker = FakeBroker::start_with_fault("__consumer_offsets", 1, Some((0, fault)), |request| {
        let RequestKind::FindCoordinator(_) = request else {
            panic!("{request:?}")
        };
        let code = ErrorCode::COORDINATOR_NOT_AVAILABLE.0;
        ResponseKind::FindCoordinator(FindCoordinatorResponse::default().with_error_code(code))
    })
    .await;
    let began = Instant::now();
    let error = cluster_with(&broker, LONG_TIMEOUT).await.group("g").await.unwrap_err();
    assert_eq!(
        error.to_string(),
        "the coordinator of group g needs __consumer_offsets-0, which is out of service (failed): a sync failed"
    );
    assert!(began.elapsed() < LONG_TIMEOUT / 2, "{:?}", began.elapsed());
}

#[tokio::test]
async fn consumer_resumes_without_duplicates_after_outage() {
    static FETCHES: AtomicUsize = AtomicUsize::new(0);
    let broker = FakeBroker::start(TOPIC, 2, |request| {
        let fetch = FETCHES.fetch_add(1, Ordering::Relaxed);
        fetch_response(request, |partition, offset| match partition {
            1 if fetch < 4 => Err(STORAGE_ERROR),
            _ => Ok(batch(offset, "v")),
        })
    })
    .await;
    let mut consumer = Consumer::start(
        cluster(&broker).await,
        start_positions(2, Some(3)),
        FetchOptions::default(),
    );
    let mut offsets: BTreeMap<i32, Vec<i64>> = BTreeMap::new();
    while let Some(chunk) = consumer.next().await.unwrap() {
        let found = chunk.decoded.records.iter().map(|(record, _)| record.offset);
        offsets.entry(chunk.partition.1).or_default().extend(found);
    }
    assert_eq!(offsets, BTreeMap::from([(0, vec![0, 1, 2]), (1, vec![0, 1, 2])]));
}

#[tokio::test]
async fn corrupt_batch_error_includes_offset() {
    let broker = FakeBroker::start(TOPIC, 1, |request| {
        fetch_response(request, |_, offset| match offset {
            0 => Ok(batch(0, "v")),
            _ => {
                let mut damaged = batch(offset, "w").to_vec();
                damaged[30] ^= 1;
                Ok(damaged.into())
            }
        })
    })
    .await;
    let mut consumer = Consumer::start(
        cluster(&broker).await,
        start_positions(1, None),
        FetchOptions::default(),
    );
    assert_eq!(consumer.next().await.unwrap().unwrap().decoded.records.len(), 1);
    let error = consumer.next().await.unwrap_err();
    assert!(
        error
            .to_string()
            .starts_with("t-0: cannot read the records from offset 1: the batch is corrupt"),
        "{error}"
    );
}

#[tokio::test]
async fn consumer_skips_records_deleted_by_retention() {
    let broker = FakeBroker::start(TOPIC, 1, |request| match request {
        RequestKind::ListOffsets(_) => {
            let begin = ListOffsetsPartitionResponse::default().with_offset(5);
            let topic = ListOffsetsTopicResponse::default()
                .with_name(topic_name(TOPIC))
                .with_partitions(vec![begin]);
            ResponseKind::ListOffsets(ListOffsetsResponse::default().with_topics(vec![topic]))
        }
        fetch => fetch_response(fetch, |_, offset| match offset {
            0 | 5.. => Ok(batch(offset, "v")),
            _ => Err(ErrorCode::OFFSET_OUT_OF_RANGE.0),
        }),
    })
    .await;
    let mut consumer = Consumer::start(
        cluster(&broker).await,
        start_positions(1, Some(7)),
        FetchOptions::default(),
    );
    let mut offsets = Vec::new();
    while let Some(chunk) = consumer.next().await.unwrap() {
        offsets.extend(chunk.decoded.records.iter().map(|(record, _)| record.offset));
    }
    assert_eq!(offsets, [0, 5, 6]);
}

/// `offsets_by_partition` returns immediately, whereas `offsets` retries and then fails.
#[tokio::test]
async fn offset_lookup_returns_per_partition_errors() {
    let broker = FakeBroker::start(TOPIC, 2, |request| {
        let RequestKind::ListOffsets(_) = request else {
            panic!("{request:?}")
        };
        let partition = |index, code, offset| {
            ListOffsetsPartitionResponse::default()
                .with_partition_index(index)
                .with_error_code(code)
                .with_offset(offset)
        };
        let topic = ListOffsetsTopicResponse::default()
            .with_name(topic_name(TOPIC))
            .with_partitions(vec![partition(0, 0, 7), partition(1, STORAGE_ERROR, -1)]);
        ResponseKind::ListOffsets(ListOffsetsResponse::default().with_topics(vec![topic]))
    })
    .await;
    let cluster = cluster_with(&broker, LONG_TIMEOUT).await;
    let queries: Vec<_> = (0..2).map(|it| ((TOPIC.to_owned(), it), OffsetSpec::Latest)).collect();
    let begin = Instant::now();
    let found = cluster.offsets_by_partition(&queries, IfDeleted::Fail).await.unwrap();
    assert!(begin.elapsed() < LONG_TIMEOUT / 2);
    assert!(matches!(found[&queries[0].0], Ok(Some(7))));
    let error = found[&queries[1].0].as_ref().unwrap_err();
    assert_eq!(error.code(), Some(ErrorCode(STORAGE_ERROR)));
    let impatient = self::cluster(&broker).await;
    assert!(impatient.offsets(&queries, false).await.is_err());
}

#[tokio::test]
async fn a_listing_taken_during_a_leader_change_is_replaced() {
    let broker = FakeBroker::start(TOPIC, 2, |request| panic!("{request:?}")).await;
    let cluster = cluster_with(&broker, LONG_TIMEOUT).await;
    let mut listed = cluster.topics().await.unwrap();
    listed[0].partitions[1].leader = None;
    cluster.relist_if_leaderless(&mut listed).await.unwrap();
    assert_eq!(listed[0].partitions[1].leader, Some(1));
}

#[tokio::test]
async fn unknown_broker_id_fails_without_retries() {
    let broker = FakeBroker::start(TOPIC, 1, |request| panic!("{request:?}")).await;
    let cluster = cluster_with(&broker, LONG_TIMEOUT).await;
    let resource = Resource {
        kind: ResourceKind::Broker,
        name: "99".to_owned(),
    };
    let begin = Instant::now();
    let error = cluster.configs(&resource, false).await.unwrap_err();
    assert!(matches!(error, ClientError::UnknownBroker { id: 99, .. }), "{error}");
    assert!(begin.elapsed() < LONG_TIMEOUT / 2);
    assert_eq!(error.to_string(), "broker 99 does not exist; the cluster has brokers 1");
}

#[tokio::test]
async fn cancelling_a_partly_sent_request_closes_the_connection() {
    let broker = FakeBroker::start(TOPIC, 1, |request| panic!("{request:?}")).await;
    let cluster = cluster_with(&broker, LONG_TIMEOUT).await;
    cluster.topics().await.unwrap();
    let connection = cluster.broker(1).await.unwrap();
    // Larger than the socket buffers. The broker runs on this thread, so it cannot read during the single poll.
    let topic = MetadataRequestTopic::default().with_name(Some(topic_name(&"t".repeat(32_000))));
    let request = MetadataRequest::default().with_topics(Some(vec![topic; 2_000]));
    tokio::select! {
        biased;
        result = connection.call(&request) => panic!("{result:?}"),
        () = std::future::ready(()) => {}
    }
    assert!(connection.is_closed());
}
