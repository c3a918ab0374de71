//! Tiered storage (KIP-405): leaders upload old segments to a remote store, and every replica reads them from there.
//!
//! The work runs as tasks of a [`Runtime`], which [`Node::housekeep`] starts when they are due. No lock, connection or flusher waits
//! for the store. Local removal is retention's part; the formats and the cache are in the crate `remote`.

mod backfill;
mod expiry;
mod leader;
mod ownership;
mod pending_work;
mod purge;
mod read;
mod reconcile;
mod recovery;
mod repair;
mod repair_requests;
mod repair_store;
mod saved_state;
mod settings;
mod status;
mod upload_schedule;

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use parking_lot::Mutex;
use storage::journal::GroupId;
use storage::log::LogError;
use storage::planted::Bug;
use tiered_storage::{Bucket, Keys, Lane, Owner, Reader, RemoteError, Runtime, Store, UploadSlots};
use tokio::sync::Semaphore;

use crate::node::Node;
use crate::store::partition::Partition;
use leader::Leader;
use ownership::ControllerTaskState;
pub use ownership::{owner_of, owner_records};
pub use read::{ReadError, TieredRead};
pub use settings::RemoteSettings;
use status::{ReadFailure, UploadProgress};
pub use status::{RemoteStatus, StoreStatus};

/// Partitions are scanned for new leaderships at least this often.
const LEADERSHIP_SCAN_INTERVAL_MS: u64 = 1_000;
const FIRST_RETRY_MS: u64 = 500;
const MAX_RETRY_MS: u64 = 30_000;
/// How often a task polls for a local event, such as a commit.
const POLL_INTERVAL_MS: u64 = 10;
/// A decision that the controller has not confirmed after this long is dropped, and made again later.
const METADATA_CONFIRM_TIMEOUT_MS: u64 = 2_000;

/// What a node needs for tiered storage.
pub struct RemoteStorage {
    /// `weir.remote.store`.
    pub store: Arc<dyn Store>,
    /// Runs the tiering tasks. They hold the node, so the runtime must drop them when the node stops.
    pub runtime: Arc<dyn Runtime>,
    /// The keys, if objects are encrypted.
    pub keys: Option<Arc<dyn Keys>>,
    /// Limits and intervals.
    pub settings: RemoteSettings,
}

/// The tiered storage of a node.
pub(crate) struct Tiering {
    node: Weak<Node>,
    /// The store, without a cipher. The cipher is derived later from the owner record in the metadata.
    bucket: Bucket,
    runtime: Arc<dyn Runtime>,
    keys: Option<Arc<dyn Keys>>,
    settings: Mutex<RemoteSettings>,
    reader: OnceLock<Reader>,
    slots: Arc<UploadSlots>,
    /// Bounds the partitions that use the store at a time.
    rounds: Semaphore,
    /// One remote compaction at a time: each holds a map of keys.
    compaction: Arc<Semaphore>,
    /// One sweep at a time: each holds a listing.
    sweep: Semaphore,
    leaderships: Mutex<BTreeMap<GroupId, LedPartition>>,
    controller: Mutex<ControllerTaskState>,
    read_failures: Mutex<BTreeMap<GroupId, ReadFailure>>,
    repairs: Mutex<repair_requests::Repairs>,
    next_scan_ms: AtomicU64,
    is_stopping: AtomicBool,
}

/// A tiered partition that this node leads.
struct LedPartition {
    partition: Arc<Partition>,
    epoch: i32,
    /// `None` while a task is running.
    leader: Option<Box<Leader>>,
    due_ms: u64,
    failures: u32,
    progress: Arc<Mutex<UploadProgress>>,
}

/// Why a task ended early.
#[derive(Debug, thiserror::Error)]
enum TaskError {
    /// Not a failure: another node or task takes over the work.
    #[error("this node no longer leads")]
    Deposed,
    #[error(transparent)]
    Remote(#[from] RemoteError),
    #[error("cannot read the local log: {0}")]
    Log(#[from] LogError),
    #[error(
        "the remote log does not match this partition's log ({0}), so nothing is uploaded or deleted: make sure that no other copy of \
         this cluster is running, then run `weir remote repair`"
    )]
    Diverged(String),
}

