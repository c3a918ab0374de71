//! `FLUSHDB` and `FLUSHALL`. They scan a table and delete its keys page by page, through the same routing as a client's commands.
//!
//! Invariant: they touch only the tables of numbered databases. Every key that existed at the start and was not written
//! since is gone at the end, but the flush is not atomic.

use bytes::Bytes;
use node::metadata::decide::is_table;
use weir_network::audit::Ending;
use weir_redis::flush::{DELETE, check_options};
use weir_redis::scan::LARGEST_PAGE;

use super::commands::{Command, KeyspaceCommand};
use super::failure::is_unknown_outcome;
use super::reply::Replies;
use super::rows::{Done, Halt};
use super::runner::Runner;
use super::{DEFAULT_DATABASE_TOPIC, keyspace, number};
use crate::authorizer::Permission;
use weir_redis::parse::Commands;
use weir_redis::parse::reply::{parse_error, parse_string, parse_strings, split_array};

const AUDIT_EVENT: &str = "FlushTable";
const UNEXPECTED_REPLY: &str = "ERR unexpected reply from another node";

impl Runner {
    /// Runs `FLUSHDB` or `FLUSHALL`, or queues `FLUSHDB` in a transaction.
    pub(super) async fn flush(&mut self, command: &'static Command, args: &[Bytes], out: &mut Replies) -> Done {
        let (is_all, selected) = (command.name == "flushall", self.session.topic.name());
        if !is_all && database_of(selected).is_none() {
            let error = format!("ERR FLUSHDB empties only numbered databases, not the table '{selected}'");
            return Err(Halt::Error(error.into()));
        }
        if let Some(queue) = &mut self.session.queue {
            if is_all {
                return Err("ERR FLUSHALL is not allowed in a transaction; use FLUSHDB, or run it before MULTI".into());
            }
            queue.push(command, args)?;
            out.simple("QUEUED");
            return Ok(());
        }
        check_options(args)?;
        let image = self.inner.node.image();
        let mut tables: Vec<String> = image.topics().map(|topic| topic.name.to_string()).collect();
        tables.retain(|name| database_of(name).is_some() && is_table(&image, name));
        if !is_all {
            tables = vec![selected.to_owned()];
        }
        let authorizer = &self.inner.authorizer;
        if let Some(caller) = self.caller.as_ref().filter(|caller| authorizer.acls_apply_to(caller)) {
            let allowed = |table: &String| authorizer.check_table(caller, Permission::Delete, table, true);
            let allowed = tables.iter().try_for_each(allowed);
            allowed.map_err(|denied| Halt::Error(format!("NOPERM {denied}").into()))?;
        }
        self.await_commits(out).await;
        if self.session.is_closing {
            return Ok(());
        }
        for table in tables {
            self.flush_table(table).await?;
        }
        out.ok();
        Ok(())
    }

    /// Records a flush of the selected table in the audit log.
    pub(super) fn audit_flush(&self, ending: Ending<'_>) {
        if let Some(caller) = &self.caller {
            let table = self.session.topic.name();
            (self.inner.authorizer).audit_event(caller, AUDIT_EVENT, table, None, ending);
        }
    }

    async fn flush_table(&mut self, table: String) -> Done {
        let topic = std::mem::replace(&mut self.session.topic, self.inner.topic(&table));
        let database = std::mem::replace(&mut self.session.client.database, table);
        let done = self.delete_all().await;
        self.audit_flush(if done.is_ok() { Ending::Done } else { Ending::Unknown });
        (self.session.topic, self.session.client.database) = (topic, database);
        done.map_err(|halt| match halt {
            Halt::Error(error) if !is_unknown_outcome(error.as_bytes()) => {
                Halt::Error(format!("{error}; some keys may remain, so repeat the command").into())
            }
            other => other,
        })
    }

    async fn delete_all(&mut self) -> Done {
        let (delete, mut cursor) = (Bytes::from(DELETE), Bytes::from("0"));
        loop {
            let (next, keys) = self.scan_page(cursor).await?;
            let commands = Commands::from_arrays(keys.into_iter().map(|key| [delete.clone(), key]));
            let (mut done, mut replies) = (0, Replies::default());
            while done < commands.len() && !self.session.is_closing {
                done += self.run_key_commands(&commands, done, &mut replies).await;
            }
            self.await_internal_commits(&mut replies).await;
            // Each reply is one line.
            let mut lines = replies.bytes().split(|byte| *byte == b'\n');
            lines.find_map(parse_error).map_or(Ok(()), Err)?;
            if next == "0" {
                return Ok(());
            }
            cursor = next;
        }
    }

    /// Runs one `SCAN` and returns the next cursor and the keys.
    pub(super) async fn scan_page(&mut self, cursor: Bytes) -> Result<(Bytes, Vec<Bytes>), Halt> {
        let args = ["SCAN".into(), cursor, "COUNT".into(), LARGEST_PAGE.to_string().into()];
        let mut reply = Replies::default();
        match self.forwarder.is_some() {
            true => {
                self.route_keyspace_command(KeyspaceCommand::Scan, &args, &mut reply)
                    .await
            }
            false => keyspace::run(KeyspaceCommand::Scan, &args, &self.session.topic, &mut reply).await?,
        }
        let page = parse_page(reply.bytes());
        page.ok_or_else(|| parse_error(reply.bytes()).unwrap_or(UNEXPECTED_REPLY.into()))
    }
}

/// The number of the database whose table has this name.
fn database_of(table: &str) -> Option<i32> {
    match table.strip_prefix(DEFAULT_DATABASE_TOPIC)? {
        "" => Some(0),
        rest => i32::try_from(number::whole(rest.strip_prefix('-')?.as_bytes())?)
            .ok()
            .filter(|number| *number > 0),
    }
}

fn parse_page(reply: &[u8]) -> Option<(Bytes, Vec<Bytes>)> {
    let [cursor, keys] = split_array(reply, 2)?[..] else {
        return None;
    };
    Some((parse_string(cursor)?, parse_strings(keys)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recognizes_only_canonical_database_table_names() {
        assert_eq!(["redis", "redis-12"].map(database_of), [Some(0), Some(12)]);
        for other in [
            "redis-0",
            "redis-01",
            "redis--1",
            "redis-",
            "redis1",
            "redis-x",
            "redis-2147483648",
            "users",
        ] {
            assert_eq!(database_of(other), None, "{other}");
        }
    }
}
