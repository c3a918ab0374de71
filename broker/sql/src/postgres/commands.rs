//! Runs the statements that return no rows.

use tokio::io::{AsyncRead, AsyncWrite};

use super::extended::{missing_portal, missing_statement};
use super::session::Session;
use super::transaction::Status;
use crate::command::Command;
use crate::plan::now;
use crate::{Fault, Result};

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Session<'_, S> {
    pub(super) fn run_command(&mut self, command: &Command) -> Result<()> {
        if !command.is_allowed_after_failure() {
            self.transaction.start_statement(now())?;
        }
        let is_in_block = self.transaction.status() != Status::Idle;
        let tag = match command {
            Command::Set(tag, changes) => {
                changes.iter().try_for_each(|change| self.transaction.set(change))?;
                tag
            }
            Command::ResetAll => {
                self.transaction.reset_settings();
                "RESET"
            }
            Command::Begin(tag, changes) => {
                if is_in_block {
                    self.warn("25001", "there is already a transaction in progress");
                }
                self.transaction.begin();
                changes.iter().try_for_each(|change| self.transaction.set(change))?;
                tag
            }
            Command::End { commits, chains } => {
                if *chains {
                    self.transaction.require_transaction_block("AND CHAIN")?;
                } else if !is_in_block {
                    self.warn("25P01", "there is no transaction in progress");
                }
                self.portals.clear();
                let has_committed = self.transaction.end(*commits);
                if *chains {
                    self.transaction.begin();
                }
                if has_committed { "COMMIT" } else { "ROLLBACK" }
            }
            Command::Savepoint(name) => self.transaction.add_savepoint(name).map(|()| "SAVEPOINT")?,
            Command::Release(name) => self.transaction.release_savepoint(name).map(|()| "RELEASE")?,
            Command::RollbackTo(name) => self.transaction.roll_back_to(name).map(|()| "ROLLBACK")?,
            Command::Deallocate(Some(name)) => {
                self.prepared.remove(name).ok_or_else(|| missing_statement(name))?;
                "DEALLOCATE"
            }
            Command::Deallocate(None) => {
                self.prepared.retain(|name, _| name.is_empty());
                "DEALLOCATE ALL"
            }
            Command::Close(Some(name)) => {
                self.portals.remove(name).ok_or_else(|| missing_portal(name))?;
                "CLOSE CURSOR"
            }
            Command::Close(None) => {
                self.portals.clear();
                "CLOSE CURSOR ALL"
            }
            Command::DiscardAll if is_in_block => {
                return Err(Fault::Invalid.with_code("25001", "DISCARD ALL cannot run inside a transaction block"));
            }
            Command::DiscardAll => {
                self.transaction.reset_settings();
                self.prepared.retain(|name, _| name.is_empty());
                self.portals.clear();
                "DISCARD ALL"
            }
            Command::NoOp(tag) => tag,
        };
        self.conn.write_command_complete(tag);
        Ok(())
    }

    pub(super) fn warn(&mut self, code: &'static str, message: &str) {
        if self.transaction.settings().get("client_min_messages") != Ok("error") {
            self.conn.warn(&Fault::Invalid.with_code(code, message));
        }
    }
}
