//! Interleaves the streams of all parts.
//!
//! If a part fails, a stream of rows ends with the error, because it cannot be resumed. A watch ends, and its client resumes at the last cursor,
//! which covers only what was delivered.

use std::collections::VecDeque;
use std::convert::identity;
use std::sync::Arc;

use model::Change;
use node::Node;
use table_api::{ApiError, Chunk, Item};
use tables::{GatheredPlace, PartitionSet};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::watch::OpenWatch;
use super::{SubRequestResult, wait_for_node_failure};
use crate::service::stream_memory::StreamCharge;
use crate::service::{Outcome, Result, panic_error, unexpected_reply};

pub(in crate::service) struct MergedStream {
    parts: SubStreams,
    kind: Kind,
    has_ended: bool,
}

enum Kind {
    Rows {
        remaining: usize,
    },
    Watch {
        first: Option<Chunk>,
        position: GatheredPlace,
        received: VecDeque<(usize, Chunk)>,
    },
}

/// Each part is read by a task, so that none holds a query slot while the client is slow. It is at most one chunk ahead.
struct SubStreams {
    sets: Vec<PartitionSet>,
    chunks: mpsc::Receiver<(usize, Result<Option<Chunk>>, StreamCharge)>,
    /// The number of part streams still open.
    open: usize,
    _tasks: JoinSet<()>,
}

impl SubStreams {
    fn start(local: &Arc<Node>, results: Vec<SubRequestResult>) -> Result<Self> {
        let ((sender, chunks), mut tasks, mut sets) = (mpsc::channel(1), JoinSet::new(), Vec::new());
        for (index, SubRequestResult { node, set, outcome }) in results.into_iter().enumerate() {
            let Outcome::Stream(mut stream) = outcome else {
                return Err(unexpected_reply());
            };
            let (local, sender) = (local.clone(), sender.clone());
            sets.push(set);
            tasks.spawn(async move {
                loop {
                    let chunk = tokio::select! {
                        biased;
                        chunk = stream.next(identity) => chunk,
                        reason = wait_for_node_failure(&local, node) => Err(ApiError::unavailable(reason)),
                    };
                    let is_last = !matches!(chunk, Ok(Some(_)));
                    if sender.send((index, chunk, stream.charge.take())).await.is_err() || is_last {
                        return;
                    }
                }
            });
        }
        Ok(SubStreams {
            open: sets.len(),
            sets,
            chunks,
            _tasks: tasks,
        })
    }
}

impl MergedStream {
    pub(super) fn for_rows(local: &Arc<Node>, results: Vec<SubRequestResult>, limit: usize) -> Result<Self> {
        Ok(MergedStream {
            parts: SubStreams::start(local, results)?,
            kind: Kind::Rows { remaining: limit },
            has_ended: limit == 0,
        })
    }

    pub(super) fn for_watch(local: &Arc<Node>, watch: OpenWatch, first: Chunk) -> Result<Self> {
        let kind = Kind::Watch {
            first: Some(first),
            position: watch.position,
            received: watch.received,
        };
        Ok(MergedStream {
            parts: SubStreams::start(local, watch.results)?,
            kind,
            has_ended: false,
        })
    }

    pub(in crate::service) fn is_watch(&self) -> bool {
        matches!(self.kind, Kind::Watch { .. })
    }

    /// The next merged chunk, or `None` at the end.
    pub(in crate::service) async fn next(&mut self) -> Result<Option<Chunk>> {
        while !self.has_ended {
            let received = match &mut self.kind {
                Kind::Watch {
                    first: first @ Some(_), ..
                } => return Ok(first.take()),
                Kind::Watch { received, .. } => received.pop_front(),
                Kind::Rows { .. } => None,
            };
            let (index, chunk, _charge) = match received {
                Some((index, chunk)) => (index, Ok(Some(chunk)), StreamCharge::default()),
                None => self.parts.chunks.recv().await.ok_or_else(panic_error)?,
            };
            match chunk {
                Ok(Some(chunk)) => {
                    let items = self.merge_chunk(index, chunk)?;
                    if !items.is_empty() {
                        return Ok(Some(Chunk(items)));
                    }
                }
                _ if self.is_watch() => self.has_ended = true,
                Ok(None) => {
                    self.parts.open -= 1;
                    self.has_ended = self.parts.open == 0;
                }
                Err(error) => {
                    return self
                        .merge_chunk(index, Chunk(vec![Item::Error(error)]))
                        .map(|it| Some(Chunk(it)));
                }
            }
        }
        Ok(None)
    }

    /// Converts a part's chunk into items for the client, applying the row limit or merging the watch position.
    fn merge_chunk(&mut self, index: usize, chunk: Chunk) -> Result<Vec<Item>> {
        let mut items = Vec::with_capacity(chunk.0.len());
        for mut item in chunk.0 {
            match (&mut item, &mut self.kind) {
                _ if self.has_ended => break,
                (Item::Error(_), _) => self.has_ended = true,
                (Item::Row(..), Kind::Rows { remaining }) => {
                    *remaining -= 1;
                    self.has_ended = *remaining == 0;
                }
                // If one part restarts, all parts must. Ending the watch achieves that: the client resumes from its
                // last cursor, which is too old and so forces a restart.
                (Item::Event(event), _) if event.change == Some(Change::Restart) => {
                    self.has_ended = true;
                    break;
                }
                (Item::Event(event), Kind::Watch { position, .. }) => {
                    position.update(&self.parts.sets[index], &event.place)?;
                    // One part's heartbeats are enough.
                    if event.change.is_none() && index > 0 {
                        continue;
                    }
                    event.place = position.place();
                }
                _ => return Err(unexpected_reply()),
            }
            items.push(item);
        }
        Ok(items)
    }
}

#[cfg(test)]
mod tests {
    use model::{KvRow, Revision, Values};

    use super::*;

    #[tokio::test]
    async fn rows_end_with_an_error_if_a_part_fails() {
        let (sender, chunks) = mpsc::channel(4);
        let row = || {
            let row = KvRow {
                key: "k".into(),
                value: "{}".into(),
                revision: Revision {
                    partition: 0,
                    offset: 0,
                },
                expires: None,
            };
            Ok(Some(Chunk(vec![Item::Row(row, Values::Json)])))
        };
        let failure = Err(ApiError::unavailable("node 2 has stopped responding"));
        for (part, chunk) in [(0, row()), (1, failure), (0, row())] {
            sender.try_send((part, chunk, StreamCharge::default())).unwrap();
        }
        let parts = SubStreams {
            sets: Vec::new(),
            chunks,
            open: 2,
            _tasks: JoinSet::new(),
        };
        let mut merged = MergedStream {
            parts,
            kind: Kind::Rows { remaining: usize::MAX },
            has_ended: false,
        };
        assert!(matches!(merged.next().await.unwrap().unwrap().0[..], [Item::Row(..)]));
        let last = String::from_utf8(merged.next().await.unwrap().unwrap().into_json()).unwrap();
        assert!(
            last.contains(r#""error":"unavailable""#) && last.contains("node 2"),
            "{last}"
        );
        assert!(merged.next().await.unwrap().is_none());
    }
}