impl Node {
    /// Enables tiered storage. The store is not accessed until a topic is tiered.
    pub fn start_tiering(self: &Arc<Self>, storage: RemoteStorage) {
        let settings = storage.settings;
        let tiering = Tiering {
            node: Arc::downgrade(self),
            bucket: Bucket::new(storage.store),
            runtime: storage.runtime,
            keys: storage.keys,
            settings: Mutex::new(settings),
            reader: OnceLock::new(),
            slots: Arc::new(UploadSlots::new(settings.max_uploads, settings.copy_bytes_per_second)),
            rounds: Semaphore::new(settings.max_rounds.clamp(1, Semaphore::MAX_PERMITS)),
            compaction: Arc::new(Semaphore::new(1)),
            sweep: Semaphore::new(1),
            leaderships: Mutex::default(),
            controller: Mutex::default(),
            read_failures: Mutex::default(),
            repairs: Mutex::default(),
            next_scan_ms: AtomicU64::new(0),
            is_stopping: AtomicBool::new(false),
        };
        assert!(self.tiering.set(Arc::new(tiering)).is_ok(), "tiering is started once");
    }

    /// Changes the settings. The cache's size and the bounds on requests in flight stay as they were at the start.
    pub fn set_remote_settings(&self, new: RemoteSettings) {
        let Some(tiering) = self.tiering.get() else { return };
        let mut settings = tiering.settings.lock();
        *settings = new;
        tiering.slots.throttle.set_rate(new.copy_bytes_per_second);
        if let Some(reader) = tiering.reader.get() {
            reader.throttle().set_rate(new.reader.bytes_per_second);
        }
    }

    /// Whether a new replica of a partition gets only the segments that are not uploaded.
    pub(super) fn skips_uploaded_segments(&self, partition: &Partition) -> bool {
        let rules = partition.remote_rules();
        rules.is_enabled
            && !rules.is_table
            && !partition.holds_segments()
            && self
                .tiering
                .get()
                .is_some_and(|it| it.settings().skips_uploaded_segments)
    }

    /// The store's reader, whose [bucket](Reader::bucket) has the cipher.
    pub fn remote_reader(&self) -> Result<&Reader, RemoteError> {
        let tiering = self.tiering.get().ok_or_else(not_configured)?;
        if let Some(reader) = tiering.reader.get() {
            return Ok(reader);
        }
        // A store's data key never changes, so the reader can be cached.
        let cipher = self.remote_owner()?.cipher(tiering.keys.as_deref())?;
        let (bucket, settings) = (tiering.bucket.with_cipher(cipher), tiering.settings.lock());
        Ok(tiering
            .reader
            .get_or_init(|| Reader::new(bucket, tiering.runtime.clone(), settings.reader)))
    }

    /// The store's owner, once the controller has claimed it.
    pub fn remote_owner(&self) -> Result<Owner, RemoteError> {
        match owner_of(&self.image())? {
            Some((owner, true)) => Ok(owner),
            _ => Err(RemoteError::Misconfigured(
                "the controller has not claimed the remote store yet".to_owned(),
            )),
        }
    }

    /// Starts the tasks that are due.
    pub(crate) fn run_tiering(&self, now_ms: u64) {
        let Some(tiering) = self.tiering.get() else { return };
        if now_ms < tiering.next_scan_ms.load(Ordering::Relaxed) || tiering.is_stopping() {
            return;
        }
        let next_ms = now_ms + tiering.settings().interval_ms.min(LEADERSHIP_SCAN_INTERVAL_MS);
        tiering.next_scan_ms.store(next_ms, Ordering::Relaxed);
        let Some(node) = tiering.node.upgrade() else { return };
        tiering.run_controller(&node, now_ms);
        tiering.spawn_leader_tasks(&node, now_ms);
        tiering.run_recoveries(&node, now_ms);
        tiering.expire_read_failures(now_ms);
        tiering.slots.release_idle();
        if let Some(reader) = tiering.reader.get() {
            reader.release_idle();
        }
    }

    /// After this call, no tiering task changes a partition or the metadata.
    pub(crate) fn stop_tiering(&self) {
        if let Some(tiering) = self.tiering.get() {
            tiering.is_stopping.store(true, Ordering::SeqCst);
        }
    }
}

impl Tiering {
    fn settings(&self) -> RemoteSettings {
        *self.settings.lock()
    }

    fn is_stopping(&self) -> bool {
        self.is_stopping.load(Ordering::SeqCst)
    }

