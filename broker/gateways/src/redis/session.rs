//! Per-connection state that persists between commands.

use bytes::Bytes;
use tables::Topic;
use weir_redis::subscriptions::Listener;

use super::commands::Command;
use super::server_commands::Client;
use super::watched::WatchedKeys;

/// Maximum commands in one `MULTI` transaction.
const MAX_QUEUED: usize = 100_000;
const MAX_QUEUED_BYTES: usize = tables::MAX_BYTES_TOGETHER;
/// Bytes charged per argument in addition to its length.
const ARG_OVERHEAD: usize = 64;

pub(super) struct Session {
    pub(super) client: Client,
    pub(super) topic: Topic,
    /// Commands since `MULTI`.
    pub(super) queue: Option<MultiQueue>,
    pub(super) watched: WatchedKeys,
    /// The Pub/Sub subscriptions, if there are any.
    pub(super) subscriber: Option<Listener>,
    /// The peer is another node, forwarding for its client. Its commands are never forwarded again.
    pub(super) is_forwarded: bool,
    /// The connection closes after the buffered replies are sent.
    pub(super) is_closing: bool,
}

impl Session {
    pub(super) fn new(topic: Topic, client: Client) -> Self {
        Session {
            client,
            topic,
            queue: None,
            watched: WatchedKeys::default(),
            subscriber: None,
            is_forwarded: false,
            is_closing: false,
        }
    }
}

/// The commands queued between `MULTI` and `EXEC`.
#[derive(Clone, Default)]
pub(super) struct MultiQueue {
    pub(super) commands: Vec<(&'static Command, Vec<Bytes>)>,
    pub(super) bytes: usize,
    /// A command was rejected while queuing, so `EXEC` will abort.
    pub(super) is_aborted: bool,
}

impl MultiQueue {
    /// Queues a copy of a command, so that the read buffer can be reused.
    pub(super) fn push(&mut self, command: &'static Command, args: &[Bytes]) -> Result<(), &'static str> {
        let bytes: usize = args.iter().map(|arg| arg.len() + ARG_OVERHEAD).sum();
        if self.commands.len() == MAX_QUEUED || self.bytes + bytes > MAX_QUEUED_BYTES {
            return Err("ERR transaction too large: the limit is 100000 commands and 16 MiB");
        }
        self.bytes += bytes;
        let args = args.iter().map(|arg| Bytes::copy_from_slice(arg)).collect();
        self.commands.push((command, args));
        Ok(())
    }
}
