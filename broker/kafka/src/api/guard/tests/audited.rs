//! The contents of the audit log, and its delivery to topics and files.

use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::*;
use kafka_protocol::protocol::Request as _;
use security::acl::Operation::{All, Read};
use security::acl::ResourceType::{Cluster, Group, Topic};
use serde_json::Value;
use weir_network::connection::Service;

use super::{Client, id_of, message, start, start_coordinators};
use crate::api::test_node::{TestNode, name, request, text};

/// The audit lines since the last call, without their common fields.
fn lines(node: &TestNode) -> Vec<String> {
    let waiting = node.context.audit.waiting(true);
    node.context.audit.written(waiting.len());
    let brief = |line: &std::sync::Arc<str>| {
        let line: Value = serde_json::from_str(line).unwrap();
        let fields = [
            "principal",
            "what",
            "operation",
            "resource",
            "detail",
            "outcome",
            "error",
            "reason",
        ];
        fields
            .iter()
            .filter_map(|field| line[field].as_str())
            .collect::<Vec<_>>()
            .join(" | ")
    };
    waiting.iter().map(brief).collect()
}

#[tokio::test]
async fn audits_operations_with_outcome_and_without_secrets() {
    let node = start(&[]).await;
    start_coordinators(&node, 0).await;
    let client = Client::new(
        &node,
        "alice",
        &[(All, Topic, "t"), (All, Cluster, ""), (Read, Group, "g")],
    )
    .await;
    assert_eq!(
        lines(&node)[..3],
        [
            "User:ANONYMOUS | CreateTopics | Topic:t | partitions=1 replicas=1 | done",
            "User:ANONYMOUS | CreateTopics | Topic:u | partitions=1 replicas=1 | done",
            "User:ANONYMOUS | CreateAcls | Topic:t | Allow User:alice All on Topic:t | done",
        ]
    );

    let set = |kind, of: &str, name: &str, value: &str| {
        let config = message!(AlterableConfig {
            name: text(name),
            value: Some(text(value))
        });
        message!(AlterConfigsResource {
            resource_type: kind,
            resource_name: text(of),
            configs: vec![config]
        })
    };
    let resources = vec![
        set(2, "t", "retention.ms", "5"),
        set(2, "u", "ssl.key.password", "hunter2"),
        set(4, "9", "x.y", "hunter2"),
    ];
    let alter = message!(IncrementalAlterConfigsRequest { resources: resources });
    client.call(1, &alter).await;
    let logged = lines(&node);
    assert_eq!(
        logged[..3],
        [
            "User:alice | IncrementalAlterConfigs | AlterConfigs | Topic:u | no ACL allows it",
            "User:alice | IncrementalAlterConfigs | Topic:t | set retention.ms=5 | done",
            "User:alice | IncrementalAlterConfigs | Topic:u | set ssl.key.password=(hidden) | failed | TopicAuthorizationFailed",
        ]
    );
    assert!(logged[3].contains("Broker:9 | set x.y=(hidden) | failed"), "{logged:?}");
    node.call(1, &alter.with_validate_only(true)).await;
    client.call(12, &message!(MetadataRequest { topics: None })).await;
    assert_eq!(lines(&node), [""; 0]);

    let partition = |index| {
        message!(offset_commit_request::OffsetCommitRequestPartition {
            partition_index: index,
            committed_offset: 3
        })
    };
    let topic = message!(offset_commit_request::OffsetCommitRequestTopic {
        name: name("t"),
        partitions: vec![partition(0), partition(7)]
    });
    let commit = message!(OffsetCommitRequest {
        group_id: text("g").into(),
        topics: vec![topic]
    });
    client.call(8, &commit).await;
    client.call(8, &commit.with_generation_id_or_member_epoch(1)).await;
    assert_eq!(
        lines(&node),
        ["User:alice | OffsetCommit | Group:g | t 0=3 7=3 | partly | UnknownTopicOrPartition"]
    );

    let by_id = message!(delete_topics_request::DeleteTopicState {
        name: None,
        topic_id: id_of(&node, "t")
    });
    client
        .call(
            6,
            &message!(DeleteTopicsRequest {
                topics: vec![by_id],
                timeout_ms: 10_000
            }),
        )
        .await;
    assert_eq!(lines(&node), ["User:alice | DeleteTopics | Topic:t | done"]);
    let named = message!(metadata_request::MetadataRequestTopic { name: Some(name("t")) });
    client
        .call(
            12,
            &message!(MetadataRequest {
                topics: Some(vec![named])
            }),
        )
        .await;
    assert_eq!(lines(&node), ["User:alice | Metadata | Topic:t | auto-created | done"]);
    // The client disconnects before the response.
    drop(node.api().call(request(
        DeleteTopicsRequest::KEY,
        5,
        &message!(DeleteTopicsRequest {
            topic_names: vec![name("u")]
        }),
    )));
    assert_eq!(lines(&node), ["User:ANONYMOUS | DeleteTopics | Topic:u | unknown"]);
}

