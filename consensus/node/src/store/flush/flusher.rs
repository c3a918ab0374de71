//! The flusher's interface. Writers report their appends here, and need not know about threads, passes or syncs.

use std::io;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use consensus::{BatchEnd, CommitStatus, Durability};

use super::parallel::ParallelPool;
use super::pass::{FlushCounters, FlushPass, PendingFlush, abort_on_panic};
use super::queue::{FlushQueue, Urgency};
use super::recovery_points::PendingRecoveryPoints;
use super::stalled::StalledPartitions;
use super::syncfs::FilesystemSync;
use super::write_caching::CachedWrites;
use crate::store::context::NodeContext;
use crate::store::dirs::LogDir;
use crate::store::partition::{HostedPartitions, Partition};

/// Has batches that are appended at the start of each pass.
pub(crate) trait RoundSource: Send + Sync {
    /// Appends them, and returns their partitions.
    fn append_round(&self) -> Arc<[Arc<Partition>]>;
}

/// Makes the partitions' writes durable.
pub struct Flusher {
    pub(crate) context: Arc<NodeContext>,
    pub(crate) hosted: Arc<HostedPartitions>,
    /// The directory whose partitions this flusher syncs: see [`super::dir_flushers`].
    pub(crate) dir: Arc<LogDir>,
    pub(super) secondaries: Vec<Flusher>,
    pub(super) queue: Arc<FlushQueue>,
    pub(super) counters: Arc<FlushCounters>,
    /// Set only if the flusher has background threads.
    pub(super) sync_pool: OnceLock<ParallelPool<PendingFlush>>,
    pub(super) syncfs: Arc<FilesystemSync>,
    /// See [`Flusher::limit_checkpoints`].
    pub(super) checkpoint_deadline_ms: OnceLock<u64>,
    /// Set only in the first directory's flusher.
    round_source: OnceLock<Arc<dyn RoundSource>>,
    cached: CachedWrites,
    marks: PendingRecoveryPoints,
    stalled: StalledPartitions,
}

impl Flusher {
    pub(crate) fn new(
        context: Arc<NodeContext>,
        hosted: Arc<HostedPartitions>,
        queue: Arc<FlushQueue>,
        counters: Arc<FlushCounters>,
        max_cached_bytes: u64,
    ) -> Self {
        Flusher {
            dir: context.dirs.first().clone(),
            secondaries: Vec::new(),
            context,
            hosted,
            queue,
            counters,
            sync_pool: OnceLock::new(),
            syncfs: Arc::default(),
            checkpoint_deadline_ms: OnceLock::new(),
            round_source: OnceLock::new(),
            cached: CachedWrites::new(max_cached_bytes),
            marks: PendingRecoveryPoints::default(),
            stalled: StalledPartitions::default(),
        }
    }

    pub fn counters(&self) -> &FlushCounters {
        &self.counters
    }

    /// Partitions are opened with these, so that they can request flushes themselves.
    pub(crate) fn queue_and_counters(&self) -> (&Arc<FlushQueue>, &Arc<FlushCounters>) {
        (&self.queue, &self.counters)
    }

    /// Queues a partition for flushing.
    pub(crate) fn push(&self, partition: &Arc<Partition>, urgency: Urgency) {
        self.for_dir(partition.dir()).queue.push(partition, urgency);
    }

    /// Requests an immediate sync of a partition's segments, even if the write-ahead ring has their batches.
    pub(crate) fn sync_segments(&self, partition: &Arc<Partition>) {
        if partition.dir().ring.is_active() {
            partition.request_segment_sync();
        }
        self.push(partition, Urgency::Now);
    }

    pub(crate) fn set_round_source(&self, source: Arc<dyn RoundSource>) {
        _ = self.round_source.set(source);
    }

    /// Call after staging a request. The first one for a round requests its pass.
    pub(crate) fn on_staged(&self, is_first: bool) {
        if is_first {
            self.queue.request_pass();
        }
        self.queue.count_awaited_write();
    }

    /// Appends the staged batches, and begins a pass over their partitions and these.
    fn begin_pass(&self, mut partitions: Vec<Arc<Partition>>, checkpoint: bool) -> FlushPass {
        // A checkpoint is only for the partitions that were chosen for it.
        let source = self.round_source.get().filter(|_| !checkpoint);
        for partition in source.map(|it| it.append_round()).unwrap_or_default().iter() {
            if partition.dir().index != self.dir.index {
                self.push(partition, Urgency::Now);
            } else if !partition.queued.swap(true, Ordering::SeqCst) {
                partitions.push(partition.clone());
            } else {
                self.queue.expedite();
            }
        }
        FlushPass::begin(partitions, self, checkpoint)
    }

    /// Starts a pass for all queued partitions without lingering.
    pub(crate) fn expedite(&self) {
        self.queue.expedite();
    }

    /// Schedules the flush of a batch that ends at `end`. With write caching, the flush is deferred.
    pub(crate) fn on_append(&self, partition: &Arc<Partition>, bytes: usize, end: BatchEnd, urgency: Urgency) {
        let settings = partition.settings();
        if partition.durability() == Durability::Synced || partition.wants_flush() {
            self.push(partition, urgency);
        } else {
            if !partition.flush_scheduled.load(Ordering::Acquire) {
                let due = self.context.clock.monotonic_ms() + settings.flush_ms;
                self.cached.schedule(partition, due);
            }
            if self.cached.add_bytes(bytes) {
                self.push_all(self.cached.take_all());
            }
        }
        // A pass may have committed the batch before it was queued. Then no waiter will start the next pass.
        if urgency == Urgency::WhenAwaited && partition.commit_status(end) != CommitStatus::Open {
            self.for_dir(partition.dir()).queue.wake_flusher_if_needed();
        }
    }

