use std::time::Duration;

use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::describe_client_quotas_request::ComponentData;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    AlterClientQuotasRequest, CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest,
    DescribeClientQuotasRequest, FetchRequest, FetchResponse, MetadataRequest, ProduceRequest,
};
use kafka_protocol::protocol::Request as CodecRequest;
use security::Identity;
use storage::compression::Codec;
use storage::disk::simulated::{CrashOptions, Keep};
use storage::record_batch::BatchBuilder;
use weir_network::connection::Outcome;
use weir_network::quotas::ByteThrottle;

use crate::api::test_node::{TestNode, batch, decode, name, request, text};

/// No sample expires during a test, and a quota of 1 allows a burst of 36,000.
const LONG_WINDOWS: [(&str, &str); 1] = [("quota.window.size.seconds", "3600")];
const EVERY_USER: [(&str, Option<&str>); 1] = [("user", None)];

type EntityParts<'a> = &'a [(&'a str, Option<&'a str>)];

fn entry(parts: EntityParts<'_>, changes: &[(&str, Option<f64>)]) -> EntryData {
    let part = |(kind, name): &(&str, Option<&str>)| {
        EntityData::default()
            .with_entity_type(text(kind))
            .with_entity_name(name.map(text))
    };
    let op = |(key, value): &(&str, Option<f64>)| {
        OpData::default()
            .with_key(text(key))
            .with_value(value.unwrap_or(0.0))
            .with_remove(value.is_none())
    };
    EntryData::default()
        .with_entity(parts.iter().map(part).collect())
        .with_ops(changes.iter().map(op).collect())
}

impl TestNode {
    /// Sets a quota, which must succeed.
    pub(crate) async fn set_quota(&self, parts: EntityParts<'_>, key: &str, value: f64) {
        assert_eq!(alter(self, vec![entry(parts, &[(key, Some(value))])]).await, [0]);
    }
}

async fn alter(node: &TestNode, entries: Vec<EntryData>) -> Vec<i16> {
    let answer = node
        .call(1, &AlterClientQuotasRequest::default().with_entries(entries))
        .await;
    answer.entries.iter().map(|entry| entry.error_code).collect()
}

/// The quota values that match a filter.
async fn describe(node: &TestNode, filter: &[(&str, i8, Option<&str>)], strict: bool) -> Vec<f64> {
    let part = |(kind, how, name): &(&str, i8, Option<&str>)| {
        ComponentData::default()
            .with_entity_type(text(kind))
            .with_match_type(*how)
            .with_match(name.map(text))
    };
    let request = DescribeClientQuotasRequest::default()
        .with_components(filter.iter().map(part).collect())
        .with_strict(strict);
    let entries = node.call(1, &request).await.entries.unwrap();
    let mut values: Vec<f64> = entries.iter().flat_map(|it| &it.values).map(|it| it.value).collect();
    values.sort_by(f64::total_cmp);
    values
}

/// Returns the response, if any, and whether the connection is muted.
async fn send<R: CodecRequest>(node: &TestNode, version: i16, body: &R) -> (Option<R::Response>, bool) {
    let request = request(R::KEY, version, body);
    let connection = request.connection.clone();
    let answer = match node.settled(request).await {
        Outcome::Ready(response) => Some(decode(response, version)),
        _ => None,
    };
    (answer, connection.mute_request.take().is_some())
}

#[tokio::test]
async fn quotas_are_described_by_filter_and_survive_power_loss() {
    let node = TestNode::start(&[]);
    node.set_quota(&[("user", Some("u"))], "producer_byte_rate", 1.0).await;
    node.set_quota(&[("user", Some("u")), ("client-id", None)], "consumer_byte_rate", 2.0)
        .await;
    node.set_quota(&[("client-id", Some("c")), ("user", None)], "request_percentage", 3.5)
        .await;
    node.set_quota(&[("ip", Some("10.0.0.1"))], "connection_creation_rate", 4.0)
        .await;
    let disk = node.disk.clone();
    disk.crash(CrashOptions {
        data: Keep::Nothing,
        names: Keep::Nothing,
    });
    drop(node);
    let node = TestNode::restart(disk, &[]);
    assert_eq!(describe(&node, &[], false).await, [1.0, 2.0, 3.5, 4.0]);
    assert_eq!(describe(&node, &[("user", 0, Some("u"))], false).await, [1.0, 2.0]);
    assert_eq!(describe(&node, &[("user", 0, Some("u"))], true).await, [1.0]);
    assert_eq!(describe(&node, &[("user", 1, None)], false).await, [3.5]);
    assert_eq!(describe(&node, &[("client-id", 2, None)], false).await, [2.0, 3.5]);
    let removal = entry(
        &[("user", Some("u"))],
        &[("producer_byte_rate", None), ("never set", None)],
    );
    assert_eq!(alter(&node, vec![removal]).await, [0]);
    assert_eq!(describe(&node, &[], false).await, [2.0, 3.5, 4.0]);
}

