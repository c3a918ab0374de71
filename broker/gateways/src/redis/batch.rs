//! Executes a batch of commands as one optimistic transaction, and retries it if a concurrent write changes what it has read.

use std::pin::pin;
use std::time::Instant;

use bytes::Bytes;
use model::{Error, Result};
use node::metadata::features::has_level_2;
use redis_commands::batch_rows::{BatchRows, Effects};
use redis_commands::layout::{self, stored};
use redis_commands::memory::{Charge, OUT_OF_MEMORY};
use redis_commands::waiters::{Claim, Serving, Waiter};
use tables::{BatchPause, CommandBatch, Topic, yield_now};
use weir_network::audit::Ending;

use super::commands::{Command, Handler};
use super::parse::Commands;
use super::priority::STARVED_AFTER;
use super::reply::{MAX_BYTES, Replies};
use super::rows::{Halt, Rows, told};
use super::runner::{
    BatchInput, CONTENDED, MUCH, PendingReplies, Runner, TIME_ALLOWED, TOO_MUCH, in_doubt, in_time, resolve,
};
use super::script_pool::needs_pool;
use super::server_commands::{Client, ServerContext};
use super::session::MultiQueue;
use super::watched::WatchedKeys;
use super::{Inner, keyspace, staged, sweep};
use crate::authorizer::{CREATE_TABLE, MUTATION_QUOTA_EXCEEDED, Permission};

/// So many keys are read in at once that are not in memory, by so many threads.
const READ_IN: usize = 256;
const READERS: usize = 8;

const LOADING: &str = "LOADING the table is still being loaded from its log; retry shortly";

/// How many commands a batch executed, why it stopped, and their side effects.
type BatchOutcome = (usize, Option<BatchPause>, Effects);

impl Runner {
    /// Does what can be done together, of so many commands; how many that were. None: another node is to be asked.
    pub(super) async fn run_batch(&mut self, asked: &BatchInput<'_>, at_most: usize, out: &mut Replies) -> usize {
        self.run_batch_for(None, asked, at_most, out).await
    }

