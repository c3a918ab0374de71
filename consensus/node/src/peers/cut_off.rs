//! A node that clients reach, and the other nodes do not. If it said that nobody leads, clients that always ask the same broker would
//! wait there for as long as it lasts: it sends them to those that may lead, who know better.

use storage::journal::GroupId;

use crate::metadata::image::Partition;
use crate::{Leader, Node};

/// Where nothing speaks for one of them, each is named for so long.
const NAMED_MS: u64 = 2_000;

impl Node {
    /// Who may lead a partition whose replica here knows no leader: who has said so last, else one of those that are not heard, if
    /// with them a majority may be there. The epoch is the last one known, so that a client that knows of a later one stays with that.
    pub fn likely_leader(&self, group: GroupId, known: &Partition) -> Option<Leader> {
        let last = self.peers.leaders().last(group)?;
        let own = self.meta.node_id;
        let is_out = |id: i32| {
            self.sessions.has_died(id)
                || (self.living_leader(self.held.metadata.id).is_some()
                    && self.image().broker(id).is_none_or(|it| it.fenced))
        };
        if last.node_id != own && !last.in_sync.is_empty() && !is_out(last.node_id) {
            return Some(Leader {
                node_id: last.node_id,
                epoch: last.epoch,
            });
        }
        let may_run: Vec<i32> = known
            .replicas
            .iter()
            .copied()
            .filter(|id| *id != own && !is_out(*id))
            .collect();
        let unheard: Vec<i32> = may_run.iter().copied().filter(|id| !self.lives(*id)).collect();
        if unheard.is_empty() || 2 * may_run.len() <= known.replicas.len() {
            return None;
        }
        let turn = (self.ground.clock.monotonic_ms() / NAMED_MS) as usize;
        let node_id = unheard[turn % unheard.len()];
        Some(Leader {
            node_id,
            epoch: last.epoch,
        })
    }
}
