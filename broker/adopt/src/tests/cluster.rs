//! Tests of metadata replay and replica selection.

use bytes::Bytes;
use node::metadata::record::{Record, TopicRecord};

use super::kafka::{Kafka, TOPIC, batch, encode_batches, setting, topic};
use super::{adopt, plan, plan_error};
use crate::leader_replica::PartitionState;

/// Creates nodes with ids from 1, each with one batch of the given leader epoch and end offset.
fn nodes(metadata: &[Bytes], log_ends: &[(i32, i64)]) -> Vec<Kafka> {
    let node = |(&(epoch, end), id)| {
        let kafka = Kafka::new(id, metadata);
        kafka.segment("t-0", 0, &batch(0, end, epoch));
        kafka
    };
    log_ends.iter().zip(1..).map(node).collect()
}

/// Returns the planned end offset, the warnings and the losses.
fn outcome(nodes: &[Kafka]) -> (i64, Vec<String>, Vec<String>) {
    let plan = plan(&nodes.iter().map(Kafka::path).collect::<Vec<_>>()).unwrap();
    let end = plan.partitions[0].replica.as_ref().map_or(0, |it| it.end);
    (end, plan.found.notes, plan.found.losses)
}

/// A record of this type without fields.
fn empty_record(kind: u8) -> Bytes {
    vec![1, kind, 0, 0].into()
}

#[test]
fn chooses_most_up_to_date_in_sync_replica() {
    let all = nodes(&topic(&[1, 2, 3], &[1, 2]), &[(2, 5), (2, 6), (1, 9)]);
    let notes = [
        "node 1 is behind: t-0 ends at 5, not 6",
        "node 3 has records that node 2 does not have, and Kafka would discard them: t-0 ends at 9, not 6",
    ];
    assert_eq!(outcome(&all), (6, notes.map(String::from).into(), vec![]));
    let (end, _, losses) = outcome(&all[2..]);
    assert!(
        end == 9 && losses[0].contains("no in-sync replica") && losses[1].ends_with("node 1; node 2"),
        "{losses:?}"
    );
}

#[test]
fn chooses_eligible_replica_if_isr_is_empty() {
    let mut metadata = topic(&[1, 2], &[]);
    assert_eq!(outcome(&nodes(&metadata, &[(1, 9), (1, 4)])).0, 9);
    // A PartitionChangeRecord v2 that sets the eligible leader replicas (tag 6) to node 2.
    metadata.push(
        [&[1, 5, 2, 0, 0, 0, 0][..], TOPIC.as_bytes(), &[1, 6, 5, 2, 0, 0, 0, 2]]
            .concat()
            .into(),
    );
    let (end, _, losses) = outcome(&nodes(&metadata, &[(1, 9), (1, 4)]));
    assert_eq!((end, losses), (4, vec![]));
}

#[test]
fn source_broker_is_last_leader_if_in_sync_or_eligible() {
    let source = |in_sync: &[i32], eligible: &[i32], leader, brokers: &[i32]| {
        let state = PartitionState {
            replicas: vec![1, 2, 3],
            in_sync: in_sync.to_vec(),
            eligible: eligible.to_vec(),
            leader,
            ..PartitionState::default()
        };
        state.source_broker(&brokers.iter().copied().collect())
    };
    assert_eq!(source(&[2, 3], &[], 3, &[1, 2, 3]), Some(3));
    assert_eq!(source(&[], &[2, 3], 3, &[1, 2, 3]), Some(3));
    assert_eq!(
        source(&[], &[2], 3, &[1, 2, 3]),
        Some(2),
        "the leader has lost its disk"
    );
    assert_eq!(source(&[3], &[2], -1, &[1, 2, 3]), Some(3));
    assert_eq!(source(&[2, 3], &[], 3, &[1, 2]), Some(2));
    assert_eq!(source(&[2, 3], &[], 3, &[4]), None);
}

#[test]
fn skips_partition_directory_with_stale_topic_id() {
    let all = nodes(&topic(&[1], &[1]), &[(0, 3)]);
    all[0].write("t-0/partition.metadata", "version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAAAw");
    let (end, notes, losses) = outcome(&all);
    assert!(
        end == 0 && notes[0].starts_with("skipped, because the metadata lists no such replica"),
        "{notes:?}"
    );
    assert_eq!(losses, ["not found in any directory, so it would be empty: t-0"]);
}

#[test]
fn tiered_topic_reports_loss_and_disables_tiering() {
    let metadata = [topic(&[1], &[1]), vec![setting("remote.storage.enable", "true")]].concat();
    let all = nodes(&metadata, &[(0, 3)]);
    let plan = plan(&[all[0].path()]).unwrap();
    let loss = "records in tiered storage are not adopted (`weir link` copies them from the running Kafka cluster): t";
    assert_eq!(plan.found.losses, [loss]);
    assert!(plan.topics[0].settings.is_empty());
}

