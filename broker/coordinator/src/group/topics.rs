//! Topic metadata helpers for groups: converting between names and ids, and detecting changes that affect an
//! assignment.

use node::metadata::image::Image;
use sha2::{Digest, Sha256};
use uuid::Uuid;

/// A topic's id and the index of a partition.
pub(crate) type TopicPartition = (Uuid, i32);

/// Groups sorted partitions by topic.
pub(crate) fn group_by_topic<T: PartialEq>(partitions: impl IntoIterator<Item = (T, i32)>) -> Vec<(T, Vec<i32>)> {
    let mut topics: Vec<(T, Vec<i32>)> = Vec::new();
    for (topic, partition) in partitions {
        match topics.last_mut() {
            Some((last, partitions)) if *last == topic => partitions.push(partition),
            _ => topics.push((topic, vec![partition])),
        }
    }
    topics
}

/// Like [`group_by_topic`], with topic names. Omits deleted topics.
pub(crate) fn group_by_topic_with_names(
    partitions: impl IntoIterator<Item = TopicPartition>,
    image: &Image,
) -> impl Iterator<Item = (Uuid, &str, Vec<i32>)> {
    let topics = group_by_topic(partitions).into_iter();
    topics.filter_map(|(id, partitions)| Some((id, &*image.topic_by_id(id)?.name, partitions)))
}

/// Converts topic names to ids and sorts the partitions. Omits those that do not exist.
pub(crate) fn resolve_topic_ids(topics: &[(&str, Vec<i32>)], image: &Image) -> Vec<TopicPartition> {
    let mut found = Vec::new();
    for (name, partitions) in topics {
        if let Some(topic) = image.topic(name) {
            let existing = partitions.iter().filter(|&&index| topic.partition(index).is_some());
            found.extend(existing.map(|&partition| (topic.id, partition)));
        }
    }
    found.sort_unstable();
    found.dedup();
    found
}

/// Hashes the ids, partition counts and replica racks of the named topics that exist. Returns 0 if none does.
///
/// Kafka computes a different hash, so a group that migrates between Kafka and Weir is reassigned once.
pub(crate) fn metadata_hash(names: impl Iterator<Item = impl AsRef<str>>, image: &Image) -> i64 {
    let has_racks = image.brokers().any(|broker| broker.rack.is_some());
    let mut input = Vec::new();
    let mut racks = Vec::new();
    for topic in names.filter_map(|name| image.topic(name.as_ref())) {
        input.extend(topic.id.as_bytes());
        input.extend((topic.partitions.len() as u64).to_be_bytes());
        for partition in topic.partitions.iter().filter(|_| has_racks) {
            let replicas = partition.replicas.iter();
            racks.extend(replicas.filter_map(|&replica| image.broker(replica)?.rack.as_deref()));
            racks.sort_unstable();
            for rack in racks.drain(..) {
                input.extend(rack.as_bytes());
                input.push(0);
            }
            input.push(1);
        }
    }
    if input.is_empty() {
        return 0;
    }
    let digest = Sha256::digest(&input);
    i64::from_be_bytes(*digest.first_chunk().expect("a digest has 32 bytes"))
}
