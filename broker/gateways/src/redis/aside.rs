//! Lua runs on other threads than connections do: a script may take seconds, and Kafka's clients share those.

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::Semaphore;

use super::Inner;
use super::commands::{Command, Talk};
use super::reply::Replies;
use super::rows::Done;
use super::run::{Asked, Runner};
use super::talk::Client;
use crate::rights::Need;

/// Places for scripts that run at once, each with its memory: one for each core, and two at least. Those who may only read have as many
/// of their own, so that they hold up nobody who writes.
pub(super) struct Places {
    of_writers: Arc<Semaphore>,
    of_readers: Arc<Semaphore>,
}

impl Default for Places {
    fn default() -> Self {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let places = || Arc::new(Semaphore::new(cores.max(2)));
        Places {
            of_writers: places(),
            of_readers: places(),
        }
    }
}

/// Whether a command may compile or run a script.
pub(super) fn has_lua(command: &Command) -> bool {
    command.is_script() || command.name == "script"
}

impl Asked<'_> {
    /// Whether the first command does, or any of a transaction.
    pub(super) fn has_lua(&self) -> bool {
        match self {
            Asked::Commands(commands, first) => Command::of(commands.get(*first)).is_ok_and(has_lua),
            Asked::Exec(queue, _) => queue.commands.iter().any(|(command, _)| has_lua(command)),
        }
    }

    /// Whether it takes the right to write.
    pub(super) fn writes(&self) -> bool {
        let writes = |command: &Command| command.flags.contains(&"write");
        match self {
            Asked::Commands(commands, first) => Command::of(commands.get(*first)).is_ok_and(writes),
            Asked::Exec(queue, _) => queue.commands.iter().any(|(command, _)| writes(command)),
        }
    }
}

impl Runner {
    /// Has work done on another thread once there is a place, and puts its answers behind the others. `writes`: it takes the right to.
    pub(super) async fn aside<T: Send + 'static>(
        &mut self,
        writes: bool,
        out: &mut Replies,
        work: impl FnOnce(&Inner, &mut Client, &mut Replies) -> T + Send + 'static,
    ) -> T {
        let (inner, mut client) = (self.inner.clone(), self.session.client.clone());
        let mut answers = Replies::default();
        answers.is_3 = out.is_3;
        let place = self.places(writes).acquire_owned().await;
        let working = tokio::task::spawn_blocking(move || {
            let done = work(&inner, &mut client, &mut answers);
            drop(place);
            (done, client, answers)
        });
        match working.await {
            Ok((done, client, answers)) => {
                self.session.client = client;
                out.append(answers.bytes());
                done
            }
            Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
            // The runtime ends, and this task with it.
            Err(_) => std::future::pending().await,
        }
    }

    fn places(&self, writes: bool) -> Arc<Semaphore> {
        let Inner { rights, places, .. } = &*self.inner;
        let only_reads = match self.visitor.as_ref().filter(|visitor| rights.restrict(visitor)) {
            Some(visitor) => (rights.of_table(visitor, Need::Write, self.session.topic.name(), false)).is_err(),
            // Another node does not say for whom it asks.
            None => self.session.is_passed_on && !writes,
        };
        match only_reads {
            true => places.of_readers.clone(),
            false => places.of_writers.clone(),
        }
    }

    /// Answers `SCRIPT`.
    pub(super) async fn talk_aside(&mut self, does: Talk, words: &[Bytes], out: &mut Replies) -> Done {
        let words = words.to_vec();
        self.aside(false, out, move |inner, client, out| {
            does(&mut inner.talker(client), &words, out)
        })
        .await
    }
}
