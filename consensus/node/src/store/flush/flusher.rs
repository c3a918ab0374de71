//! The flusher: who has written something says so here, and needs to know nothing of threads, passes and syncs.

use std::io;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use consensus::{BatchEnd, Durability, Fate};

use super::parallel::ParallelPool;
use super::pass::{FlushCounters, FlushPass, PendingFlush, or_abort, sync_log};
use super::queue::{FlushQueue, Urgency};
use super::recovery_points::Marks;
use super::stalled::SetAside;
use super::syncfs::FilesystemSync;
use super::write_caching::Cached;
use crate::store::context::NodeContext;
use crate::store::dirs::LogDir;
use crate::store::partition::{HostedPartitions, Partition};

/// Makes durable what the partitions write.
pub struct Flusher {
    pub(super) context: Arc<NodeContext>,
    pub(super) hosted: Arc<HostedPartitions>,
    /// The directory whose partitions it flushes, and the flushers of the others: see [`super::dir_flushers`].
    pub(super) dir: Arc<LogDir>,
    pub(super) further: Vec<Flusher>,
    pub(super) queue: Arc<FlushQueue>,
    pub(super) counters: Arc<FlushCounters>,
    /// Set where the flusher has threads of its own.
    pub(super) syncing: OnceLock<ParallelPool<PendingFlush>>,
    pub(super) whole_sync: Arc<FilesystemSync>,
    /// See [`Flusher::limit_checkpoints`].
    pub(super) checkpoint_deadline_ms: OnceLock<u64>,
    cached: Cached,
    marks: Marks,
    set_aside: SetAside,
}

impl Flusher {
    /// Of the partitions that have this queue and these counters.
    pub(crate) fn new(
        context: Arc<NodeContext>,
        hosted: Arc<HostedPartitions>,
        queue: Arc<FlushQueue>,
        counters: Arc<FlushCounters>,
        max_cached_bytes: u64,
    ) -> Self {
        Flusher {
            dir: context.dirs.first().clone(),
            further: Vec::new(),
            context,
            hosted,
            queue,
            counters,
            syncing: OnceLock::new(),
            whole_sync: Arc::default(),
            checkpoint_deadline_ms: OnceLock::new(),
            cached: Cached::new(max_cached_bytes),
            marks: Marks::default(),
            set_aside: SetAside::default(),
        }
    }

    /// What it did so far.
    pub fn counters(&self) -> &FlushCounters {
        &self.counters
    }

    /// What it stands on.
    pub(crate) fn context(&self) -> &Arc<NodeContext> {
        &self.context
    }

    /// The directory whose partitions it flushes.
    pub(crate) fn dir(&self) -> &LogDir {
        &self.dir
    }

    /// What partitions are opened with: they ask for their flushes themselves.
    pub(crate) fn queue_and_counters(&self) -> (&Arc<FlushQueue>, &Arc<FlushCounters>) {
        (&self.queue, &self.counters)
    }

    /// A partition is to be flushed.
    pub(crate) fn push(&self, partition: &Arc<Partition>, urgency: Urgency) {
        self.of(partition.dir()).queue.push(partition, urgency);
    }

    /// A partition's segments are to be synced now, even if the write-ahead ring has their batches.
    pub(crate) fn sync_segments(&self, partition: &Arc<Partition>) {
        if partition.dir().ring.is_active() {
            partition.ask_for_segment_sync();
        }
        self.push(partition, Urgency::Now);
    }

    /// What is queued is flushed at once, all in one pass.
    pub(crate) fn hurry(&self) {
        self.queue.hurry();
    }

    /// Sees to it that what was written to a partition is flushed: at once, or in time. `end`: where the batch ends.
    pub(crate) fn written(&self, partition: &Arc<Partition>, bytes: usize, end: BatchEnd, urgency: Urgency) {
        let settings = partition.settings();
        if partition.durability() == Durability::Synced || partition.wants_flush() {
            self.push(partition, urgency);
        } else {
            if !partition.flush_planned.load(Ordering::Acquire) {
                let due = self.context.clock.monotonic_ms() + settings.flush_ms;
                self.cached.plan(partition, due);
            }
            if self.cached.count(bytes) {
                self.push_all(self.cached.take_all());
            }
        }
        // A pass may have come by before it was queued: then nobody waits for what is queued now.
        if urgency == Urgency::WhenAwaited && partition.fate(end) != Fate::Open {
            self.of(partition.dir()).queue.look_after();
        }
    }

    fn push_all(&self, partitions: Vec<Arc<Partition>>) {
        for partition in partitions {
            self.push(&partition, Urgency::Now);
        }
    }

    /// Sends to the disk what has stayed in memory for long enough, and what was left to a pass that became slow.
    pub(crate) fn flush_due(&self, now_ms: u64) {
        self.push_all(self.cached.take_due(now_ms));
        if Marks::is_sync_due(&self.context, now_ms) {
            self.context.journal.hurry();
            self.queue.push_journal();
        }
        self.requeue_set_aside();
        for lane in self.lanes() {
            lane.queue.look_after();
        }
    }

