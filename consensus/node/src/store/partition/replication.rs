//! Replication of one partition: incoming and outgoing Raft messages, and the ticks that detect a failed peer.
//!
//! Nobody waits for another group: who brings a message leaves it in the inbox, and steps it only if the replica is free. Who has
//! let go of the replica looks into the inbox once more.

use std::collections::VecDeque;
use std::ops::{Deref, DerefMut};
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use consensus::{Confirmation, Heartbeat, Membership, PeerMessage, Replica, Role};
use parking_lot::{Mutex, MutexGuard};

use super::fetch::RecentWrites;
use super::in_sync::InSync;
use super::read_index::Reads;
use super::stall::LockAge;
use super::{Partition, SETTLED, Waiters};
use crate::base::{METADATA_TOPIC_ID, log};
use crate::store::flush::{Flusher, Urgency};
use crate::store::subscribers::{Errand, Errands, Sequel};
use crate::transport::{KnownLeader, Peers};

const LOG_TARGET: &str = "broker::node::partition::peers";
/// Bytes of batches that may wait for one replica: beyond, they are lost, and sent again.
const MAX_INBOX_BYTES: usize = 64 << 20;
/// Messages that may.
const MAX_INBOX: usize = 1_024;
/// Those who wait for a batch are told so long after this replica has ceased to lead that nobody knows what becomes of it.
const GIVEN_UP_AFTER_MS: u64 = 1_000;

/// The replication state of a partition.
pub(crate) struct Replication {
    pub(super) peers: Arc<Peers>,
    /// The leader that the log was last told of.
    said: AtomicI64,
    /// What comes, with the time of its coming.
    inbox: Mutex<VecDeque<(PeerMessage, i64)>>,
    waiting: AtomicUsize,
    waiting_bytes: AtomicUsize,
    /// A tick waits. Missed ones are never made up: a node that was paused does not wake up to an election.
    ticks: AtomicBool,
    /// Steps what could not be stepped by who brought it.
    errand: OnceLock<Arc<Errand>>,
    /// When this replica ceased to lead, on the monotonic clock; 0: it leads, or nobody waits any more.
    deposed_ms: AtomicU64,
    /// While it leads: how its followers stand.
    pub(super) in_sync: InSync,
    /// The entry that will say that a change of the members is over, and the partition epoch of that change.
    confirmation: Mutex<Option<(Confirmation, i32)>>,
    pub(super) reads: Reads,
    pub(super) fresh: RecentWrites,
    pub(super) lock_age: LockAge,
    /// Where the log is to begin, as the group has committed it.
    wanted_start: AtomicI64,
}

impl Replication {
    /// Of a log that ends at this offset.
    pub(super) fn new(peers: Arc<Peers>, end: i64) -> Self {
        Replication {
            peers,
            said: AtomicI64::new(0),
            inbox: Mutex::default(),
            waiting: AtomicUsize::new(0),
            waiting_bytes: AtomicUsize::new(0),
            ticks: AtomicBool::new(false),
            errand: OnceLock::new(),
            deposed_ms: AtomicU64::new(0),
            in_sync: InSync::default(),
            confirmation: Mutex::default(),
            reads: Reads::default(),
            fresh: RecentWrites::new(end),
            lock_age: LockAge::default(),
            wanted_start: AtomicI64::new(0),
        }
    }

    fn has_mail(&self) -> bool {
        self.waiting.load(Ordering::SeqCst) > 0 || self.ticks.load(Ordering::SeqCst)
    }
}

/// The replica, kept still. What it has to say to the others leaves with it.
pub(crate) struct HeldReplica<'p> {
    partition: &'p Partition,
    replica: Option<MutexGuard<'p, Replica>>,
}

impl Deref for HeldReplica<'_> {
    type Target = Replica;

    fn deref(&self) -> &Replica {
        self.replica.as_ref().expect("it is held until it is dropped")
    }
}

impl DerefMut for HeldReplica<'_> {
    fn deref_mut(&mut self) -> &mut Replica {
        self.replica.as_mut().expect("it is held until it is dropped")
    }
}

