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
use redis_commands::blocking::patience;
use redis_commands::subscriptions::Message;
use redis_commands::waiters::Claim;
use tables::{LedPartitions, Settling};
use weir_network::authentication::Caller;
use weir_network::connection::response_memory::ResponseReservation;
use weir_network::quotas::ByteThrottle;

use super::blocked::BlockedCommand;
use super::commands::{Command, Handler, ServerHandler, SessionCommand};
use super::forward::Forwarder;
use super::parse::Commands;
use super::pubsub::PendingMessages;
use super::reply::Replies;
use super::rows::{Halt, told};
use super::script_pool::needs_pool;
use super::server_commands::Client;
use super::session::{MultiQueue, Session};
use super::timer::Timer;
use super::watched::{KeyState, WatchedKeys};
use super::{Inner, forward, keyspace, number};
use crate::service::Retry;

/// How long anything may take. What was written by then stays.
pub(super) const TIME_ALLOWED: Duration = crate::service::REQUEST_TIMEOUT;
/// With so many bytes of answers, or of rows that are written, others are left for later.
pub(super) const MUCH: usize = 1 << 20;
/// Above the longest timeout of a blocking command.
const MAX_BLOCK_MS: i64 = 1 << 42;

/// Answers the commands of one connection.
pub(super) struct Runner {
    pub(super) inner: Arc<Inner>,
    pub(super) session: Session,
    /// Turns that were decided on: their answers wait.
    pub(super) settling: Vec<PendingReplies>,
    /// A command that came later has seen what was not committed.
    pub(super) saw_all: bool,
    /// Rows were read of which this has to hold, in a cluster.
    pub(super) led: Option<LedPartitions>,
    /// Nobody knows any more which answers are true, and none is given: the connection ends, unless all can be done again.
    lost: Option<Error>,
    /// So many commands are done each for itself, for one of them cannot be done.
    pub(super) unbatched: usize,
    /// The command that is next waits for an element.
    pub(super) waiting: Option<BlockedCommand>,
    /// What is sent to channels once its turns are settled.
    pub(super) published: PendingMessages,
    /// The table that the sweeper was told of last.
    pub(super) swept: String,
    /// Other nodes, in a cluster.
    pub(super) forwarder: Option<Forwarder>,
    /// Who has logged in last, and what they have used: for a table that is made.
    pub(super) visitor: Option<Caller>,
    pub(super) toll: Arc<ByteThrottle>,
    pub(super) timer: Timer,
    /// The response memory of the connection.
    pub(super) responses: Option<ResponseReservation>,
}

/// The replies to a batch that is not committed yet.
pub(super) struct PendingReplies {
    pub(super) answers: Range<usize>,
    pub(super) count: usize,
    pub(super) settling: Settling,
    /// The blocked clients that it has served.
    pub(super) claims: Vec<Claim>,
}

/// Tells blocked clients the outcome of the batch that has served them.
pub(super) fn resolve(claims: Vec<Claim>, outcome: Result<(), &Error>) {
    for claim in claims {
        match outcome {
            Ok(()) => claim.deliver(),
            Err(Error::Elsewhere(_)) => claim.release(),
            Err(error) => claim.fail(&in_doubt(error)),
        }
    }
}

/// The commands that a batch executes.
pub(super) enum BatchInput<'c> {
    /// Commands from this one on.
    Commands(&'c Commands, usize),
    /// A transaction.
    Exec(&'c MultiQueue, &'c WatchedKeys),
}

impl Runner {
    pub(super) fn new(inner: Arc<Inner>, client: Client, visitor: Option<Caller>, toll: Arc<ByteThrottle>) -> Self {
        let topic = inner.topic(&client.database);
        let forwarder = inner.cluster.clone();
        let forwarder = forwarder.map(|cluster| Forwarder::new(cluster, inner.node.clone()));
        Runner {
            forwarder,
            visitor,
            toll,
            inner,
            session: Session {
                client,
                topic,
                queue: None,
                watched: WatchedKeys::default(),
                listener: None,
                is_forwarded: false,
                quits: false,
            },
            settling: Vec::new(),
            saw_all: false,
            led: None,
            lost: None,
            unbatched: 0,
            waiting: None,
            published: PendingMessages::default(),
            swept: String::new(),
            timer: Timer::new(TIME_ALLOWED),
            responses: None,
        }
    }

    /// Answers the commands from `first` on, until there is much to be sent. Tells which one is next.
    pub(super) async fn run(&mut self, commands: &Commands, first: usize, out: &mut Replies) -> usize {
        let mut retry = Retry::start();
        loop {
            let mut next = first;
            while next < commands.len() && out.len() < MUCH && !self.session.quits {
                next += self.go_on(commands, next, out).await;
                if self.waiting.is_some() || self.published.bytes > MUCH {
                    break;
                }
            }
            self.settle(out).await;
            let Some(error) = self.lost.take() else { return next };
            if !(first..next).all(|place| is_repeatable(commands.get(place))) {
                return next;
            }
            out.truncate(0);
            self.session.quits = false;
            if !retry.again(false).await {
                (first..next).for_each(|_| out.error(&told(&error)));
                return next;
            }
        }
    }

