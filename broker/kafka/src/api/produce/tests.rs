use bytes::Bytes;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::produce_response::PartitionProduceResponse;
use kafka_protocol::messages::{IncrementalAlterConfigsRequest, ProduceRequest, ProduceResponse};
use node::metadata::decide::SKIPPED_PRODUCER_IDS;
use node::metadata::record::{ProducerIdsRecord, Record};
use storage::compression::Codec;
use storage::record_batch::BatchBuilder;
use weir_network::connection::Outcome;

use crate::api::test_node::{self, TestNode, batch, name, text};
use crate::controller::decide::Decision;

pub(super) fn request(topics: &[(&str, &[(i32, Bytes)])]) -> ProduceRequest {
    let topics = topics.iter().map(|(topic, partitions)| {
        let data = partitions.iter().map(|(index, records)| {
            PartitionProduceData::default()
                .with_index(*index)
                .with_records(Some(records.clone()))
        });
        TopicProduceData::default()
            .with_name(name(topic))
            .with_partition_data(data.collect())
    });
    ProduceRequest::default()
        .with_acks(-1)
        .with_timeout_ms(10_000)
        .with_topic_data(topics.collect())
}

async fn produce(node: &TestNode, topics: &[(&str, &[(i32, Bytes)])]) -> Vec<(String, PartitionProduceResponse)> {
    let response = node.call(9, &request(topics)).await;
    let results = response.responses.into_iter().flat_map(|topic| {
        let name = topic.name.to_string();
        let partitions = topic.partition_responses.into_iter();
        partitions.map(move |partition| (name.clone(), partition))
    });
    results.collect()
}

#[tokio::test]
async fn rejects_client_writes_to_internal_topics() {
    let node = TestNode::start(&[]);
    let internal = ["__consumer_offsets", "__transaction_state", "__share_group_state"];
    for topic in internal {
        let result = produce(&node, &[(topic, &[(0, batch(b"v").bytes)])]).await;
        assert_eq!(result[0].1.error_code, 3, "{topic} is not there yet");
        node.create_topic(topic, 1, &[]).await;
        let result = produce(&node, &[(topic, &[(0, batch(b"v").bytes)])]).await;
        assert_eq!((result[0].1.error_code, result[0].1.base_offset), (17, -1), "{topic}");
        let partition = node.context.node.topics().partition(topic, 0).unwrap();
        assert_eq!(partition.reader().end_offset(), 0, "{topic}");
    }
}

#[tokio::test]
async fn batch_of_another_producer_with_an_id_from_before_a_link_is_no_duplicate() {
    let node = TestNode::start(&[]);
    let skipped = node.context.node.propose(|_| Decision {
        records: vec![Record::ProducerIds(ProducerIdsRecord {
            broker_id: 1,
            broker_epoch: -1,
            next_producer_id: 2 * SKIPPED_PRODUCER_IDS,
        })],
        response: (),
    });
    skipped.unwrap();
    node.create_topic("mirror", 1, &[("weir.link.source", "cluster/")])
        .await;
    node.create_topic("other", 1, &[]).await;
    let send = async |topic: &str, epoch: i16, value: &[u8]| {
        let mut records = BatchBuilder::new(Codec::None).producer(7, epoch, 0);
        records.push(1, None, Some(value), &[]);
        let result = produce(&node, &[(topic, &[(0, records.build())])]).await;
        (result[0].1.error_code, result[0].1.base_offset)
    };
    assert_eq!(send("mirror", 0, b"mirrored").await, (0, 0));
    assert_eq!(send("mirror", 0, b"mirrored").await, (0, 0));
    let out_of_order = ResponseError::OutOfOrderSequenceNumber.code();
    assert_eq!(send("mirror", 0, b"local").await, (out_of_order, -1));
    assert_eq!(send("mirror", 1, b"local").await, (0, 1));
    // Elsewhere the sequence numbers alone identify a retry, as in Kafka.
    for value in [b"one", b"two"] {
        assert_eq!(send("other", 0, value).await, (0, 0));
    }
}

