//! Blocking commands. A blocked client holds no locks: each attempt is an ordinary batch.
//!
//! A write on this node wakes the clients that wait for its key. Writes by other nodes or by Kafka producers are found by polling.

use std::time::Duration;

use bytes::Bytes;
use redis_commands::blocking::{is_nothing, streams};
use redis_commands::layout::{head, stored};
use redis_commands::subscriptions::{Listener, Source};
use tokio::time::{Instant, timeout_at};

use super::commands::Command;
use super::parse::Commands;
use super::reply::Replies;
use super::rows::Halt;
use super::runner::{BatchInput, Runner};

/// After so long it is tried again: where this node writes the table, and where another one does.
const AGAIN: Duration = Duration::from_secs(1);
const AGAIN_ELSEWHERE: Duration = Duration::from_millis(50);

/// A blocking command that has found no element yet.
pub(super) struct BlockedCommand {
    command: Commands,
    listener: Listener,
    end: Instant,
    again: Duration,
}

impl BlockedCommand {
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
        let is_here = self.inner.tables.written_at(self.session.topic.name(), b"") == Ok(tables::Route::Here);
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
    ) -> Result<BlockedCommand, Halt> {
        let end = Instant::now() + patience;
        let mut listener = Listener::new(self.inner.subscriptions.clone(), self.session.topic.name());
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
        Ok(BlockedCommand {
            command,
            listener,
            end,
            again: AGAIN,
        })
    }

    /// The id behind which a stream has what is added from now on.
    async fn last_id(&mut self, key: Bytes, out: &mut Replies) -> Result<Bytes, Halt> {
        let mut words = vec!["XREVRANGE".into(), key];
        words.extend(["+", "-", "COUNT", "1"].map(Bytes::from));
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
        match self.forwarder.is_some() {
            true => self.run_in_cluster(command, 0, out).await,
            false => self.run_batch(&BatchInput::Commands(command, 0), 1, out).await,
        };
        self.settle(out).await;
    }
}
