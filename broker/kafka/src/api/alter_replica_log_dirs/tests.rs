use kafka_protocol::messages::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};

use super::*;
use crate::api::test_node::{TestNode, name, text};

#[tokio::test]
async fn single_dir_broker_accepts_only_its_own_dir() {
    let node = TestNode::start(&[]);
    node.create_topic("a", 2, &[]).await;
    let dir = |path: &str, topic: &str, partitions: &[i32]| {
        let topic = AlterReplicaLogDirTopic::default()
            .with_name(name(topic))
            .with_partitions(partitions.to_vec());
        AlterReplicaLogDir::default()
            .with_path(text(path))
            .with_topics(vec![topic])
    };
    let dirs = vec![
        dir("/elsewhere", "a", &[0, 1]),
        dir("/data", "a", &[1, 7]),
        dir("/data", "none", &[0]),
    ];
    for version in 1..=2 {
        let request = AlterReplicaLogDirsRequest::default().with_dirs(dirs.clone());
        let response = node.call(version, &request).await;
        let codes = response.results.iter().flat_map(|topic| {
            let partitions = topic.partitions.iter();
            partitions.map(|it| (topic.topic_name.as_str(), it.partition_index, it.error_code))
        });
        assert_eq!(
            codes.collect::<Vec<_>>(),
            [("a", 0, 57), ("a", 1, 0), ("a", 7, 3), ("none", 0, 3)]
        );
    }
}
