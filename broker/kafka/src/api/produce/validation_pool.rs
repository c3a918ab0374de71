//! Validates expensive batches: those that decompress to a large size, and those that are recompressed.
//!
//! They run on separate threads, not on those that serve connections, within a budget of [`pool_bytes`]. Invariant: a connection has at
//! most one request in the pool, and none runs on the connection's task while another is in the pool or queued for it, so its batches
//! are appended in order.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use storage::compression::{Codec, CompressionError};
use storage::record_batch::{
    BatchError, BatchHeader, ProduceRules, ProducedBatch, TopicCompression, validate_produced, validate_produced_within,
};
use tokio::sync::{Semaphore, oneshot};
use tokio::task::JoinError;
use weir_metrics::Sharded;

use super::{NotAppended, ValidationSite};

/// The maximum decompressed size of a batch that is validated on the connection's task.
const MAX_INLINE_BYTES: usize = 1 << 20;
/// The maximum size of a batch that is recompressed on the connection's task.
const MAX_INLINE_RECOMPRESSED_BYTES: usize = 64 << 10;

/// The minimum memory charged per batch, which also bounds the number of threads.
const MIN_BATCH_MEMORY: usize = 32 << 20;
/// One permit of the pool stands for one MiB.
const MIB: usize = 1 << 20;
/// The maximum bytes of queued and running requests. `queued.max.request.bytes` keeps open connections below it, but
/// the requests of closed connections stay queued.
const MAX_QUEUED_BYTES: usize = 128 << 20;

/// The memory budget for all batches under validation.
fn pool_bytes() -> usize {
    storage::memory::Budget::Validation.bytes().max(MIN_BATCH_MEMORY)
}

/// `max.decompressed.message.bytes` of a topic.
pub(super) fn max_record_bytes(context: &crate::api::Context, topic: &str) -> usize {
    const MAX_DECOMPRESSED_SETTING: &str = "max.decompressed.message.bytes";
    let image = context.node.image();
    let own = image
        .overrides(node::metadata::image::ResourceType::Topic, topic)
        .get(MAX_DECOMPRESSED_SETTING);
    own.and_then(|text| text.trim().parse().ok())
        .unwrap_or_else(|| context.config.load().settings().count(MAX_DECOMPRESSED_SETTING))
}

/// Validates a batch, unless it is too heavy for `site`. `max_record_bytes` is called only for a compressed batch.
pub(super) fn validate(
    records: &Bytes,
    rules: &ProduceRules,
    max_record_bytes: impl FnOnce() -> usize,
    zstd_allowed: bool,
    now_ms: i64,
    site: ValidationSite,
) -> Result<ProducedBatch, NotAppended> {
    let header = BatchHeader::parse(records).ok();
    // Validation rejects a malformed header below.
    let codec = header.and_then(|header| header.attributes.codec().ok());
    let codec = codec.unwrap_or(Codec::None);
    let target = match rules.compression {
        TopicCompression::Codec { kind, .. } => kind,
        TopicCompression::Producer => codec,
    };
    let is_light = codec == Codec::None && target == Codec::None;
    if is_light && rules.zstd_allowed == zstd_allowed {
        return Ok(validate_produced(records, rules, now_ms)?);
    }
    let mut rules = ProduceRules {
        zstd_allowed,
        ..rules.clone()
    };
    let limit = if codec == target {
        MAX_INLINE_BYTES
    } else {
        MAX_INLINE_RECOMPRESSED_BYTES
    };
    let max_bytes = rules.max_decompressed_bytes;
    let max_record_bytes = if codec == Codec::None {
        usize::MAX
    } else {
        max_record_bytes()
    };
    if is_light || site == ValidationSite::Pool || max_bytes <= limit {
        return Ok(validate_produced_within(records, &rules, max_record_bytes, now_ms)?);
    }
    let weight = || worst_case_memory(codec, records.len(), max_bytes);
    if codec != target && records.len() > limit {
        return Err(NotAppended::TooHeavy(weight()));
    }
    rules.max_decompressed_bytes = limit;
    match validate_produced_within(records, &rules, max_record_bytes, now_ms) {
        Err(BatchError::Compression(CompressionError::TooLarge { .. })) => Err(NotAppended::TooHeavy(weight())),
        checked => Ok(checked?),
    }
}

