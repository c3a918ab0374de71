//! Commands that change how the next ones are taken: transactions, what they watch, and the database.

use bytes::Bytes;
use model::{Error, Result};

use super::commands::Flow;
use super::reply::Replies;
use super::rows::{Halt, told};
use super::run::{Asked, Runner, in_time};
use super::session::Queue;
use super::talk::{self, Client};
use super::watched::Watched;

impl Runner {
    /// Does one of them.
    pub(super) async fn flow(&mut self, flow: Flow, words: &[Bytes], out: &mut Replies) -> Result<(), Halt> {
        let session = &mut self.session;
        match (flow, session.queue.take()) {
            (Flow::Multi, None) => session.queue = Some(Queue::default()),
            (Flow::Exec, None) => return Err("ERR EXEC without MULTI".into()),
            (Flow::Discard, None) => return Err("ERR DISCARD without MULTI".into()),
            (Flow::Exec, Some(queue)) => {
                let watched = std::mem::take(&mut session.watched);
                if queue.is_spoilt {
                    return Err("EXECABORT Transaction discarded because of previous errors.".into());
                }
                if watched.is_incomplete {
                    return Err("EXECABORT Transaction discarded because WATCH failed: watch the keys again".into());
                }
                if watched.keys.iter().any(|(of, ..)| of.name() != session.topic.name()) {
                    return Err("EXECABORT keys of another database are watched: a transaction has one".into());
                }
                match self.others.is_some() {
                    true => self.exec_in_cluster(&queue, &watched, out).await,
                    false => _ = self.turn(&Asked::Exec(&queue, &watched), 1, out).await,
                }
                return Ok(());
            }
            (Flow::Discard, Some(_)) => session.watched = Watched::default(),
            (Flow::Quit, _) => session.quits = true,
            (Flow::Reset, _) => {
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
                    Flow::Multi => "ERR MULTI calls can not be nested",
                    Flow::Watch => "ERR WATCH inside MULTI is not allowed",
                    _ => {
                        self.spoil();
                        "ERR Command not allowed inside a transaction"
                    }
                }
                .into());
            }
            (Flow::Unwatch, None) => session.watched = Watched::default(),
            (Flow::Watch, None) => {
                // The client's earlier writes are no changes after WATCH, and in a cluster only their leader knows them yet.
                self.settle(out).await;
                if self.session.quits {
                    return Ok(());
                }
                let watched = match self.others.is_some() {
                    true => self.watch_in_cluster(&words[1..], out).await,
                    false => self.watch(&words[1..]).await,
                };
                self.session.watched.is_incomplete |= watched.is_err();
                watched?;
            }
            (Flow::Subscribe(source), None) => return self.subscribe(source, words, out),
            (Flow::Unsubscribe(source), None) => {
                self.unsubscribe(source, words, out);
                return Ok(());
            }
            (Flow::Select, None) if session.listener.is_some() => {
                return Err("ERR each database has its own channels: unsubscribe before SELECT".into());
            }
            (Flow::Select, None) => {
                self.settle(out).await;
                if self.session.quits {
                    return Ok(());
                }
                self.select(&words[1]).await?;
            }
            (Flow::Hello, None) => return talk::hello(&mut self.inner.talker(&mut session.client), words, out),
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
        let found = in_time(topic.exists()).await;
        let found = match found {
            // It does, on other nodes.
            Err(Error::Elsewhere(_)) => Ok(true),
            found => found,
        };
        found.map_err(|error| Halt::Error(told(&error).into()))?;
        (self.session.topic, self.session.client.database) = (topic, name);
        Ok(())
    }
}
