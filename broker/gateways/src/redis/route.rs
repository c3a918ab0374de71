//! Routes a command to the leader of its keys' partition. Other nodes forward it, and retry during a leader election.
//! Any node can run a command whose keys span partitions ([`cross_partition`](super::cross_partition)).

use std::borrow::Cow;
use std::cell::LazyCell;
use std::slice;
use std::time::Duration;

use bytes::Bytes;
use model::{Error, Values};
use tables::{Route, Topic};
use weir_redis::layout::stored;

use super::commands::{Command, Handler, KeyspaceCommand};
use super::failure::{not_executed, unknown_outcome};
use super::forward::{ForwardOutcome, KEY_STATE_COMMAND, WRONG_NODE_ERROR, is_read_only};
use super::reply::{MAX_BYTES, Replies};
use super::rows::{Halt, error_message};
use super::runner::{BatchInput, COMMAND_TIMEOUT, Runner, reply_if_error};
use super::script_pool::needs_pool;
use super::session::MultiQueue;
use super::watched::{KeyState, WatchedKeys};
use super::{keyspace, number};
use crate::service::Retry;
use weir_redis::parse::Commands;
use weir_redis::parse::reply::split_array;

/// Maximum commands routed together.
const MAX_COMMANDS_PER_GROUP: usize = 1_000;
/// How long a node retries a forwarded command. It then hands the command back, because the sender or its client may give up.
const FORWARDED_RETRY_TIME: Duration = Duration::from_millis(250);
/// The last attempt also gets this long, so that the deadline does not turn a refusal into an unknown outcome.
const MIN_FORWARD_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) const NO_RESPONSE: &str = "no response from the partition leader";
const NO_LEADER: &str =
    "the key's partition has no leader or too few replicas; a majority and min.insync.replicas must be running";

/// Consecutive commands that the same node executes.
#[derive(Debug)]
struct CommandGroup {
    route: Route,
    count: usize,
    /// The group is a single command whose keys span partitions.
    is_cross_partition: bool,
    /// The commands' keys. `None` if the group has a script, which may access undeclared keys.
    keys: Option<Vec<Bytes>>,
}

impl Runner {
    /// Runs key commands locally or forwards them. Returns how many were handled.
    pub(super) async fn run_in_cluster(&mut self, commands: &Commands, first: usize, out: &mut Replies) -> usize {
        let mut retry = Retry::start();
        loop {
            if let Some(done) = self.try_in_cluster(commands, first, &mut retry, out).await {
                return done;
            }
        }
    }

    /// One attempt of [`Self::run_in_cluster`]. Returns `None`, after a pause, if nothing was executed and time remains.
    pub(super) async fn try_in_cluster(
        &mut self,
        commands: &Commands,
        first: usize,
        retry: &mut Retry,
        out: &mut Replies,
    ) -> Option<usize> {
        let group = match self.next_command_group(commands, first) {
            Ok(group) => group,
            Err(error) => {
                out.error(&error_message(&error));
                return Some(1);
            }
        };
        match group.route {
            Route::Here if group.is_cross_partition => {
                let args = commands.get(first);
                let keys = Command::of(args).map_or(Vec::new(), |command| self.routing_keys(command, args));
                if Box::pin(self.run_distributed(&BatchInput::Commands(commands, first), keys, out)).await {
                    return Some(1);
                }
            }
            Route::Here => match self
                .run_locally(&BatchInput::Commands(commands, first), group, out)
                .await
            {
                // Commits first: only a partition's leader sees uncommitted writes, and the retry may also read
                // from other leaders.
                0 => self.await_commits(out).await,
                done => return Some(done),
            },
            _ if self.session.is_forwarded => {
                self.reject_misrouted(out);
                return Some(1);
            }
            Route::Node(node) => {
                let args: Vec<_> = (first..first + group.count).map(|index| commands.get(index)).collect();
                if let Some(done) = self.forward(node, &args, retry, out).await {
                    return Some(done);
                }
            }
            Route::Nowhere => {}
        }
        (!self.back_off(retry, out).await).then_some(1)
    }

