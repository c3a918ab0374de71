//! Streams: all rows of a query, or the changes of a table, from this node or another.
//!
//! A chunk is read only when the gateway asks for it. A stream of any length therefore needs little memory, and a slow client holds
//! neither a thread nor a query slot. Its one chunk counts against the [memory of streams](super::stream_memory).

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::{Duration, Instant};

use axum::body::BodyDataStream;
use futures_util::StreamExt;
use model::{AsStored, Change, Condition, Error, Find, From, KvRow, Matcher, Select, Values, WatchEvent, WatchFilter};
use table_api::{ApiError, Chunk, ChunkBuffer, Item, Search, check_has_fields};
use tables::{Matches, Rows, Topic, Watch, block_on};
use tokio::task::spawn_blocking;

use super::gather::MergedStream;
use super::search::SearchSlots;
use super::stream_memory::{SMALL_CHUNK_BYTES, StreamCharge};
use super::{Outcome, RequestContext, Result, offload_if_large, panic_error};

/// A chunk of rows ends with the row that reaches this size.
const CHUNK_BYTES: usize = 256 << 10;
/// Charged for a large row from another node as soon as it begins to arrive, when its size is still unknown.
const REMOTE_ROW_BYTES: usize = 1 << 20;
/// The chunk size for row blocks, which are not copied.
#[cfg(feature = "sql")]
const BLOCK_CHUNK_BYTES: usize = 768 << 10;
/// Maximum time spent reading one chunk, so that other queries get the slot and a cancellation is noticed.
const MAX_CHUNK_READ_TIME: Duration = Duration::from_millis(100);
/// Rows between two checks of [`MAX_CHUNK_READ_TIME`]. Reading the clock costs a tenth as much as reading a row.
const ROWS_PER_CLOCK_READ: usize = 16;
/// An idle watch sends an event this often, which keeps proxies from closing it and keeps its position fresh.
const HEARTBEAT: Duration = Duration::from_secs(15);

pub(crate) struct ReplyStream {
    /// `None` after the end.
    source: Option<Source>,
    is_watch: bool,
    /// The memory of the last chunk, until the next one is requested.
    pub(crate) charge: StreamCharge,
    slots: Option<Arc<SearchSlots>>,
    /// Checks before each chunk that the caller may still read.
    pub(super) guard: Option<Box<dyn Fn() -> Result<()> + Send + Sync>>,
}

pub(super) enum Source {
    Rows(Box<RowReader>),
    Changes(Box<Watcher>),
    /// The body of another node's response, and whether it is a watch.
    Remote(BodyDataStream, ChunkBuffer, bool),
    /// The merged streams of several nodes.
    Merged(Box<MergedStream>),
}

pub(super) struct RowReader {
    rows: RowSource,
    values: Values,
    remaining: usize,
    select: Option<Select>,
    /// Whether SQL reads the whole table, with values as they are stored.
    #[cfg(feature = "sql")]
    is_full_scan: bool,
}

enum RowSource {
    Matching(Box<Matches<Arc<Matcher<AsStored>>>>),
    /// Values are not parsed, so invalid ones are included.
    Unfiltered(Rows),
}

pub(super) struct Watcher {
    watch: Watch,
    values: Values,
    filter: Option<WatchFilter<AsStored>>,
    /// When this node last confirmed that it is not cut off from the leader. `None` before the first event.
    confirmed: Option<Instant>,
    /// Whether the last event was an error.
    has_failed: bool,
}

pub(super) async fn open_row_source(topic: &Topic, search: &Search, shape: AsStored) -> Result<Source> {
    let limit = search.find.limit.unwrap_or(usize::MAX);
    let is_full_scan = search.is_unfiltered && limit == usize::MAX && search.select.is_none() && shape.is_plain_json();
    let rows = if search.is_unfiltered && !is_full_scan {
        RowSource::Unfiltered(topic.scan_for(limit).await?)
    } else {
        let find = topic.typed(&search.find);
        let matcher = Arc::new(Matcher::for_query(&find, shape));
        let mut matches = topic.matches(&find, matcher).await?;
        match is_full_scan && matches.blocks().is_none() {
            true => RowSource::Unfiltered(topic.scan_for(limit).await?),
            false => RowSource::Matching(Box::new(matches)),
        }
    };
    Ok(Source::Rows(Box::new(RowReader {
        rows,
        values: topic.values(),
        remaining: limit,
        select: search.select.clone(),
        #[cfg(feature = "sql")]
        is_full_scan,
    })))
}

