use kafka_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use kafka_protocol::messages::{BrokerId, CreateTopicsRequest, CreateTopicsResponse};
use kafka_protocol::protocol::Encodable;
use uuid::Uuid;

use crate::controller::decide::{auto_create_topics, create_topics};
use crate::controller::fixture::{Cluster, config, name, topic};
use node::metadata::image::ResourceType;

fn create(cluster: &mut Cluster, topics: Vec<CreatableTopic>) -> CreateTopicsResponse {
    let request = CreateTopicsRequest::default().with_topics(topics);
    cluster.decide(|context, ids| create_topics(context, &request, ids))
}

fn code(cluster: &mut Cluster, topic: CreatableTopic) -> i16 {
    let response = create(cluster, vec![topic]);
    assert_eq!(response.topics.len(), 1);
    response.topics[0].error_code
}

fn assigned(topic_name: &str, assignment: &[(i32, &[i32])]) -> CreatableTopic {
    let assignments = assignment.iter().map(|(index, brokers)| {
        CreatableReplicaAssignment::default()
            .with_partition_index(*index)
            .with_broker_ids(brokers.iter().map(|id| BrokerId(*id)).collect())
    });
    topic(topic_name, -1, -1).with_assignments(assignments.collect())
}

#[test]
fn a_topic_is_created_with_its_configuration() {
    let mut cluster = Cluster::new(1);
    let configs = vec![config("retention.ms", Some("5"))];
    let response = create(&mut cluster, vec![topic("a", 3, 1).with_configs(configs)]);
    let result = &response.topics[0];
    assert_eq!((result.error_code, &result.error_message), (0, &None));
    assert_eq!((result.num_partitions, result.replication_factor), (3, 1));
    assert_eq!(result.configs.as_ref().unwrap()[0].name, *"retention.ms");
    let created = cluster.image.topic("a").unwrap();
    assert_eq!((created.id, created.partitions.len()), (result.topic_id, 3));
    assert_eq!(cluster.image.overrides(ResourceType::Topic, "a")["retention.ms"], "5");
    for version in 2..=7 {
        response.encode(&mut bytes::BytesMut::new(), version).unwrap();
    }
}

#[test]
fn minus_one_selects_default_partitions_and_replicas() {
    let mut cluster = Cluster::new(1);
    let result = create(&mut cluster, vec![topic("a", -1, -1)]).topics.remove(0);
    assert_eq!((result.num_partitions, result.replication_factor), (2, 1));
}

#[test]
fn rejects_invalid_topic_names() {
    let mut cluster = Cluster::new(1);
    let longest = "x".repeat(249);
    assert_eq!(code(&mut cluster, topic(&longest, 1, 1)), 0);
    for bad in ["", ".", "..", "a b", "ä", "a/b", &"x".repeat(250)] {
        assert_eq!(code(&mut cluster, topic(bad, 1, 1)), 17, "{bad}");
    }
    assert_eq!(code(&mut cluster, topic("a.b", 1, 1)), 0);
    assert_eq!(code(&mut cluster, topic("a_b", 1, 1)), 17);
    assert_eq!(code(&mut cluster, topic("__cluster_metadata", 1, 1)), 42);
}

#[test]
fn rejects_existing_topic() {
    let mut cluster = Cluster::new(1);
    assert_eq!(code(&mut cluster, topic("a.b", 1, 1)), 0);
    assert_eq!(code(&mut cluster, topic("a.b", 1, 1)), 36);
}

#[test]
fn rejects_invalid_partition_count_and_replication_factor() {
    let mut cluster = Cluster::new(2);
    assert_eq!(code(&mut cluster, topic("a", 0, 1)), 37);
    assert_eq!(code(&mut cluster, topic("a", -2, 1)), 37);
    assert_eq!(code(&mut cluster, topic("a", 1, 0)), 38);
    assert_eq!(code(&mut cluster, topic("a", 1, -2)), 38);
    assert_eq!(code(&mut cluster, topic("a", 1, 3)), 38);
    assert_eq!(code(&mut cluster, topic("a", 1, i16::MAX)), 38);
    assert_eq!(code(&mut Cluster::new(0), topic("a", 1, 1)), 38);
    assert_eq!(code(&mut cluster, topic("a", 1, 2)), 0);
}