    /// Runs a transaction locally or forwards it.
    pub(super) async fn exec_in_cluster(&mut self, queue: &MultiQueue, watched: &WatchedKeys, out: &mut Replies) {
        let mut retry = Retry::start();
        loop {
            let named = queue
                .commands
                .iter()
                .flat_map(|(command, args)| self.routing_keys(command, args));
            let keys: Vec<_> = named
                .chain(watched.keys.iter().map(|(_, key, _)| key.clone()))
                .collect();
            let (route, is_cross_partition) = match self.route_keys(&keys) {
                Ok(route) => route,
                Err(error) => return out.error(&error_message(&error)),
            };
            match route {
                Route::Here if is_cross_partition => {
                    if Box::pin(self.run_distributed(&BatchInput::Exec(queue, watched), keys, out)).await {
                        return;
                    }
                }
                Route::Here => {
                    let has_script = queue.commands.iter().any(|(command, _)| command.is_script());
                    let group = CommandGroup {
                        route,
                        count: 1,
                        is_cross_partition,
                        keys: (!has_script).then_some(keys),
                    };
                    if self.run_locally(&BatchInput::Exec(queue, watched), group, out).await > 0 {
                        return;
                    }
                }
                _ if self.session.is_forwarded => return self.reject_misrouted(out),
                Route::Node(node) => {
                    let mut args: Vec<_> = watched.keys.iter().map(|(_, key, state)| state.command(key)).collect();
                    args.push(vec![Bytes::from_static(b"MULTI")]);
                    args.extend(queue.commands.iter().map(|(command, args)| match command.does {
                        // A placeholder for a connection command, which this node runs itself.
                        Handler::Talk(_) => vec![Bytes::from_static(b"PING")],
                        _ => args.clone(),
                    }));
                    args.push(vec![Bytes::from_static(b"EXEC")]);
                    let commands: Vec<&[Bytes]> = args.iter().map(Vec::as_slice).collect();
                    let outcome = self.send_to_node(node, &commands, &retry, out).await;
                    match outcome.replies.last() {
                        // Only the reply to `EXEC` goes to the client. The earlier replies are acknowledgements.
                        Some(reply) if outcome.replies.len() == commands.len() => {
                            return self.relay_exec_reply(queue, reply, out).await;
                        }
                        _ if outcome.is_in_doubt => return out.error(&unknown_outcome(NO_RESPONSE)),
                        _ => {}
                    }
                }
                Route::Nowhere => {}
            }
            if !self.back_off(&mut retry, out).await {
                return;
            }
        }
    }

    /// Executes a batch that depends only on the partitions of its keys. Returns 0 if it has to be routed again.
    async fn run_locally(&mut self, input: &BatchInput<'_>, group: CommandGroup, out: &mut Replies) -> usize {
        let (begin, earlier) = (out.len(), self.leadership.take());
        let original = group
            .keys
            .filter(|keys| !keys.is_empty())
            .map(|keys| self.restrict_to_keys(keys));
        let mut done = self.run_batch(input, group.count, out).await;
        if let Some(original) = original {
            self.session.topic = original;
        }
        if done > 0 && !self.is_next_command_local(input, done) && self.undo_if_leader_changed(begin, out).await {
            done = 0;
        }
        if let Some(earlier) = earlier {
            self.leadership.get_or_insert_default().add(earlier);
        }
        done
    }

    /// Whether the command after the first `done` commands of `input` also runs on this node, and so need not wait for
    /// them to commit.
    fn is_next_command_local(&self, input: &BatchInput<'_>, done: usize) -> bool {
        let BatchInput::Commands(commands, first) = input else {
            return false;
        };
        let args = (first + done < commands.len()).then(|| commands.get(first + done));
        let next = args.and_then(|args| Some((Command::of(args).ok()?, args)));
        next.is_some_and(|(command, args)| {
            !command.is_on_rows()
                || self.route_command(command, &self.routing_keys(command, args)) == Ok((Route::Here, false))
        })
    }

    /// Watches keys whose partitions have a replica on this node.
    async fn watch_locally(&mut self, keys: &[Bytes]) -> Result<(), Halt> {
        let original = self.restrict_to_keys(self.stored_keys(keys.iter()));
        let watched = self.watch(keys).await;
        self.session.topic = original;
        watched
    }

