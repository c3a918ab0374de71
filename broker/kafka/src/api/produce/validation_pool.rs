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

use super::{Stop, ValidationSite};

const LOG_TARGET: &str = "broker::api::produce::heavy";

/// Most bytes to which a batch decompresses on its connection's task.
const INLINE_BYTES: usize = 1 << 20;
/// Most bytes of records that are compressed anew there.
const INLINE_RECOMPRESSED_BYTES: usize = 64 << 10;

/// A batch counts for at least so much, which also bounds the threads.
const LEAST_WEIGHT: usize = 32 << 20;
/// The unit in which the pool is given out.
const UNIT: usize = 1 << 20;
/// Bytes of requests that wait for the pool or are in it. Open connections cannot have that many
/// (`queued.max.request.bytes`); closed ones leave theirs behind.
const QUEUE_BYTES: usize = 128 << 20;

/// The approximate memory of all batches that are being checked.
fn pool_bytes() -> usize {
    storage::memory::Budget::Validation.bytes().max(LEAST_WEIGHT)
}

/// `max.decompressed.message.bytes` of a topic.
pub(super) fn max_record_bytes(context: &crate::api::Context, topic: &str) -> usize {
    const NAME: &str = "max.decompressed.message.bytes";
    let image = context.node.image();
    let own = image
        .overrides(node::metadata::image::ResourceType::Topic, topic)
        .get(NAME);
    own.and_then(|text| text.trim().parse().ok())
        .unwrap_or_else(|| context.config.load().settings().count(NAME))
}

/// Checks a batch, unless that takes too much for this place. `max_record_bytes` is called only for a compressed batch.
pub(super) fn validate(
    records: &Bytes,
    rules: &ProduceRules,
    max_record_bytes: impl FnOnce() -> usize,
    zstd_allowed: bool,
    now_ms: i64,
    place: ValidationSite,
) -> Result<ProducedBatch, Stop> {
    let header = BatchHeader::parse(records).ok();
    // What cannot be read is refused soon enough.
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
        INLINE_BYTES
    } else {
        INLINE_RECOMPRESSED_BYTES
    };
    let most = rules.max_decompressed_bytes;
    let max_record_bytes = if codec == Codec::None {
        usize::MAX
    } else {
        max_record_bytes()
    };
    if is_light || place == ValidationSite::Pool || most <= limit {
        return Ok(validate_produced_within(records, &rules, max_record_bytes, now_ms)?);
    }
    let weight = || weight(codec, records.len(), most);
    if codec != target && records.len() > limit {
        return Err(Stop::TooHeavy(weight()));
    }
    rules.max_decompressed_bytes = limit;
    match validate_produced_within(records, &rules, max_record_bytes, now_ms) {
        Err(BatchError::Compression(CompressionError::TooLarge { .. })) => Err(Stop::TooHeavy(weight())),
        checked => Ok(checked?),
    }
}

/// The same as [`weight`], of a batch that was checked.
pub(super) fn weight_of(batch: &ProducedBatch, most: usize) -> usize {
    weight(
        batch.header.attributes.codec().unwrap_or(Codec::None),
        batch.bytes.len(),
        most,
    )
}

/// Bytes that a batch of this size may take: its records, twice while their buffer grows or they are compressed anew.
fn weight(codec: Codec, len: usize, most: usize) -> usize {
    // What each codec can at most make of a byte.
    let ratio = match codec {
        Codec::None => 1,
        Codec::Snappy => 32,
        Codec::Lz4 => 255,
        Codec::Gzip => 1_032,
        Codec::Zstd => usize::MAX,
    };
    (len.saturating_mul(ratio).min(most))
        .saturating_mul(2)
        .saturating_add(len)
}

/// The pool and its queue.
#[derive(Debug)]
pub(in crate::api) struct ValidationPool {
    units: Semaphore,
    is_closed: AtomicBool,
    /// Held by who appends in his turn, and beside the pool.
    beside: RwLock<()>,
    queued_bytes: AtomicUsize,
    /// By connection. Every Produce looks here, and the first batch of each transaction changes it.
    tails: Sharded<Mutex<Tails>>,
}

#[derive(Debug, Default)]
struct Tails {
    /// By connection: the last of its requests that is in the pool or waits for it.
    last: BTreeMap<u64, Tail>,
    next: u64,
}

#[derive(Debug)]
struct Tail {
    number: u64,
    /// Closes when the request is done with.
    done: Option<oneshot::Receiver<()>>,
}

/// A request's reserved space in the queue.
pub(super) struct QueuePermit(usize);

impl Default for ValidationPool {
    fn default() -> Self {
        ValidationPool {
            units: Semaphore::new(pool_bytes() / UNIT),
            is_closed: AtomicBool::new(false),
            beside: RwLock::default(),
            queued_bytes: AtomicUsize::new(0),
            tails: Sharded::per_key(Mutex::default),
        }
    }
}

impl ValidationPool {
    /// Whether requests of this connection are in the pool, or wait for it.
    pub(super) fn is_busy(&self, connection: u64) -> bool {
        // Only the connection's own task adds to its requests, so it does not miss one of them here.
        self.queued_bytes.load(Ordering::Acquire) > 0 && self.tails.of(connection).lock().last.contains_key(&connection)
    }

