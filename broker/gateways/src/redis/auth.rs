//! Authentication (`AUTH`, if the listener uses SASL) and the ACL checks for the selected table.
//!
//! Invariant: the runner receives only authorized commands, in groups within which neither the user nor the table changes.

use std::sync::Arc;

use bytes::Bytes;
use weir_network::authentication::{Caller, Credential, IncomingConnection};
use weir_network::authorization::STALE_ACLS;

use super::commands::{Command, Handler, SessionCommand};
use super::parse::Commands;
use super::reply::Replies;
use super::rows::Halt;
use super::runner::Runner;
use super::server_commands;
use crate::TableAuthorizer;
use crate::authorizer::{Denied, Permission, TO_CHANGE, TO_PUT};

/// So many commands are looked at before they are done.
const MAX_AHEAD: usize = 1_000;
const NO_AUTH: &str = "NOAUTH Authentication required.";
const WRONG: &str = "WRONGPASS invalid username-password pair or user is disabled.";
/// Whom clients name that were given only a password.
const DEFAULT_USER: &[u8] = b"default";

/// Authenticates one connection and authorizes its commands before the runner executes them.
pub(super) struct AccessControl {
    guest: IncomingConnection,
    authorizer: Arc<TableAuthorizer>,
    visitor: Option<Caller>,
}

impl AccessControl {
    /// `None` where everybody may do everything.
    pub(super) fn new(guest: &IncomingConnection, authorizer: &Arc<TableAuthorizer>) -> Option<Self> {
        let visitor = guest.as_it_comes();
        visitor
            .as_ref()
            .is_none_or(|visitor| authorizer.restricts(visitor))
            .then(|| AccessControl {
                guest: guest.clone(),
                authorizer: authorizer.clone(),
                visitor,
            })
    }

    /// Who is let in.
    pub(super) fn visitor(&self) -> Option<&Caller> {
        self.visitor.as_ref()
    }

    /// Whether the messages of a table's channels may still be sent.
    pub(super) fn lets_hear(&self, table: &str) -> bool {
        let visitor = self.visitor.as_ref().filter(|visitor| visitor.holds());
        visitor.is_some_and(|visitor| self.authorizer.of_table(visitor, Permission::Read, table, true).is_ok())
    }

    /// Whether somebody is let in.
    pub(super) fn is_open(&self) -> bool {
        self.visitor.is_some()
    }

    /// Answers some commands from `first` on, or has them answered. Tells which one is next.
    pub(super) async fn run(
        &mut self,
        runner: &mut Runner,
        commands: &mut Commands,
        first: usize,
        out: &mut Replies,
    ) -> usize {
        let passed = match self.log_in(runner, commands.get(first), out).await {
            Ok(true) => return first + 1,
            Ok(false) => self.allowed(runner, commands, first),
            Err(halt) => Err(halt),
        };
        match passed {
            Ok(count) => {
                commands.hide_from(Some(first + count));
                let next = runner.run(commands, first, out).await;
                commands.hide_from(None);
                next
            }
            Err(halt) => {
                runner.session.watched.is_incomplete |= commands.get(first)[0].eq_ignore_ascii_case(b"watch");
                // A blocked command that was served while it was still allowed must not lose its element.
                if !runner.stop_waiting(out).await {
                    runner.refuse_command(halt, out);
                }
                first + 1
            }
        }
    }

    /// Answers `AUTH`, and `HELLO` with it; whether it was that.
    async fn log_in(&mut self, runner: &mut Runner, words: &[Bytes], out: &mut Replies) -> Result<bool, Halt> {
        let Some(Login { credential, hello }) = Login::of(words).filter(|_| self.guest.asks_for_login()) else {
            return Ok(false);
        };
        if runner.session.queue.is_some() {
            return Err("ERR Command not allowed inside a transaction".into());
        }
        self.visitor = Some(self.guest.log_in(credential).await.ok_or(WRONG)?);
        runner.visitor.clone_from(&self.visitor);
        match hello {
            Some(words) => runner.run_server_command(server_commands::hello, &words, out),
            None => out.ok(),
        }
        Ok(true)
    }

