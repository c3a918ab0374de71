//! Blocked clients whose table another node leads. Each waits there over its own connection, so its disconnection ends the wait.
//!
//! The leader responds to `WEIR.BLOCK` with the command's reply, or first with [`WAITING`]. If the leader or the route to it
//! fails before the reply, it may have popped an element for the client. The client then keeps waiting only if its keys
//! have not been written since it joined the queue.

use bytes::Bytes;
use redis_commands::blocking::awaited_keys;
use tokio::time::Instant;

use super::blocked::{BlockedCommand, WaitLocation};
use super::commands::Command;
use super::failure::unknown_outcome;
use super::forward::{BLOCK_COMMAND, Connection, is_wrong_node_error};
use super::reply::Replies;
use super::route::NO_RESPONSE;
use super::runner::Runner;
use super::session::MultiQueue;
use super::watched::WatchedKeys;
use crate::service::Retry;

/// Interim reply: the client has joined the leader's queue.
pub(super) const WAITING: &[u8] = b"+WAITING\r\n";

pub(super) struct RemoteWait {
    node: i32,
    connection: Connection,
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

    pub(super) fn into_reply(self) -> Option<Bytes> {
        self.received?.ok().filter(|reply| !is_wrong_node_error(reply))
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
        let keys = self.watch_awaited_keys(command, &blocked.args).await;
        let ms = blocked.deadline.saturating_duration_since(Instant::now()).as_millis() + 1;
        let args = [
            &[Bytes::from_static(BLOCK_COMMAND), ms.to_string().into()],
            &blocked.args[..],
        ]
        .concat();
        let mut result = self.send_to_node(node, &[&args], &Retry::start(), out).await;
        match result.replies.pop() {
            Some(reply) if reply == WAITING => {
                let connection = self
                    .forwarder
                    .as_mut()
                    .and_then(|forwarder| forwarder.take_connection(node));
                blocked.location = WaitLocation::Remote(Box::new(RemoteWait {
                    node,
                    connection: connection.expect("a connection that has answered stays open"),
                    keys,
                    received: None,
                }));
                false
            }
            Some(reply) => {
                out.append(&reply);
                true
            }
            None => result.is_in_doubt && self.fail_if_keys_changed(command, &keys, out).await,
        }
    }

    pub(super) async fn wait_at_node(
        &mut self,
        command: &Command,
        blocked: &mut BlockedCommand,
        remote: Box<RemoteWait>,
        out: &mut Replies,
    ) -> bool {
        let forwarder = self.forwarder.as_ref();
        let has_stalled = forwarder.is_some_and(|it| it.has_stalled(remote.node, &remote.connection));
        if remote.received.is_none() && !has_stalled && self.inner.node.is_known_to_run(remote.node) {
            blocked.location = WaitLocation::Remote(remote);
            return false;
        }
        match (remote.received, &mut self.forwarder) {
            (Some(Ok(reply)), _) if is_wrong_node_error(&reply) => false,
            (Some(Ok(reply)), Some(forwarder)) => {
                forwarder.return_connection(remote.node, remote.connection);
                out.append(&reply);
                true
            }
            _ => {
                drop(remote.connection);
                self.fail_if_keys_changed(command, &remote.keys, out).await
            }
        }
    }

    /// Records the state of the awaited keys, separately from the client's own `WATCH` set.
    async fn watch_awaited_keys(&mut self, command: &Command, args: &[Bytes]) -> WatchedKeys {
        if command.flags.contains(&"readonly") {
            return WatchedKeys::default();
        }
        let keys: Vec<_> = awaited_keys(command, args).cloned().collect();
        let saved = std::mem::take(&mut self.session.watched);
        let watched = self.watch_in_cluster(&keys, &mut Replies::default()).await;
        self.session.watched.is_incomplete |= watched.is_err();
        std::mem::replace(&mut self.session.watched, saved)
    }

    async fn fail_if_keys_changed(&mut self, command: &Command, keys: &WatchedKeys, out: &mut Replies) -> bool {
        if command.flags.contains(&"readonly") {
            return false;
        }
        let mut reply = Replies::default();
        if !keys.is_incomplete {
            self.exec_in_cluster(&MultiQueue::default(), keys, &mut reply).await;
        }
        let is_unchanged = self.await_internal_commits(&mut reply).await && reply.bytes() == b"*0\r\n";
        if !is_unchanged {
            out.error(&unknown_outcome(NO_RESPONSE));
        }
        !is_unchanged
    }
}
