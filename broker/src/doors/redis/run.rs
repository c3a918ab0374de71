//! Has commands done: those that have arrived together are decided on without a wait for the disk, and answered in their order
//! when all is there.
//!
//! What follows each other is one turn: it is done as if nobody else did anything meanwhile. If somebody did, it is taken again.

use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use model::{Error, Result};
use tables::{LedNow, Settling, Topic, Turn, TurnPause, Values, breathe};

use super::commands::{Command, Does, Flow, Talk};
use super::others::Others;
use super::parse::Commands;
use super::reply::{MOST_BYTES, Replies};
use super::route::PAUSE;
use super::rows::{Halt, OfTurn, stored, told};
use super::session::{Queue, Session, Watched};
use super::talk::{self, Client, Talker};
use super::{Inner, number, others, whole};
use crate::audit::Ending;
use crate::doors::rights::{CREATE_TABLE, Need, TOO_MANY_MADE};
use crate::entrance::Visitor;
use crate::quotas::Toll;

/// How long anything may take. What was written by then stays.
pub(super) const TIME_ALLOWED: Duration = Duration::from_secs(30);
/// With so many bytes of answers, or of rows that are written, others are left for later.
const MUCH: usize = 1 << 20;
/// So many keys are read in at once that are not in memory, by so many threads.
const READ_IN: usize = 256;
const READERS: usize = 8;

/// Answers the commands of one connection.
pub(super) struct Runner {
    pub(super) inner: Arc<Inner>,
    pub(super) session: Session,
    /// Turns that were decided on: their answers wait.
    settling: Vec<Part>,
    /// A command that came later has seen what was not committed.
    saw_all: bool,
    /// Rows were read of which this has to hold, in a cluster.
    led: Option<LedNow>,
    /// Nobody knows any more which answers are true, and none is given: the connection ends, unless all can be done again.
    lost: Option<Error>,
    /// So many commands are done each for itself, for one of them cannot be done.
    apart: usize,
    /// Other nodes, in a cluster.
    pub(super) others: Option<Others>,
    /// Who has logged in last, and what they have used: for a table that is made.
    pub(super) visitor: Option<Visitor>,
    toll: Arc<Toll>,
}

