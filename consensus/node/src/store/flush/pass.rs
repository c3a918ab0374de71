//! Group commit: one pass syncs everything written since the previous pass, then notifies each partition.
//!
//! Order in a pass: collect the dirty files; sync the journal and the segments, in either order, since neither depends
//! on the other; only then report to the replicas. A partition is in one flush at a time, so its flushes end in order.
//!
//! Small appends go to the [write-ahead ring](crate::store::ring) instead. Draining the ring is also a pass, and runs
//! concurrently with the others: a partition can be in a drain and a ring write at once, but not in two segment syncs.
//!
//! [`super::queue`] decides when a pass starts.

use std::io::Write as _;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use consensus::{Durability, ReplicaFlush};
use storage::journal::JournalError;
use storage::log::{CheckpointFiles, LogError, LogFlush};
use storage::planted::Bug;

use super::flusher::Flusher;
use super::queue::Urgency;
use super::stalled::{REPORT_LOCK_TIMEOUT, stays_locked_for};
use super::wakeups;
use crate::store::partition::Partition;
use crate::store::ring::{Drain, RingWrite};

/// With at least this many files, one `syncfs` is cheaper than syncing each file.
const MIN_FILES_FOR_SYNCFS: usize = 12;

/// The flusher's metrics.
#[derive(Debug, Default)]
pub struct FlushCounters {
    pub passes: AtomicU64,
    /// `fdatasync` and `fsync` calls on files and directories.
    pub syncs: AtomicU64,
    /// `syncfs` calls.
    pub filesystem_syncs: AtomicU64,
    /// Syncs that failed.
    pub failures: AtomicU64,
    /// Failed `syncfs` calls. Directory entries unsynced at such a failure cannot be proven durable by a later sync.
    pub filesystem_failures: AtomicU64,
}

/// One partition's part of a pass, and the result of its sync.
pub(crate) struct PendingFlush {
    partition: Arc<Partition>,
    flush: Option<ReplicaFlush>,
    result: Result<(), LogError>,
}

impl PendingFlush {
    pub(crate) fn new(partition: Arc<Partition>, flush: Option<ReplicaFlush>) -> Self {
        PendingFlush {
            partition,
            flush,
            result: Ok(()),
        }
    }

    fn log(&self) -> Option<&LogFlush> {
        self.flush.as_ref()?.log.as_ref()
    }

    fn has_dir_entries(&self) -> bool {
        self.log().is_some_and(LogFlush::covers_names)
    }

    /// Whether the flush contains only appended batches, which the write-ahead ring could have made durable.
    fn could_use_ring(&self) -> bool {
        self.log().is_some_and(|log| log.bytes > 0 && log.count() == 1)
            && self.partition.durability() == Durability::Synced
            && !self.partition.is_metadata()
    }

    pub(super) fn sync_log(&mut self) {
        if let Some(log) = self.log() {
            self.result = log.sync();
        }
    }
}

/// A flush pass in progress: collect, sync, report. Appends continue throughout.
pub struct FlushPass {
    flushes: Vec<PendingFlush>,
    ring_write: Option<RingWrite>,
    /// Partitions that need a segment sync while a drain is syncing them. They are requeued when the drain ends.
    deferred: Vec<Arc<Partition>>,
    /// Set if this pass is a drain.
    drain: Option<Drain>,
    /// The number of `syncfs` failures that had been handled when this pass began.
    handled_failures: u64,
    used_syncfs: bool,
}

impl FlushPass {
    /// Collects the partitions' dirty files. With `checkpoint`, the logs' derived files are written as well.
    /// Leaders propose their new batches meanwhile, which go to each follower in one write before this node's own sync begins.
    pub(crate) fn begin(partitions: Vec<Arc<Partition>>, flusher: &Flusher, checkpoint: bool) -> Self {
        let peers = flusher.hosted.metadata().peers().clone();
        peers.with_batched_dispatch(|| Self::collect(partitions, flusher, checkpoint))
    }

