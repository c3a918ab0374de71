//! What a connection remembers between its commands.

use bytes::Bytes;
use redis_commands::subscriptions::Listener;
use tables::Topic;

use super::commands::Command;
use super::server_commands::Client;
use super::watched::WatchedKeys;

/// Commands that a transaction has at most, and their bytes.
const MAX_QUEUED: usize = 100_000;
const MAX_QUEUED_BYTES: usize = tables::MAX_BYTES_TOGETHER;
/// What a word takes beside its bytes.
const FRAME: usize = 64;

/// A connection's state.
pub(super) struct Session {
    pub(super) client: Client,
    pub(super) topic: Topic,
    /// Commands since `MULTI`.
    pub(super) queue: Option<MultiQueue>,
    pub(super) watched: WatchedKeys,
    /// Its channels, while it has any.
    pub(super) listener: Option<Listener>,
    /// Another node asks for its clients. What is not to be done here is not passed on again.
    pub(super) is_forwarded: bool,
    /// It ends once this is answered.
    pub(super) quits: bool,
}

/// The commands queued between `MULTI` and `EXEC`.
#[derive(Clone, Default)]
pub(super) struct MultiQueue {
    pub(super) commands: Vec<(&'static Command, Vec<Bytes>)>,
    pub(super) bytes: usize,
    /// One was wrong: nothing will be done.
    pub(super) is_spoilt: bool,
}

impl MultiQueue {
    /// Adds one, copied: the buffer that it came in is needed for others.
    pub(super) fn push(&mut self, command: &'static Command, words: &[Bytes]) -> Result<(), &'static str> {
        let bytes: usize = words.iter().map(|word| word.len() + FRAME).sum();
        if self.commands.len() == MAX_QUEUED || self.bytes + bytes > MAX_QUEUED_BYTES {
            return Err("ERR transaction too large: the limit is 100000 commands and 16 MiB");
        }
        self.bytes += bytes;
        let words = words.iter().map(|word| Bytes::copy_from_slice(word)).collect();
        self.commands.push((command, words));
        Ok(())
    }
}
