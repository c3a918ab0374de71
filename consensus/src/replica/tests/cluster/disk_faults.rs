//! A stalled or failing disk must block only its own replica.

use std::panic::catch_unwind;
use std::path::Path;
use std::sync::Arc;

use storage::compression::Codec;
use storage::disk::simulated::Fault;
use storage::disk::{Disk, SimulatedDisk};
use storage::journal::Journal;
use storage::log::{LogFiles, Recovery, StopKind};
use storage::planted::{Bug, plant};
use storage::record_batch::{BatchBuilder, BatchHeader};

use super::node::PARTITION;
use super::world::{Faults, World};
use crate::{Append, Durability};

fn three_nodes() -> (World, u64) {
    let mut world = World::new(5, 3, &[1, 2, 3], Durability::Synced, Faults::NONE);
    world.run_until(500);
    let leader = world.leader().expect("three healthy nodes elect a leader");
    (world, leader)
}

#[test]
fn leader_with_stalled_disk_is_replaced() {
    let (mut world, leader) = three_nodes();
    world.nodes[leader as usize - 1].hangs = true;
    world.run_until(world.now + 2_000);
    let next = world.leader().expect("the other nodes elect a leader");
    assert_ne!(next, leader);
    let before = world.nodes[next as usize - 1].high_watermark();
    world.run_until(world.now + 500);
    assert!(world.nodes[next as usize - 1].high_watermark() > before);
}

/// A new leader must be elected even if one follower has no space for the batches that it has received.
#[test]
fn leaderless_follower_drops_unwritable_batches() {
    let (mut world, leader) = three_nodes();
    let (full, behind) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    let disk = &world.nodes[full as usize - 1].disk;
    disk.fail_next(Fault::NoSpace, Path::new(PARTITION), 1_000_000);
    world.isolate(behind);
    world.run_until(world.now + 60);
    world.heal();
    world.isolate(leader);
    world.run_until(world.now + 5_000);
    assert!(world.is_leader(full) || world.is_leader(behind));
}

#[test]
fn full_disk_does_not_cause_flush_loop() {
    let (mut world, leader) = three_nodes();
    let node = &mut world.nodes[(leader % 3) as usize];
    node.disk.fail_next(Fault::NoSpace, Path::new(PARTITION), u32::MAX);
    world.run_until(world.now + 60);
    let node = &mut world.nodes[(leader % 3) as usize];
    assert!(
        node.disk.fault_counts()[&Fault::NoSpace] > 0,
        "the follower received no batch"
    );
    for _ in 0..10 {
        node.begin_flush(true);
        node.finish_flush();
    }
    assert!(!node.replica().expect("the node is running").needs_flush());
}

/// The next leader must recognize the retry of a batch with old timestamps as a duplicate.
#[test]
fn follower_expires_producers_by_arrival_time() {
    let (mut world, leader) = three_nodes();
    let mut batch = BatchBuilder::new(Codec::None).producer(77, 0, 0);
    batch.push(1_000, None, Some(b"of long ago"), &[]);
    let bytes = batch.build();
    let header = BatchHeader::parse(&bytes).expect("a batch");
    let now_ms = world.now_ms();
    world.on_node(leader, |node| {
        let first = node.append(&header, &bytes, now_ms);
        assert!(matches!(first, Ok(Append::Written(_))), "{first:?}");
    });
    world.run_until(world.now + 300);
    let next = leader % 3 + 1;
    for node in &mut world.nodes {
        let replica = node.replica().expect("the node is running");
        replica
            .with_log(|log| log.expire_producers(now_ms + 1_000))
            .expect("the replica is in service");
    }
    world.on_node(leader, |node| {
        let replica = node.replica().expect("the node is running");
        replica.transfer_leader(next).expect("the replica is in service");
    });
    world.run_until(world.now + 500);
    assert!(world.is_leader(next));
    let again = world.nodes[next as usize - 1].append(&header, &bytes, now_ms + 1_000);
    assert!(matches!(again, Ok(Append::Duplicate { .. })), "{again:?}");
}

/// Whether a follower catches up after losing batches that it acknowledged before their sync.
fn catches_up_after_a_failed_sync(seed: u64, first_start_dies: bool) -> bool {
    let mut world = World::new(seed, 3, &[1, 2, 3], Durability::Written, Faults::NONE);
    world.run_until(1_000);
    let leader = world.leader().expect("three healthy nodes elect a leader");
    let failing = leader % 3 + 1;
    let disk = &world.nodes[failing as usize - 1].disk;
    disk.fail_next(Fault::SyncDataError, Path::new(PARTITION), 1);
    let until = world.now + 1_000;
    if first_start_dies {
        // The simulation stops the node when its sync fails.
        while world.now < until && world.nodes[failing as usize - 1].is_up() {
            world.run_until(world.now + 1);
        }
        recover_and_die(&world.nodes[failing as usize - 1].disk);
    }
    world.run_until(until);
    world.restart(failing);
    let committed = world.nodes[leader as usize - 1].high_watermark();
    world.run_until(world.now + 3_000);
    world.nodes[failing as usize - 1].high_watermark() >= committed
}

/// Simulates a startup that is killed after log recovery, before the replica opens.
fn recover_and_die(simulated: &SimulatedDisk) {
    let disk: Arc<dyn Disk> = Arc::new(simulated.clone());
    let data_dir = Path::new(PARTITION).parent().unwrap();
    let (_journal, found) = Journal::open(disk.clone(), data_dir).unwrap();
    if found.last_boot_id != disk.boot_id(Path::new("/")).ok() {
        // The simulation chose a power loss instead of a kill.
        return;
    }
    let recovery = Recovery {
        files: LogFiles::new(disk, PARTITION.into()),
        config: Arc::default(),
        group: found.groups.values().next().unwrap(),
        stop: StopKind::Killed,
        now_ms: 0,
        is_filesystem_synced: false,
    };
    recovery.run().unwrap();
    simulated.kill(false);
}

#[test]
fn follower_catches_up_after_failed_sync_loses_cached_batches() {
    for seed in 0..10 {
        assert!(catches_up_after_a_failed_sync(seed, false), "seed {seed}");
    }
}

#[test]
fn loss_from_failed_sync_is_remembered_after_crash_in_recovery() {
    for seed in 0..10 {
        assert!(catches_up_after_a_failed_sync(seed, true), "seed {seed}");
    }
    plant(Some(Bug::FailedSyncCutUnmarked));
    let fails = |seed| !catch_unwind(|| catches_up_after_a_failed_sync(seed, true)).unwrap_or(false);
    assert!((0..10).any(fails), "the planted bug was not detected");
}
