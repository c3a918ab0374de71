//! Executes the commands of a connection. Pipelined commands run without waiting for the disk, and their replies are sent in order once
//! everything is committed.
//!
//! Consecutive commands form a [batch](super::batch), which runs in isolation and is retried after a conflict.

use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use model::{Error, Result};
use tables::{LedPartitions, Settling};
use weir_network::authentication::Caller;
use weir_network::connection::response_memory::ResponseReservation;
use weir_network::quotas::ByteThrottle;
use weir_redis::blocking::patience;
use weir_redis::connections::is_listing;
use weir_redis::subscriptions::Message;
use weir_redis::waiters::Claim;

use super::blocked::BlockedCommand;
use super::commands::{Command, Handler, ServerHandler, SessionCommand};
use super::failure::{not_executed, unknown_outcome};
use super::forward::Forwarder;
use super::forwarded_waits::RemoteClient;
use super::pubsub::PendingMessages;
use super::reply::Replies;
use super::rows::{Halt, error_message};
use super::script_pool::needs_pool;
use super::server_commands::Client;
use super::session::{MultiQueue, Session};
use super::timer::Timer;
use super::watched::{KeyState, WatchedKeys};
use super::{GatewayState, forward, keyspace, number};
use crate::service::Retry;
use weir_redis::parse::Commands;

/// Timeout for each operation. A timeout does not roll back writes.
pub(super) const COMMAND_TIMEOUT: Duration = crate::service::REQUEST_TIMEOUT;
/// A batch ends once its replies or writes reach this size.
pub(super) const MAX_BATCH_BYTES: usize = 1 << 20;
/// An upper bound on the timeout of any blocking command.
const MAX_BLOCK_MS: i64 = 1 << 42;

/// Executes the commands of one connection.
pub(super) struct Runner {
    pub(super) inner: Arc<GatewayState>,
    pub(super) session: Session,
    /// Appended batches whose replies are held back until they commit.
    pub(super) uncommitted: Vec<PendingReplies>,
    /// A command may have read uncommitted writes.
    pub(super) read_uncommitted: bool,
    /// In a cluster, the partitions that were read. Their leadership must be confirmed before replying.
    pub(super) leadership: Option<LedPartitions>,
    /// Set if the replies could not be confirmed and were discarded. The connection closes unless all the commands can
    /// be retried.
    unconfirmed: Option<Error>,
    /// The number of upcoming commands to run one per batch, to isolate the command that failed a batch.
    pub(super) unbatched: usize,
    /// The number of upcoming attempts of scripts that take the table's priority lock, because one has had a conflict.
    pub(super) contended_scripts: u32,
    /// The blocking command that the connection is waiting on.
    pub(super) waiting: Option<BlockedCommand>,
    /// On a forwarded connection, the client of the next blocking command.
    pub(super) remote_client: Option<RemoteClient>,
    /// Pub/Sub messages to deliver after their batches commit.
    pub(super) published: PendingMessages,
    /// The table last registered with the sweeper.
    pub(super) swept_table: String,
    /// `None` on a single broker.
    pub(super) forwarder: Option<Forwarder>,
    /// The authenticated caller, for ACL checks and audit events.
    pub(super) caller: Option<Caller>,
    pub(super) throttle: Arc<ByteThrottle>,
    pub(super) timer: Timer,
    /// The response memory of the connection.
    pub(super) responses: Option<ResponseReservation>,
}

/// The replies to a batch that is not committed yet.
pub(super) struct PendingReplies {
    pub(super) range: Range<usize>,
    pub(super) count: usize,
    pub(super) commit: Settling,
    /// The blocked clients that the batch has served.
    pub(super) claims: Vec<Claim>,
}

/// Tells blocked clients the outcome of the batch that has served them.
pub(super) fn notify_served_waiters(claims: Vec<Claim>, outcome: Result<(), &Error>) {
    for claim in claims {
        match outcome {
            Ok(()) => claim.deliver(),
            Err(Error::Elsewhere(_)) => claim.release(),
            Err(error) => claim.fail(&unknown_outcome(error)),
        }
    }
}

/// The commands that a batch executes.
pub(super) enum BatchInput<'c> {
    /// Pipelined commands, starting at this index.
    Commands(&'c Commands, usize),
    /// A `MULTI`/`EXEC` transaction.
    Exec(&'c MultiQueue, &'c WatchedKeys),
}

