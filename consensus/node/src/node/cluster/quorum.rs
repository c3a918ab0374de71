//! The members of the metadata's group, as its leader knows them.

use consensus::node_of;

use crate::node::Node;

/// A member of the metadata's group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuorumMember {
    /// Its node.
    pub node_id: i32,
    /// Whether it votes; else it only follows.
    pub votes: bool,
    /// Where its log ends.
    pub end: i64,
    /// When it was heard last, in milliseconds since 1970; −1 for never.
    pub heard_ms: i64,
    /// When it had all that was committed last, likewise.
    pub full_ms: i64,
}

impl Node {
    /// The members of the metadata's group by node; none where this node does not lead it.
    pub fn metadata_quorum(&self) -> Vec<QuorumMember> {
        let metadata = self.hosted.metadata();
        let (wall_ms, now_ms) = (self.context.clock.wall_ms(), self.context.clock.monotonic_ms());
        let seen = metadata.seen_followers();
        let known = metadata.with_replica(|replica| Ok((replica.membership(), replica.ends())));
        let Some((members, ends)) = known else {
            return Vec::new();
        };
        let told = ends.into_iter().filter_map(|(member, end)| {
            let at = |seen_ms: u64| match seen_ms {
                0 => -1,
                seen_ms => wall_ms - now_ms.saturating_sub(seen_ms) as i64,
            };
            let seen = seen.iter().find(|seen| seen.member == member);
            let (heard_ms, full_ms) = match seen {
                _ if member == metadata.member => (wall_ms, wall_ms),
                Some(seen) => (at(seen.heard_ms), at(seen.full_ms)),
                None => (-1, -1),
            };
            Some(QuorumMember {
                node_id: node_of(member)?,
                votes: members.voters.contains(&member) || members.outgoing.contains(&member),
                end,
                heard_ms,
                full_ms,
            })
        });
        let mut told: Vec<_> = told.collect();
        told.sort_unstable_by_key(|member| member.node_id);
        told
    }
}
