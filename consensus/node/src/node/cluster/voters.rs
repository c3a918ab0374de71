//! The controller's view of the metadata quorum: the health of its members over time, and the voters that follow from it.
//!
//! The choice itself is [`Quorum`]'s. This module adds the delays that keep votes from moving back and forth: a voter is replaced only
//! after a long outage, and a node that had one gets a vote only after it has stayed in sync for a while.

use std::collections::BTreeMap;

use consensus::{member_of, node_of};
use parking_lot::Mutex;

use crate::metadata::image::{Broker, Image};
use crate::metadata::quorum::{Health, Quorum, QuorumState};
use crate::node::Node;

/// A member is down after it has been out of sync for this many session timeouts: longer than a restart takes.
const DOWN_AFTER_SESSION_TIMEOUTS: u64 = 3;
/// A longer gap between two observations means that this node was paused, so its history of the others is discarded.
const MAX_OBSERVATION_GAP_MS: u64 = 2_000;

/// What this node has observed of the metadata quorum.
#[derive(Debug, Default)]
pub(super) struct QuorumHealth {
    observations: Mutex<QuorumObservations>,
    /// Cached for when the replica's lock is unavailable.
    voters: Mutex<Vec<u64>>,
}

/// Observations made during this node's current leader epoch.
#[derive(Debug, Default)]
struct QuorumObservations {
    epoch: i32,
    /// The high watermark at the first observation. An image from before it may lack recent nodes and voter changes.
    committed: i64,
    last_ms: u64,
    members: BTreeMap<u64, MemberHistory>,
}

/// Times are on the monotonic clock.
#[derive(Clone, Copy, Debug)]
struct MemberHistory {
    in_sync_ms: u64,
    /// A member that was down is not made a voter before this time.
    probation_until_ms: u64,
}

impl MemberHistory {
    fn observe(&mut self, is_in_sync: bool, votes: bool, session_ms: u64, now_ms: u64) -> Health {
        let is_on_probation = now_ms < self.probation_until_ms;
        if is_in_sync {
            self.in_sync_ms = now_ms;
            return match is_on_probation && !votes {
                true => Health::Lagging,
                false => Health::InSync,
            };
        }
        let is_down = now_ms.saturating_sub(self.in_sync_ms) >= DOWN_AFTER_SESSION_TIMEOUTS * session_ms;
        if is_down || is_on_probation {
            self.probation_until_ms = now_ms + session_ms;
        }
        if is_down { Health::Down } else { Health::Lagging }
    }
}

/// The Raft member of a node's current data directory.
fn raft_member_id(broker: &Broker) -> Option<u64> {
    Some(member_of(broker.id, broker.directory?.epoch))
}

impl Node {
    /// The metadata voters according to the local log. During a membership change, includes both old and new voters.
    pub fn metadata_voters(&self) -> Vec<i32> {
        let mut nodes: Vec<i32> = self.voting_members().into_iter().filter_map(node_of).collect();
        nodes.sort_unstable();
        nodes.dedup();
        nodes
    }

    /// [`Node::metadata_voters`] without the nodes whose vote still belongs to a data directory that was declared lost.
    pub fn usable_metadata_voters(&self) -> Vec<i32> {
        let (image, members) = (self.image(), self.voting_members());
        let is_usable = |node: &i32| {
            let Some(directory) = image.broker(*node).and_then(|broker| broker.directory) else {
                return true;
            };
            let mut own = members.iter().filter(|it| node_of(**it) == Some(*node));
            !directory.is_abandoned() && own.all(|it| *it == member_of(*node, directory.epoch))
        };
        self.metadata_voters().into_iter().filter(is_usable).collect()
    }

    /// Whether the metadata quorum is in a joint configuration. Also true if the replica is busy.
    pub fn are_voters_changing(&self) -> bool {
        let members = self.hosted.metadata().try_members();
        members.is_none_or(|members| !members.outgoing.is_empty())
    }

