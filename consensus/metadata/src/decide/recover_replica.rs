//! The record that rebuilds a corrupt replica, or recovers a partition that has lost its majority.

use consensus::node_of;
use storage::journal::GroupId;

use crate::image::Image;
use crate::record::{PartitionChangeRecord, Record, Renewal};

/// The record for a renewal that rests on what this member has said of itself; `None` where it is none any more, as when that
/// was decided before.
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

    /// A partition on the nodes 1 to 3 after a renewal that rests on node 2, with all records read back from their bytes.
    fn after(renewal: Renewal) -> Partition {
        let topic_id = GROUP.topic_id;
        let read_back = |record: Record| Record::decode(&record.encode().unwrap()).unwrap();
        let topic = Record::Topic(TopicRecord {
            name: "t".to_owned(),
            topic_id,
        });
        let made = Record::Partition(Partition::created(&[1, 2, 3], &[1, 2, 3]).record(topic_id, 0));
        let image = Image::empty("c").after(&[topic, made], 1, 1).unwrap();
        let record = read_back(renew(&image, GROUP, 2, renewal).unwrap());
        let image = image.after(&[record], 2, 1).unwrap();
        assert_eq!(renew(&image, GROUP, 2, renewal), None, "it is decided once");
        let partition = image.partition(GROUP).unwrap().clone();
        let whole = Record::Partition(partition.record(topic_id, 0));
        assert_eq!(read_back(whole.clone()), whole);
        partition
    }

    #[test]
    fn a_damaged_replica_joins_as_another_member() {
        let partition = after(Renewal::Replica { node: 2 });
        assert_eq!(*partition.adding_replicas, [2]);
        assert_eq!((partition.member(1), partition.refounded()), (Some(1), None));
    }

    #[test]
    fn a_group_that_begins_anew_has_none_of_its_old_members() {
        let partition = after(Renewal::Group { node: 2, term: 1_007 });
        assert_eq!(*partition.adding_replicas, [1, 3]);
        assert!((1..=3).all(|node| partition.replica_epoch(node) == Some(1)));
        let refounded = partition.refounded().unwrap();
        assert_eq!((Some(refounded.member), refounded.term), (partition.member(2), 1_007));
    }
}