    /// How many commands from `first` on are allowed and can be done together; or why that one is not.
    fn allowed(&mut self, runner: &mut Runner, commands: &Commands, first: usize) -> Result<usize, Halt> {
        let words = commands.get(first);
        let Some(visitor) = self.visitor.as_ref().filter(|visitor| visitor.holds()) else {
            return if words[0].eq_ignore_ascii_case(b"quit") {
                Ok(1)
            } else {
                Err(NO_AUTH.into())
            };
        };
        if self.authorizer.are_stale_for(visitor) {
            return Err(Halt::Error(format!("TRYAGAIN {STALE_ACLS}").into()));
        }
        let no_perm = |denied: Denied| Halt::Error(format!("NOPERM {denied}").into());
        let (command, topic) = (Command::of(words)?, runner.session.topic.name());
        let mut granted = Vec::new();
        let mut grant = |needs: &[Permission], audits: bool| -> Result<(), Denied> {
            for need in needs {
                if !granted.contains(need) {
                    self.authorizer.of_table(visitor, *need, topic, audits)?;
                    granted.push(*need);
                }
            }
            Ok(())
        };
        match command.does {
            Handler::Flow(SessionCommand::Select) => {
                let selected = runner.inner.topic(&String::from_utf8_lossy(&words[1]));
                self.authorizer
                    .of_table(visitor, Permission::Describe, selected.name(), true)
                    .map_err(no_perm)?;
                return Ok(1);
            }
            Handler::Flow(SessionCommand::Reset) => {
                self.visitor = self.guest.as_it_comes();
                return Ok(1);
            }
            // Rules may have changed since its commands came.
            Handler::Flow(SessionCommand::Exec) => {
                let queue = runner.session.queue.iter().filter(|queue| !queue.is_spoilt);
                let mut queued = queue.flat_map(|queue| &queue.commands);
                if queued.any(|(command, words)| grant(needs(command, words), true).is_err()) {
                    runner.spoil();
                }
                return Ok(1);
            }
            _ => grant(needs(command, words), true).map_err(no_perm)?,
        }
        let mut goes_along = |words: &[Bytes]| {
            Command::of(words).is_ok_and(|command| {
                !matches!(command.name, "select" | "reset" | "exec" | "hello" | "auth")
                    && grant(needs(command, words), false).is_ok()
            })
        };
        let behind = first + 1..commands.len().min(first + MAX_AHEAD);
        Ok(1 + behind.take_while(|place| goes_along(commands.get(*place))).count())
    }
}

/// What a command needs of the selected table.
fn needs(command: &Command, words: &[Bytes]) -> &'static [Permission] {
    let asks = |word: &Bytes| {
        [&b"nx"[..], b"xx", b"get"]
            .iter()
            .any(|option| word.eq_ignore_ascii_case(option))
    };
    match (command.does, command.name) {
        (Handler::Rows(_), "set") if !words[3..].iter().any(asks) => TO_PUT,
        (Handler::Rows(_), "setex" | "psetex" | "mset" | "del" | "unlink") => TO_PUT,
        (_, "flushdb") => &[Permission::Delete],
        // It checks each of its tables.
        (_, "flushall") => &[],
        (_, "publish") => &[Permission::Write],
        // All tables share the scripts that are known.
        (_, "script") if words[1].eq_ignore_ascii_case(b"flush") => &[Permission::Read, Permission::Write],
        (_, "script") | (Handler::Flow(SessionCommand::Subscribe(_)), _) => &[Permission::Read],
        (Handler::Rows(_), _) if !command.flags.contains(&"readonly") => TO_CHANGE,
        (Handler::Rows(_) | Handler::Whole(_) | Handler::Flow(SessionCommand::Watch), _) => &[Permission::Read],
        (Handler::Talk(_) | Handler::Flow(_), _) => &[],
    }
}

/// A command that logs in.
struct Login {
    credential: Credential,
    /// The words of a `HELLO`, without those of the login.
    hello: Option<Vec<Bytes>>,
}

impl Login {
    fn of(words: &[Bytes]) -> Option<Self> {
        let is = |word: &Bytes, name: &str| word.eq_ignore_ascii_case(name.as_bytes());
        let (user, secret, hello): (&[u8], _, _) = match words {
            [name, secret] if is(name, "auth") => (DEFAULT_USER, secret, None),
            [name, user, secret] if is(name, "auth") => (user, secret, None),
            [name, ..] if is(name, "hello") => {
                // The only other option has one word behind it.
                let at = (2..words.len()).step_by(2).find(|at| is(&words[*at], "auth"))?;
                let ([_, user, secret], behind) = words[at..].split_first_chunk()?;
                (user, secret, Some([&words[..at], behind].concat()))
            }
            _ => return None,
        };
        let text = |word: &[u8]| String::from_utf8_lossy(word).into_owned();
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
