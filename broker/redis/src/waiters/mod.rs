//! The clients that are blocked on a node, in a queue per key.
//!
//! As in Redis, they are served right after the command, script or transaction that fills their key, and before the writer's next
//! command: the writer runs their commands in its own batch ([`Serving`]). They get their replies after that batch is committed.
//!
//! Invariant: at most one batch has a [`Claim`] on a waiter, and a claimed waiter does not leave until the batch's outcome is known. So
//! no element is removed for a client that has timed out.

mod serving;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use tokio::sync::Notify;

use crate::blocking::{awaited_keys, awaited_kind};
use crate::collection::Kind;
use crate::commands::Command;
use crate::layout::{head, stored};
use crate::reply::Replies;
pub use serving::Serving;

const WRITER_GONE: &str = "the connection that served this command has ended";

/// The waiters for one key, ordered by awaited type and then arrival. Each has the index of this key among its awaited
/// keys.
type Queue = BTreeMap<(u8, u64), (Arc<BlockedClient>, usize)>;

/// All blocked clients of a node.
#[derive(Default)]
pub struct Waiters {
    /// Keyed by table, then by the key of the collection's head record.
    queues: RwLock<HashMap<String, HashMap<Bytes, Queue>>>,
    /// A logical clock that orders arrivals, claim releases and batch starts.
    clock: AtomicU64,
}

struct BlockedClient {
    command: &'static Command,
    args: Vec<Bytes>,
    is_resp3: bool,
    state: Mutex<State>,
    notify: Notify,
}

enum State {
    /// Waiting since this logical time. Batches that started earlier may have missed the waiter.
    Waiting(u64),
    Claimed,
    Served(Replies),
    Gone,
}

impl Waiters {
    /// Queues a client whose command found no element. The caller must then run a batch with [`Serving::for_waiter`],
    /// to catch writes since that attempt.
    pub fn add(self: &Arc<Self>, table: &str, command: &'static Command, args: &[Bytes], is_resp3: bool) -> Waiter {
        let mut queues = self.queues.write();
        let arrival = self.advance_logical_clock();
        let blocked = Arc::new(BlockedClient {
            command,
            args: args.iter().map(|word| Bytes::copy_from_slice(word)).collect(),
            is_resp3,
            state: Mutex::new(State::Waiting(arrival)),
            notify: Notify::new(),
        });
        let heads: Vec<_> = awaited_keys(command, args)
            .map(|key| head(&stored(key, true)))
            .collect();
        let of_table = queues.entry(table.to_owned()).or_default();
        for (index, head) in heads.iter().enumerate() {
            let queue = of_table.entry(head.clone()).or_default();
            queue
                .entry((awaited_kind(command) as u8, arrival))
                .or_insert((blocked.clone(), index));
        }
        Waiter {
            waiters: self.clone(),
            table: table.to_owned(),
            heads,
            arrival,
            blocked,
        }
    }

    fn advance_logical_clock(&self) -> u64 {
        self.clock.fetch_add(1, SeqCst) + 1
    }

    fn has_any(&self, table: &str, head: &Bytes) -> bool {
        (self.queues.read().get(table)).is_some_and(|queues| queues.contains_key(head))
    }

    /// The first client that waits for a collection of type `kind` at `head` and arrived after the logical time
    /// `after`.
    fn next_waiter(
        &self,
        table: &str,
        head: &Bytes,
        kind: Kind,
        after: u64,
    ) -> Option<(u64, Arc<BlockedClient>, usize)> {
        let queues = self.queues.read();
        let mut later = queues
            .get(table)?
            .get(head)?
            .range((kind as u8, after + 1)..=(kind as u8, u64::MAX));
        later
            .next()
            .map(|((_, arrival), (blocked, index))| (*arrival, blocked.clone(), *index))
    }
}

/// A blocked client's registration in the queues. Dropping it dequeues the client.
pub struct Waiter {
    waiters: Arc<Waiters>,
    table: String,
    heads: Vec<Bytes>,
    arrival: u64,
    blocked: Arc<BlockedClient>,
}

impl Waiter {
    /// Waits until the client has a reply or should recheck its keys.
    pub async fn woken(&self) {
        self.blocked.notify.notified().await;
    }

    /// Whether a batch has claimed or served this waiter.
    pub fn is_served(&self) -> bool {
        !matches!(*self.blocked.state.lock(), State::Waiting(_))
    }

    /// Whether [`Waiter::leave`] returns a reply at once.
    pub fn is_answered(&self) -> bool {
        matches!(*self.blocked.state.lock(), State::Served(_))
    }

    /// Stops waiting, and returns the reply if the waiter was served. If a batch has claimed it, first waits for that
    /// batch's outcome.
    pub async fn leave(&self) -> Option<Replies> {
        loop {
            {
                let mut state = self.blocked.state.lock();
                match std::mem::replace(&mut *state, State::Gone) {
                    State::Claimed => *state = State::Claimed,
                    State::Served(reply) => return Some(reply),
                    State::Waiting(_) | State::Gone => return None,
                }
            }
            self.woken().await;
        }
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        *self.blocked.state.lock() = State::Gone;
        let mut queues = self.waiters.queues.write();
        let Some(of_table) = queues.get_mut(&self.table) else {
            return;
        };
        for head in &self.heads {
            if let Some(queue) = of_table.get_mut(head) {
                queue.remove(&(awaited_kind(self.blocked.command) as u8, self.arrival));
                if queue.is_empty() {
                    of_table.remove(head);
                }
            }
        }
        if of_table.is_empty() {
            queues.remove(&self.table);
        }
    }
}

/// The pending reply for a waiter whose command ran in a batch. If it is dropped before the batch is appended, the
/// waiter keeps waiting.
pub struct Claim {
    waiters: Arc<Waiters>,
    blocked: Arc<BlockedClient>,
    reply: Replies,
    outcome: Outcome,
}

enum Outcome {
    NotApplied,
    Unknown,
    Served,
}

impl Claim {
    /// Delivers the reply. Call this after the batch has committed.
    pub fn deliver(mut self) {
        self.outcome = Outcome::Served;
    }

    /// Delivers an error instead, because the batch's outcome is unknown.
    pub fn fail(mut self, error: &str) {
        self.reply.truncate(0);
        self.reply.error(error);
        self.outcome = Outcome::Served;
    }

    /// Returns the waiter to its queue, because the batch had no effect.
    pub fn release(mut self) {
        self.outcome = Outcome::NotApplied;
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        let mut state = self.blocked.state.lock();
        if matches!(*state, State::Claimed) {
            *state = match self.outcome {
                Outcome::NotApplied => State::Waiting(self.waiters.advance_logical_clock()),
                Outcome::Served => State::Served(std::mem::take(&mut self.reply)),
                Outcome::Unknown => {
                    let mut reply = Replies::default();
                    reply.error(&crate::failure::unknown_outcome(WRITER_GONE));
                    State::Served(reply)
                }
            };
        }
        self.blocked.notify.notify_one();
    }
}