    /// The same, after serving the keys that `waiter` is blocked on.
    pub(super) async fn run_batch_for(
        &mut self,
        waiter: Option<&Waiter>,
        asked: &BatchInput<'_>,
        at_most: usize,
        out: &mut Replies,
    ) -> usize {
        let (begin, mut begun) = (out.len(), None);
        let (mut may_wait, mut is_wide) = (false, false);
        let mut most = if self.unbatched > 0 { 1 } else { at_most };
        let mut priority = None;
        let (done, refusal) = loop {
            if priority.is_none() && self.inner.priorities.is_any_held() {
                Box::pin(self.inner.priorities.give_way(self.session.topic.name())).await;
            }
            out.truncate(begin);
            let sees_all = !self.settling.is_empty();
            let (topic, is_clustered) = (&self.session.topic, self.forwarder.is_some());
            let beginning = async {
                let led = match is_clustered {
                    true => Some(topic.led_now().await?),
                    false => None,
                };
                Ok((led, topic.turn(sees_all, may_wait).await?))
            };
            let beginning = self.timer.limit(pin!(beginning)).await;
            let (led, turn) = match beginning {
                Ok((led, turn)) if is_wide => (led, turn.wide()),
                Ok(begun) => begun,
                Err(Error::Elsewhere(_)) => break (0, None),
                Err(Error::Timeout) => break (1, Some(LOADING.to_owned())),
                Err(error) => break (1, Some(told(&error))),
            };
            let serving = waiter.map_or_else(|| Serving::new(&self.inner.waiters), Serving::for_waiter);
            let (mut turn, mut serving, (done, pause, mut effects)) = self.fill(turn, serving, asked, most, out).await;
            self.saw_all |= sees_all && done > 0;
            if let Some(led) = led.filter(|_| done > 0 && turn.has_told()) {
                self.led.get_or_insert_default().add(led);
            }
            if done == 0 {
                let refusal = match pause {
                    Some(BatchPause::Cold) if begun.get_or_insert_with(Instant::now).elapsed() < TIME_ALLOWED => {
                        let (keys, commands) = keys_of(asked, turn.is_of_bytes(), turn.is_in_one_piece());
                        let read = read_in(&self.session.topic, keys).await;
                        if let Err(error) = read
                            && may_wait
                        {
                            break (1, Some(told(&error)));
                        }
                        (may_wait, most) = (true, most.min(commands));
                        continue;
                    }
                    Some(BatchPause::Cold) => told(&Error::Timeout),
                    Some(BatchPause::Refused(Error::Elsewhere(_))) => break (0, None),
                    Some(BatchPause::Refused(error)) => told(&error),
                    Some(BatchPause::NoTopic) => match Box::pin(self.make()).await {
                        Ok(()) => continue,
                        Err(refusal) => refusal,
                    },
                    // One command alone, or a transaction.
                    Some(BatchPause::Elsewhere) => {
                        (is_wide, most) = (true, 1);
                        continue;
                    }
                    _ => TOO_MUCH.to_owned(),
                };
                break (1, Some(refusal));
            }
            let claims = serving.take_claims();
            if turn.is_empty() {
                resolve(claims, Ok(()));
                self.announce(effects, begin);
                break (done, None);
            }
            if begun.is_none() {
                turn.share_batch();
            }
            // The writes stay in memory until they are appended.
            let (writes, staged) = (Charge::default(), effects.staged.records.iter());
            writes.set(
                turn.bytes()
                    + staged
                        .map(|it| size_of_val(it) + it.0.len() + it.1.len())
                        .sum::<usize>(),
            );
            let decided = match std::mem::take(&mut effects.staged) {
                records if records.is_empty() => self.timer.limit(pin!(turn.decide())).await,
                records => {
                    begun.get_or_insert_with(Instant::now);
                    Box::pin(staged::commit(&self.session.topic, turn, records)).await
                }
            };
            let claims = match &decided {
                Ok(Some(_)) => claims,
                _ => {
                    claims.into_iter().for_each(Claim::release);
                    Vec::new()
                }
            };
            match decided {
                Ok(Some(settling)) => {
                    serving.wake_missed(self.session.topic.name(), &effects.heads);
                    self.announce(effects, begin);
                    self.settling.push(PendingReplies {
                        answers: begin..out.len(),
                        count: done,
                        settling,
                        claims,
                    });
                    break (done, None);
                }
                // Somebody has written a row meanwhile.
                Ok(None) if begun.get_or_insert_with(Instant::now).elapsed() < TIME_ALLOWED => {
                    // Scripts and the like could stop the table for seconds.
                    if begun.is_some_and(|begun| begun.elapsed() > STARVED_AFTER) && !asked.any(needs_pool) {
                        let table = self.session.topic.name();
                        priority = Some(Box::pin(self.inner.priorities.renew(table, priority.take())).await);
                    }
                    yield_now().await;
                }
                Ok(None) => break (1, Some(CONTENDED.to_owned())),
                Err(error @ (Error::Timeout | Error::Unavailable(_))) if is_wide => break (1, Some(in_doubt(&error))),
                Err(Error::Elsewhere(_)) => break (0, None),
                Err(error) if done == 1 => break (1, Some(told(&error))),
                Err(_) => (self.unbatched, most) = (done, 1),
            }
        };
        if done == 0 {
            out.truncate(begin);
            return 0;
        }
        self.unbatched = self.unbatched.saturating_sub(done);
        if let Some(refusal) = refusal {
            out.truncate(begin);
            out.error(&refusal);
        }
        done
    }

    /// Puts commands into a turn, and their answers behind the others. A script has a turn of its own, on another thread.
    pub(super) async fn fill(
        &mut self,
        mut turn: CommandBatch,
        mut serving: Serving,
        asked: &BatchInput<'_>,
        most: usize,
        out: &mut Replies,
    ) -> (CommandBatch, Serving, BatchOutcome) {
        if let BatchInput::Exec(_, watched) = asked {
            let has_heads = turn.is_of_bytes() && turn.is_in_one_piece();
            match Box::pin(self.is_any_created(watched, has_heads)).await {
                Ok(false) => {}
                Ok(true) => {
                    out.null_array();
                    return (turn, serving, (1, None, Effects::default()));
                }
                Err(error) => return (turn, serving, (0, Some(error.into()), Effects::default())),
            }
        }
        if !asked.any(needs_pool) {
            let (table, client) = (self.session.topic.name(), &mut self.session.client);
            let filled = fill(
                &self.inner,
                (table, client),
                (&mut turn, &mut serving),
                asked,
                most,
                out,
            );
            return (turn, serving, filled);
        }
        let table = self.session.topic.name().to_owned();
        let (command, transaction) = match asked {
            BatchInput::Commands(commands, first) => (Commands::one(commands.get(*first).to_vec()), None),
            BatchInput::Exec(queue, watched) => (
                Commands::default(),
                Some((MultiQueue::clone(queue), WatchedKeys::clone(watched))),
            ),
        };
        let writes = asked.any(|command| command.flags.contains(&"write"));
        Box::pin(self.run_in_script_pool(writes, out, move |inner, client, out| {
            let asked = match &transaction {
                Some((queue, watched)) => BatchInput::Exec(queue, watched),
                None => BatchInput::Commands(&command, 0),
            };
            let filled = fill(
                inner,
                (table.as_str(), client),
                (&mut turn, &mut serving),
                &asked,
                1,
                out,
            );
            (turn, serving, filled)
        }))
        .await
    }

