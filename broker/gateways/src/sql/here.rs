//! Rows of a table that this node has. They are read on a thread that may wait for the disk.

use std::mem;
use std::sync::Arc;

use futures_util::{StreamExt, stream};
use model::{AsStored, Condition, Find, KvRow, Matcher, Values};
use sql::{Chunks, Record, Result};
use tables::{Tables, Topic, block_on};
use tokio::sync::mpsc;

use super::source::unavailable;

/// Rows and bytes of a chunk.
const CHUNK_ROWS: usize = 8_192;
const CHUNK_BYTES: usize = 2 << 20;

/// A chunk; nothing at the end.
type Read = Result<Option<Vec<Record>>>;

pub(super) async fn rows(tables: Arc<Tables>, name: &str, find: Find) -> Result<Chunks> {
    let mut topic = Topic::new(tables, name, Values::Json, Vec::new());
    if let Some(key) = &find.key {
        topic = topic.for_keys([bytes::Bytes::copy_from_slice(key)]);
    }
    let topic = topic.as_of_now().await.map_err(unavailable)?;
    let (sender, chunks) = mpsc::channel(1);
    tokio::task::spawn_blocking(move || {
        let mut out = Out {
            sender,
            chunk: Vec::new(),
            bytes: 0,
            left: find.limit.unwrap_or(usize::MAX),
        };
        let read = block_on(read(&topic, find, &mut out));
        let last = read.map(|()| Some(mem::take(&mut out.chunk))).map_err(unavailable);
        let _ = block_on(out.sender.send(last)).and_then(|()| block_on(out.sender.send(Ok(None))));
    });
    Ok(stream::try_unfold(chunks, next).boxed())
}

async fn next(mut chunks: mpsc::Receiver<Read>) -> Result<Option<(Vec<Record>, mpsc::Receiver<Read>)>> {
    let broken = || unavailable("the rows could not be read to their end: see the log");
    let chunk = chunks.recv().await.ok_or_else(broken)??;
    Ok(chunk.map(|chunk| (chunk, chunks)))
}

async fn read(topic: &Topic, mut find: Find, out: &mut Out) -> model::Result<()> {
    let shape = || AsStored::new(topic.values(), Default::default());
    if let Some(key) = &find.key {
        if let Some(row) = topic.get(key).await? {
            out.push(row);
        }
    } else if !find.order.is_empty() {
        find.most_bytes = CHUNK_BYTES;
        loop {
            let page = topic.page(&find, shape()).await?;
            if !page.rows.into_iter().all(|row| out.push(row)) || page.next.is_none() {
                break;
            }
            (find.after, find.limit) = (page.next, Some(out.left));
        }
    } else if find.condition == Condition::All {
        for row in topic.scan().await? {
            if !out.push(row?) {
                break;
            }
        }
    } else {
        let matcher = Matcher::new(&find.condition, shape());
        let mut matches = topic.matches(&find, &matcher).await?;
        while matches.next().await?.is_some_and(|row| out.push(row)) {}
    }
    Ok(())
}

/// Gathers rows, and hands them on.
struct Out {
    sender: mpsc::Sender<Read>,
    chunk: Vec<Record>,
    bytes: usize,
    /// So many more are wanted.
    left: usize,
}

impl Out {
    /// Whether more are wanted behind this one.
    fn push(&mut self, row: KvRow) -> bool {
        self.bytes += row.key.len() + row.value.len();
        self.left = self.left.saturating_sub(1);
        self.chunk.push(Record::row(row.key, row.value));
        if self.chunk.len() >= CHUNK_ROWS || self.bytes >= CHUNK_BYTES {
            self.bytes = 0;
            let chunk = mem::replace(&mut self.chunk, Vec::with_capacity(CHUNK_ROWS));
            return self.sender.blocking_send(Ok(Some(chunk))).is_ok() && self.left > 0;
        }
        self.left > 0
    }
}
