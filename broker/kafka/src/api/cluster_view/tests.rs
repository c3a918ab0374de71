//! Every API that returns broker addresses uses those of the client's listener.

use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{
    DescribeClusterRequest, DescribeQuorumRequest, FetchRequest, FindCoordinatorRequest, MetadataRequest,
    describe_quorum_request,
};

use crate::api::test_node::{NODE_ID, TestNode, name, text};

const TWO_LISTENERS: [(&str, &str); 2] = [
    ("listeners", "INSIDE://:0,OUTSIDE://:0"),
    ("listener.security.protocol.map", "INSIDE:PLAINTEXT,OUTSIDE:PLAINTEXT"),
];

#[tokio::test]
async fn each_listener_advertises_its_own_address() {
    let node = TestNode::start(&TWO_LISTENERS);
    node.create_topic("t", 1, &[]).await;
    for (listener, port) in [("INSIDE", 9092), ("OUTSIDE", 9093)] {
        let only = (NODE_ID, "test".to_owned(), port);
        for version in 0..=13 {
            let metadata = node.call_by(listener, version, &MetadataRequest::default()).await;
            let brokers = metadata.brokers.iter();
            let actual: Vec<_> = brokers.map(|it| (it.node_id.0, it.host.to_string(), it.port)).collect();
            assert_eq!(actual, std::slice::from_ref(&only));
        }

        let cluster = node.call_by(listener, 2, &DescribeClusterRequest::default()).await;
        let brokers = cluster.brokers.iter();
        let actual: Vec<_> = brokers
            .map(|it| (it.broker_id.0, it.host.to_string(), it.port))
            .collect();
        assert_eq!(actual, std::slice::from_ref(&only));

        let one_key = FindCoordinatorRequest::default().with_key(text("g"));
        let found = node.call_by(listener, 3, &one_key).await;
        assert_eq!((found.node_id.0, found.host.to_string(), found.port), only);
        let keys = FindCoordinatorRequest::default().with_coordinator_keys(vec![text("g"), text("h")]);
        for found in node.call_by(listener, 6, &keys).await.coordinators {
            assert_eq!((found.node_id.0, found.host.to_string(), found.port), only);
        }

        let partition = describe_quorum_request::PartitionData::default();
        let topic = describe_quorum_request::TopicData::default()
            .with_topic_name(name("__cluster_metadata"))
            .with_partitions(vec![partition]);
        let quorum = DescribeQuorumRequest::default().with_topics(vec![topic]);
        let quorum = node.call_by(listener, 2, &quorum).await;
        let voters = quorum.nodes[0].listeners.iter();
        let actual: Vec<_> = voters.map(|it| (it.name.to_string(), i32::from(it.port))).collect();
        assert_eq!(actual, [(listener.to_owned(), port)]);
    }
}

#[tokio::test]
async fn fetch_leader_hint_uses_the_client_listener() {
    let node = TestNode::start(&TWO_LISTENERS);
    node.create_topic("t", 1, &[]).await;
    let id = node.context.node.topics().load().by_name("t").unwrap().id;
    let partition = FetchPartition::default()
        .with_current_leader_epoch(0)
        .with_partition_max_bytes(1000);
    let topic = FetchTopic::default().with_topic_id(id).with_partitions(vec![partition]);
    let fetch = FetchRequest::default().with_session_epoch(-1).with_topics(vec![topic]);
    for (listener, port) in [("INSIDE", 9092), ("OUTSIDE", 9093)] {
        let answer = node.call_by(listener, 17, &fetch).await;
        let endpoints = answer.node_endpoints.iter();
        let actual: Vec<_> = endpoints
            .map(|it| (it.node_id.0, it.host.to_string(), it.port))
            .collect();
        assert_eq!(actual, [(NODE_ID, "test".to_owned(), port)], "{answer:?}");
    }
}
