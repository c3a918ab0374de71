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

const WRITER_GONE: &str = "ERR the connection that served this command has ended; an element may have been removed";

/// The waiters for one key by the type that they await and their arrival, each with the index of that key among its own.
type Queue = BTreeMap<(u8, u64), (Arc<Blocked>, usize)>;

/// All blocked clients of a node.
#[derive(Default)]
pub struct Waiters {
    /// By table, and by the key of a collection's head.
    queues: RwLock<HashMap<String, HashMap<Bytes, Queue>>>,
    /// Orders arrivals, releases and the starts of batches.
    clock: AtomicU64,
}

struct Blocked {
    command: &'static Command,
    words: Vec<Bytes>,
    is_3: bool,
    state: Mutex<State>,
    bell: Notify,
}

enum State {
    /// Batches that started before this time may have missed it.
    Waiting(u64),
    Claimed,
    Answered(Replies),
    Gone,
}

impl Waiters {
    /// Queues a client whose command has found nothing. It must then make one [`Serving::for_waiter`], for a write since that attempt.
    pub fn add(self: &Arc<Self>, table: &str, command: &'static Command, words: &[Bytes], is_3: bool) -> Waiter {
        let mut queues = self.queues.write();
        let arrival = self.tick();
        let blocked = Arc::new(Blocked {
            command,
            words: words.iter().map(|word| Bytes::copy_from_slice(word)).collect(),
            is_3,
            state: Mutex::new(State::Waiting(arrival)),
            bell: Notify::new(),
        });
        let heads: Vec<_> = awaited_keys(command, words)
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

    fn tick(&self) -> u64 {
        self.clock.fetch_add(1, SeqCst) + 1
    }

    fn has_any(&self, table: &str, head: &Bytes) -> bool {
        (self.queues.read().get(table)).is_some_and(|queues| queues.contains_key(head))
    }

    /// The first waiter for a key of some type that arrived after `after`.
    fn next(&self, table: &str, head: &Bytes, kind: Kind, after: u64) -> Option<(u64, Arc<Blocked>, usize)> {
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

/// A client's place in the queues, until it is dropped.
pub struct Waiter {
    waiters: Arc<Waiters>,
    table: String,
    heads: Vec<Bytes>,
    arrival: u64,
    blocked: Arc<Blocked>,
}

impl Waiter {
    /// Waits until it has a reply, or should look at its keys itself.
    pub async fn woken(&self) {
        self.blocked.bell.notified().await;
    }

    /// Whether a batch has served it, or is about to.
    pub fn is_served(&self) -> bool {
        !matches!(*self.blocked.state.lock(), State::Waiting(_))
    }

    /// Whether [`Waiter::leave`] returns a reply at once.
    pub fn is_answered(&self) -> bool {
        matches!(*self.blocked.state.lock(), State::Answered(_))
    }

    /// Stops waiting, and returns the reply if it was served. Waits for a batch that has claimed it.
    pub async fn leave(&self) -> Option<Replies> {
        loop {
            {
                let mut state = self.blocked.state.lock();
                match std::mem::replace(&mut *state, State::Gone) {
                    State::Claimed => *state = State::Claimed,
                    State::Answered(reply) => return Some(reply),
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

/// The reply for a waiter whose command is part of a batch. Dropping it before the batch is appended lets the waiter wait on.
pub struct Claim {
    waiters: Arc<Waiters>,
    blocked: Arc<Blocked>,
    reply: Replies,
    outcome: Outcome,
}

enum Outcome {
    NotApplied,
    Unknown,
    Answered,
}

impl Claim {
    /// The batch is committed.
    pub fn deliver(mut self) {
        self.outcome = Outcome::Answered;
    }

    /// The batch may or may not be committed.
    pub fn fail(mut self, error: &str) {
        self.reply.truncate(0);
        self.reply.error(error);
        self.outcome = Outcome::Answered;
    }

    /// The batch had no effect.
    pub fn release(mut self) {
        self.outcome = Outcome::NotApplied;
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        let mut state = self.blocked.state.lock();
        if matches!(*state, State::Claimed) {
            *state = match self.outcome {
                Outcome::NotApplied => State::Waiting(self.waiters.tick()),
                Outcome::Answered => State::Answered(std::mem::take(&mut self.reply)),
                Outcome::Unknown => {
                    let mut reply = Replies::default();
                    reply.error(WRITER_GONE);
                    State::Answered(reply)
                }
            };
        }
        self.blocked.bell.notify_one();
    }
}
