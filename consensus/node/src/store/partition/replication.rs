//! Replication of one partition: incoming and outgoing Raft messages, and the ticks that detect a failed peer.
//!
//! One group never blocks another: the receiving thread puts a message in the inbox, and steps it only if the replica
//! lock is free. An append that only copies to the tail skips the inbox. Every thread rechecks the inbox after releasing that lock.

use std::collections::VecDeque;
use std::ops::{Deref, DerefMut};
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use consensus::{Confirmation, Heartbeat, Membership, PeerMessage, Replica, Role};
use parking_lot::{Mutex, MutexGuard};

use super::fetch::RecentWrites;
use super::in_sync::IsrState;
use super::read_index::PendingReads;
use super::stall::LockAge;
use super::{NOT_NEWLY_CREATED, Partition, Waiters};
use crate::store::flush::Urgency;
use crate::store::tasks::{BackgroundTask, TaskPool};
use crate::transport::{KnownLeader, Peers};

/// Per replica. Batches beyond this limit are dropped, and the leader resends them.
const MAX_INBOX_BYTES: usize = 64 << 20;
const MAX_INBOX_MESSAGES: usize = 1_024;
/// This long after losing leadership, pending commits complete with an unknown outcome.
const DEPOSED_TIMEOUT_MS: u64 = 1_000;

/// The replication state of a partition.
#[derive(Default)]
pub(crate) struct Replication {
    pub(super) peers: Arc<Peers>,
    /// The last leader and epoch that were logged.
    logged_leader: AtomicI64,
    /// Received messages with their arrival times.
    inbox: Mutex<VecDeque<(PeerMessage, i64)>>,
    inbox_len: AtomicUsize,
    inbox_bytes: AtomicUsize,
    /// Missed ticks are not accumulated, so a node that was paused does not start an election when it resumes.
    tick_pending: AtomicBool,
    /// Steps the messages that the receiving thread could not.
    inbox_task: OnceLock<Arc<BackgroundTask>>,
    /// When this replica was first seen to have waiters without being leader (monotonic). Reset to 0 while it leads.
    deposed_ms: AtomicU64,
    /// On the leader, the followers' progress.
    pub(super) in_sync: IsrState,
    /// The Raft entry that confirms a completed membership change, and that change's partition epoch.
    confirmation: Mutex<Option<(Confirmation, i32)>>,
    pub(super) reads: PendingReads,
    pub(super) recent_writes: RecentWrites,
    pub(super) lock_age: LockAge,
    /// The log start offset that the group has committed.
    committed_start: AtomicI64,
}

impl Replication {
    pub(super) fn new(peers: Arc<Peers>, end: i64) -> Self {
        Replication {
            peers,
            recent_writes: RecentWrites::new(end),
            ..Replication::default()
        }
    }

    fn pop_inbox(&self) -> Option<(PeerMessage, i64)> {
        let mut inbox = self.inbox.lock();
        let (message, arrived_ms) = inbox.pop_front()?;
        let bytes: usize = message.batches.iter().map(|batch| batch.len()).sum();
        self.inbox_len.store(inbox.len(), Ordering::SeqCst);
        self.inbox_bytes.fetch_sub(bytes, Ordering::Relaxed);
        Some((message, arrived_ms))
    }

    fn has_input(&self) -> bool {
        self.inbox_len.load(Ordering::SeqCst) > 0 || self.tick_pending.load(Ordering::SeqCst)
    }
}

/// A lock guard for the replica. Dropping it sends the replica's outbound messages.
pub(crate) struct ReplicaGuard<'p> {
    partition: &'p Partition,
    replica: Option<MutexGuard<'p, Replica>>,
}

impl Deref for ReplicaGuard<'_> {
    type Target = Replica;

    fn deref(&self) -> &Replica {
        self.replica.as_ref().expect("the guard holds the lock")
    }
}

impl DerefMut for ReplicaGuard<'_> {
    fn deref_mut(&mut self) -> &mut Replica {
        self.replica.as_mut().expect("the guard holds the lock")
    }
}

impl Drop for ReplicaGuard<'_> {
    fn drop(&mut self) {
        let replication = &self.partition.replication;
        let has_outbound = self.has_outbound();
        if has_outbound {
            let messages = self.take_outbound();
            // A closed partition's files may belong to another log by now.
            if !self.partition.is_closed() {
                replication.peers.enqueue(self.partition.id, messages);
            }
        }
        let start = self.wanted_start();
        if start > replication.committed_start.load(Ordering::Relaxed) {
            replication.committed_start.store(start, Ordering::Release);
        }
        // A closed partition never serves the catch-up read, so the task would be rescheduled forever.
        let wants_catch_up = self.wants_catch_up() && !self.partition.is_closed();
        let read = self.take_read();
        self.replica = None;
        if has_outbound {
            replication.peers.dispatch();
        }
        let wants_reading =
            read.is_some_and(|round| replication.reads.complete_round(round, self.partition.leader_epoch()));
        // Check after unlocking: a thread that found the replica locked has already queued its message.
        if wants_catch_up || wants_reading || replication.has_input() {
            self.partition.schedule_inbox_task();
        }
    }
}