    fn collect(mut partitions: Vec<Arc<Partition>>, flusher: &Flusher, checkpoint: bool) -> Self {
        flusher.counters.passes.fetch_add(1, Ordering::Relaxed);
        let handled_failures = flusher.handled_syncfs_failures();
        let ring_write = match checkpoint {
            true => None,
            false => RingWrite::reserve_frame(&flusher.dir, &mut partitions, flusher.context.clock.monotonic_ms()),
        };
        let deferred = partitions.extract_if(.., |it| !it.begin_segment_sync()).collect();
        let take = |partition: Arc<Partition>| {
            let flush = (!partition.is_closed()).then(|| partition.take_flush(checkpoint));
            PendingFlush::new(partition, flush.flatten())
        };
        FlushPass {
            flushes: partitions.into_iter().map(take).collect(),
            ring_write,
            deferred,
            drain: None,
            handled_failures,
            used_syncfs: false,
        }
    }

    /// A drain of the ring. Its partitions are not marked as queued.
    pub(crate) fn for_drain(flushes: Vec<PendingFlush>, handled_failures: u64, drain: Drain) -> Self {
        FlushPass {
            flushes,
            ring_write: None,
            deferred: Vec::new(),
            drain: Some(drain),
            handled_failures,
            used_syncfs: false,
        }
    }

    /// Whether there is anything to sync.
    pub(crate) fn has_work(&self) -> bool {
        self.ring_write.is_some() || self.syncs_files()
    }

    pub(super) fn partitions_in_ring(&self) -> usize {
        self.ring_write.as_ref().map_or(0, RingWrite::partitions)
    }

    pub(super) fn syncs_files(&self) -> bool {
        self.flushes.iter().any(|it| it.flush.is_some())
    }

    pub(crate) fn sync(&mut self, flusher: &Flusher) {
        let dir = &flusher.dir;
        if let Some(write) = &mut self.ring_write {
            dir.track_io(|| write.write(flusher));
        }
        if let Some(drain) = &mut self.drain {
            dir.track_io(|| drain.sync_closed_partitions(flusher));
        }
        let journal_result = sync_journal(&self.flushes, flusher);
        let begun = Instant::now();
        // No client waits for a drain.
        let is_serial = self.drain.as_ref().is_some_and(|drain| !drain.is_urgent);
        self.used_syncfs = !is_serial && dir.track_io(|| sync_filesystem(&self.flushes, flusher));
        match journal_result {
            Err(error) => self.set_results(|_| Err(sync_error("the journal", &error))),
            Ok(()) if self.used_syncfs => {
                self.set_results(|flush| flush.log.as_ref().map_or(Ok(()), LogFlush::check_sound))
            }
            Ok(()) => dir.track_io(|| sync_logs(&mut self.flushes, flusher, is_serial)),
        }
        if !dir.ring.is_active()
            && let count @ 1.. = self.flushes.iter().filter(|it| it.could_use_ring()).count() as u32
        {
            dir.ring.record_syncs(count, begun.elapsed());
        }
    }

    fn set_results(&mut self, result_of: impl Fn(&ReplicaFlush) -> Result<(), LogError>) {
        for PendingFlush { flush, result, .. } in &mut self.flushes {
            if let Some(flush) = flush {
                *result = result_of(flush);
            }
        }
    }

    /// Reports the results, writes the checkpoints that are due, and requeues partitions with new writes. Returns the
    /// partitions of the pass.
    pub(crate) fn end(mut self, flusher: &Flusher) -> Vec<Arc<Partition>> {
        let stalled = self.split_off_stalled();
        let mut partitions = self.report_results(flusher);
        partitions.extend(stalled.into_iter().flat_map(|it| it.report_results(flusher)));
        partitions
    }

    /// Splits off the partitions whose lock is stalled, to report to them last. A drain has no waiters to delay.
    fn split_off_stalled(&mut self) -> Option<FlushPass> {
        if self.drain.is_some() {
            return None;
        }
        let mut is_stalled = stays_locked_for(REPORT_LOCK_TIMEOUT);
        let flushes: Vec<_> = self.flushes.extract_if(.., |it| is_stalled(&it.partition)).collect();
        let ring_write = self.ring_write.as_mut().and_then(|it| it.split_off(is_stalled));
        (!flushes.is_empty() || ring_write.is_some()).then(|| FlushPass {
            flushes,
            ring_write,
            deferred: Vec::new(),
            drain: None,
            ..*self
        })
    }

