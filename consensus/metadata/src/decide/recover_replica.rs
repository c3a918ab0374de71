//! The record that rebuilds a corrupt replica, or recovers a partition that has lost its majority.

use consensus::node_of;
use storage::journal::GroupId;

use crate::image::Image;
use crate::record::{PartitionChangeRecord, Record, Renewal};

/// The record for a recovery based on `member`'s report. Returns `None` if it is no longer a member, e.g. because this
/// recovery was already recorded.
pub fn renew(image: &Image, group: GroupId, member: u64, renewal: Renewal) -> Option<Record> {
    let is_member = image.partition(group)?.member(node_of(member)?) == Some(member);
    is_member.then_some(Record::PartitionChange(PartitionChangeRecord {
        renewal: Some(renewal),
        ..PartitionChangeRecord::unchanged(group.partition, group.topic_id)
    }))
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;
    use crate::image::Partition;
    use crate::record::TopicRecord;

    const GROUP: GroupId = GroupId::new(Uuid::from_u128(7), 0);

    /// A partition on nodes 1 to 3 after a recovery reported by node 2. Also checks that the records round-trip.
    fn recovered(renewal: Renewal) -> Partition {
        let topic_id = GROUP.topic_id;
        let read_back = |record: Record| Record::decode(&record.encode().unwrap()).unwrap();
        let topic = Record::Topic(TopicRecord {
            name: "t".to_owned(),
            topic_id,
        });
        let created = Record::Partition(Partition::created(&[1, 2, 3], &[1, 2, 3]).record(topic_id, 0));
        let image = Image::empty("c").after(&[topic, created], 1, 1).unwrap();
        let record = read_back(renew(&image, GROUP, 2, renewal).unwrap());
        let image = image.after(&[record], 2, 1).unwrap();
        assert_eq!(
            renew(&image, GROUP, 2, renewal),
            None,
            "a recovery is recorded only once"
        );
        let partition = image.partition(GROUP).unwrap().clone();
        let whole = Record::Partition(partition.record(topic_id, 0));
        assert_eq!(read_back(whole.clone()), whole);
        partition
    }

    #[test]
    fn corrupt_replica_rejoins_with_new_member_id() {
        let partition = recovered(Renewal::Replica { node: 2 });
        assert_eq!(*partition.adding_replicas, [2]);
        assert_eq!((partition.member(1), partition.last_recovery()), (Some(1), None));
    }

    #[test]
    fn unclean_recovery_replaces_all_member_ids() {
        let partition = recovered(Renewal::Group { node: 2, term: 1_007 });
        assert_eq!(*partition.adding_replicas, [1, 3]);
        assert!((1..=3).all(|node| partition.replica_epoch(node) == Some(1)));
        let last_recovery = partition.last_recovery().unwrap();
        assert_eq!(
            (Some(last_recovery.member), last_recovery.term),
            (partition.member(2), 1_007)
        );
    }
}