    fn push_all(&self, partitions: Vec<Arc<Partition>>) {
        for partition in partitions {
            self.push(&partition, Urgency::Now);
        }
    }

    /// Flushes cached writes whose deadline has passed, and partitions queued behind a slow pass.
    pub(crate) fn flush_due(&self, now_ms: u64) {
        self.push_all(self.cached.take_due(now_ms));
        if PendingRecoveryPoints::is_sync_due(&self.context, now_ms) {
            self.context.journal.expedite();
            self.queue.request_pass();
        }
        self.requeue_stalled();
        for flusher in self.all_flushers() {
            flusher.queue.wake_flusher_if_needed();
        }
    }

    /// Requeues the stalled partitions that passes skipped, if their locks are free.
    pub(crate) fn requeue_stalled(&self) {
        for flusher in self.all_flushers() {
            flusher.stalled.requeue_unlocked(&flusher.queue);
        }
    }

    /// Records the partitions' synced offsets in the journal.
    pub(crate) fn write_recovery_points(&self) {
        self.marks.write(&self.context);
    }

    /// The body of a flusher thread: runs passes until [`Flusher::stop`].
    pub fn run(&self) {
        self.sync_pool.get_or_init(|| ParallelPool::new(PendingFlush::sync_log));
        abort_on_panic(|| {
            while let Some((mut batch, begun)) = self.queue.wait() {
                self.stalled.take_stalled(&mut batch);
                self.flush(batch, false);
                self.queue.end_pass(begun);
            }
        });
    }

    /// Lets the threads exit after the queue is flushed. No appends may follow.
    pub fn stop(&self) {
        for flusher in self.all_flushers() {
            flusher.dir.ring.stop();
            flusher.queue.stop();
        }
    }

    /// Runs one pass on the caller's thread. Returns whether anything was queued.
    pub fn pass(&self) -> bool {
        self.all_flushers()
            .for_each(|flusher| flusher.stalled.requeue_all(&flusher.queue));
        let passes = self
            .all_flushers()
            .filter_map(|flusher| flusher.queue.take().map(|taken| flusher.flush(taken, false)));
        passes.count() > 0
    }

    /// Runs a pass over `partitions`.
    pub(super) fn flush(&self, partitions: Vec<Arc<Partition>>, checkpoint: bool) {
        let mut pass = self.begin_pass(partitions, checkpoint);
        let has_work = pass.has_work();
        let begun = Instant::now();
        self.sync(&mut pass);
        if has_work {
            let ring_write = (!pass.syncs_files()).then(|| begun.elapsed());
            self.queue.record_sync(ring_write, pass.partitions_in_ring());
        }
        self.end(pass);
    }

    pub(crate) fn finish_pass(&self, mut pass: FlushPass) {
        self.sync(&mut pass);
        self.end(pass);
    }

    /// The first of the three phases of [`Flusher::pass`], for callers that act in between: takes the queued
    /// partitions, if any.
    pub fn begin(&self) -> Option<FlushPass> {
        self.queue.take().map(|partitions| self.begin_pass(partitions, false))
    }

    /// The second phase of a pass: syncs the files.
    pub fn sync(&self, pass: &mut FlushPass) {
        let failures = self.filesystem_failures();
        pass.sync(self);
        self.handle_syncfs_failures(failures);
    }

    /// The last phase of a pass: reports the results to the partitions.
    pub fn end(&self, pass: FlushPass) {
        let failures = self.filesystem_failures();
        let flushed = pass.end(self);
        self.handle_syncfs_failures(failures);
        self.marks.schedule(flushed);
    }

    /// See [`FilesystemSync::handled_failures`].
    pub(crate) fn handled_syncfs_failures(&self) -> u64 {
        self.syncfs.handled_failures()
    }

    pub(crate) fn filesystem_failures(&self) -> u64 {
        self.counters.filesystem_failures.load(Ordering::Acquire)
    }

    /// A `syncfs` error identifies no file. So if one occurred since `failures_before`, this fails every partition on
    /// the filesystem that has unsynced directory entries.
    pub(crate) fn handle_syncfs_failures(&self, failures_before: u64) {
        let failures = self.filesystem_failures();
        if failures == failures_before {
            return;
        }
        self.hosted.for_each(|partition| {
            if Arc::ptr_eq(&partition.dir().disk, &self.dir.disk) {
                partition.fail_if_dir_unsynced();
            }
        });
        self.syncfs.set_handled_failures(failures);
    }

    /// Runs `syncfs`, and returns whether it succeeded.
    pub(crate) fn try_syncfs(&self) -> bool {
        let LogDir { disk, path, .. } = &*self.dir;
        !self.dir.is_offline() && self.try_syncfs_with(|| disk.sync_filesystem(path))
    }

    pub(crate) fn try_syncfs_with(&self, sync: impl FnOnce() -> io::Result<()>) -> bool {
        self.syncfs.run(&self.counters, sync)
    }
}
