//! Three brokers whose leaders are killed under idempotent producers: nothing that was answered is lost, doubled or reordered, and
//! producers go on soon. One that was away for longer than the log goes back takes over files.
//!
//! `WEIR_CLUSTER_KILLS` says how often a broker is killed.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{scope, sleep};
use std::time::{Duration, Instant, SystemTime};

use crash_tests::client::{Acks, ClientError, Connection, ProducerIdentity};
use crash_tests::cluster::{Addresses, Cluster, PATIENCE, create_topic, hurried, without_rebalancing};
use crash_tests::ending::Ending;
use crash_tests::payload;
use crash_tests::summary::{Durations, from_env, say};
use kafka_protocol::messages::DeleteRecordsRequest;
use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_protocol::protocol::StrBytes;
use storage::compression::Codec;

const NODES: i32 = 3;
const PARTITIONS: i32 = 3;
const TOPIC: &str = "load";
const TIMESTAMP: i64 = 1_790_000_000_000;
/// So many records are in a batch of the second test: some 350 kB.
const BATCH: u32 = 1_000;

/// One answered batch: where it is, and the writer's first sequence in it.
struct Acknowledged {
    offset: i64,
    first: u64,
    count: u32,
}

fn now_ms() -> i64 {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap();
    now.as_millis() as i64
}

/// The partition's leader, as soon as one answers.
fn await_leader(addresses: &Addresses) -> Connection {
    let begun = Instant::now();
    loop {
        assert!(begun.elapsed() < PATIENCE, "nobody leads");
        if let Some(mut leader) = leader(addresses, 0)
            && leader.list_offset(TOPIC, 0, -1).is_ok()
        {
            return leader;
        }
        sleep(Duration::from_millis(5));
    }
}

/// A connection to the partition's leader.
fn leader(addresses: &Addresses, partition: i32) -> Option<Connection> {
    let leader = leader_of(addresses, partition)?;
    let address = addresses.lock().get(&leader).copied();
    Connection::open(address?).ok()
}

/// The node that leads the partition, if it runs.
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

