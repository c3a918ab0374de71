//! Requests about listed topics, some of which have been deleted.

use kafka_protocol::messages::ListOffsetsResponse;
use kafka_protocol::messages::list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
use uuid::Uuid;

use super::fake_broker::{DELETED_TOPIC, FakeBroker, RequestKind, ResponseKind};
use super::{LONG_TIMEOUT, STORAGE_ERROR, TOPIC, cluster_with};
use crate::admin::{IfDeleted, OffsetSpec};
use crate::{ErrorCode, topic_name};

const UNKNOWN: ErrorCode = ErrorCode::UNKNOWN_TOPIC_OR_PARTITION;

/// Partition 0 is healthy, 1 has failed, and 2 is gone although Metadata listed it.
fn list_offsets(_: &RequestKind) -> ResponseKind {
    let partitions = [(0, 0), (1, STORAGE_ERROR), (2, UNKNOWN.0)].map(|(index, code)| {
        ListOffsetsPartitionResponse::default()
            .with_partition_index(index)
            .with_error_code(code)
            .with_offset(7)
    });
    let topic = ListOffsetsTopicResponse::default()
        .with_name(topic_name(TOPIC))
        .with_partitions(partitions.to_vec());
    ResponseKind::ListOffsets(ListOffsetsResponse::default().with_topics(vec![topic]))
}

#[tokio::test]
async fn a_deleted_topic_is_skipped_only_on_request_and_other_errors_remain() {
    let broker = FakeBroker::start(TOPIC, 3, list_offsets).await;
    let cluster = cluster_with(&broker, LONG_TIMEOUT).await;
    let partitions =
        [(DELETED_TOPIC, 0), (TOPIC, 0), (TOPIC, 1), (TOPIC, 2)].map(|(name, index)| (name.to_owned(), index));
    let queries = partitions.clone().map(|it| (it, OffsetSpec::Latest));

    let found = cluster.offsets_by_partition(&queries, IfDeleted::Skip).await.unwrap();
    let found: Vec<_> = found.into_values().map(|it| it.map_err(|error| error.code())).collect();
    assert_eq!(found, [Ok(Some(7)), Err(Some(ErrorCode(STORAGE_ERROR)))]);
    assert_eq!(
        cluster
            .offsets_by_partition(&queries, IfDeleted::Fail)
            .await
            .unwrap_err()
            .code(),
        Some(UNKNOWN)
    );

    let deleted = &partitions[..1];
    let open = cluster.open_transactions(deleted, IfDeleted::Skip).await;
    assert!(open.unwrap().is_empty());
    assert_eq!(
        cluster
            .open_transactions(deleted, IfDeleted::Fail)
            .await
            .unwrap_err()
            .code(),
        Some(UNKNOWN)
    );
}

#[tokio::test]
async fn deleted_and_recreated_topics_are_removed_from_a_listing() {
    let broker = FakeBroker::start(TOPIC, 3, list_offsets).await;
    let cluster = cluster_with(&broker, LONG_TIMEOUT).await;
    let existing = cluster.topic(TOPIC).await.unwrap();
    let mut listed = vec![existing.clone(); 3];
    listed[1].name = DELETED_TOPIC.to_owned();
    listed[2].id = Uuid::from_u128(1);
    for topic in &listed {
        assert_eq!(cluster.is_deleted(&topic.name, topic.id).await, *topic != existing);
    }
    cluster.retain_existing(&mut listed).await.unwrap();
    assert_eq!(listed, [existing]);
}
