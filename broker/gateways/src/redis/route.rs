//! Which node of a cluster does a command: the one that leads the partition of its keys. Others pass it on, and wait while a leader is
//! elected. What has keys in several partitions is done by any node ([`cross_partition`](super::cross_partition)).

use std::borrow::Cow;
use std::cell::LazyCell;
use std::slice;

use bytes::Bytes;
use model::{Error, Values};
use redis_commands::layout::stored;
use tables::{Route, Topic};

use super::commands::{Command, Handler, KeyspaceCommand};
use super::forward::{AT, ELSEWHERE, ForwardOutcome, OFFSET, elements};
use super::parse::Commands;
use super::reply::{MAX_BYTES, Replies};
use super::rows::{Halt, told};
use super::runner::{BatchInput, Runner};
use super::script_pool::needs_pool;
use super::session::MultiQueue;
use super::watched::{KeyState, WatchedKeys};
use super::{keyspace, number};
use crate::service::Retry;

/// So many commands are passed on at once.
const AT_ONCE: usize = 1_000;

pub(super) const IN_DOUBT: &str =
    "ERR no response from the partition leader; the data may have been written, so check before retrying";

const NOBODY_LEADS: &str = "ERR the key's partition has no leader; a majority of its replicas must be running";

/// Consecutive commands that the same node executes.
#[derive(Debug)]
struct CommandGroup {
    at: Route,
    /// So many of them.
    count: usize,
    /// It is one, whose keys lie in several partitions.
    is_cross_partition: bool,
    /// Their keys; `None` if a script is among them, which may use others.
    keys: Option<Vec<Bytes>>,
}

impl Runner {
    /// Does commands on rows, on whichever node that has to be; how many.
    pub(super) async fn run_in_cluster(&mut self, commands: &Commands, first: usize, out: &mut Replies) -> usize {
        let mut retry = Retry::start();
        loop {
            let run = match self.next_run(commands, first) {
                Ok(run) => run,
                Err(error) => {
                    out.error(&told(&error));
                    return 1;
                }
            };
            match run.at {
                Route::Here if run.is_cross_partition => {
                    let words = commands.get(first);
                    let keys = Command::of(words).map_or(Vec::new(), |command| self.keys(command, words));
                    if Box::pin(self.run_distributed(&BatchInput::Commands(commands, first), keys, out)).await {
                        return 1;
                    }
                }
                Route::Here => match self.run_locally(&BatchInput::Commands(commands, first), run, out).await {
                    // What is not committed yet only its leader knows, and this may read rows of other leaders, too.
                    0 => self.settle(out).await,
                    done => return done,
                },
                _ if self.session.is_forwarded => return self.refuse(out),
                Route::Node(node) => {
                    let words: Vec<_> = (first..first + run.count).map(|place| commands.get(place)).collect();
                    if let Some(done) = self.forward(node, &words, &retry, out).await {
                        return done;
                    }
                }
                Route::Nowhere => {}
            }
            if !self.back_off(&mut retry, out).await {
                return 1;
            }
        }
    }

