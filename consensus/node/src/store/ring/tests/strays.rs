//! A log kept as a stray directory contains all acknowledged batches, including those that were only in the ring.

use consensus::{FOUNDER, member_of};
use storage::journal::Journal;
use storage::log::{LogFiles, repair};

use super::*;
use crate::metadata::decide::admit;
use crate::metadata::record::{PartitionChangeRecord, Renewal};
use crate::{ClusterIdentity, METADATA_TOPIC_ID, Meta, write_meta};

const OTHER: i32 = 2;

/// The bootstrap node of a cluster with one other node.
pub(super) fn in_a_cluster() -> Fixture {
    let (disk, own) = (SimulatedDisk::new(1), member_of(NODE_ID, FOUNDER));
    let directory = Uuid::from_u128(1);
    let meta = Meta {
        cluster_id: "test-cluster".to_owned(),
        node_id: NODE_ID,
        place: Some(ClusterIdentity {
            directory,
            first: own,
            own,
        }),
    };
    disk.create_dir_all(DATA.as_ref()).unwrap();
    write_meta(&disk, DATA.as_ref(), &meta).unwrap();
    let fixture = Fixture::open(disk).unwrap();
    for id in [NODE_ID, OTHER] {
        let admitted = fixture
            .node
            .propose(|image| admit(image, id, Uuid::from_u128(id as u128)));
        admitted.unwrap().response.unwrap();
        fixture.run_until_idle();
    }
    fixture.create_topic();
    fixture
}

/// The records of an unclean recovery of `t-0` from the other node, followed by a change to `replicas`.
fn unclean_recovery(topic_id: Uuid, replicas: &[i32]) -> Vec<Record> {
    let change = |replicas: Option<&[i32]>, renewal| {
        Record::PartitionChange(PartitionChangeRecord {
            partition_id: 0,
            topic_id,
            isr: None,
            leader: None,
            replicas: replicas.map(<[i32]>::to_vec),
            removing_replicas: None,
            adding_replicas: None,
            renewal,
        })
    };
    let (node, term) = (OTHER, 2_000);
    vec![
        change(Some(&[NODE_ID, OTHER]), None),
        change(None, Some(Renewal::Group { node, term })),
        change(Some(replicas), None),
    ]
}

/// The durable contents of the stray log's segment.
fn stray_segment(disk: &SimulatedDisk) -> Vec<u8> {
    let entries = disk.list(DATA.as_ref()).unwrap();
    let stray = entries
        .iter()
        .find(|it| it.name.starts_with("t-0.") && it.name.ends_with("-stray"));
    let path = Path::new(DATA).join(&stray.expect("it is set aside").name);
    disk.peek_device(&path.join(SEGMENT.file_name().unwrap())).unwrap()
}

/// Produces batches that are durable only in the ring, and returns their bytes.
fn produce_to_ring(fixture: &Fixture) -> Vec<u8> {
    (0..3).for_each(|_| fixture.produce(0, 100));
    assert_eq!(fixture.disk.peek_device(&SEGMENT).unwrap(), [0; 0]);
    fixture.batches()
}

fn assert_stray_keeps_records(replicas: &[i32], is_applied_before_the_cut: bool) {
    assert_detects(Bug::RingSkippedForStray, || {
        let fixture = in_a_cluster();
        let batches = produce_to_ring(&fixture);
        let records = unclean_recovery(fixture.partition(0).id.topic_id, replicas);
        fixture.node.propose(|_| Decision { records, response: () }).unwrap();
        while fixture.node.flusher().pass() {}
        if is_applied_before_the_cut {
            fixture.run_until_idle();
            stray_segment(&fixture.disk);
        }
        let fixture = fixture.after_power_cut();
        stray_segment(&fixture.disk) == batches && ring_files(&fixture.disk).len() == 1
    });
}

#[test]
fn replica_excluded_at_startup_keeps_its_records() {
    assert_stray_keeps_records(&[NODE_ID, OTHER], false);
    assert_stray_keeps_records(&[OTHER], false);
}

#[test]
fn replica_excluded_just_before_power_cut_keeps_its_records() {
    assert_stray_keeps_records(&[NODE_ID, OTHER], true);
    assert_stray_keeps_records(&[OTHER], true);
}

#[test]
fn log_becomes_stray_only_after_ring_replay_succeeds() {
    let fixture = in_a_cluster();
    let batches = produce_to_ring(&fixture);
    let records = unclean_recovery(fixture.partition(0).id.topic_id, &[OTHER]);
    fixture.node.propose(|_| Decision { records, response: () }).unwrap();
    while fixture.node.flusher().pass() {}
    let disk = fixture.cut_power();
    disk.fail_next(Fault::NoSpace, &SEGMENT, u32::MAX);
    let fixture = Fixture::open(disk).unwrap();
    fixture.node.stop();
    fixture.disk.clear_faults();
    assert_eq!(stray_segment(&fixture.after_power_cut().disk), batches);
}

#[test]
fn log_of_topic_lost_from_metadata_keeps_records_and_releases_ring() {
    assert_detects(Bug::RingSkippedForStray, || {
        let fixture = Fixture::new();
        let batches = produce_to_ring(&fixture);
        let metadata = fixture.node.metadata_partition();
        let (files, last_byte) = (metadata.reader().files().dir.clone(), metadata.reader().size() - 1);
        let disk = fixture.cut_power();
        let segment = files.join(SEGMENT.file_name().unwrap());
        disk.flip_bit(&segment, last_byte, 0).unwrap();
        disk.drop_cache();
        let (journal, recovered) = Journal::open(Arc::new(disk.clone()), DATA.as_ref()).unwrap();
        let mut groups = recovered.groups.iter();
        let (group, state) = groups.find(|(it, _)| it.topic_id == METADATA_TOPIC_ID).unwrap();
        let files = LogFiles::new(Arc::new(disk.clone()), files);
        let plan = repair::plan(&files, state, None, &Default::default()).unwrap().unwrap();
        plan.apply(&files).unwrap();
        let records = plan.records.iter().map(|record| (*group, record.clone()));
        journal.append(&Vec::from_iter(records)).unwrap();
        journal.sync().unwrap();
        let fixture = Fixture::open(disk).unwrap();
        stray_segment(&fixture.disk) == batches && ring_files(&fixture.disk).len() == 1
    });
}
