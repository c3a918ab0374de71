//! What waits to be sent to one other node.
//!
//! Heartbeats, votes and answers go first; the appends of a group keep their order, else each that overtakes another is refused, and
//! those that wait together become one. Groups take turns: one that catches up holds no other back. Loss is always allowed: Raft sends
//! again. While nobody is connected nothing is kept.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::BytesMut;
use consensus::{Outbound, PeerMessage};
use parking_lot::{Condvar, Mutex, MutexGuard};
use storage::journal::GroupId;
use storage::log::Slice;

use super::frame::OutboundFrame;

/// Appends that may wait.
const MAX_WAITING: usize = 4_096;
/// Other messages that may wait: some of each partition.
const MAX_QUICK: usize = 400_000;
/// Bytes of coalesced heartbeats that may wait.
const MAX_HEARTBEAT_BYTES: usize = 16 << 20;
/// Bytes that are sent at once.
const SENT_AT_ONCE: usize = 1 << 20;

/// So many messages wake who sends them, though more are being gathered.
const GATHERED: usize = 256;
/// Bytes that a [`Courier`] takes at once.
const CARRIED_AT_ONCE: usize = 64 << 10;

/// Sends on the thread of who has something to say, in place of the one that [waits](Outbox::wait) for it.
pub trait Courier: Send + Sync + std::fmt::Debug {
    /// Sends what is [light](Outbox::take_light), if that needs no waiting. `false`: it leaves something to that thread.
    fn carry(&self, outbox: &Outbox) -> bool;
}

/// The way to another node.
#[derive(Debug, Default)]
pub struct Outbox {
    queue: Mutex<Queue>,
    filled: Condvar,
    /// Something was queued since the last [`Outbox::dispatch`], which every request calls. Written under the lock.
    needs_dispatch: AtomicBool,
    courier: OnceLock<Arc<dyn Courier>>,
}

#[derive(Debug, Default)]
struct Queue {
    quick: VecDeque<OutboundFrame>,
    /// Of the groups that have some.
    appends: BTreeMap<GroupId, VecDeque<Outbound>>,
    /// Those groups, in the order of their turns.
    turns: VecDeque<GroupId>,
    /// How many appends there are.
    waiting: usize,
    /// Of the batches that `appends` name.
    bytes: usize,
    /// Of the coalesced heartbeats in `quick`.
    heartbeat_bytes: usize,
    is_closed: bool,
    /// The thread that sends is to look, though nothing may wait here: a courier has left it something.
    is_woken: bool,
    /// Messages that found no room.
    dropped: u64,
}

impl Outbox {
    /// Who sends in place of the thread that waits, from now on.
    pub fn set_courier(&self, courier: Arc<dyn Courier>) {
        _ = self.courier.set(courier);
    }

    /// What waits leaves now.
    pub(super) fn dispatch(&self) {
        if !self.needs_dispatch.load(Ordering::SeqCst) {
            return;
        }
        let queue = self.queue.lock();
        self.needs_dispatch.store(false, Ordering::Relaxed);
        if queue.is_empty() || queue.is_woken {
            return;
        }
        drop(queue);
        let is_carried = self.courier.get().is_some_and(|courier| courier.carry(self));
        let queue = self.queue.lock();
        if !is_carried || !queue.is_empty() {
            self.wake(queue);
        }
    }

    /// What waits is for the thread that sends.
    pub(super) fn wake_if_filled(&self) {
        let queue = self.queue.lock();
        if !queue.is_empty() {
            self.wake(queue);
        }
    }

    fn wake(&self, mut queue: MutexGuard<'_, Queue>) {
        queue.is_woken = true;
        drop(queue);
        self.filled.notify_one();
    }

    /// Takes a message, which leaves with the next [`Outbox::dispatch`]. One that finds no room is lost.
    pub(crate) fn push_raft(&self, group: GroupId, outbound: Outbound) {
        let mut queue = self.queue.lock();
        // Appends that pile up must not keep heartbeats and votes of other groups back.
        let is_full = match outbound.is_append() {
            true => queue.bytes >= storage::memory::Budget::PeerOutbox.bytes() || queue.waiting >= MAX_WAITING,
            false => queue.quick.len() >= MAX_QUICK,
        };
        if queue.is_closed || is_full {
            queue.dropped += 1;
            return;
        }
        match outbound.is_append() {
            true => queue.push_append(group, outbound),
            false => queue.quick.push_back(OutboundFrame::Raft(group, outbound)),
        }
        self.needs_dispatch.store(true, Ordering::SeqCst);
        if queue.quick.len() + queue.waiting >= GATHERED || queue.bytes >= SENT_AT_ONCE {
            self.wake(queue);
        }
    }

