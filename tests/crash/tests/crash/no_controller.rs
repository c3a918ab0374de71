//! A cluster without a working controller, because two of the three metadata voters are down.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use crash_tests::cluster::{Cluster, create_topic};
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{
    CreateTopicsRequest, DeleteTopicsRequest, DescribeQuorumRequest, FindCoordinatorRequest, InitProducerIdRequest,
    MetadataRequest, describe_quorum_response,
};
use kafka_protocol::protocol::StrBytes;

/// Each of these requests would wait 3 s or more for a controller if it waited at all.
const REQUESTS: u32 = 20;

fn quorum(cluster: &Cluster) -> describe_quorum_response::PartitionData {
    let topic = TopicData::default()
        .with_topic_name(StrBytes::from_static_str("__cluster_metadata").into())
        .with_partitions(vec![PartitionData::default()]);
    let request = DescribeQuorumRequest::default().with_topics(vec![topic]);
    let answer = cluster.connect(1).call(&request).unwrap();
    answer.topics[0].partitions[0].clone()
}

fn voters(cluster: &Cluster) -> Vec<i32> {
    let voters = quorum(cluster).current_voters;
    voters.iter().map(|voter| voter.replica_id.0).collect()
}

fn new_producer_id(cluster: &Cluster, node: i32) -> i64 {
    let request = InitProducerIdRequest::default().with_transactional_id(None);
    cluster.wait_until("a producer gets an id", || {
        let response = cluster.connect(node).call(&request).unwrap();
        let is_given = response.error_code == 0;
        is_given
            .then_some(response.producer_id.0)
            .ok_or_else(|| format!("{response:?}"))
    })
}

#[test]
fn without_a_controller_a_restarted_broker_serves_and_no_request_blocks() {
    let mut cluster = Cluster::start(4, |_| Vec::new());
    create_topic(cluster.any_addr(), "t", (4, 1), &[]);
    cluster.await_healthy();
    let [first, second, survivor] = voters(&cluster)[..] else {
        panic!("there are three voters");
    };
    let mut ids = BTreeSet::new();
    for node in 1..=4 {
        assert!(ids.insert(new_producer_id(&cluster, node)));
    }
    cluster.kill(first);
    cluster.kill(second);
    let listener = format!("PLAINTEXT://{}", cluster.address(survivor));
    cluster.stop_node(survivor);
    cluster
        .options(survivor)
        .settings
        .push(("listeners".to_owned(), listener));
    cluster.restart(survivor);
    cluster.await_topic(survivor, "t", "the broker leads its partition", |topic| {
        topic.partitions.iter().any(|it| it.leader_id.0 == survivor)
    });

    let unknown = MetadataRequestTopic::default().with_name(Some(StrBytes::from_static_str("new").into()));
    let create = MetadataRequest::default()
        .with_topics(Some(vec![unknown]))
        .with_allow_auto_topic_creation(true);
    let find = FindCoordinatorRequest::default().with_coordinator_keys(vec![StrBytes::from_static_str("group")]);
    let (mut connection, begun) = (cluster.connect(survivor), Instant::now());
    for _ in 0..REQUESTS {
        assert_ne!(connection.call(&create).unwrap().topics[0].error_code, 0);
        // The restarted broker gets part of the other broker's reserved producer ids.
        for node in cluster.running() {
            assert!(ids.insert(new_producer_id(&cluster, node)));
        }
        assert_ne!(connection.call(&find).unwrap().coordinators[0].error_code, 0);
    }
    assert!(begun.elapsed() < REQUESTS * Duration::from_secs(2));

    let health = cluster.run_cli(survivor, &["cluster", "health"]).unwrap_err();
    assert!(health.contains("there is no controller"), "{health}");
    let alter = ["config", "set", "retention.ms=-1", "--topic", "t", "--timeout", "20"];
    let refusal = cluster.run_cli(survivor, &alter).unwrap_err();
    assert!(refusal.contains("NOT_CONTROLLER"), "{refusal}");
    // A controller that this broker cannot reach could have deleted `t` and created `new`.
    let existing = CreatableTopic::default()
        .with_name(StrBytes::from_static_str("t").into())
        .with_num_partitions(1)
        .with_replication_factor(1);
    let created = connection
        .call(&CreateTopicsRequest::default().with_topics(vec![existing]))
        .unwrap();
    assert_eq!(created.topics[0].error_code, ResponseError::NotController.code());
    let missing = DeleteTopicState::default().with_name(Some(StrBytes::from_static_str("new").into()));
    let deleted = connection
        .call(&DeleteTopicsRequest::default().with_topics(vec![missing]))
        .unwrap();
    assert_eq!(deleted.responses[0].error_code, ResponseError::NotController.code());

    cluster.start_together(&[first, second]);
    cluster.await_healthy();
    for node in 1..=4 {
        assert!(ids.insert(new_producer_id(&cluster, node)));
    }
    cluster.wait_until("a metadata change succeeds", || cluster.run_cli(survivor, &alter));
    cluster.stop();
}

#[test]
fn controller_without_a_majority_does_not_report_an_uncommitted_topic() {
    let mut cluster = Cluster::start(3, |_| Vec::new());
    cluster.await_healthy();
    let controller = cluster.wait_until("all three nodes vote", || {
        let quorum = quorum(&cluster);
        let is_complete = quorum.current_voters.len() == 3;
        is_complete
            .then_some(quorum.leader_id.0)
            .ok_or_else(|| format!("{quorum:?}"))
    });
    let mut connection = cluster.connect(controller);
    let topic = CreatableTopic::default()
        .with_name(StrBytes::from_static_str("t").into())
        .with_num_partitions(1)
        .with_replication_factor(1);
    let request = CreateTopicsRequest::default()
        .with_topics(vec![topic])
        .with_timeout_ms(100);
    (1..=3)
        .filter(|node| *node != controller)
        .for_each(|node| cluster.kill(node));
    for _ in 0..2 {
        let code = connection.call(&request).unwrap().topics[0].error_code;
        let expected = [ResponseError::RequestTimedOut, ResponseError::NotController];
        assert!(expected.map(|it| it.code()).contains(&code), "{code}");
    }
    cluster.kill(controller);
}
