//! Adds replicas to internal topics once there are enough brokers.

use storage::journal::GroupId;

use super::assignment::place;
use super::{move_replicas, seeding};
use crate::Decision;
use crate::image::{Image, Topic};
use crate::record::Record;

/// Gives so many replicas to the partitions of these internal topics that were made with fewer, as soon as so many brokers run. One that
/// somebody has moved stays as he wanted it.
pub fn grow_internal_topics(image: &Image, names: &[&str], replicas: i16) -> Decision<()> {
    let running = image
        .replica_hosts()
        .filter(|it| !it.fenced && !image.is_cordoned(it.id));
    let has_brokers = running.count() >= replicas as usize;
    // Seeded partitions get the replicas that they had first.
    let may_grow = has_brokers && !seeding::has_wanted_replicas(image);
    let topics = names.iter().filter(|_| may_grow);
    let topics = topics.filter_map(|name| image.topic(name));
    topics.flat_map(|topic| grow(image, topic, replicas)).collect()
}

fn grow(image: &Image, topic: &Topic, replicas: i16) -> impl Iterator<Item = Record> {
    let partitions = topic.partitions.iter().enumerate();
    let group = |index: usize| GroupId::new(topic.id, index as i32);
    let small = partitions.filter(move |(index, it)| {
        it.partition_epoch == 0 && image.listed_replicas(group(*index), it).len() < replicas as usize
    });
    let moves = small.filter_map(move |(index, known)| {
        let placed = place(image, 0, index, 1, replicas).ok()?.pop()?;
        // Those that have it keep it.
        let mut target = known.replicas.to_vec();
        target.extend(placed.replicas.iter().filter(|id| !known.replicas.contains(id)));
        target.truncate(replicas as usize);
        target.rotate_left(index % replicas as usize);
        Some(move_replicas(image, group(index), &target, None))
    });
    moves.flatten()
}
