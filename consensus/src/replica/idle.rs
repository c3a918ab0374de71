//! Idle replicas: in a group where nothing changes, ticks and heartbeats bypass Raft.
//!
//! An idle replica keeps only Raft's timers, in an [`IdleTimers`] that is used without the replica's lock. Its leader still sends a
//! heartbeat every [`HEARTBEAT_TICKS`] and each follower still answers, but a node can send those of all its groups in one message.
//! Each replica becomes idle and resumes on its own, so no message announces either, and losing one needs no special handling.
//!
//! Invariant: the timers handle only a tick or heartbeat that would change nothing in Raft but its timers. For anything else the
//! replica resumes first, and Raft gets the timers back. Elections and the leader's quorum check therefore come at the same tick
//! as if the replica had never been idle.

use std::sync::{Mutex, MutexGuard, PoisonError};

use raft::StateRole;
use raft::eraftpb::{Message, MessageType};

use super::{Core, ELECTION_TICKS, HEARTBEAT_TICKS, PeerMessage, Replica, State};

/// A replica may become idle after this many ticks without applying an entry.
const IDLE_AFTER_TICKS: usize = 2 * ELECTION_TICKS;

/// A heartbeat without a read context, or the response to one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Heartbeat {
    pub from: u64,
    pub to: u64,
    pub term: u64,
    /// The sender's commit index.
    pub commit: u64,
    /// `true` for a follower's response to the leader.
    pub is_response: bool,
}

impl Heartbeat {
    /// Returns `None` unless `peer` is a heartbeat response that an idle leader can handle.
    pub fn from_response(peer: &PeerMessage) -> Option<Self> {
        let message = &peer.message;
        (message.msg_type == MessageType::MsgHeartbeatResponse && message.context.is_empty()).then_some(Heartbeat {
            from: message.from,
            to: message.to,
            term: message.term,
            commit: message.commit,
            is_response: true,
        })
    }

    /// Converts to the equivalent Raft message.
    pub fn into_message(self) -> PeerMessage {
        let message = Message {
            msg_type: match self.is_response {
                true => MessageType::MsgHeartbeatResponse,
                false => MessageType::MsgHeartbeat,
            },
            from: self.from,
            to: self.to,
            term: self.term,
            commit: self.commit,
            ..Message::default()
        };
        let batches = Vec::new();
        PeerMessage { message, batches }
    }
}

/// Raft's timers while the replica is idle.
#[derive(Debug, Default)]
pub struct IdleTimers(Mutex<Option<Timers>>);

#[derive(Debug)]
struct Timers {
    member: u64,
    leader: u64,
    term: u64,
    commit: u64,
    election_elapsed: usize,
    heartbeat_elapsed: usize,
    /// Empty on a follower.
    followers: Vec<IdleFollower>,
}

#[derive(Debug)]
struct IdleFollower {
    member: u64,
    /// The follower has responded since the last quorum check.
    recent_active: bool,
    acked_heartbeat: bool,
}

impl IdleTimers {
    pub fn is_idle(&self) -> bool {
        self.lock().is_some()
    }

    /// Handles a tick. If this returns `false`, nothing has changed and the caller must use [`Replica::tick`].
    pub fn tick(&self, send: impl FnMut(Heartbeat)) -> bool {
        self.lock().as_mut().is_some_and(|timers| timers.tick(send))
    }

    /// Handles a heartbeat or response. If this returns `false`, nothing has changed and the caller must use
    /// [`Replica::step`].
    pub fn step(&self, heartbeat: Heartbeat, send: impl FnOnce(Heartbeat)) -> bool {
        self.lock().as_mut().is_some_and(|timers| timers.step(heartbeat, send))
    }

    pub(super) fn stop(&self) {
        *self.lock() = None;
    }

    fn lock(&self) -> MutexGuard<'_, Option<Timers>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Timers {
    fn tick(&mut self, mut send: impl FnMut(Heartbeat)) -> bool {
        let election_elapsed = self.election_elapsed + 1;
        if self.member != self.leader {
            if election_elapsed >= ELECTION_TICKS {
                return false;
            }
            self.election_elapsed = election_elapsed;
            return true;
        }
        let heartbeat_elapsed = (self.heartbeat_elapsed + 1) % HEARTBEAT_TICKS;
        if heartbeat_elapsed == 0 && self.followers.iter().any(|it| !it.acked_heartbeat) {
            return false;
        }
        (self.election_elapsed, self.heartbeat_elapsed) = (election_elapsed % ELECTION_TICKS, heartbeat_elapsed);
        if self.election_elapsed == 0 {
            // The quorum check always passes here: two heartbeats were sent since the last check, and the second was
            // sent only because every follower had acknowledged the first.
            self.followers.iter_mut().for_each(|it| it.recent_active = false);
        }
        if heartbeat_elapsed == 0 {
            self.followers.iter_mut().for_each(|it| it.acked_heartbeat = false);
            self.followers.iter().for_each(|it| send(self.heartbeat_to(it.member)));
        }
        true
    }

