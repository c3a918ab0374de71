//! Executes a batch of commands as one optimistic transaction, and retries it if a concurrent write changes what it has read.

use std::pin::pin;
use std::time::{Duration, Instant};

use bytes::Bytes;
use model::{Error, Result};
use tables::{BatchPause, CommandBatch, Topic, yield_now};
use weir_network::audit::Ending;
use weir_redis::batch_rows::{BatchRows, Effects};
use weir_redis::connections::is_listing;
use weir_redis::layout::{self, stored};
use weir_redis::memory::{Charge, OUT_OF_MEMORY};
use weir_redis::waiters::{Claim, Serving, Waiter};

use super::commands::{Command, Handler};
use super::failure::unknown_outcome;
use super::priority::{CONTENDED_SCRIPTS, STARVED_AFTER};
use super::reply::{MAX_BYTES, Replies};
use super::rows::{Halt, Rows, error_message};
use super::runner::{
    BatchInput, COMMAND_TIMEOUT, MAX_BATCH_BYTES, PendingReplies, Runner, TOO_LARGE, TOO_MANY_CONFLICTS,
    notify_served_waiters, with_timeout,
};
use super::script_pool::needs_pool;
use super::server_commands::{Client, ServerContext};
use super::session::MultiQueue;
use super::watched::WatchedKeys;
use super::{GatewayState, keyspace, staged, sweep};
use crate::authorizer::{CREATE_TABLE, MUTATION_QUOTA_EXCEEDED, Permission};
use weir_redis::parse::Commands;

/// Maximum uncached keys loaded at a time.
const MAX_PREFETCH_KEYS: usize = 256;
const PREFETCH_THREADS: usize = 8;
/// No script joins a batch that has run this long, because it would have too little of the inline time limit left.
const SCRIPT_JOIN_LIMIT: Duration = Duration::from_millis(1);

const LOADING: &str = "LOADING the table is still being loaded from its log; retry shortly";

/// How many commands a batch executed, why it stopped, and their side effects.
type BatchOutcome = (usize, Option<BatchPause>, Effects);

impl Runner {
    /// Runs up to `at_most` commands as one batch and returns how many ran. Returns 0 if they must be forwarded to
    /// another node.
    pub(super) async fn run_batch(&mut self, input: &BatchInput<'_>, at_most: usize, out: &mut Replies) -> usize {
        self.run_batch_for_waiter(None, input, at_most, out).await
    }