    /// Answers some commands; how many. The rarer futures are boxed, because this one is copied for every command.
    async fn go_on(&mut self, commands: &Commands, first: usize, out: &mut Replies) -> usize {
        let words = commands.get(first);
        if self.forwarder.is_some() {
            if let [name, key] = words
                && name == forward::OFFSET
            {
                Box::pin(self.tell_offset(key, out)).await;
                return 1;
            }
            if let [name, set, words @ ..] = words
                && name == forward::PART
                && self.session.is_forwarded
            {
                Box::pin(self.serve_part(set, words, out)).await;
                return 1;
            }
            if let [name, ms, words @ ..] = words
                && name == forward::BLOCK
                && self.session.is_forwarded
                && !words.is_empty()
                && let (Some(ms @ 0..=MAX_BLOCK_MS), Ok(command)) = (number::whole(ms), Command::of(words))
                && patience(command, words).is_some()
            {
                let patience = Duration::from_millis(ms as u64);
                return usize::from(Box::pin(self.try_waiting(command, words, patience, out)).await);
            }
            if self.is_of_nodes(words, out) {
                return 1;
            }
        }
        let command = match Command::of(words) {
            Ok(command) => command,
            Err(halt) => {
                self.refuse_command(halt, out);
                return 1;
            }
        };
        if self.session.listener.is_some() && !out.is_3 && self.answer_listener(command, words, out) {
            return 1;
        }
        let reads_view = self.reads_view();
        if reads_view
            && matches!(command.does, Handler::Rows(_) | Handler::Whole(_))
            && let Err(error) = Box::pin(self.check_view(commands, first)).await
        {
            self.refuse_command(Halt::Error(told(&error).into()), out);
            return 1;
        }
        if let Some(patience) = patience(command, words)
            && self.session.queue.is_none()
            && !self.session.is_forwarded
        {
            return usize::from(Box::pin(self.try_waiting(command, words, patience, out)).await);
        }
        let done = match (command.does, &mut self.session.queue) {
            _ if command.is_flush() => Box::pin(self.flush(command, words, out)).await,
            (Handler::Talk(does), None) if needs_pool(command) => Box::pin(self.run_in_pool(does, words, out)).await,
            // It is about this connection, or about no rows at all: no other node is asked, and no table is needed.
            (Handler::Talk(does), None) if self.forwarder.is_some() || reads_view => {
                self.run_server_command(does, words, out);
                return 1;
            }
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
                .push(command, words)
                .map(|()| out.simple("QUEUED"))
                .map_err(Halt::from),
            (Handler::Whole(kind), None) => {
                self.settle(out).await;
                if self.session.quits {
                    return 1;
                }
                if self.forwarder.is_some() {
                    Box::pin(self.keyspace_in_cluster(kind, words, out)).await;
                    return 1;
                }
                Box::pin(keyspace::run(kind, words, &self.session.topic, out)).await
            }
            (Handler::Flow(flow), _) => Box::pin(self.run_session(flow, words, out)).await,
        };
        if done.is_err() && !matches!(command.does, Handler::Flow(_)) {
            self.spoil();
        }
        answer(done, out);
        1
    }

    /// Answers some commands on rows from `first` on, on this node or another; how many.
    pub(super) async fn run_on_rows(&mut self, commands: &Commands, first: usize, out: &mut Replies) -> usize {
        match self.forwarder.is_some() {
            true => self.run_in_cluster(commands, first, out).await,
            false => (self.run_batch(&BatchInput::Commands(commands, first), usize::MAX, out)).await,
        }
    }

    /// Answers a command that is about no rows.
    pub(super) fn run_server_command(&mut self, does: ServerHandler, words: &[Bytes], out: &mut Replies) {
        let begin = out.len();
        let done = does(&mut self.inner.context(&mut self.session.client), words, out);
        let done = done.and_then(|()| out.check_length(begin));
        if done.is_err() {
            out.truncate(begin);
        }
        answer(done, out);
    }

    /// Takes what only other nodes say; whether it was that.
    fn is_of_nodes(&mut self, words: &[Bytes], out: &mut Replies) -> bool {
        let session = &mut self.session;
        match words {
            [name, database, version] if name == forward::FOR => {
                let database = String::from_utf8_lossy(database).into_owned();
                session.topic = self.inner.topic(&database);
                session.client.database = database;
                session.is_forwarded = true;
                out.is_3 = version == "3";
            }
            [name, key, state] if name == forward::AT => {
                let push = |state| session.watched.push(&session.topic, key, KeyState::decode(state));
                let is_watched = number::whole(state).map(push) == Some(Ok(()));
                session.watched.is_incomplete |= !is_watched;
            }
            [name, channel, text] if name == forward::PUBLISH => {
                self.inner
                    .subscriptions
                    .send(session.topic.name(), &Message::new(channel, text));
            }
            _ => return false,
        }
        out.ok();
        true
    }

    /// Answers a command that is not done.
    pub(super) fn refuse_command(&mut self, halt: Halt, out: &mut Replies) {
        self.spoil();
        self.waiting = None;
        answer(Err(halt), out);
    }

