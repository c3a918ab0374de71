//! The members of the metadata quorum, as seen by its leader.

use consensus::node_of;

use crate::node::Node;

/// A member of the metadata Raft group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuorumMember {
    pub node_id: i32,
    /// True for a voter, false for a learner.
    pub votes: bool,
    /// The member's log end offset.
    pub end: i64,
    /// The time of its last response, in Unix milliseconds; −1 for never.
    pub last_contact_ms: i64,
    /// The time at which it was last caught up, in Unix milliseconds; −1 for never.
    pub full_ms: i64,
}

impl Node {
    /// The metadata group's members, sorted by node id. Empty unless this node is its leader.
    pub fn metadata_quorum(&self) -> Vec<QuorumMember> {
        let metadata = self.hosted.metadata();
        let (wall_ms, now_ms) = (self.context.clock.wall_ms(), self.context.clock.monotonic_ms());
        let seen = metadata.seen_followers();
        let state = metadata.with_replica(|replica| Ok((replica.membership(), replica.ends())));
        let Some((members, ends)) = state else {
            return Vec::new();
        };
        let quorum = ends.into_iter().filter_map(|(member, end)| {
            let to_wall_ms = |seen_ms: u64| match seen_ms {
                0 => -1,
                seen_ms => wall_ms - now_ms.saturating_sub(seen_ms) as i64,
            };
            let seen = seen.iter().find(|seen| seen.member == member);
            let (last_contact_ms, full_ms) = match seen {
                _ if member == metadata.member => (wall_ms, wall_ms),
                Some(seen) => (to_wall_ms(seen.last_contact_ms), to_wall_ms(seen.full_ms)),
                None => (-1, -1),
            };
            Some(QuorumMember {
                node_id: node_of(member)?,
                votes: members.voters.contains(&member) || members.outgoing.contains(&member),
                end,
                last_contact_ms,
                full_ms,
            })
        });
        let mut quorum: Vec<_> = quorum.collect();
        quorum.sort_unstable_by_key(|member| member.node_id);
        quorum
    }
}
