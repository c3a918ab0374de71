//! Runs Lua and other slow commands on the blocking pool: they can take seconds, and the connection threads also serve Kafka clients.

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::Semaphore;

use super::Inner;
use super::commands::{Command, ServerHandler};
use super::reply::Replies;
use super::rows::Done;
use super::runner::{BatchInput, Runner};
use super::server_commands::Client;
use crate::authorizer::Permission;
use crate::service::acquire_with_room;

/// Permits for concurrent scripts: one per core, and at least two. Read-only users have a separate set of the same size, so they cannot
/// delay scripts that write.
pub(super) struct ScriptPool {
    of_writers: Arc<Semaphore>,
    of_readers: Arc<Semaphore>,
}

impl Default for ScriptPool {
    fn default() -> Self {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let script_pool = || Arc::new(Semaphore::new(cores.max(2)));
        ScriptPool {
            of_writers: script_pool(),
            of_readers: script_pool(),
        }
    }
}

/// Whether a command can keep its thread for seconds: it runs Lua, lists keys, or processes whole collections.
pub(super) fn needs_pool(command: &Command) -> bool {
    let is_slow = matches!(
        command.name,
        "script" | "copy" | "sort" | "sort_ro" | "lcs" | "zunion" | "zinter" | "zdiff"
    );
    is_slow || command.is_script() || command.lists_keys() || command.name.ends_with("store")
}

impl BatchInput<'_> {
    /// Whether the first command, or any command of a transaction, passes a test.
    pub(super) fn any(&self, test: impl Fn(&Command) -> bool) -> bool {
        match self {
            BatchInput::Commands(commands, first) => Command::of(commands.get(*first)).is_ok_and(test),
            BatchInput::Exec(queue, _) => queue.commands.iter().any(|(command, _)| test(command)),
        }
    }
}

impl Runner {
    /// Has work done on another thread once there is a place, and puts its answers behind the others. `writes`: it takes the right to.
    pub(super) async fn run_in_script_pool<T: Send + 'static>(
        &mut self,
        writes: bool,
        out: &mut Replies,
        work: impl FnOnce(&Inner, &mut Client, &mut Replies) -> T + Send + 'static,
    ) -> T {
        let (inner, mut client) = (self.inner.clone(), self.session.client.clone());
        let mut answers = Replies::default();
        answers.is_3 = out.is_3;
        let place = acquire_with_room(&self.script_pool(writes), self.responses.as_ref()).await;
        let working = tokio::task::spawn_blocking(move || {
            let done = work(&inner, &mut client, &mut answers);
            drop(place);
            (done, client, answers)
        });
        match working.await {
            Ok((done, client, answers)) => {
                self.session.client = client;
                match out.is_empty() && out.is_3 == answers.is_3 {
                    true => *out = answers,
                    false => out.append(answers.bytes()),
                }
                done
            }
            Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
            // The runtime ends, and this task with it.
            Err(_) => std::future::pending().await,
        }
    }

    fn script_pool(&self, writes: bool) -> Arc<Semaphore> {
        let (authorizer, script_pool) = (&self.inner.authorizer, &self.inner.script_pool);
        let only_reads = match self.visitor.as_ref().filter(|visitor| authorizer.restricts(visitor)) {
            Some(visitor) => {
                (authorizer.of_table(visitor, Permission::Write, self.session.topic.name(), false)).is_err()
            }
            // Another node does not say for whom it asks.
            None => self.session.is_forwarded && !writes,
        };
        match only_reads {
            true => script_pool.of_readers.clone(),
            false => script_pool.of_writers.clone(),
        }
    }

    /// Answers `SCRIPT`.
    pub(super) async fn run_in_pool(&mut self, does: ServerHandler, words: &[Bytes], out: &mut Replies) -> Done {
        let words = words.to_vec();
        self.run_in_script_pool(false, out, move |inner, client, out| {
            does(&mut inner.context(client), &words, out)
        })
        .await
    }
}
