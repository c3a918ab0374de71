//! Log directories that are missing, swapped, foreign, failed or replaced.

use std::path::Path;
use std::sync::Arc;

use storage::disk::simulated::{CrashOptions, Fault};
use storage::disk::{Disk, SimulatedDisk};

use super::{PATHS, commit_metadata, create, disks, move_all, read, request_move, setting, start, start_with, write};
use crate::data_dir::roster::Roster;
use crate::fixture::TestNode;
use crate::metadata::image::{CORDONED, ResourceType};
use crate::node::dirs::moves::MoveError;
use crate::store::dirs::SecondaryDirs;
use crate::{FaultKind, Node, Partition, SystemClock, check_first, read_meta};

/// The disks of a stopped node. Directory N holds partition `t-N` with one record.
fn populated_disks(seed: u64) -> [SimulatedDisk; 3] {
    let disks = disks(seed);
    let node = start(&disks).unwrap();
    create(&node, "t", 3, &[]);
    for dir_index in 0..3 {
        request_move(&node, &partition_at(&node, dir_index), dir_index).unwrap();
        move_all(&node);
        write(&node, &partition_at(&node, dir_index), "key", "value").unwrap();
    }
    node.stop();
    disks
}

fn partition_at(node: &Node, index: usize) -> Arc<Partition> {
    node.topics().partition("t", index as i32).unwrap()
}

/// The number of readable records in each partition.
fn records(node: &Node) -> [usize; 3] {
    [0, 1, 2].map(|index| read(&partition_at(node, index)).len())
}

fn offline_reasons(node: &Node) -> Vec<&str> {
    node.log_dirs().iter().filter_map(|dir| dir.offline_reason()).collect()
}

#[test]
fn adding_directories_keeps_data() {
    let disks = disks(1);
    let node = start_with(&disks[0], &[]).unwrap();
    create(&node, "t", 3, &[]);
    (0..3).for_each(|index| _ = write(&node, &partition_at(&node, index), "key", "value"));
    assert_eq!(Roster::read(&disks[0], Path::new(PATHS[0])).unwrap(), None);
    drop(node);
    let node = start(&disks).unwrap();
    assert_eq!(records(&node), [1, 1, 1]);
    create(&node, "new", 4, &[]);
    let places = (0..4).map(|index| node.topics().partition("new", index).unwrap().dir().index);
    assert_eq!(places.filter(|dir_index| *dir_index == 0).count(), 0);
}

#[test]
fn missing_directory_goes_offline_without_data_loss() {
    let (disks, others, empty) = (populated_disks(1), populated_disks(2), SimulatedDisk::new(9));
    let c = (PATHS[2], &disks[2]);
    for (further, why) in [
        (vec![(PATHS[1], &empty), c], "mount its disk"),
        (vec![(PATHS[1], &others[1]), c], "a different first directory"),
        (vec![c], "missing from log.dirs"),
    ] {
        let before = others[1].list(Path::new(PATHS[1])).unwrap();
        let node = start_with(&disks[0], &further).unwrap();
        assert!(
            matches!(offline_reasons(&node)[..], [reason] if reason.contains(why)),
            "{why}"
        );
        assert_eq!(records(&node), [1, 0, 1]);
        assert_eq!(partition_at(&node, 1).fault().unwrap().kind, FaultKind::Failed);
        assert_eq!(write(&node, &partition_at(&node, 1), "key", "refused"), None);
        node.stop();
        assert!(empty.list(Path::new(PATHS[1])).is_err());
        assert_eq!(others[1].list(Path::new(PATHS[1])).unwrap(), before);
    }
    assert_eq!(records(&start(&disks).unwrap()), [1, 1, 1]);
}

#[test]
fn swapped_disks_are_recognized_by_id() {
    let disks = populated_disks(1);
    disks[1].rename(Path::new(PATHS[1]), Path::new(PATHS[2])).unwrap();
    disks[2].rename(Path::new(PATHS[2]), Path::new(PATHS[1])).unwrap();
    // The mount point of the unmounted disk must not be initialized as a new directory.
    let empty = SimulatedDisk::new(9);
    let node = start_with(&disks[0], &[(PATHS[1], &disks[2]), (PATHS[2], &empty)]).unwrap();
    assert_eq!((records(&node), offline_reasons(&node).len()), ([1, 0, 1], 1));
    assert!(empty.list(Path::new(PATHS[2])).is_err());
    drop(node);
    let node = start_with(&disks[0], &[(PATHS[1], &disks[2]), (PATHS[2], &disks[1])]).unwrap();
    assert_eq!((records(&node), offline_reasons(&node).len()), ([1, 1, 1], 0));
}

