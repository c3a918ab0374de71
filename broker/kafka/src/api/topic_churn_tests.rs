//! Clients see a topic completely or not at all while topics are created, expanded and deleted.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    CreatePartitionsRequest, DeleteTopicsRequest, DescribeTopicPartitionsRequest, ElectLeadersRequest, FetchRequest,
    FindCoordinatorRequest, ListOffsetsRequest, MetadataRequest, ProduceRequest,
};

use super::test_node::{TestNode, batch, name, text};

/// A topic's partition count before and after its expansion.
const PARTITIONS: [usize; 2] = [3, 5];
const ROUNDS: usize = 100;

/// Creates, expands and deletes topics in a loop.
async fn churn(node: &TestNode) {
    for round in 0..ROUNDS {
        let topic = format!("t{}", round % 3);
        node.create_topic(&topic, PARTITIONS[0] as i32, &[]).await;
        let request = MetadataRequest::default().with_topics(Some(vec![
            MetadataRequestTopic::default().with_name(Some(name(&topic))),
        ]));
        let response = node.call(12, &request).await;
        assert_eq!(response.topics[0].error_code, 0, "an acknowledged creation is not lost");
        let grown = CreatePartitionsTopic::default()
            .with_name(name(&topic))
            .with_count(PARTITIONS[1] as i32)
            .with_assignments(None);
        let request = CreatePartitionsRequest::default()
            .with_topics(vec![grown])
            .with_timeout_ms(10_000);
        assert_eq!(node.call(3, &request).await.results[0].error_code, 0);
        let request = DeleteTopicsRequest::default()
            .with_topic_names(vec![name(&topic)])
            .with_timeout_ms(10_000);
        assert_eq!(node.call(5, &request).await.responses[0].error_code, 0);
    }
}

/// Checks that every listed topic has a valid partition count and leaders.
async fn check_metadata(node: &TestNode) {
    let all = MetadataRequest::default().with_topics(None);
    for topic in node.call(12, &all).await.topics {
        assert!(PARTITIONS.contains(&topic.partitions.len()), "{topic:?}");
        assert!(topic.partitions.iter().all(|it| it.error_code == 0), "{topic:?}");
    }
    let all = DescribeTopicPartitionsRequest::default().with_response_partition_limit(2_000);
    for topic in node.call(0, &all).await.topics {
        assert_eq!(topic.error_code, 0, "{topic:?}");
        assert!(PARTITIONS.contains(&topic.partitions.len()), "{topic:?}");
        assert!(topic.partitions.iter().all(|it| it.leader_id.0 >= 0), "{topic:?}");
    }
    let all = ElectLeadersRequest::default()
        .with_timeout_ms(1_000)
        .with_topic_partitions(None);
    for topic in node.call(2, &all).await.replica_election_results {
        assert!(topic.partition_result.is_empty(), "{topic:?}");
    }
}

/// A request for a partition that is being deleted must succeed, or get UNKNOWN_TOPIC_OR_PARTITION or
/// NOT_LEADER_OR_FOLLOWER. Other errors are fatal for clients.
async fn check_data_apis(node: &TestNode) {
    let asked = [-1, -2, -3, 0].map(|timestamp| {
        let partition = ListOffsetsPartition::default().with_timestamp(timestamp);
        ListOffsetsTopic::default()
            .with_name(name("t1"))
            .with_partitions(vec![partition])
    });
    for topic in asked {
        let response = node
            .call(7, &ListOffsetsRequest::default().with_topics(vec![topic]))
            .await;
        let code = response.topics[0].partitions[0].error_code;
        assert!(matches!(code, 0 | 3 | 6), "ListOffsets: {code}");
    }
    let partition = FetchPartition::default().with_partition_max_bytes(1 << 20);
    let topic = FetchTopic::default()
        .with_topic(name("t1"))
        .with_partitions(vec![partition]);
    let fetch = FetchRequest::default()
        .with_max_bytes(1 << 20)
        .with_session_epoch(-1)
        .with_topics(vec![topic]);
    let code = node.call(12, &fetch).await.responses[0].partitions[0].error_code;
    assert!(matches!(code, 0 | 3 | 6), "Fetch: {code}");
    let data = PartitionProduceData::default().with_records(Some(batch(b"value").bytes));
    let topic = TopicProduceData::default()
        .with_name(name("t1"))
        .with_partition_data(vec![data]);
    let produce = ProduceRequest::default()
        .with_acks(-1)
        .with_timeout_ms(10_000)
        .with_topic_data(vec![topic]);
    let code = node.call(9, &produce).await.responses[0].partition_responses[0].error_code;
    assert!(matches!(code, 0 | 3 | 6), "Produce: {code}");
}

async fn check_coordinator(node: &TestNode, group: usize) {
    let request = FindCoordinatorRequest::default().with_coordinator_keys(vec![text(&format!("group-{group}"))]);
    let response = node.call(4, &request).await;
    assert_eq!(response.coordinators[0].error_code, 0, "{response:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn clients_never_see_a_partial_topic() {
    // The offsets topic is listed too, so its partition count must be in `PARTITIONS`.
    let node = Arc::new(TestNode::start(&[("offsets.topic.num.partitions", "5")]));
    let is_over = Arc::new(AtomicBool::new(false));
    let clients = (0..3).map(|client| {
        let (node, is_over) = (node.clone(), is_over.clone());
        tokio::spawn(async move {
            for round in 0.. {
                match client {
                    0 => check_metadata(&node).await,
                    1 => check_data_apis(&node).await,
                    _ => check_coordinator(&node, round).await,
                }
                if is_over.load(Ordering::Relaxed) {
                    break;
                }
            }
        })
    });
    let clients: Vec<_> = clients.collect();
    churn(&node).await;
    is_over.store(true, Ordering::Relaxed);
    for client in clients {
        client.await.unwrap();
    }
}