impl Partition {
    pub(crate) fn lock_replica(&self) -> ReplicaGuard<'_> {
        self.guard(self.lock_active_replica())
    }

    pub(super) fn try_lock_replica(&self) -> Option<ReplicaGuard<'_>> {
        self.active_replica().try_lock().map(|it| self.guard(it))
    }

    pub(super) fn try_lock_replica_until(&self, deadline: Instant) -> Option<ReplicaGuard<'_>> {
        self.active_replica().try_lock_until(deadline).map(|it| self.guard(it))
    }

    fn guard<'p>(&'p self, replica: MutexGuard<'p, Replica>) -> ReplicaGuard<'p> {
        self.replication.lock_age.record_acquisition();
        ReplicaGuard {
            partition: self,
            replica: Some(replica),
        }
    }

    /// Marks the partition as replicated. Messages that write to disk are stepped on the worker threads of `tasks`.
    pub(crate) fn start_replication(self: &Arc<Self>, tasks: &Arc<TaskPool>) {
        let partition = Arc::downgrade(self);
        let process = move || partition.upgrade().iter().for_each(Partition::process_inbox);
        let tasks = self.dir().tasks.as_ref().unwrap_or(tasks);
        _ = self.replication.inbox_task.set(tasks.background_task(process));
    }

    /// Discards all queued messages.
    pub(super) fn clear_inbox(&self) {
        while self.replication.pop_inbox().is_some() {}
    }

    /// Sends the queued outbound frames now.
    pub(crate) fn dispatch_outbound(&self) {
        if self.may_be_replicated() {
            self.replication.peers.dispatch();
        }
    }

    pub(crate) fn peers(&self) -> &Arc<Peers> {
        &self.replication.peers
    }

    fn schedule_inbox_task(&self) {
        if let Some(task) = self.replication.inbox_task.get() {
            task.schedule();
        }
    }

    /// Queues a message from another member. Messages with batches write to disk, so a worker thread steps them.
    pub(crate) fn deliver(self: &Arc<Self>, message: PeerMessage, now_ms: i64) {
        // A follower that is not idle yet answers an idle leader with an ordinary message.
        if Heartbeat::from_response(&message).is_some_and(|response| self.step_heartbeat_if_idle(response, drop)) {
            return;
        }
        let replication = &self.replication;
        let bytes: usize = message.batches.iter().map(|batch| batch.len()).sum();
        let writes = bytes > 0;
        if writes && replication.inbox_bytes.load(Ordering::Relaxed) >= MAX_INBOX_BYTES {
            return;
        }
        {
            let mut inbox = replication.inbox.lock();
            if inbox.len() >= MAX_INBOX_MESSAGES || self.dir().is_offline() {
                return;
            }
            inbox.push_back((message, now_ms));
            replication.inbox_bytes.fetch_add(bytes, Ordering::Relaxed);
            replication.inbox_len.store(inbox.len(), Ordering::SeqCst);
        }
        match writes || replication.inbox_bytes.load(Ordering::Relaxed) > 0 {
            true => self.schedule_inbox_task(),
            false => self.step_inbox_and_flush(),
        }
    }

    /// Steps an append on the caller's thread if that cannot block, and otherwise returns it for [`Partition::deliver`]. The caller
    /// must expedite the flush.
    pub(crate) fn try_append_in_memory(self: &Arc<Self>, message: PeerMessage, now_ms: i64) -> Option<PeerMessage> {
        let replica = (!message.batches.is_empty()).then(|| self.try_lock_replica()).flatten();
        let Some(replica) =
            replica.filter(|it| !self.replication.has_input() && it.appends_in_memory(&message, now_ms))
        else {
            return Some(message);
        };
        if self.step_messages(replica, false, std::iter::once((message, now_ms))) {
            self.flush_again.store(true, Ordering::SeqCst);
            self.flush_queue.push(self, Urgency::WhenAwaited);
        }
        None
    }

    /// Whether the replica has nothing to do but heartbeats: see [`consensus::IdleTimers`].
    pub fn is_idle(&self) -> bool {
        !self.is_closed_or_offline() && self.leadership.idle_timers().is_idle()
    }

    /// Handles a heartbeat or its response if the replica is idle. If this returns `false`, use [`Partition::deliver`].
    pub(crate) fn step_heartbeat_if_idle(&self, heartbeat: Heartbeat, send: impl FnOnce(Heartbeat)) -> bool {
        !self.is_closed_or_offline() && self.leadership.idle_timers().step(heartbeat, send)
    }

    /// Handles a tick if the replica is idle. If this returns `false`, use [`Partition::tick`].
    pub(crate) fn tick_if_idle(&self, now_ms: u64, send: impl FnMut(Heartbeat)) -> bool {
        let is_idle = !self.is_closed_or_offline() && self.leadership.idle_timers().tick(send);
        if is_idle {
            self.tick_reads();
            if self.has_waiters.load(Ordering::Relaxed) {
                self.expire_waiters(now_ms);
            }
        }
        is_idle
    }

    /// Advances Raft's timers by one tick.
    pub(crate) fn tick(self: &Arc<Self>, now_ms: u64) {
        self.replication.tick_pending.store(true, Ordering::SeqCst);
        // Queued batches must be written on a worker thread.
        match self.replication.inbox_bytes.load(Ordering::Relaxed) > 0 {
            true => self.schedule_inbox_task(),
            false => self.step_inbox_and_flush(),
        }
        self.expire_waiters(now_ms);
    }

    fn step_inbox_and_flush(self: &Arc<Self>) {
        if self.step_inbox() {
            self.flush_queue.push(self, Urgency::Now);
        }
    }

    /// Steps the queued messages and tick if the replica lock is free; otherwise its holder checks the inbox on
    /// release. Returns whether a flush is due.
    fn step_inbox(self: &Arc<Self>) -> bool {
        let replication = &self.replication;
        let Some(replica) = replication.has_input().then(|| self.try_lock_replica()).flatten() else {
            return false;
        };
        let is_tick = replication.tick_pending.swap(false, Ordering::SeqCst);
        self.step_messages(replica, is_tick, std::iter::from_fn(|| replication.pop_inbox()))
    }

    /// Steps a tick and messages with their arrival times, and announces the results. Returns whether a flush is due.
    fn step_messages(
        &self,
        mut replica: ReplicaGuard<'_>,
        is_tick: bool,
        messages: impl Iterator<Item = (PeerMessage, i64)>,
    ) -> bool {
        if self.is_closed() {
            messages.for_each(drop);
            return false;
        }
        let end = self.reader.end_offset();
        if is_tick {
            _ = replica.tick();
        }
        for (message, arrived_ms) in messages {
            _ = replica.step(message, arrived_ms);
        }
        // The metadata's replica has to stop answering while its disk is full, which only the ordinary path checks.
        if is_tick && !self.is_metadata() {
            replica.suspend_if_idle();
        }
        self.unflushed
            .fetch_add((self.reader.end_offset() - end).max(0) as u64, Ordering::Relaxed);
        let (has_failed, is_flush_due) = (replica.role() == Role::Down, self.is_flush_due(&replica));
        drop(replica);
        if is_tick {
            self.tick_reads();
        }
        self.replication.in_sync.progress.notify_waiters();
        if has_failed {
            self.announce_failure();
            return false;
        }
        self.log_leader_change();
        if self.known_leader().is_some() {
            self.prior_count.store(NOT_NEWLY_CREATED, Ordering::Release);
        }
        self.announce_commit();
        self.announce_leadership();
        self.announce_writable();
        is_flush_due
    }

    fn log_leader_change(&self) {
        let (leader, epoch) = self.known_leader().unwrap_or((-1, 0));
        let known = (i64::from(leader) << 32) | i64::from(epoch);
        if self.replication.logged_leader.swap(known, Ordering::Relaxed) != known {
            self.record_leader(leader);
            tracing::debug!(partition = %self, leader, epoch, "the partition leader changed");
        }
    }

    /// The inbox task: steps queued messages, and reads batches for a lagging follower.
    fn process_inbox(self: &Arc<Self>) {
        self.step_inbox_and_flush();
        self.start_next_read();
        // Only one read per run, for fairness. Releasing the replica reschedules the task if more is needed.
        if let Some(Some(catch_up)) = self.with_replica(|replica| Ok(replica.take_catch_up())) {
            let read = catch_up.read();
            self.with_replica(|replica| replica.caught_up(read));
        }
    }

    /// On the leader, proposes the next change towards the sorted `target` members. Returns whether the change is
    /// complete and confirmed, so that removed members may delete their data. If `defers_promotion`, no learner is promoted.
    pub(crate) fn maintain_members(
        &self,
        target: &[u64],
        partition_epoch: i32,
        defers_promotion: bool,
        now_ms: u64,
    ) -> bool {
        let is_in_sync = self.caught_up_filter(now_ms);
        let mut confirmation = self.replication.confirmation.lock();
        let is_complete = self.with_replica(|replica| {
            let has_caught_up = |member| !defers_promotion && is_in_sync(member) && replica.has_caught_up(member);
            let members = replica.membership();
            if let Some(change) = members.next_change(target, &[], has_caught_up) {
                *confirmation = None;
                if let Err(error) = replica.propose_membership(&change) {
                    tracing::debug!(partition = %self, %change, %error, "membership change postponed");
                }
                return Ok(false);
            }
            if members.voters != target || !members.outgoing.is_empty() {
                return Ok(false);
            }
            if let Some((entry, _)) = confirmation.filter(|(_, of)| *of == partition_epoch)
                && let Some(is_confirmed) = replica.confirmed(entry)
            {
                return Ok(is_confirmed);
            }
            *confirmation = replica.confirm_members().ok().map(|entry| (entry, partition_epoch));
            Ok(false)
        });
        is_complete == Some(true)
    }

    /// Transfers leadership to a caught-up voter: the one on node `to`, or any. Returns whether there is one.
    pub(crate) fn transfer_leader(&self, to: Option<i32>, now_ms: u64) -> bool {
        let is_in_sync = self.caught_up_filter(now_ms);
        let started = self.with_replica(|replica| {
            let mut others = replica.membership().voters;
            others.retain(|member| {
                let may_lead =
                    |node| to.is_none_or(|to| node == to) && !self.replication.peers.full_disks.contains(node, now_ms);
                let is_wanted = consensus::node_of(*member).is_some_and(may_lead);
                *member != self.member && is_wanted && is_in_sync(*member)
            });
            if others.is_empty() {
                return Ok(false);
            }
            // The tie-breaker leads only if no other replica can.
            let is_listed = |member: &u64| consensus::node_of(*member) != self.tie_breaker();
            if others.iter().any(is_listed) {
                others.retain(is_listed);
            }
            // Spread the leaderships across the nodes.
            let next = others[self.id.partition as usize % others.len()];
            replica.transfer_leader(next)?;
            Ok(true)
        });
        started == Some(true)
    }

    /// Shortens the election timeout, because the leader died or the partition is new. The replica with the lowest
    /// `rank` campaigns first.
    pub(crate) fn expedite_election(&self, rank: usize) {
        self.lock_replica().start_fast_election(rank);
    }

    /// The first readable offset of the local log, including committed deletions that this replica has not applied yet.
    /// Clients see [`Partition::log_start_offset`], which is lower if older records are in the remote store.
    pub fn start_offset(&self) -> i64 {
        let wanted = self.replication.committed_start.load(Ordering::Acquire);
        let wanted = self.committed_start().map_or(wanted, |(start, _)| start.max(wanted));
        self.reader()
            .start_offset()
            .max(wanted.min(self.reader().high_watermark().offset))
    }

    /// The committed start offset, if the local log has not advanced to it yet.
    pub(crate) fn pending_start_offset(&self) -> Option<i64> {
        let start = self.start_offset();
        (start > self.reader().start_offset()).then_some(start)
    }

    /// The leader according to other nodes' reports, unless it is this node. Used while this replica is out of service.
    pub fn led_elsewhere(&self) -> Option<KnownLeader> {
        let own = consensus::node_of(self.member);
        let reported = self.replication.peers.leaders().of(self.id);
        reported.filter(|known| Some(known.node_id) != own)
    }

    /// The group's members, as this replica knows them.
    pub fn members(&self) -> Membership {
        self.lock_replica().membership()
    }

    /// Whether the group has no other member.
    pub(crate) fn is_sole_member(&self) -> bool {
        self.lock_replica().is_alone()
    }

    /// Whether the partition is replicated, or may become so.
    pub fn may_be_replicated(&self) -> bool {
        self.replication.inbox_task.get().is_some()
    }

    /// Completes a deposed leader's pending commits with an unknown outcome, after [`DEPOSED_TIMEOUT_MS`].
    fn expire_waiters(&self, now_ms: u64) {
        let deposed_ms = &self.replication.deposed_ms;
        if self.leader_epoch().is_some() {
            deposed_ms.store(0, Ordering::Relaxed);
        } else if self.has_waiters.load(Ordering::Relaxed) {
            let since = deposed_ms.load(Ordering::Relaxed);
            if since == 0 {
                deposed_ms.store(now_ms.max(1), Ordering::Relaxed);
            } else if now_ms >= since + DEPOSED_TIMEOUT_MS {
                self.update_waiters(Waiters::complete_unknown);
            }
        }
    }
}
