//! Directories that are not what they were: missing, swapped, another node's, failed, replaced.

use std::path::Path;
use std::sync::Arc;

use storage::disk::simulated::{CrashOptions, Fault};
use storage::disk::{Disk, SimulatedDisk, read_file};

use super::{PATHS, change, create, disks, move_all, read, setting, start, start_with, wish, write};
use crate::data_dir::roster::Roster;
use crate::fixture::TestNode;
use crate::metadata::image::{CORDONED, ResourceType};
use crate::node::dirs::moves::MoveError;
use crate::store::dirs::FurtherDirs;
use crate::{FaultKind, Node, Partition, SystemClock, check_first, read_meta};

/// The disks of a node that has stopped, with one record in `t-0`, `t-1` and `t-2`, which lie in the directories of those places.
fn used(seed: u64) -> [SimulatedDisk; 3] {
    let disks = disks(seed);
    let node = start(&disks).unwrap();
    create(&node, "t", 3, &[]);
    for place in 0..3 {
        wish(&node, &of(&node, place), place).unwrap();
        move_all(&node);
        write(&node, &of(&node, place), "key", "value").unwrap();
    }
    node.stop();
    disks
}

fn of(node: &Node, index: usize) -> Arc<Partition> {
    node.topics().partition("t", index as i32).unwrap()
}

/// How many records can be read in each.
fn records(node: &Node) -> [usize; 3] {
    [0, 1, 2].map(|index| read(&of(node, index)).len())
}

fn why_offline(node: &Node) -> Vec<&str> {
    node.log_dirs().iter().filter_map(|dir| dir.why_offline()).collect()
}

#[test]
fn what_one_directory_had_opens_among_several_and_earlier_releases_are_kept_out() {
    let disks = disks(1);
    let node = start_with(&disks[0], &[]).unwrap();
    create(&node, "t", 3, &[]);
    (0..3).for_each(|index| _ = write(&node, &of(&node, index), "key", "value"));
    let format =
        |place: usize| read_file(&disks[place], &Path::new(PATHS[place]).join("weir.meta")).unwrap()[..9].to_vec();
    assert_eq!(format(0), b"format=1\n");
    assert_eq!(Roster::read(&disks[0], Path::new(PATHS[0])).unwrap(), None);
    drop(node);
    let node = start(&disks).unwrap();
    assert_eq!(records(&node), [1, 1, 1]);
    assert!((0..3).all(|place| format(place) == b"format=5\n"));
    create(&node, "new", 4, &[]);
    let places = (0..4).map(|index| node.topics().partition("new", index).unwrap().dir().place);
    assert_eq!(places.filter(|place| *place == 0).count(), 0);
}

#[test]
fn a_directory_that_is_not_there_is_left_alone_and_loses_nothing() {
    let (disks, others, empty) = (used(1), used(2), SimulatedDisk::new(9));
    let c = (PATHS[2], &disks[2]);
    for (further, why) in [
        (vec![(PATHS[1], &empty), c], "mount its disk"),
        (vec![(PATHS[1], &others[1]), c], "a different first directory"),
        (vec![c], "missing from log.dirs"),
    ] {
        let before = others[1].list(Path::new(PATHS[1])).unwrap();
        let node = start_with(&disks[0], &further).unwrap();
        assert!(
            matches!(why_offline(&node)[..], [reason] if reason.contains(why)),
            "{why}"
        );
        assert_eq!(records(&node), [1, 0, 1]);
        assert_eq!(of(&node, 1).trouble().unwrap().kind, FaultKind::Failed);
        assert_eq!(write(&node, &of(&node, 1), "key", "refused"), None);
        node.stop();
        assert!(empty.list(Path::new(PATHS[1])).is_err());
        assert_eq!(others[1].list(Path::new(PATHS[1])).unwrap(), before);
    }
    assert_eq!(records(&start(&disks).unwrap()), [1, 1, 1]);
}

