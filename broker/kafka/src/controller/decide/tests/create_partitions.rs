use kafka_protocol::messages::create_partitions_request::{CreatePartitionsAssignment, CreatePartitionsTopic};
use kafka_protocol::messages::{BrokerId, CreatePartitionsRequest, CreateTopicsRequest};
use storage::journal::GroupId;

use crate::controller::decide::{create_partitions, create_topics};
use crate::controller::fixture::{Cluster, config, name, topic};

fn cluster() -> Cluster {
    let mut cluster = Cluster::new(3);
    let request = CreateTopicsRequest::default().with_topics(vec![topic("a", 2, 2), topic("b", 1, 1)]);
    cluster.decide(|context, ids| create_topics(context, &request, ids));
    cluster
}

fn grow(topic: &str, count: i32) -> CreatePartitionsTopic {
    CreatePartitionsTopic::default()
        .with_name(name(topic))
        .with_count(count)
        .with_assignments(None)
}

fn assigned(count: i32, assignments: &[&[i32]]) -> CreatePartitionsTopic {
    let assignments = assignments.iter().map(|brokers| {
        CreatePartitionsAssignment::default().with_broker_ids(brokers.iter().map(|id| BrokerId(*id)).collect())
    });
    grow("a", count).with_assignments(Some(assignments.collect()))
}

fn codes(cluster: &mut Cluster, topics: Vec<CreatePartitionsTopic>) -> Vec<i16> {
    let request = CreatePartitionsRequest::default().with_topics(topics);
    let response = cluster.decide(|context, _| create_partitions(context, &request));
    response.results.iter().map(|result| result.error_code).collect()
}

#[test]
fn partitions_are_added_with_the_topics_replication_factor() {
    let mut cluster = cluster();
    assert_eq!(codes(&mut cluster, vec![grow("a", 5), grow("b", 2)]), [0, 0]);
    let a = cluster.image.topic("a").unwrap();
    assert_eq!(a.partitions.len(), 5);
    let listed = |index| cluster.image.placement(GroupId::new(a.id, index)).unwrap().listed.len();
    assert!((0..5).all(|index| listed(index) == 2));
    assert_eq!(cluster.image.partition_count(), 7);
}

#[test]
fn rejects_invalid_counts_and_unknown_topics() {
    let mut cluster = cluster();
    assert_eq!(
        codes(&mut cluster, vec![grow("a", 2), grow("b", 0), grow("c", 5)]),
        [37, 37, 3]
    );
    assert_eq!(codes(&mut cluster, vec![grow("a", -1)]), [37]);
    assert_eq!(codes(&mut cluster, vec![grow("a", i32::MAX)]), [44]);
    cluster.settings.max_partitions = 4;
    assert_eq!(codes(&mut cluster, vec![grow("a", 3), grow("b", 2)]), [0, 37]);
}

#[test]
fn rejects_adding_partitions_to_a_table() {
    let mut cluster = cluster();
    let configs = vec![
        config("cleanup.policy", Some("compact")),
        config("kv.enable", Some("true")),
    ];
    let request = CreateTopicsRequest::default().with_topics(vec![topic("t", 2, 1).with_configs(configs)]);
    cluster.decide(|context, ids| create_topics(context, &request, ids));
    for count in [1, 2, 4] {
        let request = CreatePartitionsRequest::default().with_topics(vec![grow("t", count)]);
        let response = cluster.decide(|context, _| create_partitions(context, &request));
        assert_eq!(response.results[0].error_code, 37);
        let message = response.results[0].error_message.as_deref().unwrap();
        // The CLI recognizes a table by "kv.enable".
        for phrase in [
            "kv.enable",
            "partition count is fixed",
            "holds each key",
            "copy the rows",
        ] {
            assert!(message.contains(phrase), "{message}");
        }
    }
    assert_eq!(cluster.image.topic("t").unwrap().partitions.len(), 2);
}

#[test]
fn duplicate_topic_gets_one_error() {
    let mut cluster = cluster();
    assert_eq!(
        codes(&mut cluster, vec![grow("a", 3), grow("b", 2), grow("a", 4)]),
        [42, 0]
    );
}

#[test]
fn validates_manual_assignments() {
    let mut cluster = cluster();
    assert_eq!(codes(&mut cluster, vec![assigned(4, &[&[1, 2]])]), [39]);
    assert_eq!(codes(&mut cluster, vec![assigned(3, &[&[1]])]), [39]);
    assert_eq!(codes(&mut cluster, vec![assigned(3, &[&[1, 9]])]), [39]);
    assert_eq!(codes(&mut cluster, vec![assigned(3, &[&[1, 1]])]), [39]);
    assert_eq!(codes(&mut cluster, vec![assigned(4, &[&[3, 2], &[2, 1]])]), [0]);
    assert_eq!(cluster.image.topic("a").unwrap().partitions[2].leader, 3);
}

#[test]
fn validate_only_changes_nothing() {
    let mut cluster = cluster();
    let request = CreatePartitionsRequest::default()
        .with_topics(vec![grow("a", 5)])
        .with_validate_only(true);
    let response = cluster.decide(|context, _| create_partitions(context, &request));
    assert_eq!(
        (response.results[0].error_code, cluster.image.partition_count()),
        (0, 3)
    );
}
