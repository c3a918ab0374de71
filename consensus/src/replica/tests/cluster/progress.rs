//! The leader's tracking of follower progress.

use super::world::{Faults, World};
use crate::Durability;

#[test]
fn leader_counts_replicas_that_have_an_offset() {
    let mut world = World::new(11, 3, &[1, 2, 3], Durability::Synced, Faults::NONE);
    world.run_until(500);
    let leader = world.leader().expect("three healthy nodes elect a leader");
    world.isolate(leader % 3 + 1);
    world.run_until(world.now + 200);
    world.stop_producers();
    world.run_until(world.now + 200);
    let mark = world.nodes[leader as usize - 1].high_watermark();
    let replica = world.nodes[leader as usize - 1].replica().expect("the node is running");
    assert_eq!(replica.membership().quorum(), 2);
    assert!(replica.is_held_by(mark, 2) && !replica.is_held_by(mark, 3));
    let with_all = replica.ends().iter().filter(|(_, end)| *end == mark).count();
    assert_eq!(with_all, 2);

    world.heal();
    world.run_until(world.now + 1_000);
    let leader = world.leader().expect("a healthy group has a leader");
    let replica = world.nodes[leader as usize - 1].replica().expect("the node is running");
    assert!(
        replica.is_held_by(mark, 3) && replica.is_held_by(mark, 9),
        "all have it"
    );
    assert_eq!(replica.ends().len(), 3);
    let follower = world.nodes[leader as usize % 3].replica().expect("the node is running");
    assert!(
        follower.ends().is_empty() && !follower.is_held_by(mark, 1),
        "it does not lead"
    );
}
