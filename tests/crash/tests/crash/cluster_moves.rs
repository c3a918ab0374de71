//! Reassignments and offline brokers: throttled and resumed segment transfers, delayed compaction, and draining a node.

use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::{Duration, Instant};

use crash_tests::client::{Acks, Committed};
use crash_tests::cluster::{Cluster, Setting, create_topic, short_intervals};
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
/// About 350 kB per batch.
const BATCH_LEN: u32 = 1_000;
/// Enough data for a new replica to catch up by segment transfer.
const BATCHES: u64 = 70;
const TIMESTAMP: i64 = 1_790_000_000_000;
/// Bytes per second.
const THROTTLE_RATE: u64 = 1 << 20;

fn topic_name(topic: &'static str) -> TopicName {
    TopicName(StrBytes::from_static_str(topic))
}

pub(crate) fn reassign(cluster: &Cluster, topic: &'static str, replicas: &[i32]) {
    let replicas = replicas.iter().copied().map(BrokerId).collect();
    let partition = ReassignablePartition::default().with_replicas(Some(replicas));
    let topic = ReassignableTopic::default().with_name(topic_name(topic));
    let request =
        AlterPartitionReassignmentsRequest::default().with_topics(vec![topic.with_partitions(vec![partition])]);
    cluster.wait_until("the reassignment is accepted", || {
        let answer = cluster.connect(1).call(&request).map_err(|it| it.to_string())?;
        let is_taken = answer.error_code == 0 && answer.responses[0].partitions[0].error_code == 0;
        is_taken.then_some(()).ok_or(format!("{answer:?}"))
    });
}

pub(crate) fn await_replicas(cluster: &Cluster, topic: &str, replicas: &[i32]) {
    cluster.await_topic(1, topic, "the reassignment completes", |topic| {
        let partition = &topic.partitions[0];
        partition.replica_nodes == replicas && partition.isr_nodes.len() == replicas.len()
    });
}

/// Returns a directory's `.log` files, sorted.
fn segment_files(dir: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    let mut logs: Vec<_> = entries.map(|entry| entry.path()).collect();
    logs.retain(|path| path.extension().is_some_and(|suffix| suffix == "log"));
    logs.sort();
    logs
}

fn batches(dir: &Path) -> Vec<u8> {
    segment_files(dir)
        .iter()
        .flat_map(std::fs::read)
        .collect::<Vec<_>>()
        .concat()
}

fn log_size(dir: &Path) -> u64 {
    segment_files(dir)
        .iter()
        .flat_map(std::fs::metadata)
        .map(|file| file.len())
        .sum()
}

fn retry_cli(cluster: &Cluster, arguments: &[&str]) {
    cluster.wait_until("a setting is changed", || cluster.run_cli(1, arguments));
}