    /// Queues again the partitions that passes left out, if their locks are free.
    pub(crate) fn requeue_set_aside(&self) {
        for lane in self.lanes() {
            lane.set_aside.requeue_free(&lane.queue);
        }
    }

    /// Notes in the journal how far the partitions are synced.
    pub(crate) fn write_marks(&self) {
        self.marks.write(&self.context);
    }

    /// A thread of the flusher: passes until [`Flusher::stop`].
    pub fn run(&self) {
        self.syncing.get_or_init(|| ParallelPool::new(sync_log));
        self.queue.add_thread();
        or_abort(|| {
            while let Some((mut batch, begun)) = self.queue.wait() {
                self.set_aside.take_stalled(&mut batch);
                let has_synced = self.flush(batch, false);
                self.queue.done(begun, has_synced);
            }
        });
    }

    /// Lets the threads end once all that is queued is flushed. Nothing may be appended any more.
    pub fn stop(&self) {
        for lane in self.lanes() {
            lane.dir.ring.stop();
            lane.queue.stop();
        }
    }

    /// Flushes what is queued on the caller's thread, where that has been fast of late.
    pub(crate) fn pass_if_fast(&self) {
        let Some((mut batch, begun)) = self.queue.take_if_fast() else {
            return;
        };
        or_abort(|| {
            self.set_aside.take_stalled(&mut batch);
            let has_synced = self.flush(batch, false);
            self.queue.done_here(begun, has_synced);
        });
    }

    /// A partition is to be flushed now: on the caller's thread, where that has been fast of late.
    pub(crate) fn flush_here_if_fast(&self, partition: &Arc<Partition>) {
        if !partition.dir().is_first() {
            return self.push(partition, Urgency::Now);
        }
        self.queue.push(partition, Urgency::WhenAwaited);
        self.pass_if_fast();
        if partition.queued.load(Ordering::SeqCst) || partition.wants_flush() {
            self.queue.push(partition, Urgency::Now);
        }
    }

    /// One pass on the caller's thread, if anything is queued; whether there was.
    pub fn pass(&self) -> bool {
        self.lanes().for_each(|lane| lane.set_aside.requeue_all(&lane.queue));
        let passes = self
            .lanes()
            .filter_map(|lane| Some(lane.flush(lane.queue.take()?, false)));
        passes.count() > 0
    }

    /// Whether there was anything to sync.
    pub(super) fn flush(&self, partitions: Vec<Arc<Partition>>, checkpoint: bool) -> bool {
        let mut pass = FlushPass::begin(partitions, self, checkpoint);
        let has_work = pass.has_work();
        let begun = Instant::now();
        self.sync(&mut pass);
        if has_work {
            self.queue.synced((!pass.syncs_files()).then(|| begun.elapsed()));
        }
        self.end(pass);
        has_work
    }

    pub(crate) fn finish(&self, mut pass: FlushPass) {
        self.sync(&mut pass);
        self.end(pass);
    }

    /// [`Flusher::pass`] in three parts, for who wants to act in between: takes what is queued, if anything is.
    pub fn begin(&self) -> Option<FlushPass> {
        self.queue
            .take()
            .map(|partitions| FlushPass::begin(partitions, self, false))
    }

    /// The second part: syncs it.
    pub fn sync(&self, pass: &mut FlushPass) {
        let failures = self.filesystem_failures();
        pass.sync(self);
        self.doubt_names_after(failures);
    }

    /// The last part: what was synced counts from now on.
    pub fn end(&self, pass: FlushPass) {
        let failures = self.filesystem_failures();
        let flushed = pass.end(self);
        self.doubt_names_after(failures);
        self.marks.later(flushed);
    }

    /// See [`FilesystemSync::doubted`].
    pub(crate) fn names_doubted(&self) -> u64 {
        self.whole_sync.doubted()
    }

    pub(crate) fn filesystem_failures(&self) -> u64 {
        self.counters.filesystem_failures.load(Ordering::Acquire)
    }

    /// An error of the filesystem names nobody: if there was one since, new names that wait for another pass are in doubt.
    pub(crate) fn doubt_names_after(&self, failures_before: u64) {
        let failures = self.filesystem_failures();
        if failures == failures_before {
            return;
        }
        self.hosted.each(|partition| {
            if Arc::ptr_eq(&partition.dir().disk, &self.dir.disk) {
                partition.doubt_names();
            }
        });
        self.whole_sync.note_doubted(failures);
    }

    /// Syncs the filesystem as a whole; whether it did.
    pub(crate) fn sync_whole(&self) -> bool {
        let LogDir { disk, path, .. } = &*self.dir;
        !self.dir.is_offline() && self.sync_whole_by(|| disk.sync_filesystem(path))
    }

    pub(crate) fn sync_whole_by(&self, sync: impl FnOnce() -> io::Result<()>) -> bool {
        self.whole_sync.run(&self.counters, sync)
    }
}
