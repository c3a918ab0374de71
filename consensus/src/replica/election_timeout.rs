//! The election timeout of each replica, staggered so that they do not all campaign at once.
//!
//! Raft normally picks a random timeout. Here it is a hash of the member id and its history, which spreads equally well
//! and keeps simulations reproducible.

use raft::StateRole;

use super::{Core, ELECTION_TICKS};

/// The inputs from which the current timeout was derived.
#[derive(Debug, Default)]
pub(super) struct ElectionTimeout {
    computed_for: Option<(u64, StateRole, u64)>,
    resets: u64,
}

impl Core {
    /// Picks a new election timeout if the term, role or leader has changed.
    pub(super) fn update_election_timeout(&mut self) {
        let raft = &mut self.node.raft;
        let current = (raft.term, raft.state, raft.leader_id);
        if self.election_timeout.computed_for == Some(current) {
            return;
        }
        self.election_timeout.computed_for = Some(current);
        self.election_timeout.resets += 1;
        let topic = self.group.topic_id.as_u128();
        let inputs = [
            raft.id,
            raft.term,
            self.election_timeout.resets,
            topic as u64,
            (topic >> 64) as u64,
            self.group.partition as u64,
        ];
        let mixed = inputs.into_iter().fold(0, |mixed, next| splitmix64(mixed ^ next));
        raft.set_randomized_election_timeout(ELECTION_TICKS + (mixed % ELECTION_TICKS as u64) as usize);
    }
}

/// The SplitMix64 finalizer.
fn splitmix64(number: u64) -> u64 {
    let mut mixed = number.wrapping_add(0x9e37_79b9_7f4a_7c15);
    mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}
