//! Has commands done: those that have arrived together are decided on without a wait for the disk, and answered in their order
//! when all is there.
//!
//! What follows each other is one turn: it is done as if nobody else did anything meanwhile. If somebody did, it is taken again.

use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use model::{Error, Result};
use redis_commands::blocking::patience;
use redis_commands::hub::Message;
use tables::{LedNow, Settling};
use weir_network::authentication::Visitor;
use weir_network::quotas::Toll;

use super::aside::has_lua;
use super::channels::Published;
use super::commands::{Command, Does, Flow, Talk};
use super::others::Others;
use super::parse::Commands;
use super::reply::Replies;
use super::route::PAUSE;
use super::rows::{Halt, told};
use super::session::{Queue, Session};
use super::talk::Client;
use super::timer::Timer;
use super::waiting::Waiting;
use super::watched::{State, Watched};
use super::{Inner, number, others, whole};

/// How long anything may take. What was written by then stays.
pub(super) const TIME_ALLOWED: Duration = Duration::from_secs(30);
/// With so many bytes of answers, or of rows that are written, others are left for later.
pub(super) const MUCH: usize = 1 << 20;

/// Answers the commands of one connection.
pub(super) struct Runner {
    pub(super) inner: Arc<Inner>,
    pub(super) session: Session,
    /// Turns that were decided on: their answers wait.
    pub(super) settling: Vec<Part>,
    /// A command that came later has seen what was not committed.
    pub(super) saw_all: bool,
    /// Rows were read of which this has to hold, in a cluster.
    pub(super) led: Option<LedNow>,
    /// Nobody knows any more which answers are true, and none is given: the connection ends, unless all can be done again.
    lost: Option<Error>,
    /// So many commands are done each for itself, for one of them cannot be done.
    pub(super) apart: usize,
    /// The command that is next waits for an element.
    pub(super) waiting: Option<Waiting>,
    /// What is sent to channels once its turns are settled.
    pub(super) published: Published,
    /// The table that the sweeper was told of last.
    pub(super) swept: String,
    /// Other nodes, in a cluster.
    pub(super) others: Option<Others>,
    /// Who has logged in last, and what they have used: for a table that is made.
    pub(super) visitor: Option<Visitor>,
    pub(super) toll: Arc<Toll>,
    pub(super) timer: Timer,
}

/// The answers to a turn.
pub(super) struct Part {
    pub(super) answers: Range<usize>,
    pub(super) count: usize,
    pub(super) settling: Settling,
}

/// What a turn is made of.
pub(super) enum Asked<'c> {
    /// Commands from this one on.
    Commands(&'c Commands, usize),
    /// A transaction.
    Exec(&'c Queue, &'c Watched),
}

impl Runner {
    pub(super) fn new(inner: Arc<Inner>, client: Client, visitor: Option<Visitor>, toll: Arc<Toll>) -> Self {
        let topic = inner.topic(&client.database);
        let others = inner.cluster.clone();
        let others = others.map(|cluster| Others::new(cluster, inner.node.clone()));
        Runner {
            others,
            visitor,
            toll,
            inner,
            session: Session {
                client,
                topic,
                queue: None,
                watched: Watched::default(),
                listener: None,
                is_passed_on: false,
                quits: false,
            },
            settling: Vec::new(),
            saw_all: false,
            led: None,
            lost: None,
            apart: 0,
            waiting: None,
            published: Published::default(),
            swept: String::new(),
            timer: Timer::new(TIME_ALLOWED),
        }
    }