    /// Takes coalesced heartbeats, which leave with the next [`Outbox::dispatch`].
    pub(super) fn push_heartbeats(&self, message: PeerMessage) {
        let mut queue = self.queue.lock();
        let bytes = heartbeat_bytes(&message);
        if queue.is_closed || queue.heartbeat_bytes >= MAX_HEARTBEAT_BYTES {
            queue.dropped += 1;
            return;
        }
        queue.heartbeat_bytes += bytes;
        queue.quick.push_back(OutboundFrame::Heartbeats(message));
        self.needs_dispatch.store(true, Ordering::SeqCst);
    }

    pub(crate) fn push(&self, post: OutboundFrame) {
        let mut queue = self.queue.lock();
        if !queue.is_closed {
            queue.quick.push_back(post);
            self.wake(queue);
        }
    }

    /// Writes what waits as frames into `out`, about a megabyte at most; whether there was anything.
    pub fn take(&self, out: &mut BytesMut) -> bool {
        self.take_by(|post| {
            post.write(out);
            out.len()
        })
    }

    /// The same for who can send from files: large batches are not read, but named with their place in `out`.
    pub fn take_in_parts(&self, out: &mut BytesMut, in_files: &mut Vec<(usize, Slice)>) -> bool {
        let mut unread = 0;
        self.take_by(|post| {
            if let Some(slice) = post.write_in_parts(out) {
                unread += slice.len as usize;
                in_files.push((out.len(), slice));
            }
            out.len() + unread
        })
    }

    /// Writes the first frames into `out`, as far as that takes little time and no disk.
    pub fn take_light(&self, out: &mut BytesMut) {
        while out.len() < CARRIED_AT_ONCE {
            let mut queue = self.queue.lock();
            let Some(post) = queue.is_next_light().then(|| queue.next()).flatten() else {
                return;
            };
            drop(queue);
            post.write(out);
        }
    }

    /// `write` says how many bytes there are by now.
    fn take_by(&self, mut write: impl FnMut(OutboundFrame) -> usize) -> bool {
        let (mut any, mut bytes) = (false, 0);
        while bytes < SENT_AT_ONCE {
            let Some(post) = self.queue.lock().next() else {
                break;
            };
            // Without the lock: it reads from the disk.
            bytes = write(post);
            any = true;
        }
        any
    }

    /// Waits until there is something, or for this long. `false`: it is closed.
    pub fn wait(&self, for_at_most: Duration) -> bool {
        let mut queue = self.queue.lock();
        if queue.is_empty() && !queue.is_closed && !queue.is_woken {
            self.filled.wait_for(&mut queue, for_at_most);
        }
        queue.is_woken = false;
        !queue.is_closed
    }

    /// The connection is gone: nothing more is taken, and who waits is woken.
    pub fn close(&self) {
        let mut queue = self.queue.lock();
        *queue = Queue {
            is_closed: true,
            dropped: queue.dropped,
            ..Queue::default()
        };
        drop(queue);
        self.filled.notify_all();
    }

    /// Messages that found no room.
    pub fn dropped(&self) -> u64 {
        self.queue.lock().dropped
    }
}

impl Queue {
    fn push_append(&mut self, group: GroupId, outbound: Outbound) {
        let appends = self.appends.entry(group).or_default();
        let apart = match appends.back_mut() {
            Some(last) => {
                let before = last.size();
                let apart = last.join(outbound);
                self.bytes += last.size() - before;
                apart
            }
            None => {
                self.turns.push_back(group);
                Some(outbound)
            }
        };
        if let Some(outbound) = apart {
            self.bytes += outbound.size();
            self.waiting += 1;
            appends.push_back(outbound);
        }
    }

    fn is_next_light(&self) -> bool {
        let append = self.turns.front().and_then(|group| self.appends.get(group)?.front());
        !self.quick.is_empty() || append.is_some_and(Outbound::is_light)
    }

    fn next(&mut self) -> Option<OutboundFrame> {
        if let Some(post) = self.quick.pop_front() {
            if let OutboundFrame::Heartbeats(message) = &post {
                self.heartbeat_bytes -= heartbeat_bytes(message);
            }
            return Some(post);
        }
        let group = self.turns.pop_front()?;
        let appends = self.appends.get_mut(&group).expect("who has a turn has appends");
        let outbound = appends.pop_front().expect("a group goes with its last append");
        match appends.is_empty() {
            true => _ = self.appends.remove(&group),
            false => self.turns.push_back(group),
        }
        self.waiting -= 1;
        self.bytes -= outbound.size();
        Some(OutboundFrame::Raft(group, outbound))
    }

    fn is_empty(&self) -> bool {
        self.quick.is_empty() && self.appends.is_empty()
    }
}

fn heartbeat_bytes(peer: &PeerMessage) -> usize {
    peer.message.entries.iter().map(|entry| entry.data.len()).sum()
}
