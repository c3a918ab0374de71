//! Authentication (`AUTH`, if the listener uses SASL) and the ACL checks for the selected table.
//!
//! Invariant: the runner receives only authorized commands, in groups within which neither the user nor the table changes.

use std::sync::Arc;

use bytes::Bytes;
use weir_network::authentication::{Caller, Credential, IncomingConnection};
use weir_network::authorization::STALE_ACLS;

use super::commands::{Command, Handler, SessionCommand};
use super::reply::Replies;
use super::rows::Halt;
use super::runner::Runner;
use super::server_commands;
use crate::TableAuthorizer;
use crate::authorizer::{BLIND_WRITE, Denied, Permission, READ_WRITE};
use weir_redis::parse::Commands;

/// Maximum pipelined commands authorized ahead of execution.
const MAX_PREAUTHORIZED_COMMANDS: usize = 1_000;
const NO_AUTH: &str = "NOAUTH Authentication required.";
const WRONG_PASSWORD: &str = "WRONGPASS invalid username-password pair or user is disabled.";
/// The user name that clients send if they are configured with only a password.
const DEFAULT_USER: &[u8] = b"default";

/// Authenticates one connection and authorizes its commands before the runner executes them.
pub(super) struct AccessControl {
    connection: IncomingConnection,
    authorizer: Arc<TableAuthorizer>,
    caller: Option<Caller>,
}

impl AccessControl {
    /// Returns `None` if the connection needs neither authentication nor ACL checks.
    pub(super) fn new(connection: &IncomingConnection, authorizer: &Arc<TableAuthorizer>) -> Option<Self> {
        let caller = connection.implicit_caller();
        caller
            .as_ref()
            .is_none_or(|caller| caller.has_logged_in() || authorizer.acls_apply_to(caller))
            .then(|| AccessControl {
                connection: connection.clone(),
                authorizer: authorizer.clone(),
                caller,
            })
    }

    /// The authenticated caller, if any.
    pub(super) fn caller(&self) -> Option<&Caller> {
        self.caller.as_ref()
    }

    /// Whether the caller may still receive Pub/Sub messages from `table`.
    pub(super) fn may_receive_messages(&self, table: &str) -> bool {
        let caller = self.caller.as_ref().filter(|caller| caller.holds());
        let authorizer = &self.authorizer;
        caller.is_some_and(|caller| {
            !authorizer.cannot_authorize(caller)
                && authorizer.check_table(caller, Permission::Read, table, true).is_ok()
        })
    }

    pub(super) fn is_authenticated(&self) -> bool {
        self.caller.is_some()
    }

    /// Authorizes and runs one or more commands, starting at `first`. Returns the index of the next command.
    pub(super) async fn authorize_and_run(
        &mut self,
        runner: &mut Runner,
        commands: &mut Commands,
        first: usize,
        out: &mut Replies,
    ) -> usize {
        let authorized = match self.log_in(runner, commands.get(first), out).await {
            Ok(true) => return first + 1,
            Ok(false) => self.authorize(runner, commands, first),
            Err(halt) => Err(halt),
        };
        match authorized {
            Ok(count) => {
                commands.set_limit(Some(first + count));
                let next = runner.run(commands, first, out).await;
                commands.set_limit(None);
                next
            }
            Err(halt) => {
                runner.session.watched.is_incomplete |= commands.get(first)[0].eq_ignore_ascii_case(b"watch");
                // If a blocked command was served before its permission was revoked, the popped element must still be
                // delivered.
                if !runner.stop_waiting(out).await {
                    runner.reject_command(halt, out);
                }
                first + 1
            }
        }
    }

    /// Handles `AUTH` and `HELLO ... AUTH`. Returns false for any other command.
    async fn log_in(&mut self, runner: &mut Runner, args: &[Bytes], out: &mut Replies) -> Result<bool, Halt> {
        let Some(Login { credential, hello }) = Login::parse(args).filter(|_| self.connection.requires_login()) else {
            return Ok(false);
        };
        if runner.session.queue.is_some() {
            return Err("ERR Command not allowed inside a transaction".into());
        }
        self.caller = Some(self.connection.log_in(credential).await.ok_or(WRONG_PASSWORD)?);
        runner.caller.clone_from(&self.caller);
        match hello {
            Some(args) => runner.run_server_command(server_commands::hello, &args, out),
            None => out.ok(),
        }
        runner.update_client_list(out.is_3);
        Ok(true)
    }