    /// A turn is decided on, whose answers begin there: others hear of it.
    pub(super) fn announce(&mut self, effects: Effects, begin: usize) {
        let table = self.session.topic.name();
        self.published.add(begin, effects.messages);
        if self.swept != table && self.inner.authorizer.exists(table) {
            table.clone_into(&mut self.swept);
            sweep::look_after(&self.inner, table);
        }
    }

    /// Makes the topic, where a write may.
    pub(super) async fn make(&self) -> Result<(), String> {
        let topic = &self.session.topic;
        if !self.inner.creates {
            return Err(format!(
                "ERR topic '{}' does not exist and auto.create.topics.enable=false; create it with `weir topic create {0} \
                 --config cleanup.policy=compact --config kv.enable=true --config kv.value=bytes`",
                topic.name()
            ));
        }
        let authorizer = &self.inner.authorizer;
        let maker = self.visitor.as_ref().filter(|_| !authorizer.exists(topic.name()));
        if let Some(visitor) = maker {
            // It may have been deleted since the gate has seen it.
            let allowed = authorizer.of_table(visitor, Permission::Make, topic.name(), true);
            allowed.map_err(|denied| format!("NOPERM {denied}"))?;
            if !self.toll.may_make(1) {
                return Err(format!("ERR {MUTATION_QUOTA_EXCEEDED}"));
            }
        }
        let (ending, made) = match in_time(topic.make()).await {
            // It is made, and on other nodes.
            Ok(()) | Err(Error::Elsewhere(_)) => (Ending::Done, Ok(())),
            Err(error @ (Error::Timeout | Error::Unavailable(_))) => (Ending::Unknown, Err(told(&error))),
            Err(error) => return Err(told(&error)),
        };
        if let Some(visitor) = maker {
            authorizer.audit_event(visitor, CREATE_TABLE, topic.name(), None, ending);
        }
        made
    }
}

/// Has commands done in a turn of a client's table, so many at most.
fn fill(
    inner: &Inner,
    (table, client): (&str, &mut Client),
    (turn, serving): (&mut CommandBatch, &mut Serving),
    asked: &BatchInput<'_>,
    most: usize,
    out: &mut Replies,
) -> BatchOutcome {
    let mut context = inner.context(client);
    let mut rows = BatchRows::new(turn, table, &inner.subscriptions, &inner.scripts);
    let list_keys = keyspace::lister(inner, table);
    rows.list_keys = asked.any(needs_pool).then_some(&list_keys);
    rows.can_stage = true;
    rows.has_level_2 = inner.cluster.is_none() || has_level_2(&inner.node.image());
    let (commands, first) = match asked {
        BatchInput::Commands(commands, first) => (commands, *first),
        BatchInput::Exec(queue, watched) => {
            let pause = exec(&mut rows, queue, watched, &mut context, out);
            let pause = pause.and_then(|()| serving.serve(&mut rows, table)).err();
            return (usize::from(pause.is_none()), pause, rows.effects);
        }
    };
    if let Err(pause) = serving.serve(&mut rows, table) {
        return (0, Some(pause), rows.effects);
    }
    let (begin, mut done) = (out.len(), 0);
    while first + done < commands.len() && done < most && out.len() - begin < MUCH && rows.turn.bytes() < MUCH {
        let words = commands.get(first + done);
        let Ok(command) = Command::of(words) else { break };
        let begins_anew = || command.blocks() || needs_pool(command);
        if !matches!(command.does, Handler::Rows(_) | Handler::Talk(_)) || done > 0 && begins_anew() {
            break;
        }
        let result = match command.does {
            Handler::Rows(does) if words.len() > 2 && matches!(command.name, "mget" | "exists" | "touch") => {
                let reply = out.len();
                let read = rows.read_atomically(does, words, out);
                read.or_else(|halt| fail(halt, reply, out))
            }
            _ => one(&mut rows, command, words, &mut context, out),
        };
        if let Err(pause) = result {
            return (done, Some(pause), rows.effects);
        }
        done += 1;
        if serving.serve(&mut rows, table) != Ok(true) || !rows.effects.staged.is_empty() {
            break;
        }
    }
    (done, None, rows.effects)
}

