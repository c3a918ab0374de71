//! What producers are answered while replicas are away, and leaders change.

use std::collections::BTreeSet;
use std::time::Instant;

use crash_tests::client::{Acks, ClientError, Connection, LATEST};
use crash_tests::cluster::{Cluster, PATIENCE, create_topic};
use crash_tests::payload;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::CreatePartitionsRequest;
use kafka_protocol::messages::IncrementalAlterConfigsRequest;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use storage::compression::Codec;

use super::{
    TIMESTAMP, TOPIC, await_in_sync, await_leader, batch, code_of, create, elect, name, produce, text,
    without_rebalancing,
};

fn set(cluster: &Cluster, at: i32, setting: &str, value: &str) {
    let config = AlterableConfig::default()
        .with_name(text(setting))
        .with_value(Some(text(value)));
    let topic = AlterConfigsResource::default()
        .with_resource_type(2)
        .with_resource_name(text(TOPIC))
        .with_configs(vec![config]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![topic]);
    let answer = cluster.connect(at).call(&request).expect("an answer");
    assert_eq!(answer.responses[0].error_code, 0, "{answer:?}");
}

#[test]
fn acks_all_needs_as_many_replicas_as_are_asked_for() {
    let mut cluster = Cluster::start(3, without_rebalancing);
    create(&cluster, TOPIC, 1, 3, &[("min.insync.replicas", "3")]);
    let leader = await_leader(&cluster);
    let mut connection = cluster.connect(leader);
    assert_eq!(code_of(&produce(&mut connection, 0, 10_000)), 0);

    // One that is only just away still counts: the batch is there, and nobody says that three have it.
    let away = leader % 3 + 1;
    cluster.pause(away);
    let answer = produce(&mut connection, 0, 30_000);
    assert_eq!(code_of(&answer), 20, "{answer:?}");
    assert_eq!(connection.list_offset(TOPIC, 0, LATEST).expect("it is led"), 2);
    cluster.resume(away);
    await_in_sync(&cluster, leader, 3);
    assert_eq!(code_of(&produce(&mut connection, 0, 10_000)), 0);

    cluster.kill(away);
    await_in_sync(&cluster, leader, 2);
    assert_eq!(code_of(&produce(&mut connection, 0, 10_000)), 19);
    assert_eq!(
        connection.list_offset(TOPIC, 0, LATEST).expect("it is led"),
        3,
        "nothing was appended"
    );
    connection
        .produce(TOPIC, 0, batch(1), Acks::Leader)
        .expect("who asks for less is served");
    set(&cluster, leader, "min.insync.replicas", "2");
    assert_eq!(code_of(&produce(&mut connection, 0, 10_000)), 0, "it acts at once");
    cluster.restart(away);
    await_in_sync(&cluster, leader, 3);
    cluster.stop();
}

/// The code with which the topic's partition is answered.
#[test]
fn the_next_leader_knows_a_repeat_of_a_batch_before_the_last_five() {
    let mut cluster = Cluster::start(3, without_rebalancing);
    create(&cluster, TOPIC, 1, 3, &[]);
    let identity = cluster.identity();
    // The offset that it gets, or the error.
    let send = |cluster: &Cluster, sequence: i32| {
        let batch = payload::batch(
            0,
            sequence as u64,
            1,
            Some((identity, sequence)),
            Codec::None,
            TIMESTAMP,
        );
        cluster.await_that("a leader answers", || {
            let mut told = cluster.running().into_iter().map(|id| {
                match cluster.connect(id).produce(TOPIC, 0, batch.clone(), Acks::All) {
                    Ok(offset) => Some(Ok(offset)),
                    Err(ClientError::Refused {
                        code: code @ 45..=46, ..
                    }) => Some(Err(code)),
                    Err(_) => None,
                }
            });
            told.find_map(|told| told).ok_or_else(|| "none leads".to_owned())
        })
    };
    // It begins with 1, as where its first batch was lost on the way.
    for sequence in 1..=8 {
        assert_eq!(send(&cluster, sequence), Ok(i64::from(sequence) - 1));
    }
    cluster.kill(await_leader(&cluster));
    let told = [0, 1, 3, 4, 10, 9].map(|sequence| send(&cluster, sequence));
    assert_eq!(told, [Err(45), Err(46), Err(46), Ok(3), Err(45), Ok(8)]);
}