    /// Returns how many commands, starting at `first`, are authorized and can run together. Fails if the first is
    /// denied.
    fn authorize(&mut self, runner: &mut Runner, commands: &Commands, first: usize) -> Result<usize, Halt> {
        let args = commands.get(first);
        let Some(caller) = self.caller.as_ref().filter(|caller| caller.holds()) else {
            return if args[0].eq_ignore_ascii_case(b"quit") {
                Ok(1)
            } else {
                Err(NO_AUTH.into())
            };
        };
        if self.authorizer.has_stale_acls_for(caller) {
            return Err(Halt::Error(format!("TRYAGAIN {STALE_ACLS}").into()));
        }
        let no_perm = |denied: Denied| Halt::Error(format!("NOPERM {denied}").into());
        let (command, topic) = (Command::of(args)?, runner.session.topic.name());
        let mut granted = Vec::new();
        let mut grant = |needs: &[Permission], audit: bool| -> Result<(), Denied> {
            for need in needs {
                if !granted.contains(need) {
                    self.authorizer.check_table(caller, *need, topic, audit)?;
                    granted.push(*need);
                }
            }
            Ok(())
        };
        match command.does {
            Handler::Flow(SessionCommand::Select) => {
                let selected = runner.inner.topic(&String::from_utf8_lossy(&args[1]));
                self.authorizer
                    .check_table(caller, Permission::Describe, selected.name(), true)
                    .map_err(no_perm)?;
                return Ok(1);
            }
            Handler::Flow(SessionCommand::Reset) => {
                self.caller = self.connection.implicit_caller();
                runner.caller.clone_from(&self.caller);
                return Ok(1);
            }
            // ACLs may have changed since the commands were queued.
            Handler::Flow(SessionCommand::Exec) => {
                let queue = runner.session.queue.iter().filter(|queue| !queue.is_aborted);
                let mut queued = queue.flat_map(|queue| &queue.commands);
                if queued.any(|(command, args)| grant(required_permissions(command, args), true).is_err()) {
                    runner.abort_multi();
                }
                return Ok(1);
            }
            _ => grant(required_permissions(command, args), true).map_err(no_perm)?,
        }
        let mut can_join = |args: &[Bytes]| {
            Command::of(args).is_ok_and(|command| {
                !matches!(command.name, "select" | "reset" | "exec" | "hello" | "auth")
                    && grant(required_permissions(command, args), false).is_ok()
            })
        };
        let following = first + 1..commands.len().min(first + MAX_PREAUTHORIZED_COMMANDS);
        Ok(1 + following.take_while(|index| can_join(commands.get(*index))).count())
    }
}

/// The permissions that a command requires on the selected table.
fn required_permissions(command: &Command, args: &[Bytes]) -> &'static [Permission] {
    let reads_row = |arg: &Bytes| {
        [&b"nx"[..], b"xx", b"get"]
            .iter()
            .any(|option| arg.eq_ignore_ascii_case(option))
    };
    match (command.does, command.name) {
        (Handler::Rows(_), "set") if !args[3..].iter().any(reads_row) => BLIND_WRITE,
        (Handler::Rows(_), "setex" | "psetex" | "mset" | "del" | "unlink") => BLIND_WRITE,
        (_, "flushdb") => &[Permission::Delete],
        // FLUSHALL authorizes each table itself.
        (_, "flushall") => &[],
        (_, "publish") => &[Permission::Write],
        // All tables share the script cache.
        (_, "script") if args[1].eq_ignore_ascii_case(b"flush") => &[Permission::Read, Permission::Write],
        (_, "script" | "pubsub") | (Handler::Flow(SessionCommand::Subscribe(_)), _) => &[Permission::Read],
        (Handler::Rows(_), _) if !command.flags.contains(&"readonly") => READ_WRITE,
        (Handler::Rows(_) | Handler::Whole(_) | Handler::Flow(SessionCommand::Watch), _) => &[Permission::Read],
        (Handler::Talk(_) | Handler::Flow(_), _) => &[],
    }
}

/// A parsed `AUTH` or `HELLO ... AUTH` command.
struct Login {
    credential: Credential,
    /// The arguments of `HELLO`, without the `AUTH` option.
    hello: Option<Vec<Bytes>>,
}

impl Login {
    fn parse(args: &[Bytes]) -> Option<Self> {
        let is = |arg: &Bytes, name: &str| arg.eq_ignore_ascii_case(name.as_bytes());
        let (user, secret, hello): (&[u8], _, _) = match args {
            [name, secret] if is(name, "auth") => (DEFAULT_USER, secret, None),
            [name, user, secret] if is(name, "auth") => (user, secret, None),
            [name, ..] if is(name, "hello") => {
                // The only other option, SETNAME, takes one argument.
                let at = (2..args.len()).step_by(2).find(|at| is(&args[*at], "auth"))?;
                let ([_, user, secret], rest) = args[at..].split_first_chunk()?;
                (user, secret, Some([&args[..at], rest].concat()))
            }
            _ => return None,
        };
        let text = |arg: &[u8]| String::from_utf8_lossy(arg).into_owned();
        // A JSON Web Token has three parts, and the first begins with `{"`.
        let is_token =
            user == DEFAULT_USER && secret.starts_with(b"ey") && secret.split(|byte| *byte == b'.').count() == 3;
        let credential = match is_token {
            true => Credential::Bearer(text(secret)),
            false => Credential::Password(text(user), text(secret)),
        };
        Some(Login { credential, hello })
    }
}
