//! Replicas compact independently below the lowest high watermark. They survive restarts and elections, and their
//! uncompacted parts stay identical.

use super::world::{Faults, World};
use crate::{Durability, Role};

#[test]
fn replicas_compact_independently() {
    for seed in 0..20 {
        let mut world = World::new(seed, 3, &[1, 2, 3], Durability::Synced, Faults::NONE);
        let mut cleaned = 0;
        for round in 0..8 {
            world.run_until(world.now + 2_000);
            let common = world.nodes.iter().map(|node| node.high_watermark()).min().unwrap_or(0);
            for id in 1..=3 {
                world.on_node(id, |node| {
                    // The first attempt does nothing, because the producer snapshot is not durable yet.
                    cleaned += usize::from(node.clean(common));
                });
            }
            let leader = world.nodes.iter().find(|node| matches!(node.role(), Role::Leader(_)));
            let leader = leader.map_or(1, |node| node.id);
            world.restart(match round % 2 {
                0 => leader,
                _ => leader % 3 + 1,
            });
        }
        assert!(cleaned > 3, "seed {seed}: {cleaned} rounds");
        world.run();
    }
}
