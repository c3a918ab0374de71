//! The send queue for one peer.
//!
//! Heartbeats, votes and responses have priority. A group's appends stay in order, since a reordered append is
//! rejected, and adjacent ones are merged. Groups are served round-robin, so one that is catching up does not block the
//! others. Any message may be dropped, because Raft retries. Nothing is queued while disconnected.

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

const MAX_QUEUED_APPENDS: usize = 4_096;
/// The limit for messages other than appends. Allows several per partition.
const MAX_CONTROL_FRAMES: usize = 400_000;
/// The limit for queued coalesced heartbeats.
const MAX_HEARTBEAT_BYTES: usize = 16 << 20;
/// The approximate size of one socket write.
const SEND_BYTES: usize = 1 << 20;

/// This many queued messages wake the sender thread, even while more are being batched.
const WAKE_THRESHOLD: usize = 256;
/// The approximate limit of one inline send by a [`InlineSender`].
const INLINE_SEND_BYTES: usize = 64 << 10;

/// Sends frames inline on the thread that queued them, to avoid waking the [sender thread](Outbox::wait).
pub trait InlineSender: Send + Sync + std::fmt::Debug {
    /// Sends the frames from [`Outbox::take_light`] without blocking. Returns `false` if the sender thread has work.
    fn carry(&self, outbox: &Outbox) -> bool;
}

/// The queue of frames to send to one peer.
#[derive(Debug, Default)]
pub struct Outbox {
    queue: Mutex<Queue>,
    not_empty: Condvar,
    /// Something was queued since the last [`Outbox::dispatch`], which every request calls. Written under the lock.
    needs_dispatch: AtomicBool,
    inline_sender: OnceLock<Arc<dyn InlineSender>>,
}

#[derive(Debug, Default)]
struct Queue {
    control: VecDeque<OutboundFrame>,
    /// Contains only groups with queued appends.
    appends: BTreeMap<GroupId, VecDeque<Outbound>>,
    /// The groups in `appends`, in the order in which they are served.
    round_robin: VecDeque<GroupId>,
    append_count: usize,
    append_bytes: usize,
    /// The size of the coalesced heartbeats in `control`.
    heartbeat_bytes: usize,
    is_closed: bool,
    /// The sender thread must run even if the queue is empty, because an inline send may have left it work.
    is_woken: bool,
    /// Messages dropped because the queue was full or closed.
    dropped: u64,
}

impl Outbox {
    /// Sets the inline sender, once.
    pub fn set_inline_sender(&self, courier: Arc<dyn InlineSender>) {
        _ = self.inline_sender.set(courier);
    }