#[test]
fn rejects_empty_first_directory_and_foreign_directories() {
    let disks = populated_disks(1);
    let refusal = |disk, further: &str| {
        check_first(disk, Path::new("/empty"), &[further.into()])
            .unwrap_err()
            .to_string()
    };
    assert!(refusal(&disks[1], PATHS[1]).contains("mount the first disk"));
    assert!(refusal(&disks[0], PATHS[0]).contains("must be first"));
    assert!(
        read_meta(&disks[1], Path::new(PATHS[1]))
            .unwrap_err()
            .to_string()
            .contains("not the first")
    );
    let fresh = SimulatedDisk::new(9);
    let taken = start_with(&fresh, &[(PATHS[1], &disks[1])]).unwrap_err();
    assert!(taken.to_string().contains("a different first directory"), "{taken}");
}

#[test]
fn disk_failure_affects_only_its_own_partitions() {
    let disks = populated_disks(1);
    let node = start(&disks).unwrap();
    disks[1].fail_next(Fault::SyncDirError, Path::new(PATHS[1]), u32::MAX);
    node.log_dirs().iter().skip(1).for_each(|dir| dir.probe());
    // The third disk hangs while a thread holds its replica's lock.
    let third = partition_at(&node, 2);
    let kept = third.lock_replica();
    node.log_dirs()[2].track_io(|| {
        node.context.dirs.check_timeouts(30_000, &node.hosted);
        assert_eq!(offline_reasons(&node).len(), 1);
        node.context.dirs.check_timeouts(1, &node.hosted);
    });
    assert!(
        third
            .out_of_service()
            .is_some_and(|why| why.contains("has not responded"))
    );
    assert_eq!((third.leader_epoch(), node.out_of_service().len()), (None, 2));
    drop(kept);
    assert_eq!(request_move(&node, &partition_at(&node, 0), 1), Err(MoveError::Storage));
    create(&node, "new", 2, &[]);
    for partition in [partition_at(&node, 0), node.topics().partition("new", 1).unwrap()] {
        assert!(write(&node, &partition, "key", "more").is_some());
    }
    drop((node, third));
    disks[1].clear_faults();
    disks.iter().for_each(|disk| disk.crash(CrashOptions::default()));
    assert_eq!(records(&start(&disks).unwrap()), [2, 1, 1]);
}

#[test]
fn replacing_a_disk_marks_its_partitions_corrupt_and_rejects_the_old_disk() {
    let (disks, first, lost) = (populated_disks(1), Path::new(PATHS[0]), Path::new(PATHS[1]));
    // The tool sees a single filesystem, without the lost directory.
    let mut roster = Roster::read(&disks[0], first).unwrap().unwrap();
    assert!(roster.replace(&disks[1], first, lost, lost).is_err(), "it is there");
    roster.replace(&disks[0], first, lost, lost).unwrap();
    let node = start(&disks).unwrap();
    assert!(offline_reasons(&node)[0].contains("was replaced"));
    drop(node);
    let node = start_with(&disks[0], &[(PATHS[1], &disks[0]), (PATHS[2], &disks[2])]).unwrap();
    assert_eq!((records(&node), offline_reasons(&node).len()), ([1, 0, 1], 0));
    assert_eq!(partition_at(&node, 1).fault().unwrap().kind, FaultKind::Damaged);
}

#[test]
fn cordoned_directory_gets_no_partitions_and_is_removable_when_empty() {
    let disks = populated_disks(1);
    let node = start(&disks).unwrap();
    commit_metadata(&node, vec![setting(ResourceType::Broker, "1", (CORDONED, "/b/"))]);
    assert_eq!(
        request_move(&node, &partition_at(&node, 0), 1),
        Err(MoveError::Cordoned)
    );
    create(&node, "new", 4, &[]);
    request_move(&node, &partition_at(&node, 1), 2).unwrap();
    move_all(&node);
    let left = disks[1].list(Path::new(PATHS[1])).unwrap();
    assert!(
        left.iter().all(|it| !it.is_dir || it.name.ends_with("-delete")),
        "{left:?}"
    );
    assert_eq!(node.topics().load().partitions_in(&node.log_dirs()[1]).count(), 0);
    node.stop();
    drop(node);
    let node = start_with(&disks[0], &[(PATHS[2], &disks[2])]).unwrap();
    assert_eq!((records(&node), node.log_dirs().len()), ([1, 1, 1], 2));
}

#[test]
fn a_directory_with_only_its_reserve_left_gets_no_partitions() {
    let (disks, reserve) = (disks(1), 1 << 20);
    disks[0].set_capacity(Some(2 * reserve));
    disks[1].set_capacity(Some(reserve));
    let further = SecondaryDirs {
        dirs: vec![(PATHS[1].into(), Arc::new(disks[1].clone()) as Arc<dyn Disk>)],
        ..SecondaryDirs::default()
    };
    let opening = TestNode::open_options(&disks[0], reserve, Arc::new(SystemClock::default()));
    let node = opening.run_with(further).unwrap();
    create(&node, "t", 4, &[]);
    assert_eq!([0, 1, 2, 3].map(|index| partition_at(&node, index).dir().index), [0; 4]);
}