    fn spawn_leader_tasks(self: &Arc<Self>, node: &Arc<Node>, now_ms: u64) {
        let (topics, mut all) = (node.hosted.topics.load_full(), self.leaderships.lock());
        all.retain(|_, led| !led.partition.is_closed() && leader_epoch_of(&led.partition) == Some(led.epoch));
        for partition in topics.partitions() {
            let is_tiered = || partition.remote_rules().is_enabled || partition.remote_state().is_some();
            let Some(epoch) = leader_epoch_of(partition).filter(|_| !partition.is_closed() && is_tiered()) else {
                continue;
            };
            let led = all.entry(partition.id).or_insert_with(|| {
                let leader = Leader::new(self, partition.clone(), epoch);
                LedPartition {
                    partition: partition.clone(),
                    epoch,
                    progress: leader.progress.clone(),
                    leader: Some(Box::new(leader)),
                    due_ms: now_ms,
                    failures: 0,
                }
            });
            if let Some(leader) = led.leader.take_if(|_| now_ms >= led.due_ms) {
                let task = self.clone().run_leader_task(node.clone(), leader);
                self.runtime.spawn(Lane::Background, Box::pin(task));
            }
        }
    }

    async fn run_leader_task(self: Arc<Self>, node: Arc<Node>, mut leader: Box<Leader>) {
        let (partition, progress) = (leader.partition.clone(), leader.progress.clone());
        let outcome = loop {
            match self.with_periodic_wakeup(leader.run(&node, &self)).await {
                Ok(true) => progress.lock().error = None,
                outcome => break outcome,
            }
        };
        let mut all = self.leaderships.lock();
        let led = all.get_mut(&partition.id);
        // The task of a closed partition may have failed because its files or objects were deleted.
        let Some(led) = led.filter(|led| Arc::ptr_eq(&led.progress, &progress) && !partition.is_closed()) else {
            return;
        };
        let interval_ms = self.settings().interval_ms;
        let (pause_ms, error) = match outcome {
            Ok(_) => (interval_ms, None),
            Err(TaskError::Deposed) => (interval_ms.min(FIRST_RETRY_MS), None),
            Err(error) => (self.backoff_ms(led.failures), Some(error.to_string())),
        };
        led.failures = if error.is_some() { led.failures + 1 } else { 0 };
        (led.leader, led.due_ms) = (Some(leader), self.runtime.monotonic_ms() + pause_ms);
        if let Some(error) = &error
            && let Some(repeated) = node.allow_log("tiering", &"a partition's task failed")
        {
            tracing::warn!(%partition, error, repeated, "tiered storage failed for a partition; will retry");
        }
        progress.lock().error = error;
    }

    /// Polls `future` periodically, because an overloaded cache does not wake all waiters. A fetch times out, but a
    /// leader would wait forever.
    async fn with_periodic_wakeup<T>(&self, future: impl Future<Output = T>) -> T {
        let (mut future, mut timer) = (pin!(future), self.runtime.sleep(LEADERSHIP_SCAN_INTERVAL_MS));
        poll_fn(|context| {
            while timer.as_mut().poll(context).is_ready() {
                timer = self.runtime.sleep(LEADERSHIP_SCAN_INTERVAL_MS);
            }
            future.as_mut().poll(context)
        })
        .await
    }

    /// Exponential, with jitter so that partitions do not retry together.
    fn backoff_ms(&self, failures: u32) -> u64 {
        let ms = (FIRST_RETRY_MS << failures.min(10)).min(MAX_RETRY_MS);
        ms - self.runtime.random() % (ms / 4)
    }

    /// Waits briefly for the controller to confirm that this node's metadata is current. Returns `false` on timeout.
    async fn confirm_metadata(&self, node: &Node) -> bool {
        let decided_ms = node.context.clock.monotonic_ms();
        while !node.context.lease.poll_confirmed_after(decided_ms) {
            if node.context.clock.monotonic_ms() > decided_ms + METADATA_CONFIRM_TIMEOUT_MS {
                return false;
            }
            self.runtime.sleep(POLL_INTERVAL_MS).await;
        }
        true
    }
}

/// The epoch in which this node may run rounds. Only after its first commit does a leader know the latest pointer.
fn leader_epoch_of(partition: &Partition) -> Option<i32> {
    if Bug::RemoteRoundBeforeEstablished.is_planted() {
        return partition.leader_epoch();
    }
    partition.established_epoch()
}

fn not_configured() -> RemoteError {
    RemoteError::Misconfigured(
        "tiered storage is not configured on this node: set remote.log.storage.system.enable=true and weir.remote.store".to_owned(),
    )
}
