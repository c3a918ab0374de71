//! The leaders that brokers report, including brokers that are partly or fully isolated.

use std::collections::BTreeSet;
use std::time::Duration;

use crash_tests::client::Connection;
use crash_tests::cluster::{Cluster, without_tie_breakers};
use kafka_protocol::messages::MetadataRequest;

use super::{
    TOPIC, await_in_sync, await_leader, create, elect_leader, error_code, fetch, fetch_by_topic_id, produce,
    without_rebalancing,
};

#[test]
fn not_leader_error_includes_leader_hint() {
    let cluster = Cluster::start(3, without_rebalancing);
    // With replication factor 3 the other brokers are followers. With 1 they have no replica.
    for replicas in [3, 1] {
        create(&cluster, TOPIC, 1, replicas, &[]);
        let partition = await_in_sync(&cluster, 1, replicas as usize);
        let (leader, id) = (partition.leader_id.0, cluster.describe(1, TOPIC).topic_id);
        for other in (1..=3).filter(|id| *id != leader) {
            cluster.await_topic(other, TOPIC, "all brokers know the leader", |topic| {
                let first = topic.partitions.first();
                topic.topic_id == id && first.is_some_and(|known| known.leader_id.0 == leader)
            });
            let answer = produce(&mut cluster.connect(other), 0, 1_000);
            let hint = &answer.responses[0].partition_responses[0].current_leader;
            assert_eq!(error_code(&answer), 6, "{answer:?}");
            assert_eq!((hint.leader_id.0, hint.leader_epoch), (leader, partition.leader_epoch));
            let endpoint = &answer.node_endpoints[0];
            let port = i32::from(cluster.address(leader).port());
            assert_eq!((endpoint.node_id.0, endpoint.port), (leader, port));

            let (data, answer) = fetch(&cluster, other, 0, "");
            if replicas == 1 {
                assert_eq!(data.error_code, 6, "{answer:?}");
                assert_eq!(data.current_leader.leader_id.0, leader);
                assert_eq!(
                    (answer.node_endpoints[0].node_id.0, answer.node_endpoints[0].port),
                    (leader, port)
                );
            }
            let missing = produce(&mut cluster.connect(other), 9, 1_000);
            assert_eq!(error_code(&missing), 3, "there is no such partition: {missing:?}");
        }
        cluster.connect(1).delete_topic(TOPIC).expect("the topic exists");
        cluster.await_topic(1, TOPIC, "the topic is deleted", |topic| topic.error_code == 3);
    }
    cluster.stop();
}

/// librdkafka leaves the wrong broker only if Metadata reports a different leader than before.
#[test]
fn metadata_hides_leader_once_from_client_stuck_on_wrong_broker() {
    let cluster = Cluster::start(3, without_rebalancing);
    create(&cluster, TOPIC, 1, 1, &[]);
    let led = await_in_sync(&cluster, 1, 1);
    let (leader, epoch) = (led.leader_id.0, led.leader_epoch);
    let id = cluster.describe(1, TOPIC).topic_id;
    let producing = |connection: &mut Connection| error_code(&produce(connection, 0, 1_000));
    let fetching = |connection: &mut Connection| fetch_by_topic_id(connection, id, 0, "").0.error_code;
    for ask in [&producing as &dyn Fn(&mut Connection) -> i16, &fetching] {
        let mut connection = cluster.connect(leader % 3 + 1);
        for named in [leader, -1, leader] {
            cluster.wait_until("the response changes", || {
                assert_ne!(ask(&mut connection), 0);
                let all = MetadataRequest::default().with_topics(None);
                let topics = connection.call(&all).expect("a response").topics;
                let mut partitions = topics.iter().flat_map(|it| &it.partitions);
                let is_named = partitions.any(|it| (it.leader_id.0, it.leader_epoch) == (named, epoch));
                is_named.then_some(()).ok_or(format!("{topics:?}"))
            });
        }
    }
    cluster.stop();
}

