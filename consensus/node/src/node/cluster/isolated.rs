//! A node that clients can reach but its peers cannot. If it reported no leader, clients that always ask the same broker would
//! stall, so it directs them to nodes that may be the leader.

use storage::journal::GroupId;

use crate::metadata::image::Partition;
use crate::node::Node;
use crate::reconciler::locator::Leader;

/// If the leader is unknown, each candidate is advertised for this long in turn.
const LEADER_CANDIDATE_ROTATION_MS: u64 = 2_000;
/// After this long without a heartbeat, a leader may have been replaced without this node knowing.
const LEADER_STALE_AFTER_MS: u64 = 6_000;

/// What this node knows of another node that has a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PeerState {
    /// Reachable, and does not report its replica as leaderless.
    Healthy,
    /// Reachable, and reports its replica as offline.
    Offline,
    Silent,
    /// Unreachable from the controller too.
    Fenced,
    Dead,
}

/// Returns the nodes to advertise as leader, in rotation. `claimant` is the node that last claimed leadership.
fn leader_candidates(claimant: Option<i32>, others: &[(i32, PeerState)], replicas: usize) -> Vec<i32> {
    // A healthy peer has a live leader, even if the controller cannot reach that leader.
    let has_leader = others.iter().any(|(_, it)| *it == PeerState::Healthy);
    let may_run = |it: PeerState| it != PeerState::Dead && (it != PeerState::Fenced || has_leader);
    let running: Vec<_> = others.iter().filter(|(_, it)| may_run(*it)).collect();
    let claimant = claimant.filter(|claimant| running.iter().any(|(id, _)| id == claimant));
    let is_rival =
        |(id, it): &&&(i32, PeerState)| Some(*id) != claimant && matches!(it, PeerState::Silent | PeerState::Fenced);
    let rivals = running.iter().filter(is_rival).filter(|_| 2 * running.len() > replicas);
    // The last known leader is the most likely one, so it gets every other slot.
    let rotation: Vec<i32> = rivals.flat_map(|(id, _)| claimant.into_iter().chain([*id])).collect();
    match rotation.is_empty() {
        true => Vec::from_iter(claimant),
        false => rotation,
    }
}

impl Node {
    /// Guesses the leader of a partition for which this node knows none. Alternates between the last known leader and
    /// the unreachable replicas, if those could form a majority. Reports the last known epoch, so that a client with a
    /// newer epoch ignores the guess.
    pub fn likely_leader(&self, group: GroupId, info: &Partition) -> Option<Leader> {
        let last = self.peers.leaders().last_known_leader(group)?;
        let (own, now_ms) = (self.meta.node_id, self.context.clock.monotonic_ms());
        let leader = |node_id| Leader {
            node_id,
            epoch: last.epoch,
        };
        let claimant = Some(last.node_id).filter(|id| *id != own && !last.in_sync.is_empty());
        // If a reachable node were still the leader, the local replica would be following it.
        let has_resigned = |id| self.is_alive(id) && info.replicas.contains(&own);
        let is_trusted =
            |id| self.sessions.seen_within(id, LEADER_STALE_AFTER_MS, now_ms) && !self.sessions.has_exited(id);
        if claimant.is_some_and(|id| (is_trusted(id) && !has_resigned(id)) || self.is_alive_by_gossip(id)) {
            return claimant.map(leader);
        }
        let others = info.replicas.iter().filter(|id| **id != own);
        let others: Vec<_> = others.map(|id| (*id, self.peer_state(*id, group, info))).collect();
        let candidates = leader_candidates(claimant, &others, info.replicas.len());
        let slot = (now_ms / LEADER_CANDIDATE_ROTATION_MS) as usize % candidates.len().max(1);
        candidates.get(slot).copied().map(leader)
    }

    fn peer_state(&self, id: i32, group: GroupId, info: &Partition) -> PeerState {
        // Without a controller the image may be old.
        let is_fenced = || {
            self.live_leader(self.hosted.metadata().id).is_some() && self.image().broker(id).is_none_or(|it| it.fenced)
        };
        let is_offline = || info.member(id).is_none_or(|it| self.offline.get(group, it).is_some());
        match self.is_alive(id) {
            _ if self.sessions.has_exited(id) => PeerState::Dead,
            true if is_offline() => PeerState::Offline,
            true => PeerState::Healthy,
            false if is_fenced() => PeerState::Fenced,
            false => PeerState::Silent,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::PeerState::*;
    use super::*;

    #[test]
    fn candidates_include_every_possible_leader() {
        // As node 1 sees nodes 2 and 3.
        let candidates = |claimant, two, three| leader_candidates(claimant, &[(2, two), (3, three)], 3);
        assert_eq!(candidates(Some(2), Silent, Silent), [2, 3]);
        assert_eq!(candidates(None, Silent, Silent), [2, 3]);
        assert_eq!(candidates(Some(3), Healthy, Silent), [3]);
        assert_eq!(
            candidates(Some(2), Healthy, Silent),
            [2, 3],
            "node 2 may have handed over"
        );
        assert_eq!(candidates(None, Healthy, Fenced), [3], "node 2 follows somebody");
        let five = [(2, Silent), (3, Silent), (4, Silent), (5, Offline)];
        assert_eq!(leader_candidates(Some(3), &five, 5), [3, 2, 3, 4]);
    }

    #[test]
    fn no_candidates_if_no_peer_can_be_leader() {
        for (two, three) in [(Dead, Silent), (Fenced, Fenced), (Offline, Fenced), (Healthy, Dead)] {
            let claimant = (three != Silent).then_some(3);
            assert_eq!(
                leader_candidates(claimant, &[(2, two), (3, three)], 3),
                [0; 0],
                "{two:?} {three:?}"
            );
        }
    }
}
