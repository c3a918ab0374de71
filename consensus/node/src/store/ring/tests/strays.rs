//! A log that is set aside for the operator has all that was acknowledged, also what only the ring had.

use consensus::{FOUNDER, member_of};
use storage::journal::Journal;
use storage::log::{LogFiles, repair};

use super::*;
use crate::metadata::decide::admit;
use crate::metadata::record::{PartitionChangeRecord, Renewal};
use crate::{ClusterIdentity, METADATA_TOPIC_ID, Meta, write_meta};

const OTHER: i32 = 2;

/// The founder of a cluster, which knows of one other node.
pub(super) fn in_a_cluster() -> Scene {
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
    let scene = Scene::open(disk).unwrap();
    for id in [NODE_ID, OTHER] {
        let admitted = scene
            .node
            .propose(|image| admit(image, id, Uuid::from_u128(id as u128)));
        admitted.unwrap().response.unwrap();
        scene.settle();
    }
    scene.create_topic();
    scene
}

/// `t-0` begins anew at the other node, and then has these replicas.
fn refounding(topic_id: Uuid, replicas: &[i32]) -> Vec<Record> {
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

/// What a power cut would leave of the log that was set aside.
fn stray_segment(disk: &SimulatedDisk) -> Vec<u8> {
    let entries = disk.list(DATA.as_ref()).unwrap();
    let stray = entries
        .iter()
        .find(|it| it.name.starts_with("t-0.") && it.name.ends_with("-stray"));
    let path = Path::new(DATA).join(&stray.expect("it is set aside").name);
    disk.look_at_device(&path.join(SEGMENT.file_name().unwrap())).unwrap()
}

/// Batches that only the ring makes durable.
fn acknowledged(scene: &Scene) -> Vec<u8> {
    (0..3).for_each(|_| scene.produce(0, 100));
    assert_eq!(scene.disk.look_at_device(&SEGMENT).unwrap(), [0; 0]);
    scene.disk.look_at_cached(&SEGMENT).unwrap()
}

fn a_left_out_replica_keeps_its_records(replicas: &[i32], is_applied_before_the_cut: bool) {
    catches(Defect::RingSkippedForStray, || {
        let scene = in_a_cluster();
        let batches = acknowledged(&scene);
        let records = refounding(scene.partition(0).id.topic_id, replicas);
        scene.node.propose(|_| Decision { records, response: () }).unwrap();
        while scene.node.flusher().pass() {}
        if is_applied_before_the_cut {
            scene.settle();
            stray_segment(&scene.disk);
        }
        let scene = scene.after_power_cut();
        stray_segment(&scene.disk) == batches && ring_files(&scene.disk).len() == 1
    });
}

#[test]
fn a_replica_that_a_start_finds_left_out_keeps_its_records() {
    a_left_out_replica_keeps_its_records(&[NODE_ID, OTHER], false);
    a_left_out_replica_keeps_its_records(&[OTHER], false);
}

#[test]
fn a_replica_that_is_left_out_just_before_a_power_cut_keeps_its_records() {
    a_left_out_replica_keeps_its_records(&[NODE_ID, OTHER], true);
    a_left_out_replica_keeps_its_records(&[OTHER], true);
}

#[test]
fn a_replica_is_not_set_aside_while_the_disk_refuses_its_records() {
    let scene = in_a_cluster();
    let batches = acknowledged(&scene);
    let records = refounding(scene.partition(0).id.topic_id, &[OTHER]);
    scene.node.propose(|_| Decision { records, response: () }).unwrap();
    while scene.node.flusher().pass() {}
    let disk = scene.cut_power();
    disk.fail_next(Fault::NoSpace, &SEGMENT, u32::MAX);
    let scene = Scene::open(disk).unwrap();
    scene.node.stop();
    scene.disk.clear_faults();
    assert_eq!(stray_segment(&scene.after_power_cut().disk), batches);
}

#[test]
fn the_log_of_a_topic_that_the_metadata_has_lost_keeps_its_records_and_not_the_ring() {
    catches(Defect::RingSkippedForStray, || {
        let scene = Scene::new();
        let batches = acknowledged(&scene);
        let metadata = scene.node.metadata_partition();
        let (files, last_byte) = (metadata.reader().files().dir.clone(), metadata.reader().size() - 1);
        let disk = scene.cut_power();
        let segment = files.join(SEGMENT.file_name().unwrap());
        disk.flip_bit(&segment, last_byte, 0).unwrap();
        disk.drop_cache();
        let (journal, recovered) = Journal::open(Arc::new(disk.clone()), DATA.as_ref()).unwrap();
        let mut groups = recovered.groups.iter();
        let (group, state) = groups.find(|(it, _)| it.topic_id == METADATA_TOPIC_ID).unwrap();
        let files = LogFiles::new(Arc::new(disk.clone()), files);
        let plan = repair::plan(&files, state, None).unwrap().unwrap();
        plan.apply(&files).unwrap();
        let records = plan.records.iter().map(|record| (*group, record.clone()));
        journal.append(&Vec::from_iter(records)).unwrap();
        journal.sync().unwrap();
        let scene = Scene::open(disk).unwrap();
        stray_segment(&scene.disk) == batches && ring_files(&scene.disk).len() == 1
    });
}
