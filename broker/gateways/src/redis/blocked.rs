//! Blocking commands. A client whose attempt finds nothing joins the [queue](redis_commands::waiters) on the leader of its table, where
//! writers serve it. It holds no locks. Another node's client joins through [`blocked_remote`](super::blocked_remote).
//!
//! A queued client also looks at its keys once a second, for expiry, Kafka producers and a change of leader.

use std::time::Duration;

use bytes::Bytes;
use redis_commands::blocking::{awaited_keys, is_nothing, streams};
use redis_commands::waiters::Waiter;
use tables::Route;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::blocked_remote::{RemoteWait, WAITING};
use super::commands::Command;
use super::forward::error_in;
use super::parse::Commands;
use super::reply::Replies;
use super::rows::Halt;
use super::runner::{BatchInput, Runner};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Between the attempts of a client that cannot join a queue: the table has no leader, or `weir.version` is below 2.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A blocking command that has found no element yet.
pub(super) struct BlockedCommand {
    pub(super) words: Vec<Bytes>,
    pub(super) end: Instant,
    pub(super) place: Place,
}

/// Where a blocked client waits.
pub(super) enum Place {
    Unqueued,
    Here(Waiter),
    Node(Box<RemoteWait>),
}

impl BlockedCommand {
    /// Waits until [`Runner::try_waiting`] has something to do.
    pub(super) async fn next_try(&mut self) {
        let now = Instant::now();
        match &mut self.place {
            Place::Unqueued => sleep_until(self.end.min(now + POLL_INTERVAL)).await,
            Place::Here(waiter) => _ = timeout_at(self.end.min(now + CHECK_INTERVAL), waiter.woken()).await,
            // The leader enforces the timeout.
            Place::Node(remote) => _ = timeout_at(now + CHECK_INTERVAL, remote.receive()).await,
        }
    }
}

impl Runner {
    /// Starts or continues a blocking command; whether it is answered. Else it is [`Runner::waiting`].
    pub(super) async fn try_waiting(
        &mut self,
        command: &'static Command,
        words: &[Bytes],
        patience: Duration,
        out: &mut Replies,
    ) -> bool {
        self.settle(out).await;
        if self.session.quits {
            self.waiting = None;
            return true;
        }
        let is_new = self.waiting.is_none();
        let mut blocked = self.waiting.take().unwrap_or_else(|| BlockedCommand {
            words: words.to_vec(),
            end: Instant::now() + patience,
            place: Place::Unqueued,
        });
        let is_answered = match std::mem::replace(&mut blocked.place, Place::Unqueued) {
            Place::Unqueued => self.attempt_or_queue(command, &mut blocked, out).await,
            Place::Here(waiter) => self.wait_here(command, &mut blocked, waiter, out).await,
            Place::Node(remote) => self.wait_at_node(command, &mut blocked, remote, out).await,
        };
        if is_answered {
            return true;
        }
        if matches!(blocked.place, Place::Unqueued) && Instant::now() >= blocked.end {
            out.null_array();
            return true;
        }
        if is_new && self.session.is_forwarded {
            out.append(WAITING);
        }
        self.waiting = Some(blocked);
        false
    }

    /// Ends a wait early. Returns whether the command was served before that, and is answered.
    pub(super) async fn stop_waiting(&mut self, out: &mut Replies) -> bool {
        match self.waiting.take().map(|blocked| blocked.place) {
            Some(Place::Here(waiter)) => waiter.leave().await.map(|reply| out.append(reply.bytes())).is_some(),
            Some(Place::Node(remote)) => remote.into_reply().map(|reply| out.append(&reply)).is_some(),
            Some(Place::Unqueued) | None => false,
        }
    }

    async fn attempt_or_queue(
        &mut self,
        command: &'static Command,
        blocked: &mut BlockedCommand,
        out: &mut Replies,
    ) -> bool {
        let begin = out.len();
        self.do_alone(blocked.words.clone(), out).await;
        if self.session.quits || !is_nothing(&out.bytes()[begin..]) {
            return true;
        }
        out.truncate(begin);
        let keys = streams(command, &blocked.words);
        for place in keys.clone() {
            if blocked.words[place + keys.len()] == "$" {
                match self.last_id(blocked.words[place].clone(), out).await {
                    Ok(_) if self.session.quits => return true,
                    Ok(id) => blocked.words[place + keys.len()] = id,
                    Err(halt) => {
                        self.refuse_command(halt, out);
                        return true;
                    }
                }
            }
        }
        if self.leader().is_none() && command.flags.contains(&"write") {
            // The first write would create the table, perhaps with another leader. If this fails, the client polls.
            _ = self.make().await;
        }
        match self.leader() {
            Some(Route::Here) => {
                let table = self.session.topic.name();
                let waiter = self.inner.waiters.add(table, command, &blocked.words, out.is_3);
                self.wait_here(command, blocked, waiter, out).await
            }
            Some(Route::Node(node)) if self.inner.tables.can_gather() && !self.session.is_forwarded => {
                self.queue_at_node(command, blocked, node, out).await
            }
            _ => false,
        }
    }

    /// The node whose writers can serve a client; `None` if the table does not exist in a cluster.
    fn leader(&self) -> Option<Route> {
        let table = self.session.topic.name();
        let is_placed = self.forwarder.is_none() || self.inner.authorizer.exists(table);
        is_placed.then(|| self.inner.tables.led_at_first(table))
    }

    async fn wait_here(
        &mut self,
        command: &Command,
        blocked: &mut BlockedCommand,
        waiter: Waiter,
        out: &mut Replies,
    ) -> bool {
        let mut stays = Instant::now() < blocked.end && self.leader() == Some(Route::Here);
        if stays && !waiter.is_served() {
            // The batch needs a command. Its reply matters only if it is an error, which the next attempt reports.
            let key = awaited_keys(command, &blocked.words)
                .next()
                .cloned()
                .unwrap_or_default();
            let (probe, mut reply) = (Commands::one(vec!["TYPE".into(), key]), Replies::default());
            self.run_batch_for(Some(&waiter), &BatchInput::Commands(&probe, 0), 1, &mut reply)
                .await;
            stays = self.settle_internal(&mut reply).await && reply.bytes().starts_with(b"+");
        }
        if stays && !waiter.is_answered() {
            blocked.place = Place::Here(waiter);
            return false;
        }
        waiter.leave().await.map(|reply| out.append(reply.bytes())).is_some()
    }

    /// The id behind which a stream has what is added from now on.
    async fn last_id(&mut self, key: Bytes, out: &mut Replies) -> Result<Bytes, Halt> {
        let mut words = vec!["XREVRANGE".into(), key];
        words.extend(["+", "-", "COUNT", "1"].map(Bytes::from));
        let begin = out.len();
        self.do_alone(words, out).await;
        if self.session.quits {
            return Ok(Bytes::new());
        }
        let answer = &out.bytes()[begin..];
        // It stands behind the heads of two arrays, and its own.
        let id = error_in(answer).map_or(Ok(answer.split(|byte| *byte == b'\n').nth(3).unwrap_or(b"0")), Err);
        let id = id.map(|id| Bytes::copy_from_slice(id.trim_ascii_end()));
        out.truncate(begin);
        id
    }

    async fn do_alone(&mut self, words: Vec<Bytes>, out: &mut Replies) {
        self.run_on_rows(&Commands::one(words), 0, out).await;
        self.settle(out).await;
    }
}
