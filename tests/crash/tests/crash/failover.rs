//! Kills the leaders of a three-broker cluster under idempotent producers. No acknowledged record may be lost,
//! duplicated or reordered, and producers must resume quickly. A broker that falls behind the log start offset catches
//! up by segment transfer.
//!
//! `WEIR_CLUSTER_KILLS` sets the number of kills.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{scope, sleep};
use std::time::{Duration, Instant, SystemTime};

use crash_tests::client::{Acks, ClientError, Connection, ProducerIdentity};
use crash_tests::cluster::{Addresses, Cluster, MAX_WAIT, create_topic, short_intervals, without_rebalancing};
use crash_tests::payload;
use crash_tests::stop_on_drop::StopOnDrop;
use crash_tests::summary::{Durations, from_env, print_status};
use kafka_protocol::messages::DeleteRecordsRequest;
use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_protocol::protocol::StrBytes;
use storage::compression::Codec;

const NODES: i32 = 3;
const PARTITIONS: i32 = 3;
const TOPIC: &str = "load";
const TIMESTAMP: i64 = 1_790_000_000_000;
/// About 350 kB per batch, for the segment transfer test.
const BATCH_LEN: u32 = 1_000;

/// An acknowledged batch: its base offset, first sequence number and record count.
struct Acknowledged {
    offset: i64,
    first: u64,
    count: u32,
}

fn now_ms() -> i64 {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap();
    now.as_millis() as i64
}

/// Waits until partition 0 has a leader that serves requests, and connects to it.
fn await_leader(addresses: &Addresses) -> Connection {
    let begun = Instant::now();
    loop {
        assert!(begun.elapsed() < MAX_WAIT, "no leader");
        if let Some(mut leader) = connect_to_leader(addresses, 0)
            && leader.list_offset(TOPIC, 0, -1).is_ok()
        {
            return leader;
        }
        sleep(Duration::from_millis(5));
    }
}

fn connect_to_leader(addresses: &Addresses, partition: i32) -> Option<Connection> {
    let leader = leader_of(addresses, partition)?;
    let address = addresses.lock().get(&leader).copied();
    Connection::open(address?).ok()
}

/// The partition's leader, if that node is running.
fn leader_of(addresses: &Addresses, partition: i32) -> Option<i32> {
    let known = addresses.lock().clone();
    for address in known.values() {
        let described = Connection::open(*address).and_then(|mut any| any.describe_topics(Some(&[TOPIC])));
        let Ok(topics) = described else { continue };
        let leader = topics.first()?.partitions.get(partition as usize)?.2;
        if known.contains_key(&leader) {
            return Some(leader);
        }
    }
    None
}

/// Produces batches one at a time, retrying each until it is acknowledged. Also returns the maximum latency.
fn write(
    addresses: &Addresses,
    partition: i32,
    identity: ProducerIdentity,
    stop: &AtomicBool,
) -> (Vec<Acknowledged>, Duration) {
    let (mut acknowledged, mut longest) = (Vec::new(), Duration::ZERO);
    let (mut connection, mut first) = (None, 0);
    while !stop.load(Ordering::Relaxed) {
        let count = 1 + (first % 5) as u32;
        let producer = Some((identity, first as i32));
        let batch = payload::batch(partition as u32, first, count, producer, Codec::None, TIMESTAMP);
        let begun = Instant::now();
        let offset = loop {
            assert!(begun.elapsed() < MAX_WAIT, "partition {partition} accepts no writes");
            let Some(leader) = connection.as_mut() else {
                connection = connect_to_leader(addresses, partition);
                if connection.is_none() {
                    sleep(Duration::from_millis(5));
                }
                continue;
            };
            let produced: Result<i64, ClientError> = leader.produce(TOPIC, partition, batch.clone(), Acks::All);
            match produced {
                Ok(offset) => break offset,
                Err(_) => {
                    connection = None;
                    sleep(Duration::from_millis(5));
                }
            }
        };
        longest = longest.max(begun.elapsed());
        acknowledged.push(Acknowledged { offset, first, count });
        first += u64::from(count);
    }
    (acknowledged, longest)
}

