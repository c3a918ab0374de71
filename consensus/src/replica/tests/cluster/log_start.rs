//! Records that were deleted stay deleted, whoever leads next and whoever was away.

use super::world::{Faults, World};
use crate::Durability;

fn wanted(world: &mut World, id: u64) -> i64 {
    let replica = world.nodes[id as usize - 1].replica().expect("it is up");
    replica.wanted_start()
}

#[test]
fn every_replica_learns_where_the_log_is_to_begin() {
    let mut world = World::new(9, 3, &[1, 2, 3], Durability::Synced, Faults::NONE);
    world.run_until(500);
    let leader = world.leader().expect("three sound nodes elect one");
    let (away, other) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    let offset = world.nodes[leader as usize - 1].high_watermark() - 1;
    let refused = world.nodes[away as usize - 1]
        .replica()
        .expect("it is up")
        .propose_start(offset);
    assert!(refused.is_err(), "it follows");
    world.cut_off(away);
    for _ in 0..2 {
        world.act(leader, |node| {
            let replica = node.replica().expect("it is up");
            replica.propose_start(offset).expect("it leads");
        });
    }
    assert_eq!(wanted(&mut world, leader), 0, "nobody else has it");
    world.run_until(world.now + 200);
    assert_eq!(
        (wanted(&mut world, leader), wanted(&mut world, other)),
        (offset, offset)
    );

    world.heal();
    world.cut_off(leader);
    world.run_until(world.now + 2_000);
    let next = world.leader().expect("two of three elect one");
    assert_ne!(next, leader);
    assert_eq!(wanted(&mut world, next), offset);
    assert_eq!(wanted(&mut world, away), offset, "who was away has heard of it");
    // A process that is started anew finds it again.
    world.restart(away);
    world.run_until(world.now + 1_000);
    assert_eq!(wanted(&mut world, away), offset);
}

#[test]
fn a_deletion_survives_compaction_of_its_entry() {
    let mut world = World::new(9, 3, &[1, 2, 3], Durability::Synced, Faults::NONE);
    world.run_until(500);
    let leader = world.leader().unwrap();
    let (follower, offset) = (leader % 3 + 1, world.nodes[leader as usize - 1].high_watermark() - 1);
    world.act(leader, |node| node.replica().unwrap().propose_start(offset).unwrap());
    let entry_offset = world.nodes[leader as usize - 1].end();
    for _ in 0..3 {
        world.run_until(world.now + 2_000);
        world.act(follower, |node| _ = node.clean(node.high_watermark()));
    }
    let node = &mut world.nodes[follower as usize - 1];
    assert!(node.first_uncleaned() > entry_offset);
    node.cut_power();
    assert!(node.open(&[1, 2, 3], Durability::Synced, 0));
    assert_eq!(node.replica().unwrap().reader().start_offset(), offset);
}