/// Told of a gap, librdkafka sends anew, under other numbers, what other partitions have not answered yet and may have written.
#[test]
fn a_batch_behind_one_that_went_with_an_earlier_lead_is_told_to_come_again() {
    let mut cluster = Cluster::start(3, without_rebalancing);
    create(&cluster, TOPIC, 1, 3, &[]);
    let identity = cluster.identity();
    let leader = await_in_sync(&cluster, 1, 3).replica_nodes[0].0;
    let give_lead = |cluster: &Cluster| {
        cluster.await_that("the preferred replica leads", || {
            let code = elect(cluster, leader, 0);
            (await_leader(cluster) == leader).then_some(()).ok_or(format!("{code}"))
        });
    };
    give_lead(&cluster);
    let mut connection = cluster.connect(leader);
    let mut send = |sequence: i32| {
        let numbered = Some((identity, sequence));
        let batch = payload::batch(0, sequence as u64, 1, numbered, Codec::None, TIMESTAMP);
        match connection.produce(TOPIC, 0, batch, Acks::All) {
            Ok(offset) => Ok(offset),
            Err(ClientError::Refused { code, .. }) => Err(code),
            Err(other) => panic!("{other}"),
        }
    };
    cluster.await_that("it takes batches", || send(0).map_err(|code| code.to_string()));

    // The leader alone gets the next one, and the others go on without it.
    let others: Vec<i32> = (1..=3).filter(|id| *id != leader).collect();
    others.iter().for_each(|id| cluster.pause(*id));
    assert!(send(1).is_err());
    others.iter().for_each(|id| cluster.kill(*id));
    cluster.pause(leader);
    cluster.start_together(&others);
    cluster.await_that("another takes batches", || {
        let take = |id: &i32| cluster.connect(*id).produce(TOPIC, 0, batch(9), Acks::All).ok();
        others.iter().find_map(take).ok_or("none leads".to_owned())
    });
    cluster.resume(leader);
    give_lead(&cluster);

    assert!(matches!(send(2), Err(6 | 19)));
    let mut offset = |it| cluster.await_that("it is taken", || send(it).map_err(|code| code.to_string()));
    assert_eq!(offset(1) + 1, offset(2));
    cluster.stop();
}

/// Producers hash keys by the partition count. With one replica each, most partitions are remote at every broker.
#[test]
fn metadata_never_has_only_some_of_the_partitions_that_are_being_created() {
    let cluster = Cluster::start(3, without_rebalancing);
    for topic in ["a", "b", "c", "d"] {
        let counts_until = |last: usize, change: &(dyn Fn() + Sync)| {
            let (mut counts, begun) = (BTreeSet::new(), Instant::now());
            std::thread::scope(|scope| {
                scope.spawn(change);
                loop {
                    let now = [1, 2, 3].map(|at| cluster.describe(at, topic).partitions.len());
                    counts.extend(now);
                    if now == [last; 3] {
                        break counts;
                    }
                    assert!(begun.elapsed() < PATIENCE, "{now:?}");
                }
            })
        };
        let address = cluster.address(1);
        let counts = counts_until(12, &|| create_topic(address, topic, (12, 1), &[]));
        assert!(counts.is_subset(&[0, 12].into()), "{counts:?}");

        let grown = CreatePartitionsTopic::default()
            .with_name(name(topic))
            .with_count(24)
            .with_assignments(None);
        let request = CreatePartitionsRequest::default()
            .with_topics(vec![grown])
            .with_timeout_ms(30_000);
        let grow = || Connection::open(address).unwrap().call(&request).unwrap().results[0].error_code;
        let counts = counts_until(24, &|| while grow() == ResponseError::NotController.code() {});
        assert!(counts.is_subset(&[12, 24].into()), "{counts:?}");
    }
}