    /// Sends the queued frames now: inline if possible, otherwise by waking the sender thread.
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
        let is_sent = self.inline_sender.get().is_some_and(|courier| courier.carry(self));
        let queue = self.queue.lock();
        if !is_sent || !queue.is_empty() {
            self.wake(queue);
        }
    }

    /// Wakes the sender thread if frames are queued.
    pub(super) fn wake_if_not_empty(&self) {
        let queue = self.queue.lock();
        if !queue.is_empty() {
            self.wake(queue);
        }
    }

    fn wake(&self, mut queue: MutexGuard<'_, Queue>) {
        queue.is_woken = true;
        drop(queue);
        self.not_empty.notify_one();
    }

    /// Queues a message for the next [`Outbox::dispatch`]. Drops it if the queue is full.
    pub(crate) fn push_raft(&self, group: GroupId, outbound: Outbound) {
        let mut queue = self.queue.lock();
        // Separate limits, so that a backlog of appends cannot block other groups' heartbeats and votes.
        let is_full = match outbound.is_append() {
            true => {
                queue.append_bytes >= storage::memory::Budget::PeerOutbox.bytes()
                    || queue.append_count >= MAX_QUEUED_APPENDS
            }
            false => queue.control.len() >= MAX_CONTROL_FRAMES,
        };
        if queue.is_closed || is_full {
            queue.dropped += 1;
            return;
        }
        match outbound.is_append() {
            true => queue.push_append(group, outbound),
            false => queue.control.push_back(OutboundFrame::Raft(group, outbound)),
        }
        self.needs_dispatch.store(true, Ordering::SeqCst);
        if queue.control.len() + queue.append_count >= WAKE_THRESHOLD || queue.append_bytes >= SEND_BYTES {
            self.wake(queue);
        }
    }

    /// Queues coalesced heartbeats for the next [`Outbox::dispatch`].
    pub(super) fn push_heartbeats(&self, message: PeerMessage) {
        let mut queue = self.queue.lock();
        let bytes = heartbeat_bytes(&message);
        if queue.is_closed || queue.heartbeat_bytes >= MAX_HEARTBEAT_BYTES {
            queue.dropped += 1;
            return;
        }
        queue.heartbeat_bytes += bytes;
        queue.control.push_back(OutboundFrame::Heartbeats(message));
        self.needs_dispatch.store(true, Ordering::SeqCst);
    }

    pub(crate) fn push(&self, frame: OutboundFrame) {
        let mut queue = self.queue.lock();
        if !queue.is_closed {
            queue.control.push_back(frame);
            self.wake(queue);
        }
    }

    /// Encodes up to about 1 MiB of queued frames into `out`. Returns whether there were any.
    pub fn take(&self, out: &mut BytesMut) -> bool {
        self.drain_frames_with(|frame| {
            frame.write(out);
            out.len()
        })
    }

    /// Like [`Outbox::take`], for `sendfile`: large batches are returned as file slices, with their positions in `out`.
    pub fn take_in_parts(&self, out: &mut BytesMut, in_files: &mut Vec<(usize, Slice)>) -> bool {
        let mut unread = 0;
        self.drain_frames_with(|frame| {
            if let Some(slice) = frame.write_zero_copy(out) {
                unread += slice.len as usize;
                in_files.push((out.len(), slice));
            }
            out.len() + unread
        })
    }

    /// Encodes the leading frames that are small and need no disk read.
    pub fn take_light(&self, out: &mut BytesMut) {
        while out.len() < INLINE_SEND_BYTES {
            let mut queue = self.queue.lock();
            let Some(frame) = queue.can_send_next_inline().then(|| queue.next()).flatten() else {
                return;
            };
            drop(queue);
            frame.write(out);
        }
    }

    /// `write` encodes a frame and returns the total bytes so far.
    fn drain_frames_with(&self, mut write: impl FnMut(OutboundFrame) -> usize) -> bool {
        let (mut any, mut bytes) = (false, 0);
        while bytes < SEND_BYTES {
            let Some(frame) = self.queue.lock().next() else {
                break;
            };
            // Encoding may read from disk, so the lock is not held.
            bytes = write(frame);
            any = true;
        }
        any
    }

    /// Blocks until there is something to send, or the timeout passes. Returns `false` if the outbox is closed.
    pub fn wait(&self, timeout: Duration) -> bool {
        let mut queue = self.queue.lock();
        if queue.is_empty() && !queue.is_closed && !queue.is_woken {
            self.not_empty.wait_for(&mut queue, timeout);
        }
        queue.is_woken = false;
        !queue.is_closed
    }

    /// Discards the queue, rejects further frames, and wakes the sender thread.
    pub fn close(&self) {
        let mut queue = self.queue.lock();
        *queue = Queue {
            is_closed: true,
            dropped: queue.dropped,
            ..Queue::default()
        };
        drop(queue);
        self.not_empty.notify_all();
    }

    /// The number of messages dropped because the queue was full or closed.
    pub fn dropped(&self) -> u64 {
        self.queue.lock().dropped
    }
}

impl Queue {
    fn push_append(&mut self, group: GroupId, outbound: Outbound) {
        let appends = self.appends.entry(group).or_default();
        let unmerged = match appends.back_mut() {
            Some(last) => {
                let before = last.size();
                let unmerged = last.join(outbound);
                self.append_bytes += last.size() - before;
                unmerged
            }
            None => {
                self.round_robin.push_back(group);
                Some(outbound)
            }
        };
        if let Some(outbound) = unmerged {
            self.append_bytes += outbound.size();
            self.append_count += 1;
            appends.push_back(outbound);
        }
    }

    fn can_send_next_inline(&self) -> bool {
        let append = self
            .round_robin
            .front()
            .and_then(|group| self.appends.get(group)?.front());
        !self.control.is_empty() || append.is_some_and(Outbound::is_light)
    }

    fn next(&mut self) -> Option<OutboundFrame> {
        if let Some(frame) = self.control.pop_front() {
            if let OutboundFrame::Heartbeats(message) = &frame {
                self.heartbeat_bytes -= heartbeat_bytes(message);
            }
            return Some(frame);
        }
        let group = self.round_robin.pop_front()?;
        let appends = self.appends.get_mut(&group).expect("a scheduled group has a queue");
        let outbound = appends.pop_front().expect("empty queues are removed");
        match appends.is_empty() {
            true => _ = self.appends.remove(&group),
            false => self.round_robin.push_back(group),
        }
        self.append_count -= 1;
        self.append_bytes -= outbound.size();
        Some(OutboundFrame::Raft(group, outbound))
    }

    fn is_empty(&self) -> bool {
        self.control.is_empty() && self.appends.is_empty()
    }
}

fn heartbeat_bytes(peer: &PeerMessage) -> usize {
    peer.message.entries.iter().map(|entry| entry.data.len()).sum()
}
