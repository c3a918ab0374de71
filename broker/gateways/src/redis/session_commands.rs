//! Commands that change the state of a session: `MULTI`, `EXEC`, `WATCH`, `SELECT`, `RESET` and the like.

use bytes::Bytes;
use model::{Error, Result};
use weir_network::audit::Ending;

use super::commands::SessionCommand;
use super::reply::Replies;
use super::rows::{Halt, error_message};
use super::runner::{BatchInput, Runner, with_timeout};
use super::server_commands::{self, Client};
use super::session::{MultiQueue, Session};
use super::watched::WatchedKeys;

impl Runner {
    pub(super) async fn run_session_command(
        &mut self,
        flow: SessionCommand,
        args: &[Bytes],
        out: &mut Replies,
    ) -> Result<(), Halt> {
        let session = &mut self.session;
        match (flow, session.queue.take()) {
            (SessionCommand::Multi, None) => session.queue = Some(MultiQueue::default()),
            (SessionCommand::Exec, None) => return Err("ERR EXEC without MULTI".into()),
            (SessionCommand::Discard, None) => return Err("ERR DISCARD without MULTI".into()),
            (SessionCommand::Exec, Some(mut queue)) => {
                let watched = std::mem::take(&mut session.watched);
                if queue.is_aborted {
                    return Err("EXECABORT Transaction discarded because of previous errors.".into());
                }
                if watched.is_incomplete {
                    return Err("EXECABORT Transaction discarded because WATCH failed: watch the keys again".into());
                }
                if watched.keys.iter().any(|(of, ..)| of.name() != session.topic.name()) {
                    return Err("EXECABORT Transaction discarded because it watches keys in another database".into());
                }
                self.run_queued_listings(&mut queue, out.is_3).await?;
                if queue.commands.iter().any(|(command, _)| command.is_flush()) {
                    self.audit_flush(Ending::Unknown);
                }
                match self.forwarder.is_some() {
                    true => self.exec_in_cluster(&queue, &watched, out).await,
                    false => _ = self.run_batch(&BatchInput::Exec(&queue, &watched), 1, out).await,
                }
                return Ok(());
            }
            (SessionCommand::Discard, Some(_)) => session.watched = WatchedKeys::default(),
            (SessionCommand::Quit, _) => session.is_closing = true,
            (SessionCommand::Reset, _) => {
                self.await_commits(out).await;
                if self.session.is_closing {
                    return Ok(());
                }
                let Client { id, address, .. } = self.session.client;
                let mut client = Client::new(id, address, "0".to_owned());
                client.details = self.session.client.details.clone();
                self.session = Session::new(self.inner.topic(&client.database), client);
                out.is_3 = false;
                out.simple("RESET");
                return Ok(());
            }
            (command, Some(queue)) => {
                session.queue = Some(queue);
                return Err(match command {
                    SessionCommand::Multi => "ERR MULTI calls can not be nested",
                    SessionCommand::Watch => "ERR WATCH inside MULTI is not allowed",
                    _ => {
                        self.abort_multi();
                        "ERR Command not allowed inside a transaction"
                    }
                }
                .into());
            }
            (SessionCommand::Unwatch, None) => session.watched = WatchedKeys::default(),
            (SessionCommand::Watch, None) => {
                // Earlier writes must commit first: they must not count as changes after WATCH, and until then only
                // their leader sees them.
                self.await_commits(out).await;
                if self.session.is_closing {
                    return Ok(());
                }
                let watched = match self.forwarder.is_some() {
                    true => self.watch_in_cluster(&args[1..], out).await,
                    false => self.watch(&args[1..]).await,
                };
                self.session.watched.is_incomplete |= watched.is_err();
                watched?;
            }
            (SessionCommand::Subscribe(source), None) => return self.subscribe(source, args, out),
            (SessionCommand::Unsubscribe(source), None) => {
                self.unsubscribe(source, args, out);
                return Ok(());
            }
            (SessionCommand::Select, None) if session.subscriber.is_some() => {
                return Err("ERR channels are per database; unsubscribe before SELECT".into());
            }
            (SessionCommand::Select, None) => {
                self.await_commits(out).await;
                if self.session.is_closing {
                    return Ok(());
                }
                self.select(&args[1]).await?;
            }
            (SessionCommand::Hello, None) => {
                return server_commands::hello(&mut self.inner.context(&mut session.client), args, out);
            }
        }
        out.ok();
        Ok(())
    }

    /// Switches to another table, given as a Redis database number or a topic name.
    async fn select(&mut self, database: &[u8]) -> Result<(), Halt> {
        let name = String::from_utf8_lossy(database).into_owned();
        let number = super::number::whole(database);
        if number.is_some_and(|number| i32::try_from(number).map_or(true, |number| number < 0)) {
            return Err("ERR DB index is out of range".into());
        }
        let topic = self.inner.topic(&name);
        match with_timeout(topic.exists()).await {
            // `Elsewhere` means that the table exists on other nodes.
            Ok(_) | Err(Error::Elsewhere(_)) => {}
            Err(error) => return Err(Halt::Error(error_message(&error).into())),
        }
        (self.session.topic, self.session.client.database) = (topic, name);
        Ok(())
    }
}