    /// Answers the commands from `first` on, until there is much to be sent. Tells which one is next.
    pub(super) async fn run(&mut self, commands: &Commands, first: usize, out: &mut Replies) -> usize {
        let begun = Instant::now();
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
            if begun.elapsed() + PAUSE > TIME_ALLOWED {
                (first..next).for_each(|_| out.error(&told(&error)));
                return next;
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Answers some commands; how many. The rarer futures are boxed, because this one is copied for every command.
    async fn go_on(&mut self, commands: &Commands, first: usize, out: &mut Replies) -> usize {
        let words = commands.get(first);
        if self.others.is_some() {
            if let [name, key] = words
                && name == others::OFFSET
            {
                Box::pin(self.tell_offset(key, out)).await;
                return 1;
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
        if let Some(patience) = patience(command, words)
            && self.session.queue.is_none()
            && !self.session.is_passed_on
        {
            return usize::from(Box::pin(self.try_waiting(command, words, patience, out)).await);
        }
        let done = match (command.does, &mut self.session.queue) {
            (Does::Talk(does), None) if has_lua(command) => Box::pin(self.talk_aside(does, words, out)).await,
            // It is about this connection, or about no rows at all: no other node is asked, and no table is needed.
            (Does::Talk(does), None) if self.others.is_some() => {
                self.talk(does, words, out);
                return 1;
            }
            (Does::Rows(_), None) if self.others.is_some() => {
                return Box::pin(self.turn_in_cluster(commands, first, out)).await;
            }
            (Does::Rows(_) | Does::Talk(_), None) => {
                return self.turn(&Asked::Commands(commands, first), usize::MAX, out).await;
            }
            (Does::Rows(_) | Does::Talk(_) | Does::Flow(Flow::Unwatch), Some(queue)) => queue
                .push(command, words)
                .map(|()| out.simple("QUEUED"))
                .map_err(Halt::from),
            (Does::Whole(_), Some(_)) => {
                Err("ERR a transaction cannot go through all keys: ask for them before MULTI".into())
            }
            (Does::Whole(kind), None) => {
                self.settle(out).await;
                if self.session.quits {
                    return 1;
                }
                if self.others.is_some() && Box::pin(self.whole_in_cluster(words, out)).await {
                    return 1;
                }
                Box::pin(whole::run(kind, words, &self.session.topic, out)).await
            }
            (Does::Flow(flow), _) => Box::pin(self.flow(flow, words, out)).await,
        };
        if done.is_err() && !matches!(command.does, Does::Flow(_)) {
            self.spoil();
        }
        answer(done, out);
        1
    }

    /// Answers a command that is about no rows.
    pub(super) fn talk(&mut self, does: Talk, words: &[Bytes], out: &mut Replies) {
        let begin = out.len();
        let done = does(&mut self.inner.talker(&mut self.session.client), words, out);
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
            [name, database, version] if name == others::FOR => {
                let database = String::from_utf8_lossy(database).into_owned();
                session.topic = self.inner.topic(&database);
                session.client.database = database;
                session.is_passed_on = true;
                out.is_3 = version == "3";
            }
            [name, key, state] if name == others::AT => {
                let push = |state| session.watched.push(&session.topic, key, State::decode(state));
                let is_watched = number::whole(state).map(push) == Some(Ok(()));
                session.watched.is_incomplete |= !is_watched;
            }
            [name, channel, text] if name == others::PUBLISH => {
                self.inner.hub.send(session.topic.name(), &Message::new(channel, text));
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
            if let Err(error) = self.timer.limit(pin!(part.settling.done())).await {
                let told = match error {
                    // Another leader has overruled it: it says that it was not done.
                    Error::Elsewhere(_) => told(&error),
                    _ => in_doubt(&error),
                };
                let mut errors = Replies::default();
                (0..part.count).for_each(|_| errors.error(&told));
                self.published.forget(part.answers.start);
                out.replace(part.answers, errors.bytes());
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
            // Nobody knows which answers are true.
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
}

pub(super) const TOO_MUCH: &str = "ERR too much at once: 10000 rows and 16 MiB are written together at most";

pub(super) const CONTENDED: &str = "ERR others write these keys all the time: try again";

const NOT_KNOWN: &str = "ERR another node leads what was read before it was answered: what was to be written may have been: look before \
                         you repeat it";

/// What was appended may still be written, whatever has happened.
pub(super) fn in_doubt(error: &Error) -> String {
    format!("{}: it may have been written: look before you repeat it", told(error))
}

/// Whether a command can be done twice as if that were once.
fn is_repeatable(words: &[Bytes]) -> bool {
    let only_tells = |command: &Command| matches!(command.does, Does::Talk(_)) || command.flags.contains(&"readonly");
    // Nodes say whose commands follow before all others.
    words[0] == others::FOR || Command::of(words).is_ok_and(only_tells)
}

fn answer(done: Result<(), Halt>, out: &mut Replies) {
    match done {
        Ok(()) => {}
        Err(Halt::Error(error)) => out.error(&error),
        Err(Halt::Pause(_)) => out.error("ERR the table does not serve: try again"),
    }
}

pub(super) async fn in_time<T>(work: impl Future<Output = Result<T>>) -> Result<T> {
    tokio::time::timeout(TIME_ALLOWED, work)
        .await
        .unwrap_or(Err(Error::Timeout))
}