/// The answers to a turn.
struct Part {
    answers: Range<usize>,
    count: usize,
    settling: Settling,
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
        let others = inner.cluster.clone().map(Others::new);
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
                is_passed_on: false,
                quits: false,
            },
            settling: Vec::new(),
            saw_all: false,
            led: None,
            lost: None,
            apart: 0,
        }
    }

    /// Answers the commands from `first` on, until there is much to be sent. Tells which one is next.
    pub(super) async fn run(&mut self, commands: &Commands, first: usize, out: &mut Replies) -> usize {
        let begun = Instant::now();
        loop {
            let mut next = first;
            while next < commands.len() && out.len() < MUCH && !self.session.quits {
                next += self.go_on(commands, next, out).await;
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

    /// Answers some commands; how many.
    async fn go_on(&mut self, commands: &Commands, first: usize, out: &mut Replies) -> usize {
        let words = commands.get(first);
        if self.others.is_some() {
            if let [name, key] = words
                && name == others::OFFSET
            {
                self.tell_offset(key, out).await;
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
        let done = match (command.does, &mut self.session.queue) {
            // It is about this connection, or about no rows at all: no other node is asked, and no table is needed.
            (Does::Talk(does), None) if self.others.is_some() => {
                self.talk(does, words, out);
                return 1;
            }
            (Does::Rows(_), None) if self.others.is_some() => {
                return self.turn_in_cluster(commands, first, out).await;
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
                if self.others.is_some() && self.whole_in_cluster(words, out).await {
                    return 1;
                }
                whole::run(kind, words, &self.session.topic, out).await
            }
            (Does::Flow(flow), _) => self.flow(flow, words, out).await,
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
        let done = done.and_then(|()| check_length(out, begin));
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
            [name, key, offset] if name == others::AT => {
                let offset = number::whole(offset).filter(|offset| *offset >= 0);
                let topic = session.topic.clone();
                // It was within the bounds where the client has said it.
                let _ = session.watched.push(&topic, key, offset);
            }
            _ => return false,
        }
        out.ok();
        true
    }

    /// Answers a command that is not done.
    pub(super) fn refuse_command(&mut self, halt: Halt, out: &mut Replies) {
        self.spoil();
        answer(Err(halt), out);
    }

    /// A command that is wrong spoils the transaction that it was to be in.
    pub(super) fn spoil(&mut self) {
        if let Some(queue) = &mut self.session.queue {
            queue.is_spoilt = true;
        }
    }

    async fn flow(&mut self, flow: Flow, words: &[Bytes], out: &mut Replies) -> Result<(), Halt> {
        let session = &mut self.session;
        match (flow, session.queue.take()) {
            (Flow::Multi, None) => session.queue = Some(Queue::default()),
            (Flow::Exec, None) => return Err("ERR EXEC without MULTI".into()),
            (Flow::Discard, None) => return Err("ERR DISCARD without MULTI".into()),
            (Flow::Exec, Some(queue)) => {
                let watched = std::mem::take(&mut session.watched);
                if queue.is_spoilt {
                    return Err("EXECABORT Transaction discarded because of previous errors.".into());
                }
                if watched.keys.iter().any(|(of, ..)| of.name() != session.topic.name()) {
                    return Err("EXECABORT keys of another database are watched: a transaction has one".into());
                }
                match self.others.is_some() {
                    true => self.exec_in_cluster(&queue, &watched, out).await,
                    false => _ = self.turn(&Asked::Exec(&queue, &watched), 1, out).await,
                }
                return Ok(());
            }
            (Flow::Discard, Some(_)) => session.watched = Watched::default(),
            (Flow::Quit, _) => session.quits = true,
            (Flow::Reset, _) => {
                self.settle(out).await;
                if self.session.quits {
                    return Ok(());
                }
                let Client { id, address, .. } = self.session.client;
                let client = Client::new(id, address, "0".to_owned());
                self.session = Runner::new(self.inner.clone(), client, None, self.toll.clone()).session;
                out.is_3 = false;
                out.simple("RESET");
                return Ok(());
            }
            (flow, Some(queue)) => {
                session.queue = Some(queue);
                return Err(match flow {
                    Flow::Multi => "ERR MULTI calls can not be nested",
                    Flow::Watch => "ERR WATCH inside MULTI is not allowed",
                    _ => {
                        self.spoil();
                        "ERR Command not allowed inside a transaction"
                    }
                }
                .into());
            }
            (Flow::Unwatch, None) => session.watched = Watched::default(),
            (Flow::Watch, None) if self.others.is_some() => {
                // What is not committed yet only its leader knows.
                self.settle(out).await;
                if self.session.quits {
                    return Ok(());
                }
                self.watch_in_cluster(&words[1..], out).await?;
            }
            (Flow::Watch, None) => self.watch(&words[1..]).await?,
            (Flow::Select, None) => {
                self.settle(out).await;
                if self.session.quits {
                    return Ok(());
                }
                self.select(&words[1]).await?;
            }
            (Flow::Hello, None) => return talk::hello(&mut self.inner.talker(&mut session.client), words, out),
        }
        out.ok();
        Ok(())
    }

    /// Goes to another table: by a number that of Redis' databases, else by the name of its topic.
    async fn select(&mut self, database: &[u8]) -> Result<(), Halt> {
        let name = String::from_utf8_lossy(database).into_owned();
        let number = super::number::whole(database);
        if number.is_some_and(|number| i32::try_from(number).map_or(true, |number| number < 0)) {
            return Err("ERR DB index is out of range".into());
        }
        let topic = self.inner.topic(&name);
        let found = in_time(topic.exists()).await;
        let found = match found {
            // It does, on other nodes.
            Err(Error::Elsewhere(_)) => Ok(true),
            found => found,
        };
        found.map_err(|error| Halt::Error(told(&error).into()))?;
        (self.session.topic, self.session.client.database) = (topic, name);
        Ok(())
    }

    /// Keeps in mind which states keys have in this node's table.
    pub(super) async fn watch(&mut self, keys: &[Bytes]) -> Result<(), Halt> {
        let topic = self.session.topic.clone();
        if self.others.is_some() {
            // A turn would need their leaders.
            let fresh = in_time(topic.clone().as_of_now()).await;
            let fresh = fresh.map_err(|error| Halt::Error(told(&error).into()))?;
            let escapes = topic.values() == Values::Bytes;
            let keys: Vec<_> = keys.iter().map(|key| stored(key, escapes).into_owned()).collect();
            let offsets = read_in(&fresh, keys.clone()).await;
            for (key, offset) in keys
                .iter()
                .zip(offsets.map_err(|error| Halt::Error(told(&error).into()))?)
            {
                if !self.session.watched.has(&topic, key) {
                    self.session.watched.push(&topic, key, offset)?;
                }
            }
            return Ok(());
        }
        for key in keys {
            let mut may_wait = false;
            let (key, row) = loop {
                let turn = in_time(topic.turn(!self.settling.is_empty(), may_wait)).await;
                let mut turn = turn.map_err(|error| Halt::Error(told(&error).into()))?;
                let key = stored(key, topic.values() == Values::Bytes);
                match turn.get(&key) {
                    Err(TurnPause::Cold) => {
                        let read = read_in(&topic, vec![key.into_owned()]).await;
                        read.map_err(|error| Halt::Error(told(&error).into()))?;
                        may_wait = true;
                    }
                    row => break (key, row?),
                }
            };
            if !self.session.watched.has(&topic, &key) {
                self.session.watched.push(&topic, &key, row.map(|row| row.offset))?;
            }
        }
        Ok(())
    }

    /// Does what can be done together, of so many commands; how many that were. None: another node is to be asked.
    pub(super) async fn turn(&mut self, asked: &Asked<'_>, at_most: usize, out: &mut Replies) -> usize {
        let (begin, mut begun) = (out.len(), None);
        let (mut may_wait, mut is_wide) = (false, false);
        let mut most = if self.apart > 0 { 1 } else { at_most };
        let (done, refusal) = loop {
            out.truncate(begin);
            let sees_all = !self.settling.is_empty();
            let led = match self.others {
                // Where that fails the turn does, too.
                Some(_) => in_time(self.session.topic.led_now()).await.ok(),
                None => None,
            };
            let mut turn = match in_time(self.session.topic.turn(sees_all, may_wait)).await {
                Ok(turn) if is_wide => turn.wide(),
                Ok(turn) => turn,
                Err(Error::Elsewhere(_)) => break (0, None),
                Err(Error::Timeout) => break (1, Some(Error::Timeout).map(|_| LOADING.to_owned())),
                Err(error) => break (1, Some(told(&error))),
            };
            let (done, pause) = self.fill(&mut turn, asked, most, out);
            self.saw_all |= sees_all && done > 0;
            if let Some(led) = led.filter(|_| done > 0 && turn.has_told()) {
                self.led.get_or_insert_default().add(led);
            }
            if done == 0 {
                let refusal = match pause {
                    Some(TurnPause::Cold) if begun.get_or_insert_with(Instant::now).elapsed() < TIME_ALLOWED => {
                        let (keys, commands) = keys_of(asked, self.session.topic.values() == Values::Bytes);
                        let read = read_in(&self.session.topic, keys).await;
                        if let Err(error) = read
                            && may_wait
                        {
                            break (1, Some(told(&error)));
                        }
                        (may_wait, most) = (true, most.min(commands));
                        continue;
                    }
                    Some(TurnPause::Cold) => told(&Error::Timeout),
                    Some(TurnPause::Refused(Error::Elsewhere(_))) => break (0, None),
                    Some(TurnPause::NoTopic) => match self.make().await {
                        Ok(()) => continue,
                        Err(refusal) => refusal,
                    },
                    // One command alone, or a transaction.
                    Some(TurnPause::Elsewhere) => {
                        (is_wide, most) = (true, 1);
                        continue;
                    }
                    _ => TOO_MUCH.to_owned(),
                };
                break (1, Some(refusal));
            }
            if turn.is_empty() {
                break (done, None);
            }
            match in_time(turn.decide()).await {
                Ok(Some(settling)) => {
                    self.settling.push(Part {
                        answers: begin..out.len(),
                        count: done,
                        settling,
                    });
                    break (done, None);
                }
                // Somebody has written a row meanwhile.
                Ok(None) if begun.get_or_insert_with(Instant::now).elapsed() < TIME_ALLOWED => breathe().await,
                Ok(None) => {
                    break (1, Some(CONTENDED.to_owned()));
                }
                Err(error @ (Error::Timeout | Error::Unavailable(_))) if is_wide => break (1, Some(in_doubt(&error))),
                Err(Error::Elsewhere(_)) => break (0, None),
                Err(error) if done == 1 => break (1, Some(told(&error))),
                Err(_) => (self.apart, most) = (done, 1),
            }
        };
        if done == 0 {
            out.truncate(begin);
            return 0;
        }
        self.apart = self.apart.saturating_sub(done);
        if let Some(refusal) = refusal {
            out.truncate(begin);
            out.error(&refusal);
        }
        done
    }

    /// Puts commands into a turn, and their answers behind the others. Tells how many, and why it was not one more.
    pub(super) fn fill(
        &mut self,
        turn: &mut Turn,
        asked: &Asked<'_>,
        most: usize,
        out: &mut Replies,
    ) -> (usize, Option<TurnPause>) {
        let escapes = turn.is_of_bytes();
        let mut talker = self.inner.talker(&mut self.session.client);
        let (commands, first) = match asked {
            Asked::Commands(commands, first) => (commands, *first),
            Asked::Exec(queue, watched) => {
                return match exec(turn, queue, watched, &mut talker, escapes, out) {
                    Ok(()) => (1, None),
                    Err(pause) => (0, Some(pause)),
                };
            }
        };
        let (begin, mut done) = (out.len(), 0);
        while first + done < commands.len() && done < most && out.len() - begin < MUCH && turn.bytes() < MUCH {
            let words = commands.get(first + done);
            let Ok(command) = Command::of(words) else { break };
            if !matches!(command.does, Does::Rows(_) | Does::Talk(_)) {
                break;
            }
            if let Err(pause) = one(turn, command, words, &mut talker, (escapes, false), out) {
                return (done, Some(pause));
            }
            done += 1;
        }
        (done, None)
    }

    /// Makes the topic, where a write may.
    async fn make(&self) -> Result<(), String> {
        let topic = &self.session.topic;
        if !self.inner.creates {
            return Err(format!(
                "ERR there is no topic '{}', and auto.create.topics.enable=false: make it with `weir topic create {0} \
                 --config cleanup.policy=compact --config kv.enable=true --config kv.value=bytes`",
                topic.name()
            ));
        }
        let rights = &self.inner.rights;
        let maker = self.visitor.as_ref().filter(|_| !rights.exists(topic.name()));
        if let Some(visitor) = maker {
            // It may have been deleted since the gate has seen it.
            let allowed = rights.of_table(visitor, Need::Make, topic.name(), true);
            allowed.map_err(|denied| format!("NOPERM {denied}"))?;
            if !self.toll.may_make(1) {
                return Err(format!("ERR {TOO_MANY_MADE}"));
            }
        }
        let (ending, made) = match in_time(topic.make()).await {
            // It is made, and on other nodes.
            Ok(()) | Err(Error::Elsewhere(_)) => (Ending::Done, Ok(())),
            Err(error @ (Error::Timeout | Error::Unavailable(_))) => (Ending::Unknown, Err(told(&error))),
            Err(error) => return Err(told(&error)),
        };
        if let Some(visitor) = maker {
            rights.note(visitor, CREATE_TABLE, topic.name(), None, ending);
        }
        made
    }

    /// Waits until no answer rests on what can still be lost. If one may be wrong the session quits, and nothing is to be answered behind
    /// the error that stands for all then.
    pub(super) async fn settle(&mut self, out: &mut Replies) {
        // The last one's wait is that of all.
        while let Some(part) = self.settling.pop() {
            if let Err(error) = in_time(part.settling.done()).await {
                let told = match error {
                    // Another leader has overruled it: it says that it was not done.
                    Error::Elsewhere(_) => told(&error),
                    _ => in_doubt(&error),
                };
                let mut errors = Replies::default();
                (0..part.count).for_each(|_| errors.error(&told));
                out.replace(part.answers, errors.bytes());
            }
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

const LOADING: &str = "LOADING the table is being read from its log, which goes on: try again soon";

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

/// Refuses an answer, from `begin` on, that is too long.
fn check_length(out: &Replies, begin: usize) -> Result<(), Halt> {
    match out.len() - begin <= MOST_BYTES {
        true => Ok(()),
        false => Err("ERR the answer would have more than 32 MiB: ask for less at once".into()),
    }
}

/// Has one command done, unless it is for another turn. Of one that fails nothing stays but what its failure rests on.
fn one(
    turn: &mut Turn,
    command: &Command,
    words: &[Bytes],
    talker: &mut Talker<'_>,
    (escapes, is_transaction): (bool, bool),
    out: &mut Replies,
) -> Result<(), TurnPause> {
    let (mark, begin) = (turn.mark(), out.len());
    let mut rows = OfTurn {
        turn,
        escapes,
        is_transaction,
    };
    let done = match command.does {
        Does::Rows(does) => does(&mut rows, words, out),
        Does::Talk(does) => does(talker, words, out),
        Does::Whole(_) | Does::Flow(_) => {
            out.ok();
            Ok(())
        }
    };
    let error = match done.and_then(|()| check_length(out, begin)) {
        Ok(()) => return Ok(()),
        Err(Halt::Error(error)) => error,
        Err(Halt::Pause(pause)) => {
            turn.back_to(mark);
            out.truncate(begin);
            return Err(pause);
        }
    };
    turn.unwrite(mark);
    out.truncate(begin);
    out.error(&error);
    Ok(())
}

fn exec(
    turn: &mut Turn,
    queue: &Queue,
    watched: &Watched,
    talker: &mut Talker<'_>,
    escapes: bool,
    out: &mut Replies,
) -> Result<(), TurnPause> {
    let (mark, begin) = (turn.mark(), out.len());
    for (_, key, offset) in &watched.keys {
        let row = turn.get_to_write(key)?;
        if row.map(|row| row.offset) != *offset {
            out.null_array();
            return Ok(());
        }
    }
    out.array(queue.commands.len());
    for (command, words) in &queue.commands {
        one(turn, command, words, talker, (escapes, true), out)?;
        if out.len() - begin > MOST_BYTES {
            turn.unwrite(mark);
            out.truncate(begin);
            out.error("ERR the answers would have more than 32 MiB, and nothing was done: ask for less at once");
            return Ok(());
        }
    }
    Ok(())
}

/// Keys that are read next, and how many commands have them.
fn keys_of(asked: &Asked<'_>, escapes: bool) -> (Vec<Bytes>, usize) {
    let mut keys = Vec::new();
    let mut add = |command: &Command, words: &[Bytes]| {
        keys.extend(command.keys(words).map(|key| stored(key, escapes).into_owned()));
        keys.len() < READ_IN
    };
    let mut count = 1;
    match asked {
        Asked::Exec(queue, watched) => {
            queue.commands.iter().all(|(command, words)| add(command, words));
            keys.extend(watched.keys.iter().map(|(_, key, _)| key.clone()));
        }
        Asked::Commands(commands, first) => {
            let mut has_room =
                |number| Command::of(commands.get(number)).is_ok_and(|command| add(command, commands.get(number)));
            count = (*first..commands.len())
                .take_while(|number| has_room(*number))
                .count()
                .max(1);
        }
    }
    (keys, count)
}

/// Has rows read on threads that may wait for the disk: then they are in memory. Answers their offsets.
async fn read_in(topic: &Topic, keys: Vec<Bytes>) -> Result<Vec<Option<i64>>> {
    let share = keys.len().div_ceil(READERS).max(1);
    let reading = keys.chunks(share).map(|keys| {
        let (topic, keys) = (topic.clone(), keys.to_vec());
        tokio::task::spawn_blocking(move || {
            let offset = |key: &Bytes| Ok(tables::block_on(topic.get(key))?.map(|row| row.revision.offset));
            keys.iter().map(offset).collect::<Result<Vec<_>>>()
        })
    });
    let mut offsets = Vec::with_capacity(keys.len());
    for reading in reading.collect::<Vec<_>>() {
        let failed = || Error::Unavailable("rows could not be read: see the log".to_owned());
        offsets.extend(reading.await.unwrap_or_else(|_| Err(failed()))?);
    }
    Ok(offsets)
}
