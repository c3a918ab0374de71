//! Records that older releases cannot read are written only after those releases are locked out.

use storage::disk::read_file;
use uuid::Uuid;

use crate::fixture::TestNode;
use crate::metadata::Decision;
use crate::metadata::decide::admit;
use crate::metadata::features::{WEIR_VERSION, finalize};
use crate::metadata::image::ResourceType;
use crate::metadata::record::{ClientQuotaRecord, Record};
use crate::reconciler::metadata_log::MetadataError;

fn quota() -> Record {
    Record::ClientQuota(ClientQuotaRecord {
        entity: Vec::new(),
        key: "producer_byte_rate".to_owned(),
        value: 1.0,
        remove: false,
    })
}

async fn write(node: &TestNode, records: Vec<Record>) -> Result<(), MetadataError> {
    let end = node.node.propose(|_| Decision { records, response: () })?.end.unwrap();
    node.node.applied().wait_for(|it| *it >= end.offset).await.unwrap();
    Ok(())
}

fn has_format(node: &TestNode, format: u32) -> bool {
    let meta = read_file(&node.disk, &node.node.context.data_dir.join("weir.meta")).unwrap();
    meta.starts_with(format!("format={format}\n").as_bytes())
}

#[tokio::test]
async fn first_quota_record_raises_feature_level_on_standalone_node() {
    let node = TestNode::start();
    node.create_topic("t", 1, &[]).await;
    assert!(has_format(&node, 1));
    write(&node, vec![quota()]).await.unwrap();
    assert!(has_format(&node, 4));
    assert_eq!(node.node.image().feature_level(WEIR_VERSION), 1);
}

#[tokio::test]
async fn the_format_is_raised_before_the_record_is_written() {
    let mut node = TestNode::start();
    node.create_topic("t", 1, &[]).await;
    node.stop_threads();
    let records = vec![quota()];
    node.node.propose(|_| Decision { records, response: () }).unwrap();
    assert!(has_format(&node, 4) && node.node.image().client_quotas().is_empty());
}

#[tokio::test]
async fn format_is_raised_before_writing_config_that_needs_new_feature_level() {
    let mut node = TestNode::start();
    node.create_topic("t", 2, &[]).await;
    node.stop_threads();
    let setting = Record::Config(crate::metadata::record::ConfigRecord {
        resource_type: ResourceType::Topic.code(),
        resource_name: "t".to_owned(),
        name: "kv.indexes".to_owned(),
        value: Some("email:unique".to_owned()),
    });
    let records = vec![setting, finalize()];
    node.node.propose(|_| Decision { records, response: () }).unwrap();
    assert!(has_format(&node, 4));
}

#[tokio::test]
async fn standalone_node_raises_its_level_only_as_far_as_a_setting_needs() {
    for (name, value, level, format) in [
        ("weir.view", r#"{"version":1}"#, 2, 6),
        ("weir.view", r#"{"version":2}"#, 3, 7),
        ("kv.columns", "id bigint", 3, 7),
    ] {
        let mut node = TestNode::start();
        node.create_topic("t", 1, &[]).await;
        node.stop_threads();
        let records = vec![Record::config(ResourceType::Topic, "t", name, Some(&value.to_owned()))];
        node.node.propose(|_| Decision { records, response: () }).unwrap();
        assert!(has_format(&node, format), "{value}");
        let appended = node.node.propose(|image| Decision {
            records: Vec::new(),
            response: image.feature_level(WEIR_VERSION),
        });
        assert_eq!(appended.unwrap().response, level, "{value}");
    }
}

#[tokio::test]
async fn cluster_rejects_quota_record_until_upgrade_is_finalized() {
    let mut node = TestNode::start();
    node.create_topic("t", 1, &[]).await;
    node.stop_threads();
    let propose = |records| node.node.propose(|_| Decision { records, response: () });
    node.node.propose(|image| admit(image, 9, Uuid::max())).unwrap();
    assert!(matches!(propose(vec![quota()]), Err(MetadataError::NotUpgraded)));
    assert!(has_format(&node, 1));
    propose(vec![finalize()]).unwrap();
    propose(vec![quota()]).unwrap();
}