#[tokio::test]
async fn rejects_invalid_quotas_without_changes() {
    let node = TestNode::start(&[]);
    let good = ("producer_byte_rate", Some(1.0));
    let wrong_values = [
        ("consumer_byte_rate", 0.0),
        ("consumer_byte_rate", 1.5),
        ("request_percentage", f64::NAN),
        ("request_percentage", f64::INFINITY),
        ("connection_creation_rate", 1.0),
        ("producer_byte_rate", 2.0),
    ];
    for (key, value) in wrong_values {
        let wrong = entry(&EVERY_USER, &[good, (key, Some(value))]);
        assert_eq!(alter(&node, vec![wrong]).await, [42], "{key} {value}");
    }
    let long = "u".repeat(2000);
    let wrong_entities: [EntityParts<'_>; 6] = [
        &[],
        &[("planet", None)],
        &[("user", Some(""))],
        &[("user", Some(&long))],
        &[("ip", None), ("user", None)],
        &[("ip", Some("a.name"))],
    ];
    for parts in wrong_entities {
        assert_eq!(alter(&node, vec![entry(parts, &[good])]).await, [42], "{parts:?}");
    }
    assert_eq!(alter(&node, vec![entry(&EVERY_USER, &[good]); 2]).await, [42]);
    let validated = AlterClientQuotasRequest::default().with_entries(vec![entry(&EVERY_USER, &[good])]);
    assert_eq!(
        node.call(0, &validated.with_validate_only(true)).await.entries[0].error_code,
        0
    );
    assert!(describe(&node, &[], false).await.is_empty());
}

#[tokio::test]
async fn producer_over_quota_is_served_then_throttled() {
    let node = TestNode::start(&LONG_WINDOWS);
    node.create_topic("t", 1, &[]).await;
    node.set_quota(&EVERY_USER, "producer_byte_rate", 1.0).await;
    let produce = |acks| {
        let mut batch = BatchBuilder::new(Codec::None);
        batch.push(0, None, Some(&[0; 30_000]), &[]);
        let partition = PartitionProduceData::default().with_records(Some(batch.build()));
        let topic = TopicProduceData::default()
            .with_name(name("t"))
            .with_partition_data(vec![partition]);
        ProduceRequest::default()
            .with_acks(acks)
            .with_timeout_ms(60_000)
            .with_topic_data(vec![topic])
    };
    let (first, is_muted) = send(&node, 12, &produce(-1)).await;
    assert_eq!((first.unwrap().throttle_time_ms, is_muted), (0, false));
    let (second, is_muted) = send(&node, 12, &produce(-1)).await;
    let second = second.unwrap();
    assert!(
        is_muted && (23_000_000..25_000_000).contains(&second.throttle_time_ms),
        "{second:?}"
    );
    assert_eq!(second.responses[0].partition_responses[0].base_offset, 1);
    assert_eq!(send(&node, 12, &produce(0)).await, (None, true));
    // Other users have separate buckets, and cluster nodes are exempt.
    let mut other = Identity::anonymous();
    other.principal.name = "other".to_owned();
    let throttle = |came| ByteThrottle::new(Some(node.context.quotas.clone()), came);
    let connection = throttle(30_000);
    assert_eq!(connection.pause(&other, "http"), None);
    connection.record_received(30_000);
    assert!(throttle(0).pause(&other, "redis") > Some(Duration::from_secs(20_000)));
    assert_eq!(throttle(1 << 30).pause(&Identity::node(), "http"), None);
    // Removing the quota ends the throttling.
    assert_eq!(
        alter(&node, vec![entry(&EVERY_USER, &[("producer_byte_rate", None)])]).await,
        [0]
    );
    assert_eq!(send(&node, 12, &produce(0)).await, (None, false));
}