/// The [`worst_case_memory`] of a validated batch.
pub(super) fn batch_memory(batch: &ProducedBatch, max_bytes: usize) -> usize {
    worst_case_memory(
        batch.header.attributes.codec().unwrap_or(Codec::None),
        batch.bytes.len(),
        max_bytes,
    )
}

/// The worst-case memory for a batch of `len` bytes. Its records count twice, for buffer growth or recompression.
fn worst_case_memory(codec: Codec, len: usize, max_bytes: usize) -> usize {
    // Each codec's maximum expansion ratio.
    let ratio = match codec {
        Codec::None => 1,
        Codec::Snappy => 32,
        Codec::Lz4 => 255,
        Codec::Gzip => 1_032,
        Codec::Zstd => usize::MAX,
    };
    (len.saturating_mul(ratio).min(max_bytes))
        .saturating_mul(2)
        .saturating_add(len)
}

#[derive(Debug)]
pub(in crate::api) struct ValidationPool {
    permits: Semaphore,
    is_closed: AtomicBool,
    /// Read-locked by queued requests that append without a permit, so that `close` can wait for them.
    inline_appends: RwLock<()>,
    queued_bytes: AtomicUsize,
    /// Sharded by connection, because every Produce reads it and each transaction's first batch writes it.
    tails: Sharded<Mutex<QueueTails>>,
}

#[derive(Debug, Default)]
struct QueueTails {
    /// Each connection's last queued or running request.
    last: BTreeMap<u64, QueueTail>,
    next: u64,
}

#[derive(Debug)]
struct QueueTail {
    ticket: u64,
    /// Closed when the request has finished.
    done: oneshot::Receiver<()>,
}

/// A request's reserved space in the queue.
pub(super) struct QueuePermit(usize);

impl Default for ValidationPool {
    fn default() -> Self {
        ValidationPool {
            permits: Semaphore::new(pool_bytes() / MIB),
            is_closed: AtomicBool::new(false),
            inline_appends: RwLock::default(),
            queued_bytes: AtomicUsize::new(0),
            tails: Sharded::per_key(Mutex::default),
        }
    }
}

impl ValidationPool {
    /// Whether requests of this connection are in the pool, or wait for it.
    pub(super) fn has_requests_from(&self, connection: u64) -> bool {
        // The unlocked check cannot miss a request of this connection: only the connection's task, which is the caller,
        // queues them.
        self.queued_bytes.load(Ordering::Acquire) > 0 && self.tails.of(connection).lock().last.contains_key(&connection)
    }

    /// Whether even the smallest batch would have to wait.
    pub(super) fn is_full(&self) -> bool {
        self.permits.available_permits() < MIN_BATCH_MEMORY / MIB
    }

    /// Reserves queue space for a request; `None` if the queue is full.
    pub(super) fn try_reserve(&self, bytes: usize) -> Option<QueuePermit> {
        let before = self.queued_bytes.fetch_add(bytes, Ordering::Relaxed);
        if before + bytes <= MAX_QUEUED_BYTES || before == 0 {
            return Some(QueuePermit(bytes));
        }
        self.queued_bytes.fetch_sub(bytes, Ordering::Relaxed);
        None
    }