/// Has one command done, unless it is for another turn. Of one that fails nothing stays but what its failure rests on.
fn one(
    rows: &mut BatchRows<'_>,
    command: &Command,
    words: &[Bytes],
    context: &mut ServerContext<'_>,
    out: &mut Replies,
) -> Result<(), BatchPause> {
    let begin = out.len();
    let done = match command.does {
        Handler::Rows(does) => rows.attempt(does, words, out),
        Handler::Talk(does) => does(context, words, out).and_then(|()| out.check_length(begin)),
        Handler::Whole(kind) => rows.attempt(redis_commands::keyspace::handler(kind), words, out),
        Handler::Flow(_) => {
            out.ok();
            Ok(())
        }
    };
    done.or_else(|halt| fail(halt, begin, out))
}

/// Answers an error in place of all from `begin` on, or passes a pause on.
fn fail(halt: Halt, begin: usize, out: &mut Replies) -> Result<(), BatchPause> {
    out.truncate(begin);
    match halt {
        Halt::Error(error) => out.error(&error),
        Halt::Pause(pause) => return Err(pause),
    }
    Ok(())
}

fn exec(
    rows: &mut BatchRows<'_>,
    queue: &MultiQueue,
    watched: &WatchedKeys,
    context: &mut ServerContext<'_>,
    out: &mut Replies,
) -> Result<(), BatchPause> {
    let begin = out.len();
    rows.hold_still(true);
    for (_, key, state) in &watched.keys {
        match (&mut *rows as &mut dyn Rows).state(key) {
            Ok(offset) if offset == state.offset() => {}
            Ok(_) => {
                out.null_array();
                return Ok(());
            }
            Err(halt) => return fail(halt, begin, out),
        }
    }
    out.array(queue.commands.len());
    let done = rows.atomically(|rows| {
        for (command, words) in &queue.commands {
            let reply = out.len();
            one(rows, command, words, context, out).map_err(Halt::Pause)?;
            // Which part of a transaction is applied must not depend on other clients.
            if out.bytes()[reply..]
                .strip_prefix(b"-")
                .is_some_and(|error| error.starts_with(OUT_OF_MEMORY.as_bytes()))
            {
                return Err(OUT_OF_MEMORY.into());
            }
            if out.len() - begin > MAX_BYTES {
                return Err("ERR transaction not applied: its replies would exceed 32 MiB; split it up".into());
            }
            out.check_length(begin)?;
        }
        Ok(())
    });
    done.or_else(|halt| fail(halt, begin, out))
}

/// The key of the head that a stored key may have.
pub(super) fn head_of(key: &[u8]) -> Option<Bytes> {
    Some(layout::head(key)).filter(|head| head.len() <= tables::MAX_KEY_BYTES)
}

/// Keys that are read next, and how many commands have them.
fn keys_of(asked: &BatchInput<'_>, escapes: bool, has_heads: bool) -> (Vec<Bytes>, usize) {
    let mut keys = Vec::new();
    let mut add = |command: &Command, words: &[Bytes]| {
        keys.extend(command.keys(words).map(|key| stored(key, escapes).into_owned()));
        keys.len() < READ_IN
    };
    let mut count = 1;
    match asked {
        BatchInput::Exec(queue, watched) => {
            queue.commands.iter().all(|(command, words)| add(command, words));
            keys.extend(watched.keys.iter().map(|(_, key, _)| key.clone()));
        }
        BatchInput::Commands(commands, first) => {
            let mut has_room =
                |number| Command::of(commands.get(number)).is_ok_and(|command| add(command, commands.get(number)));
            count = (*first..commands.len())
                .take_while(|number| has_room(*number))
                .count()
                .max(1);
        }
    }
    if escapes && has_heads {
        let heads: Vec<_> = keys.iter().filter_map(|key| head_of(key)).collect();
        keys.extend(heads);
    }
    (keys, count)
}

/// Has rows read on threads that may wait for the disk: then they are in memory. Answers their offsets.
pub(super) async fn read_in(topic: &Topic, keys: Vec<Bytes>) -> Result<Vec<Option<i64>>> {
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
        let failed = || Error::Unavailable("cannot read the rows; see the broker log".to_owned());
        offsets.extend(reading.await.unwrap_or_else(|_| Err(failed()))?);
    }
    Ok(offsets)
}