#[test]
fn settings_come_from_newest_committed_metadata() {
    let (begin, end, abort) = (empty_record(23), empty_record(24), empty_record(25));
    let (old, new) = (Kafka::new(1, &topic(&[1], &[1])), Kafka::new(2, &[empty_record(20)]));
    let snapshot = [
        topic(&[1], &[1]),
        vec![setting("a", "snapshot"), setting("unknown", "1")],
    ]
    .concat();
    new.write(
        "__cluster_metadata-0/00000000000000000011-0000000001.checkpoint",
        encode_batches(0, &snapshot),
    );
    let log = [
        [
            setting("a", "before the snapshot"),
            setting("min.insync.replicas", "2"),
            empty_record(7),
        ],
        [begin.clone(), setting("b", "ended"), end],
        [begin.clone(), setting("c", "aborted"), abort],
        [empty_record(20), begin, setting("d", "open")],
    ];
    new.segment("__cluster_metadata-0", 10, &encode_batches(10, &log.concat()));
    std::fs::remove_dir_all(new.path().join("t-0")).unwrap();
    let plan = plan(&[old.path(), new.path()]).unwrap();
    let settings: Vec<_> = plan.topics[0]
        .settings
        .iter()
        .map(|(name, value)| format!("{name}={value}"))
        .collect();
    assert_eq!(settings, ["a=snapshot", "b=ended"]);
    assert!(plan.found.notes[0].starts_with("min.insync.replicas is not adopted"));
    assert_eq!(plan.found.notes[1], "unknown is not adopted (no such): topic 't'");
}

#[test]
fn rejects_unknown_records_offset_gaps_and_mixed_clusters() {
    assert!(plan_error(&[Kafka::new(1, &[empty_record(99)]).path()]).contains("newer Kafka"));
    let kafka = Kafka::new(1, &topic(&[1], &[1]));
    kafka.segment("__cluster_metadata-0", 7, &encode_batches(7, &[empty_record(20)]));
    assert!(plan_error(&[kafka.path()]).contains("is missing offsets 2 to 7"));
    let other = Kafka::new(2, &[]);
    other.write("meta.properties", "node.id=2\ncluster.id=other\n");
    assert!(plan_error(&[kafka.path(), other.path()]).contains("a different cluster"));
}

#[test]
fn corrupt_metadata_reports_loss_unless_another_copy_is_intact() {
    let metadata = [vec![empty_record(20)], topic(&[1], &[1])].concat();
    let mut all = nodes(&metadata, &[(0, 3)]);
    let mut damaged = encode_batches(0, &metadata);
    damaged[encode_batches(0, &metadata[..2]).len() - 1] ^= 1;
    all[0].segment("__cluster_metadata-0", 0, &damaged);
    let found = plan(&[all[0].path()]).unwrap().found;
    assert_eq!((found.topics, found.losses.len()), (0, 1));
    assert!(
        found.losses[0].ends_with("__cluster_metadata-0 from offset 1"),
        "{found:?}"
    );
    all.push(Kafka::new(2, &metadata));
    let (end, _, losses) = outcome(&all);
    assert_eq!((end, losses), (3, vec![]));
}

#[test]
fn chooses_empty_replica_with_highest_end_offset() {
    let all = nodes(&topic(&[1, 2], &[]), &[(3, 5), (3, 9)]);
    std::fs::remove_file(all[1].segment("t-0", 0, &[])).unwrap();
    all[1].segment("t-0", 9, &[]);
    let note = "node 1 is behind: t-0 ends at 5, not 9".to_owned();
    assert_eq!(outcome(&all), (9, vec![note], vec![]));
    all[0].segment("t-0", 0, &batch(0, 11, 3));
    assert_eq!(outcome(&all).0, 11);
}

#[test]
fn warns_about_unclean_shutdown() {
    let all = nodes(&topic(&[1], &[1]), &[(0, 3)]);
    all[0].crash();
    let (end, notes, losses) = outcome(&all);
    assert_eq!((end, notes.len(), losses), (3, 1, vec![]));
    assert!(notes[0].contains("still running when this was copied"), "{notes:?}");
}

#[test]
fn keeps_cluster_id_that_is_not_canonical_base64() {
    let kafka = Kafka::new(1, &topic(&[1], &[1]));
    for (id, is_kept) in [("MkU3OEVBNTcwNTJENDM2Qk", true), ("shop", true), ("a\\=", false)] {
        let home = tempfile::tempdir().unwrap();
        kafka.write("meta.properties", format!("node.id=1\ncluster.id={id}\n"));
        let plan = plan(&[kafka.path()]).unwrap();
        assert_eq!(plan.found.notes.is_empty(), is_kept);
        adopt(plan, home.path(), false).unwrap();
        let meta = std::fs::read_to_string(home.path().join("weir.meta")).unwrap();
        assert_eq!(meta.contains(&format!("cluster.id={id}\n")), is_kept, "{meta}");
    }
}

#[test]
fn warns_that_share_group_state_needs_compaction() {
    let (name, topic_id) = ("__share_group_state".to_owned(), uuid::Uuid::from_u128(78));
    let states = Record::Topic(TopicRecord { name, topic_id }).encode().unwrap();
    let (_, notes, _) = outcome(&nodes(&[topic(&[1], &[1]), vec![states]].concat(), &[(0, 3)]));
    assert!(notes[0].contains("cleanup.policy=compact"), "{notes:?}");
}
