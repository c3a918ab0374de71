//! Deleted records stay deleted across leader changes and replica outages.

use super::world::{Faults, World};
use crate::Durability;

fn committed_start(world: &mut World, id: u64) -> i64 {
    let replica = world.nodes[id as usize - 1].replica().expect("the node is running");
    replica.wanted_start()
}

#[test]
fn log_start_offset_reaches_every_replica() {
    let mut world = World::new(9, 3, &[1, 2, 3], Durability::Synced, Faults::NONE);
    world.run_until(500);
    let leader = world.leader().expect("three healthy nodes elect a leader");
    let (isolated, other) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    let offset = world.nodes[leader as usize - 1].high_watermark() - 1;
    let refused = world.nodes[isolated as usize - 1]
        .replica()
        .expect("the node is running")
        .propose_start(offset);
    assert!(refused.is_err(), "it follows");
    world.isolate(isolated);
    for _ in 0..2 {
        world.on_node(leader, |node| {
            let replica = node.replica().expect("the node is running");
            replica.propose_start(offset).expect("it leads");
        });
    }
    assert_eq!(committed_start(&mut world, leader), 0, "nobody else has it");
    world.run_until(world.now + 200);
    assert_eq!(
        (committed_start(&mut world, leader), committed_start(&mut world, other)),
        (offset, offset)
    );

    world.heal();
    world.isolate(leader);
    world.run_until(world.now + 2_000);
    let next = world.leader().expect("two of three nodes elect a leader");
    assert_ne!(next, leader);
    assert_eq!(committed_start(&mut world, next), offset);
    assert_eq!(
        committed_start(&mut world, isolated),
        offset,
        "the node that was offline has learned the log start offset"
    );
    // The offset survives a restart.
    world.restart(isolated);
    world.run_until(world.now + 1_000);
    assert_eq!(committed_start(&mut world, isolated), offset);
}

#[test]
fn log_start_offset_survives_compaction_of_its_entry() {
    let mut world = World::new(9, 3, &[1, 2, 3], Durability::Synced, Faults::NONE);
    world.run_until(500);
    let leader = world.leader().unwrap();
    let (follower, offset) = (leader % 3 + 1, world.nodes[leader as usize - 1].high_watermark() - 1);
    world.on_node(leader, |node| node.replica().unwrap().propose_start(offset).unwrap());
    let entry_offset = world.nodes[leader as usize - 1].end();
    for _ in 0..3 {
        world.run_until(world.now + 2_000);
        world.on_node(follower, |node| _ = node.clean(node.high_watermark()));
    }
    let node = &mut world.nodes[follower as usize - 1];
    assert!(node.first_uncleaned() > entry_offset);
    node.cut_power();
    assert!(node.open(&[1, 2, 3], Durability::Synced, 0));
    assert_eq!(node.replica().unwrap().reader().start_offset(), offset);
}