/// On leader epoch -1, librdkafka discards its epoch and revalidates its position, which can skip records.
#[test]
fn leaderless_partition_reports_last_leader_epoch() {
    let mut cluster = Cluster::start(3, |id| [without_rebalancing(id), vec![without_tie_breakers()]].concat());
    create(&cluster, TOPIC, 1, 2, &[]);
    let led = await_in_sync(&cluster, 1, 2);
    // One of the other two brokers has a replica, and one has none.
    let others: Vec<i32> = (1..=3).filter(|id| *id != led.leader_id.0).collect();
    for at in &others {
        await_in_sync(&cluster, *at, 2);
    }
    cluster.kill(led.leader_id.0);
    for at in others {
        cluster.await_topic(at, TOPIC, "the partition is leaderless at its last epoch", |topic| {
            let reported = &topic.partitions[0];
            reported.leader_id.0 == -1 && reported.leader_epoch >= led.leader_epoch
        });
    }
    cluster.restart(led.leader_id.0);
    cluster.stop();
}

#[test]
fn elect_leaders_moves_leadership_to_preferred_replica() {
    const PREFERRED: i8 = 0;
    const UNCLEAN: i8 = 1;
    let mut cluster = Cluster::start(3, without_rebalancing);
    create(&cluster, TOPIC, 1, 3, &[]);
    cluster.await_healthy();
    let first = await_in_sync(&cluster, 1, 3).replica_nodes[0].0;
    let others: Vec<i32> = (1..=3).filter(|id| *id != first).collect();
    cluster.kill(first);
    cluster.await_topic(others[0], TOPIC, "another broker is the leader", |topic| {
        others.contains(&topic.partitions[0].leader_id.0)
    });
    await_in_sync(&cluster, others[0], 2);
    assert_eq!(
        elect_leader(&cluster, others[0], PREFERRED),
        80,
        "the preferred replica is down"
    );
    assert_eq!(elect_leader(&cluster, others[0], UNCLEAN), 84, "there is a leader");
    cluster.restart(first);
    for at in 1..=3 {
        await_in_sync(&cluster, at, 3);
    }
    // The request also works on a broker that is neither the leader nor the preferred replica.
    let led_by = cluster.describe(1, TOPIC).partitions[0].leader_id.0;
    let asked = others.into_iter().find(|id| *id != led_by).expect("three brokers");
    assert_ne!(led_by, first);
    assert_eq!(elect_leader(&cluster, asked, PREFERRED), 0);
    assert_eq!(cluster.describe(asked, TOPIC).partitions[0].leader_id.0, first);
    assert_eq!(elect_leader(&cluster, asked, PREFERRED), 84);
    cluster.stop();
}

#[test]
fn isolated_broker_reports_other_brokers_as_leaders() {
    let cluster = Cluster::start(3, |_| Vec::new());
    crash_tests::cluster::create_topic(cluster.any_addr(), "apart", (3, 3), &[]);
    // Metadata shows the leaders before they have reported to all nodes. `cluster status` is based on those reports.
    let mut status = std::process::Command::new(crash_tests::binary::weir().unwrap());
    status
        .args(["cluster", "status"])
        .env("WEIR_BOOTSTRAP", cluster.address(1).to_string());
    let begun = std::time::Instant::now();
    while String::from_utf8_lossy(&status.output().unwrap().stdout).contains("apart-") {
        assert!(
            begun.elapsed() < crash_tests::cluster::MAX_WAIT,
            "the leaders sent no reports"
        );
        std::thread::sleep(Duration::from_millis(50));
    }
    cluster.pause(2);
    cluster.pause(3);
    // Wait until every replica on broker 1 has lost its leader.
    std::thread::sleep(Duration::from_secs(3));
    cluster.await_topic(1, "apart", "all partitions still list a leader", |topic| {
        topic.partitions.iter().all(|it| it.leader_id.0 > 1)
    });
    cluster.resume(2);
    cluster.resume(3);
    cluster.stop();
}

/// Otherwise a client that always asks this broker would be stuck on a former leader.
#[test]
fn isolated_broker_rotates_through_possible_leaders() {
    let cluster = Cluster::start(3, without_rebalancing);
    create(&cluster, TOPIC, 1, 3, &[]);
    let coordinator = |at: i32| {
        let found = cluster.connect(at).find_coordinator("readers");
        let (_, port) = found.map_err(|error| error.to_string())?;
        let is_there = |id: &i32| i32::from(cluster.address(*id).port()) == port;
        Ok((1..=3).find(is_there).expect("the port belongs to a broker"))
    };
    cluster.wait_until("there is a coordinator", || coordinator(1));
    cluster.await_healthy();
    let busy = [
        await_leader(&cluster),
        cluster.wait_until("the coordinator is still available", || coordinator(1)),
    ];
    let (alone, others): (Vec<i32>, Vec<i32>) = {
        let idle = (1..=3).find(|id| !busy.contains(id));
        (1..=3).partition(|id| Some(*id) == idle)
    };
    others.iter().for_each(|id| cluster.pause(*id));
    let mut named = BTreeSet::new();
    cluster.wait_until("each is named as leader and as coordinator", || {
        named.insert(("leader", cluster.describe(alone[0], TOPIC).partitions[0].leader_id.0));
        named.insert(("coordinator", coordinator(alone[0])?));
        let is_named = |id: &i32| named.contains(&("leader", *id)) && named.contains(&("coordinator", *id));
        others.iter().all(is_named).then_some(()).ok_or(format!("{named:?}"))
    });
    others.iter().for_each(|id| cluster.resume(*id));
}

