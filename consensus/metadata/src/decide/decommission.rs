//! Replaces a node's lost data directory, or removes the node from the cluster.

use uuid::Uuid;

use crate::Decision;
use crate::image::{Broker, CORDONED, Image, ResourceType};
use crate::quorum::{Quorum, forget};
use crate::record::{Directory, Record, UnregisterBrokerRecord};

/// The result of decommissioning a node's data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decommission {
    /// The node was removed from the cluster.
    Left,
    /// The node has replicas or a [reserved](Quorum::reserves) vote. The next empty directory that joins with its id
    /// takes them over.
    ToBeReplaced,
    /// No such node is known.
    Unknown,
}

/// Declares a node's data directory lost, so that the cluster no longer trusts it. A node without replicas or a
/// reserved vote is removed.
pub fn decommission_dir(image: &Image, node_id: i32) -> Decision<Decommission> {
    let Some(known) = image.broker(node_id) else {
        return Decision::without_records(Decommission::Unknown);
    };
    // Remove the cordon, so that the next node with this id can take replicas.
    let uncordoned = image
        .is_cordoned(node_id)
        .then(|| Record::config(ResourceType::Broker, &node_id.to_string(), CORDONED, None));
    let mut partitions = image.topics().flat_map(|topic| &topic.partitions);
    let is_reserved = Quorum::of(image).is_some_and(|quorum| quorum.reserves(node_id));
    if !is_reserved && !partitions.any(|partition| partition.replicas.contains(&node_id)) {
        let left = Record::UnregisterBroker(UnregisterBrokerRecord {
            broker_id: node_id,
            broker_epoch: known.epoch,
        });
        let records = [left].into_iter().chain(uncordoned).chain(forget(image, node_id));
        return Decision::new(records.collect(), Decommission::Left);
    }
    let is_new = !known.directory.is_some_and(|known| known.is_abandoned());
    let waiting = is_new.then(|| Broker {
        endpoints: Vec::new(),
        fenced: true,
        directory: Some(Directory {
            id: Uuid::nil(),
            epoch: known.directory.map_or(consensus::FOUNDER, |known| known.epoch),
        }),
        ..known.clone()
    });
    Decision::new(
        waiting.iter().map(Broker::record).chain(uncordoned).collect(),
        Decommission::ToBeReplaced,
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::decide::{admit, is_out};
    use crate::image::Partition;
    use crate::record::TopicRecord;

    fn apply<R>(image: &Image, decision: &Decision<R>) -> Image {
        let offset = image.offset() + decision.records.len() as i64;
        image.after(&decision.records, offset, 1).expect("the records apply")
    }

    #[test]
    fn lost_directory_is_replaced_exactly_once() {
        let (old, new, third) = (Uuid::from_u128(1), Uuid::from_u128(2), Uuid::from_u128(3));
        let empty = Image::empty("c");
        let admitted = admit(&empty, 3, old);
        let image = apply(&empty, &admitted);
        let old = admitted.response.unwrap();
        assert!(admit(&image, 3, new).response.is_err());
        let topic_id = Uuid::from_u128(9);
        let topic = Record::Topic(TopicRecord {
            name: "t".to_owned(),
            topic_id,
        });
        let partition = Partition::created(&[3, 1], &[3, 1]).record(topic_id, 0);
        let created = Decision::new(vec![topic, Record::Partition(partition)], ());
        let image = apply(&image, &created);

        let given_up = decommission_dir(&image, 3);
        assert_eq!(given_up.response, Decommission::ToBeReplaced);
        let image = apply(&image, &given_up);
        assert!(is_out(&image, 3, old).is_some());
        let partition = |image: &Image| image.topic_by_id(topic_id).unwrap().partitions[0].clone();
        assert_eq!(
            partition(&image).replica_epoch(3),
            Some(0),
            "no replacement directory has joined yet"
        );
        assert!(decommission_dir(&image, 3).records.is_empty());

        let admitted = admit(&image, 3, new);
        assert_eq!(
            is_out(&image, 3, admitted.response.clone().unwrap()),
            None,
            "the directory is newer than this image"
        );
        let image = apply(&image, &admitted);
        let new = admitted.response.unwrap();
        assert_eq!(partition(&image).replica_epoch(3), Some(1));
        assert_eq!(*partition(&image).adding_replicas, [3]);
        assert_eq!(is_out(&image, 3, new), None);
        assert!(is_out(&image, 3, old).is_some());
        assert!(admit(&image, 3, third).response.is_err());
    }

    #[test]
    fn node_without_replicas_is_unregistered() {
        let empty = Image::empty("c");
        let admitted = admit(&empty, 3, Uuid::from_u128(1));
        let image = apply(&empty, &admitted);
        let gone = decommission_dir(&image, 3);
        assert_eq!(gone.response, Decommission::Left);
        let image = apply(&image, &gone);
        assert_eq!(image.broker(3), None);
        assert!(is_out(&image, 3, admitted.response.unwrap()).is_some());
        assert_eq!(decommission_dir(&image, 3).response, Decommission::Unknown);
    }
}
