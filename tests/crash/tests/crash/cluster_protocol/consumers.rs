//! Fetching from followers, and the prevention of stale reads.

use std::thread::sleep;
use std::time::{Duration, Instant};

use crash_tests::client::{Acks, ClientError, EARLIEST};
use crash_tests::cluster::{Cluster, Setting};
use kafka_protocol::messages::{DescribeQuorumRequest, describe_quorum_request};

use super::{
    TOPIC, await_in_sync, await_leader, batch, create, error_code, fetch, produce, topic_name, without_rebalancing,
};

/// Puts brokers 1 and 2 in rack `a`, and 3 and 4 in rack `b`.
fn rack_settings(id: i32) -> Vec<Setting> {
    let selector = "org.apache.kafka.common.replica.RackAwareReplicaSelector";
    vec![
        ("broker.rack", if id <= 2 { "a" } else { "b" }.to_owned()),
        ("replica.selector.class", selector.to_owned()),
        // Whichever replica wins the first election has to remain the leader.
        ("auto.leader.rebalance.enable", "false".to_owned()),
        crash_tests::cluster::without_tie_breakers(),
    ]
}

#[test]
fn replica_placement_and_fetching_are_rack_aware() {
    let cluster = Cluster::start(4, rack_settings);
    create(&cluster, TOPIC, 8, 2, &[]);
    let topic = cluster.await_topic(1, TOPIC, "all partitions have leaders", |topic| {
        let partitions = &topic.partitions;
        partitions.len() == 8 && partitions.iter().all(|it| it.isr_nodes.len() == 2)
    });
    for partition in &topic.partitions {
        let racks: Vec<bool> = partition.replica_nodes.iter().map(|id| id.0 <= 2).collect();
        assert_ne!(racks[0], racks[1], "{partition:?}");
    }

    let leader = topic.partitions[0].leader_id.0;
    let replicas = &topic.partitions[0].replica_nodes;
    let follower = replicas
        .iter()
        .find(|id| id.0 != leader)
        .expect("there are two replicas")
        .0;
    let rack = |id: i32| if id <= 2 { "a" } else { "b" };
    let mut connection = cluster.connect(leader);
    cluster.wait_until("the leader accepts writes", || {
        let produced = connection.produce(TOPIC, 0, batch(0), Acks::All);
        produced.map_err(|error| error.to_string())
    });
    // The leader serves consumers in its own rack, without a rack, or in a rack without a replica.
    for near in [rack(leader), "", "c"] {
        let (data, _) = fetch(&cluster, leader, 0, near);
        assert_eq!((data.error_code, data.preferred_read_replica.0), (0, -1), "{near}");
        assert!(data.records.is_some_and(|records| !records.is_empty()));
    }
    // Retry, because a new topic's replicas are in the ISR before they have contacted the leader.
    let data = cluster.wait_until("the leader returns a preferred read replica", || {
        let (data, answer) = fetch(&cluster, leader, 0, rack(follower));
        assert_eq!(data.error_code, 0, "{answer:?}");
        let is_named = data.preferred_read_replica.0 == follower;
        is_named.then_some(data).ok_or(format!("{answer:?}"))
    });
    assert!(data.records.is_none_or(|records| records.is_empty()));
    let begun = Instant::now();
    loop {
        let (data, answer) = fetch(&cluster, follower, 0, rack(follower));
        assert_eq!(data.error_code, 0, "{answer:?}");
        if data.records.is_some_and(|records| !records.is_empty()) {
            break;
        }
        assert!(
            begun.elapsed() < Duration::from_secs(10),
            "the follower returned no records"
        );
    }
    // A follower waits at its log end and returns OFFSET_NOT_AVAILABLE beyond it. Only the leader returns
    // OFFSET_OUT_OF_RANGE.
    assert_eq!(fetch(&cluster, follower, 1, rack(follower)).0.error_code, 0);
    assert_eq!(fetch(&cluster, follower, 50, rack(follower)).0.error_code, 78);
    assert_eq!(fetch(&cluster, leader, 50, rack(follower)).0.error_code, 1);

    // Three of the four nodes are metadata voters.
    let asked = describe_quorum_request::TopicData::default()
        .with_topic_name(topic_name("__cluster_metadata"))
        .with_partitions(vec![describe_quorum_request::PartitionData::default()]);
    let request = DescribeQuorumRequest::default().with_topics(vec![asked]);
    let begun = Instant::now();
    loop {
        let answer = cluster.connect(2).call(&request).expect("a response");
        let quorum = &answer.topics[0].partitions[0];
        let members = quorum.current_voters.iter().chain(&quorum.observers);
        let has_all = members
            .clone()
            .all(|member| member.log_end_offset >= quorum.high_watermark && member.last_caught_up_timestamp > 0);
        if (quorum.current_voters.len(), quorum.observers.len()) == (3, 1) && has_all {
            assert!(members.clone().all(|it| !it.replica_directory_id.is_nil()));
            assert_eq!(answer.nodes.len(), 3);
            break;
        }
        assert!(begun.elapsed() < Duration::from_secs(60), "{answer:?}");
        sleep(Duration::from_millis(100));
    }
    cluster.stop();
}

