//! Reads the rows of a table for the SQL engine, through the table service.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use model::{Find, KvRow};
use sql::{Chunks, Fault, Record, Records, Result, SharedRows};
use table_api::{ApiError, Chunk, Item, Operation, Reply, Request, Search, Table};
use tables::RowBlock;
use weir_network::authentication::Caller;

use super::source::unavailable;
use crate::service::{COLUMNS_CHANGED, Outcome, ReplyStream, TableService, unexpected_reply};

/// Keeps a forwarded request of the longest keys below the limit of a body.
const KEYS_PER_REQUEST: usize = 128;
/// Lets a changed declaration reach all nodes before the query restarts.
const RESTART_BACKOFF: Duration = Duration::from_millis(20);

pub(super) enum ScanState {
    Keys(Vec<Bytes>),
    /// A query, and the checksum of the columns that it was planned for, if it compares values.
    Request(Box<Find>, Option<u32>),
    Stream(Box<ReplyStream>),
    Blocks(Box<ReplyStream>),
    End,
}

struct Blocks(Vec<RowBlock>);

struct Scan {
    service: Arc<TableService>,
    caller: Caller,
    table: String,
}

pub(super) fn read(service: Arc<TableService>, caller: Caller, table: String, mut first: ScanState) -> Chunks {
    if let ScanState::Keys(keys) = &mut first {
        let layout = tables::Layout::of(&service.authorizer.node.image(), &table);
        // A key that is invalid for the table cannot match any row.
        keys.retain(|key| layout.keys.stored(key).is_ok());
    }
    let start = (Scan { service, caller, table }, first);
    let chunks = stream::try_unfold(start, async |(scan, next)| match scan.advance(next).await {
        Ok(chunk) => Ok(chunk.map(|(records, next)| (records, (scan, next)))),
        Err(error) if error.status == 403 => Err(Fault::Denied.because(error.field("message"))),
        // The service's message would advise an option that SQL lacks.
        Err(error) if error.field("error") == "decode" => Err(Fault::Data.because(format!(
            "cannot decode row '{}' of {}: {}; rewrite or delete the row",
            error.field("key"),
            scan.table,
            error.field("reason")
        ))),
        Err(error) if error.reason() == COLUMNS_CHANGED => {
            tokio::time::sleep(RESTART_BACKOFF).await;
            Err(Fault::Changed.because(COLUMNS_CHANGED))
        }
        Err(error) => Err(unavailable(error.field("message"))),
    });
    chunks.boxed()
}

impl Scan {
    async fn advance(&self, mut next: ScanState) -> Result<Option<(Records, ScanState)>, ApiError> {
        loop {
            let (mut find, columns) = match next {
                ScanState::End => return Ok(None),
                ScanState::Keys(keys) if keys.is_empty() => return Ok(None),
                ScanState::Keys(mut keys) => {
                    return Ok(Some((self.read_first_keys(&mut keys).await?, ScanState::Keys(keys))));
                }
                ScanState::Stream(mut stream) => {
                    let records = stream.next(chunk_to_records).await?.transpose()?;
                    return Ok(records.map(|records| (records, ScanState::Stream(stream))));
                }
                ScanState::Blocks(mut stream) => {
                    let rows = stream
                        .next_blocks()
                        .await?
                        .map(|it| Records::Shared(Box::new(Blocks(it))));
                    return Ok(rows.map(|rows| (rows, ScanState::Blocks(stream))));
                }
                ScanState::Request(find, columns) => (find, columns),
            };
            let operation = Operation::Search(Arc::new(Search::of((*find).clone())));
            let request = Request::Table(Table::named(&self.table), operation);
            match self.send(&request, columns).await? {
                Outcome::Stream(mut stream) => {
                    next = match stream.supports_row_blocks() {
                        true => ScanState::Blocks(stream),
                        false => ScanState::Stream(stream),
                    }
                }
                Outcome::Reply(Reply::Page(page)) => {
                    find.limit = find.limit.map(|limit| limit.saturating_sub(page.rows.len()));
                    find.after = page.next.map(|next| next.parse()).transpose()?;
                    let has_more = find.after.is_some() && find.limit != Some(0);
                    let next = if has_more {
                        ScanState::Request(find, columns)
                    } else {
                        ScanState::End
                    };
                    return Ok(Some((page.rows.into_iter().map(row_to_record).collect(), next)));
                }
                _ => return Err(unexpected_reply()),
            }
        }
    }

    /// The service's future is large. Unboxed, it would be copied with each step of the stream.
    async fn send(&self, request: &Request, columns: Option<u32>) -> Result<Outcome, ApiError> {
        Box::pin(self.service.read_as_declared(&self.caller, request, columns)).await
    }

    /// Reads as many of `keys` as fit into one response, and removes them.
    async fn read_first_keys(&self, keys: &mut Vec<Bytes>) -> Result<Records, ApiError> {
        let operation = Operation::Get {
            keys: keys.iter().take(KEYS_PER_REQUEST).cloned().collect(),
            written: false,
        };
        let request = Request::Table(Table::named(&self.table), operation);
        match self.send(&request, None).await?.into_reply()? {
            Reply::Rows(rows, _) if (1..=keys.len()).contains(&rows.len()) => {
                keys.drain(..rows.len());
                Ok(rows.into_iter().flatten().map(|(row, _)| row_to_record(row)).collect())
            }
            _ => Err(unexpected_reply()),
        }
    }
}

impl SharedRows for Blocks {
    fn rows(&self) -> Vec<(&[u8], &[u8])> {
        let mut rows = Vec::with_capacity(self.0.iter().map(|block| block.rows().len()).sum());
        self.0.iter().for_each(|block| rows.extend(block.rows()));
        rows
    }

    fn size(&self) -> usize {
        self.0.iter().map(RowBlock::size).sum()
    }
}

fn chunk_to_records(chunk: Chunk) -> Result<Records, ApiError> {
    let records = chunk.0.into_iter().map(|item| match item {
        Item::Row(row, _) => Ok(row_to_record(row)),
        Item::Error(error) => Err(error),
        Item::Event(_) => Err(unexpected_reply()),
    });
    records.collect()
}

pub(super) fn row_to_record(row: KvRow) -> Record {
    Record::row(row.key, row.value)
}
