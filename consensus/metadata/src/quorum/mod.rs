//! The metadata quorum: which nodes should vote.
//!
//! Each node [declares](Declaration) its roles and its `controller.quorum.voters` when it registers. [`Quorum`] derives the configured
//! voters from these declarations, or from the operator's [changes](VoterChange), and chooses the next voters. It reads only the
//! image and the nodes' [`Health`], never the controller's own settings, so successive controllers agree.
//!
//! Invariant: a node becomes a voter only while it is in sync, and never if it is broker-only.

mod change;
mod choose;
mod declaration;

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use consensus::{member_of, node_of};

pub use change::{VoterChange, VoterChangeError, change_voters};
pub use choose::Health;
pub use declaration::{Declaration, forget, topic_default};

use crate::image::{Broker, Image, Roles};
use choose::{Candidate, QuorumSize, VoterPreference, choose};
use declaration::VOTER_LISTS;

/// The name of the endpoint at which a node listens for the other nodes.
pub const PEER_LISTENER: &str = "WEIR-PEER";

/// The section of the controller state with the operator's choice: node id to [`ADDED`] or [`REMOVED`].
const EXPLICIT_VOTERS_SECTION: &str = "quorum/explicit";
const ADDED: &str = "voter";
const REMOVED: &str = "removed";

/// The number of voters for a list of fewer than [`LARGE_QUORUM`] nodes. An even size tolerates no more failures than
/// the odd size below it.
const SMALL_QUORUM: usize = 3;
/// The number of voters for a list of this many nodes or more.
const LARGE_QUORUM: usize = 5;

/// The metadata's Raft group, as its leader sees it.
#[derive(Clone, Debug, Default)]
pub struct QuorumState {
    /// The [members](member_of) that vote, sorted.
    pub voters: Vec<u64>,
    /// The leader's member id.
    pub leader: u64,
    /// A member without an entry counts as lagging.
    pub health: BTreeMap<u64, Health>,
}

/// The configured metadata quorum.
#[derive(Clone, Debug)]
pub struct Quorum<'a> {
    image: &'a Image,
    /// The configured voters, which vote as long as they are alive.
    listed: BTreeSet<i32>,
    size: QuorumSize,
}

impl<'a> Quorum<'a> {
    /// `None` until a node has declared its settings.
    pub fn of(image: &'a Image) -> Option<Self> {
        image.state_entries(VOTER_LISTS).next()?;
        let explicit = image
            .state_entries(EXPLICIT_VOTERS_SECTION)
            .filter(|(_, value)| *value == ADDED);
        let listed: BTreeSet<i32> = explicit.filter_map(|(node, _)| node.parse().ok()).collect();
        if listed.is_empty() {
            return Some(Self::from_voter_lists(image));
        }
        let size = QuorumSize::Exact(listed.len());
        Some(Quorum { image, listed, size })
    }

    /// Picks one of the voter lists that the nodes have declared: the one declared by the most of its own members, and
    /// among those the longest. A node that is not on its own list may have listed only contact addresses, so such
    /// nodes only break remaining ties.
    fn from_voter_lists(image: &'a Image) -> Self {
        let peer = |broker: &Broker| {
            let endpoint = broker.endpoint(PEER_LISTENER)?;
            Some((declaration::address(&endpoint.host, endpoint.port), broker.id))
        };
        let by_address: BTreeMap<String, i32> = image.brokers().filter_map(peer).collect();
        let mut support: BTreeMap<(usize, BTreeSet<i32>), (usize, usize)> = BTreeMap::new();
        for (node, list) in image.state_entries(VOTER_LISTS) {
            let Ok(node) = node.parse() else {
                continue;
            };
            let resolve = |entry: &str| entry.parse().ok().or_else(|| by_address.get(entry).copied());
            let listed: BTreeSet<i32> = list.split(',').filter_map(resolve).collect();
            let is_listed = listed.contains(&node);
            let (insiders, outsiders) = support.entry((list.split(',').count(), listed)).or_default();
            *insiders += usize::from(is_listed);
            *outsiders += usize::from(!is_listed && image.roles(node) != Roles::Broker);
        }
        let best = support
            .into_iter()
            .max_by_key(|((length, _), (insiders, outsiders))| (*insiders, *length, *outsiders));
        let (length, listed) = best.map(|(list, _)| list).unwrap_or_default();
        let size = QuorumSize::Odd(if length >= LARGE_QUORUM {
            LARGE_QUORUM
        } else {
            SMALL_QUORUM
        });
        Quorum { image, listed, size }
    }

