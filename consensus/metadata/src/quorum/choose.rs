//! Chooses the voters among the nodes of a cluster.
//!
//! Invariants, which the property tests check:
//!
//! - A change never reduces the number of further failures that the quorum tolerates, except that a smaller quorum has the tolerance of
//!   its size.
//! - A quorum that survives the loss of any rack keeps that property, unless the operator's list or roles prevent it.
//! - A cordon never moves a vote to a rack that then has more votes than the rack it left had.
//! - A voter loses its vote only to a better candidate, so repeated choices reach a fixed point.

use std::collections::BTreeMap;

/// How well a member keeps up with the metadata log, ordered from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Health {
    /// Responsive and caught up. Only such a member can become a voter.
    InSync,
    /// Behind or unresponsive, e.g. during a restart. A voter keeps its vote.
    Lagging,
    /// Behind or unresponsive for a long time. A voter loses its vote to any in-sync member.
    Down,
}

/// The operator's preference for a node as a voter, ordered from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum VoterPreference {
    Listed,
    Unlisted,
    Cordoned,
    /// Never promoted to voter. A current voter stays until another node can replace it.
    Barred,
    /// A voter whose data directory is gone.
    Lost,
}

/// A member of the metadata's Raft group.
#[derive(Clone, Copy, Debug)]
pub(super) struct Candidate<'a> {
    pub(super) member: u64,
    pub(super) rack: Option<&'a str>,
    pub(super) preference: VoterPreference,
    pub(super) health: Health,
    pub(super) is_voter: bool,
    pub(super) is_leader: bool,
}

impl Candidate<'_> {
    pub(super) fn lost(member: u64) -> Self {
        Candidate {
            member,
            rack: None,
            preference: VoterPreference::Lost,
            health: Health::Down,
            is_voter: true,
            is_leader: false,
        }
    }

    fn is_eligible(&self) -> bool {
        self.is_voter || (self.health == Health::InSync && self.preference < VoterPreference::Barred)
    }
}

/// The target number of voters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum QuorumSize {
    /// A size derived from the nodes' voter lists. The quorum skips even sizes while it grows or shrinks.
    Odd(usize),
    /// A size that results from the operator adding and removing voters. It may be even.
    Exact(usize),
}

impl QuorumSize {
    pub(super) fn count(self) -> usize {
        let (QuorumSize::Odd(count) | QuorumSize::Exact(count)) = self;
        count
    }

    /// Caps the size at `nodes`, the number of nodes that can vote.
    pub(super) fn limited_to(self, nodes: usize) -> Self {
        let count = self.count().min(nodes).max(1);
        match self {
            QuorumSize::Odd(_) => QuorumSize::Odd(count - usize::from(count.is_multiple_of(2))),
            QuorumSize::Exact(_) => QuorumSize::Exact(count),
        }
    }

    /// The sizes to try for a quorum of `current` voters, nearest to the wanted size first.
    fn sizes_to_try(self, current: usize) -> impl Iterator<Item = usize> {
        let larger = (current + 1..=self.count()).rev();
        let all = larger.chain(self.count()..current);
        all.filter(move |count| matches!(self, QuorumSize::Exact(_)) || !count.is_multiple_of(2))
    }
}

/// The next voters, sorted.
pub(super) fn choose(candidates: &[Candidate<'_>], size: QuorumSize) -> Vec<u64> {
    let current: Vec<_> = candidates.iter().copied().filter(|it| it.is_voter).collect();
    let resized = size.sizes_to_try(current.len()).find_map(|count| {
        let next = best_voters(candidates, count);
        (next.len() == count && is_safe_resize(&current, &next)).then_some(next)
    });
    // At the same size, every new voter is in sync and replaces one that is no better, so no check is needed.
    let next = resized.unwrap_or_else(|| best_voters(candidates, current.len()));
    let mut members: Vec<u64> = next.iter().map(|it| it.member).collect();
    members.sort_unstable();
    members
}

/// Up to `count` voters, picked one by one. Among equally preferred nodes, the rack with the fewest voters wins, and then the incumbent.
fn best_voters<'a>(candidates: &[Candidate<'a>], count: usize) -> Vec<Candidate<'a>> {
    let mut left: Vec<_> = candidates.iter().copied().filter(Candidate::is_eligible).collect();
    let mut chosen: Vec<Candidate<'a>> = Vec::with_capacity(count);
    while chosen.len() < count {
        let rank = |it: &Candidate<'_>| {
            let is_down = it.health == Health::Down;
            // Racks do not matter when choosing between nodes that are down.
            let in_rack = chosen.iter().filter(|other| !is_down && other.rack == it.rack).count();
            (
                is_down,
                it.preference,
                in_rack,
                !it.is_voter,
                it.health,
                !it.is_leader,
                it.member,
            )
        };
        let Some(next) = (0..left.len()).min_by_key(|index| rank(&left[*index])) else {
            break;
        };
        chosen.push(left.swap_remove(next));
    }
    for voter in left {
        if voter.is_voter && voter.preference == VoterPreference::Cordoned && voter.health != Health::Down {
            keep_vote_in_rack(&mut chosen, voter);
        }
    }
    chosen
}

/// Returns its vote to a `cordoned` voter if a new voter would concentrate the votes in another rack.
fn keep_vote_in_rack<'a>(chosen: &mut [Candidate<'a>], cordoned: Candidate<'a>) {
    let votes_in = |rack| chosen.iter().filter(|it| it.rack == rack).count();
    let new_voters = (0..chosen.len()).filter(|index| !chosen[*index].is_voter);
    if let Some(index) = new_voters.max_by_key(|index| votes_in(chosen[*index].rack))
        && votes_in(chosen[index].rack) > votes_in(cordoned.rack) + 1
    {
        chosen[index] = cordoned;
    }
}

fn is_safe_resize(current: &[Candidate<'_>], next: &[Candidate<'_>]) -> bool {
    let full_tolerance = (next.len() as isize - 1) / 2;
    if failure_tolerance(next) < failure_tolerance(current).clamp(0, full_tolerance) {
        return false;
    }
    if next.len() < current.len() {
        // Shrink only if no remaining voter lags. Such a voter may be dead, while a dropped voter may only appear to
        // lag because the leader is new.
        return next.iter().all(|it| it.health != Health::Lagging);
    }
    let is_configured = next
        .iter()
        .all(|it| it.is_voter || it.preference == VoterPreference::Listed);
    let keeps_racks = survives_rack_loss(next) || !survives_rack_loss(current);
    next.iter().all(|it| it.health != Health::Down) && (is_configured || keeps_racks)
}

/// How many more voters may fail; negative if there is no majority in sync.
pub(super) fn failure_tolerance(voters: &[Candidate<'_>]) -> isize {
    let in_sync = voters.iter().filter(|it| it.health == Health::InSync);
    in_sync.count() as isize - (voters.len() / 2 + 1) as isize
}

/// Whether a majority remains in sync after the loss of any one rack. Nodes without a rack count as one rack.
pub(super) fn survives_rack_loss(voters: &[Candidate<'_>]) -> bool {
    let mut racks: BTreeMap<Option<&str>, isize> = BTreeMap::new();
    for voter in voters.iter().filter(|it| it.health == Health::InSync) {
        *racks.entry(voter.rack).or_default() += 1;
    }
    racks
        .values()
        .max()
        .is_some_and(|largest| *largest <= failure_tolerance(voters))
}

#[cfg(test)]
mod tests;
