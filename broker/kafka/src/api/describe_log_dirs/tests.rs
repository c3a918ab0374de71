use kafka_protocol::messages::DescribeLogDirsRequest;
use kafka_protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;

use crate::api::test_node::{TestNode, batch, name};

fn request_for(topics: &[(&str, &[i32])]) -> DescribeLogDirsRequest {
    let topics = topics.iter().map(|(topic, partitions)| {
        DescribableLogDirTopic::default()
            .with_topic(name(topic))
            .with_partitions(partitions.to_vec())
    });
    DescribeLogDirsRequest::default().with_topics(Some(topics.collect()))
}

async fn partition_sizes(node: &TestNode, request: &DescribeLogDirsRequest) -> Vec<(String, Vec<(i32, i64)>)> {
    let response = node.call(4, request).await;
    let [dir] = response.results.as_slice() else {
        panic!("one directory")
    };
    assert_eq!((dir.error_code, &*dir.log_dir), (0, "/data"));
    assert!(dir.total_bytes >= dir.usable_bytes && dir.usable_bytes > 0);
    let topic = |topic: &kafka_protocol::messages::describe_log_dirs_response::DescribeLogDirsTopic| {
        let partitions = topic.partitions.iter();
        let sizes = partitions.map(|partition| (partition.partition_index, partition.partition_size));
        (topic.name.to_string(), sizes.collect())
    };
    dir.topics.iter().map(topic).collect()
}

#[tokio::test]
async fn lists_all_or_requested_partitions_without_duplicates() {
    let node = TestNode::start(&[]);
    node.create_topic("b", 2, &[]).await;
    node.create_topic("a", 1, &[]).await;
    let partition = node.context.node.topics().partition("b", 1).unwrap();
    node.context.node.append(&partition, &batch(b"value")).unwrap();
    let size = partition.reader().size() as i64;
    assert!(size > 0);
    let all = [
        ("a".to_owned(), vec![(0, 0)]),
        ("b".to_owned(), vec![(0, 0), (1, size)]),
    ];
    assert_eq!(
        partition_sizes(&node, &DescribeLogDirsRequest::default().with_topics(None)).await,
        all
    );
    let some = request_for(&[("b", &[1, 1, 7]), ("nobody", &[0]), ("b", &[1])]);
    assert_eq!(partition_sizes(&node, &some).await, [("b".to_owned(), vec![(1, size)])]);
    assert_eq!(partition_sizes(&node, &request_for(&[])).await, []);
    assert_eq!(partition_sizes(&node, &request_for(&[("b", &[])])).await, []);
}