pub(super) async fn open_watch_source(topic: &Topic, request: &table_api::Watch, from: &From) -> Result<Source> {
    let no_table = || ApiError::no_table(topic.name());
    if !topic.exists().await? {
        return Err(no_table());
    }
    let (values, mut filter) = (topic.values(), None);
    if request.condition != Condition::All {
        check_has_fields(values)?;
        let find = Find::keyed(request.condition.clone(), request.in_key.clone());
        filter = Some(WatchFilter::new(
            &topic.typed(&find).condition,
            AsStored::new(values, request.in_key.clone()),
            from,
        ));
    }
    let mut watch = topic
        .watch_existing(from, &request.prefix)
        .await?
        .ok_or_else(no_table)?;
    watch.skip_invalid = request.skip_invalid;
    Ok(Source::Changes(Box::new(Watcher {
        watch,
        values,
        filter,
        confirmed: None,
        has_failed: false,
    })))
}

pub(super) fn stream_outcome(source: Source, context: RequestContext<'_>, slots: Option<Arc<SearchSlots>>) -> Outcome {
    Outcome::Stream(Box::new(ReplyStream {
        is_watch: match &source {
            Source::Merged(merged) => merged.is_watch(),
            source => matches!(source, Source::Changes(_) | Source::Remote(.., true)),
        },
        source: Some(source),
        charge: StreamCharge::new(context.connection.is_some()),
        slots,
        guard: None,
    }))
}

impl ReplyStream {
    pub(crate) fn is_watch(&self) -> bool {
        self.is_watch
    }

    /// The next chunk, encoded on the thread that read it; `None` at the end. A watch ends if its table is deleted or its node is cut
    /// off from the leader. Dropping the future ends the stream.
    pub(crate) async fn next<T: Send + 'static>(&mut self, encode: fn(Chunk) -> T) -> Result<Option<T>> {
        self.charge.set(0);
        let (slots, mut is_admitted) = (self.slots.as_deref(), false);
        let chunk = loop {
            match self.source.take() {
                None => return Ok(None),
                Some(Source::Rows(mut reader)) => {
                    let _slot = self.charge.admit(|| SearchSlots::acquire_for_chunk(slots)).await;
                    let read = spawn_blocking(move || {
                        let (items, is_end) = block_on(reader.read());
                        (
                            (!is_end).then_some(Source::Rows(reader)),
                            encode_non_empty(items, encode),
                        )
                    });
                    let chunk;
                    (self.source, chunk) = read.await.map_err(|_| panic_error())?;
                    let Some((chunk, bytes)) = chunk else { continue };
                    self.charge.set(bytes);
                    break chunk;
                }
                Some(Source::Changes(watcher)) => {
                    let Some((watcher, chunk)) = watcher.next(slots, &mut self.charge, encode).await else {
                        continue;
                    };
                    self.source = (!watcher.has_failed).then_some(Source::Changes(watcher));
                    break chunk;
                }
                Some(Source::Merged(mut merged)) => {
                    // The parts have waited for memory already.
                    let Some(chunk) = merged.next().await? else { continue };
                    self.charge.set(chunk.size());
                    self.source = Some(Source::Merged(merged));
                    break offload_if_large(chunk.size(), move || encode(chunk)).await?;
                }
                Some(Source::Remote(mut body, mut buffer, is_watch)) => {
                    let text = match body.next().await {
                        Some(Ok(piece)) => buffer.push(&piece, is_watch),
                        _ if is_watch => continue,
                        None if buffer.is_empty() => continue,
                        _ => {
                            return Err(ApiError::unavailable(
                                "the stream from the node that has the rows was interrupted: try again",
                            ));
                        }
                    };
                    let held = text.len() + buffer.len();
                    if text.is_empty() && held > SMALL_CHUNK_BYTES && !std::mem::replace(&mut is_admitted, true) {
                        self.charge.admit(|| std::future::ready(())).await;
                    }
                    if is_admitted || !text.is_empty() {
                        self.charge.set(if text.is_empty() {
                            held.max(REMOTE_ROW_BYTES)
                        } else {
                            held
                        });
                    }
                    self.source = Some(Source::Remote(body, buffer, is_watch));
                    if !text.is_empty() {
                        break offload_if_large(text.len(), move || encode(Chunk::from_json(&text, is_watch))).await?;
                    }
                }
            }
        };
        self.guard
            .as_ref()
            .map_or(Ok(()), |guard| guard())
            .map(|()| Some(chunk))
    }
}

