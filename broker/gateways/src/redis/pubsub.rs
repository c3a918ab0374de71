//! Pub/sub. Messages are not stored. Once the preceding writes are committed, they go to the subscribers on all responsive nodes.

use std::time::Duration;

use bytes::Bytes;
use redis_commands::subscriptions::{Listener, Message, Source};

use super::commands::Command;
use super::forward::PUBLISH;
use super::reply::Replies;
use super::rows::Halt;
use super::runner::Runner;

/// So long another node is waited for.
const WITHIN: Duration = Duration::from_secs(2);
/// What a message takes beside its bytes.
const FRAME: usize = 64;

/// Published messages that have not been delivered yet.
#[derive(Default)]
pub(super) struct PendingMessages {
    /// Each with the place where the answers to its turn begin.
    messages: Vec<(usize, Message)>,
    pub(super) bytes: usize,
}

impl PendingMessages {
    pub(super) fn add(&mut self, turn: usize, messages: Vec<Message>) {
        for message in messages {
            self.bytes += message.channel.len() + message.text.len() + FRAME;
            self.messages.push((turn, message));
        }
    }

    /// A turn has failed.
    pub(super) fn forget(&mut self, turn: usize) {
        self.messages.retain(|(of, _)| *of != turn);
    }
}

impl Runner {
    pub(super) async fn send_published(&mut self) {
        let messages = std::mem::take(&mut self.published).messages;
        for (_, message) in &messages {
            self.inner.subscriptions.send(self.session.topic.name(), message);
        }
        let Some(forwarder) = &mut self.forwarder else { return };
        let words = |(_, message): (usize, Message)| [Bytes::from_static(PUBLISH), message.channel, message.text];
        let words: Vec<_> = messages.into_iter().map(words).collect();
        let commands: Vec<&[Bytes]> = words.iter().map(|words| &words[..]).collect();
        forwarder
            .broadcast(&self.session.client.database, &commands, WITHIN)
            .await;
    }

    pub(super) fn subscribe(&mut self, source: Source, words: &[Bytes], out: &mut Replies) -> Result<(), Halt> {
        let session = &mut self.session;
        let new = || Listener::new(self.inner.subscriptions.clone(), session.topic.name());
        let mut listener = session.listener.take().unwrap_or_else(new);
        let done = words[1..].iter().try_for_each(|name| {
            listener.add(source, name)?;
            confirm(&words[0], Some(name), listener.count(), out);
            Ok(())
        });
        session.listener = Some(listener).filter(|listener| listener.count() > 0);
        done
    }

    pub(super) fn unsubscribe(&mut self, source: Source, words: &[Bytes], out: &mut Replies) {
        let session = &mut self.session;
        let new = || Listener::new(self.inner.subscriptions.clone(), session.topic.name());
        let mut listener = session.listener.take().unwrap_or_else(new);
        let names = match &words[1..] {
            [] => listener.names(source),
            names => names.to_vec(),
        };
        if names.is_empty() {
            confirm(&words[0], None, listener.count(), out);
        }
        for name in &names {
            listener.remove(source, name);
            // Nothing of a channel comes behind the word that it is left.
            session.quits |= !listener.tell(out);
            confirm(&words[0], Some(name), listener.count(), out);
        }
        session.listener = Some(listener).filter(|listener| listener.count() > 0);
    }

    /// In version 2 of the protocol answers could not be told from messages. Whether this has answered a command of one who listens.
    pub(super) fn answer_listener(&self, command: &Command, words: &[Bytes], out: &mut Replies) -> bool {
        match command.name {
            "subscribe" | "psubscribe" | "unsubscribe" | "punsubscribe" | "quit" | "reset" => return false,
            "ping" => {
                out.array(2);
                out.bulk(b"pong");
                out.bulk(words.get(1).map_or(&[][..], |text| text));
            }
            name => out.error(&format!(
                "ERR Can't execute '{name}': only (P)SUBSCRIBE / (P)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context"
            )),
        }
        true
    }
}

fn confirm(command: &[u8], name: Option<&Bytes>, count: usize, out: &mut Replies) {
    out.push(3);
    out.bulk(&command.to_ascii_lowercase());
    out.bulk_or_null(name.map(|name| &name[..]));
    out.number(count as i64);
}