#[tokio::test]
async fn last_entry_of_duplicate_partition_wins() {
    let node = TestNode::start(&[]);
    node.create_topic("a", 2, &[]).await;
    let (first, last) = (batch(b"first").bytes, batch(b"last").bytes);
    let asked: &[(&str, &[(i32, Bytes)])] = &[
        ("a", &[(0, first.clone())]),
        ("none", &[(0, first.clone())]),
        ("a", &[(0, first.clone()), (1, first), (0, last.clone())]),
    ];
    let results = produce(&node, asked).await;
    let mut results: Vec<_> = results
        .iter()
        .map(|(topic, result)| (topic.as_str(), result.index, result.error_code, result.base_offset))
        .collect();
    results.sort_unstable();
    assert_eq!(results, [("a", 0, 0, 0), ("a", 1, 0, 0), ("none", 0, 3, -1)]);
    let partition = node.context.node.topics().partition("a", 0).unwrap();
    assert_eq!(partition.reader().size(), last.len() as u64);
}

#[tokio::test]
async fn response_merges_duplicate_topics_and_omits_empty_ones() {
    let node = TestNode::start(&[]);
    node.create_topic("a", 2, &[]).await;
    let records = batch(b"v").bytes;
    let asked: &[(&str, &[(i32, Bytes)])] = &[("a", &[(1, records.clone())]), ("empty", &[]), ("a", &[(0, records)])];
    let response = node.call::<ProduceRequest>(9, &request(asked)).await;
    let named: Vec<_> = response.responses.iter().map(|topic| topic.name.as_str()).collect();
    assert_eq!(named, ["a"]);
    assert_eq!(response.responses[0].partition_responses.len(), 2);
}

#[tokio::test]
async fn transactional_batch_requires_transactional_id() {
    let node = TestNode::start(&[]);
    node.create_topic("a", 1, &[]).await;
    let mut records = batch(b"v").bytes.to_vec();
    records[22] |= 1 << 4;
    let results = produce(
        &node,
        &[("a", &[(0, records.into())]), ("none", &[(0, batch(b"v").bytes)])],
    )
    .await;
    let codes: Vec<_> = results.iter().map(|(_, result)| result.error_code).collect();
    assert_eq!(codes, [53, 53]);
}

#[tokio::test]
async fn log_start_offset_in_errors_matches_kafka() {
    let node = TestNode::start(&[]);
    node.create_topic("a", 1, &[]).await;
    let mut bad_crc = batch(b"v").bytes.to_vec();
    *bad_crc.last_mut().unwrap() ^= 1;
    let results = produce(&node, &[("a", &[(0, bad_crc.into())])]).await;
    assert_eq!((results[0].1.error_code, results[0].1.log_start_offset), (2, -1));
    let mut foreign = batch(b"v").bytes.to_vec();
    foreign[..8].copy_from_slice(&5i64.to_be_bytes());
    let results = produce(&node, &[("a", &[(0, foreign.into())])]).await;
    assert_eq!((results[0].1.error_code, results[0].1.log_start_offset), (87, 0));
    let twice = [batch(b"v").bytes, batch(b"v").bytes].concat();
    let results = produce(&node, &[("a", &[(0, twice.into())])]).await;
    assert_eq!((results[0].1.error_code, results[0].1.log_start_offset), (87, -1));
}

#[tokio::test]
async fn duplicate_from_before_table_conversion_skips_row_validation() {
    let node = TestNode::start(&[]);
    node.create_topic("t", 1, &[("cleanup.policy", "compact")]).await;
    let no_row = |sequence| {
        let mut batch = BatchBuilder::new(Codec::None).producer(7, 0, sequence);
        batch.push(0, Some(b"k"), Some(b"no JSON"), &[]);
        batch.build()
    };
    let send = async |sequence| {
        let result = produce(&node, &[("t", &[(0, no_row(sequence))])]).await;
        (result[0].1.error_code, result[0].1.base_offset)
    };
    assert_eq!(send(0).await, (0, 0));
    let enable = ["kv.enable", "kv.accept.loss"].map(|name| {
        AlterableConfig::default()
            .with_name(text(name))
            .with_value(Some(text("true")))
    });
    let topic = AlterConfigsResource::default()
        .with_resource_type(2)
        .with_resource_name(text("t"))
        .with_configs(enable.into());
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![topic]);
    assert_eq!(node.call(1, &request).await.responses[0].error_code, 0);
    assert_eq!(send(0).await, (0, 0));
    assert_eq!(send(1).await, (ResponseError::InvalidRecord.code(), -1));
}