    /// Restricts the session's table handle to `keys`, and returns the original handle to restore afterwards.
    fn restrict_to_keys(&mut self, keys: Vec<Bytes>) -> Topic {
        let limited = self.session.topic.clone().for_keys(keys);
        std::mem::replace(&mut self.session.topic, limited)
    }

    /// The node that can serve reads of `keys`.
    fn read_route(&self, keys: &[Bytes]) -> Route {
        let keys = self.stored_keys(keys.iter());
        self.inner.tables.keys_read_at(self.session.topic.name(), &keys)
    }

    /// Relays another node's `EXEC` reply. If the transaction ran, runs its connection commands here and substitutes
    /// their replies.
    async fn relay_exec_reply(&mut self, queue: &MultiQueue, reply: &[u8], out: &mut Replies) {
        let Some(replies) = split_array(reply, queue.commands.len()) else {
            return out.append(reply);
        };
        let begin = out.len();
        out.array(replies.len());
        for ((command, args), reply) in queue.commands.iter().zip(replies) {
            match command.does {
                Handler::Talk(_) if out.len() - begin > MAX_BYTES => {
                    out.error("ERR the transaction's replies exceed 32 MiB")
                }
                Handler::Talk(handler) if needs_pool(command) => {
                    if let Err(Halt::Error(error)) = Box::pin(self.run_slow_server_command(handler, args, out)).await {
                        out.error(&error);
                    }
                }
                Handler::Talk(handler) => self.run_server_command(handler, args, out),
                _ => out.append(reply),
            }
        }
    }

    /// Runs `SCAN`, `KEYS` or `DBSIZE` on the nodes that have the table's partitions.
    pub(super) async fn route_keyspace_command(&mut self, kind: KeyspaceCommand, args: &[Bytes], out: &mut Replies) {
        let mut retry = Retry::start();
        loop {
            if self.needs_scatter_gather(kind, args) {
                return reply_if_error(self.gather(kind, args, out).await, out);
            }
            match self.inner.tables.read_at(self.session.topic.name()) {
                Route::Here => match keyspace::run(kind, args, &self.session.topic, out).await {
                    Ok(()) => return,
                    Err(Halt::Error(error)) => return out.error(&error),
                    // The replica was removed.
                    Err(Halt::Pause(_)) => {}
                },
                _ if self.session.is_forwarded => return self.reject_misrouted(out),
                Route::Node(node) => {
                    if self.forward(node, &[args], &retry, out).await.is_some() {
                        return;
                    }
                }
                Route::Nowhere if retry.back_off(true).await => continue,
                Route::Nowhere => {
                    let reason = self.inner.tables.unreadable_reason(self.session.topic.name(), None);
                    out.error(&error_message(&Error::Unavailable(reason)));
                    return;
                }
            }
            if !self.back_off(&mut retry, out).await {
                return;
            }
        }
    }

    /// Watches keys. If this node has no replica of their partitions, fetches their states from another node.
    pub(super) async fn watch_in_cluster(&mut self, keys: &[Bytes], out: &mut Replies) -> Result<(), Halt> {
        let mut retry = Retry::start();
        for keys in keys.chunks(MAX_COMMANDS_PER_GROUP) {
            let requests: Vec<_> = keys
                .iter()
                .map(|key| [Bytes::from_static(KEY_STATE_COMMAND), key.clone()])
                .collect();
            let requests: Vec<&[Bytes]> = requests.iter().map(|args| &args[..]).collect();
            loop {
                match self.read_route(keys) {
                    Route::Here => match self.watch_locally(keys).await {
                        Err(Halt::Pause(_)) => {}
                        watched => break watched?,
                    },
                    Route::Node(node) => {
                        let replies = self.send_to_node(node, &requests, &retry, out).await.replies;
                        if replies.len() == keys.len() {
                            self.watch_remote_states(keys, &replies)?;
                            break;
                        }
                    }
                    Route::Nowhere if keys.len() > 1 => {
                        for key in keys.chunks(1) {
                            Box::pin(self.watch_in_cluster(key, out)).await?;
                        }
                        break;
                    }
                    Route::Nowhere => {}
                }
                if !retry.back_off(false).await {
                    return Err(not_executed(NO_LEADER).into());
                }
            }
        }
        Ok(())
    }