impl Runner {
    pub(super) fn new(
        inner: Arc<GatewayState>,
        client: Client,
        caller: Option<Caller>,
        throttle: Arc<ByteThrottle>,
    ) -> Self {
        let forwarder = inner.cluster.clone();
        let forwarder = forwarder.map(|cluster| Forwarder::new(cluster, inner.node.clone()));
        Runner {
            forwarder,
            caller,
            throttle,
            session: Session::new(inner.topic(&client.database), client),
            inner,
            uncommitted: Vec::new(),
            read_uncommitted: false,
            leadership: None,
            unconfirmed: None,
            unbatched: 0,
            contended_scripts: 0,
            waiting: None,
            remote_client: None,
            published: PendingMessages::default(),
            swept_table: String::new(),
            timer: Timer::new(COMMAND_TIMEOUT),
            responses: None,
        }
    }

    /// Runs commands from `first` until the reply buffer is full or a command blocks. Returns the index of the next
    /// command.
    pub(super) async fn run(&mut self, commands: &Commands, first: usize, out: &mut Replies) -> usize {
        let mut retry = Retry::start();
        loop {
            let mut next = first;
            while next < commands.len() && out.len() < MAX_BATCH_BYTES && !self.session.is_closing {
                next += self.dispatch(commands, next, out).await;
                if self.waiting.is_some() || self.published.bytes > MAX_BATCH_BYTES || out.has_unknown_outcome() {
                    break;
                }
            }
            self.await_commits(out).await;
            let Some(error) = self.unconfirmed.take() else {
                return next;
            };
            if !(first..next).all(|index| is_retriable(commands.get(index))) {
                return next;
            }
            out.truncate(0);
            self.session.is_closing = false;
            if !retry.back_off(false).await {
                (first..next).for_each(|_| out.error(&error_message(&error)));
                return next;
            }
        }
    }

    /// Runs one or more commands and returns how many. The rarer futures are boxed, because this future is copied for
    /// every command.
    async fn dispatch(&mut self, commands: &Commands, first: usize, out: &mut Replies) -> usize {
        let args = commands.get(first);
        if self.forwarder.is_some() {
            if let [name, key] = args
                && name == forward::KEY_STATE_COMMAND
            {
                Box::pin(self.serve_key_state(key, out)).await;
                return 1;
            }
            if let [name, set, args @ ..] = args
                && name == forward::PARTITION_QUERY_COMMAND
                && self.session.is_forwarded
            {
                Box::pin(self.serve_partition_query(set, args, out)).await;
                return 1;
            }
            if let [name, node, id] = args
                && name == forward::WAITER_COMMAND
                && self.session.is_forwarded
                && let (Some(Ok(node)), Some(id)) = (number::whole(node).map(i32::try_from), number::whole(id))
            {
                let client = RemoteClient { node, id };
                Box::pin(self.inner.forwarded_waits.cancel(client)).await;
                self.remote_client = Some(client);
                out.ok();
                return 1;
            }
            if let [name, ms, args @ ..] = args
                && name == forward::BLOCK_COMMAND
                && self.session.is_forwarded
                && !args.is_empty()
                && let (Some(ms @ 0..=MAX_BLOCK_MS), Ok(command)) = (number::whole(ms), Command::of(args))
                && patience(command, args).is_some()
            {
                let timeout = Duration::from_millis(ms as u64);
                return usize::from(Box::pin(self.run_blocking_command(command, args, timeout, out)).await);
            }
            if let [name, principal, args @ ..] = args
                && name == forward::LIST_COMMAND
                && self.session.is_forwarded
            {
                let items = Box::pin(self.list_locally(principal.clone(), args)).await;
                reply_if_error(items.map(|items| out.append(items.bytes())), out);
                return 1;
            }
            if self.handle_internal_command(args, out) {
                return 1;
            }
        }
        let command = match Command::of(args) {
            Ok(command) => command,
            Err(halt) => {
                self.reject_command(halt, out);
                return 1;
            }
        };
        if self.session.subscriber.is_some() && !out.is_3 && self.handle_in_subscriber_mode(command, args, out) {
            return 1;
        }
        let reads_view = self.reads_view();
        if reads_view
            && matches!(command.does, Handler::Rows(_) | Handler::Whole(_))
            && let Err(error) = Box::pin(self.check_view(commands, first)).await
        {
            // Not `LOADING`: a view that is stopped or paused waits for an operator.
            self.reject_command(Halt::Error(format!("ERR {error}").into()), out);
            return 1;
        }
        if let Some(timeout) = patience(command, args)
            && self.session.queue.is_none()
            && !self.session.is_forwarded
        {
            return usize::from(Box::pin(self.run_blocking_command(command, args, timeout, out)).await);
        }
        let gathers_random_key = command.name == "randomkey" && self.may_span_nodes();
        let done = match (command.does, &mut self.session.queue) {
            _ if command.is_flush() => Box::pin(self.flush(command, args, out)).await,
            (Handler::Talk(_), None) if is_listing(command, args) => {
                Box::pin(self.run_listing(args, out)).await;
                return 1;
            }
            (Handler::Talk(handler), None) if needs_pool(command) => {
                Box::pin(self.run_slow_server_command(handler, args, out)).await
            }
            // Connection and server commands need neither routing nor a table.
            (Handler::Talk(handler), None) if self.forwarder.is_some() || reads_view => {
                self.run_server_command(handler, args, out);
                return 1;
            }
            (Handler::Rows(_), None) if gathers_random_key => Box::pin(self.gather_random_key(out)).await,
            (Handler::Rows(_), None) if self.forwarder.is_some() => {
                return Box::pin(self.run_in_cluster(commands, first, out)).await;
            }
            (Handler::Rows(_) | Handler::Talk(_), None) => {
                return self
                    .run_batch(&BatchInput::Commands(commands, first), usize::MAX, out)
                    .await;
            }
            (
                Handler::Rows(_) | Handler::Talk(_) | Handler::Whole(_) | Handler::Flow(SessionCommand::Unwatch),
                Some(queue),
            ) => queue
                .push(command, args)
                .map(|()| out.simple("QUEUED"))
                .map_err(Halt::from),
            (Handler::Whole(kind), None) => {
                self.await_commits(out).await;
                if self.session.is_closing {
                    return 1;
                }
                if self.forwarder.is_some() {
                    Box::pin(self.route_keyspace_command(kind, args, out)).await;
                    return 1;
                }
                Box::pin(keyspace::run(kind, args, &self.session.topic, out)).await
            }
            (Handler::Flow(flow), _) => {
                use SessionCommand::{Hello, Reset, Select, Subscribe, Unsubscribe};
                let done = Box::pin(self.run_session_command(flow, args, out)).await;
                if matches!(flow, Hello | Reset | Select | Subscribe(_) | Unsubscribe(_)) {
                    self.update_client_list(out.is_3);
                }
                done
            }
        };
        if done.is_err() && !matches!(command.does, Handler::Flow(_)) {
            self.abort_multi();
        }
        reply_if_error(done, out);
        1
    }