#[test]
fn disks_that_have_changed_places_are_known_by_their_ids() {
    let disks = used(1);
    disks[1].rename(Path::new(PATHS[1]), Path::new(PATHS[2])).unwrap();
    disks[2].rename(Path::new(PATHS[2]), Path::new(PATHS[1])).unwrap();
    // While the other one is not mounted, its place is not taken for a new directory.
    let empty = SimulatedDisk::new(9);
    let node = start_with(&disks[0], &[(PATHS[1], &disks[2]), (PATHS[2], &empty)]).unwrap();
    assert_eq!((records(&node), why_offline(&node).len()), ([1, 0, 1], 1));
    assert!(empty.list(Path::new(PATHS[2])).is_err());
    drop(node);
    let node = start_with(&disks[0], &[(PATHS[1], &disks[2]), (PATHS[2], &disks[1])]).unwrap();
    assert_eq!((records(&node), why_offline(&node).len()), ([1, 1, 1], 0));
}

#[test]
fn what_would_begin_a_new_node_or_take_anothers_directory_is_refused() {
    let disks = used(1);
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
fn a_disk_that_fails_takes_only_its_partitions_out() {
    let disks = used(1);
    let node = start(&disks).unwrap();
    disks[1].fail_next(Fault::SyncDirError, Path::new(PATHS[1]), u32::MAX);
    node.log_dirs().iter().skip(1).for_each(|dir| dir.probe());
    // The third does not answer, and somebody is kept in its replica.
    let third = of(&node, 2);
    let kept = third.lock_replica();
    node.log_dirs()[2].watched(|| {
        node.context.dirs.watch(30_000, &node.hosted);
        assert_eq!(why_offline(&node).len(), 1);
        node.context.dirs.watch(1, &node.hosted);
    });
    assert!(
        third
            .out_of_service()
            .is_some_and(|why| why.contains("has not responded"))
    );
    assert_eq!((third.leader_epoch(), node.out_of_service().len()), (None, 2));
    drop(kept);
    assert_eq!(wish(&node, &of(&node, 0), 1), Err(MoveError::Storage));
    create(&node, "new", 2, &[]);
    for partition in [of(&node, 0), node.topics().partition("new", 1).unwrap()] {
        assert!(write(&node, &partition, "key", "more").is_some());
    }
    drop((node, third));
    disks[1].clear_faults();
    disks.iter().for_each(|disk| disk.crash(CrashOptions::default()));
    assert_eq!(records(&start(&disks).unwrap()), [2, 1, 1]);
}

#[test]
fn what_lay_on_a_disk_that_is_replaced_is_damaged_and_the_old_one_never_counts_again() {
    let (disks, first, lost) = (used(1), Path::new(PATHS[0]), Path::new(PATHS[1]));
    // The tool sees one tree, in which the lost one is not.
    let mut roster = Roster::read(&disks[0], first).unwrap().unwrap();
    assert!(roster.replace(&disks[1], first, lost, lost).is_err(), "it is there");
    roster.replace(&disks[0], first, lost, lost).unwrap();
    let node = start(&disks).unwrap();
    assert!(why_offline(&node)[0].contains("was replaced"));
    drop(node);
    let node = start_with(&disks[0], &[(PATHS[1], &disks[0]), (PATHS[2], &disks[2])]).unwrap();
    assert_eq!((records(&node), why_offline(&node).len()), ([1, 0, 1], 0));
    assert_eq!(of(&node, 1).trouble().unwrap().kind, FaultKind::Damaged);
}

#[test]
fn a_cordoned_directory_gets_nothing_and_may_leave_once_it_is_empty() {
    let disks = used(1);
    let node = start(&disks).unwrap();
    change(&node, vec![setting(ResourceType::Broker, "1", (CORDONED, "/b/"))]);
    assert_eq!(wish(&node, &of(&node, 0), 1), Err(MoveError::Cordoned));
    create(&node, "new", 4, &[]);
    wish(&node, &of(&node, 1), 2).unwrap();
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
    let further = FurtherDirs {
        dirs: vec![(PATHS[1].into(), Arc::new(disks[1].clone()) as Arc<dyn Disk>)],
        ..FurtherDirs::default()
    };
    let opening = TestNode::opening(&disks[0], reserve, Arc::new(SystemClock::default()));
    let node = opening.run_with(further).unwrap();
    create(&node, "t", 4, &[]);
    assert_eq!([0, 1, 2, 3].map(|index| of(&node, index).dir().place), [0; 4]);
}