/// Writes batches one after the other, each again until it is answered; the longest time that one took.
fn write(
    addresses: &Addresses,
    partition: i32,
    identity: ProducerIdentity,
    ends: &AtomicBool,
) -> (Vec<Acknowledged>, Duration) {
    let (mut acknowledged, mut longest) = (Vec::new(), Duration::ZERO);
    let (mut connection, mut first) = (None, 0);
    while !ends.load(Ordering::Relaxed) {
        let count = 1 + (first % 5) as u32;
        let producer = Some((identity, first as i32));
        let batch = payload::batch(partition as u32, first, count, producer, Codec::None, TIMESTAMP);
        let begun = Instant::now();
        let offset = loop {
            assert!(begun.elapsed() < PATIENCE, "partition {partition} takes no batches");
            let Some(leader) = connection.as_mut() else {
                connection = leader(addresses, partition);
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

/// Where a partition begins, and the offset of each record from there on.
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
            let (_, sequence) = payload::identify(record).expect("it is of the load");
            assert_eq!(
                found.insert(sequence, record.offset),
                None,
                "record {sequence} of {partition} is there twice"
            );
        }
        let Some(last) = fetched.batches.last() else {
            return Ok((beginning, found));
        };
        next = last.header.next_offset();
    }
}

/// Reads a partition from its beginning, which it returns, and compares it with what was answered.
fn check(addresses: &Addresses, partition: i32, acknowledged: &[Acknowledged]) -> i64 {
    let begun = Instant::now();
    // Meanwhile the lead may go back, and retention may move the beginning.
    let (beginning, found) = loop {
        match leader(addresses, partition).map(|mut leader| read(&mut leader, partition)) {
            Some(Ok(read)) => break read,
            other => assert!(begun.elapsed() < PATIENCE, "{partition} is not read: {other:?}"),
        }
        sleep(Duration::from_millis(50));
    };
    for Acknowledged { offset, first, count } in acknowledged.iter().filter(|it| it.offset >= beginning) {
        for (place, sequence) in (*first..first + u64::from(*count)).enumerate() {
            let at = found.get(&sequence).copied();
            assert_eq!(
                at,
                Some(offset + place as i64),
                "record {sequence} of {partition}, which was answered"
            );
        }
    }
    assert!(
        found.values().is_sorted(),
        "partition {partition} is in another order than it was written in"
    );
    beginning
}

#[test]
fn nothing_that_was_answered_is_lost_when_leaders_are_killed() {
    let kills: u32 = from_env("WEIR_CLUSTER_KILLS", 6);
    let mut cluster = Cluster::start(NODES, hurried);
    create_topic(
        cluster.any(),
        TOPIC,
        (PARTITIONS, 3),
        &[("segment.bytes", "1048576"), ("retention.ms", "-1")],
    );
    let ends = AtomicBool::new(false);
    let (mut failovers, mut written) = (Durations::default(), 0);
    scope(|scope| {
        let _ending = Ending(&ends);
        let writers: Vec<_> = (0..PARTITIONS)
            .map(|partition| {
                let (addresses, identity, ends) = (cluster.addresses.clone(), cluster.identity(), &ends);
                scope.spawn(move || write(&addresses, partition, identity, ends))
            })
            .collect();
        for kill in 0..kills {
            sleep(Duration::from_millis(1_500));
            let id = 1 + kill as i32 % NODES;
            cluster.kill(id);
            // Until all partitions have another leader that answers.
            let killed = Instant::now();
            while (0..PARTITIONS).any(|partition| {
                let found = leader(&cluster.addresses, partition);
                found.is_none_or(|mut leader| leader.list_offset(TOPIC, partition, -1).is_err())
            }) {
                assert!(
                    killed.elapsed() < PATIENCE,
                    "no new leaders: see {}",
                    cluster.dir().display()
                );
            }
            failovers.push(killed.elapsed());
            cluster.restart(id);
        }
        // Others lead before a broker ends in order, and give the lead back.
        for id in 1..=NODES {
            cluster.end(id);
            cluster.restart(id);
        }
        cluster.await_first_leaders();
        ends.store(true, Ordering::Relaxed);
        let mut slowest = Durations::default();
        for (partition, writer) in (0..).zip(writers) {
            let (acknowledged, longest) = writer.join().unwrap();
            slowest.push(longest);
            written += acknowledged.len();
            assert_eq!(check(&cluster.addresses, partition, &acknowledged), 0);
        }
        say(&format!(
            "{kills} kills, {written} answered batches; until all have new leaders {failovers}, the slowest answers {slowest} \
             (least/median/greatest)"
        ));
    });
    assert!(written > 100, "hardly anything was written: {written}");
    cluster.stop();
}

#[test]
fn a_broker_that_was_away_for_longer_than_the_log_goes_back_takes_over_files() {
    let mut cluster = Cluster::start(NODES, hurried);
    create_topic(
        cluster.any(),
        TOPIC,
        (PARTITIONS, 3),
        &[("segment.bytes", "1048576"), ("retention.bytes", "2097152")],
    );
    let identity = cluster.identity();
    let dir = cluster.dir().display().to_string();
    let mut first = 0;
    let mut write = |addresses: &Addresses, batches: u32| {
        let mut acknowledged = Vec::new();
        for _ in 0..batches {
            let batch = payload::batch(0, first, BATCH, Some((identity, first as i32)), Codec::None, now_ms());
            let begun = Instant::now();
            let offset = loop {
                assert!(begun.elapsed() < PATIENCE, "it takes no batches: see {dir}");
                let written = leader(addresses, 0).map(|mut it| it.produce(TOPIC, 0, batch.clone(), Acks::All));
                match written {
                    Some(Ok(offset)) => break offset,
                    _ => sleep(Duration::from_millis(5)),
                }
            };
            acknowledged.push(Acknowledged {
                offset,
                first,
                count: BATCH,
            });
            first += u64::from(BATCH);
        }
        acknowledged
    };
    write(&cluster.addresses, 1);
    cluster.kill(3);
    let mut acknowledged = write(&cluster.addresses, 20);
    let begun = Instant::now();
    while leader(&cluster.addresses, 0).is_none_or(|mut it| it.list_offset(TOPIC, 0, -2).unwrap_or(0) == 0) {
        assert!(begun.elapsed() < PATIENCE, "retention removes nothing");
        sleep(Duration::from_millis(50));
    }

    cluster.restart(3);
    // The one that was away is of every majority now.
    create_topic(cluster.any(), "single", (PARTITIONS, 1), &[]);
    cluster.kill(1);
    acknowledged.extend(write(&cluster.addresses, 2));
    let beginning = check(&cluster.addresses, 0, &acknowledged);
    assert!(beginning > i64::from(BATCH), "what the third had is gone elsewhere");

    // Nobody has heard of a leader of the partition that only the first had.
    let begun = Instant::now();
    let partitions = |address| {
        let topics = Connection::open(address).and_then(|mut any| any.describe_topics(Some(&["single"])));
        topics.map_or(0, |topics| topics.iter().map(|topic| topic.partitions.len()).sum())
    };
    while partitions(cluster.any()) < PARTITIONS as usize {
        assert!(begun.elapsed() < PATIENCE, "a topic is hidden: see {dir}");
        sleep(Duration::from_millis(50));
    }
    cluster.stop();
}

#[test]
fn deleted_records_stay_deleted_under_the_next_leader() {
    const TRIES: i64 = 3;
    let mut cluster = Cluster::start(NODES, without_rebalancing);
    create_topic(cluster.any(), TOPIC, (PARTITIONS, 3), &[]);
    let identity = cluster.identity();
    for first in 0..TRIES * 10 {
        let batch = payload::batch(
            0,
            first as u64,
            1,
            Some((identity, first as i32)),
            Codec::None,
            now_ms(),
        );
        let produce = |broker: &mut Connection| broker.produce(TOPIC, 0, batch.clone(), Acks::All);
        cluster.connect_all().ask(produce).unwrap();
    }
    for number in 1..=TRIES {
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
            "what was deleted comes back: see {}",
            cluster.dir().display()
        );
        cluster.restart(id);
    }
    cluster.stop();
}