#[tokio::test]
async fn consumer_over_quota_gets_empty_response_and_keeps_its_session() {
    let node = TestNode::start(&LONG_WINDOWS);
    node.create_topic("t", 1, &[]).await;
    let partition = node.context.node.topics().partition("t", 0).unwrap();
    for _ in 0..3 {
        node.context.node.append(&partition, &batch(&[0; 30_000])).unwrap();
    }
    partition.committed(partition.end()).await.unwrap();
    node.set_quota(&[("client-id", None)], "consumer_byte_rate", 1.0).await;
    let fetch = async |session, epoch, offset| {
        let partition = FetchPartition::default()
            .with_fetch_offset(offset)
            .with_partition_max_bytes(1 << 20);
        let topic = FetchTopic::default()
            .with_topic(name("t"))
            .with_partitions(vec![partition]);
        let request = FetchRequest::default()
            .with_session_id(session)
            .with_session_epoch(epoch);
        let (answer, is_muted) = send(&node, 12, &request.with_topics(vec![topic])).await;
        let answer: FetchResponse = answer.unwrap();
        assert_eq!((answer.error_code, answer.throttle_time_ms > 0), (0, is_muted));
        let partitions = answer.responses.iter().flat_map(|topic| &topic.partitions);
        let batches: Vec<usize> = partitions
            .map(|it| it.records.as_ref().unwrap().len() / 30_000)
            .collect();
        (answer.session_id, batches, is_muted)
    };
    let (session, batches, is_muted) = fetch(0, 0, 0).await;
    assert_eq!((batches, is_muted), (vec![1], false), "no more than a burst");
    assert_eq!(fetch(session, 1, 1).await, (session, vec![], true));
    assert_eq!(fetch(0, 0, 1).await, (0, vec![], true));
    assert_eq!(node.context.fetch_sessions.counts().0, 1);
    // The throttled fetches were not charged.
    node.set_quota(&[("client-id", None)], "consumer_byte_rate", 3.0).await;
    assert_eq!(fetch(session, 2, 1).await, (session, vec![2], false));
}

#[tokio::test]
async fn request_time_quota_throttles_metadata_requests() {
    let node = TestNode::start(&[]);
    node.set_quota(&EVERY_USER, "request_percentage", 1e-9).await;
    let (answer, is_muted) = send(&node, 12, &MetadataRequest::default()).await;
    assert_eq!((answer.unwrap().throttle_time_ms, is_muted), (1000, true));
    // Version 2 has no throttle time field, but the connection is still muted.
    assert!(send(&node, 2, &MetadataRequest::default()).await.1);
}

#[tokio::test]
async fn mutation_quota_rejects_topic_changes_once_overdrawn() {
    let node = TestNode::start(&[]);
    node.set_quota(&EVERY_USER, "controller_mutation_rate", 0.001).await;
    let create = |names: &[&str]| {
        let topic = |it: &&str| {
            CreatableTopic::default()
                .with_name(name(it))
                .with_num_partitions(2)
                .with_replication_factor(1)
        };
        CreateTopicsRequest::default()
            .with_timeout_ms(60_000)
            .with_topics(names.iter().map(topic).collect())
    };
    let (answer, is_muted) = send(&node, 7, &create(&["a", "b", ""])).await;
    let answer = answer.unwrap();
    assert_eq!(
        answer.topics.iter().map(|it| it.error_code).collect::<Vec<_>>(),
        [0, 89, 17]
    );
    assert!(
        is_muted && (1_900_000..2_000_000).contains(&answer.throttle_time_ms),
        "{answer:?}"
    );
    let more = CreatePartitionsTopic::default()
        .with_name(name("a"))
        .with_count(3)
        .with_assignments(None);
    let grow = CreatePartitionsRequest::default()
        .with_timeout_ms(60_000)
        .with_topics(vec![more]);
    assert_eq!(node.call(3, &grow).await.results[0].error_code, 89);
    let delete = DeleteTopicsRequest::default()
        .with_timeout_ms(60_000)
        .with_topic_names(vec![name("a")]);
    assert_eq!(node.call(5, &delete).await.responses[0].error_code, 89);
    let unknown = MetadataRequestTopic::default().with_name(Some(name("asked-for")));
    let asked = MetadataRequest::default()
        .with_topics(Some(vec![unknown]))
        .with_allow_auto_topic_creation(true);
    assert_eq!(node.call(12, &asked).await.topics[0].error_code, 3);
    assert_eq!(
        (
            node.context.node.image().topic_count(),
            node.context.node.image().partition_count()
        ),
        (1, 2)
    );
    // A version without THROTTLING_QUOTA_EXCEEDED succeeds, and is throttled afterwards.
    let answer = node.call(5, &create(&["c"])).await;
    assert!(
        answer.topics[0].error_code == 0 && answer.throttle_time_ms > 3_000_000,
        "{answer:?}"
    );
}

#[tokio::test]
async fn connection_rate_is_limited_per_ip() {
    let node = TestNode::start(&[("quota.window.size.seconds", "100"), ("quota.window.num", "2")]);
    node.set_quota(&[("ip", None)], "connection_creation_rate", 1.0).await;
    for last in [1, 2] {
        let taken = (0..1000).filter(|_| {
            node.context
                .quotas
                .refuses_connection([10, 0, 0, last].into())
                .is_none()
        });
        assert!((100..200).contains(&taken.count()));
    }
}
