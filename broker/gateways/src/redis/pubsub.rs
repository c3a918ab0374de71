//! Pub/sub. Messages are not stored. Once the preceding writes are committed, they go to the subscribers on all responsive nodes.

use bytes::Bytes;
use weir_redis::subscriptions::{Listener, Message, Source};

use super::commands::Command;
use super::forward::PUBLISH_COMMAND;
use super::reply::Replies;
use super::rows::Halt;
use super::runner::Runner;

/// Bytes charged per message in addition to its channel and payload.
const MESSAGE_OVERHEAD: usize = 64;

/// Published messages that have not been delivered yet.
#[derive(Default)]
pub(super) struct PendingMessages {
    /// Each message with the position of its batch's replies, which identifies the batch.
    messages: Vec<(usize, Message)>,
    pub(super) bytes: usize,
}

impl PendingMessages {
    pub(super) fn add(&mut self, batch: usize, messages: Vec<Message>) {
        for message in messages {
            self.bytes += message.channel.len() + message.text.len() + MESSAGE_OVERHEAD;
            self.messages.push((batch, message));
        }
    }

    /// Discards the messages of a failed batch.
    pub(super) fn discard(&mut self, batch: usize) {
        self.messages.retain(|(of, _)| *of != batch);
    }
}

impl Runner {
    pub(super) async fn send_published(&mut self) {
        let messages = std::mem::take(&mut self.published).messages;
        for (_, message) in &messages {
            self.inner.subscriptions.send(self.session.topic.name(), message);
        }
        let Some(forwarder) = &mut self.forwarder else { return };
        let args =
            |(_, message): (usize, Message)| [Bytes::from_static(PUBLISH_COMMAND), message.channel, message.text];
        let args: Vec<_> = messages.into_iter().map(args).collect();
        let commands: Vec<&[Bytes]> = args.iter().map(|args| &args[..]).collect();
        forwarder.broadcast(&self.session.client.database, &commands).await;
    }

    pub(super) fn subscribe(&mut self, source: Source, args: &[Bytes], out: &mut Replies) -> Result<(), Halt> {
        let session = &mut self.session;
        let new = || Listener::new(self.inner.subscriptions.clone(), session.topic.name());
        let mut listener = session.subscriber.take().unwrap_or_else(new);
        let done = args[1..].iter().try_for_each(|name| {
            listener.add(source, name)?;
            reply_subscription_change(&args[0], Some(name), listener.count(), out);
            Ok(())
        });
        session.subscriber = Some(listener).filter(|listener| listener.count() > 0);
        done
    }

    pub(super) fn unsubscribe(&mut self, source: Source, args: &[Bytes], out: &mut Replies) {
        let session = &mut self.session;
        let new = || Listener::new(self.inner.subscriptions.clone(), session.topic.name());
        let mut listener = session.subscriber.take().unwrap_or_else(new);
        let names = match &args[1..] {
            [] => listener.names(source),
            names => names.to_vec(),
        };
        if names.is_empty() {
            reply_subscription_change(&args[0], None, listener.count(), out);
        }
        for name in &names {
            listener.remove(source, name);
            // Flushes pending messages first: none may follow the unsubscribe confirmation.
            session.is_closing |= !listener.deliver(out);
            reply_subscription_change(&args[0], Some(name), listener.count(), out);
        }
        session.subscriber = Some(listener).filter(|listener| listener.count() > 0);
    }

    /// Restricts the commands of a RESP2 subscriber, which could not distinguish replies from messages. Returns true if
    /// it has replied.
    pub(super) fn handle_in_subscriber_mode(&self, command: &Command, args: &[Bytes], out: &mut Replies) -> bool {
        match command.name {
            "subscribe" | "psubscribe" | "unsubscribe" | "punsubscribe" | "quit" | "reset" => return false,
            "ping" => {
                out.array(2);
                out.bulk(b"pong");
                out.bulk(args.get(1).map_or(&[][..], |text| text));
            }
            name => out.error(&format!(
                "ERR Can't execute '{name}': only (P)SUBSCRIBE / (P)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context"
            )),
        }
        true
    }
}

fn reply_subscription_change(command: &[u8], name: Option<&Bytes>, count: usize, out: &mut Replies) {
    out.push(3);
    out.bulk(&command.to_ascii_lowercase());
    out.bulk_or_null(name.map(|name| &name[..]));
    out.number(count as i64);
}
