//! Replication factor 2 through the admin APIs, as clients see it.

use client::admin::{TIE_BREAKER_TAG, TieBreakerChange};
use kafka_protocol::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use kafka_protocol::messages::create_partitions_request::{CreatePartitionsAssignment, CreatePartitionsTopic};
use kafka_protocol::messages::create_topics_request::CreatableReplicaAssignment;
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, BrokerId, CreatePartitionsRequest, CreateTopicsRequest,
    DescribeTopicPartitionsRequest, ListPartitionReassignmentsRequest, MetadataRequest,
};
use node::metadata::decide::{register_broker, settle};
use node::metadata::image::Topic;
use node::metadata::topic_name::INTERNAL_TOPICS;
use storage::journal::GroupId;

use crate::controller::decide::{auto_create_topics, create_partitions, create_topics, reassign_partitions};
use crate::controller::describe::{
    LeaderAndEpoch, PartitionLeaders, View, describe_topic_partitions, list_partition_reassignments, metadata,
};
use crate::controller::fixture::{Cluster, LISTENER, name, registration, topic};

fn brokers(ids: &[i32]) -> Vec<BrokerId> {
    ids.iter().copied().map(BrokerId).collect()
}

/// Creates `t` with one partition on brokers 1 and 2.
fn create_pair(cluster: &mut Cluster) {
    let assignment = CreatableReplicaAssignment::default().with_broker_ids(brokers(&[1, 2]));
    let request =
        CreateTopicsRequest::default().with_topics(vec![topic("t", -1, -1).with_assignments(vec![assignment])]);
    let response = cluster.decide(|context, ids| create_topics(context, &request, ids));
    assert_eq!(response.topics[0].replication_factor, 2);
}

fn with_pair(count: i32) -> Cluster {
    let mut cluster = Cluster::new(count);
    create_pair(&mut cluster);
    cluster
}

fn tie_breaker(cluster: &Cluster, topic: &str, index: i32) -> Option<i32> {
    let id = cluster.image.topic(topic).unwrap().id;
    cluster.image.tie_breaker(GroupId::new(id, index))
}

/// Reassigns `t-0` to each target in one request; an empty one cancels. Returns the last error code and message.
fn reassign(cluster: &mut Cluster, targets: &[&[i32]], change: Option<TieBreakerChange>) -> (i16, String) {
    let partition =
        |ids: &&[i32]| ReassignablePartition::default().with_replicas((!ids.is_empty()).then(|| brokers(ids)));
    let topic = ReassignableTopic::default()
        .with_name(name("t"))
        .with_partitions(targets.iter().map(partition).collect());
    let request = AlterPartitionReassignmentsRequest::default()
        .with_allow_replication_factor_change(false)
        .with_unknown_tagged_fields(change.map(|it| (TIE_BREAKER_TAG, it.encode())).into_iter().collect())
        .with_topics(vec![topic]);
    let mut response = cluster.decide(|context, _| reassign_partitions(context.image, &request, true));
    let result = response.responses[0].partitions.pop().unwrap();
    (result.error_code, result.error_message.unwrap_or_default().to_string())
}

#[test]
fn every_way_to_create_two_replicas_adds_a_tie_breaker() {
    let mut cluster = with_pair(4);
    let settings = &mut cluster.settings;
    settings.default_replication_factor = 2;
    for internal in [
        &mut settings.offsets_topic,
        &mut settings.transaction_topic,
        &mut settings.share_topic,
    ] {
        internal.replication_factor = 2;
    }
    let topics = vec![topic("default", 2, -1), topic("large", 6_000, 2)];
    let request = CreateTopicsRequest::default().with_topics(topics);
    let response = cluster.decide(|context, ids| create_topics(context, &request, ids));
    assert!(response.topics.iter().all(|it| it.replication_factor == 2));
    cluster.decide(|context, ids| auto_create_topics(context, INTERNAL_TOPICS.into_iter().chain(["auto"]), ids));
    let assigned = vec![CreatePartitionsAssignment::default().with_broker_ids(brokers(&[3, 4]))];
    for (count, assignments) in [(2, Some(assigned)), (5, None)] {
        let topic = CreatePartitionsTopic::default().with_name(name("t")).with_count(count);
        let request = CreatePartitionsRequest::default().with_topics(vec![topic.with_assignments(assignments)]);
        let response = cluster.decide(|context, _| create_partitions(context, &request));
        assert_eq!(response.results[0].error_code, 0);
    }

    assert_eq!(cluster.image.topic_count(), 4 + INTERNAL_TOPICS.len());
    for topic in cluster.image.topics() {
        for (partition, index) in topic.partitions.iter().zip(0..) {
            assert_eq!(tie_breaker(&cluster, &topic.name, index), Some(partition.replicas[2]));
        }
    }
}