#[test]
fn isolated_leader_serves_no_stale_reads() {
    let cluster = Cluster::start(3, without_rebalancing);
    create(&cluster, TOPIC, 1, 3, &[]);
    await_in_sync(&cluster, 1, 3);
    let group = "g";
    let committed = crash_tests::client::Committed {
        offset: 7,
        metadata: String::new(),
    };
    let begun = Instant::now();
    let coordinator = loop {
        let found = cluster.connect(1).find_coordinator(group);
        let found = found.ok().and_then(|(_, port)| {
            let id = (1..=3).find(|id| i32::from(cluster.address(*id).port()) == port)?;
            cluster.connect(id).commit(group, TOPIC, &[0], &committed).ok()?;
            Some(id)
        });
        match found {
            Some(id) => break id,
            None => sleep(Duration::from_millis(50)),
        }
        assert!(
            begun.elapsed() < Duration::from_secs(60),
            "the group has no coordinator"
        );
    };
    let mut connection = cluster.connect(coordinator);
    assert_eq!(
        connection
            .committed(group, TOPIC, &[0])
            .expect("the broker is the coordinator"),
        std::slice::from_ref(&committed)
    );
    let others = |id: i32| (1..=3).filter(move |other| *other != id);
    others(coordinator).for_each(|id| cluster.pause(id));
    match connection.committed(group, TOPIC, &[0]) {
        Err(ClientError::Refused { code: 16, .. }) => {}
        other => panic!("{other:?}"),
    }
    others(coordinator).for_each(|id| cluster.resume(id));

    // An unconfirmed leader must not return OFFSET_OUT_OF_RANGE: the consumer may have read further from a newer
    // leader.
    let leader = await_leader(&cluster);
    others(leader).for_each(|id| cluster.pause(id));
    assert_eq!(fetch(&cluster, leader, 50, "").0.error_code, 6);
    others(leader).for_each(|id| cluster.resume(id));

    // A producer gets REQUEST_TIMED_OUT (outcome unknown) well before its own timeout.
    let leader = await_leader(&cluster);
    let mut connection = cluster.connect(leader);
    others(leader).for_each(|id| cluster.pause(id));
    let begun = Instant::now();
    assert_eq!(error_code(&produce(&mut connection, 0, 60_000)), 7);
    assert!(begun.elapsed() < Duration::from_secs(30), "{:?}", begun.elapsed());
    others(leader).for_each(|id| cluster.resume(id));
    // The cluster recovers with the committed offset intact.
    let begun = Instant::now();
    loop {
        let of_any = |id: i32| {
            let mut connection = cluster.connect(id);
            (
                connection.committed(group, TOPIC, &[0]).ok(),
                connection.list_offset(TOPIC, 0, EARLIEST).ok(),
            )
        };
        let (found, starts): (Vec<_>, Vec<_>) = (1..=3).map(of_any).unzip();
        if found.contains(&Some(vec![committed.clone()])) && starts.contains(&Some(0)) {
            break;
        }
        assert!(begun.elapsed() < Duration::from_secs(60), "{found:?} {starts:?}");
        sleep(Duration::from_millis(50));
    }
    cluster.stop();
}
