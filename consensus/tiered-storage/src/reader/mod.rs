//! Reads the remote logs of a node: manifest, page, footer, blocks, each through a bounded cache in memory.
//!
//! Reads never block. A cache miss starts a download and returns `Pending`. The download outlives the caller, is shared
//! by all readers of that data, and wakes them when it completes.

mod by_time;
mod chunks;
mod indexes;
mod loading;
#[cfg(test)]
mod tests;

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Poll, Waker, ready};

use bytes::Bytes;
use parking_lot::Mutex;
use storage::journal::GroupId;
use storage::txn_index::Aborted;
use tokio::sync::Semaphore;

use crate::{Bucket, Footer, Manifest, Page, Pointer, RemoteError, Runtime, Segment, Throttle};
use chunks::{Chunk, ChunkCache, MAX_CHUNK_BYTES};
use indexes::IndexCache;

/// Chunks prefetched for a sequential reader after they have grown to the maximum size.
const MAX_CHUNKS_AHEAD: usize = 4;
/// Manifests, pages and footers get 1/`INDEX_CACHE_DIVISOR` of the cache.
const INDEX_CACHE_DIVISOR: usize = 8;

type Polled<T> = Poll<Result<T, RemoteError>>;

/// The limits of a [`Reader`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReaderSettings {
    /// `weir.remote.cache.bytes`: bounds indexes, blocks, downloads and responses that are not sent yet.
    pub cache_bytes: usize,
    /// The maximum number of concurrent block downloads and, separately, of index downloads.
    pub max_requests: usize,
    /// `remote.log.manager.fetch.max.bytes.per.second`.
    pub bytes_per_second: u64,
}

/// A read of a remote log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReadRequest {
    /// The first offset.
    pub offset: i64,
    /// No batch that begins at or after this offset is returned.
    pub limit: i64,
    /// The size limit, which the first batch may exceed.
    pub max_bytes: u64,
}

/// Whole batches of one remote segment.
#[derive(Debug, Clone, Default)]
pub struct Batches {
    /// The batches, at least one. They count against the cache until they are dropped.
    pub parts: Vec<Bytes>,
    /// The total size in bytes.
    pub len: u64,
    /// The offset after the last batch.
    pub next_offset: i64,
    /// The aborted transactions that overlap the batches.
    pub aborted: Vec<Aborted>,
}

/// Serves all remote reads of a node.
pub struct Reader {
    source: Arc<Downloader>,
    indexes: Arc<IndexCache>,
    chunks: Arc<ChunkCache>,
}

/// The store and the limits that all downloads share.
struct Downloader {
    bucket: Bucket,
    runtime: Arc<dyn Runtime>,
    index_requests: Semaphore,
    block_requests: Semaphore,
    throttle: Throttle,
    /// See [`Downloader::retry_later`].
    retries: Mutex<Vec<Waker>>,
}

/// Identifies a block of a remote segment.
#[derive(Clone)]
struct BlockRef {
    group: GroupId,
    segment: Segment,
    footer: Arc<Footer>,
    block: usize,
}

impl Reader {
    pub fn new(bucket: Bucket, runtime: Arc<dyn Runtime>, settings: ReaderSettings) -> Self {
        let requests = settings.max_requests.clamp(1, Semaphore::MAX_PERMITS);
        let source = Arc::new(Downloader {
            bucket,
            runtime,
            index_requests: Semaphore::new(requests),
            block_requests: Semaphore::new(requests),
            throttle: Throttle::new(settings.bytes_per_second),
            retries: Mutex::default(),
        });
        let index_bytes = settings.cache_bytes / INDEX_CACHE_DIVISOR;
        Reader {
            indexes: Arc::new(IndexCache::new(source.clone(), index_bytes)),
            chunks: Arc::new(ChunkCache::new(source.clone(), settings.cache_bytes - index_bytes)),
            source,
        }
    }

    pub fn bucket(&self) -> &Bucket {
        &self.source.bucket
    }

    /// Limits the downloads of blocks.
    pub fn throttle(&self) -> &Throttle {
        &self.source.throttle
    }

    /// The bytes that count against `cache_bytes`.
    pub fn cached_bytes(&self) -> usize {
        self.indexes.bytes() + self.chunks.bytes()
    }

    /// Evicts idle cache entries. Call every few seconds.
    pub fn release_idle(&self) {
        self.indexes.evict_idle_indexes();
        self.chunks.evict_idle_chunks();
    }

    /// Caches a manifest that this node has written.
    pub fn remember(&self, group: GroupId, manifest: Arc<Manifest>) {
        self.indexes.insert_manifest(group, manifest);
    }

    /// Returns the manifest that `pointer` refers to.
    pub async fn manifest(&self, group: GroupId, pointer: &Pointer) -> Result<Arc<Manifest>, RemoteError> {
        poll_fn(|context| self.poll_manifest(group, pointer, context.waker())).await
    }

    /// The non-blocking form of [`Reader::manifest`].
    pub fn poll_manifest(&self, group: GroupId, pointer: &Pointer, waker: &Waker) -> Polled<Arc<Manifest>> {
        self.indexes.manifest(group, pointer.manifest, waker)
    }

    /// The segments of a page.
    pub async fn page(&self, group: GroupId, page: &Page) -> Result<Arc<Vec<Segment>>, RemoteError> {
        poll_fn(|context| self.indexes.page(group, page, context.waker())).await
    }

