//! Commands that wait for an element. Nothing is held while they do: each try is a turn like any other.
//!
//! A write on this node wakes those that wait for its key. What another node or a producer writes is found by looking again.

use std::time::Duration;

use bytes::Bytes;
use redis_commands::blocking::{is_nothing, streams};
use redis_commands::hub::{Listener, Source};
use redis_commands::layout::{head, stored};
use tokio::time::{Instant, timeout_at};

use super::commands::Command;
use super::parse::Commands;
use super::reply::Replies;
use super::rows::Halt;
use super::run::{Asked, Runner};

/// After so long it is tried again: where this node writes the table, and where another one does.
const AGAIN: Duration = Duration::from_secs(1);
const AGAIN_ELSEWHERE: Duration = Duration::from_millis(50);

/// A command that has found nothing so far.
pub(super) struct Waiting {
    command: Commands,
    listener: Listener,
    end: Instant,
    again: Duration,
}

impl Waiting {
    /// Waits until it is to be tried again.
    pub(super) async fn next_try(&self) {
        _ = timeout_at(self.end.min(Instant::now() + self.again), self.listener.rung()).await;
    }
}

impl Runner {
    /// Tries a command for the first time, or again; whether it is answered. Else it is [`Runner::waiting`].
    pub(super) async fn try_waiting(
        &mut self,
        command: &Command,
        words: &[Bytes],
        patience: Duration,
        out: &mut Replies,
    ) -> bool {
        let waiting = self.waiting.take();
        self.settle(out).await;
        let waiting = match waiting {
            Some(waiting) => Ok(waiting),
            None => self.begin_waiting(command, words, patience, out).await,
        };
        let mut waiting = match waiting {
            _ if self.session.quits => return true,
            Ok(waiting) => waiting,
            Err(halt) => {
                self.refuse_command(halt, out);
                return true;
            }
        };
        let begin = out.len();
        self.do_alone(&waiting.command, out).await;
        if self.session.quits || !is_nothing(&out.bytes()[begin..]) {
            return true;
        }
        out.truncate(begin);
        if Instant::now() >= waiting.end {
            out.null_array();
            return true;
        }
        let is_here = self.inner.tables.written_at(self.session.topic.name(), b"") == Ok(tables::ServedAt::Here);
        waiting.again = if is_here { AGAIN } else { AGAIN_ELSEWHERE };
        self.waiting = Some(waiting);
        false
    }

    async fn begin_waiting(
        &mut self,
        command: &Command,
        words: &[Bytes],
        patience: Duration,
        out: &mut Replies,
    ) -> Result<Waiting, Halt> {
        let end = Instant::now() + patience;
        let mut listener = Listener::new(self.inner.hub.clone(), self.session.topic.name());
        for key in command.keys(words) {
            listener.add(Source::Head, &head(&stored(key, true)))?;
        }
        let (keys, mut words) = (streams(command, words), words.to_vec());
        for place in keys.clone() {
            if words[place + keys.len()] == "$" && !self.session.quits {
                words[place + keys.len()] = self.last_id(words[place].clone(), out).await?;
            }
        }
        let command = Commands::one(words);
        Ok(Waiting {
            command,
            listener,
            end,
            again: AGAIN,
        })
    }

    /// The id behind which a stream has what is added from now on.
    async fn last_id(&mut self, key: Bytes, out: &mut Replies) -> Result<Bytes, Halt> {
        let words = vec![
            "XREVRANGE".into(),
            key,
            "+".into(),
            "-".into(),
            "COUNT".into(),
            "1".into(),
        ];
        let begin = out.len();
        self.do_alone(&Commands::one(words), out).await;
        if self.session.quits {
            return Ok(Bytes::new());
        }
        let answer = &out.bytes()[begin..];
        let id = match answer.strip_prefix(b"-") {
            Some(error) => Err(Halt::Error(
                String::from_utf8_lossy(error.trim_ascii_end()).into_owned().into(),
            )),
            // It stands behind the heads of two arrays, and its own.
            None => Ok(answer.split(|byte| *byte == b'\n').nth(3).unwrap_or(b"0")),
        };
        let id = id.map(|id| Bytes::copy_from_slice(id.trim_ascii_end()));
        out.truncate(begin);
        id
    }

    async fn do_alone(&mut self, command: &Commands, out: &mut Replies) {
        match self.others.is_some() {
            true => self.turn_in_cluster(command, 0, out).await,
            false => self.turn(&Asked::Commands(command, 0), 1, out).await,
        };
        self.settle(out).await;
    }
}
