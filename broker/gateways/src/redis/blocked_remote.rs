//! Blocked clients whose table another node leads. Each waits there over its own connection, so its disconnection ends the wait.
//!
//! The leader responds to `WEIR.BLOCK` with the command's reply, or first with [`WAITING`]. If the leader or the route to it
//! fails before the reply, it may have popped an element for the client, or may still do so. The client then keeps waiting
//! only if that wait has [ended](super::forwarded_waits), and if after that its keys have not been written since it joined the queue.

use std::time::Duration;

use bytes::Bytes;
use tables::Route;
use tokio::time::{Instant, timeout};
use weir_redis::blocking::awaited_keys;

use super::blocked::{BlockedCommand, WaitLocation};
use super::commands::Command;
use super::failure::unknown_outcome;
use super::forward::{BLOCK_COMMAND, Connection, WAITER_COMMAND, is_wrong_node_error};
use super::reply::Replies;
use super::route::NO_RESPONSE;
use super::runner::Runner;
use super::session::MultiQueue;
use super::watched::WatchedKeys;
use crate::service::Retry;

/// Interim reply: the client has joined the leader's queue.
pub(super) const WAITING: &[u8] = b"+WAITING\r\n";
/// How long to wait for the reply to a cancelled command, in case its connection still works.
const LAST_REPLY_TIMEOUT: Duration = Duration::from_millis(250);

pub(super) struct RemoteWait {
    node: i32,
    connection: Connection,
    is_read_only: bool,
    /// The state of the awaited keys before the client joined the queue.
    keys: WatchedKeys,
    received: Option<std::io::Result<Bytes>>,
}

impl RemoteWait {
    /// Waits for the leader's reply. Cancel-safe.
    pub(super) async fn receive(&mut self) {
        if self.received.is_none() {
            self.received = Some(self.connection.next_reply().await);
        }
    }
}

impl Runner {
    /// Joins the queue on `node`. Returns whether the command has a reply.
    pub(super) async fn queue_at_node(
        &mut self,
        command: &Command,
        blocked: &mut BlockedCommand,
        node: i32,
        out: &mut Replies,
    ) -> bool {
        let is_read_only = command.flags.contains(&"readonly");
        let keys = match is_read_only {
            true => WatchedKeys::default(),
            false => self.watch_awaited_keys(command, &blocked.args).await,
        };
        let ms = blocked.deadline.saturating_duration_since(Instant::now()).as_millis() + 1;
        let args = [
            &[Bytes::from_static(BLOCK_COMMAND), ms.to_string().into()],
            &blocked.args[..],
        ]
        .concat();
        let commands = [&self.waiter_command()[..], &args];
        let result = self.send_to_node(node, &commands, &Retry::start(), out).await;
        match result.replies.into_iter().nth(1) {
            Some(reply) if reply == WAITING => {
                let connection = self
                    .forwarder
                    .as_mut()
                    .and_then(|forwarder| forwarder.take_connection(node));
                blocked.location = WaitLocation::Remote(Box::new(RemoteWait {
                    node,
                    connection: connection.expect("a connection that has answered stays open"),
                    is_read_only,
                    keys,
                    received: None,
                }));
                false
            }
            Some(reply) => {
                out.append(&reply);
                true
            }
            // The command may still be on its way, so it cannot be cancelled.
            None if result.is_in_doubt && !is_read_only => {
                out.error(&unknown_outcome(NO_RESPONSE));
                true
            }
            None => false,
        }
    }

    pub(super) async fn wait_at_node(
        &mut self,
        blocked: &mut BlockedCommand,
        remote: Box<RemoteWait>,
        out: &mut Replies,
    ) -> bool {
        let forwarder = self.forwarder.as_ref();
        let has_stalled = forwarder.is_some_and(|it| it.has_stalled(remote.node, &remote.connection));
        if remote.received.is_none() && !has_stalled && self.inner.node.is_known_alive(remote.node) {
            blocked.location = WaitLocation::Remote(remote);
            return false;
        }
        self.leave_node(remote, out).await
    }

    /// Ends a wait at another node. Returns whether the command has a reply; if not, it had no effect or the session is closing.
    pub(super) async fn leave_node(&mut self, mut remote: Box<RemoteWait>, out: &mut Replies) -> bool {
        let is_in_doubt = !remote.is_read_only && !self.session.is_closing && !matches!(remote.received, Some(Ok(_)));
        let is_cancelled = is_in_doubt && self.cancel_wait(remote.node, out).await;
        if is_cancelled {
            _ = timeout(LAST_REPLY_TIMEOUT, remote.receive()).await;
        }
        match (remote.received, &mut self.forwarder) {
            (Some(Ok(reply)), _) if is_wrong_node_error(&reply) => false,
            (Some(Ok(reply)), Some(forwarder)) => {
                forwarder.return_connection(remote.node, remote.connection);
                out.append(&reply);
                true
            }
            _ => {
                let had_no_effect = !is_in_doubt || is_cancelled && self.are_unchanged(&remote.keys).await;
                if !had_no_effect {
                    out.error(&unknown_outcome(NO_RESPONSE));
                }
                !had_no_effect
            }
        }
    }

    fn waiter_command(&self) -> [Bytes; 3] {
        let (node, id) = (self.inner.node.meta().node_id, self.session.client.id);
        [WAITER_COMMAND.into(), node.to_string().into(), id.to_string().into()]
    }

    /// Returns true once `node` can no longer pop an element for this client: it has ended the wait, or another node leads.
    async fn cancel_wait(&mut self, node: i32, out: &mut Replies) -> bool {
        let (command, mut retry) = (self.waiter_command(), Retry::start());
        loop {
            let reply = self.send_to_node(node, &[&command], &retry, out).await.replies.pop();
            let may_lead = (self.leader()).is_some_and(|it| it == Route::Node(node) || it == Route::Nowhere);
            match reply {
                _ if !may_lead => return true,
                Some(reply) => return reply.starts_with(b"+"),
                None if retry.back_off(false).await => {}
                None => return false,
            }
        }
    }

    /// Records the state of the awaited keys, separately from the client's own `WATCH` set.
    async fn watch_awaited_keys(&mut self, command: &Command, args: &[Bytes]) -> WatchedKeys {
        let keys: Vec<_> = awaited_keys(command, args).cloned().collect();
        let saved = std::mem::take(&mut self.session.watched);
        let watched = self.watch_in_cluster(&keys, &mut Replies::default()).await;
        self.session.watched.is_incomplete |= watched.is_err();
        std::mem::replace(&mut self.session.watched, saved)
    }

    async fn are_unchanged(&mut self, keys: &WatchedKeys) -> bool {
        let mut reply = Replies::default();
        if !keys.is_incomplete {
            self.exec_in_cluster(&MultiQueue::default(), keys, &mut reply).await;
        }
        self.await_internal_commits(&mut reply).await && reply.bytes() == b"*0\r\n"
    }
}
