//! Injects bit rot into synced data on the node with the lossy disk.

use std::sync::Arc;

use node::Partition;
use storage::log::LOG;

use super::member::Member;
use super::world::World;

impl World {
    /// Flips a bit in a random log of the lossy node, below the synced position recorded in its journal.
    pub(super) fn corrupt_random_log(&mut self) {
        let Some(id) = self.lossy_node else { return };
        let flipped = flip_random_bit(&self.members[id as usize - 1], &mut self.random);
        if let Some(what) = flipped {
            self.trace(|| format!("on node {id} {what}"));
            self.report.fault("a flipped bit");
            self.member_mut(id).is_corrupt = true;
        }
    }
}

fn flip_random_bit(member: &Member, random: &mut crate::simulation::Random) -> Option<String> {
    let node = member.node.as_ref()?;
    // Sync the journal, so that the node knows the synced positions.
    node.journal().sync().ok()?;
    let topics = node.topics().load_full();
    let partitions: Vec<&Arc<Partition>> = topics.partitions().collect();
    let partition = random.pick(&partitions)?;
    let mark = node.journal().group(partition.id)?.synced_mark?;
    let segments = partition.reader().segments();
    let below = segments
        .iter()
        .filter(|segment| segment.base_offset() <= mark.segment_base);
    let below: Vec<_> = below.collect();
    let segment = random.pick(&below)?;
    let end = match segment.base_offset() == mark.segment_base {
        true => mark.position,
        false => segment.size(),
    };
    // Above the synced position, corruption is indistinguishable from a torn write.
    let position = Some(random.below(end)).filter(|it| *it < end)?;
    let path = partition.reader().files().path(segment.base_offset(), LOG);
    member.disk.flip_bit(&path, position, random.below(8) as u8).ok()?;
    let is_seen = random.percent(50);
    if is_seen {
        member.disk.drop_cache();
    }
    Some(format!(
        "byte {position} of {} is corrupted, cache dropped: {is_seen}",
        path.display()
    ))
}
