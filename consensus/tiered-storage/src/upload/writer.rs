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

/// Writes the objects of one round of one partition.
pub struct Writer {
    pub bucket: Bucket,
    pub group: GroupId,
    pub round: Round,
    /// Generates nonces and runs uploads.
    pub runtime: Arc<dyn Runtime>,
    /// Shared by all partitions.
    pub slots: Arc<UploadSlots>,
    /// The maximum batch bytes per segment. A single batch may exceed it.
    pub segment_bytes: usize,
    /// A block ends with the batch that reaches this size.
    pub block_bytes: usize,
    /// The number of segments in a full page.
    pub page_segments: usize,
}

/// A segment's PUT in progress.
#[derive(Debug)]
pub struct Upload {
    outcome: oneshot::Receiver<Result<(), RemoteError>>,
    result: Option<Result<(), RemoteError>>,
}

impl UploadSlots {
    /// Allows `count` concurrent uploads.
    pub fn new(count: usize, bytes_per_second: u64) -> Self {
        UploadSlots {
            slots: Arc::new(Semaphore::new(count.clamp(1, Semaphore::MAX_PERMITS))),
            buffers: BufferPool::new(count),
            throttle: Throttle::new(bytes_per_second),
        }
    }

    /// The slots that are not in use.
    pub fn available(&self) -> usize {
        self.slots.available_permits()
    }

    /// Frees the memory of earlier uploads if none has ended since the last call.
    pub fn release_idle(&self) {
        self.buffers.free_idle_buffers();
    }
}

impl Writer {
    /// The default of `segment_bytes`.
    pub const SEGMENT_BYTES: usize = 32 << 20;
    /// The default of `block_bytes`.
    pub const BLOCK_BYTES: usize = 256 << 10;
    /// The default of `page_segments`.
    pub const PAGE_SEGMENTS: usize = 1_024;

    /// Generates a unique object id.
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

    /// Starts uploading a segment. The slot is released when the upload ends, even if it is never awaited.
    pub async fn upload(&self, slot: OwnedSemaphorePermit, segment: &Segment, object: Bytes) -> Upload {
        self.slots.throttle.take(&*self.runtime, object.len() as u64).await;
        let put = self.bucket.put(&segment.id.name(self.group), object);
        let (sender, outcome) = oneshot::channel();
        let task = async move {
            let _ = sender.send(put.await);
            drop(slot);
        };
        self.runtime.spawn(Lane::Read, Box::pin(task));
        Upload { outcome, result: None }
    }
}

impl Upload {
    /// Whether the upload has already failed. Does not wait.
    pub fn has_failed(&mut self) -> bool {
        self.result = self.result.take().or_else(|| self.outcome.try_recv().ok());
        matches!(self.result, Some(Err(_)))
    }

    /// Waits until the store has the segment.
    pub async fn finish(self) -> Result<(), RemoteError> {
        let stopping = |_| Err(RemoteError::Misconfigured("the node is stopping".to_owned()));
        match self.result {
            Some(outcome) => outcome,
            None => self.outcome.await.unwrap_or_else(stopping),
        }
    }
}
