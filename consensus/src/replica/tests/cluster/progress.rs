//! The leader's tracking of follower progress.

use super::world::{Faults, World};
use crate::Durability;
use crate::replica::State;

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

#[test]
fn busy_follower_frees_the_buffers_of_a_catch_up() {
    let mut world = World::new(11, 3, &[1, 2, 3], Durability::Synced, Faults::NONE);
    world.run_until(500);
    let follower = world.leader().expect("three healthy nodes elect a leader") % 3 + 1;
    world.isolate(follower);
    world.run_until(world.now + 3_000);
    world.heal();
    let mut capacities = Vec::new();
    for _ in 0..300 {
        world.run_until(world.now + 10);
        let replica = world.nodes[follower as usize - 1].replica();
        let State::Up(core) = &replica.expect("the node is running").state else {
            panic!("the replica is offline");
        };
        assert!(capacities.len() < 100 || core.idle_ticks < 50, "the load has stopped");
        capacities.push(core.node.raft.raft_log.unstable.entries.capacity());
    }
    let (peak, last) = (capacities.iter().max().unwrap(), capacities.last().unwrap());
    assert!(last * 2 < *peak, "room for {last} entries remains of {peak}");
}