/// Reading a whole local table without copying its rows.
#[cfg(feature = "sql")]
impl ReplyStream {
    /// Whether [`ReplyStream::next_blocks`] can be used instead of [`ReplyStream::next`].
    pub(crate) fn supports_row_blocks(&mut self) -> bool {
        match &mut self.source {
            Some(Source::Rows(reader)) => reader.blocks().is_some(),
            _ => false,
        }
    }

    /// The rows of the next chunk; `None` at the end.
    pub(crate) async fn next_blocks(&mut self) -> Result<Option<Vec<tables::RowBlock>>> {
        let Some(Source::Rows(mut reader)) = self.source.take() else {
            return Ok(None);
        };
        let _slot = SearchSlots::acquire_for_chunk(self.slots.as_deref()).await;
        let read = spawn_blocking(move || {
            let (mut chunk, mut bytes, started) = (Vec::new(), 0, Instant::now());
            while bytes < BLOCK_CHUNK_BYTES && started.elapsed() < MAX_CHUNK_READ_TIME {
                let blocks = reader.blocks().expect("the caller has checked `supports_row_blocks`");
                let Some((_, block)) = blocks.next_block()? else {
                    return Ok((None, chunk));
                };
                bytes += block.size();
                chunk.push(block);
            }
            Ok::<_, model::Error>((Some(Source::Rows(reader)), chunk))
        });
        let chunk;
        (self.source, chunk) = read.await.map_err(|_| panic_error())??;
        self.guard.as_ref().map_or(Ok(()), |guard| guard())?;
        Ok(Some(chunk))
    }
}

/// Returns the encoded chunk and its approximate size.
fn encode_non_empty<T>(items: Vec<Item>, encode: fn(Chunk) -> T) -> Option<(T, usize)> {
    let chunk = Some(Chunk(items)).filter(|chunk| !chunk.0.is_empty())?;
    let bytes = chunk.size();
    Some((encode(chunk), bytes))
}

impl RowSource {
    async fn next(&mut self) -> model::Result<Option<KvRow>> {
        match self {
            RowSource::Matching(matches) => matches.next().await,
            RowSource::Unfiltered(rows) => rows.next().transpose(),
        }
    }
}

impl RowReader {
    #[cfg(feature = "sql")]
    fn blocks(&mut self) -> Option<&mut tables::Blocks> {
        match &mut self.rows {
            RowSource::Matching(matches) if self.is_full_scan => matches.blocks(),
            _ => None,
        }
    }

    /// The next rows, and whether they are the last. An error is the last item.
    async fn read(&mut self) -> (Vec<Item>, bool) {
        let (mut items, mut bytes, started) = (Vec::new(), 0, Instant::now());
        let is_late =
            |rows: usize| rows.is_multiple_of(ROWS_PER_CLOCK_READ) && started.elapsed() >= MAX_CHUNK_READ_TIME;
        while self.remaining > 0 && bytes < CHUNK_BYTES && !is_late(items.len()) {
            // `rows.next()` returns `Pending` only to yield, so the chunk can end there if its time is up.
            let next = poll_fn(|cx| match pin!(self.rows.next()).poll(cx) {
                Poll::Pending if started.elapsed() < MAX_CHUNK_READ_TIME => Poll::Pending,
                next => Poll::Ready(next),
            });
            let Poll::Ready(row) = next.await else { break };
            let row = match (row, &self.select) {
                (Ok(Some(row)), Some(select)) => select.of(row).map(Some),
                (row, _) => row,
            };
            match row {
                Ok(Some(row)) => {
                    self.remaining -= 1;
                    bytes += row.key.len() + row.value.len() + 40;
                    items.push(Item::Row(row, self.values));
                }
                Ok(None) => self.remaining = 0,
                Err(error) => {
                    self.remaining = 0;
                    items.push(Item::Error(error.into()));
                }
            }
        }
        (items, self.remaining == 0)
    }
}

