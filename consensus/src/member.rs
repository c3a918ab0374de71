//! The only conversions between node ids and Raft member ids.
//!
//! A member id combines the node id with the epoch in which the replica was created. A node that left a group and lost
//! its vote record rejoins under a new member id, so it cannot vote twice and its stale responses are ignored. A
//! group's initial members have epoch 0, so their member ids equal their node ids.
//!
//! Raft reserves id 0 for "none", but 0 is a valid `node.id`. Node 0 is therefore encoded as 2³¹.

use storage::planted::Bug;

/// The Raft id of node 0: the maximum `node.id` plus one.
const NODE_ZERO_RAFT_ID: u32 = 1 << 31;

/// The replica epoch of a group's initial members.
pub const FOUNDER: u32 = 0;

/// Returns the Raft member id of the replica assigned to `node_id` in `replica_epoch`.
pub fn member_of(node_id: i32, replica_epoch: u32) -> u64 {
    let node = match u32::try_from(node_id) {
        Ok(0) => NODE_ZERO_RAFT_ID,
        Ok(id) => id,
        Err(_) => unreachable!("the controller assigns no replica to a negative node.id"),
    };
    if Bug::MemberIdReused.is_planted() {
        return u64::from(node);
    }
    u64::from(replica_epoch) << 32 | u64::from(node)
}

/// Returns a member's `node.id`, or `None` for Raft's invalid id 0.
pub fn node_of(member: u64) -> Option<i32> {
    match member as u32 {
        0 => None,
        NODE_ZERO_RAFT_ID => Some(0),
        id => i32::try_from(id).ok(),
    }
}

/// Returns a member's replica epoch.
pub fn epoch_of(member: u64) -> u32 {
    (member >> 32) as u32
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn member_id_differs_by_replica_epoch() {
        for node in [0, 1, 2, 1001, i32::MAX - 1, i32::MAX] {
            let initial = member_of(node, FOUNDER);
            let later = member_of(node, 7);
            assert_ne!(initial, 0);
            assert_ne!(initial, later);
            assert_eq!((node_of(initial), node_of(later)), (Some(node), Some(node)));
        }
        assert_eq!(member_of(1, FOUNDER), 1, "existing data directories depend on this id");
        assert_eq!(member_of(0, FOUNDER), 1 << 31);
        assert_eq!(node_of(0), None);
        assert_eq!(node_of(u64::MAX), None);
    }
}