#[test]
fn enforces_partition_limits() {
    let mut cluster = Cluster::new(1);
    assert_eq!(code(&mut cluster, topic("a", i32::MAX, 1)), 44);
    let response = create(&mut cluster, vec![topic("a", 6_000, 1), topic("b", 6_000, 1)]);
    assert!(response.topics.iter().all(|topic| topic.error_code == 44));
    cluster.settings.max_partitions = 10;
    let response = create(&mut cluster, vec![topic("a", 6, 1), topic("b", 6, 1), topic("c", 4, 1)]);
    assert_eq!(
        response.topics.iter().map(|topic| topic.error_code).collect::<Vec<_>>(),
        [0, 37, 0]
    );
    // Internal topics are exempt from the limit.
    cluster.settings.max_partitions = 11;
    assert_eq!(code(&mut cluster, topic("__consumer_offsets", 50, 1)), 0);
    assert_eq!(code(&mut cluster, topic("e", 1, 1)), 0);
    assert_eq!(code(&mut cluster, topic("f", 1, 1)), 37);
    // 10,000 partition records plus the topic record exceed the batch limit by one.
    cluster.settings.max_partitions = 20_000;
    assert_eq!(code(&mut cluster, topic("d", 10_000, 1)), 44);
    assert_eq!(cluster.image.topic_count(), 4);
}

#[test]
fn partitions_and_replicas_spread_over_the_brokers() {
    let mut cluster = Cluster::new(4);
    create(&mut cluster, vec![topic("a", 8, 3)]);
    let topic = cluster.image.topic("a").unwrap();
    for id in 1..=4 {
        assert_eq!(
            topic
                .partitions
                .iter()
                .filter(|partition| partition.leader == id)
                .count(),
            2
        );
        assert_eq!(
            topic
                .partitions
                .iter()
                .filter(|partition| partition.replicas.contains(&id))
                .count(),
            6
        );
    }
    assert!(
        topic
            .partitions
            .iter()
            .all(|partition| partition.replicas[0] != partition.replicas[1])
    );
}

#[test]
fn validates_manual_assignments() {
    let mut cluster = Cluster::new(3);
    assert_eq!(code(&mut cluster, assigned("a", &[(0, &[1]), (2, &[1])])), 39);
    assert_eq!(code(&mut cluster, assigned("a", &[(1, &[1])])), 39);
    assert_eq!(code(&mut cluster, assigned("a", &[(-1, &[1]), (0, &[1])])), 39);
    assert_eq!(code(&mut cluster, assigned("a", &[(0, &[1]), (0, &[1])])), 39);
    assert_eq!(code(&mut cluster, assigned("a", &[(0, &[1, 1])])), 39);
    assert_eq!(code(&mut cluster, assigned("a", &[(0, &[4])])), 39);
    assert_eq!(code(&mut cluster, assigned("a", &[(0, &[])])), 39);
    assert_eq!(code(&mut cluster, assigned("a", &[(0, &[1, 2]), (1, &[1])])), 39);
    assert_eq!(
        code(&mut cluster, assigned("a", &[(0, &[1])]).with_replication_factor(1)),
        42
    );
    assert_eq!(
        code(&mut cluster, assigned("a", &[(0, &[1])]).with_num_partitions(1)),
        42
    );
    assert_eq!(code(&mut cluster, assigned("a", &[(1, &[2, 3]), (0, &[3, 1])])), 0);
    let topic = cluster.image.topic("a").unwrap();
    assert_eq!(
        (&topic.partitions[0].replicas[..2], topic.partitions[1].leader),
        ([3, 1].as_slice(), 2)
    );
}

#[test]
fn rejects_invalid_configs() {
    let mut cluster = Cluster::new(1);
    let with = |name: &str, value| topic("a", 1, 1).with_configs(vec![config(name, value)]);
    assert_eq!(code(&mut cluster, with("no.such", Some("1"))), 40);
    assert_eq!(code(&mut cluster, with("retention.ms", Some("x"))), 40);
    assert_eq!(code(&mut cluster, with("retention.ms", None)), 40);
    assert_eq!(code(&mut cluster, with("retention.ms", Some(&"9".repeat(40_000)))), 40);
}

#[test]
fn duplicate_topic_gets_one_error_and_others_are_created() {
    let mut cluster = Cluster::new(1);
    let response = create(&mut cluster, vec![topic("a", 1, 1), topic("b", 1, 1), topic("a", 1, 1)]);
    let codes: Vec<(&str, i16)> = response
        .topics
        .iter()
        .map(|topic| (topic.name.as_str(), topic.error_code))
        .collect();
    assert_eq!(codes, [("a", 42), ("b", 0)]);
    assert!(cluster.image.topic("a").is_none() && cluster.image.topic("b").is_some());
}

