//! Adds replicas to internal topics once there are enough brokers.

use storage::journal::GroupId;

use super::assignment::place;
use super::{move_replicas, seeding};
use crate::Decision;
use crate::image::{Image, Topic};
use crate::record::Record;

/// Raises the replication factor of these internal topics to `replicas` as soon as enough brokers are running.
/// Partitions that were reassigned are left alone.
pub fn grow_internal_topics(image: &Image, names: &[&str], replicas: i16) -> Decision<()> {
    let running = image
        .replica_hosts()
        .filter(|it| !it.fenced && !image.is_cordoned(it.id));
    let has_brokers = running.count() >= replicas as usize;
    // Seeded partitions must get their original replicas back first.
    let may_grow = has_brokers && !seeding::has_wanted_replicas(image);
    let topics = names.iter().filter(|_| may_grow);
    let topics = topics.filter_map(|name| image.topic(name));
    topics
        .flat_map(|topic| raise_replication_factor(image, topic, replicas))
        .collect()
}

fn raise_replication_factor(image: &Image, topic: &Topic, replicas: i16) -> impl Iterator<Item = Record> {
    let partitions = topic.partitions.iter().enumerate();
    let group = |index: usize| GroupId::new(topic.id, index as i32);
    let small = partitions.filter(move |(index, it)| {
        it.partition_epoch == 0 && image.listed_replicas(group(*index), it).len() < replicas as usize
    });
    let moves = small.filter_map(move |(index, partition)| {
        let placed = place(image, 0, index, 1, replicas).ok()?.pop()?;
        // Keep the existing replicas.
        let mut target = partition.replicas.to_vec();
        target.extend(placed.replicas.iter().filter(|id| !partition.replicas.contains(id)));
        target.truncate(replicas as usize);
        target.rotate_left(index % replicas as usize);
        Some(move_replicas(image, group(index), &target, None))
    });
    moves.flatten()
}