    /// Reads from the batch that contains the requested offset, or else the next batch. Returns `None` if there is no
    /// batch below the limit.
    pub fn poll_read(
        &self,
        group: GroupId,
        pointer: &Pointer,
        request: ReadRequest,
        waker: &Waker,
    ) -> Polled<Option<Batches>> {
        let manifest = ready!(self.poll_manifest(group, pointer, waker))?;
        let Some(mut at) = ready!(self.locate_block(group, &manifest, request.offset, waker))? else {
            return Poll::Ready(Ok(None));
        };
        let mut chunk = ready!(self.chunks.get_or_download(&at, request.max_bytes, waker))?;
        let (offset, mut read) = (request.offset.max(at.segment.extent.start), Batches::default());
        loop {
            let is_fully_read = take_batches(&at, &chunk, ReadRequest { offset, ..request }, &mut read);
            self.chunks.mark_read(&at, &chunk, is_fully_read);
            let next = BlockRef {
                block: chunk.blocks.end,
                ..at.clone()
            };
            match is_fully_read.then(|| self.chunks.cached(&next)).flatten() {
                Some(cached) => (at, chunk) = (next, cached),
                None => break,
            }
        }
        if read.parts.is_empty() {
            return Poll::Ready(Ok(None));
        }
        // Do not prefetch for a reader that reads only a few records.
        let middle = &at.footer.blocks[(chunk.blocks.start + chunk.blocks.end - 1) / 2];
        if chunk.is_prefetched || read.next_offset >= middle.end {
            self.prefetch(&manifest, at.clone(), &chunk, request.limit);
        }
        let overlaps = |it: &&Aborted| it.last_offset >= offset && it.first_offset < read.next_offset;
        read.aborted = at.footer.aborted.iter().filter(overlaps).copied().collect();
        Poll::Ready(Ok(Some(read)))
    }

    /// Finds the block that contains `offset`, or else the next block.
    fn locate_block(
        &self,
        group: GroupId,
        manifest: &Manifest,
        mut offset: i64,
        waker: &Waker,
    ) -> Polled<Option<BlockRef>> {
        while let Some(segment) = ready!(self.segment_from(group, manifest, offset, waker))? {
            if segment.extent.bytes > 0 {
                let footer = ready!(self.indexes.footer(group, &segment, waker))?;
                let block = footer.block_from(offset.max(segment.extent.start));
                if block < footer.blocks.len() {
                    return Poll::Ready(Ok(Some(BlockRef {
                        group,
                        segment,
                        footer,
                        block,
                    })));
                }
            }
            offset = segment.extent.end;
        }
        Poll::Ready(Ok(None))
    }

    fn segment_from(&self, group: GroupId, manifest: &Manifest, offset: i64, waker: &Waker) -> Polled<Option<Segment>> {
        let find = |all: &[Segment]| all.get(all.partition_point(|it| it.extent.end <= offset)).copied();
        Poll::Ready(Ok(match manifest.page_from(offset) {
            Some(page) => find(&ready!(self.indexes.page(group, page, waker))?),
            None => find(&manifest.tail),
        }))
    }

    /// Prefetches the data after `current` in chunks of twice its size, and the next segment's footer if it is near.
    fn prefetch(&self, manifest: &Manifest, mut at: BlockRef, current: &Chunk, limit: i64) {
        let bytes = (2 * current.nominal_bytes).min(MAX_CHUNK_BYTES);
        let count = match bytes {
            // Prefetch only one chunk after a cache miss: the reader may have seeked, and may not read sequentially.
            _ if !current.is_prefetched => 1,
            MAX_CHUNK_BYTES => MAX_CHUNKS_AHEAD,
            _ => 2,
        };
        let (group, mut end) = (at.group, current.blocks.end);
        for _ in 0..count {
            let offset = at.footer.blocks[end - 1].end;
            if offset >= limit {
                return;
            }
            let Poll::Ready(Ok(Some(next))) = self.locate_block(group, manifest, offset, Waker::noop()) else {
                return;
            };
            let Some(next_end) = self.chunks.prefetch(&next, bytes) else {
                return;
            };
            (at, end) = (next, next_end);
        }
        let is_near_end = at.footer.len_of(end..at.footer.blocks.len()) < count * bytes;
        if is_near_end && at.segment.extent.end < limit {
            _ = self.locate_block(group, manifest, at.segment.extent.end, Waker::noop());
        }
    }
}

/// Adds the requested batches of `chunk` to `read`. Returns whether they include the chunk's last batch.
fn take_batches(at: &BlockRef, chunk: &Chunk, request: ReadRequest, read: &mut Batches) -> bool {
    let bytes = chunk.bytes.slice(at.footer.len_of(chunk.blocks.start..at.block)..);
    let mut taken: Option<std::ops::Range<usize>> = None;
    for (header, batch) in Footer::batches(&bytes).filter(|(it, _)| it.last_offset() >= request.offset) {
        let len = read.len + batch.len() as u64;
        if header.base_offset >= request.limit || (len > request.max_bytes && read.len > 0) {
            break;
        }
        (read.len, read.next_offset) = (len, header.next_offset());
        taken.get_or_insert(batch.clone()).end = batch.end;
    }
    let is_fully_read = taken.as_ref().is_some_and(|taken| taken.end == bytes.len());
    read.parts.extend(taken.map(|taken| bytes.slice(taken)));
    is_fully_read
}
