//! Replicas that move between brokers, and brokers that are away: files that are throttled and go on after a break, the cleaner that
//! waits, and a node that is drained.

use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::{Duration, Instant};

use crash_tests::client::{Acks, Committed};
use crash_tests::cluster::{Cluster, Setting, create_topic, hurried};
use crash_tests::payload;
use kafka_protocol::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, BrokerId, DescribeClusterRequest, DescribeQuorumRequest, TopicName,
    describe_quorum_request,
};
use kafka_protocol::protocol::StrBytes;
use storage::compression::Codec;
use storage::record_batch::BatchBuilder;

const TOPIC: &str = "moved";
/// So many records are in a batch: some 350 kB.
const BATCH: u32 = 1_000;
/// Enough for an empty replica to get files.
const BATCHES: u64 = 70;
const TIMESTAMP: i64 = 1_790_000_000_000;
/// Bytes a second.
const RATE: u64 = 1 << 20;

fn name(topic: &'static str) -> TopicName {
    TopicName(StrBytes::from_static_str(topic))
}

fn reassign(cluster: &Cluster, replicas: &[i32]) {
    let replicas = replicas.iter().copied().map(BrokerId).collect();
    let partition = ReassignablePartition::default().with_replicas(Some(replicas));
    let topic = ReassignableTopic::default().with_name(name(TOPIC));
    let request =
        AlterPartitionReassignmentsRequest::default().with_topics(vec![topic.with_partitions(vec![partition])]);
    cluster.await_that("the move is taken", || {
        let answer = cluster.connect(1).call(&request).map_err(|it| it.to_string())?;
        let is_taken = answer.error_code == 0 && answer.responses[0].partitions[0].error_code == 0;
        is_taken.then_some(()).ok_or(format!("{answer:?}"))
    });
}

fn await_replicas(cluster: &Cluster, replicas: &[i32]) {
    cluster.await_topic(1, TOPIC, "the move ends", |topic| {
        let partition = &topic.partitions[0];
        partition.replica_nodes == replicas && partition.isr_nodes.len() == replicas.len()
    });
}

/// The files of batches in a directory, in order.
fn logs(dir: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    let mut logs: Vec<_> = entries.map(|entry| entry.path()).collect();
    logs.retain(|path| path.extension().is_some_and(|suffix| suffix == "log"));
    logs.sort();
    logs
}

fn batches(dir: &Path) -> Vec<u8> {
    logs(dir).iter().flat_map(std::fs::read).collect::<Vec<_>>().concat()
}

fn size(dir: &Path) -> u64 {
    logs(dir)
        .iter()
        .flat_map(std::fs::metadata)
        .map(|file| file.len())
        .sum()
}

fn set(cluster: &Cluster, arguments: &[&str]) {
    cluster.await_that("a setting is changed", || cluster.tool(1, arguments));
}

