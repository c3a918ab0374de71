//! What groups need of the cluster's topics: partitions by id, and whether anything has changed that an assignment rests on.

use std::sync::Arc;

use node::metadata::image::Image;
use sha2::{Digest, Sha256};
use uuid::Uuid;

/// A topic's id and the index of a partition.
pub(crate) type TopicPartition = (Uuid, i32);

/// Ordered partitions, topic by topic.
pub(crate) fn by_topic(partitions: impl IntoIterator<Item = TopicPartition>) -> Vec<(Uuid, Vec<i32>)> {
    let mut topics: Vec<(Uuid, Vec<i32>)> = Vec::new();
    for (topic, partition) in partitions {
        match topics.last_mut() {
            Some((last, partitions)) if *last == topic => partitions.push(partition),
            _ => topics.push((topic, vec![partition])),
        }
    }
    topics
}

/// The same with the topics' names; topics that are gone are left out.
pub(crate) fn by_name(
    partitions: impl IntoIterator<Item = TopicPartition>,
    image: &Image,
) -> impl Iterator<Item = (Uuid, &str, Vec<i32>)> {
    let topics = by_topic(partitions).into_iter();
    topics.filter_map(|(id, partitions)| Some((id, &*image.topic_by_id(id)?.name, partitions)))
}

/// Partitions that are given with their topics' names, by id and in order; topics that are gone are left out.
pub(crate) fn by_id(topics: &[(&str, Vec<i32>)], image: &Image) -> Vec<TopicPartition> {
    let mut found = Vec::new();
    for (name, partitions) in topics {
        if let Some(topic) = image.topic(name) {
            found.extend(partitions.iter().map(|&partition| (topic.id, partition)));
        }
    }
    found.sort_unstable();
    found.dedup();
    found
}

/// Sums up those of these topics that exist: their ids, their partitions, and the racks of their replicas. 0 where none does.
///
/// Kafka's number for the same topics is another, so a group that moves between the two is assigned once more.
pub(crate) fn metadata_hash<'a>(names: impl Iterator<Item = &'a Arc<str>>, image: &Image) -> i64 {
    let has_racks = image.brokers().any(|broker| broker.rack.is_some());
    let mut summed = Vec::new();
    let mut racks = Vec::new();
    for topic in names.filter_map(|name| image.topic(name)) {
        summed.extend(topic.id.as_bytes());
        summed.extend((topic.partitions.len() as u64).to_be_bytes());
        for partition in topic.partitions.iter().filter(|_| has_racks) {
            let replicas = partition.replicas.iter();
            racks.extend(replicas.filter_map(|&replica| image.broker(replica)?.rack.as_deref()));
            racks.sort_unstable();
            for rack in racks.drain(..) {
                summed.extend(rack.as_bytes());
                summed.push(0);
            }
            summed.push(1);
        }
    }
    if summed.is_empty() {
        return 0;
    }
    let digest = Sha256::digest(&summed);
    i64::from_be_bytes(*digest.first_chunk().expect("a digest has 32 bytes"))
}
