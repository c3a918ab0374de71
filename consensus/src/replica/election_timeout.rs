//! The election timeout of each replica, staggered so that they do not all campaign at once.
//!
//! Raft draws it at random. Here it is derived from the member id and its history, which spreads equally well and keeps simulations
//! reproducible.

use raft::StateRole;

use super::{Core, ELECTION_TICKS};

/// The inputs from which the current timeout was derived.
#[derive(Debug, Default)]
pub(super) struct ElectionTimeout {
    drawn_for: Option<(u64, StateRole, u64)>,
    count: u64,
}

impl Core {
    /// Draws anew where Raft has begun to wait anew.
    pub(super) fn draw_turn(&mut self) {
        let raft = &mut self.node.raft;
        let now = (raft.term, raft.state, raft.leader_id);
        if self.turns.drawn_for == Some(now) {
            return;
        }
        self.turns.drawn_for = Some(now);
        self.turns.count += 1;
        let topic = self.group.topic_id.as_u128();
        let what = [
            raft.id,
            raft.term,
            self.turns.count,
            topic as u64,
            (topic >> 64) as u64,
            self.group.partition as u64,
        ];
        let mixed = what.into_iter().fold(0, |mixed, next| mix(mixed ^ next));
        raft.set_randomized_election_timeout(ELECTION_TICKS + (mixed % ELECTION_TICKS as u64) as usize);
    }
}

/// Spreads neighbouring numbers (the last steps of SplitMix64).
fn mix(number: u64) -> u64 {
    let mut mixed = number.wrapping_add(0x9e37_79b9_7f4a_7c15);
    mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}
