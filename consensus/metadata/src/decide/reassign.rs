//! Partition reassignment.
//!
//! The replica list includes both the target and the outgoing replicas until the partition's leader reports completion.
//! So no node deletes its replica while the group may still need it.

use storage::journal::GroupId;
use storage::planted::Bug;

use crate::Decision;
use crate::image::{Image, Partition, Placement, TieBreakerEntry};
use crate::record::{PartitionChangeRecord, Record};

/// The record that reassigns a partition to `target`, preferred leader first, or `None` if that is already its target.
/// Replicas of an unfinished earlier reassignment stay in the list. Ignores tie-breakers: see [`move_replicas`].
pub fn reassign(partition: &Partition, group: GroupId, target: &[i32]) -> Option<Record> {
    if partition.target().eq(target.iter().copied()) {
        return None;
    }
    let stays = |node: &&i32| !target.contains(node) && !Bug::TargetDropsMembers.is_planted();
    let rest = || partition.replicas.iter().filter(stays).copied();
    // A replica that was being removed counts as new, because the Raft group may have removed it already.
    let is_new = |node: &&i32| {
        let (adding, removing) = (&partition.adding_replicas, &partition.removing_replicas);
        !partition.replicas.contains(node) || adding.contains(node) || removing.contains(node)
    };
    Some(Record::PartitionChange(PartitionChangeRecord {
        replicas: Some(target.iter().copied().chain(rest()).collect()),
        removing_replicas: Some(rest().collect()),
        adding_replicas: Some(target.iter().filter(is_new).copied().collect()),
        ..PartitionChangeRecord::unchanged(group.partition, group.topic_id)
    }))
}

/// The records that move a partition to `target`, which lists all its replicas, the preferred leader first. If `tie_breaker` is one of
/// three in `target`, it becomes the tie-breaker and the last replica; otherwise the partition gets none. Empty if nothing changes.
///
/// To move one replica of a partition, replace its node in both [`Partition::target`] and [`Image::tie_breaker`].
pub fn move_replicas(image: &Image, group: GroupId, target: &[i32], tie_breaker: Option<i32>) -> Vec<Record> {
    let Some(partition) = image.partition(group) else {
        return Vec::new();
    };
    let tie_breaker = tie_breaker.filter(|node| target.len() == 3 && target.contains(node));
    let listed = target.iter().copied().filter(|node| Some(*node) != tie_breaker);
    let change = reassign(partition, group, &Vec::from_iter(listed.chain(tie_breaker)));
    let mut after = partition.clone();
    if let Some(Record::PartitionChange(change)) = &change {
        after.change(change);
    }
    let origin = original_placement(image, group, partition);
    let needs_origin = |origin: &Placement| after.is_changing() && tie_breaker.or(origin.tie_breaker).is_some();
    let marking = TieBreakerEntry {
        tie_breaker,
        origin: origin.filter(needs_origin),
    };
    if change.is_none() && tie_breaker == image.tie_breaker(group) {
        return Vec::new();
    }
    change
        .into_iter()
        .chain(tie_breaker_record(image, group, &marking))
        .collect()
}

/// The records that move a partition back to where it was before its current reassignment, tie-breaker included. `None` if no replica
/// from before remains.
pub fn cancel_move(image: &Image, group: GroupId) -> Option<Vec<Record>> {
    let origin = original_placement(image, group, image.partition(group)?)?;
    let nodes: Vec<i32> = origin.nodes().collect();
    Some(move_replicas(image, group, &nodes, origin.tie_breaker))
}

/// The placement before the current reassignment, or the current one if there is no reassignment.
fn original_placement(image: &Image, group: GroupId, partition: &Partition) -> Option<Placement> {
    if let Some(origin) = image.original_placement(group, partition) {
        return Some(origin.clone());
    }
    if image.tie_breaker(group).is_some() {
        return image.placement(group);
    }
    // A replica that is being rebuilt on a new disk is in `adding_replicas`, but belongs to the original placement.
    let was_there = |node: &&i32| !partition.adding_replicas.contains(node) || partition.isr.contains(node);
    let listed: Vec<i32> = partition.replicas.iter().filter(was_there).copied().collect();
    (!listed.is_empty()).then_some(Placement {
        listed,
        tie_breaker: None,
    })
}

/// The record that stores a partition's tie-breaker state, if that has changed.
fn tie_breaker_record(image: &Image, group: GroupId, marking: &TieBreakerEntry) -> Option<Record> {
    (image.tie_breaker_entry(group).unwrap_or(&TieBreakerEntry::default()) != marking).then(|| marking.record(group))
}

/// Completes a reassignment that the leader has finished at `partition_epoch`, and drops the outgoing replicas.
pub fn settle(image: &Image, group: GroupId, partition_epoch: i32) -> Decision<()> {
    let partition = image.partition(group);
    let partition = partition.filter(|it| it.partition_epoch == partition_epoch && it.is_changing());
    let record = partition.map(|partition| {
        Record::PartitionChange(PartitionChangeRecord {
            isr: Some(partition.target().collect()),
            replicas: Some(partition.target().collect()),
            removing_replicas: Some(Vec::new()),
            adding_replicas: Some(Vec::new()),
            ..PartitionChangeRecord::unchanged(group.partition, group.topic_id)
        })
    });
    let marking = TieBreakerEntry {
        tie_breaker: image.tie_breaker(group),
        origin: None,
    };
    let marked = partition.and_then(|_| tie_breaker_record(image, group, &marking));
    record.into_iter().chain(marked).collect()
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    const GROUP: GroupId = GroupId::new(Uuid::from_u128(7), 0);

    fn applied(partition: &Partition, record: Option<Record>) -> Partition {
        let Some(Record::PartitionChange(change)) = record else {
            panic!("nothing changes")
        };
        let mut partition = partition.clone();
        partition.change(&change);
        partition
    }

    #[test]
    fn replicas_stay_listed_until_reassignment_completes() {
        let partition = Partition::created(&[1, 2, 3], &[1, 2, 3]);
        assert_eq!(reassign(&partition, GROUP, &[1, 2, 3]), None);
        let moving = applied(&partition, reassign(&partition, GROUP, &[4, 2]));
        assert_eq!(*moving.replicas, [4, 2, 1, 3]);
        assert_eq!(
            (&*moving.adding_replicas, &*moving.removing_replicas),
            (&[4][..], &[1, 3][..])
        );
        assert_eq!(moving.founders(), [1, 2, 3]);
        assert_eq!((moving.replica_epoch(4), moving.replica_epoch(2)), (Some(1), Some(0)));
        // Change the target before the first reassignment completes.
        let other = applied(&moving, reassign(&moving, GROUP, &[5, 2]));
        assert_eq!(*other.replicas, [5, 2, 4, 1, 3]);
        assert_eq!(
            (&*other.adding_replicas, &*other.removing_replicas),
            (&[5][..], &[4, 1, 3][..])
        );
        assert_eq!((other.replica_epoch(4), other.replica_epoch(5)), (Some(1), Some(2)));
        // Return to the original replicas, which the group may have removed already.
        let back = applied(&moving, reassign(&moving, GROUP, &[1, 2, 3]));
        assert_eq!(
            (&*back.adding_replicas, &*back.removing_replicas),
            (&[1, 3][..], &[4][..])
        );
    }
}