    fn report_results(mut self, flusher: &Flusher) -> Vec<Arc<Partition>> {
        let mut partitions = Vec::new();
        if let Some(mut write) = self.ring_write.take() {
            flusher.queue.put_first(write.take_postponed());
            with_batched_notifications(flusher, || partitions.extend(write.end()));
            flusher.dir.ring.wake_if_work_is_due();
        }
        // Partitions with new directory entries are notified last, because they may have to wait for a running `syncfs`.
        self.flushes.sort_by_key(PendingFlush::has_dir_entries);
        let first_with_entries = self.flushes.partition_point(|it| !it.has_dir_entries());
        let (appends, with_entries) = self.flushes.split_at_mut(first_with_entries);
        for flushes in [appends, with_entries].into_iter().filter(|it| !it.is_empty()) {
            if !self.used_syncfs {
                check_dir_entries(flushes, flusher, self.handled_failures);
            }
            with_batched_notifications(flusher, || {
                for pending in flushes {
                    if let Some(flush) = &pending.flush {
                        pending.partition.on_flushed(flush, pending.result.as_ref().copied());
                    }
                }
            });
        }
        if !write_checkpoints(&self.flushes, flusher) {
            self.flushes.iter().for_each(|it| it.partition.check_healthy());
        }
        let has_succeeded = |it: &&PendingFlush| it.result.is_ok() || Bug::RingFreedAfterFailedSync.is_planted();
        let succeeded = self.flushes.iter().filter(has_succeeded);
        if let Some(drain) = self.drain {
            self.flushes.iter().for_each(|it| flusher.end_drain_of(&it.partition));
            drain.end(flusher, succeeded.map(|it| &it.partition));
            return self.flushes.into_iter().map(|it| it.partition).collect();
        }
        let synced = succeeded.filter(|it| it.log().is_some()).map(|it| &it.partition);
        flusher.dir.ring.unpin(synced);
        for PendingFlush { partition, .. } in self.flushes {
            partition.end_segment_sync();
            partitions.push(partition);
        }
        for partition in &partitions {
            partition.queued.store(false, Ordering::SeqCst);
            flusher.queue.requeue_if_wanted(partition);
        }
        for partition in &self.deferred {
            // Clear `queued` before checking for a drain. The end of a drain does these in the opposite order, so no
            // flush is missed.
            partition.queued.store(false, Ordering::SeqCst);
            if !partition.is_syncing_segments() {
                flusher.queue.requeue_if_wanted(partition);
            }
        }
        partitions
    }
}

impl Flusher {
    /// Ends a drain's exclusive sync of a partition, and queues the flush that may have waited for it.
    pub(crate) fn end_drain_of(&self, partition: &Arc<Partition>) {
        partition.end_segment_sync();
        if partition.wants_another_flush().is_some() {
            self.queue.push(partition, Urgency::Now);
        }
    }
}

/// Runs `report`. Its responses go to each leader in one write, and each event loop is woken once.
fn with_batched_notifications(flusher: &Flusher, report: impl FnOnce()) {
    flusher
        .hosted
        .metadata()
        .peers()
        .with_batched_dispatch(|| wakeups::with_deferred_wakeups(report));
}

/// Fails the flushes with new directory entries if a `syncfs` failed meanwhile, because it may have consumed the error
/// that their own sync would have reported.
fn check_dir_entries(flushes: &mut [PendingFlush], flusher: &Flusher, handled_failures: u64) {
    let has_entries = |it: &PendingFlush| it.result.is_ok() && it.has_dir_entries();
    if flushes.iter().any(has_entries) && flusher.syncfs.failures(&flusher.counters) != handled_failures {
        let affected = flushes.iter_mut().filter(|it| has_entries(it));
        affected.for_each(|it| it.result = Err(sync_error("the names of new files", "the filesystem sync failed")));
    }
}