    /// Like [`Self::run_batch`], but first serves the keys that `waiter` is blocked on.
    pub(super) async fn run_batch_for_waiter(
        &mut self,
        waiter: Option<&Waiter>,
        input: &BatchInput<'_>,
        at_most: usize,
        out: &mut Replies,
    ) -> usize {
        let (begin, mut started) = (out.len(), None);
        let (mut may_wait, mut is_wide) = (false, false);
        let mut limit = if self.unbatched > 0 { 1 } else { at_most };
        let (mut priority, mut is_starved) = (None, false);
        let (mut in_pool, mut has_script) = (false, false);
        if input.any_command(needs_pool) {
            (in_pool, has_script) = (
                input.any_command(Command::is_slow),
                input.any_command(Command::is_script),
            );
        }
        // A pipeline of scripts must not keep the thread from its other connections.
        if has_script && !out.is_empty() {
            yield_now().await;
        }
        let (done, failure) = loop {
            let is_contended = has_script && !is_wide && self.contended_scripts > 0;
            // In the pool, a command could block the table for seconds.
            if in_pool {
                priority = None;
            } else if is_starved || is_contended {
                self.contended_scripts -= u32::from(is_contended);
                let table = self.session.topic.name();
                priority = Box::pin(self.inner.priorities.keep_or_acquire(table, priority.take())).await;
            }
            if priority.is_none() && self.inner.priorities.is_any_held() {
                Box::pin(self.inner.priorities.wait_for_holders(self.session.topic.name())).await;
            }
            out.truncate(begin);
            let read_uncommitted = !self.uncommitted.is_empty();
            let (topic, is_clustered) = (&self.session.topic, self.forwarder.is_some());
            let beginning = async {
                let led = match is_clustered {
                    true => Some(topic.led_now().await?),
                    false => None,
                };
                Ok((led, topic.turn(read_uncommitted, may_wait).await?))
            };
            let beginning = self.timer.with_timeout(pin!(beginning)).await;
            let (led, batch) = match beginning {
                Ok((led, batch)) if is_wide => (led, batch.wide()),
                Ok(started) => started,
                Err(Error::Elsewhere(_)) => break (0, None),
                Err(Error::Timeout) => break (1, Some(LOADING.to_owned())),
                Err(error) => break (1, Some(error_message(&error))),
            };
            let serving = waiter.map_or_else(|| Serving::new(&self.inner.waiters), Serving::for_waiter);
            let (mut batch, mut serving, (done, pause, mut effects)) =
                self.execute(batch, serving, input, limit, in_pool, out).await;
            self.read_uncommitted |= read_uncommitted && done > 0;
            if read_uncommitted && !self.read_uncommitted {
                // No reply needs settling, and an idle session must not keep a removed table alive.
                self.session.topic.discard_dirty_reads();
            }
            if let Some(led) = led.filter(|_| done > 0 && batch.has_untracked_reads()) {
                self.leadership.get_or_insert_default().add(led);
            }
            if done == 0 {
                priority = None;
                let failure = match pause {
                    Some(BatchPause::Cold) if started.get_or_insert_with(Instant::now).elapsed() < COMMAND_TIMEOUT => {
                        let (keys, commands) = keys_to_prefetch(input, batch.is_of_bytes(), batch.is_in_one_piece());
                        let read = prefetch(&self.session.topic, keys).await;
                        if let Err(error) = read
                            && may_wait
                        {
                            break (1, Some(error_message(&error)));
                        }
                        in_pool |= has_script;
                        (may_wait, limit) = (true, limit.min(commands));
                        continue;
                    }
                    Some(BatchPause::Cold) => error_message(&Error::Timeout),
                    Some(BatchPause::Refused(Error::Elsewhere(_))) => break (0, None),
                    Some(BatchPause::Refused(error)) => error_message(&error),
                    Some(BatchPause::NoTopic) => match Box::pin(self.create_topic()).await {
                        Ok(()) => continue,
                        Err(failure) => failure,
                    },
                    // Retries the single command or transaction as a cross-partition batch.
                    Some(BatchPause::Elsewhere) => {
                        (is_wide, limit) = (true, 1);
                        continue;
                    }
                    // The script has reached a limit for running inline.
                    Some(BatchPause::Full) if has_script && !in_pool => {
                        in_pool = true;
                        continue;
                    }
                    _ => TOO_LARGE.to_owned(),
                };
                break (1, Some(failure));
            }
            let claims = serving.take_claims();
            if batch.is_empty() {
                notify_served_waiters(claims, Ok(()));
                self.apply_side_effects(effects, begin);
                break (done, None);
            }
            // Scripts tend to write the same collections, such as a queue. In a shared batch all but one would run again.
            if started.is_none() && (!has_script || effects.heads.is_empty()) {
                batch.share_batch();
            }
            // The writes stay in memory until they are appended.
            let (writes, staged) = (Charge::default(), effects.staged.records.iter());
            writes.set(
                batch.bytes()
                    + staged
                        .map(|it| size_of_val(it) + it.0.len() + it.1.len())
                        .sum::<usize>(),
            );
            let appended = match std::mem::take(&mut effects.staged) {
                records if records.is_empty() => self.timer.with_timeout(pin!(batch.decide())).await,
                records => {
                    started.get_or_insert_with(Instant::now);
                    Box::pin(staged::commit(&self.session.topic, batch, records)).await
                }
            };
            let claims = match &appended {
                Ok(Some(_)) => claims,
                _ => {
                    claims.into_iter().for_each(Claim::release);
                    Vec::new()
                }
            };
            match appended {
                Ok(Some(commit)) => {
                    serving.wake_missed(self.session.topic.name(), &effects.heads);
                    self.apply_side_effects(effects, begin);
                    self.uncommitted.push(PendingReplies {
                        range: begin..out.len(),
                        count: done,
                        commit,
                        claims,
                    });
                    break (done, None);
                }
                // Conflict: a concurrent write changed a row that the batch read.
                Ok(None) if started.get_or_insert_with(Instant::now).elapsed() < COMMAND_TIMEOUT => {
                    if has_script && !effects.heads.is_empty() {
                        self.contended_scripts = CONTENDED_SCRIPTS;
                    }
                    is_starved = started.is_some_and(|started| started.elapsed() > STARVED_AFTER);
                    yield_now().await;
                }
                Ok(None) => break (1, Some(TOO_MANY_CONFLICTS.to_owned())),
                Err(error @ (Error::Timeout | Error::Unavailable(_))) if is_wide => {
                    break (1, Some(unknown_outcome(error)));
                }
                Err(Error::Elsewhere(_)) => break (0, None),
                Err(error) if done == 1 => break (1, Some(error_message(&error))),
                Err(_) => (self.unbatched, limit) = (done, 1),
            }
        };
        if done == 0 {
            out.truncate(begin);
            return 0;
        }
        self.unbatched = self.unbatched.saturating_sub(done);
        if let Some(failure) = failure {
            out.truncate(begin);
            out.error(&failure);
        }
        done
    }