impl Watcher {
    /// Waits for changes or for the next heartbeat. The first event is a heartbeat, sent at once.
    async fn next<T: Send + 'static>(
        mut self: Box<Self>,
        slots: Option<&SearchSlots>,
        charge: &mut StreamCharge,
        encode: fn(Chunk) -> T,
    ) -> Option<(Box<Self>, T)> {
        let mut deadline = Instant::now();
        deadline += self.confirmed.map_or(Duration::ZERO, |_| HEARTBEAT);
        loop {
            // If many changes are filtered out, the wait never times out, so the deadline is checked first.
            let remaining = deadline.saturating_duration_since(Instant::now());
            let waited = match remaining.is_zero() {
                true => None,
                false => tokio::time::timeout(remaining, self.watch.wait()).await.ok(),
            };
            let chunk = match waited {
                None => Some(encode(Chunk(vec![self.event(None)]))),
                Some(waited) => {
                    waited.ok()?;
                    let chunk;
                    (self, chunk) = self.read(slots, charge, encode).await?;
                    chunk
                }
            };
            if self.confirmed.get_or_insert_with(Instant::now).elapsed() >= HEARTBEAT {
                self.watch.confirm().await.ok()?;
                self.confirmed = Some(Instant::now());
            }
            if chunk.is_some() || self.has_failed {
                return chunk.map(|chunk| (self, chunk));
            }
        }
    }

    /// Reads the next changes. Their size is unknown before, so if they are large and memory is exhausted, it discards them and
    /// reads them again later.
    async fn read<T: Send + 'static>(
        mut self: Box<Self>,
        slots: Option<&SearchSlots>,
        charge: &mut StreamCharge,
        encode: fn(Chunk) -> T,
    ) -> Option<(Box<Self>, Option<T>)> {
        let mut slot = SearchSlots::acquire_for_chunk(slots).await;
        let mut max_bytes = if charge.is_exhausted() {
            SMALL_CHUNK_BYTES
        } else {
            usize::MAX
        };
        loop {
            let read = spawn_blocking(move || {
                if let Err(error) = self.watch.read() {
                    let events = Vec::from_iter(self.fail(error));
                    return encode_non_empty(events, encode).map(|chunk| (self, Some(Some(chunk))));
                }
                let fits = self.watch.buffered_bytes() <= max_bytes;
                if !fits {
                    self.watch.discard_buffered();
                }
                let chunk = fits.then(|| encode_non_empty(self.take_events(), encode));
                Some((self, chunk))
            });
            let chunk;
            (self, chunk) = read.await.ok()??;
            if let Some(chunk) = chunk {
                charge.set(chunk.as_ref().map_or(0, |(_, bytes)| *bytes));
                return Some((self, chunk.map(|(chunk, _)| chunk)));
            }
            drop(slot);
            slot = charge.admit(|| SearchSlots::acquire_for_chunk(slots)).await;
            max_bytes = usize::MAX;
        }
    }

    fn take_events(&mut self) -> Vec<Item> {
        let mut events = Vec::new();
        while let Some(change) = self.watch.take() {
            match self.filter_change(change) {
                Ok(change) => events.extend(change.map(|change| self.event(Some(change)))),
                Err(error) => {
                    events.extend(self.fail(error));
                    break;
                }
            }
        }
        events
    }

    fn filter_change(&mut self, change: Change) -> model::Result<Option<Change>> {
        let Some(filter) = &mut self.filter else {
            return Ok(Some(change));
        };
        let (key, revision) = match &change {
            Change::Put(row) if !self.watch.skip_invalid => (row.key.clone(), row.revision),
            _ => return Ok(filter.pass_skipping_invalid(change)),
        };
        match filter.pass(change) {
            Err(Error::Decode { reason, .. }) => self.watch.check_overwritten(&key, revision, &reason).map(|()| None),
            passed => passed,
        }
    }

    /// Ends the watch. Returns its last event, unless the client may succeed by resuming.
    fn fail(&mut self, error: Error) -> Option<Item> {
        self.has_failed = true;
        matches!(error, Error::Decode { .. } | Error::Invalid { .. }).then(|| Item::Error(error.into()))
    }

    fn event(&self, change: Option<Change>) -> Item {
        let (place, values) = (self.watch.place(), self.values);
        Item::Event(WatchEvent { change, place, values })
    }
}