    /// A command that is wrong spoils the transaction that it was to be in.
    pub(super) fn spoil(&mut self) {
        if let Some(queue) = &mut self.session.queue {
            queue.is_spoilt = true;
        }
    }

    /// Waits until no answer rests on what can still be lost. If one may be wrong the session quits, and nothing is to be answered behind
    /// the error that stands for all then.
    pub(super) async fn settle(&mut self, out: &mut Replies) {
        // The last one's wait is that of all.
        while let Some(part) = self.settling.pop() {
            let settled = self.timer.limit(pin!(part.settling.done())).await;
            resolve(part.claims, settled.as_ref().copied());
            if let Err(error) = settled {
                self.fail_replies(part.answers, part.count, &error, out);
            }
        }
        if self.published.bytes > 0 {
            Box::pin(self.send_published()).await;
        }
        let mut settled = Ok(());
        if std::mem::take(&mut self.saw_all) {
            settled = in_time(self.session.topic.settle_all()).await;
        }
        if let Some(led) = self.led.take()
            && settled.is_ok()
        {
            settled = in_time(led.still()).await;
        }
        if let Err(error) = settled {
            self.fail_all(error, out);
        }
    }

    /// Settles commands that the gateway has issued itself, after the client's were settled. If their replies may be wrong, it returns
    /// false and the session goes on.
    pub(super) async fn settle_internal(&mut self, replies: &mut Replies) -> bool {
        self.settle(replies).await;
        let is_lost = self.lost.take().is_some();
        self.session.quits &= !is_lost;
        !is_lost
    }

    /// Waits for the last batch alone, whose replies start at `begin` and whose reads are in `led`. If a change of leader has left it
    /// without effect, its replies are removed, and it can be executed again: Redis clients do not retry errors.
    pub(super) async fn undo_if_overruled(&mut self, begin: usize, out: &mut Replies) -> bool {
        if let Some(part) = self.settling.pop_if(|part| part.answers.start == begin) {
            let settled = self.timer.limit(pin!(part.settling.done())).await;
            resolve(part.claims, settled.as_ref().copied());
            match settled {
                Ok(()) => return false,
                Err(Error::Elsewhere(_)) => self.led = None,
                Err(error) => {
                    self.fail_replies(part.answers, part.count, &error, out);
                    return false;
                }
            }
        } else {
            let Some(led) = self.led.take() else { return false };
            match in_time(led.still()).await {
                Ok(()) => return false,
                Err(Error::Elsewhere(_)) => {}
                Err(error) => {
                    Box::pin(self.settle(out)).await;
                    self.fail_all(error, out);
                    return false;
                }
            }
        }
        self.published.forget(begin);
        out.truncate(begin);
        true
    }

    fn fail_replies(&mut self, replies: Range<usize>, count: usize, error: &Error, out: &mut Replies) {
        let told = match error {
            // Another leader has overruled it: it says that it was not done.
            Error::Elsewhere(_) => told(error),
            _ => in_doubt(error),
        };
        let mut errors = Replies::default();
        (0..count).for_each(|_| errors.error(&told));
        self.published.forget(replies.start);
        out.replace(replies, errors.bytes());
    }

    /// Nobody knows which answers are true.
    fn fail_all(&mut self, error: Error, out: &mut Replies) {
        out.truncate(0);
        match error {
            // That is about what was read: what was written may have been committed before.
            Error::Elsewhere(_) => out.error(NOT_KNOWN),
            _ => out.error(&in_doubt(&error)),
        }
        self.session.quits = true;
        self.lost = Some(error);
    }
}

pub(super) const TOO_MUCH: &str = "ERR command or transaction too large: at most 16 MiB of strings and key names can be written at once, \
     counting 128 bytes more for each key, and at most 10000 keys across partitions";

pub(super) const CONTENDED: &str = "ERR too many conflicts with concurrent writes to these keys; retry the command";

const NOT_KNOWN: &str = "ERR the partition leader changed before the reply was sent; the data may have been written, so check \
                         before retrying";

/// What was appended may still be written, whatever has happened.
pub(super) fn in_doubt(error: &Error) -> String {
    told(error) + "; the data may have been written, so check before retrying"
}

/// Whether a command can be done twice as if that were once.
fn is_repeatable(words: &[Bytes]) -> bool {
    let only_tells =
        |command: &Command| matches!(command.does, Handler::Talk(_)) || command.flags.contains(&"readonly");
    // Nodes say whose commands follow before all others.
    words[0] == forward::FOR || Command::of(words).is_ok_and(only_tells)
}

fn answer(done: Result<(), Halt>, out: &mut Replies) {
    match done {
        Ok(()) => {}
        Err(Halt::Error(error)) => out.error(&error),
        Err(Halt::Pause(_)) => out.error("ERR the table is unavailable; retry the command"),
    }
}

pub(super) async fn in_time<T>(work: impl Future<Output = Result<T>>) -> Result<T> {
    tokio::time::timeout(TIME_ALLOWED, work)
        .await
        .unwrap_or(Err(Error::Timeout))
}
