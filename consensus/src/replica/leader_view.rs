//! A view of who leads a group, which can be read without locking its replica.
//!
//! Invariant: a replica that steps down, or fails, has withdrawn its epoch before anything that follows from it is carried
//! out. Nobody answers in its name a moment too long.

use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

use raft::StateRole;

use super::{Core, IdleTimers, SharedRemoteState};
use crate::member::node_of;

/// This replica does not lead.
const NOT_OWN: i64 = -1;

/// Who leads a group, as one of its replicas knows it. The replica alone writes it.
#[derive(Debug)]
pub struct Leadership {
    /// While this replica leads: its epoch, times two, and 1 once it is established.
    own: AtomicI64,
    /// The member that leads, 0 while that is not known: its low half, and the epoch.
    known: AtomicU64,
    idle_timers: IdleTimers,
    remote: SharedRemoteState,
}

impl Default for Leadership {
    fn default() -> Self {
        Leadership {
            own: AtomicI64::new(NOT_OWN),
            known: AtomicU64::new(0),
            idle_timers: IdleTimers::default(),
            remote: SharedRemoteState::default(),
        }
    }
}

impl Leadership {
    /// The epoch in which this replica leads.
    pub fn own_epoch(&self) -> Option<i32> {
        let own = self.own.load(Ordering::Acquire);
        (own != NOT_OWN).then_some((own >> 1) as i32)
    }

    /// The same, once the first entry of that epoch is committed and applied, and with it all before.
    pub fn established_epoch(&self) -> Option<i32> {
        let own = self.own.load(Ordering::Acquire);
        (own != NOT_OWN && own & 1 == 1).then_some((own >> 1) as i32)
    }

    /// The node that leads, which may be another one, and its epoch.
    pub fn leader(&self) -> Option<(i32, i32)> {
        let known = self.known.load(Ordering::Acquire);
        node_of(known >> 32).map(|node| (node, known as u32 as i32))
    }

    /// What takes ticks and heartbeats while the replica is idle.
    pub fn idle_timers(&self) -> &IdleTimers {
        &self.idle_timers
    }

    /// What the group has committed about its remote log.
    pub fn remote(&self) -> &SharedRemoteState {
        &self.remote
    }

    /// The replica is out of service.
    pub(super) fn withdraw(&self) {
        self.idle_timers.stop();
        self.own.store(NOT_OWN, Ordering::Release);
        self.known.store(0, Ordering::Release);
    }
}

impl Core {
    /// Publishes who leads, as Raft knows it now.
    pub(super) fn publish_leadership(&self) {
        let raft = &self.node.raft;
        // A term is an epoch on the wire and in the batches.
        let epoch = raft.term as i32;
        let own = match raft.state {
            StateRole::Leader => i64::from(epoch) << 1 | i64::from(self.is_established()),
            _ => NOT_OWN,
        };
        self.leadership.own.store(own, Ordering::Release);
        let known = u64::from(raft.leader_id as u32) << 32 | u64::from(epoch as u32);
        self.leadership.known.store(known, Ordering::Release);
    }

    /// Gives up the lead, to nobody in particular.
    pub(super) fn resign(&mut self) {
        let term = self.node.raft.term;
        self.node.raft.become_follower(term, raft::INVALID_ID);
        self.publish_leadership();
    }

    /// Whether the first entry of Raft's present term is applied.
    fn is_established(&self) -> bool {
        self.node.store().term_at(self.applied) == Some(self.node.raft.term)
    }
}