    /// Does a transaction, on whichever node that has to be.
    pub(super) async fn exec_in_cluster(&mut self, queue: &MultiQueue, watched: &WatchedKeys, out: &mut Replies) {
        let mut retry = Retry::start();
        loop {
            let named = queue
                .commands
                .iter()
                .flat_map(|(command, words)| self.keys(command, words));
            let keys: Vec<_> = named
                .chain(watched.keys.iter().map(|(_, key, _)| key.clone()))
                .collect();
            let (at, is_cross_partition) = match self.served_together(&keys) {
                Ok(at) => at,
                Err(error) => return out.error(&told(&error)),
            };
            match at {
                Route::Here if is_cross_partition => {
                    if Box::pin(self.run_distributed(&BatchInput::Exec(queue, watched), keys, out)).await {
                        return;
                    }
                }
                Route::Here => {
                    let has_script = queue.commands.iter().any(|(command, _)| command.is_script());
                    let run = CommandGroup {
                        at,
                        count: 1,
                        is_cross_partition,
                        keys: (!has_script).then_some(keys),
                    };
                    if self.run_locally(&BatchInput::Exec(queue, watched), run, out).await > 0 {
                        return;
                    }
                }
                _ if self.session.is_forwarded => {
                    self.refuse(out);
                    return;
                }
                Route::Node(node) => {
                    let mut words: Vec<Vec<Bytes>> = Vec::new();
                    for (_, key, state) in &watched.keys {
                        let offset = state.encode().to_string();
                        words.push(vec![Bytes::from_static(AT), key.clone(), offset.into()]);
                    }
                    words.push(vec![Bytes::from_static(b"MULTI")]);
                    words.extend(queue.commands.iter().map(|(command, words)| match command.does {
                        // It keeps the place of what this node answers.
                        Handler::Talk(_) => vec![Bytes::from_static(b"PING")],
                        _ => words.clone(),
                    }));
                    words.push(vec![Bytes::from_static(b"EXEC")]);
                    let commands: Vec<&[Bytes]> = words.iter().map(Vec::as_slice).collect();
                    let answered = self.ask(node, &commands, &retry, out).await;
                    match answered.answers.last() {
                        // It is for the client alone: the others say that each command was taken.
                        Some(answer) if answered.answers.len() == commands.len() => {
                            return self.answer_exec(queue, answer, out).await;
                        }
                        _ if answered.is_in_doubt => return out.error(IN_DOUBT),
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
    async fn run_locally(&mut self, asked: &BatchInput<'_>, run: CommandGroup, out: &mut Replies) -> usize {
        let (begin, earlier) = (out.len(), self.led.take());
        let whole = run.keys.filter(|keys| !keys.is_empty()).map(|keys| self.limit_to(keys));
        let mut done = self.run_batch(asked, run.count, out).await;
        if let Some(whole) = whole {
            self.session.topic = whole;
        }
        if done > 0 && !self.continues_here(asked, done) && self.undo_if_overruled(begin, out).await {
            done = 0;
        }
        if let Some(earlier) = earlier {
            self.led.get_or_insert_default().add(earlier);
        }
        done
    }

    /// Whether this node also executes the command after the `done` ones, without waiting for their commit.
    fn continues_here(&self, asked: &BatchInput<'_>, done: usize) -> bool {
        let BatchInput::Commands(commands, first) = asked else {
            return false;
        };
        let words = (first + done < commands.len()).then(|| commands.get(first + done));
        let next = words.and_then(|words| Some((Command::of(words).ok()?, words)));
        next.is_some_and(|(command, words)| {
            !command.is_on_rows() || self.served(command, &self.keys(command, words)) == Ok((Route::Here, false))
        })
    }

    /// Watches keys whose partitions this node has.
    async fn watch_here(&mut self, keys: &[Bytes]) -> Result<(), Halt> {
        let whole = self.limit_to(self.stored_keys(keys.iter()));
        let watched = self.watch(keys).await;
        self.session.topic = whole;
        watched
    }

    /// Limits the session's table to some keys, and returns the one to restore afterwards.
    fn limit_to(&mut self, keys: Vec<Bytes>) -> Topic {
        let limited = self.session.topic.clone().for_keys(keys);
        std::mem::replace(&mut self.session.topic, limited)
    }

    /// The node that can read the keys that a client has named.
    fn read_at(&self, keys: &[Bytes]) -> Route {
        let keys = self.stored_keys(keys.iter());
        self.inner.tables.keys_read_at(self.session.topic.name(), &keys)
    }

    /// Gives another node's answer to a transaction. If that was done, so is here what it says about this connection.
    async fn answer_exec(&mut self, queue: &MultiQueue, answer: &[u8], out: &mut Replies) {
        let Some(answers) = elements(answer, queue.commands.len()) else {
            return out.append(answer);
        };
        let begin = out.len();
        out.array(answers.len());
        for ((command, words), answer) in queue.commands.iter().zip(answers) {
            match command.does {
                Handler::Talk(_) if out.len() - begin > MAX_BYTES => {
                    out.error("ERR the transaction's replies exceed 32 MiB")
                }
                Handler::Talk(does) if needs_pool(command) => {
                    if let Err(Halt::Error(error)) = Box::pin(self.run_in_pool(does, words, out)).await {
                        out.error(&error);
                    }
                }
                Handler::Talk(does) => self.run_server_command(does, words, out),
                _ => out.append(answer),
            }
        }
    }

    /// Goes through all keys, on the nodes that have them.
    pub(super) async fn keyspace_in_cluster(&mut self, kind: KeyspaceCommand, words: &[Bytes], out: &mut Replies) {
        let mut retry = Retry::start();
        loop {
            if self.must_gather(kind, words) {
                self.gather(kind, words, out).await;
                return;
            }
            match self.inner.tables.read_at(self.session.topic.name()) {
                Route::Here => match keyspace::run(kind, words, &self.session.topic, out).await {
                    Ok(()) => return,
                    Err(Halt::Error(error)) => return out.error(&error),
                    // The replica was removed.
                    Err(Halt::Pause(_)) => {}
                },
                _ if self.session.is_forwarded => {
                    self.refuse(out);
                    return;
                }
                Route::Node(node) => {
                    if self.forward(node, &[words], &retry, out).await.is_some() {
                        return;
                    }
                }
                Route::Nowhere if retry.again(true).await => continue,
                Route::Nowhere => {
                    let reason = self.inner.tables.why_unreadable(self.session.topic.name(), None);
                    out.error(&told(&Error::Unavailable(reason)));
                    return;
                }
            }
            if !self.back_off(&mut retry, out).await {
                return;
            }
        }
    }

    /// Watches keys. Where this node lacks their partitions, another one tells which states they have.
    pub(super) async fn watch_in_cluster(&mut self, keys: &[Bytes], out: &mut Replies) -> Result<(), Halt> {
        let mut retry = Retry::start();
        for keys in keys.chunks(AT_ONCE) {
            let asked: Vec<_> = keys
                .iter()
                .map(|key| [Bytes::from_static(OFFSET), key.clone()])
                .collect();
            let asked: Vec<&[Bytes]> = asked.iter().map(|words| &words[..]).collect();
            loop {
                match self.read_at(keys) {
                    Route::Here => match self.watch_here(keys).await {
                        Err(Halt::Pause(_)) => {}
                        watched => break watched?,
                    },
                    Route::Node(node) => {
                        let answers = self.ask(node, &asked, &retry, out).await.answers;
                        if answers.len() == keys.len() {
                            self.watch_as_told(keys, &answers)?;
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
                if !retry.again(false).await {
                    return Err(NOBODY_LEADS.into());
                }
            }
        }
        Ok(())
    }

    /// Keeps in mind which states keys have, as another node has answered.
    fn watch_as_told(&mut self, keys: &[Bytes], answers: &[Bytes]) -> Result<(), Halt> {
        let session = &mut self.session;
        let escapes = session.topic.clone().apart().values() == Values::Bytes;
        for (key, answer) in keys.iter().zip(answers) {
            let answer = answer.trim_ascii_end();
            let Some(offset) = answer.strip_prefix(b":").and_then(number::whole) else {
                let error = answer.strip_prefix(b"-").unwrap_or(answer);
                return Err(Halt::Error(String::from_utf8_lossy(error).into_owned().into()));
            };
            let key = stored(key, escapes);
            if !session.watched.has(&session.topic, &key) {
                session.watched.push(&session.topic, &key, KeyState::decode(offset))?;
            }
        }
        Ok(())
    }

    /// Tells another node which state a key has, for a client there that watches it.
    pub(super) async fn tell_offset(&mut self, key: &Bytes, out: &mut Replies) {
        if self.read_at(slice::from_ref(key)) != Route::Here {
            self.refuse(out);
            return;
        }
        let watched = self.watch_here(slice::from_ref(key)).await;
        // It is watched there, and not here.
        let found = std::mem::take(&mut self.session.watched).keys.pop();
        match watched {
            Ok(()) => out.number(found.map_or(-1, |(_, _, state)| state.encode())),
            Err(Halt::Error(error)) => out.error(&error),
            Err(Halt::Pause(_)) => _ = self.refuse(out),
        }
    }

    /// The commands from `first` on that one node does.
    fn next_run(&self, commands: &Commands, first: usize) -> Result<CommandGroup, Error> {
        let mut run = CommandGroup {
            at: Route::Here,
            count: 0,
            is_cross_partition: false,
            keys: Some(Vec::new()),
        };
        for place in first..commands.len().min(first + AT_ONCE) {
            let words = commands.get(place);
            let Ok(command) = Command::of(words) else { break };
            if !command.is_on_rows() || run.count > 0 && (command.blocks() || command.is_flush()) {
                break;
            }
            let keys = self.keys(command, words);
            match self.served(command, &keys) {
                Ok(served) if run.count == 0 => (run.at, run.is_cross_partition) = served,
                Ok((at, false)) if at == run.at && !run.is_cross_partition => {}
                Err(error) if run.count == 0 => return Err(error),
                _ => break,
            }
            run.count += 1;
            match &mut run.keys {
                Some(all) if !command.is_script() => all.extend(keys),
                all => *all = None,
            }
        }
        run.count = run.count.max(1);
        Ok(run)
    }

    /// The keys of a command, as the table has them.
    fn keys(&self, command: &Command, words: &[Bytes]) -> Vec<Bytes> {
        if command.lists_keys() || command.is_script() && command.keys(words).next().is_none() {
            // It may use keys that it does not name: some leader has to run it.
            return vec![Bytes::from_static(b"script")];
        }
        self.stored_keys(command.keys(words))
    }

    fn stored_keys<'k>(&self, keys: impl Iterator<Item = &'k Bytes>) -> Vec<Bytes> {
        // The table may not have been looked at here.
        let escapes = LazyCell::new(|| self.session.topic.clone().apart().values() == Values::Bytes);
        keys.map(|key| stored(key, key.contains(&0) && *escapes).into_owned())
            .collect()
    }

    /// Who does a command on the rows of these keys, and whether they lie apart.
    fn served(&self, command: &Command, keys: &[Bytes]) -> Result<(Route, bool), Error> {
        let (tables, topic) = (&self.inner.tables, self.session.topic.name());
        let together = match keys {
            [key] => return Ok((tables.written_at(topic, key)?, false)),
            keys => self.served_together(keys)?,
        };
        if !together.1 || command.flags.contains(&"write") || tables.have_spread() {
            return Ok(together);
        }
        // Replicas can be read as long as no transaction goes over several partitions. A script may write, so it runs at a leader.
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

    fn served_together(&self, keys: &[Bytes]) -> Result<(Route, bool), Error> {
        let (tables, topic) = (&self.inner.tables, self.session.topic.name());
        Ok(
            match tables.written_together_at(keys.iter().map(|key| (topic, Some(&key[..]))))? {
                Some(at) => (at, false),
                None => (Route::Here, true),
            },
        )
    }

    /// Has another node do some commands; how many it has. `None`: it does none for now.
    async fn forward(&mut self, node: i32, commands: &[&[Bytes]], retry: &Retry, out: &mut Replies) -> Option<usize> {
        let asked = self.ask(node, commands, retry, out).await;
        asked.answers.iter().for_each(|answer| out.append(answer));
        let done = asked.answers.len();
        let only_reads = |words: &&[Bytes]| Command::of(words).is_ok_and(|command| command.flags.contains(&"readonly"));
        // What only reads is asked again while there is time.
        if asked.is_in_doubt && (retry.is_late() || !commands[done..].iter().all(only_reads)) {
            // One answer for each command that nobody knows of: the client counts them.
            for words in &commands[done..] {
                out.error(match only_reads(words) {
                    true => "ERR no response from the node that serves the key; retry the command",
                    false => IN_DOUBT,
                });
            }
            return Some(commands.len());
        }
        (done > 0).then_some(done)
    }

    pub(super) async fn ask(
        &mut self,
        node: i32,
        commands: &[&[Bytes]],
        retry: &Retry,
        out: &mut Replies,
    ) -> ForwardOutcome {
        // Those before are answered first.
        self.settle(out).await;
        if self.session.quits {
            return ForwardOutcome::default();
        }
        let within = retry.time_left();
        let spelt: Vec<_> = commands.iter().map(|words| self.spelt_out(words)).collect();
        let commands: &[&[Bytes]] = &spelt.iter().map(|words| &**words).collect::<Vec<_>>();
        let whose = (&*self.session.client.database, out.is_3);
        match &mut self.forwarder {
            Some(forwarder) => forwarder.ask(node, whose, commands, within).await,
            None => ForwardOutcome::default(),
        }
    }

    /// A command as another node is asked it, which may not know a script by its digest.
    fn spelt_out<'w>(&self, words: &'w [Bytes]) -> Cow<'w, [Bytes]> {
        let (name, source) = match Command::of(words).map(|command| command.name) {
            Ok("evalsha") => ("eval", self.inner.scripts.get(&words[1])),
            Ok("evalsha_ro") => ("eval_ro", self.inner.scripts.get(&words[1])),
            Ok("eval" | "eval_ro") => {
                self.inner.scripts.keep(&words[1]);
                return words.into();
            }
            _ => return words.into(),
        };
        source.map_or(words.into(), |source| {
            [&[name.into(), source], &words[2..]].concat().into()
        })
    }

    /// Tells the node that has passed a command on that it is for another one, and does nothing that comes behind it.
    pub(super) fn refuse(&mut self, out: &mut Replies) -> usize {
        out.error(&format!("{ELSEWHERE} another node serves the key"));
        self.session.quits = true;
        1
    }

    /// Pauses before the next attempt, or returns false if the command is over.
    async fn back_off(&mut self, retry: &mut Retry, out: &mut Replies) -> bool {
        let again = !self.session.quits && retry.again(false).await;
        if !again && !self.session.quits {
            out.error(NOBODY_LEADS);
        }
        again
    }
}