    /// The configured voters, which vote as long as they are alive. If there are four or more than five, some are
    /// standbys.
    pub fn listed(&self) -> &BTreeSet<i32> {
        &self.listed
    }

    /// Whether a node without replicas keeps its seat for a replacement if its data directory is lost.
    pub fn reserves(&self, node_id: i32) -> bool {
        let is_explicit = matches!(self.size, QuorumSize::Exact(_));
        self.listed.contains(&node_id) && (is_explicit || !self.image.hosts_replicas(node_id))
    }

    /// The number of voters that the quorum should have. It depends on the nodes that belong to the cluster, alive or not.
    pub fn size(&self, voters: &[u64]) -> usize {
        self.achievable_size(voters).count()
    }

    /// Whether the quorum has its [size](Self::size), or lacks only nodes that were drained after the operator added
    /// them. Such nodes get no vote, and neither does a substitute that would make the quorum depend on one rack.
    pub fn has_enough(&self, voters: &[u64]) -> bool {
        let votes = |node: i32| voters.iter().any(|member| node_of(*member) == Some(node));
        let is_excused =
            |node: &&i32| matches!(self.size, QuorumSize::Exact(_)) && self.is_drained(**node) && !votes(**node);
        voters.len() + self.listed.iter().filter(is_excused).count() >= self.size(voters)
    }

    fn achievable_size(&self, voters: &[u64]) -> QuorumSize {
        let votes = |node: i32| voters.iter().any(|member| node_of(*member) == Some(node));
        let nodes = self.image.brokers().filter(|it| votes(it.id) || self.may_vote(it.id));
        self.size.limited_to(nodes.count())
    }

    /// The voters after the next change, sorted; the current ones if there is nothing to improve.
    pub fn next_voters(&self, state: &QuorumState) -> Vec<u64> {
        let known = self.image.brokers().filter_map(|broker| self.candidate(broker, state));
        let mut candidates: Vec<Candidate<'_>> = known.collect();
        for &member in &state.voters {
            if !candidates.iter().any(|known| known.member == member) {
                candidates.push(Candidate::lost(member));
            }
        }
        choose(&candidates, self.achievable_size(&state.voters))
    }

    /// `None` for a node without a usable data directory.
    fn candidate(&self, broker: &'a Broker, state: &QuorumState) -> Option<Candidate<'a>> {
        let directory = broker.directory.filter(|directory| !directory.is_abandoned())?;
        let member = member_of(broker.id, directory.epoch);
        let is_voter = state.voters.contains(&member);
        // The roles of a node that is fenced, or has not declared them yet, may be about to change.
        let is_unknown = !is_voter && (broker.fenced || !self.has_declared_voter_list(broker.id));
        let preference = if self.is_barred_from_voting(broker.id) || is_unknown {
            VoterPreference::Barred
        } else if self.is_drained(broker.id) {
            VoterPreference::Cordoned
        } else if self.listed.contains(&broker.id) {
            VoterPreference::Listed
        } else {
            VoterPreference::Unlisted
        };
        Some(Candidate {
            member,
            rack: broker.rack.as_deref(),
            preference,
            health: state.health.get(&member).copied().unwrap_or(Health::Lagging),
            is_voter,
            is_leader: member == state.leader,
        })
    }

    fn may_vote(&self, node_id: i32) -> bool {
        self.has_declared_voter_list(node_id) && !self.is_barred_from_voting(node_id)
    }

    /// Whether the node is a cordoned broker. A controller-only node does not count: it may still have the cordon that
    /// moved its replicas away.
    fn is_drained(&self, node_id: i32) -> bool {
        self.image.is_cordoned(node_id) && self.image.hosts_replicas(node_id)
    }

    fn has_declared_voter_list(&self, node_id: i32) -> bool {
        self.image.state(VOTER_LISTS, &node_id.to_string()).is_some()
    }

    fn is_barred_from_voting(&self, node_id: i32) -> bool {
        self.image.roles(node_id) == Roles::Broker
            || self.image.state(EXPLICIT_VOTERS_SECTION, &node_id.to_string()) == Some(REMOVED)
    }
}