    /// Executes commands against `batch` and appends their replies to `out`. With `in_pool`, executes one command
    /// or transaction in the script pool.
    pub(super) async fn execute(
        &mut self,
        mut batch: CommandBatch,
        mut serving: Serving,
        input: &BatchInput<'_>,
        limit: usize,
        in_pool: bool,
        out: &mut Replies,
    ) -> (CommandBatch, Serving, BatchOutcome) {
        if let BatchInput::Exec(_, watched) = input {
            let has_heads = batch.is_of_bytes() && batch.is_in_one_piece();
            match Box::pin(self.was_absent_key_created(watched, has_heads)).await {
                Ok(false) => {}
                Ok(true) => {
                    out.null_array();
                    return (batch, serving, (1, None, Effects::default()));
                }
                Err(error) => return (batch, serving, (0, Some(error.into()), Effects::default())),
            }
        }
        if !in_pool {
            let (table, client) = (self.session.topic.name(), &mut self.session.client);
            let outcome = execute_commands(
                &self.inner,
                (table, client),
                (&mut batch, &mut serving),
                input,
                limit,
                in_pool,
                out,
            );
            return (batch, serving, outcome);
        }
        let table = self.session.topic.name().to_owned();
        let (command, transaction) = match input {
            BatchInput::Commands(commands, first) => (Commands::single(commands.get(*first).to_vec()), None),
            BatchInput::Exec(queue, watched) => (
                Commands::default(),
                Some((MultiQueue::clone(queue), WatchedKeys::clone(watched))),
            ),
        };
        let writes = input.any_command(|command| command.flags.contains(&"write"));
        Box::pin(self.run_in_script_pool(writes, out, move |inner, client, out| {
            let input = match &transaction {
                Some((queue, watched)) => BatchInput::Exec(queue, watched),
                None => BatchInput::Commands(&command, 0),
            };
            let outcome = execute_commands(
                inner,
                (table.as_str(), client),
                (&mut batch, &mut serving),
                &input,
                1,
                in_pool,
                out,
            );
            (batch, serving, outcome)
        }))
        .await
    }

    /// After a batch is accepted, queues its Pub/Sub messages and registers the table with the sweeper. `begin` is the
    /// position of the batch's replies.
    pub(super) fn apply_side_effects(&mut self, effects: Effects, begin: usize) {
        let table = self.session.topic.name();
        self.published.add(begin, effects.messages);
        if self.swept_table != table && self.inner.authorizer.topic_exists(table) {
            table.clone_into(&mut self.swept_table);
            sweep::register(&self.inner, table);
        }
    }

    /// Auto-creates the selected table's topic, if settings, ACLs and quotas allow it.
    pub(super) async fn create_topic(&self) -> Result<(), String> {
        let topic = &self.session.topic;
        if !self.inner.auto_create {
            return Err(format!(
                "ERR topic '{}' does not exist and auto.create.topics.enable=false; create it with `weir topic create {0} \
                 --config cleanup.policy=compact --config kv.enable=true --config kv.value=bytes`",
                topic.name()
            ));
        }
        let authorizer = &self.inner.authorizer;
        let creator = self.caller.as_ref().filter(|_| !authorizer.topic_exists(topic.name()));
        if let Some(caller) = creator {
            // The topic may have been deleted since the command was authorized.
            let allowed = authorizer.check_table(caller, Permission::CreateStrict, topic.name(), true);
            allowed.map_err(|denied| format!("NOPERM {denied}"))?;
            if !self.throttle.may_make(1) {
                return Err(format!("ERR {MUTATION_QUOTA_EXCEEDED}"));
            }
        }
        let (ending, result) = match with_timeout(topic.make()).await {
            // `Elsewhere` means that the topic was created, on other nodes.
            Ok(()) | Err(Error::Elsewhere(_)) => (Ending::Done, Ok(())),
            Err(error @ (Error::Timeout | Error::Unavailable(_))) => (Ending::Unknown, Err(error_message(&error))),
            Err(error) => return Err(error_message(&error)),
        };
        if let Some(caller) = creator {
            authorizer.audit_event(caller, CREATE_TABLE, topic.name(), None, ending);
        }
        result
    }
}