    /// The voters as Raft members. It does not wait for the replica, whose disk may hang.
    pub(super) fn voting_members(&self) -> Vec<u64> {
        let members = self.hosted.metadata().try_members();
        let mut voters = self.sessions.quorum.voters.lock();
        if let Some(members) = members {
            *voters = [members.voters, members.outgoing].concat();
        }
        voters.clone()
    }

    /// The state of the metadata quorum. `None` if this node is not the controller, has not applied its predecessors'
    /// records, or the voters are changing.
    pub fn quorum_state(&self) -> Option<QuorumState> {
        let metadata = self.hosted.metadata();
        let epoch = metadata.established_epoch()?;
        let members = metadata.with_replica(|replica| Ok(replica.membership()))?;
        let mut seen = self.sessions.quorum.observations.lock();
        let (now_ms, session_ms) = (self.context.clock.monotonic_ms(), self.session_timeout_ms());
        if seen.epoch != epoch || now_ms > seen.last_ms + MAX_OBSERVATION_GAP_MS {
            *seen = QuorumObservations {
                epoch,
                committed: metadata.reader().high_watermark().offset,
                ..QuorumObservations::default()
            };
        }
        seen.last_ms = now_ms;
        let is_caught_up = metadata.caught_up_filter(now_ms);
        let mut before = std::mem::take(&mut seen.members);
        let mut health = BTreeMap::new();
        for &member in members.voters.iter().chain(&members.learners) {
            let mut history = before.remove(&member).unwrap_or(MemberHistory {
                in_sync_ms: now_ms,
                probation_until_ms: 0,
            });
            let is_in_sync =
                is_caught_up(member) && !node_of(member).is_some_and(|node| self.sessions.has_exited(node));
            let votes = members.voters.contains(&member);
            health.insert(member, history.observe(is_in_sync, votes, session_ms, now_ms));
            seen.members.insert(member, history);
        }
        let is_current = self.image().offset() + 1 >= seen.committed;
        (is_current && members.outgoing.is_empty()).then_some(QuorumState {
            voters: members.voters,
            leader: metadata.member,
            health,
        })
    }

    /// The next voters and learners of a configured quorum, sorted.
    pub(super) fn configured_members(&self) -> Option<(Vec<u64>, Vec<u64>)> {
        // Read the state first: it only guarantees that an image read afterwards is current.
        let (state, image) = (self.quorum_state(), self.image());
        let voters = match state {
            Some(state) => Quorum::of(&image)?.next_voters(&state),
            // Start no new change, but finish a joint configuration.
            None => {
                let members = self.hosted.metadata().members();
                return (!members.outgoing.is_empty()).then_some((members.voters, members.learners));
            }
        };
        let mut learners: Vec<u64> = image.brokers().map(raft_member_id).collect::<Option<_>>()?;
        learners.retain(|member| !voters.contains(member));
        learners.sort_unstable();
        Some((voters, learners))
    }
}

/// Whether there are as many voters as configured, each of them with a data directory that the cluster knows.
pub(super) fn has_all_voters(quorum: &Quorum<'_>, image: &Image, voters: &[u64]) -> bool {
    let is_known = |voter: &u64| node_of(*voter).and_then(|node| raft_member_id(image.broker(node)?)) == Some(*voter);
    quorum.has_enough(voters) && voters.iter().all(is_known)
}

#[cfg(test)]
mod tests {
    use super::Health::*;
    use super::*;

    #[test]
    fn a_long_outage_is_followed_by_probation() {
        let mut history = MemberHistory {
            in_sync_ms: 0,
            probation_until_ms: 0,
        };
        for (now_ms, is_in_sync, expected) in [
            (20_000, false, Lagging),
            (21_000, true, InSync),
            (47_999, false, Lagging),
            (48_000, false, Down),
            (49_000, true, Lagging),
            // Any relapse restarts the probation.
            (50_000, false, Lagging),
            (58_999, true, Lagging),
            (59_000, true, InSync),
        ] {
            assert_eq!(history.observe(is_in_sync, false, 9_000, now_ms), expected, "{now_ms}");
        }
    }
}