    /// Runs key commands from `first`, locally or on another node. Returns how many were handled.
    pub(super) async fn run_key_commands(&mut self, commands: &Commands, first: usize, out: &mut Replies) -> usize {
        match self.forwarder.is_some() {
            true => self.run_in_cluster(commands, first, out).await,
            false => (self.run_batch(&BatchInput::Commands(commands, first), usize::MAX, out)).await,
        }
    }

    /// Runs a command that accesses no keys.
    pub(super) fn run_server_command(&mut self, handler: ServerHandler, args: &[Bytes], out: &mut Replies) {
        let begin = out.len();
        let done = handler(&mut self.inner.context(&mut self.session.client), args, out);
        let done = done.and_then(|()| out.check_length(begin));
        if done.is_err() {
            out.truncate(begin);
        }
        reply_if_error(done, out);
    }

    /// Handles the inter-node commands `WEIR.FOR`, `WEIR.AT` and `WEIR.PUBLISH`. Returns false for any other command.
    fn handle_internal_command(&mut self, args: &[Bytes], out: &mut Replies) -> bool {
        let session = &mut self.session;
        match args {
            [name, database, version] if name == forward::SET_SESSION_COMMAND => {
                assert!(
                    !self.caller.iter().any(|it| self.inner.authorizer.acls_apply_to(it)),
                    "a forwarded session for a client that ACLs apply to: no node has authorized its commands"
                );
                let database = String::from_utf8_lossy(database).into_owned();
                session.topic = self.inner.topic(&database);
                session.client.database = database;
                session.is_forwarded = true;
                out.is_3 = version == "3";
                self.update_client_list(out.is_3);
            }
            [name, key, state] if name == forward::WATCH_STATE_COMMAND => {
                let push = |state| session.watched.push(&session.topic, key, KeyState::decode(state));
                let is_watched = number::whole(state).map(push) == Some(Ok(()));
                session.watched.is_incomplete |= !is_watched;
            }
            [name, channel, text] if name == forward::PUBLISH_COMMAND => {
                self.inner
                    .subscriptions
                    .send(session.topic.name(), &Message::new(channel, text));
            }
            _ => return false,
        }
        out.ok();
        true
    }

    /// Replies with an error instead of executing a command.
    pub(super) fn reject_command(&mut self, halt: Halt, out: &mut Replies) {
        self.abort_multi();
        self.waiting = None;
        reply_if_error(Err(halt), out);
    }

    /// Marks the open transaction, if any, so that `EXEC` aborts it.
    pub(super) fn abort_multi(&mut self) {
        if let Some(queue) = &mut self.session.queue {
            queue.is_aborted = true;
        }
    }

