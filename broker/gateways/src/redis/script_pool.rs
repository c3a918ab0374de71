//! Runs slow scripts and commands on the blocking pool: they can take seconds, and the connection threads also serve Kafka clients.

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::Semaphore;

use super::GatewayState;
use super::commands::{Command, ServerHandler};
use super::reply::Replies;
use super::rows::Done;
use super::runner::{BatchInput, Runner};
use super::server_commands::Client;
use crate::authorizer::Permission;
use crate::service::acquire_with_memory;

/// Permits for concurrent scripts: one per core, and at least two. Read-only users have a separate set of the same size, so they cannot
/// delay scripts that write.
pub(super) struct ScriptPool {
    writer_permits: Arc<Semaphore>,
    reader_permits: Arc<Semaphore>,
}

impl Default for ScriptPool {
    fn default() -> Self {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let script_pool = || Arc::new(Semaphore::new(cores.max(2)));
        ScriptPool {
            writer_permits: script_pool(),
            reader_permits: script_pool(),
        }
    }
}

/// Whether a command can keep its thread for seconds.
pub(super) fn needs_pool(command: &Command) -> bool {
    command.is_slow() || command.is_script()
}

impl BatchInput<'_> {
    /// Whether the first command, or any command of a transaction, satisfies `test`.
    pub(super) fn any_command(&self, test: impl Fn(&Command) -> bool) -> bool {
        match self {
            BatchInput::Commands(commands, first) => Command::of(commands.get(*first)).is_ok_and(test),
            BatchInput::Exec(queue, _) => queue.commands.iter().any(|(command, _)| test(command)),
        }
    }
}

impl Runner {
    /// Waits for a permit, runs `work` on a blocking thread, and appends its replies to `out`. `writes` says whether
    /// the command requires write permission.
    pub(super) async fn run_in_script_pool<T: Send + 'static>(
        &mut self,
        writes: bool,
        out: &mut Replies,
        work: impl FnOnce(&GatewayState, &mut Client, &mut Replies) -> T + Send + 'static,
    ) -> T {
        let (inner, mut client) = (self.inner.clone(), self.session.client.clone());
        let mut replies = Replies::default();
        replies.is_3 = out.is_3;
        let permit = acquire_with_memory(&self.script_permits(writes), self.responses.as_ref()).await;
        let task = tokio::task::spawn_blocking(move || {
            let done = work(&inner, &mut client, &mut replies);
            drop(permit);
            (done, client, replies)
        });
        match task.await {
            Ok((done, client, replies)) => {
                self.session.client = client;
                match out.is_empty() && out.is_3 == replies.is_3 {
                    true => *out = replies,
                    false => out.append(replies.bytes()),
                }
                done
            }
            Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
            // The runtime is shutting down and will drop this task.
            Err(_) => std::future::pending().await,
        }
    }

    fn script_permits(&self, writes: bool) -> Arc<Semaphore> {
        let (authorizer, script_pool) = (&self.inner.authorizer, &self.inner.script_pool);
        let is_read_only = match self.caller.as_ref().filter(|caller| authorizer.acls_apply_to(caller)) {
            Some(caller) => !authorizer.allows(caller, Permission::Write, self.session.topic.name()),
            // A forwarded command carries no user, so the command's own flag decides.
            None => self.session.is_forwarded && !writes,
        };
        match is_read_only {
            true => script_pool.reader_permits.clone(),
            false => script_pool.writer_permits.clone(),
        }
    }

    /// Runs a slow server command, such as `SCRIPT`, in the script pool.
    pub(super) async fn run_slow_server_command(
        &mut self,
        handler: ServerHandler,
        args: &[Bytes],
        out: &mut Replies,
    ) -> Done {
        let args = args.to_vec();
        self.run_in_script_pool(false, out, move |inner, client, out| {
            handler(&mut inner.context(client), &args, out)
        })
        .await
    }
}