/// Returns the log start offset, and each record's offset by sequence number.
fn read(connection: &mut Connection, partition: i32) -> Result<(i64, BTreeMap<u64, i64>), ClientError> {
    let mut found = BTreeMap::new();
    let beginning = connection.list_offset(TOPIC, partition, -2)?;
    let mut next = beginning;
    loop {
        let fetched = connection.fetch(TOPIC, partition, next, 100)?;
        for record in fetched
            .batches
            .iter()
            .flat_map(|batch| &batch.records)
            .filter(|it| it.offset >= next)
        {
            let (_, sequence) = payload::identify(record).expect("the workload wrote this record");
            assert_eq!(
                found.insert(sequence, record.offset),
                None,
                "record {sequence} of {partition} is duplicated"
            );
        }
        let Some(last) = fetched.batches.last() else {
            return Ok((beginning, found));
        };
        next = last.header.next_offset();
    }
}

/// Verifies the partition against the acknowledged batches and returns its log start offset.
fn check(addresses: &Addresses, partition: i32, acknowledged: &[Acknowledged]) -> i64 {
    let begun = Instant::now();
    // Retry, because the leader and the log start offset can change during the read.
    let (beginning, found) = loop {
        match connect_to_leader(addresses, partition).map(|mut leader| read(&mut leader, partition)) {
            Some(Ok(read)) => break read,
            other => assert!(begun.elapsed() < MAX_WAIT, "cannot read {partition}: {other:?}"),
        }
        sleep(Duration::from_millis(50));
    };
    for Acknowledged { offset, first, count } in acknowledged.iter().filter(|it| it.offset >= beginning) {
        for (place, sequence) in (*first..first + u64::from(*count)).enumerate() {
            let at = found.get(&sequence).copied();
            assert_eq!(
                at,
                Some(offset + place as i64),
                "acknowledged record {sequence} of {partition}"
            );
        }
    }
    assert!(found.values().is_sorted(), "partition {partition} is out of order");
    beginning
}

#[test]
fn acknowledged_records_survive_leader_kills() {
    let kills: u32 = from_env("WEIR_CLUSTER_KILLS", 6);
    let mut cluster = Cluster::start(NODES, short_intervals);
    create_topic(
        cluster.any_addr(),
        TOPIC,
        (PARTITIONS, 3),
        &[("segment.bytes", "1048576"), ("retention.ms", "-1")],
    );
    let ends = AtomicBool::new(false);
    let (mut failovers, mut written) = (Durations::default(), 0);
    scope(|scope| {
        let _ending = StopOnDrop(&ends);
        let writers: Vec<_> = (0..PARTITIONS)
            .map(|partition| {
                let (addresses, identity, ends) = (cluster.addresses.clone(), cluster.new_producer(), &ends);
                scope.spawn(move || write(&addresses, partition, identity, ends))
            })
            .collect();
        for kill in 0..kills {
            sleep(Duration::from_millis(1_500));
            let id = 1 + kill as i32 % NODES;
            cluster.kill(id);
            // Measure the time until every partition has a working leader.
            let killed = Instant::now();
            while (0..PARTITIONS).any(|partition| {
                let found = connect_to_leader(&cluster.addresses, partition);
                found.is_none_or(|mut leader| leader.list_offset(TOPIC, partition, -1).is_err())
            }) {
                assert!(
                    killed.elapsed() < MAX_WAIT,
                    "no new leaders: see {}",
                    cluster.dir().display()
                );
            }
            failovers.push(killed.elapsed());
            cluster.restart(id);
        }
        // A graceful shutdown transfers leadership first. It returns to the preferred replica after the restart.
        for id in 1..=NODES {
            cluster.stop_node(id);
            cluster.restart(id);
        }
        cluster.await_preferred_leaders();
        ends.store(true, Ordering::Relaxed);
        let mut slowest = Durations::default();
        for (partition, writer) in (0..).zip(writers) {
            let (acknowledged, longest) = writer.join().unwrap();
            slowest.push(longest);
            written += acknowledged.len();
            assert_eq!(check(&cluster.addresses, partition, &acknowledged), 0);
        }
        print_status(&format!(
            "{kills} kills, {written} acknowledged batches; failover times {failovers}, slowest responses {slowest} \
             (min/median/max)"
        ));
    });
    assert!(written > 100, "too few writes: {written}");
    cluster.stop();
}

