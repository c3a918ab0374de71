//! What waits to be sent to one other node.
//!
//! Heartbeats, votes and answers go first; appends keep their order, else each that overtakes another is refused. Loss is always
//! allowed: Raft sends again. While nobody is connected nothing is kept.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::BytesMut;
use consensus::Outbound;
use parking_lot::{Condvar, Mutex};
use storage::journal::GroupId;

use super::Stranded;
use super::frame::{Led, Post};

/// Appends that may wait.
const MAX_WAITING: usize = 4_096;
/// Other messages that may wait: some of each partition.
const MAX_QUICK: usize = 400_000;
/// Bytes of batches that may wait, but for one message that has more.
const MAX_BYTES: usize = 64 << 20;
/// Bytes that are sent at once.
const SENT_AT_ONCE: usize = 1 << 20;

/// The way to another node.
#[derive(Debug, Default)]
pub struct Outbox {
    queue: Mutex<Queue>,
    filled: Condvar,
}

#[derive(Debug, Default)]
struct Queue {
    quick: VecDeque<Post>,
    appends: VecDeque<(GroupId, Outbound)>,
    /// Of the batches that `appends` name.
    bytes: usize,
    is_closed: bool,
    /// Messages that found no room.
    dropped: u64,
}

impl Outbox {
    /// Takes a message. One that finds no room is lost.
    pub(crate) fn push_raft(&self, group: GroupId, outbound: Outbound) {
        let mut queue = self.queue.lock();
        // Appends that pile up must not keep heartbeats and votes of other groups back.
        let is_full = match outbound.is_append() {
            true => queue.bytes >= MAX_BYTES || queue.appends.len() >= MAX_WAITING,
            false => queue.quick.len() >= MAX_QUICK,
        };
        if queue.is_closed || is_full {
            queue.dropped += 1;
            return;
        }
        match outbound.is_append() {
            true => {
                queue.bytes += outbound.size();
                queue.appends.push_back((group, outbound));
            }
            false => queue.quick.push_back(Post::Raft(group, outbound)),
        }
        drop(queue);
        self.filled.notify_one();
    }

    pub(crate) fn push_alive(&self, applied: i64) {
        self.push(Post::Alive(applied));
    }

    pub(crate) fn push_leads(&self, led: Vec<Led>) {
        self.push(Post::Leads(led));
    }

    pub(crate) fn push_settled(&self, group: GroupId, partition_epoch: i32) {
        self.push(Post::Settled(group, partition_epoch));
    }

    pub(crate) fn push_lacking(&self, group: GroupId) {
        self.push(Post::Lacking(group));
    }

    pub(crate) fn push_hand_over(&self, group: GroupId, to: i32) {
        self.push(Post::HandOver(group, to));
    }

    pub(crate) fn push_stranded(&self, stranded: Vec<Stranded>) {
        self.push(Post::Stranded(stranded));
    }

    pub(crate) fn push_full(&self) {
        self.push(Post::Full);
    }

    fn push(&self, post: Post) {
        let mut queue = self.queue.lock();
        if !queue.is_closed {
            queue.quick.push_back(post);
            drop(queue);
            self.filled.notify_one();
        }
    }

    /// Writes what waits as frames into `out`, about a megabyte at most; whether there was anything.
    pub fn take(&self, out: &mut BytesMut) -> bool {
        let mut any = false;
        while out.len() < SENT_AT_ONCE {
            let Some(post) = self.queue.lock().next() else {
                break;
            };
            // Without the lock: it reads from the disk.
            post.write(out);
            any = true;
        }
        any
    }

    /// Waits until there is something, or for this long. `false`: it is closed.
    pub fn wait(&self, for_at_most: Duration) -> bool {
        let mut queue = self.queue.lock();
        if queue.is_empty() && !queue.is_closed {
            self.filled.wait_for(&mut queue, for_at_most);
        }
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
    fn next(&mut self) -> Option<Post> {
        if let Some(post) = self.quick.pop_front() {
            return Some(post);
        }
        let (group, outbound) = self.appends.pop_front()?;
        self.bytes -= outbound.size();
        Some(Post::Raft(group, outbound))
    }

    fn is_empty(&self) -> bool {
        self.quick.is_empty() && self.appends.is_empty()
    }
}