    /// Runs `work` to completion after the connection's earlier requests, even if the receiver is dropped. `weight` is
    /// the memory that its next batch needs, if known. `step` resumes the work, and returns the weight of the batch at
    /// which it stops, or `None` when done.
    pub(super) fn run<W: Send + 'static>(
        self: &Arc<Self>,
        connection: u64,
        slot: QueuePermit,
        weight: Option<usize>,
        work: W,
        step: fn(&mut W, ValidationSite) -> Option<usize>,
    ) -> oneshot::Receiver<W> {
        let pool = self.clone();
        self.spawn_ordered(connection, slot, async move {
            pool.run_to_completion(weight, work, step).await
        })
    }

    /// Like [`Self::run`], but first awaits `prepared`, in connection order. Takes permits only for a heavy batch.
    pub(super) fn prepare_and_run<W: Send + 'static>(
        self: &Arc<Self>,
        connection: u64,
        slot: QueuePermit,
        prepared: impl Future<Output = W> + Send + 'static,
        step: fn(&mut W, ValidationSite) -> Option<usize>,
    ) -> oneshot::Receiver<W> {
        let pool = self.clone();
        self.spawn_ordered(connection, slot, async move {
            let mut work = prepared.await;
            let weight = {
                let _guard = pool.inline_appends.read();
                if pool.is_closed.load(Ordering::SeqCst) {
                    return Ok(None);
                }
                step(&mut work, ValidationSite::Connection)
            };
            match weight {
                None => Ok(Some(work)),
                weight => pool.run_to_completion(weight, work, step).await,
            }
        })
    }

    fn spawn_ordered<W: Send + 'static>(
        self: &Arc<Self>,
        connection: u64,
        QueuePermit(bytes): QueuePermit,
        finished: impl Future<Output = Result<Option<W>, JoinError>> + Send + 'static,
    ) -> oneshot::Receiver<W> {
        let (sender, receiver) = oneshot::channel();
        let (done, is_done) = oneshot::channel::<()>();
        let (previous, ticket) = self.enqueue(connection, is_done);
        let pool = self.clone();
        tokio::spawn(async move {
            if let Some(previous) = previous {
                // The sender signals completion by being dropped.
                let _ = previous.await;
            }
            let result = finished.await;
            pool.dequeue(connection, ticket, bytes);
            drop(done);
            match result {
                // The connection may be gone.
                Ok(Some(result)) => drop(sender.send(result)),
                Ok(None) => {}
                Err(error) => tracing::error!(%error, "the batch validation task failed"),
            }
        });
        receiver
    }

    async fn run_to_completion<W: Send + 'static>(
        &self,
        mut weight: Option<usize>,
        mut work: W,
        step: fn(&mut W, ValidationSite) -> Option<usize>,
    ) -> Result<Option<W>, JoinError> {
        loop {
            let site = weight.map_or(ValidationSite::Connection, |_| ValidationSite::Pool);
            let permits = weight.unwrap_or(0).clamp(MIN_BATCH_MEMORY, pool_bytes()).div_ceil(MIB);
            let permit = self.permits.acquire_many(permits as u32).await;
            if self.is_closed.load(Ordering::SeqCst) {
                return Ok(None);
            }
            let stepped = tokio::task::spawn_blocking(move || {
                let stopped = step(&mut work, site);
                (work, stopped)
            });
            (work, weight) = stepped.await?;
            drop(permit);
            if weight.is_none() {
                return Ok(Some(work));
            }
        }
    }

    /// Stops accepting batches and waits for the running ones. The pool appends nothing afterwards.
    pub(in crate::api) async fn close(&self) {
        self.is_closed.store(true, Ordering::SeqCst);
        let all = self.permits.acquire_many((pool_bytes() / MIB) as u32).await;
        drop((all, self.inline_appends.write()));
    }

    fn enqueue(&self, connection: u64, done: oneshot::Receiver<()>) -> (Option<oneshot::Receiver<()>>, u64) {
        let mut tails = self.tails.of(connection).lock();
        tails.next += 1;
        let ticket = tails.next;
        let previous = tails.last.insert(connection, QueueTail { ticket, done });
        (previous.map(|tail| tail.done), ticket)
    }

    fn dequeue(&self, connection: u64, ticket: u64, bytes: usize) {
        self.queued_bytes.fetch_sub(bytes, Ordering::Release);
        let mut tails = self.tails.of(connection).lock();
        if tails.last.get(&connection).is_some_and(|tail| tail.ticket == ticket) {
            tails.last.remove(&connection);
        }
    }
}

#[cfg(test)]
mod tests;