    /// Adds keys to the watch set, with the states from another node's `WEIR.OFFSET` replies.
    fn watch_remote_states(&mut self, keys: &[Bytes], replies: &[Bytes]) -> Result<(), Halt> {
        let session = &mut self.session;
        let escapes = session.topic.clone().apart().values() == Values::Bytes;
        for (key, reply) in keys.iter().zip(replies) {
            let reply = reply.trim_ascii_end();
            let Some(offset) = reply.strip_prefix(b":").and_then(number::whole) else {
                let error = reply.strip_prefix(b"-").unwrap_or(reply);
                return Err(Halt::Error(String::from_utf8_lossy(error).into_owned().into()));
            };
            let key = stored(key, escapes);
            if !session.watched.contains(&session.topic, &key) {
                session.watched.push(&session.topic, &key, KeyState::decode(offset))?;
            }
        }
        Ok(())
    }

    /// Handles `WEIR.OFFSET`: replies with the state of a key that another node's client is watching.
    pub(super) async fn serve_key_state(&mut self, key: &Bytes, out: &mut Replies) {
        if self.read_route(slice::from_ref(key)) != Route::Here {
            return self.reject_misrouted(out);
        }
        let watched = self.watch_locally(slice::from_ref(key)).await;
        // The requesting node keeps the watch, so it is removed from this session.
        let found = std::mem::take(&mut self.session.watched).keys.pop();
        match watched {
            Ok(()) => out.number(found.map_or(-1, |(_, _, state)| state.encode())),
            Err(Halt::Error(error)) => out.error(&error),
            Err(Halt::Pause(_)) => self.reject_misrouted(out),
        }
    }

    /// The consecutive commands, starting at `first`, that route to the same node.
    fn next_command_group(&self, commands: &Commands, first: usize) -> Result<CommandGroup, Error> {
        let mut group = CommandGroup {
            route: Route::Here,
            count: 0,
            is_cross_partition: false,
            keys: Some(Vec::new()),
        };
        for index in first..commands.len().min(first + MAX_COMMANDS_PER_GROUP) {
            let args = commands.get(index);
            let Ok(command) = Command::of(args) else { break };
            if !command.is_on_rows() || group.count > 0 && (command.blocks() || command.lists_keys()) {
                break;
            }
            let keys = self.routing_keys(command, args);
            match self.route_command(command, &keys) {
                Ok(routed) if group.count == 0 => (group.route, group.is_cross_partition) = routed,
                Ok((at, false)) if at == group.route && !group.is_cross_partition => {}
                Err(error) if group.count == 0 => return Err(error),
                _ => break,
            }
            group.count += 1;
            match &mut group.keys {
                Some(all) if !command.is_script() => all.extend(keys),
                all => *all = None,
            }
        }
        group.count = group.count.max(1);
        Ok(group)
    }

    /// A command's keys in their stored form, for routing.
    fn routing_keys(&self, command: &Command, args: &[Bytes]) -> Vec<Bytes> {
        if command.lists_keys() || command.is_script() && command.keys(args).next().is_none() {
            // The command may access undeclared keys, so a dummy key routes it to a leader.
            return vec![Bytes::from_static(b"script")];
        }
        self.stored_keys(command.keys(args))
    }

