//! Blocking commands. A client whose attempt finds nothing joins the [queue](weir_redis::waiters) on the leader of its table, where
//! writers serve it. It holds no locks. Another node's client joins through [`blocked_remote`](super::blocked_remote).
//!
//! A queued client also checks its keys once a second, to notice expiry, writes by Kafka producers and leader changes.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::OptionFuture;
use tables::Route;
use tokio::time::{Instant, sleep_until, timeout_at};
use weir_redis::blocking::{awaited_keys, is_nothing, streams};
use weir_redis::waiters::Waiter;

use super::blocked_remote::{RemoteWait, WAITING};
use super::commands::Command;
use super::forwarded_waits::ForwardedWait;
use super::reply::Replies;
use super::rows::Halt;
use super::runner::{BatchInput, Runner};
use crate::service::Retry;
use weir_redis::parse::Commands;
use weir_redis::parse::reply::parse_error;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Retry interval for a client that cannot join a queue because the table has no leader.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A blocking command that has found no element yet.
pub(super) struct BlockedCommand {
    pub(super) args: Vec<Bytes>,
    pub(super) deadline: Instant,
    pub(super) location: WaitLocation,
    /// Set while no leader executes the command. The timeout does not apply then, because the keys may have elements.
    retry: Option<Retry>,
    /// Set for a client of another node. It is the last field, so that it is dropped after the queue entry.
    forwarded: Option<ForwardedWait>,
}

/// Where a blocked client waits.
pub(super) enum WaitLocation {
    Unqueued,
    Local(Waiter),
    Remote(Box<RemoteWait>),
}

impl BlockedCommand {
    /// Waits until [`Runner::run_blocking_command`] should be called again.
    pub(super) async fn wait_for_retry(&mut self) {
        let now = Instant::now();
        match &mut self.location {
            WaitLocation::Unqueued => sleep_until(self.deadline.min(now + POLL_INTERVAL)).await,
            WaitLocation::Local(waiter) => tokio::select! {
                _ = timeout_at(self.deadline.min(now + CHECK_INTERVAL), waiter.woken()) => {}
                Some(()) = OptionFuture::from(self.forwarded.as_mut().map(ForwardedWait::cancelled)) => {}
            },
            // The leader enforces the timeout.
            WaitLocation::Remote(remote) => _ = timeout_at(now + CHECK_INTERVAL, remote.receive()).await,
        }
    }
}

impl Runner {
    /// Starts or resumes a blocking command. Returns true if it has a reply; otherwise stores it in
    /// [`Runner::waiting`].
    pub(super) async fn run_blocking_command(
        &mut self,
        command: &'static Command,
        args: &[Bytes],
        timeout: Duration,
        out: &mut Replies,
    ) -> bool {
        self.await_commits(out).await;
        if self.session.is_closing {
            self.waiting = None;
            return true;
        }
        let is_new = self.waiting.is_none();
        let mut blocked = self.waiting.take().unwrap_or_else(|| BlockedCommand {
            args: args.to_vec(),
            deadline: Instant::now() + timeout,
            location: WaitLocation::Unqueued,
            retry: None,
            forwarded: (self.remote_client.take().zip(self.session.client.details.connected_at))
                .map(|(client, connected_at)| ForwardedWait::register(self.inner.clone(), client, connected_at)),
        });
        if blocked.forwarded.as_ref().is_some_and(ForwardedWait::is_abandoned) {
            self.waiting = Some(blocked);
            return self.stop_waiting(out).await;
        }
        let has_replied = match std::mem::replace(&mut blocked.location, WaitLocation::Unqueued) {
            WaitLocation::Unqueued => self.attempt_or_queue(command, &mut blocked, out).await,
            WaitLocation::Local(waiter) => self.wait_locally(command, &mut blocked, waiter, out).await,
            WaitLocation::Remote(remote) => self.wait_at_node(&mut blocked, remote, out).await,
        };
        if has_replied {
            return true;
        }
        if matches!(blocked.location, WaitLocation::Unqueued)
            && blocked.retry.is_none()
            && Instant::now() >= blocked.deadline
        {
            out.null_array();
            return true;
        }
        if is_new && self.session.is_forwarded {
            out.append(WAITING);
        }
        self.waiting = Some(blocked);
        false
    }

    /// Cancels a blocked command. Returns true if it has a reply, such as an element that was already popped for it. Without
    /// an element, a forwarding node gets `ELSEWHERE`, which tells it that the command was not executed.
    pub(super) async fn stop_waiting(&mut self, out: &mut Replies) -> bool {
        let Some(blocked) = self.waiting.take() else {
            return false;
        };
        let has_replied = match blocked.location {
            WaitLocation::Local(waiter) => waiter.leave().await.map(|reply| out.append(reply.bytes())).is_some(),
            WaitLocation::Remote(remote) => self.leave_node(remote, out).await,
            WaitLocation::Unqueued => false,
        };
        if !has_replied && self.session.is_forwarded {
            self.reject_misrouted(out);
        }
        has_replied || self.session.is_forwarded
    }