    /// Waits until everything that the buffered replies depend on is committed. If the outcome of a command is
    /// unknown, the session closes; the caller must then append no further reply.
    pub(super) async fn await_commits(&mut self, out: &mut Replies) {
        // Newest first: waiting for the last batch covers the earlier ones.
        while let Some(batch) = self.uncommitted.pop() {
            let result = self.timer.with_timeout(pin!(batch.commit.done())).await;
            notify_served_waiters(batch.claims, result.as_ref().copied());
            if let Err(error) = result {
                self.fail_replies(batch.range, batch.count, &error, out);
            }
        }
        if self.published.bytes > 0 {
            Box::pin(self.send_published()).await;
        }
        let mut result = Ok(());
        if std::mem::take(&mut self.read_uncommitted) {
            result = with_timeout(self.session.topic.settle_all()).await;
        }
        if let Some(led) = self.leadership.take()
            && result.is_ok()
        {
            result = with_timeout(led.still()).await;
        }
        if let Err(error) = result {
            self.fail_all(error, out);
        }
        self.session.is_closing |= out.has_unknown_outcome();
    }

    /// Like [`Self::await_commits`], for the gateway's own commands. The client's commands must have committed before
    /// these ran. If `replies` cannot be confirmed, returns false and keeps the session open.
    pub(super) async fn await_internal_commits(&mut self, replies: &mut Replies) -> bool {
        self.await_commits(replies).await;
        let is_unconfirmed = self.unconfirmed.take().is_some() || replies.has_unknown_outcome();
        self.session.is_closing &= !is_unconfirmed;
        !is_unconfirmed
    }

    /// Waits only for the last batch, whose replies start at `begin`. If a leader change discarded it, removes its
    /// replies and returns true, so that it can run again: Redis clients do not retry errors.
    pub(super) async fn undo_if_leader_changed(&mut self, begin: usize, out: &mut Replies) -> bool {
        if let Some(batch) = self.uncommitted.pop_if(|batch| batch.range.start == begin) {
            let result = self.timer.with_timeout(pin!(batch.commit.done())).await;
            notify_served_waiters(batch.claims, result.as_ref().copied());
            match result {
                Ok(()) => return false,
                Err(Error::Elsewhere(_)) => self.leadership = None,
                Err(error) => {
                    self.fail_replies(batch.range, batch.count, &error, out);
                    return false;
                }
            }
        } else {
            let Some(led) = self.leadership.take() else {
                return false;
            };
            match with_timeout(led.still()).await {
                Ok(()) => return false,
                Err(Error::Elsewhere(_)) => {}
                Err(error) => {
                    Box::pin(self.await_commits(out)).await;
                    self.fail_all(error, out);
                    return false;
                }
            }
        }
        self.published.discard(begin);
        out.truncate(begin);
        true
    }

    /// Also closes the connection for a batch that a new leader has discarded: later commands may have seen its writes.
    fn fail_replies(&mut self, replies: Range<usize>, count: usize, error: &Error, out: &mut Replies) {
        let message = unknown_outcome(error);
        let mut errors = Replies::default();
        (0..count).for_each(|_| errors.error(&message));
        self.published.discard(replies.start);
        out.replace(replies, errors.bytes());
    }

    /// Replaces all replies with one error and closes the session, because any of them may be wrong.
    fn fail_all(&mut self, error: Error, out: &mut Replies) {
        out.truncate(0);
        out.error(&unknown_outcome(&error));
        self.session.is_closing = true;
        self.unconfirmed = Some(error);
    }
}

pub(super) const TOO_LARGE: &str = "ERR command or transaction too large: at most 16 MiB of strings and key names can be written at once, \
     counting 128 bytes more for each key, and at most 10000 keys across partitions";

pub(super) const TOO_MANY_CONFLICTS: &str =
    "ERR too many conflicts with concurrent writes to these keys; retry the command";

/// Whether running a command twice has the same effect as running it once.
fn is_retriable(args: &[Bytes]) -> bool {
    let is_read_only =
        |command: &Command| matches!(command.does, Handler::Talk(_)) || command.flags.contains(&"readonly");
    // Forwarded commands are preceded by `WEIR.FOR`, which is idempotent.
    args[0] == forward::SET_SESSION_COMMAND || Command::of(args).is_ok_and(is_read_only)
}

pub(super) fn reply_if_error(result: Result<(), Halt>, out: &mut Replies) {
    match result {
        Ok(()) => {}
        Err(Halt::Error(error)) => out.error(&error),
        Err(Halt::Pause(_)) => out.error(&not_executed("the table is unavailable")),
    }
}

pub(super) async fn with_timeout<T>(work: impl Future<Output = Result<T>>) -> Result<T> {
    tokio::time::timeout(COMMAND_TIMEOUT, work)
        .await
        .unwrap_or(Err(Error::Timeout))
}
