use std::time::{Duration, Instant};

use kafka_protocol::messages::ListOffsetsRequest;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};

use super::{SYNC_TIMEOUT, is_timestamp_supported};
use crate::api::test_node::{TestNode, batch, name};

fn request(asked: &[(&str, i32, i64)]) -> ListOffsetsRequest {
    let topics = asked.iter().map(|(topic, partition, timestamp)| {
        let partition = ListOffsetsPartition::default()
            .with_partition_index(*partition)
            .with_timestamp(*timestamp);
        ListOffsetsTopic::default()
            .with_name(name(topic))
            .with_partitions(vec![partition])
    });
    ListOffsetsRequest::default().with_topics(topics.collect())
}

/// The topic, partition, error code and offset of each result.
async fn results(node: &TestNode, version: i16, request: &ListOffsetsRequest) -> Vec<(String, i32, i16, i64)> {
    let response = node.call(version, request).await;
    let topics = response.topics.into_iter().flat_map(|topic| {
        let name = topic.name.to_string();
        let partitions = topic.partitions.into_iter();
        partitions.map(move |partition| {
            let (index, error) = (partition.partition_index, partition.error_code);
            (name.clone(), index, error, partition.offset)
        })
    });
    topics.collect()
}

#[test]
fn special_timestamps_require_their_minimum_version() {
    for (timestamp, first) in [
        (-1, 1),
        (-2, 1),
        (-3, 7),
        (-4, 8),
        (-5, 9),
        (-6, 11),
        (0, 1),
        (i64::MAX, 1),
    ] {
        for version in 1..=11 {
            assert_eq!(
                is_timestamp_supported(timestamp, version),
                version >= first,
                "{timestamp} in {version}"
            );
        }
    }
    for unknown in [-7, -8, i64::MIN] {
        assert!(!is_timestamp_supported(unknown, 11));
    }
}

#[tokio::test]
async fn invalid_requests_get_kafka_error_codes() {
    let node = TestNode::start(&[]);
    node.create_topic("a", 2, &[]).await;
    let partition = node.context.node.topics().partition("a", 0).unwrap();
    node.context.node.append(&partition, &batch(b"v")).unwrap();
    partition.committed(partition.end()).await.unwrap();
    let a = || "a".to_owned();
    let asked = request(&[
        ("a", 0, -1),
        ("a", 0, -3),
        ("a", 9, -9),
        ("none", 0, -1),
        ("none", 1, -9),
    ]);
    let none = "none".to_owned();
    assert_eq!(
        results(&node, 6, &asked).await,
        [
            (a(), 0, 42, -1),
            (a(), 9, 35, -1),
            (none.clone(), 0, 3, -1),
            (none, 1, 35, -1)
        ]
    );
    for (version, error, offset) in [(1, 35, -1), (6, 35, -1), (7, 0, 0)] {
        let found = results(&node, version, &request(&[("a", 0, -3)])).await;
        assert_eq!(found, [(a(), 0, error, offset)], "version {version}");
    }
    let twice = results(
        &node,
        7,
        &request(&[("a", 0, -1), ("a", 1, -1), ("a", 0, -1), ("a", 0, -2)]),
    )
    .await;
    assert_eq!(twice, [(a(), 0, 42, -1), (a(), 1, 0, 0)]);
    for level in [-1, 2, 7] {
        let asked = request(&[("a", 0, -1), ("a", 1, -1)]).with_isolation_level(level);
        assert_eq!(results(&node, 7, &asked).await, [(a(), 0, -1, -1), (a(), 1, -1, -1)]);
    }
}

#[tokio::test]
async fn latest_offset_waits_for_earlier_writes_to_sync() {
    let mut node = TestNode::start(&[]);
    node.create_topic("t", 1, &[]).await;
    let partition = node.context.node.topics().partition("t", 0).unwrap();
    node.stop_flusher();
    let asked = request(&[("t", 0, -1)]);
    // Retry, because on a busy machine an attempt may reach the timeout.
    let mut end = 0;
    loop {
        node.context.node.append(&partition, &batch(b"v")).unwrap();
        assert_eq!(partition.reader().high_watermark().offset, end);
        end += 1;
        let began = Instant::now();
        let synced = async {
            tokio::time::sleep(Duration::from_millis(50)).await;
            node.context.node.flusher().pass();
        };
        let (found, _) = tokio::join!(results(&node, 7, &asked), synced);
        if began.elapsed() < SYNC_TIMEOUT {
            assert_eq!(found, [("t".to_owned(), 0, 0, end)]);
            break;
        }
        assert!(end < 10, "it waits for longer than the sync takes");
    }
    // The earliest offset needs no sync. Without a sync, the latest offset is returned after the timeout.
    node.context.node.append(&partition, &batch(b"v")).unwrap();
    assert_eq!(results(&node, 7, &request(&[("t", 0, -2)])).await[0].3, 0);
    let began = Instant::now();
    assert_eq!(results(&node, 7, &asked).await[0].3, end);
    assert!(began.elapsed() >= SYNC_TIMEOUT);
}