    fn step(&mut self, heartbeat: Heartbeat, send: impl FnOnce(Heartbeat)) -> bool {
        if (heartbeat.to, heartbeat.term, heartbeat.commit) != (self.member, self.term, self.commit) {
            return false;
        }
        if heartbeat.is_response {
            let follower = self.followers.iter_mut().find(|it| it.member == heartbeat.from);
            let Some(follower) = follower else { return false };
            (follower.recent_active, follower.acked_heartbeat) = (true, true);
            return true;
        }
        let is_from_leader = heartbeat.from == self.leader && self.member != self.leader;
        if is_from_leader {
            self.election_elapsed = 0;
            send(self.heartbeat_to(self.leader));
        }
        is_from_leader
    }

    fn heartbeat_to(&self, to: u64) -> Heartbeat {
        Heartbeat {
            from: self.member,
            to,
            term: self.term,
            commit: self.commit,
            is_response: self.member != self.leader,
        }
    }
}

/// The part of the idle state that the replica reads without the timers' lock.
#[derive(Debug, Default)]
pub(super) struct IdleState {
    is_idle: bool,
    /// The followers that responded to Raft's last heartbeat.
    responded: Vec<u64>,
}

impl Replica {
    /// Call this after a tick. If the replica has nothing to do but heartbeats, it hands its timers to
    /// [`Leadership::idle_timers`](super::Leadership::idle_timers). Every call that can change the replica takes them back.
    pub fn suspend_if_idle(&mut self) {
        if let State::Up(core) = &mut self.state
            && !core.idle.is_idle
            && core.has_nothing_to_do()
            && core.is_group_steady()
        {
            core.enter_idle();
        }
    }
}

impl Core {
    /// Gives Raft its timers back, if the replica is idle. A leader sends a heartbeat at its next tick.
    pub(super) fn resume_from_idle(&mut self) {
        if !std::mem::take(&mut self.idle.is_idle) {
            return;
        }
        let timers = self.leadership.idle_timers().lock().take();
        let Some(timers) = timers else { return };
        let raft = &mut self.node.raft;
        raft.election_elapsed = timers.election_elapsed;
        for follower in timers.followers {
            if let Some(progress) = raft.mut_prs().get_mut(follower.member) {
                progress.recent_active = follower.recent_active;
            }
        }
    }

    /// Call before stepping a message.
    pub(super) fn track_heartbeat_response(&mut self, message: &Message) {
        let responded = &mut self.idle.responded;
        let is_member = || self.node.raft.prs().get(message.from).is_some();
        if message.msg_type == MessageType::MsgHeartbeatResponse && is_member() && !responded.contains(&message.from) {
            responded.push(message.from);
        }
    }

    /// Call after Raft's tick. A leader becomes idle only if all followers have answered its last heartbeat.
    pub(super) fn reset_heartbeat_responses(&mut self) {
        if self.node.raft.heartbeat_elapsed() == 0 {
            self.idle.responded.clear();
        }
    }

    fn has_nothing_to_do(&self) -> bool {
        let raft_log = &self.node.raft.raft_log;
        self.idle_ticks >= IDLE_AFTER_TICKS
            && [raft_log.committed, raft_log.persisted, self.applied] == [raft_log.last_index(); 3]
            && self.is_persisted()
            && self.queued.is_empty()
            && self.flushes.is_empty()
            && self.outbound.is_empty()
            && self.awaiting_hard_state.is_empty()
            && self.fast_election.is_none()
            && !self.cache.journaled.is_on
            && !self.needs_flush()
    }

    fn is_group_steady(&self) -> bool {
        let raft = &self.node.raft;
        match raft.state {
            StateRole::Follower => raft.leader_id != raft::INVALID_ID && raft.election_elapsed < HEARTBEAT_TICKS,
            // Raft's heartbeat timer cannot be set, so a leader becomes idle only one tick before that timer fires. The
            // first heartbeat after a resume is then never late.
            StateRole::Leader if raft.heartbeat_elapsed() + 1 == HEARTBEAT_TICKS => {
                let commit = raft.raft_log.committed;
                let mut followers = raft.prs().iter().filter(|(member, _)| **member != raft.id);
                raft.lead_transferee.is_none()
                    && raft.pending_read_count() == 0
                    && followers.all(|(member, progress)| {
                        (progress.matched, progress.committed_index) == (commit, commit)
                            && progress.recent_active
                            && self.idle.responded.contains(member)
                    })
            }
            _ => false,
        }
    }

    fn enter_idle(&mut self) {
        self.evict_entries_now();
        let raft = &self.node.raft;
        let members = raft.prs().iter().map(|(member, _)| *member);
        let followers = members.filter(|member| raft.state == StateRole::Leader && *member != raft.id);
        let followers = followers.map(|member| IdleFollower {
            member,
            recent_active: true,
            acked_heartbeat: true,
        });
        *self.leadership.idle_timers().lock() = Some(Timers {
            member: raft.id,
            leader: raft.leader_id,
            term: raft.term,
            commit: raft.raft_log.committed,
            election_elapsed: raft.election_elapsed,
            heartbeat_elapsed: raft.heartbeat_elapsed(),
            followers: followers.collect(),
        });
        self.idle.is_idle = true;
    }
}

#[cfg(test)]
mod tests;
