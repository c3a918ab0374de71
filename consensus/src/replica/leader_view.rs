//! A group's leadership state, readable without locking its replica.
//!
//! Invariant: a replica that steps down or fails clears its leader epoch before any resulting action, so no request is
//! served under the old leadership.

use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

use raft::StateRole;

use super::{Core, IdleTimers, SharedRemoteState};
use crate::member::node_of;

const NOT_LEADER: i64 = -1;

/// A replica's view of the current leader. Only the replica writes it.
#[derive(Debug)]
pub struct Leadership {
    /// `epoch << 1 | is_established` while this replica is the leader.
    own_epoch: AtomicI64,
    /// The low 32 bits of the leader's member id (0 if unknown), followed by the epoch.
    leader: AtomicU64,
    idle_timers: IdleTimers,
    remote: SharedRemoteState,
}

impl Default for Leadership {
    fn default() -> Self {
        Leadership {
            own_epoch: AtomicI64::new(NOT_LEADER),
            leader: AtomicU64::new(0),
            idle_timers: IdleTimers::default(),
            remote: SharedRemoteState::default(),
        }
    }
}

impl Leadership {
    /// The leader epoch, if this replica is the leader.
    pub fn own_epoch(&self) -> Option<i32> {
        let own = self.own_epoch.load(Ordering::Acquire);
        (own != NOT_LEADER).then_some((own >> 1) as i32)
    }

    /// Like [`Self::own_epoch`], but `None` until the epoch's first entry is committed and applied.
    pub fn established_epoch(&self) -> Option<i32> {
        let own = self.own_epoch.load(Ordering::Acquire);
        (own != NOT_LEADER && own & 1 == 1).then_some((own >> 1) as i32)
    }

    /// The node id and epoch of the current leader, if known.
    pub fn leader(&self) -> Option<(i32, i32)> {
        let packed = self.leader.load(Ordering::Acquire);
        node_of(packed >> 32).map(|node| (node, packed as u32 as i32))
    }

    /// The timers that handle ticks and heartbeats while the replica is idle.
    pub fn idle_timers(&self) -> &IdleTimers {
        &self.idle_timers
    }

    /// The committed state of the remote log.
    pub fn remote(&self) -> &SharedRemoteState {
        &self.remote
    }

    /// Call when the replica goes out of service.
    pub(super) fn clear(&self) {
        self.idle_timers.stop();
        self.own_epoch.store(NOT_LEADER, Ordering::Release);
        self.leader.store(0, Ordering::Release);
    }
}

impl Core {
    /// Publishes Raft's current leader and term.
    pub(super) fn publish_leadership(&self) {
        let raft = &self.node.raft;
        // The Raft term is Kafka's leader epoch, on the wire and in batches.
        let epoch = raft.term as i32;
        let own = match raft.state {
            StateRole::Leader => i64::from(epoch) << 1 | i64::from(self.has_applied_current_term()),
            _ => NOT_LEADER,
        };
        self.leadership.own_epoch.store(own, Ordering::Release);
        let leader = u64::from(raft.leader_id as u32) << 32 | u64::from(epoch as u32);
        self.leadership.leader.store(leader, Ordering::Release);
    }

    /// Steps down without choosing a successor.
    pub(super) fn resign(&mut self) {
        let term = self.node.raft.term;
        self.node.raft.become_follower(term, raft::INVALID_ID);
        self.publish_leadership();
    }

    /// Whether the first entry of the current term is applied.
    fn has_applied_current_term(&self) -> bool {
        self.node.store().term_at(self.applied) == Some(self.node.raft.term)
    }
}
