//! Startup with directories that are not in the metadata, and with incomplete data directories.

use std::path::Path;
use std::sync::Arc;

use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::{CreateTopicsRequest, DeleteTopicsRequest};
use storage::disk::simulated::{Fault, SimulatedDisk};
use storage::disk::{Disk, read_file, replace_file, write_all_at};
use weir_settings::{ConfiguredTopics, metadata_partition};

use super::append;
use crate::api::test_node::{NODE_ID, TestNode, config, name};
use node::{OpenNode, StartError, SystemClock};

const DATA: &str = "/data";
const LOG: &str = "/data/t-0/00000000000000000000.log";

/// The disk of a cleanly stopped node, with one topic and one record.
async fn used_disk() -> SimulatedDisk {
    let node = TestNode::start(&[]);
    node.create_topic("t", 1, &[]).await;
    assert_eq!(append(&node, b"kept").await, 0);
    let disk = node.disk.clone();
    drop(node);
    disk
}

fn start_error(disk: &SimulatedDisk) -> StartError {
    let open = OpenNode {
        disk: Arc::new(disk.clone()),
        data_dir: DATA.into(),
        clock: Arc::new(SystemClock::default()),
        node_id: NODE_ID,
        new_cluster_id: "another".into(),
        settings: Arc::new(ConfiguredTopics::new(config(&[]).node)),
        metadata_settings: metadata_partition(),
        reserve_bytes: 0,
        retention_interval_ms: 300_000,
        max_cached_bytes: 64 << 20,
    };
    open.run().expect_err("startup must fail")
}

fn names(disk: &SimulatedDisk) -> Vec<String> {
    disk.list(DATA.as_ref())
        .unwrap()
        .into_iter()
        .map(|entry| entry.name)
        .collect()
}

fn write_file(disk: &SimulatedDisk, path: &str, content: &[u8]) {
    let path = Path::new(path);
    disk.create_dir_all(path.parent().unwrap()).unwrap();
    replace_file(disk, path, content).unwrap();
}

#[tokio::test]
async fn corrupt_metadata_prevents_startup() {
    let disk = used_disk().await;
    let path = Path::new("/data/__cluster_metadata-0/00000000000000000000.log");
    let content = read_file(&disk, path).unwrap();
    // The topic's name, after its length as a compact string.
    let at = content
        .windows(2)
        .position(|window| window == [2, b't'])
        .expect("the topic record")
        + 1;
    write_all_at(&*disk.open(path).unwrap(), &[b"u"], at as u64).unwrap();
    assert!(matches!(start_error(&disk), StartError::Metadata(_)));
    assert!(read_file(&disk, LOG.as_ref()).is_ok());
}

#[tokio::test]
async fn missing_journal_or_meta_file_prevents_startup() {
    let disk = used_disk().await;
    disk.remove_dir_all("/data/journal".as_ref()).unwrap();
    assert!(matches!(start_error(&disk), StartError::JournalLost(_)));
    let disk = used_disk().await;
    disk.remove_file("/data/weir.meta".as_ref()).unwrap();
    assert!(matches!(start_error(&disk), StartError::DataDir(_)));
    assert!(read_file(&disk, LOG.as_ref()).is_ok());
}

#[tokio::test]
async fn preserves_stray_directories() {
    let disk = used_disk().await;
    let id = "topic_id: AAAAAAAAAAAAAAAAAAAABQ\n";
    write_file(
        &disk,
        "/data/gone-3/partition.metadata",
        format!("version: 0\n{id}").as_bytes(),
    );
    write_file(&disk, "/data/gone-3/00000000000000000000.log", b"records");
    write_file(&disk, "/data/photos-2024/cat.jpg", b"a cat");
    write_file(&disk, "/data/u-0/notes.txt", b"notes");
    let node = TestNode::restart(disk.clone(), &[]);
    assert!(node.context.node.out_of_service().is_empty());
    let stray = names(&disk)
        .into_iter()
        .find(|name| name.ends_with("-stray"))
        .expect("kept aside");
    let kept = format!("/data/{stray}/00000000000000000000.log");
    assert_eq!(read_file(&disk, kept.as_ref()).unwrap(), b"records");
    assert!(!names(&disk).contains(&"gone-3".to_string()));
    assert_eq!(
        read_file(&disk, "/data/photos-2024/cat.jpg".as_ref()).unwrap(),
        b"a cat"
    );
    // A directory is also preserved if a new topic needs its name.
    node.create_topic("u", 1, &[]).await;
    let kept = names(&disk)
        .into_iter()
        .find(|name| name.starts_with("u-0."))
        .expect("kept aside");
    assert_eq!(
        read_file(&disk, format!("/data/{kept}/notes.txt").as_ref()).unwrap(),
        b"notes"
    );
}