#[test]
fn segment_transfer_is_throttled_and_resumes_after_leader_restart() {
    let mut cluster = Cluster::start(3, short_intervals);
    create_topic(cluster.any_addr(), TOPIC, (1, 1), &[("retention.ms", "-1")]);
    reassign(&cluster, TOPIC, &[2]);
    await_replicas(&cluster, TOPIC, &[2]);
    let identity = cluster.new_producer();
    let batch = |number: u64| {
        let first = number * u64::from(BATCH_LEN);
        payload::batch(
            0,
            first,
            BATCH_LEN,
            Some((identity, first as i32)),
            Codec::None,
            TIMESTAMP,
        )
    };
    let write = |cluster: &Cluster, at, number| {
        cluster.wait_until("the partition accepts a batch", || {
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
    let rate = format!("follower.replication.throttled.rate={THROTTLE_RATE}");
    retry_cli(&cluster, &["config", "set", "--broker", "3", &rate]);
    retry_cli(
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
    reassign(&cluster, TOPIC, &[3]);
    let has = cluster.wait_until("the transfer has started", || {
        let has = log_size(&coming);
        (has > 2 * THROTTLE_RATE).then_some(has).ok_or(format!("{has} bytes"))
    });
    assert!(
        has as f64 <= (begun.elapsed().as_secs_f64() + 1.0) * THROTTLE_RATE as f64,
        "{has} bytes"
    );

    cluster.kill(2);
    cluster.restart(2);
    write(&cluster, 2, BATCHES);
    cluster.wait_until("the transfer resumes", || {
        let now = log_size(&coming);
        assert!(now >= has, "the transfer restarted: {now} of {has} bytes");
        (now > has + THROTTLE_RATE).then_some(()).ok_or(format!("{now} bytes"))
    });
    let written = batches(&old);
    retry_cli(
        &cluster,
        &[
            "topic",
            "alter",
            TOPIC,
            "--unset",
            "follower.replication.throttled.replicas",
        ],
    );
    await_replicas(&cluster, TOPIC, &[3]);
    assert!(batches(&new) == written && !coming.exists());
    // The new replica has the producer state, so it deduplicates a retry.
    assert_eq!(
        write(&cluster, 3, BATCHES - 1),
        (BATCHES - 1) as i64 * i64::from(BATCH_LEN)
    );
    cluster.stop();
}

fn fast_cleaner_settings(id: i32) -> Vec<Setting> {
    let mut settings = short_intervals(id);
    settings.push(("log.cleaner.backoff.ms", "100".to_owned()));
    settings.push(("broker.session.timeout.ms", "600000".to_owned()));
    settings
}

#[test]
fn compaction_waits_for_offline_replica() {
    const WRITTEN: usize = 4 << 20;
    let mut cluster = Cluster::start(3, fast_cleaner_settings);
    create_topic(
        cluster.any_addr(),
        TOPIC,
        (1, 3),
        &[("cleanup.policy", "compact"), ("segment.bytes", "1048576")],
    );
    cluster.await_healthy();
    cluster.kill(3);
    for id in [1, 2] {
        cluster.await_topic(id, TOPIC, "the killed broker leaves the ISR", |topic| {
            topic.partitions[0].isr_nodes.len() == 2
        });
    }
    for _ in 0..40 {
        let mut batch = BatchBuilder::new(Codec::None);
        batch.push(TIMESTAMP, Some(b"key"), Some(&[7; WRITTEN / 40]), &[]);
        let batch = batch.build();
        let written = cluster
            .connect_all()
            .call(|it| it.produce(TOPIC, 0, batch.clone(), Acks::All));
        written.expect("two are a majority");
    }
    // Longer than the default broker session timeout.
    sleep(Duration::from_secs(8));
    let sizes =
        |cluster: &Cluster| [1, 2, 3].map(|id| log_size(&cluster.dir().join(format!("data-{id}/{TOPIC}-0"))) as usize);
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
    assert_eq!(brokers.len(), 3, "the broker's session has not expired");

    cluster.restart(3);
    cluster.await_healthy();
    cluster.wait_until("all replicas are compacted", || {
        let sizes = sizes(&cluster);
        sizes
            .iter()
            .all(|size| *size < WRITTEN / 2)
            .then_some(())
            .ok_or(format!("{sizes:?}"))
    });
    cluster.stop();
}

fn await_voters(cluster: &Cluster, what: &str, condition: impl Fn(&[i32]) -> bool) -> Vec<i32> {
    let asked = describe_quorum_request::TopicData::default()
        .with_topic_name(topic_name("__cluster_metadata"))
        .with_partitions(vec![describe_quorum_request::PartitionData::default()]);
    let request = DescribeQuorumRequest::default().with_topics(vec![asked]);
    cluster.wait_until(what, || {
        let answer = cluster.connect(1).call(&request).map_err(|it| it.to_string())?;
        let quorum = &answer.topics.first().ok_or(format!("{answer:?}"))?.partitions[0];
        let voters: Vec<i32> = quorum.current_voters.iter().map(|it| it.replica_id.0).collect();
        let is_whole = (voters.len(), quorum.observers.len()) == (3, 1);
        (is_whole && condition(&voters))
            .then_some(voters)
            .ok_or(format!("{quorum:?}"))
    })
}

#[test]
fn a_drained_node_loses_its_vote_and_gets_no_new_replicas() {
    const VOTERS: &str = "controller.quorum.voters";
    // Node 4 is not listed, so it votes only as a substitute.
    let mut cluster = Cluster::new(4, short_intervals);
    let list = [1, 2, 3].map(|id| format!("{id}@{}", cluster.peer_address(id)));
    for id in 1..=4 {
        let own = cluster.peer_address(id).to_string();
        let settings = &mut cluster.options(id).settings;
        settings.retain(|(name, _)| name != VOTERS);
        settings.extend([
            (VOTERS.to_owned(), list.join(",")),
            ("weir.peer.listen".to_owned(), own),
        ]);
    }
    cluster.start_together(&[1, 2, 3, 4]);
    await_voters(&cluster, "the configured nodes are voters", |voters| {
        voters == [1, 2, 3]
    });
    let drained = await_voters(&cluster, "there are three voters", |_| true)[0];
    retry_cli(&cluster, &["cluster", "drain", &drained.to_string()]);
    await_voters(&cluster, "another node becomes a voter", |voters| {
        !voters.contains(&drained)
    });
    let is_on_drained = |topic: &'static str| {
        cluster.await_healthy();
        create_topic(cluster.any_addr(), topic, (8, 3), &[]);
        let topic = cluster.await_topic(1, topic, "the topic is created", |topic| topic.partitions.len() == 8);
        topic
            .partitions
            .iter()
            .any(|it| it.replica_nodes.contains(&drained.into()))
    };
    assert!(!is_on_drained("without"));

    retry_cli(&cluster, &["cluster", "drain", &drained.to_string(), "--undo"]);
    await_voters(&cluster, "the node is a voter again", |voters| {
        voters.contains(&drained)
    });
    assert!(is_on_drained("with"));
    cluster.stop();
}

#[test]
fn offsets_topic_is_replicated_after_single_broker_grows_to_cluster() {
    const OFFSETS_TOPIC: &str = "__consumer_offsets";
    let mut cluster = Cluster::new(3, |_| vec![("offsets.topic.num.partitions", "3".to_owned())]);
    let settings = cluster.options(1).settings.clone();
    cluster
        .options(1)
        .settings
        .retain(|(name, _)| name != "controller.quorum.voters");
    cluster.restart(1);
    create_topic(cluster.any_addr(), TOPIC, (1, 1), &[]);
    let found = cluster.connect_all().call(|it| it.find_coordinator("group"));
    found.expect("the group has a coordinator");
    let committed = Committed {
        offset: 7,
        metadata: String::new(),
    };
    let answer = cluster
        .connect_all()
        .call(|it| it.commit("group", TOPIC, &[0], &committed));
    answer.expect("the offset commit succeeds");
    cluster.stop_node(1);

    cluster.options(1).settings = settings;
    cluster.start_together(&[1, 2, 3]);
    cluster.await_topic(
        2,
        OFFSETS_TOPIC,
        "the offsets topic has three in-sync replicas",
        |topic| topic.partitions.iter().all(|it| it.isr_nodes.len() == 3),
    );
    cluster.wait_until("no reassignment is in progress", || {
        let status = cluster.run_cli(2, &["cluster", "status", "--output", "json"])?;
        (!status.contains(OFFSETS_TOPIC) && !status.contains("__cluster_metadata"))
            .then_some(())
            .ok_or(status)
    });
    cluster.kill(1);
    let found = cluster.connect_all().call(|it| it.committed("group", TOPIC, &[0]));
    assert_eq!(found.expect("another broker is the coordinator"), [committed]);
    cluster.stop();
}
