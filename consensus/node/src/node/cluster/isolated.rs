//! A node that clients can reach but its peers cannot. If it reported no leader, clients that always ask the same broker would
//! stall, so it directs them to nodes that may be the leader.

use storage::journal::GroupId;

use crate::metadata::image::Partition;
use crate::node::Node;
use crate::reconciler::locator::Leader;

/// Where nothing speaks for one of them, each is named for so long.
const NAMED_MS: u64 = 2_000;
/// A leader that is silent for so long may have a successor of whom this node does not hear.
const TRUSTED_MS: u64 = 6_000;

/// What this node knows of another node that has a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PeerState {
    /// It is heard, and does not say that it lacks a leader.
    Content,
    /// It is heard, and says so.
    Offline,
    Silent,
    /// The controller does not hear it either.
    Fenced,
    Dead,
}

/// Who is named, one after the other. `said`: who has said last that it leads.
fn turns(said: Option<i32>, others: &[(i32, PeerState)], replicas: usize) -> Vec<i32> {
    // Whom that one follows runs, though the controller may not reach it.
    let is_led = others.iter().any(|(_, it)| *it == PeerState::Content);
    let may_run = |it: PeerState| it != PeerState::Dead && (it != PeerState::Fenced || is_led);
    let running: Vec<_> = others.iter().filter(|(_, it)| may_run(*it)).collect();
    let said = said.filter(|said| running.iter().any(|(id, _)| id == said));
    let is_rival =
        |(id, it): &&&(i32, PeerState)| Some(*id) != said && matches!(it, PeerState::Silent | PeerState::Fenced);
    let rivals = running.iter().filter(is_rival).filter(|_| 2 * running.len() > replicas);
    // The last one most likely leads still: every other turn is its own.
    let turns: Vec<i32> = rivals.flat_map(|(id, _)| said.into_iter().chain([*id])).collect();
    match turns.is_empty() {
        true => Vec::from_iter(said),
        false => turns,
    }
}

impl Node {
    /// Who may lead a partition of which no replica here knows a leader: who has said so last, in turns with those that are not heard,
    /// if with them a majority may be there. The epoch is the last one known, so that a client that knows of a later one stays with that.
    pub fn likely_leader(&self, group: GroupId, known: &Partition) -> Option<Leader> {
        let last = self.peers.leaders().last(group)?;
        let (own, now_ms) = (self.meta.node_id, self.context.clock.monotonic_ms());
        let named = |node_id| Leader {
            node_id,
            epoch: last.epoch,
        };
        let said = Some(last.node_id).filter(|id| *id != own && !last.in_sync.is_empty());
        // If it is heard and leads still, the replica here follows it.
        let has_left = |id| self.lives(id) && known.replicas.contains(&own);
        let is_trusted = |id| self.sessions.was_heard(id, TRUSTED_MS, now_ms) && !self.sessions.has_died(id);
        if said.is_some_and(|id| (is_trusted(id) && !has_left(id)) || self.is_vouched_for(id)) {
            return said.map(named);
        }
        let others = known.replicas.iter().filter(|id| **id != own);
        let others: Vec<_> = others.map(|id| (*id, self.other(*id, group, known))).collect();
        let turns = turns(said, &others, known.replicas.len());
        let turn = (now_ms / NAMED_MS) as usize % turns.len().max(1);
        turns.get(turn).copied().map(named)
    }

    fn other(&self, id: i32, group: GroupId, known: &Partition) -> PeerState {
        // Without a controller the image may be old.
        let is_fenced = || {
            self.living_leader(self.hosted.metadata().id).is_some()
                && self.image().broker(id).is_none_or(|it| it.fenced)
        };
        let is_stranded = || known.member(id).is_none_or(|it| self.offline.of(group, it).is_some());
        match self.lives(id) {
            _ if self.sessions.has_died(id) => PeerState::Dead,
            true if is_stranded() => PeerState::Offline,
            true => PeerState::Content,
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
    fn all_are_named_that_may_lead() {
        // As node 1 sees nodes 2 and 3.
        let named = |said, two, three| turns(said, &[(2, two), (3, three)], 3);
        assert_eq!(named(Some(2), Silent, Silent), [2, 3]);
        assert_eq!(named(None, Silent, Silent), [2, 3]);
        assert_eq!(named(Some(3), Content, Silent), [3]);
        assert_eq!(named(Some(2), Content, Silent), [2, 3], "node 2 may have handed over");
        assert_eq!(named(None, Content, Fenced), [3], "node 2 follows somebody");
        let five = [(2, Silent), (3, Silent), (4, Silent), (5, Offline)];
        assert_eq!(turns(Some(3), &five, 5), [3, 2, 3, 4]);
    }

    #[test]
    fn nobody_is_named_where_nobody_can_lead() {
        for (two, three) in [(Dead, Silent), (Fenced, Fenced), (Offline, Fenced), (Content, Dead)] {
            let said = Some(3).filter(|_| three != Silent);
            assert_eq!(turns(said, &[(2, two), (3, three)], 3), [0; 0], "{two:?} {three:?}");
        }
    }
}