#[tokio::test]
async fn creates_and_writes_the_audit_topic() {
    let node = start(&[("weir.audit.to", "topic:audit"), ("auto.create.topics.enable", "false")]).await;
    node.context.flush_audit(true).await.unwrap();
    let partition = message!(fetch_request::FetchPartition {
        partition_max_bytes: 1 << 20
    });
    let topic = message!(fetch_request::FetchTopic {
        topic: name("audit"),
        partitions: vec![partition]
    });
    let records = node
        .call(12, &message!(FetchRequest { topics: vec![topic] }))
        .await
        .responses[0]
        .partitions[0]
        .records
        .clone();
    let records = String::from_utf8_lossy(&records.unwrap()).into_owned();
    assert_eq!(
        records.matches("\"what\":\"CreateTopics\"").count(),
        2,
        "those of t and u, and not its own: {records}"
    );
    assert_eq!(lines(&node), [""; 0]);
}

#[tokio::test]
async fn keeps_lines_until_the_audit_file_is_writable() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("later/audit.log");
    let node = start(&[("weir.audit.to", &format!("file:{}", path.display()))]).await;
    assert!(
        node.context
            .flush_audit(true)
            .await
            .unwrap_err()
            .contains("later/audit.log")
    );
    std::fs::create_dir(path.parent().unwrap()).unwrap();
    node.context.flush_audit(true).await.unwrap();
    assert_eq!(std::fs::read_to_string(path).unwrap().lines().count(), 2);
}

#[tokio::test]
async fn skips_empty_operations_and_deduplicates_repeated_ones() {
    let node = start(&[]).await;
    let client = Client::new(&node, "mallory", &[]).await;
    lines(&node);
    let topics = vec![message!(delete_records_request::DeleteRecordsTopic { name: name("t") }); 1_000];
    client.call(2, &message!(DeleteRecordsRequest { topics: topics })).await;
    assert_eq!(lines(&node), [""; 0]);

    let groups_names = vec![GroupId(text("g")); 1_000];
    client
        .call(
            2,
            &message!(DeleteGroupsRequest {
                groups_names: groups_names
            }),
        )
        .await;
    let failed = lines(&node).into_iter().filter(|line| line.contains("| failed"));
    assert_eq!(failed.count(), 1);
}

#[tokio::test]
async fn audits_moves_between_log_directories() {
    let node = start(&[]).await;
    lines(&node);
    let topic = message!(alter_replica_log_dirs_request::AlterReplicaLogDirTopic {
        name: name("t"),
        partitions: vec![0]
    });
    let dir = message!(alter_replica_log_dirs_request::AlterReplicaLogDir {
        path: text("/missing"),
        topics: vec![topic]
    });
    node.call(2, &message!(AlterReplicaLogDirsRequest { dirs: vec![dir] }))
        .await;
    assert_eq!(
        lines(&node),
        ["User:ANONYMOUS | AlterReplicaLogDirs | Topic:t | to /missing: partitions 0 | failed | LogDirNotFound"]
    );
}