impl Drop for HeldReplica<'_> {
    fn drop(&mut self) {
        let replication = &self.partition.replication;
        let has_outbound = self.has_outbound();
        if has_outbound {
            let messages = self.take_outbound();
            // Its files may be another log's by now.
            if !self.partition.is_closed() {
                replication.peers.post(self.partition.id, messages);
            }
        }
        let start = self.wanted_start();
        if start > replication.wanted_start.load(Ordering::Relaxed) {
            replication.wanted_start.store(start, Ordering::Release);
        }
        // Where the topic is gone nobody reads it any more: the errand would be asked again and again.
        let wants_catch_up = self.wants_catch_up() && !self.partition.is_closed();
        let read = self.take_read();
        self.replica = None;
        if has_outbound {
            replication.peers.dispatch();
        }
        let wants_reading = read.is_some_and(|round| replication.reads.end(round, self.partition.leader_epoch()));
        // In this order: who brings a message and finds the replica held has left it before.
        if wants_catch_up || wants_reading || replication.has_mail() {
            self.partition.ask_errand();
        }
    }
}

impl Partition {
    /// The replica, kept still.
    pub(crate) fn lock_replica(&self) -> HeldReplica<'_> {
        self.hold(self.await_replica())
    }

    pub(super) fn try_lock_replica(&self) -> Option<HeldReplica<'_>> {
        self.replica_in_force().try_lock().map(|it| self.hold(it))
    }

    pub(super) fn try_lock_replica_until(&self, deadline: Instant) -> Option<HeldReplica<'_>> {
        self.replica_in_force().try_lock_until(deadline).map(|it| self.hold(it))
    }

    fn hold<'p>(&'p self, replica: MutexGuard<'p, Replica>) -> HeldReplica<'p> {
        self.replication.lock_age.count_holder();
        HeldReplica {
            partition: self,
            replica: Some(replica),
        }
    }

    /// Other nodes have replicas, from now on: what they send is stepped by the errands' threads where it writes to the disk.
    pub(crate) fn start_replication(self: &Arc<Self>, errands: &Arc<Errands>, flusher: &Arc<Flusher>) {
        let (partition, flusher) = (Arc::downgrade(self), Arc::downgrade(flusher));
        let tend = move || {
            let (partition, flusher) = (partition.upgrade()?, flusher.upgrade()?);
            // Not within the errand: heartbeats are answered though the sync hangs.
            let is_flush_due = partition.process_inbox();
            is_flush_due.then(|| Box::new(move || flusher.flush_here_if_fast(&partition)) as Sequel)
        };
        let errands = self.dir().errands.as_ref().unwrap_or(errands);
        _ = self.replication.errand.set(errands.errand_with_sequel(tend));
    }

    /// What has come is never stepped.
    pub(super) fn drop_mail(&self) {
        let mut inbox = self.replication.inbox.lock();
        for (message, _) in inbox.drain(..) {
            let bytes: usize = message.batches.iter().map(|batch| batch.len()).sum();
            self.replication.waiting_bytes.fetch_sub(bytes, Ordering::Relaxed);
        }
        self.replication.waiting.store(0, Ordering::SeqCst);
    }

    /// What waits for other nodes leaves now.
    pub(crate) fn dispatch(&self) {
        if self.has_company() {
            self.replication.peers.dispatch();
        }
    }

    /// The other nodes.
    pub(crate) fn peers(&self) -> &Arc<Peers> {
        &self.replication.peers
    }

    fn ask_errand(&self) {
        if let Some(errand) = self.replication.errand.get() {
            errand.ask();
        }
    }

    /// Takes a message of another member. One that brings batches is stepped by another thread, for it writes to the disk.
    pub(crate) fn deliver(self: &Arc<Self>, message: PeerMessage, now_ms: i64) {
        // A follower that is not idle yet answers an idle leader with an ordinary message.
        if Heartbeat::from_response(&message).is_some_and(|response| self.step_idle(response, drop)) {
            return;
        }
        let replication = &self.replication;
        let bytes: usize = message.batches.iter().map(|batch| batch.len()).sum();
        let writes = bytes > 0;
        if writes && replication.waiting_bytes.load(Ordering::Relaxed) >= MAX_INBOX_BYTES {
            return;
        }
        {
            let mut inbox = replication.inbox.lock();
            if inbox.len() >= MAX_INBOX || self.dir().is_offline() {
                return;
            }
            inbox.push_back((message, now_ms));
            replication.waiting_bytes.fetch_add(bytes, Ordering::Relaxed);
            replication.waiting.store(inbox.len(), Ordering::SeqCst);
        }
        match writes || replication.waiting_bytes.load(Ordering::Relaxed) > 0 {
            true => self.ask_errand(),
            false => self.take_in_and_flush(),
        }
    }

    /// Whether the replica has nothing to do but heartbeats: see [`consensus::IdleTimers`].
    pub fn is_idle(&self) -> bool {
        !self.is_withdrawn() && self.leadership.idle_timers().is_idle()
    }

    /// Takes a heartbeat or a response if the replica is idle. If it returns `false`, use [`Partition::deliver`].
    pub(crate) fn step_idle(&self, heartbeat: Heartbeat, send: impl FnOnce(Heartbeat)) -> bool {
        !self.is_withdrawn() && self.leadership.idle_timers().step(heartbeat, send)
    }

    /// Takes a tick if the replica is idle. If it returns `false`, use [`Partition::tick`].
    pub(crate) fn tick_idle(&self, now_ms: u64, send: impl FnMut(Heartbeat)) -> bool {
        let is_idle = !self.is_withdrawn() && self.leadership.idle_timers().tick(send);
        if is_idle {
            self.tick_reads();
            if self.has_waiters.load(Ordering::Relaxed) {
                self.give_up(now_ms);
            }
        }
        is_idle
    }

    /// A tick of Raft's clock.
    pub(crate) fn tick(self: &Arc<Self>, now_ms: u64) {
        self.replication.ticks.store(true, Ordering::SeqCst);
        // What brings batches is written by another thread.
        match self.replication.waiting_bytes.load(Ordering::Relaxed) > 0 {
            true => self.ask_errand(),
            false => self.take_in_and_flush(),
        }
        self.give_up(now_ms);
    }

    fn take_in_and_flush(self: &Arc<Self>) {
        if self.take_in() {
            self.flush_queue.push(self, Urgency::Now);
        }
    }

    /// Steps what waits, unless somebody has the replica, who looks into the inbox when he lets go of it. Whether it is to be flushed
    /// now.
    fn take_in(self: &Arc<Self>) -> bool {
        let replication = &self.replication;
        let mut is_flush_due = false;
        if replication.has_mail()
            && let Some(mut replica) = self.try_lock_replica()
        {
            if self.is_closed() {
                replication.inbox.lock().clear();
                replication.waiting.store(0, Ordering::SeqCst);
                replication.ticks.store(false, Ordering::SeqCst);
                return false;
            }
            let end = self.reader.end_offset();
            let is_tick = replication.ticks.swap(false, Ordering::SeqCst);
            if is_tick {
                _ = replica.tick();
            }
            loop {
                let next = {
                    let mut inbox = replication.inbox.lock();
                    let next = inbox.pop_front();
                    replication.waiting.store(inbox.len(), Ordering::SeqCst);
                    next
                };
                let Some((message, came_ms)) = next else { break };
                let bytes: usize = message.batches.iter().map(|batch| batch.len()).sum();
                replication.waiting_bytes.fetch_sub(bytes, Ordering::Relaxed);
                _ = replica.step(message, came_ms);
            }
            // The metadata's replica has to stop answering while its disk is full, which only the ordinary path checks.
            if is_tick && self.id.topic_id != METADATA_TOPIC_ID {
                replica.suspend_if_idle();
            }
            self.unflushed
                .fetch_add((self.reader.end_offset() - end).max(0) as u64, Ordering::Relaxed);
            let (has_failed, needs_flush) = (replica.role() == Role::Down, self.is_flush_due(&replica));
            drop(replica);
            if is_tick {
                self.tick_reads();
            }
            self.replication.in_sync.moved.notify_waiters();
            if has_failed {
                self.announce_failure();
                return false;
            }
            is_flush_due = needs_flush;
            self.log_leader_change();
            if self.known_leader().is_some() {
                self.made_at.store(SETTLED, Ordering::Release);
            }
            self.announce();
            self.announce_leadership();
            self.announce_writable();
        }
        is_flush_due
    }

    /// Notes in the log when the group has another leader.
    fn log_leader_change(&self) {
        let (leader, epoch) = self.known_leader().unwrap_or((-1, 0));
        let known = (i64::from(leader) << 32) | i64::from(epoch);
        if self.replication.said.swap(known, Ordering::Relaxed) != known {
            self.note_leader(leader);
            log::debug!(partition = %self, leader, epoch, "the partition leader changed");
        }
    }

    /// What the errand does: steps what waits, and reads what a slow follower lacks. Whether it is to be flushed now.
    fn process_inbox(self: &Arc<Self>) -> bool {
        let is_flush_due = self.take_in();
        self.read_on();
        // One read, then other groups have their turn: who lets go of the replica asks again while more is wanted.
        if let Some(Some(lacking)) = self.with_replica(|replica| Ok(replica.take_catch_up())) {
            let read = lacking.read();
            self.with_replica(|replica| replica.caught_up(read));
        }
        is_flush_due
    }

    /// Brings the group a step nearer to these members, which are sorted, if this replica leads it. Whether it has them, and all
    /// know that: who is none of them may forget everything. If `is_held`, no learner is promoted.
    pub(crate) fn maintain_members(&self, target: &[u64], partition_epoch: i32, is_held: bool, now_ms: u64) -> bool {
        let is_there = self.who_is_there(now_ms);
        let mut confirmation = self.replication.confirmation.lock();
        let settled = self.with_replica(|replica| {
            let has_caught_up = |member| !is_held && is_there(member) && replica.has_caught_up(member);
            let members = replica.membership();
            if let Some(change) = members.next_change(target, &[], has_caught_up) {
                *confirmation = None;
                if let Err(error) = replica.propose_membership(&change) {
                    log::debug!(partition = %self, %change, %error, "membership change postponed");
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
        settled == Some(true)
    }

    /// Asks another voter that is there to lead: this node's, or any. Whether there is one.
    pub(crate) fn hand_over(&self, to: Option<i32>, now_ms: u64) -> bool {
        let is_there = self.who_is_there(now_ms);
        let asked = self.with_replica(|replica| {
            let mut others = replica.membership().voters;
            others.retain(|member| {
                let may_lead =
                    |node| to.is_none_or(|to| node == to) && !self.replication.peers.full_disks.has(node, now_ms);
                let is_wanted = consensus::node_of(*member).is_some_and(may_lead);
                *member != self.member && is_wanted && is_there(*member)
            });
            if others.is_empty() {
                return Ok(false);
            }
            // The tie-breaker leads only if no other replica can.
            let is_listed = |member: &u64| consensus::node_of(*member) != self.tie_breaker();
            if others.iter().any(is_listed) {
                others.retain(is_listed);
            }
            // Not all to the same node.
            let next = others[self.id.partition as usize % others.len()];
            replica.transfer_leader(next)?;
            Ok(true)
        });
        asked == Some(true)
    }

    /// The leader has died, or the partition is new: this replica campaigns before long, the one at the first place first.
    pub(crate) fn hasten_election(&self, place: usize) {
        self.lock_replica().hasten_election(place);
    }

    /// The first offset that can be read from the local log: what the group has deleted is gone, though this replica may still have to
    /// note that. Clients see [`Partition::log_start_offset`], which is lower if older records are in the remote store.
    pub fn start_offset(&self) -> i64 {
        let wanted = self.replication.wanted_start.load(Ordering::Acquire);
        let wanted = self.committed_start().map_or(wanted, |(start, _)| start.max(wanted));
        self.reader()
            .start_offset()
            .max(wanted.min(self.reader().high_watermark().offset))
    }

    /// Where its log is to begin, if it does not yet.
    pub(crate) fn start_to_follow(&self) -> Option<i64> {
        let start = self.start_offset();
        (start > self.reader().start_offset()).then_some(start)
    }

    /// Another node that leads, as that has told: what a replica that is out of service goes by.
    pub fn led_elsewhere(&self) -> Option<KnownLeader> {
        let own = consensus::node_of(self.member);
        let told = self.replication.peers.leaders().of(self.id);
        told.filter(|known| Some(known.node_id) != own)
    }

    /// The group's members, as this replica knows them.
    pub fn members(&self) -> Membership {
        self.lock_replica().membership()
    }

    /// Whether the group has no other member.
    pub(crate) fn is_alone(&self) -> bool {
        self.lock_replica().is_alone()
    }

    /// Whether other nodes have replicas, or may get some.
    pub fn has_company(&self) -> bool {
        self.replication.errand.get().is_some()
    }

    /// Who waits for batches that this replica has appended as a leader, and is none any more, is told that nobody knows what
    /// becomes of them.
    fn give_up(&self, now_ms: u64) {
        let deposed_ms = &self.replication.deposed_ms;
        if self.leader_epoch().is_some() {
            deposed_ms.store(0, Ordering::Relaxed);
        } else if self.has_waiters.load(Ordering::Relaxed) {
            let since = deposed_ms.load(Ordering::Relaxed);
            if since == 0 {
                deposed_ms.store(now_ms.max(1), Ordering::Relaxed);
            } else if now_ms >= since + GIVEN_UP_AFTER_MS {
                self.tell(Waiters::give_up);
            }
        }
    }
}