/// Writes the checkpoint files of the synced logs. For many partitions, as at a clean shutdown, `syncfs` replaces two
/// fsyncs each. Returns `false` if some log's directory entries may not be durable; that log then rejects writes.
fn write_checkpoints(flushes: &[PendingFlush], flusher: &Flusher) -> bool {
    let durable = flushes.iter().filter(|it| it.result.is_ok());
    let mut checkpoints: Vec<_> = durable.filter_map(|it| it.log()?.begin_checkpoint()).collect();
    let failures = flusher.filesystem_failures();
    let contents_synced = checkpoints.len() >= MIN_FILES_FOR_SYNCFS && flusher.try_syncfs();
    checkpoints.retain(|checkpoint| (contents_synced || checkpoint.sync()) && checkpoint.rename());
    let names_synced = contents_synced && flusher.try_syncfs();
    let renamed = checkpoints.len();
    if !names_synced {
        checkpoints.retain(CheckpointFiles::sync_names);
        if !checkpoints.is_empty() && flusher.syncfs.failures(&flusher.counters) != failures {
            // The renames may not be durable, so keep the files that the new ones supersede.
            return false;
        }
    }
    let failed = renamed - checkpoints.len();
    checkpoints.into_iter().for_each(CheckpointFiles::tidy);
    flusher.counters.failures.fetch_add(failed as u64, Ordering::Relaxed);
    failed == 0
}

fn sync_journal(flushes: &[PendingFlush], flusher: &Flusher) -> Result<(), JournalError> {
    let (journal, counters) = (&flusher.context.journal, &flusher.counters);
    let positions = flushes.iter().filter_map(|it| Some(it.flush.as_ref()?.journal));
    let needed = positions.max().unwrap_or_default();
    // A secondary directory waits for the first directory's disk only if its flushes need the journal.
    if needed > journal.synced() || (flusher.dir.is_first() && journal.needs_sync()) {
        counters.syncs.fetch_add(1, Ordering::Relaxed);
        return journal.sync().map(|_| ()).inspect_err(|error| {
            counters.failures.fetch_add(1, Ordering::Relaxed);
            if let Some(repeated) = flusher.context.rate_limit_log("syncing the journal", error) {
                tracing::error!(%error, repeated, "cannot sync the journal");
            }
        });
    }
    Ok(())
}

/// Aborts the process if `flush` panics. Without a flusher, no write could be acknowledged; a restart recovers.
pub(crate) fn abort_on_panic(flush: impl FnOnce()) {
    if catch_unwind(AssertUnwindSafe(flush)).is_err() {
        let message = "weir: the log flusher panicked, so writes cannot be made durable; aborting. Restart the process: it \
                       recovers as after a kill\n";
        // Standard error may be closed.
        let _ = std::io::stderr().write_all(message.as_bytes());
        std::process::abort();
    }
}

/// Uses `syncfs` if there are many files and at least half are without write caching. Returns whether it succeeded. An
/// error identifies no file, so the caller then syncs each file to find the one that failed.
fn sync_filesystem(flushes: &[PendingFlush], flusher: &Flusher) -> bool {
    let file_count = |it: &PendingFlush| it.log().map_or(0, LogFlush::count);
    let files: usize = flushes.iter().map(file_count).sum();
    let is_uncached = |it: &&PendingFlush| it.partition.durability() == Durability::Synced;
    files >= MIN_FILES_FOR_SYNCFS
        && flushes.iter().filter(is_uncached).map(file_count).sum::<usize>() * 2 >= files
        && flusher.try_syncfs()
}

/// Syncs each log individually, in parallel if the flusher has threads.
fn sync_logs(flushes: &mut Vec<PendingFlush>, flusher: &Flusher, is_serial: bool) {
    let has_log = |it: &PendingFlush| it.log().is_some();
    match flusher.sync_pool.get() {
        Some(syncing) if !is_serial && flushes.iter().filter(|it| has_log(it)).count() > 1 => {
            let (logs, others) = std::mem::take(flushes).into_iter().partition(has_log);
            *flushes = syncing.run(logs);
            flushes.extend::<Vec<PendingFlush>>(others);
        }
        _ => flushes.iter_mut().for_each(PendingFlush::sync_log),
    }
    for pending in flushes {
        let Some(log) = pending.log() else { continue };
        flusher.counters.syncs.fetch_add(log.count() as u64, Ordering::Relaxed);
        if let Err(error) = &pending.result
            && !pending.partition.is_closed()
        {
            flusher.counters.failures.fetch_add(1, Ordering::Relaxed);
            tracing::error!(%error, "a sync failed");
        }
    }
}

fn sync_error(what: &str, reason: impl ToString) -> LogError {
    LogError::plain_io("sync", what.into(), std::io::Error::other(reason.to_string()))
}