/// The leader and the ISR of every partition.
struct Fixed(i32, &'static [i32]);

impl PartitionLeaders for Fixed {
    fn leaders(&self, topic: &Topic) -> Vec<LeaderAndEpoch> {
        let (leader, epoch) = (self.0, 1);
        vec![LeaderAndEpoch { leader, epoch }; topic.partitions.len()]
    }

    fn in_sync(&self, _: &Topic, _: i32) -> Option<Box<[i32]>> {
        Some(self.1.into())
    }
}

#[test]
fn clients_see_two_replicas_with_the_leader_among_them() {
    let cluster = with_pair(3);
    let cases: [(Fixed, [i32; 2], &[i32]); 6] = [
        (Fixed(1, &[1, 2, 3]), [1, 2], &[1, 2]),
        (Fixed(2, &[2, 3]), [1, 2], &[2]),
        (Fixed(3, &[1, 2, 3]), [1, 3], &[1, 3]),
        (Fixed(3, &[2, 3]), [1, 3], &[3]),
        (Fixed(3, &[1, 3]), [2, 3], &[3]),
        (Fixed(3, &[]), [1, 3], &[3]),
    ];
    for (leaders, replicas, in_sync) in cases {
        let view = View {
            image: &cluster.image,
            leaders: &leaders,
            listener: LISTENER,
            controller_id: 1,
        };
        let expected = (&brokers(&replicas), &brokers(in_sync));
        let response = metadata(&view, &MetadataRequest::default().with_topics(None), 12);
        let shown = &response.topics[0].partitions[0];
        assert_eq!((&shown.replica_nodes, &shown.isr_nodes), expected);
        assert!(shown.error_code == 0 && shown.unknown_tagged_fields.is_empty());
        let response = describe_topic_partitions(&view, &DescribeTopicPartitionsRequest::default(), 10, |_| true);
        let shown = &response.topics[0].partitions[0];
        assert_eq!((&shown.replica_nodes, &shown.isr_nodes), expected);
    }
}

#[test]
fn a_reassignment_is_listed_and_cancelled_without_the_tie_breaker() {
    let mut cluster = with_pair(5);
    let before = tie_breaker(&cluster, "t", 0).unwrap();
    let new = if before == 3 { 4 } else { 3 };
    let listed = |cluster: &Cluster| {
        let request = ListPartitionReassignmentsRequest::default().with_topics(None);
        list_partition_reassignments(&cluster.image, &request).topics
    };
    assert_eq!(reassign(&mut cluster, &[&[1, 2, before]], None).0, 38);
    // Only the last target counts.
    assert_eq!(reassign(&mut cluster, &[&[1, before], &[1, new]], None).0, 0);
    let moving = listed(&cluster).remove(0).partitions.remove(0);
    assert_eq!(
        [moving.replicas, moving.adding_replicas, moving.removing_replicas],
        [brokers(&[1, new, 2]), brokers(&[new]), brokers(&[2])]
    );
    assert_eq!(reassign(&mut cluster, &[&[]], None).0, 0);
    let group = GroupId::new(cluster.image.topic("t").unwrap().id, 0);
    let epoch = cluster.image.partition(group).unwrap().partition_epoch;
    cluster.apply(settle(&cluster.image, group, epoch));
    assert_eq!(
        (listed(&cluster).len(), tie_breaker(&cluster, "t", 0)),
        (0, Some(before))
    );

    assert_eq!(
        reassign(&mut cluster, &[&[1, 2]], Some(TieBreakerChange::Leave(before))).0,
        0
    );
    assert!(tie_breaker(&cluster, "t", 0).is_some_and(|node| node != before));
    assert_eq!(
        (listed(&cluster).len(), reassign(&mut cluster, &[&[]], None).0),
        (0, 85)
    );
}

#[test]
fn failure_to_add_a_tie_breaker_reports_the_cause() {
    let add = |cluster: &mut Cluster| reassign(cluster, &[&[1, 2]], Some(TieBreakerChange::Add));
    assert!(add(&mut with_pair(2)).1.contains("no third broker"));
    let mut cluster = with_pair(2);
    cluster.apply(register_broker(&cluster.image, &registration(3, 9092)));
    assert_eq!((add(&mut cluster).0, tie_breaker(&cluster, "t", 0)), (0, Some(3)));
}
