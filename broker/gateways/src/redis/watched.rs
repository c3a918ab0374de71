//! `WATCH`: the state of each watched key, and whether it has changed when `EXEC` runs.
//!
//! A key that exists is compared by the offset of its record, within the transaction's turn. A key that does not exist has no record to
//! compare, so the log since `WATCH` is searched for it just before that turn.

use std::collections::BTreeMap;

use bytes::Bytes;
use model::{Error, Result};
use redis_commands::layout::stored;
use tables::{BatchPause, Route, Topic, Values};

use super::batch::{head_of, read_in};
use super::forward::AT;
use super::rows::Halt;
use super::runner::{Runner, TIME_ALLOWED, in_time};

/// Bytes of all keys that a client watches.
const MAX_WATCHED_BYTES: usize = 64 << 10;
/// What a key takes beside its bytes.
const FRAME: usize = 64;

/// The state of a key at the time of `WATCH`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum KeyState {
    /// It had the record at this offset.
    At(i64),
    /// It did not exist, and its partition's log ended here. Nodes of earlier releases do not tell where.
    Absent { since: Option<i64> },
}

impl KeyState {
    /// As nodes send it to each other. Earlier releases take any negative number for an absent key.
    pub(super) fn encode(self) -> i64 {
        match self {
            KeyState::At(offset) => offset,
            KeyState::Absent { since } => since.map_or(-1, |since| -2 - since),
        }
    }

    pub(super) fn decode(number: i64) -> Self {
        match number {
            0.. => KeyState::At(number),
            _ => KeyState::Absent {
                since: (number < -1).then(|| -2 - number),
            },
        }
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
    /// Each with its database.
    pub(super) keys: Vec<(Topic, Bytes, KeyState)>,
    /// A `WATCH` has failed. A client that pipelines has sent its transaction before it learns of that.
    pub(super) is_incomplete: bool,
    bytes: usize,
}

impl WatchedKeys {
    pub(super) fn has(&self, topic: &Topic, key: &[u8]) -> bool {
        let is_it = |(of, known, _): &(Topic, Bytes, _)| of.name() == topic.name() && *known == key;
        self.keys.iter().any(is_it)
    }

    pub(super) fn push(&mut self, topic: &Topic, key: &[u8], state: KeyState) -> Result<(), &'static str> {
        self.bytes += key.len() + FRAME;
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
    pub(super) async fn is_any_created(&mut self, watched: &WatchedKeys, has_heads: bool) -> Result<bool> {
        let (mut here, mut elsewhere) = (Vec::new(), BTreeMap::<_, Vec<_>>::new());
        for (topic, key, state) in &watched.keys {
            let KeyState::Absent { since: Some(since) } = *state else {
                continue;
            };
            match self.inner.tables.written_at(topic.name(), key)? {
                Route::Here => {
                    here.push((key.clone(), since));
                    here.extend(head_of(key).filter(|_| has_heads).map(|head| (head, since)));
                }
                Route::Node(node) => elsewhere.entry(node).or_default().push((key.clone(), *state)),
                Route::Nowhere => return Err(no_leader()),
            }
        }
        for (node, keys) in elsewhere {
            if self.has_changed_at(node, keys).await? {
                return Ok(true);
            }
        }
        if here.is_empty() {
            return Ok(false);
        }
        let topic = self.session.topic.clone();
        let reading = tokio::task::spawn_blocking(move || tables::block_on(topic.may_be_written_since(&here)));
        let failed = || Error::Unavailable("cannot check the watched keys; see the broker log".to_owned());
        in_time(async { reading.await.unwrap_or_else(|_| Err(failed())) }).await
    }