#[test]
fn validate_only_changes_nothing() {
    let mut cluster = Cluster::new(1);
    let request = CreateTopicsRequest::default()
        .with_topics(vec![topic("a", 3, 1), topic("b", 0, 1)])
        .with_validate_only(true);
    let response = cluster.decide(|context, ids| create_topics(context, &request, ids));
    assert_eq!(
        (response.topics[0].error_code, response.topics[0].num_partitions),
        (0, 3)
    );
    assert_eq!(response.topics[1].error_code, 37);
    assert_eq!(cluster.image.topic_count(), 0);
}

#[test]
fn regenerates_reserved_and_duplicate_topic_ids() {
    let mut cluster = Cluster::new(1);
    let request = CreateTopicsRequest::default().with_topics(vec![topic("a", 1, 1), topic("b", 1, 1)]);
    let dash = u128::from_be_bytes([0xf9; 16]);
    let mut drawn = [0, 1, dash, 5000, 5000, 5001].into_iter();
    cluster.decide(|context, _| create_topics(context, &request, &mut || Uuid::from_u128(drawn.next().unwrap())));
    assert_eq!(cluster.image.topic("a").unwrap().id.as_u128(), 5000);
    assert_eq!(cluster.image.topic("b").unwrap().id.as_u128(), 5001);
    // A source that never gives a usable id is an error, not a hang.
    let request = CreateTopicsRequest::default().with_topics(vec![topic("c", 1, 1)]);
    let response = cluster.decide(|context, _| create_topics(context, &request, &mut Uuid::nil));
    assert_eq!(response.topics[0].error_code, -1);
}

#[test]
fn auto_creates_user_and_internal_topics() {
    let mut cluster = Cluster::new(1);
    let names = ["a", "a", "__consumer_offsets", "__transaction_state", "b c"];
    let created = cluster.decide(|context, ids| auto_create_topics(context, names, ids));
    let results: Vec<(&str, i16)> = created
        .iter()
        .map(|topic| (&*topic.name, topic.result.as_ref().err().map_or(0, |e| e.code())))
        .collect();
    assert_eq!(
        results,
        [
            ("a", 0),
            ("__consumer_offsets", 0),
            ("__transaction_state", 0),
            ("b c", 17)
        ]
    );
    let offsets = cluster.image.topic("__consumer_offsets").unwrap();
    // The replication factor of 3 is capped by the single broker.
    assert_eq!((offsets.partitions.len(), offsets.partitions[0].replicas.len()), (5, 1));
    let overrides = cluster.image.overrides(ResourceType::Topic, "__consumer_offsets");
    assert_eq!(
        (&*overrides["cleanup.policy"], &*overrides["segment.bytes"]),
        ("compact", "1048576")
    );
    assert_eq!(
        cluster.image.overrides(ResourceType::Topic, "__transaction_state")["min.insync.replicas"],
        "1"
    );
    // A repeated request succeeds without new records.
    let offset = cluster.image.offset();
    let again = cluster.decide(|context, ids| auto_create_topics(context, ["a"], ids));
    assert_eq!((again[0].result.clone(), cluster.image.offset()), (Ok(()), offset));
    assert_eq!(cluster.image.topic("a").unwrap().name.as_ref(), name("a").as_str());
}

#[test]
fn a_table_defaults_to_uncompressed_unless_it_is_a_mirror() {
    let (compact, table) = (("cleanup.policy", "compact"), ("kv.enable", "true"));
    for (settings, expected) in [
        (&[compact, table][..], Some("uncompressed")),
        (&[compact, table, ("compression.type", "producer")], Some("producer")),
        (&[compact, table, ("weir.link", "prod")], None),
        (&[compact, ("kv.enable", "false")], None),
    ] {
        let mut cluster = Cluster::new(1);
        let configs = settings.iter().map(|(name, value)| config(name, Some(value)));
        assert_eq!(code(&mut cluster, topic("t", 1, 1).with_configs(configs.collect())), 0);
        let overrides = cluster.image.overrides(ResourceType::Topic, "t");
        assert_eq!(overrides.get("compression.type").map(String::as_str), expected);
    }
}

#[test]
fn names_that_differ_only_in_case_are_refused_outside_linux() {
    let expected = if storage::host::IS_LINUX { 0 } else { 17 };
    let mut cluster = Cluster::new(1);
    let both = create(&mut cluster, vec![topic("ab", 1, 1), topic("AB", 1, 1)]).topics;
    assert_eq!((both[0].error_code, both[1].error_code), (0, expected));
    for name in ["Ab", "__Cluster_metadata", "__Consumer_offsets"] {
        assert_eq!(code(&mut cluster, topic(name, 1, 1)), expected, "{name}");
    }
    let created = cluster.decide(|context, ids| auto_create_topics(context, ["c", "C"], ids));
    assert!(created[0].result.is_ok());
    assert_eq!(created[1].result.is_ok(), storage::host::IS_LINUX);
}