#[tokio::test]
async fn only_a_lenient_table_accepts_rows_that_do_not_fit_its_columns() {
    let node = TestNode::start(&[]);
    let invalid = ResponseError::InvalidRecord.code();
    for (topic, mode, unfit) in [("a", "lenient", 0), ("b", "strict", invalid), ("c", "", invalid)] {
        let columns = format!("{mode} (id int primary key, at date)");
        let settings = [
            ("cleanup.policy", "compact"),
            ("kv.enable", "true"),
            ("kv.key", "integer"),
            ("kv.columns", columns.as_str()),
        ];
        node.create_topic(topic, 1, &settings).await;
        for (value, code) in [
            (Some(r#"{"id":7}"#), 0),
            (None, 0),
            (Some(r#"{"id":8}"#), unfit),
            (Some(r#"{"id":7,"at":"soon"}"#), unfit),
        ] {
            let mut batch = BatchBuilder::new(Codec::None);
            batch.push(0, Some(&7_i32.to_be_bytes()), value.map(str::as_bytes), &[]);
            let result = produce(&node, &[(topic, &[(0, batch.build())])]).await;
            assert_eq!(result[0].1.error_code, code, "{columns}: {value:?}");
        }
    }
}

#[tokio::test]
async fn batch_after_a_rejected_batch_gets_the_same_error() {
    let node = TestNode::start(&[]);
    node.create_topic("t", 1, &[]).await;
    let sent = |sequence| {
        let mut batch = BatchBuilder::new(Codec::None).producer(7, 0, sequence);
        batch.push(0, None, Some(b"v"), &[]);
        test_node::request(0, 9, &request(&[("t", &[(0, batch.build())])]))
    };
    let (ours, other) = (sent(0).connection, sent(0).connection);
    let not_leader = ResponseError::NotLeaderOrFollower.code();
    let gap = ResponseError::OutOfOrderSequenceNumber.code();
    let first = &weir_wire::produce::decode(&sent(0).body, 9).unwrap().topics[0];
    ours.sequence
        .note_refused(first, &first.partitions[0], ResponseError::NotLeaderOrFollower);
    for (connection, sequence, code) in [
        // The partition would otherwise accept this as the producer's first batch.
        (&ours, 1, not_leader),
        (&other, 0, 0),
        (&ours, 2, not_leader),
        (&other, 2, gap),
        (&ours, 1, 0),
        (&ours, 3, gap),
    ] {
        let mut request = sent(sequence);
        request.connection = connection.clone();
        let Outcome::Ready(response) = node.settled(request).await else {
            panic!("batch {sequence} is not answered");
        };
        let response: ProduceResponse = test_node::decode(response, 9);
        assert_eq!(response.responses[0].partition_responses[0].error_code, code);
    }
}

#[tokio::test]
async fn enforces_topic_or_broker_limit_on_decompressed_records() {
    const LIMIT: &str = "max.decompressed.message.bytes";
    let node = TestNode::start(&[(LIMIT, "2000")]);
    node.create_topic("own", 1, &[(LIMIT, "1000")]).await;
    node.create_topic("inherited", 1, &[]).await;
    node.create_topic("recompressed", 1, &[("compression.type", "lz4")])
        .await;
    let refused = ResponseError::InvalidRecord.code();
    // A record is 7 bytes longer than its value.
    for (topic, codec, bytes, error) in [
        ("own", Codec::Gzip, 993, 0),
        ("own", Codec::Gzip, 994, refused),
        ("inherited", Codec::Zstd, 1_993, 0),
        ("inherited", Codec::Zstd, 1_994, refused),
        ("inherited", Codec::Zstd, 2 << 20, refused),
        ("inherited", Codec::None, 5_000, 0),
        ("recompressed", Codec::Snappy, 1_994, refused),
        ("recompressed", Codec::None, 5_000, 0),
    ] {
        let mut builder = BatchBuilder::new(codec);
        builder.push(0, None, Some(&vec![0; bytes]), &[]);
        let result = produce(&node, &[(topic, &[(0, builder.try_build().unwrap())])]).await;
        assert_eq!(result[0].1.error_code, error, "{topic} {codec:?} {bytes}");
    }
}
