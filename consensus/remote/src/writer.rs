//! Names and uploads the objects of one round.

use std::sync::Arc;

use bytes::Bytes;
use storage::journal::GroupId;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

use crate::buffers::BufferPool;
use crate::{Bucket, Kind, Lane, ObjectId, RemoteError, Round, Runtime, Segment, Throttle};

/// The node's bound on segments in memory, and on their upload rate.
#[derive(Debug)]
pub struct UploadSlots {
    slots: Arc<Semaphore>,
    pub(crate) buffers: Arc<BufferPool>,
    /// `remote.log.manager.copy.max.bytes.per.second`.
    pub throttle: Throttle,
}

/// One round of one partition.
pub struct Writer {
    /// The store.
    pub bucket: Bucket,
    /// The partition.
    pub group: GroupId,
    /// The round.
    pub round: Round,
    /// Draws nonces, and runs uploads.
    pub runtime: Arc<dyn Runtime>,
    /// Shared by all partitions.
    pub slots: Arc<UploadSlots>,
    /// A segment has at most so many bytes of batches, or one batch.
    pub segment_bytes: usize,
    /// A block ends with the batch that reaches this size.
    pub block_bytes: usize,
    /// The segments in a full page.
    pub page_segments: usize,
}

/// A segment's PUT in progress.
#[derive(Debug)]
pub struct Upload {
    outcome: oneshot::Receiver<Result<(), RemoteError>>,
    known: Option<Result<(), RemoteError>>,
}

impl UploadSlots {
    /// For so many uploads at a time.
    pub fn new(count: usize, bytes_per_second: u64) -> Self {
        UploadSlots {
            slots: Arc::new(Semaphore::new(count.clamp(1, Semaphore::MAX_PERMITS))),
            buffers: BufferPool::new(count),
            throttle: Throttle::new(bytes_per_second),
        }
    }

    /// The slots that are not in use.
    #[doc(hidden)]
    pub fn available(&self) -> usize {
        self.slots.available_permits()
    }

    /// Frees the memory of earlier uploads if none has ended since the last call.
    pub fn release_idle(&self) {
        self.buffers.release_idle();
    }
}

impl Writer {
    /// The default of `segment_bytes`.
    pub const SEGMENT_BYTES: usize = 32 << 20;
    /// The default of `block_bytes`.
    pub const BLOCK_BYTES: usize = 256 << 10;
    /// The default of `page_segments`.
    pub const PAGE_SEGMENTS: usize = 1_024;

    /// A name that was never used.
    pub fn new_id(&self, kind: Kind, offset: i64) -> ObjectId {
        ObjectId {
            round: self.round,
            kind,
            offset,
            nonce: self.runtime.random(),
        }
    }

    /// Waits until a segment may be built.
    pub async fn slot(&self) -> OwnedSemaphorePermit {
        let slot = self.slots.slots.clone().acquire_owned().await;
        slot.expect("the semaphore is never closed")
    }

    /// Starts to upload a segment. The slot is freed when that ends, whether or not anybody waits for it.
    pub async fn upload(&self, slot: OwnedSemaphorePermit, segment: &Segment, object: Bytes) -> Upload {
        self.slots.throttle.take(&*self.runtime, object.len() as u64).await;
        let put = self.bucket.put(&segment.id.name(self.group), object);
        let (sender, outcome) = oneshot::channel();
        let task = async move {
            let _ = sender.send(put.await);
            drop(slot);
        };
        self.runtime.spawn(Lane::Read, Box::pin(task));
        Upload { outcome, known: None }
    }
}

impl Upload {
    /// Whether it is known to have failed.
    pub fn has_failed(&mut self) -> bool {
        self.known = self.known.take().or_else(|| self.outcome.try_recv().ok());
        matches!(self.known, Some(Err(_)))
    }

    /// Waits until the store has the segment.
    pub async fn finish(self) -> Result<(), RemoteError> {
        let stopping = |_| Err(RemoteError::Misconfigured("the node is stopping".to_owned()));
        match self.known {
            Some(outcome) => outcome,
            None => self.outcome.await.unwrap_or_else(stopping),
        }
    }
}
