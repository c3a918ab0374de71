//! Produce responses while replicas are down and leaders change.

use std::collections::BTreeSet;
use std::time::Instant;

use crash_tests::client::{Acks, ClientError, Connection, LATEST};
use crash_tests::cluster::{Cluster, MAX_WAIT, create_topic};
use crash_tests::payload;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::CreatePartitionsRequest;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use storage::compression::Codec;

use super::settings::set_topic_config;
use super::{
    TIMESTAMP, TOPIC, await_in_sync, await_leader, batch, create, elect_leader, error_code, produce, topic_name,
    without_rebalancing,
};

#[test]
fn acks_all_enforces_min_insync_replicas() {
    let mut cluster = Cluster::start(3, without_rebalancing);
    create(&cluster, TOPIC, 1, 3, &[("min.insync.replicas", "3")]);
    let leader = await_leader(&cluster);
    let mut connection = cluster.connect(leader);
    assert_eq!(error_code(&produce(&mut connection, 0, 10_000)), 0);

    // A replica that just went down is still in the ISR, so the batch is appended and gets
    // NOT_ENOUGH_REPLICAS_AFTER_APPEND.
    let away = leader % 3 + 1;
    cluster.pause(away);
    let answer = produce(&mut connection, 0, 30_000);
    assert_eq!(error_code(&answer), 20, "{answer:?}");
    assert_eq!(
        connection
            .list_offset(TOPIC, 0, LATEST)
            .expect("the partition has a leader"),
        2
    );
    cluster.resume(away);
    await_in_sync(&cluster, leader, 3);
    assert_eq!(error_code(&produce(&mut connection, 0, 10_000)), 0);

    cluster.kill(away);
    await_in_sync(&cluster, leader, 2);
    assert_eq!(error_code(&produce(&mut connection, 0, 10_000)), 19);
    assert_eq!(
        connection
            .list_offset(TOPIC, 0, LATEST)
            .expect("the partition has a leader"),
        3,
        "nothing was appended"
    );
    connection
        .produce(TOPIC, 0, batch(1), Acks::Leader)
        .expect("acks=1 still succeeds");
    set_topic_config(&mut cluster.connect(leader), "min.insync.replicas", "2");
    assert_eq!(
        error_code(&produce(&mut connection, 0, 10_000)),
        0,
        "the setting applies immediately"
    );
    cluster.restart(away);
    await_in_sync(&cluster, leader, 3);
    cluster.stop();
}

#[test]
fn new_leader_detects_duplicate_older_than_last_five_batches() {
    let mut cluster = Cluster::start(3, without_rebalancing);
    create(&cluster, TOPIC, 1, 3, &[]);
    let identity = cluster.new_producer();
    // Returns the batch's offset or the error code.
    let send = |cluster: &Cluster, sequence: i32| {
        let batch = payload::batch(
            0,
            sequence as u64,
            1,
            Some((identity, sequence)),
            Codec::None,
            TIMESTAMP,
        );
        cluster.wait_until("a leader responds", || {
            let mut reported = cluster.running().into_iter().map(|id| {
                match cluster.connect(id).produce(TOPIC, 0, batch.clone(), Acks::All) {
                    Ok(offset) => Some(Ok(offset)),
                    Err(ClientError::Refused {
                        code: code @ 45..=46, ..
                    }) => Some(Err(code)),
                    Err(_) => None,
                }
            });
            reported
                .find_map(|reported| reported)
                .ok_or_else(|| "no leader".to_owned())
        })
    };
    // Start at sequence 1, as if the producer's first batch had been lost in transit.
    for sequence in 1..=8 {
        assert_eq!(send(&cluster, sequence), Ok(i64::from(sequence) - 1));
    }
    cluster.kill(await_leader(&cluster));
    let reported = [0, 1, 3, 4, 10, 9].map(|sequence| send(&cluster, sequence));
    assert_eq!(reported, [Err(45), Err(46), Err(46), Ok(3), Err(45), Ok(8)]);
}

/// On OUT_OF_ORDER_SEQUENCE_NUMBER, librdkafka resends other partitions' in-flight batches with new sequence numbers,
/// which can duplicate them.
#[test]
fn sequence_gap_caused_by_failover_gets_retriable_error() {
    let mut cluster = Cluster::start(3, without_rebalancing);
    create(&cluster, TOPIC, 1, 3, &[]);
    let identity = cluster.new_producer();
    let leader = await_in_sync(&cluster, 1, 3).replica_nodes[0].0;
    let give_lead = |cluster: &Cluster| {
        cluster.wait_until("the preferred replica leads", || {
            let code = elect_leader(cluster, leader, 0);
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
    cluster.wait_until("the leader accepts writes", || send(0).map_err(|code| code.to_string()));

    // Only the leader receives the next batch. The other brokers then elect a leader without it.
    let others: Vec<i32> = (1..=3).filter(|id| *id != leader).collect();
    others.iter().for_each(|id| cluster.pause(*id));
    assert!(send(1).is_err());
    others.iter().for_each(|id| cluster.kill(*id));
    cluster.pause(leader);
    cluster.start_together(&others);
    cluster.wait_until("a new leader accepts writes", || {
        let take = |id: &i32| cluster.connect(*id).produce(TOPIC, 0, batch(9), Acks::All).ok();
        others.iter().find_map(take).ok_or("no leader".to_owned())
    });
    cluster.resume(leader);
    give_lead(&cluster);

    assert!(matches!(send(2), Err(6 | 19)));
    let mut offset = |it| cluster.wait_until("the batch is accepted", || send(it).map_err(|code| code.to_string()));
    assert_eq!(offset(1) + 1, offset(2));
    cluster.stop();
}

/// Producers hash keys by the partition count. With one replica each, most partitions are remote at every broker.
#[test]
fn metadata_shows_new_partitions_atomically() {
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
                    assert!(begun.elapsed() < MAX_WAIT, "{now:?}");
                }
            })
        };
        let address = cluster.address(1);
        let counts = counts_until(12, &|| create_topic(address, topic, (12, 1), &[]));
        assert!(counts.is_subset(&[0, 12].into()), "{counts:?}");

        let grown = CreatePartitionsTopic::default()
            .with_name(topic_name(topic))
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