/// Kafka before 2.8 wrote no topic id into partition directories.
#[tokio::test]
async fn directory_without_topic_id_is_moved_aside_for_a_new_topic() {
    let node = TestNode::restart(used_disk().await, &[]);
    for content in [b"first", b"later"] {
        write_file(&node.disk, "/data/u-0/00000000000000000000.log", content);
        write_file(&node.disk, "/data/u-0/leader-epoch-checkpoint", b"0\n0\n");
        node.create_topic("u", 1, &[]).await;
        assert_eq!(delete(&node, "u").await, 0);
    }
    let kept = names(&node.disk).into_iter().filter(|name| name.ends_with("-stray"));
    let kept = kept.map(|name| format!("/data/{name}/00000000000000000000.log"));
    let mut kept: Vec<_> = kept.map(|path| read_file(&node.disk, path.as_ref()).unwrap()).collect();
    kept.sort();
    assert_eq!(kept, [b"first", b"later"]);
}

/// Creates a topic while its first segment file cannot be opened.
async fn fail_to_create(node: &TestNode, topic: &str) {
    let file = format!("/data/{topic}-0/00000000000000000000.log");
    node.disk.fail_next(Fault::NoDescriptor, file.as_ref(), u32::MAX);
    let topic = CreatableTopic::default()
        .with_name(name(topic))
        .with_num_partitions(1)
        .with_replication_factor(1);
    let request = CreateTopicsRequest::default()
        .with_topics(vec![topic])
        .with_timeout_ms(10_000);
    assert_eq!(node.call(7, &request).await.topics[0].error_code, 56);
    node.disk.clear_faults();
}

async fn delete(node: &TestNode, topic: &str) -> i16 {
    let request = DeleteTopicsRequest::default()
        .with_topic_names(vec![name(topic)])
        .with_timeout_ms(10_000);
    node.call(5, &request).await.responses[0].error_code
}

#[tokio::test]
async fn deleting_a_failed_topic_keeps_preexisting_directory() {
    let node = TestNode::restart(used_disk().await, &[]);
    // The topic's own directory is removed.
    fail_to_create(&node, "u").await;
    assert!(names(&node.disk).contains(&"u-0".to_owned()));
    assert_eq!(delete(&node, "u").await, 0);
    assert!(!names(&node.disk).contains(&"u-0".to_owned()));
    // A preexisting directory that could not be inspected is kept.
    write_file(&node.disk, "/data/v-0/00000000000000000000.log", b"records");
    fail_to_create(&node, "v").await;
    assert_eq!(delete(&node, "v").await, 0);
    let kept = read_file(&node.disk, "/data/v-0/00000000000000000000.log".as_ref());
    assert_eq!(kept.unwrap(), b"records");
}

#[tokio::test]
async fn quarantines_partition_with_mismatched_topic_id() {
    let disk = used_disk().await;
    let id = "topic_id: AAAAAAAAAAAAAAAAAAAABQ\n";
    write_file(
        &disk,
        "/data/t-0/partition.metadata",
        format!("version: 0\n{id}").as_bytes(),
    );
    let node = TestNode::restart(disk.clone(), &[]);
    let out_of_service = node.context.node.out_of_service();
    assert!(
        out_of_service.len() == 1 && out_of_service[0].0 == "t-0",
        "{out_of_service:?}"
    );
    assert!(read_file(&disk, LOG.as_ref()).is_ok());
}

#[tokio::test]
async fn leader_epoch_does_not_regress_after_quarantine() {
    let epoch = async |node: &TestNode| {
        let all = kafka_protocol::messages::MetadataRequest::default().with_topics(None);
        let topics = node.call(12, &all).await.topics;
        let topic = topics
            .iter()
            .find(|it| it.name.as_ref().is_some_and(|name| name.as_str() == "t"));
        topic.unwrap().partitions[0].leader_epoch
    };
    // Start a leader epoch in which nothing is written.
    let node = TestNode::restart(used_disk().await, &[]);
    let (known, disk) = (epoch(&node).await, node.disk.clone());
    drop(node);
    write_file(
        &disk,
        "/data/t-0/partition.metadata",
        b"version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAABQ\n",
    );
    let node = TestNode::restart(disk, &[]);
    assert_eq!(
        (node.context.node.out_of_service().len(), epoch(&node).await),
        (1, known)
    );
}