    /// Has another node run an empty transaction for each watched key; whether one is aborted.
    async fn has_changed_at(&mut self, node: i32, keys: Vec<(Bytes, KeyState)>) -> Result<bool> {
        let mut words = Vec::new();
        for (key, state) in keys {
            let at = vec![Bytes::from_static(AT), key, state.encode().to_string().into()];
            words.extend([at, vec!["MULTI".into()], vec!["EXEC".into()]]);
        }
        let commands: Vec<&[Bytes]> = words.iter().map(Vec::as_slice).collect();
        let (forwarder, whose) = (
            self.forwarder.as_mut().ok_or_else(no_leader)?,
            (&*self.session.client.database, false),
        );
        let answers = forwarder.ask(node, whose, &commands, TIME_ALLOWED).await.answers;
        if let Some(error) = answers.iter().find_map(|answer| answer.strip_prefix(b"-")) {
            let error = String::from_utf8_lossy(error.trim_ascii_end());
            return Err(Error::Unavailable(format!(
                "node {node} could not check the watched keys: {error}"
            )));
        }
        match answers.len() == commands.len() {
            true => Ok(answers.iter().any(|answer| answer == "*-1\r\n")),
            false => Err(no_leader()),
        }
    }

    /// Notes the states that keys have in this node's table. The client's earlier writes have to be committed.
    pub(super) async fn watch(&mut self, keys: &[Bytes]) -> Result<(), Halt> {
        let topic = self.session.topic.clone();
        let states = in_time(self.states(&topic, keys)).await;
        for (key, state) in states.map_err(super::keyspace::halt)? {
            if !self.session.watched.has(&topic, &key) {
                self.session.watched.push(&topic, &key, state)?;
            }
        }
        Ok(())
    }

    /// Each key as it is stored, with its state.
    async fn states(&mut self, topic: &Topic, keys: &[Bytes]) -> Result<Vec<(Bytes, KeyState)>> {
        let topic = topic.clone().as_of_now().await?;
        let escapes = topic.values() == Values::Bytes;
        let keys: Vec<_> = keys.iter().map(|key| stored(key, escapes).into_owned()).collect();
        // Before the rows are read, so that no write falls between the two.
        let mut ends = Vec::with_capacity(keys.len());
        for key in &keys {
            ends.push(topic.visible_end(key).await?);
        }
        let offsets = match self.forwarder {
            // A turn would need their leaders.
            Some(_) => read_offsets(&topic, &keys).await?,
            None => offsets_in_turn(&topic, &keys).await?,
        };
        let state =
            |(offset, end): (Option<i64>, i64)| offset.map_or(KeyState::Absent { since: Some(end) }, KeyState::At);
        Ok(keys.into_iter().zip(offsets.into_iter().zip(ends).map(state)).collect())
    }
}

/// The transaction is routed again.
fn no_leader() -> Error {
    Error::Elsewhere("the leader of a watched key has changed".to_owned())
}

/// For each key the offset of its string, or else of the head of its collection.
async fn read_offsets(topic: &Topic, keys: &[Bytes]) -> Result<Vec<Option<i64>>> {
    let strings = read_in(topic, keys.to_vec()).await?;
    // Only a table of one partition has collections.
    if topic.values() != Values::Bytes || topic.partitions()? > 1 || !topic.key_format().await?.is_plain() {
        return Ok(strings);
    }
    let heads = keys.iter().map(|key| head_of(key).unwrap_or_else(|| key.clone()));
    let heads = read_in(topic, heads.collect()).await?;
    Ok(std::iter::zip(strings, heads)
        .map(|(string, head)| string.or(head))
        .collect())
}

/// The same without another thread, if the rows are in memory.
async fn offsets_in_turn(topic: &Topic, keys: &[Bytes]) -> Result<Vec<Option<i64>>> {
    let mut turn = topic.turn(false, false).await?;
    let has_heads = turn.is_of_bytes() && turn.is_in_one_piece();
    let offset = |key: &Bytes| -> Result<_, BatchPause> {
        let row = match (turn.get(key)?, head_of(key).filter(|_| has_heads)) {
            (None, Some(head)) => turn.get(&head)?,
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
    fn an_absent_key_is_a_negative_number_between_nodes() {
        for (state, number) in [
            (KeyState::At(0), 0),
            (KeyState::Absent { since: None }, -1),
            (KeyState::Absent { since: Some(0) }, -2),
            (
                KeyState::Absent {
                    since: Some(i64::MAX - 1),
                },
                i64::MIN,
            ),
        ] {
            assert_eq!((state.encode(), KeyState::decode(number)), (number, state));
        }
    }
}
