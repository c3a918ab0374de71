//! `WATCH`: the state of each watched key, and whether it has changed when `EXEC` runs.
//!
//! An existing key is compared by its record's offset, inside the transaction's batch. A missing key has no record to
//! compare, so just before that batch the log written since `WATCH` is searched for it.

use std::collections::BTreeMap;

use bytes::Bytes;
use model::{Error, Result};
use tables::{BatchPause, Route, Topic, Values};
use weir_redis::layout::stored;

use super::batch::{collection_head_key, prefetch};
use super::forward::WATCH_STATE_COMMAND;
use super::rows::Halt;
use super::runner::{COMMAND_TIMEOUT, Runner, with_timeout};

/// Maximum total size of one client's watched keys.
const MAX_WATCHED_BYTES: usize = 64 << 10;
/// Bytes charged per key in addition to its length.
const KEY_OVERHEAD: usize = 64;

/// The state of a key at the time of `WATCH`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum KeyState {
    /// The key's record was at this offset.
    At(i64),
    /// The key did not exist. `since` is its partition's end offset at that time.
    Absent { since: i64 },
}

impl KeyState {
    /// The inter-node encoding.
    pub(super) fn encode(self) -> i64 {
        match self {
            KeyState::At(offset) => offset,
            KeyState::Absent { since } => -1 - since,
        }
    }

    pub(super) fn decode(number: i64) -> Self {
        match number {
            0.. => KeyState::At(number),
            _ => KeyState::Absent { since: -1 - number },
        }
    }

    /// The command that makes another node watch `key` from this state.
    pub(super) fn command(self, key: &Bytes) -> Vec<Bytes> {
        let state = self.encode().to_string();
        vec![WATCH_STATE_COMMAND.into(), key.clone(), state.into()]
    }

    pub(super) fn offset(self) -> Option<i64> {
        match self {
            KeyState::At(offset) => Some(offset),
            KeyState::Absent { .. } => None,
        }
    }
}

/// The keys that a transaction watches.
#[derive(Clone, Default)]
pub(super) struct WatchedKeys {
    /// Each key with its table and its state at `WATCH`.
    pub(super) keys: Vec<(Topic, Bytes, KeyState)>,
    /// A `WATCH` failed, so `EXEC` must abort: a pipelining client sends its transaction before it sees the error.
    pub(super) is_incomplete: bool,
    bytes: usize,
}

impl WatchedKeys {
    pub(super) fn contains(&self, topic: &Topic, key: &[u8]) -> bool {
        let matches = |(of, known, _): &(Topic, Bytes, _)| of.name() == topic.name() && *known == key;
        self.keys.iter().any(matches)
    }

    pub(super) fn push(&mut self, topic: &Topic, key: &[u8], state: KeyState) -> Result<(), &'static str> {
        self.bytes += key.len() + KEY_OVERHEAD;
        if self.bytes > MAX_WATCHED_BYTES {
            self.is_incomplete = true;
            return Err("ERR too many watched keys: the limit is 64 KiB per connection");
        }
        self.keys.push((topic.clone(), Bytes::copy_from_slice(key), state));
        Ok(())
    }
}

impl Runner {
    /// Whether a watched key that was absent has been created since, even if it is gone again. The leader of its partition checks that.
    pub(super) async fn was_absent_key_created(&mut self, watched: &WatchedKeys, has_heads: bool) -> Result<bool> {
        let (mut here, mut elsewhere) = (Vec::new(), BTreeMap::<_, Vec<_>>::new());
        for (topic, key, state) in &watched.keys {
            let KeyState::Absent { since } = *state else {
                continue;
            };
            match self.inner.tables.written_at(topic.name(), key)? {
                Route::Here => {
                    here.push((key.clone(), since));
                    here.extend(collection_head_key(key).filter(|_| has_heads).map(|head| (head, since)));
                }
                Route::Node(node) => elsewhere.entry(node).or_default().push((key.clone(), *state)),
                Route::Nowhere => return Err(no_leader()),
            }
        }
        for (node, keys) in elsewhere {
            if self.keys_changed_on_node(node, keys).await? {
                return Ok(true);
            }
        }
        if here.is_empty() {
            return Ok(false);
        }
        let topic = self.session.topic.clone();
        let reading = tokio::task::spawn_blocking(move || tables::block_on(topic.may_be_written_since(&here)));
        let failed = || Error::Unavailable("cannot check the watched keys; see the broker log".to_owned());
        with_timeout(async { reading.await.unwrap_or_else(|_| Err(failed())) }).await
    }