    /// Whether a batch has to wait for others, however light it is.
    pub(super) fn is_full(&self) -> bool {
        self.units.available_permits() < LEAST_WEIGHT / UNIT
    }

    /// Room for a request of this size; `None` where the queue is full.
    pub(super) fn room(&self, bytes: usize) -> Option<QueuePermit> {
        let before = self.queued_bytes.fetch_add(bytes, Ordering::Relaxed);
        if before + bytes <= QUEUE_BYTES || before == 0 {
            return Some(QueuePermit(bytes));
        }
        self.queued_bytes.fetch_sub(bytes, Ordering::Relaxed);
        None
    }

    /// Finishes `work` in the pool, after what the connection has there, even if nobody waits for it any more. `weight` is
    /// what its next batch takes, if that is known; `step` goes on with it and returns what the batch takes before which
    /// it stops, if it does.
    pub(super) fn run<W: Send + 'static>(
        self: &Arc<Self>,
        connection: u64,
        room: QueuePermit,
        weight: Option<usize>,
        work: W,
        step: fn(&mut W, ValidationSite) -> Option<usize>,
    ) -> oneshot::Receiver<W> {
        let pool = self.clone();
        self.in_turn(connection, room, async move { pool.finish(weight, work, step).await })
    }

    /// The same for work that has to wait for something else first, in its turn. It needs the pool only for a heavy batch.
    pub(super) fn run_prepared<W: Send + 'static>(
        self: &Arc<Self>,
        connection: u64,
        room: QueuePermit,
        prepared: impl Future<Output = W> + Send + 'static,
        step: fn(&mut W, ValidationSite) -> Option<usize>,
    ) -> oneshot::Receiver<W> {
        let pool = self.clone();
        self.in_turn(connection, room, async move {
            let mut work = prepared.await;
            let weight = {
                let _beside = pool.beside.read();
                if pool.is_closed.load(Ordering::SeqCst) {
                    return Ok(None);
                }
                step(&mut work, ValidationSite::Connection)
            };
            match weight {
                None => Ok(Some(work)),
                weight => pool.finish(weight, work, step).await,
            }
        })
    }

    fn in_turn<W: Send + 'static>(
        self: &Arc<Self>,
        connection: u64,
        QueuePermit(bytes): QueuePermit,
        finished: impl Future<Output = Result<Option<W>, JoinError>> + Send + 'static,
    ) -> oneshot::Receiver<W> {
        let (tell, told) = oneshot::channel();
        let (done, is_done) = oneshot::channel::<()>();
        let (before, number) = self.queue(connection, is_done);
        let pool = self.clone();
        tokio::spawn(async move {
            if let Some(before) = before {
                // It closes without a value.
                let _ = before.await;
            }
            let result = finished.await;
            pool.leave(connection, number, bytes);
            drop(done);
            match result {
                // The connection may be gone.
                Ok(Some(result)) => drop(tell.send(result)),
                Ok(None) => {}
                Err(error) => tracing::error!(target: LOG_TARGET, %error, "the batch validation task failed"),
            }
        });
        told
    }

    async fn finish<W: Send + 'static>(
        &self,
        mut weight: Option<usize>,
        mut work: W,
        step: fn(&mut W, ValidationSite) -> Option<usize>,
    ) -> Result<Option<W>, JoinError> {
        loop {
            let place = weight.map_or(ValidationSite::Connection, |_| ValidationSite::Pool);
            let units = weight.unwrap_or(0).clamp(LEAST_WEIGHT, pool_bytes()).div_ceil(UNIT);
            let permit = self.units.acquire_many(units as u32).await;
            if self.is_closed.load(Ordering::SeqCst) {
                return Ok(None);
            }
            let stepped = tokio::task::spawn_blocking(move || {
                let stopped = step(&mut work, place);
                (work, stopped)
            });
            (work, weight) = stepped.await?;
            drop(permit);
            if weight.is_none() {
                return Ok(Some(work));
            }
        }
    }

    /// Takes no more batches, and waits for those that are being checked: after this the pool appends nothing.
    pub(in crate::api) async fn close(&self) {
        self.is_closed.store(true, Ordering::SeqCst);
        let all = self.units.acquire_many((pool_bytes() / UNIT) as u32).await;
        drop((all, self.beside.write()));
    }

    fn queue(&self, connection: u64, done: oneshot::Receiver<()>) -> (Option<oneshot::Receiver<()>>, u64) {
        let mut tails = self.tails.of(connection).lock();
        tails.next += 1;
        let number = tails.next;
        let tail = Tail {
            number,
            done: Some(done),
        };
        let before = tails
            .last
            .insert(connection, tail)
            .and_then(|mut tail| tail.done.take());
        (before, number)
    }

    fn leave(&self, connection: u64, number: u64, bytes: usize) {
        self.queued_bytes.fetch_sub(bytes, Ordering::Release);
        let mut tails = self.tails.of(connection).lock();
        if tails.last.get(&connection).is_some_and(|tail| tail.number == number) {
            tails.last.remove(&connection);
        }
    }
}

#[cfg(test)]
mod tests;
