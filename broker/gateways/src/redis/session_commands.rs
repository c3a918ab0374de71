//! Commands that change the state of a session: `MULTI`, `EXEC`, `WATCH`, `SELECT`, `RESET` and the like.

use bytes::Bytes;
use model::{Error, Result};
use weir_network::audit::Ending;

use super::commands::SessionCommand;
use super::reply::Replies;
use super::rows::{Halt, told};
use super::runner::{BatchInput, Runner, in_time};
use super::server_commands::{self, Client};
use super::session::MultiQueue;
use super::watched::WatchedKeys;

impl Runner {
    /// Does one of them.
    pub(super) async fn run_session(
        &mut self,
        flow: SessionCommand,
        words: &[Bytes],
        out: &mut Replies,
    ) -> Result<(), Halt> {
        let session = &mut self.session;
        match (flow, session.queue.take()) {
            (SessionCommand::Multi, None) => session.queue = Some(MultiQueue::default()),
            (SessionCommand::Exec, None) => return Err("ERR EXEC without MULTI".into()),
            (SessionCommand::Discard, None) => return Err("ERR DISCARD without MULTI".into()),
            (SessionCommand::Exec, Some(queue)) => {
                let watched = std::mem::take(&mut session.watched);
                if queue.is_spoilt {
                    return Err("EXECABORT Transaction discarded because of previous errors.".into());
                }
                if watched.is_incomplete {
                    return Err("EXECABORT Transaction discarded because WATCH failed: watch the keys again".into());
                }
                if watched.keys.iter().any(|(of, ..)| of.name() != session.topic.name()) {
                    return Err("EXECABORT Transaction discarded because it watches keys in another database".into());
                }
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
            (SessionCommand::Quit, _) => session.quits = true,
            (SessionCommand::Reset, _) => {
                self.settle(out).await;
                if self.session.quits {
                    return Ok(());
                }
                let Client { id, address, .. } = self.session.client;
                let client = Client::new(id, address, "0".to_owned());
                self.session = Runner::new(self.inner.clone(), client, None, self.toll.clone()).session;
                out.is_3 = false;
                out.simple("RESET");
                return Ok(());
            }
            (flow, Some(queue)) => {
                session.queue = Some(queue);
                return Err(match flow {
                    SessionCommand::Multi => "ERR MULTI calls can not be nested",
                    SessionCommand::Watch => "ERR WATCH inside MULTI is not allowed",
                    _ => {
                        self.spoil();
                        "ERR Command not allowed inside a transaction"
                    }
                }
                .into());
            }
            (SessionCommand::Unwatch, None) => session.watched = WatchedKeys::default(),
            (SessionCommand::Watch, None) => {
                // The client's earlier writes are no changes after WATCH, and in a cluster only their leader knows them yet.
                self.settle(out).await;
                if self.session.quits {
                    return Ok(());
                }
                let watched = match self.forwarder.is_some() {
                    true => self.watch_in_cluster(&words[1..], out).await,
                    false => self.watch(&words[1..]).await,
                };
                self.session.watched.is_incomplete |= watched.is_err();
                watched?;
            }
            (SessionCommand::Subscribe(source), None) => return self.subscribe(source, words, out),
            (SessionCommand::Unsubscribe(source), None) => {
                self.unsubscribe(source, words, out);
                return Ok(());
            }
            (SessionCommand::Select, None) if session.listener.is_some() => {
                return Err("ERR channels are per database; unsubscribe before SELECT".into());
            }
            (SessionCommand::Select, None) => {
                self.settle(out).await;
                if self.session.quits {
                    return Ok(());
                }
                self.select(&words[1]).await?;
            }
            (SessionCommand::Hello, None) => {
                return server_commands::hello(&mut self.inner.context(&mut session.client), words, out);
            }
        }
        out.ok();
        Ok(())
    }

    /// Goes to another table: by a number that of Redis' databases, else by the name of its topic.
    async fn select(&mut self, database: &[u8]) -> Result<(), Halt> {
        let name = String::from_utf8_lossy(database).into_owned();
        let number = super::number::whole(database);
        if number.is_some_and(|number| i32::try_from(number).map_or(true, |number| number < 0)) {
            return Err("ERR DB index is out of range".into());
        }
        let topic = self.inner.topic(&name);
        match in_time(topic.exists()).await {
            // `Elsewhere`: it exists, on other nodes.
            Ok(_) | Err(Error::Elsewhere(_)) => {}
            Err(error) => return Err(Halt::Error(told(&error).into())),
        }
        (self.session.topic, self.session.client.database) = (topic, name);
        Ok(())
    }
}