    async fn attempt_or_queue(
        &mut self,
        command: &'static Command,
        blocked: &mut BlockedCommand,
        out: &mut Replies,
    ) -> bool {
        let begin = out.len();
        if self.forwarder.is_some() && !self.session.is_forwarded {
            // Returns to the connection between attempts: the next leader must not pop for a client that has left.
            let attempt = Commands::single(blocked.args.clone());
            let mut retry = blocked.retry.take().unwrap_or_else(Retry::start);
            if self.try_in_cluster(&attempt, 0, &mut retry, out).await.is_none() {
                blocked.retry = Some(retry);
                return false;
            }
            self.await_commits(out).await;
        } else {
            self.run_single_command(blocked.args.clone(), out).await;
        }
        if self.session.is_closing || !is_nothing(&out.bytes()[begin..]) {
            return true;
        }
        out.truncate(begin);
        let keys = streams(command, &blocked.args);
        for index in keys.clone() {
            if blocked.args[index + keys.len()] == "$" {
                match self.last_stream_id(blocked.args[index].clone(), out).await {
                    Ok(_) if self.session.is_closing => return true,
                    Ok(id) => blocked.args[index + keys.len()] = id,
                    Err(halt) => {
                        self.reject_command(halt, out);
                        return true;
                    }
                }
            }
        }
        if self.leader().is_none() && command.flags.contains(&"write") {
            // The first write would create the table, perhaps with another leader. If this fails, the client polls.
            _ = self.create_topic().await;
        }
        match self.leader() {
            Some(Route::Here) => {
                let table = self.session.topic.name();
                let waiter = self.inner.waiters.add(table, command, &blocked.args, out.is_3);
                self.wait_locally(command, blocked, waiter, out).await
            }
            Some(Route::Node(node)) if !self.session.is_forwarded => {
                self.queue_at_node(command, blocked, node, out).await
            }
            _ => false,
        }
    }

    /// The leader of the selected table, where blocked clients queue. In a cluster, `None` if the table does not exist.
    pub(super) fn leader(&self) -> Option<Route> {
        let table = self.session.topic.name();
        let is_placed = self.forwarder.is_none() || self.inner.authorizer.topic_exists(table);
        is_placed.then(|| self.inner.tables.led_at_first(table))
    }

    async fn wait_locally(
        &mut self,
        command: &Command,
        blocked: &mut BlockedCommand,
        waiter: Waiter,
        out: &mut Replies,
    ) -> bool {
        let mut keep_waiting = Instant::now() < blocked.deadline && self.leader() == Some(Route::Here);
        if keep_waiting && !waiter.is_served() {
            // Runs a batch to check the awaited keys, with `TYPE` as a placeholder because a batch needs a command. The
            // reply matters only if it is an error, which the next attempt reports.
            let key = awaited_keys(command, &blocked.args).next().cloned().unwrap_or_default();
            let (probe, mut reply) = (Commands::single(vec!["TYPE".into(), key]), Replies::default());
            self.run_batch_for_waiter(Some(&waiter), &BatchInput::Commands(&probe, 0), 1, &mut reply)
                .await;
            keep_waiting = self.await_internal_commits(&mut reply).await && reply.bytes().starts_with(b"+");
        }
        if keep_waiting && !waiter.is_answered() {
            blocked.location = WaitLocation::Local(waiter);
            return false;
        }
        waiter.leave().await.map(|reply| out.append(reply.bytes())).is_some()
    }

    /// The id of a stream's last entry, which `$` stands for.
    async fn last_stream_id(&mut self, key: Bytes, out: &mut Replies) -> Result<Bytes, Halt> {
        let mut args = vec!["XREVRANGE".into(), key];
        args.extend(["+", "-", "COUNT", "1"].map(Bytes::from));
        let begin = out.len();
        self.run_single_command(args, out).await;
        if self.session.is_closing {
            return Ok(Bytes::new());
        }
        let reply = &out.bytes()[begin..];
        // The id is on the fourth line, after two array headers and its own length.
        let id = parse_error(reply).map_or(Ok(reply.split(|byte| *byte == b'\n').nth(3).unwrap_or(b"0")), Err);
        let id = id.map(|id| Bytes::copy_from_slice(id.trim_ascii_end()));
        out.truncate(begin);
        id
    }

    async fn run_single_command(&mut self, args: Vec<Bytes>, out: &mut Replies) {
        self.run_key_commands(&Commands::single(args), 0, out).await;
        self.await_commits(out).await;
    }
}
