//! Replicas as Raft knows them: this is the only place where a node becomes a member of a group, and back.
//!
//! A member is its node, and the epoch in which the replica was made: a node that had left a group, and forgotten its vote,
//! comes back as another member, so it cannot vote twice, and an old answer of it does not count. The founders of a group
//! have epoch 0, and so their nodes' numbers.
//!
//! Raft takes 0 for "nobody", and a node may be called 0. That node counts as 2³¹, which is no `node.id`.

use storage::planted::{Bug, is_planted};

/// Node 0 in Raft: the number after the greatest `node.id`.
const NODE_ZERO: u32 = 1 << 31;

/// The epoch of the replicas with which a group was founded.
pub const FOUNDER: u32 = 0;

/// The member of a Raft group that stands for the replica that a node was given in this epoch.
pub fn member_of(node_id: i32, replica_epoch: u32) -> u64 {
    let node = match u32::try_from(node_id) {
        Ok(0) => NODE_ZERO,
        Ok(id) => id,
        Err(_) => unreachable!("a node.id is at least 0, and the controller refuses replicas on others"),
    };
    let epoch = if is_planted(Bug::MemberIdReused) {
        FOUNDER
    } else {
        replica_epoch
    };
    u64::from(epoch) << 32 | u64::from(node)
}

/// The `node.id` of a member; `None` for Raft's 0, nobody.
pub fn node_of(member: u64) -> Option<i32> {
    match member as u32 {
        0 => None,
        NODE_ZERO => Some(0),
        id => i32::try_from(id).ok(),
    }
}

/// The epoch in which a member was made.
pub fn epoch_of(member: u64) -> u32 {
    (member >> 32) as u32
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_replica_of_a_node_is_a_member_of_its_own() {
        for node in [0, 1, 2, 1001, i32::MAX - 1, i32::MAX] {
            let founder = member_of(node, FOUNDER);
            let later = member_of(node, 7);
            assert_ne!(founder, 0);
            assert_ne!(founder, later);
            assert_eq!((node_of(founder), node_of(later)), (Some(node), Some(node)));
        }
        assert_eq!(member_of(1, FOUNDER), 1, "as in every data directory there is");
        assert_eq!(member_of(0, FOUNDER), 1 << 31);
        assert_eq!(node_of(0), None);
        assert_eq!(node_of(u64::MAX), None);
    }
}