#[test]
fn files_for_a_new_replica_are_throttled_and_go_on_when_their_leader_is_back() {
    let mut cluster = Cluster::start(3, hurried);
    create_topic(cluster.any(), TOPIC, (1, 1), &[("retention.ms", "-1")]);
    reassign(&cluster, &[2]);
    await_replicas(&cluster, &[2]);
    let identity = cluster.identity();
    let batch = |number: u64| {
        let first = number * u64::from(BATCH);
        payload::batch(0, first, BATCH, Some((identity, first as i32)), Codec::None, TIMESTAMP)
    };
    let write = |cluster: &Cluster, at, number| {
        cluster.await_that("it takes a batch", || {
            let written = cluster.connect(at).produce(TOPIC, 0, batch(number), Acks::All);
            written.map_err(|problem| problem.to_string())
        })
    };
    (0..BATCHES).for_each(|number| _ = write(&cluster, 2, number));
    let dir = |cluster: &Cluster, id: i32, name: &str| cluster.dir().join(format!("data-{id}/{TOPIC}-{name}"));
    let (old, coming, new) = (
        dir(&cluster, 2, "0"),
        dir(&cluster, 3, "0.install"),
        dir(&cluster, 3, "0"),
    );

    // As `kafka-reassign-partitions --throttle` does.
    let rate = format!("follower.replication.throttled.rate={RATE}");
    set(&cluster, &["config", "set", "--broker", "3", &rate]);
    set(
        &cluster,
        &[
            "topic",
            "alter",
            TOPIC,
            "--set",
            "follower.replication.throttled.replicas=0:3",
        ],
    );
    let begun = Instant::now();
    reassign(&cluster, &[3]);
    let has = cluster.await_that("some has come", || {
        let has = size(&coming);
        (has > 2 * RATE).then_some(has).ok_or(format!("{has} bytes"))
    });
    assert!(
        has as f64 <= (begun.elapsed().as_secs_f64() + 1.0) * RATE as f64,
        "{has} bytes"
    );

    cluster.kill(2);
    cluster.restart(2);
    write(&cluster, 2, BATCHES);
    cluster.await_that("it goes on", || {
        let now = size(&coming);
        assert!(now >= has, "it has begun anew: {now} of {has} bytes");
        (now > has + RATE).then_some(()).ok_or(format!("{now} bytes"))
    });
    let written = batches(&old);
    set(
        &cluster,
        &[
            "topic",
            "alter",
            TOPIC,
            "--unset",
            "follower.replication.throttled.replicas",
        ],
    );
    await_replicas(&cluster, &[3]);
    assert!(batches(&new) == written && !coming.exists());
    // It knows the producer.
    assert_eq!(write(&cluster, 3, BATCHES - 1), (BATCHES - 1) as i64 * i64::from(BATCH));
    cluster.stop();
}

fn impatient(id: i32) -> Vec<Setting> {
    let mut settings = hurried(id);
    settings.push(("log.cleaner.backoff.ms", "100".to_owned()));
    settings.push(("broker.session.timeout.ms", "600000".to_owned()));
    settings
}

#[test]
fn the_cleaner_waits_for_a_replica_that_is_away() {
    const WRITTEN: usize = 4 << 20;
    let mut cluster = Cluster::start(3, impatient);
    create_topic(
        cluster.any(),
        TOPIC,
        (1, 3),
        &[("cleanup.policy", "compact"), ("segment.bytes", "1048576")],
    );
    cluster.await_whole();
    cluster.kill(3);
    for id in [1, 2] {
        cluster.await_topic(id, TOPIC, "it is missed", |topic| {
            topic.partitions[0].isr_nodes.len() == 2
        });
    }
    for _ in 0..40 {
        let mut batch = BatchBuilder::new(Codec::None);
        batch.push(TIMESTAMP, Some(b"key"), Some(&[7; WRITTEN / 40]), &[]);
        let batch = batch.build();
        let written = cluster
            .connect_all()
            .ask(|it| it.produce(TOPIC, 0, batch.clone(), Acks::All));
        written.expect("two are a majority");
    }
    // Longer than a session lasts by default.
    sleep(Duration::from_secs(8));
    let sizes =
        |cluster: &Cluster| [1, 2, 3].map(|id| size(&cluster.dir().join(format!("data-{id}/{TOPIC}-0"))) as usize);
    assert!(
        sizes(&cluster)[..2].iter().all(|size| *size > WRITTEN),
        "{:?}",
        sizes(&cluster)
    );
    let brokers = cluster
        .connect(1)
        .call(&DescribeClusterRequest::default())
        .unwrap()
        .brokers;
    assert_eq!(brokers.len(), 3, "its session has not ended");

    cluster.restart(3);
    cluster.await_whole();
    cluster.await_that("all are cleaned", || {
        let sizes = sizes(&cluster);
        sizes
            .iter()
            .all(|size| *size < WRITTEN / 2)
            .then_some(())
            .ok_or(format!("{sizes:?}"))
    });
    cluster.stop();
}