    /// Runs an empty transaction on `node` for each watched key. Returns whether any was aborted.
    async fn keys_changed_on_node(&mut self, node: i32, keys: Vec<(Bytes, KeyState)>) -> Result<bool> {
        let mut args = Vec::new();
        for (key, state) in keys {
            args.extend([state.command(&key), vec!["MULTI".into()], vec!["EXEC".into()]]);
        }
        let commands: Vec<&[Bytes]> = args.iter().map(Vec::as_slice).collect();
        let (forwarder, session) = (
            self.forwarder.as_mut().ok_or_else(no_leader)?,
            (&*self.session.client.database, false),
        );
        let replies = forwarder.send(node, session, &commands, COMMAND_TIMEOUT).await.replies;
        if let Some(error) = replies.iter().find_map(|reply| reply.strip_prefix(b"-")) {
            let error = String::from_utf8_lossy(error.trim_ascii_end());
            return Err(Error::Unavailable(format!(
                "node {node} could not check the watched keys: {error}"
            )));
        }
        match replies.len() == commands.len() {
            true => Ok(replies.iter().any(|reply| reply == "*-1\r\n")),
            false => Err(no_leader()),
        }
    }

    /// Adds keys to the watch set, with their states in the local table. The client's earlier writes must be committed.
    pub(super) async fn watch(&mut self, keys: &[Bytes]) -> Result<(), Halt> {
        let topic = self.session.topic.clone();
        let states = with_timeout(self.read_key_states(&topic, keys)).await;
        for (key, state) in states.map_err(super::keyspace::to_halt)? {
            if !self.session.watched.contains(&topic, &key) {
                self.session.watched.push(&topic, &key, state)?;
            }
        }
        Ok(())
    }

    /// Returns each key in its stored form, with its state.
    async fn read_key_states(&mut self, topic: &Topic, keys: &[Bytes]) -> Result<Vec<(Bytes, KeyState)>> {
        let topic = topic.clone().as_of_now().await?;
        let escapes = topic.values() == Values::Bytes;
        let keys: Vec<_> = keys.iter().map(|key| stored(key, escapes).into_owned()).collect();
        // Takes the end offsets before reading the rows, so that no write in between is missed.
        let mut ends = Vec::with_capacity(keys.len());
        for key in &keys {
            ends.push(topic.visible_end(key).await?);
        }
        let offsets = match self.forwarder {
            // A command batch would require this node to lead the keys' partitions.
            Some(_) => read_offsets(&topic, &keys).await?,
            None => read_offsets_cached(&topic, &keys).await?,
        };
        let state = |(offset, end): (Option<i64>, i64)| offset.map_or(KeyState::Absent { since: end }, KeyState::At);
        Ok(keys.into_iter().zip(offsets.into_iter().zip(ends).map(state)).collect())
    }
}

/// An error that causes the transaction to be routed again.
fn no_leader() -> Error {
    Error::Elsewhere("the leader of a watched key has changed".to_owned())
}

/// For each key, the offset of its string value or of its collection's head record.
async fn read_offsets(topic: &Topic, keys: &[Bytes]) -> Result<Vec<Option<i64>>> {
    let strings = prefetch(topic, keys.to_vec()).await?;
    // Only a table of one partition has collections.
    if topic.values() != Values::Bytes || topic.partitions()? > 1 || !topic.key_format().await?.is_plain() {
        return Ok(strings);
    }
    let heads = keys
        .iter()
        .map(|key| collection_head_key(key).unwrap_or_else(|| key.clone()));
    let heads = prefetch(topic, heads.collect()).await?;
    Ok(std::iter::zip(strings, heads)
        .map(|(string, head)| string.or(head))
        .collect())
}

/// Like [`read_offsets`], but avoids a thread hand-off if the rows are in memory.
async fn read_offsets_cached(topic: &Topic, keys: &[Bytes]) -> Result<Vec<Option<i64>>> {
    let mut batch = topic.turn(false, false).await?;
    let has_heads = batch.is_of_bytes() && batch.is_in_one_piece();
    let offset = |key: &Bytes| -> Result<_, BatchPause> {
        let row = match (batch.get(key)?, collection_head_key(key).filter(|_| has_heads)) {
            (None, Some(head)) => batch.get(&head)?,
            (row, _) => row,
        };
        Ok(row.map(|row| row.offset))
    };
    let offsets: Result<Vec<_>, _> = keys.iter().map(offset).collect();
    match offsets {
        Ok(offsets) => Ok(offsets),
        Err(BatchPause::Refused(error)) => Err(error),
        Err(_) => read_offsets(topic, keys).await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encodes_absent_keys_as_negative_numbers() {
        for (state, number) in [
            (KeyState::At(0), 0),
            (KeyState::Absent { since: 0 }, -1),
            (KeyState::Absent { since: i64::MAX }, i64::MIN),
        ] {
            assert_eq!((state.encode(), KeyState::decode(number)), (number, state));
        }
    }
}