#[test]
fn follower_behind_log_start_catches_up_by_segment_transfer() {
    let mut cluster = Cluster::start(NODES, short_intervals);
    create_topic(
        cluster.any_addr(),
        TOPIC,
        (PARTITIONS, 3),
        &[("segment.bytes", "1048576"), ("retention.bytes", "2097152")],
    );
    let identity = cluster.new_producer();
    let dir = cluster.dir().display().to_string();
    let mut first = 0;
    let mut write = |addresses: &Addresses, batches: u32| {
        let mut acknowledged = Vec::new();
        for _ in 0..batches {
            let batch = payload::batch(
                0,
                first,
                BATCH_LEN,
                Some((identity, first as i32)),
                Codec::None,
                now_ms(),
            );
            let begun = Instant::now();
            let offset = loop {
                assert!(begun.elapsed() < MAX_WAIT, "the partition accepts no writes: see {dir}");
                let written =
                    connect_to_leader(addresses, 0).map(|mut it| it.produce(TOPIC, 0, batch.clone(), Acks::All));
                match written {
                    Some(Ok(offset)) => break offset,
                    _ => sleep(Duration::from_millis(5)),
                }
            };
            acknowledged.push(Acknowledged {
                offset,
                first,
                count: BATCH_LEN,
            });
            first += u64::from(BATCH_LEN);
        }
        acknowledged
    };
    write(&cluster.addresses, 1);
    cluster.kill(3);
    let mut acknowledged = write(&cluster.addresses, 20);
    let begun = Instant::now();
    while connect_to_leader(&cluster.addresses, 0).is_none_or(|mut it| it.list_offset(TOPIC, 0, -2).unwrap_or(0) == 0) {
        assert!(begun.elapsed() < MAX_WAIT, "retention removes nothing");
        sleep(Duration::from_millis(50));
    }

    cluster.restart(3);
    // With broker 1 killed, every majority needs the restarted broker.
    create_topic(cluster.any_addr(), "single", (PARTITIONS, 1), &[]);
    cluster.kill(1);
    acknowledged.extend(write(&cluster.addresses, 2));
    let beginning = check(&cluster.addresses, 0, &acknowledged);
    assert!(
        beginning > i64::from(BATCH_LEN),
        "retention has passed the third replica's log end"
    );

    // The topic must be listed even if the partition on broker 1 never reported a leader.
    let begun = Instant::now();
    let partitions = |address| {
        let topics = Connection::open(address).and_then(|mut any| any.describe_topics(Some(&["single"])));
        topics.map_or(0, |topics| topics.iter().map(|topic| topic.partitions.len()).sum())
    };
    while partitions(cluster.any_addr()) < PARTITIONS as usize {
        assert!(begun.elapsed() < MAX_WAIT, "a topic is not listed: see {dir}");
        sleep(Duration::from_millis(50));
    }
    cluster.stop();
}

#[test]
fn deleted_records_stay_deleted_after_failover() {
    const ROUNDS: i64 = 3;
    let mut cluster = Cluster::start(NODES, without_rebalancing);
    create_topic(cluster.any_addr(), TOPIC, (PARTITIONS, 3), &[]);
    let identity = cluster.new_producer();
    for first in 0..ROUNDS * 10 {
        let batch = payload::batch(
            0,
            first as u64,
            1,
            Some((identity, first as i32)),
            Codec::None,
            now_ms(),
        );
        let produce = |broker: &mut Connection| broker.produce(TOPIC, 0, batch.clone(), Acks::All);
        cluster.connect_all().call(produce).unwrap();
    }
    for number in 1..=ROUNDS {
        let offset = number * 10;
        let partition = DeleteRecordsPartition::default().with_offset(offset);
        let topic = DeleteRecordsTopic::default()
            .with_name(StrBytes::from_static_str(TOPIC).into())
            .with_partitions(vec![partition]);
        let request = DeleteRecordsRequest::default()
            .with_topics(vec![topic])
            .with_timeout_ms(30_000);
        let (mut leader, id) = (
            await_leader(&cluster.addresses),
            leader_of(&cluster.addresses, 0).unwrap(),
        );
        let answer = leader.call(&request).unwrap();
        assert_eq!(answer.topics[0].partitions[0].error_code, 0, "{answer:?}");
        cluster.kill(id);
        let start = await_leader(&cluster.addresses).list_offset(TOPIC, 0, -2).unwrap();
        assert_eq!(
            start,
            offset,
            "deleted data reappeared: see {}",
            cluster.dir().display()
        );
        cluster.restart(id);
    }
    cluster.stop();
}