fn await_voters(cluster: &Cluster, what: &str, is_so: impl Fn(&[i32]) -> bool) -> Vec<i32> {
    let asked = describe_quorum_request::TopicData::default()
        .with_topic_name(name("__cluster_metadata"))
        .with_partitions(vec![describe_quorum_request::PartitionData::default()]);
    let request = DescribeQuorumRequest::default().with_topics(vec![asked]);
    cluster.await_that(what, || {
        let answer = cluster.connect(1).call(&request).map_err(|it| it.to_string())?;
        let quorum = &answer.topics.first().ok_or(format!("{answer:?}"))?.partitions[0];
        let voters: Vec<i32> = quorum.current_voters.iter().map(|it| it.replica_id.0).collect();
        let is_whole = (voters.len(), quorum.observers.len()) == (3, 1);
        (is_whole && is_so(&voters))
            .then_some(voters)
            .ok_or(format!("{quorum:?}"))
    })
}

#[test]
fn a_drained_node_loses_its_vote_and_gets_no_new_replicas() {
    const LIST: &str = "controller.quorum.voters";
    // Node 4 is not listed, so it votes only as a substitute.
    let mut cluster = Cluster::new(4, hurried);
    let list = [1, 2, 3].map(|id| format!("{id}@{}", cluster.peer_address(id)));
    for id in 1..=4 {
        let own = cluster.peer_address(id).to_string();
        let settings = &mut cluster.options(id).settings;
        settings.retain(|(name, _)| name != LIST);
        settings.extend([(LIST.to_owned(), list.join(",")), ("weir.peer.listen".to_owned(), own)]);
    }
    cluster.start_together(&[1, 2, 3, 4]);
    await_voters(&cluster, "the listed nodes vote", |voters| voters == [1, 2, 3]);
    let drained = await_voters(&cluster, "three vote", |_| true)[0];
    set(&cluster, &["cluster", "drain", &drained.to_string()]);
    await_voters(&cluster, "another votes", |voters| !voters.contains(&drained));
    let is_on_drained = |topic: &'static str| {
        cluster.await_whole();
        create_topic(cluster.any(), topic, (8, 3), &[]);
        let topic = cluster.await_topic(1, topic, "it is made", |topic| topic.partitions.len() == 8);
        topic
            .partitions
            .iter()
            .any(|it| it.replica_nodes.contains(&drained.into()))
    };
    assert!(!is_on_drained("without"));

    set(&cluster, &["cluster", "drain", &drained.to_string(), "--undo"]);
    await_voters(&cluster, "it votes again", |voters| voters.contains(&drained));
    assert!(is_on_drained("with"));
    cluster.stop();
}

#[test]
fn committed_offsets_outlive_the_broker_that_was_alone_at_first() {
    const OFFSETS: &str = "__consumer_offsets";
    let mut cluster = Cluster::new(3, |_| vec![("offsets.topic.num.partitions", "3".to_owned())]);
    let settings = cluster.options(1).settings.clone();
    cluster
        .options(1)
        .settings
        .retain(|(name, _)| name != "controller.quorum.voters");
    cluster.restart(1);
    create_topic(cluster.any(), TOPIC, (1, 1), &[]);
    let found = cluster.connect_all().ask(|it| it.find_coordinator("group"));
    found.expect("it is the coordinator");
    let committed = Committed {
        offset: 7,
        metadata: String::new(),
    };
    let answer = cluster
        .connect_all()
        .ask(|it| it.commit("group", TOPIC, &[0], &committed));
    answer.expect("it takes offsets");
    cluster.end(1);

    cluster.options(1).settings = settings;
    cluster.start_together(&[1, 2, 3]);
    cluster.await_topic(2, OFFSETS, "it has grown", |topic| {
        topic.partitions.iter().all(|it| it.isr_nodes.len() == 3)
    });
    cluster.await_that("no replica is on its way", || {
        let status = cluster.tool(2, &["cluster", "status", "--output", "json"])?;
        (!status.contains(OFFSETS) && !status.contains("__cluster_metadata"))
            .then_some(())
            .ok_or(status)
    });
    cluster.kill(1);
    let found = cluster.connect_all().ask(|it| it.committed("group", TOPIC, &[0]));
    assert_eq!(found.expect("another is the coordinator"), [committed]);
    cluster.stop();
}