/// Executes up to `limit` commands against `batch`.
fn execute_commands(
    inner: &GatewayState,
    (table, client): (&str, &mut Client),
    (batch, serving): (&mut CommandBatch, &mut Serving),
    input: &BatchInput<'_>,
    limit: usize,
    in_pool: bool,
    out: &mut Replies,
) -> BatchOutcome {
    let mut context = inner.context(client);
    let mut rows = BatchRows::new(batch, table, &inner.subscriptions, &inner.scripts);
    let list_keys = keyspace::key_lister(inner, table);
    rows.list_keys = in_pool.then_some(&list_keys);
    rows.is_inline = !in_pool;
    rows.can_stage = true;
    let (commands, first) = match input {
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
    while first + done < commands.len()
        && done < limit
        && out.len() - begin < MAX_BATCH_BYTES
        && rows.turn.bytes() < MAX_BATCH_BYTES
    {
        let args = commands.get(first + done);
        let Ok(command) = Command::of(args) else { break };
        let is_late_script = || command.is_script() && rows.began().elapsed() > SCRIPT_JOIN_LIMIT;
        let needs_new_batch = || command.blocks() || command.is_slow() || is_late_script() || is_listing(command, args);
        if !matches!(command.does, Handler::Rows(_) | Handler::Talk(_)) || done > 0 && needs_new_batch() {
            break;
        }
        let result = match command.does {
            Handler::Rows(handler) if args.len() > 2 && matches!(command.name, "mget" | "exists" | "touch") => {
                let reply = out.len();
                let read = rows.read_atomically(handler, args, out);
                read.or_else(|halt| reply_error_or_pause(halt, reply, out))
            }
            _ => execute_one(&mut rows, command, args, &mut context, out),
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

/// Executes one command, or returns why it must wait for another batch. A failed command's writes are rolled back, but
/// its reads are still validated.
fn execute_one(
    rows: &mut BatchRows<'_>,
    command: &Command,
    args: &[Bytes],
    context: &mut ServerContext<'_>,
    out: &mut Replies,
) -> Result<(), BatchPause> {
    let begin = out.len();
    let done = match command.does {
        Handler::Rows(handler) => rows.attempt(handler, args, out),
        Handler::Talk(handler) => handler(context, args, out).and_then(|()| out.check_length(begin)),
        Handler::Whole(kind) => rows.attempt(weir_redis::keyspace::handler(kind), args, out),
        Handler::Flow(_) => {
            out.ok();
            Ok(())
        }
    };
    done.or_else(|halt| reply_error_or_pause(halt, begin, out))
}

/// Replaces the replies from `begin` on with the error, or propagates a pause.
fn reply_error_or_pause(halt: Halt, begin: usize, out: &mut Replies) -> Result<(), BatchPause> {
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
            Err(halt) => return reply_error_or_pause(halt, begin, out),
        }
    }
    out.array(queue.commands.len());
    let done = rows.atomically(|rows| {
        for (command, args) in &queue.commands {
            let reply = out.len();
            execute_one(rows, command, args, context, out).map_err(Halt::Pause)?;
            // Running out of memory aborts the whole transaction. Otherwise other clients' memory use would decide
            // which of its commands are applied.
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
    done.or_else(|halt| reply_error_or_pause(halt, begin, out))
}

/// The key of the collection head record for `key`, or `None` if it would be too long.
pub(super) fn collection_head_key(key: &[u8]) -> Option<Bytes> {
    Some(layout::head(key)).filter(|head| head.len() <= tables::MAX_KEY_BYTES)
}

/// The keys that the next commands read, and the number of commands covered.
fn keys_to_prefetch(input: &BatchInput<'_>, escapes: bool, has_heads: bool) -> (Vec<Bytes>, usize) {
    let mut keys = Vec::new();
    let mut add = |command: &Command, args: &[Bytes]| {
        keys.extend(command.keys(args).map(|key| stored(key, escapes).into_owned()));
        keys.len() < MAX_PREFETCH_KEYS
    };
    let mut count = 1;
    match input {
        BatchInput::Exec(queue, watched) => {
            queue.commands.iter().all(|(command, args)| add(command, args));
            keys.extend(watched.keys.iter().map(|(_, key, _)| key.clone()));
        }
        BatchInput::Commands(commands, first) => {
            let mut fits =
                |number| Command::of(commands.get(number)).is_ok_and(|command| add(command, commands.get(number)));
            count = (*first..commands.len())
                .take_while(|number| fits(*number))
                .count()
                .max(1);
        }
    }
    if escapes && has_heads {
        let heads: Vec<_> = keys.iter().filter_map(|key| collection_head_key(key)).collect();
        keys.extend(heads);
    }
    (keys, count)
}

/// Loads rows into memory on blocking threads, and returns their offsets.
pub(super) async fn prefetch(topic: &Topic, keys: Vec<Bytes>) -> Result<Vec<Option<i64>>> {
    let per_thread = keys.len().div_ceil(PREFETCH_THREADS).max(1);
    let reading = keys.chunks(per_thread).map(|keys| {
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