    fn stored_keys<'k>(&self, keys: impl Iterator<Item = &'k Bytes>) -> Vec<Bytes> {
        // This node may not have opened the table.
        let escapes = LazyCell::new(|| self.session.topic.clone().apart().values() == Values::Bytes);
        keys.map(|key| stored(key, key.contains(&0) && *escapes).into_owned())
            .collect()
    }

    /// Returns the node that runs `command`, and whether it runs as a cross-partition command.
    fn route_command(&self, command: &Command, keys: &[Bytes]) -> Result<(Route, bool), Error> {
        let (tables, topic) = (&self.inner.tables, self.session.topic.name());
        let together = match keys {
            [key] => return Ok((tables.written_at(topic, key)?, false)),
            keys => self.route_keys(keys)?,
        };
        if !together.1 || command.flags.contains(&"write") || tables.have_spread() {
            return Ok(together);
        }
        // The cluster has had no cross-partition transaction, so it is safe to read each partition's replica
        // separately. A script may write, so it runs on a leader.
        let at = match command.is_script() {
            true => tables.written_at(topic, &keys[0])?,
            false => tables.keys_read_at(topic, keys),
        };
        let lacks_some = match at {
            Route::Here => tables.keys_read_at(topic, keys) != Route::Here,
            Route::Node(_) => false,
            Route::Nowhere => true,
        };
        Ok(if lacks_some { together } else { (at, false) })
    }

    fn route_keys(&self, keys: &[Bytes]) -> Result<(Route, bool), Error> {
        let (tables, topic) = (&self.inner.tables, self.session.topic.name());
        Ok(
            match tables.written_together_at(keys.iter().map(|key| (topic, Some(&key[..]))))? {
                Some(at) => (at, false),
                None => (Route::Here, true),
            },
        )
    }

    /// Forwards commands to `node`. Returns how many got a reply, or `None` if all should be retried.
    async fn forward(&mut self, node: i32, commands: &[&[Bytes]], retry: &Retry, out: &mut Replies) -> Option<usize> {
        let outcome = self.send_to_node(node, commands, retry, out).await;
        outcome.replies.iter().for_each(|reply| out.append(reply));
        let done = outcome.replies.len();
        // Read-only commands are retried until the deadline.
        let only_reads = || commands[done..].iter().all(is_read_only);
        if outcome.is_in_doubt && (retry.is_exhausted() || !only_reads()) {
            let error = match only_reads() {
                true => not_executed(NO_RESPONSE),
                false => unknown_outcome(NO_RESPONSE),
            };
            (done..commands.len()).for_each(|_| out.error(&error));
            return Some(commands.len());
        }
        (done > 0).then_some(done)
    }

    pub(super) async fn send_to_node(
        &mut self,
        node: i32,
        commands: &[&[Bytes]],
        retry: &Retry,
        out: &mut Replies,
    ) -> ForwardOutcome {
        // Earlier commands must commit first.
        self.await_commits(out).await;
        if self.session.is_closing {
            return ForwardOutcome::default();
        }
        let time_limit = retry.time_left().max(MIN_FORWARD_TIMEOUT);
        let expanded: Vec<_> = commands.iter().map(|args| self.evalsha_to_eval(args)).collect();
        let commands: &[&[Bytes]] = &expanded.iter().map(|args| &**args).collect::<Vec<_>>();
        let session = (&*self.session.client.database, out.is_3);
        match &mut self.forwarder {
            Some(forwarder) => forwarder.send(node, session, commands, time_limit).await,
            None => ForwardOutcome::default(),
        }
    }

    /// Rewrites `EVALSHA` as `EVAL`, because the other node may not have the script cached.
    fn evalsha_to_eval<'w>(&self, args: &'w [Bytes]) -> Cow<'w, [Bytes]> {
        let (name, source) = match Command::of(args).map(|command| command.name) {
            Ok("evalsha") => ("eval", self.inner.scripts.get(&args[1])),
            Ok("evalsha_ro") => ("eval_ro", self.inner.scripts.get(&args[1])),
            Ok("eval" | "eval_ro") => {
                self.inner.scripts.keep(&args[1]);
                return args.into();
            }
            _ => return args.into(),
        };
        source.map_or(args.into(), |source| {
            [&[name.into(), source], &args[2..]].concat().into()
        })
    }

    /// Replies `ELSEWHERE` to a forwarding node and closes the session, so that no later command runs.
    pub(super) fn reject_misrouted(&mut self, out: &mut Replies) {
        out.error(&format!("{WRONG_NODE_ERROR} another node serves the key"));
        self.session.is_closing = true;
    }

    /// Sleeps before the next attempt. Returns false if the deadline has passed or the session is closing.
    async fn back_off(&mut self, retry: &mut Retry, out: &mut Replies) -> bool {
        if self.session.is_forwarded
            && !self.session.is_closing
            && retry.time_left() + FORWARDED_RETRY_TIME < COMMAND_TIMEOUT
        {
            self.reject_misrouted(out);
        }
        let again = !self.session.is_closing && retry.back_off(false).await;
        if !again && !self.session.is_closing {
            out.error(&not_executed(NO_LEADER));
        }
        again
    }
}