#[test]
fn unreachable_leader_is_learned_through_gossip() {
    let mut cluster = Cluster::start(3, without_rebalancing);
    create(&cluster, TOPIC, 3, 1, &[]);
    let metadata = cluster.connect(1).call(&MetadataRequest::default());
    let witness = metadata.expect("a response").controller_id.0;
    let (leader, deaf) = (witness % 3 + 1, (witness + 1) % 3 + 1);
    // Restart the leader in a new epoch, with a wrong address for one peer.
    cluster.kill(leader);
    let right = cluster.peer_address(deaf);
    let wrong = format!("{}:{}", right.ip(), right.port() + 1);
    for (_, value) in &mut cluster.options(leader).settings {
        *value = value.replace(&right.to_string(), &wrong);
    }
    cluster.restart(leader);
    let epoch_at = |at: i32| {
        let partitions = cluster.describe(at, TOPIC).partitions;
        let led = partitions.iter().find(|it| it.leader_id.0 == leader);
        led.map(|it| it.leader_epoch).ok_or(format!("{partitions:?}"))
    };
    cluster.wait_until("both brokers report the same epoch", || {
        let epochs = (epoch_at(leader)?, epoch_at(deaf)?);
        (epochs.0 == epochs.1).then_some(()).ok_or(format!("{epochs:?}"))
    });
}

#[test]
fn a_stopped_broker_leaves_the_metadata_before_its_session_expires() {
    let mut cluster = Cluster::start(3, |_| vec![("broker.session.timeout.ms", "600000".to_owned())]);
    let await_brokers = |cluster: &Cluster, expected: &[i32]| {
        cluster.wait_until("Metadata lists the running brokers", || {
            let request = MetadataRequest::default().with_topics(None);
            let brokers = cluster.connect(1).call(&request).unwrap().brokers;
            let ids: BTreeSet<_> = brokers.iter().map(|broker| broker.node_id.0).collect();
            ids.iter().eq(expected).then_some(()).ok_or(format!("{ids:?}"))
        });
    };
    // Broker 3 is the only replica of one of these partitions, so it remains the last known leader.
    create(&cluster, "single", 3, 1, &[]);
    // Broker 3 transfers the leadership of these partitions just before it exits.
    create(&cluster, TOPIC, 6, 3, &[]);
    cluster.await_healthy();
    cluster.stop_node(3);
    await_brokers(&cluster, &[1, 2]);
    cluster.restart(3);
    await_brokers(&cluster, &[1, 2, 3]);
    cluster.stop();
}

/// librdkafka's `send_offsets_to_transaction` can hang if its coordinator leaves the list of brokers during the failover.
#[test]
fn a_crashed_leader_stays_in_the_metadata_until_its_session_expires() {
    let mut cluster = Cluster::start(3, |id| {
        let mut settings = without_rebalancing(id);
        settings.push(("broker.session.timeout.ms", "600000".to_owned()));
        settings
    });
    create(&cluster, TOPIC, 1, 3, &[]);
    let crashed = await_leader(&cluster);
    cluster.await_healthy();
    cluster.kill(crashed);
    let elected = cluster.wait_until("a survivor leads", || {
        let leads = |id: &i32| cluster.describe(*id, TOPIC).partitions[0].leader_id.0 == *id;
        cluster.running().into_iter().find(leads).ok_or_else(String::new)
    });
    let request = MetadataRequest::default().with_topics(None);
    let brokers = cluster.connect(elected).call(&request).unwrap().brokers;
    let ids: BTreeSet<_> = brokers.iter().map(|broker| broker.node_id.0).collect();
    assert_eq!(ids, BTreeSet::from([1, 2, 3]));
    cluster.restart(crashed);
    cluster.stop();
}
