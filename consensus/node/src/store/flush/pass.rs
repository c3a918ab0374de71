//! Group commit: one pass syncs everything written since the previous pass, then notifies each partition.
//!
//! Order in a pass: collect the dirty files; sync the journal and the segments, in either order, since neither depends
//! on the other; only then report to the replicas. A partition is in one flush at a time, so its flushes end in order.
//!
//! Small appends go to the [write-ahead ring](crate::store::ring) instead. Draining the ring is also a pass, and runs
//! concurrently with the others: a partition can be in a drain and a ring write at once, but not in two segment syncs.
//!
//! [`super::queue`] decides when a pass starts, and on which thread.

use std::io::Write as _;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use consensus::{Durability, ReplicaFlush};
use storage::journal::{JournalError, JournalPosition};
use storage::log::{CheckpointFiles, LogError, LogFlush};
use storage::planted::Defect;

use super::flusher::Flusher;
use super::queue::Urgency;
use super::stalled::{REPORT_LOCK_TIMEOUT, stays_locked_for};
use super::wakeups;
use crate::base::log;
use crate::store::partition::Partition;
use crate::store::ring::{Drain, RingWrite};

const LOG_TARGET: &str = "broker::node::flush::pass";
/// With at least this many files, one `syncfs` is cheaper than syncing each file.
const MIN_FILES_FOR_SYNCFS: usize = 12;
/// A drain syncs its logs serially if that is estimated to take at most this long. No client waits for a drain, and
/// ring writes can use the device in between.
const SERIAL_DRAIN_TIME: Duration = Duration::from_millis(32);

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
pub(crate) type PendingFlush = (Arc<Partition>, Option<ReplicaFlush>, Result<(), LogError>);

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

/// Partitions with new directory entries are notified last, because they may have to wait for a running `syncfs`.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum NotifyOrder {
    Data,
    DataWithNewFiles,
}

impl NotifyOrder {
    fn of((_, flush, _): &PendingFlush) -> NotifyOrder {
        match flush {
            Some(flush) if has_dir_entries(flush) => NotifyOrder::DataWithNewFiles,
            _ => NotifyOrder::Data,
        }
    }
}

impl FlushPass {
    /// Collects the partitions' dirty files. With `checkpoint`, the logs' derived files are written as well.
    pub(crate) fn begin(mut partitions: Vec<Arc<Partition>>, flusher: &Flusher, checkpoint: bool) -> Self {
        flusher.counters.passes.fetch_add(1, Ordering::Relaxed);
        let handled_failures = flusher.handled_syncfs_failures();
        let ring_write = match checkpoint {
            true => None,
            false => RingWrite::reserve_frame(&flusher.dir, &mut partitions, flusher.context.clock.monotonic_ms()),
        };
        let deferred = partitions.extract_if(.., |it| !it.begin_segment_sync()).collect();
        let take = |partition: Arc<Partition>| {
            let flush = if partition.is_closed() {
                None
            } else {
                partition.take_flush(checkpoint)
            };
            (partition, flush, Ok(()))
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

    pub(super) fn syncs_files(&self) -> bool {
        self.flushes.iter().any(|(_, flush, _)| flush.is_some())
    }

    pub(crate) fn sync(&mut self, flusher: &Flusher) {
        let dir = &flusher.dir;
        if let Some(write) = &mut self.ring_write {
            dir.track_io(|| write.write(dir, &flusher.counters));
        }
        if let Some(drain) = &mut self.drain {
            dir.track_io(|| drain.sync_closed_partitions(flusher));
        }
        let journal_result = sync_journal(&self.flushes, flusher);
        let begun = Instant::now();
        let is_short = |sync: Duration| sync * self.flushes.len() as u32 <= SERIAL_DRAIN_TIME;
        let is_serial = self.drain.is_some() && flusher.queue.ring_write_time().is_some_and(is_short);
        self.used_syncfs = !is_serial && dir.track_io(|| sync_filesystem(&self.flushes, flusher));
        let parallel_from = match self.drain {
            Some(_) if is_serial => usize::MAX,
            Some(_) => MIN_FILES_FOR_SYNCFS,
            None => 2,
        };
        match journal_result {
            Err(error) => self.set_results(|_| Err(journal_sync_error(&error))),
            Ok(()) if self.used_syncfs => {
                self.set_results(|flush| flush.log.as_ref().map_or(Ok(()), LogFlush::check_sound))
            }
            Ok(()) => dir.track_io(|| sync_logs(&mut self.flushes, flusher, parallel_from)),
        }
        if !dir.ring.is_active() && self.flushes.iter().any(could_use_ring) {
            dir.ring.record_sync(begun.elapsed());
        }
    }

    fn set_results(&mut self, result_of: impl Fn(&ReplicaFlush) -> Result<(), LogError>) {
        for (_, flush, result) in &mut self.flushes {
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
        let flushes: Vec<_> = self.flushes.extract_if(.., |(it, _, _)| is_stalled(it)).collect();
        let ring_write = self.ring_write.as_mut().and_then(|it| it.split_off(is_stalled));
        (!flushes.is_empty() || ring_write.is_some()).then(|| FlushPass {
            flushes,
            ring_write,
            deferred: Vec::new(),
            drain: None,
            handled_failures: self.handled_failures,
            used_syncfs: self.used_syncfs,
        })
    }

    fn report_results(mut self, flusher: &Flusher) -> Vec<Arc<Partition>> {
        let mut partitions = Vec::new();
        if let Some(write) = self.ring_write.take() {
            with_batched_notifications(flusher, || partitions.extend(write.end()));
            flusher
                .dir
                .ring
                .wake_for_writeback(flusher.context.clock.monotonic_ms());
        }
        self.flushes.sort_by_key(NotifyOrder::of);
        for flushes in self
            .flushes
            .chunk_by_mut(|a, b| NotifyOrder::of(a) == NotifyOrder::of(b))
        {
            if !self.used_syncfs {
                check_dir_entries(flushes, flusher, self.handled_failures);
            }
            with_batched_notifications(flusher, || {
                for (partition, flush, result) in flushes {
                    if let Some(flush) = flush {
                        partition.on_flushed(flush, result.as_ref().copied());
                    }
                }
            });
        }
        if write_checkpoints(&self.flushes, flusher).is_err() {
            self.flushes
                .iter()
                .for_each(|(partition, _, _)| partition.check_healthy());
        }
        let succeeded = self
            .flushes
            .iter()
            .filter(|(_, _, result)| result.is_ok() || Defect::RingFreedAfterFailedSync.is_planted());
        if let Some(drain) = self.drain {
            for (partition, _, _) in &self.flushes {
                partition.end_segment_sync();
                if partition.wants_another_flush() {
                    flusher.queue.push(partition, Urgency::Now);
                }
            }
            drain.end(flusher, succeeded.map(|(partition, _, _)| partition));
            return self.flushes.into_iter().map(|(partition, _, _)| partition).collect();
        }
        let synced = succeeded.filter_map(|(partition, flush, _)| flush.as_ref().map(|_| partition));
        flusher.dir.ring.unpin(synced);
        for (partition, _, _) in self.flushes {
            partition.end_segment_sync();
            partitions.push(partition);
        }
        for partition in &partitions {
            partition.queued.store(false, Ordering::SeqCst);
            if partition.wants_another_flush() {
                flusher.queue.requeue(partition);
            }
        }
        for partition in &self.deferred {
            // Clear `queued` before checking for a drain. The end of a drain does these in the opposite order, so no
            // flush is missed.
            partition.queued.store(false, Ordering::SeqCst);
            if !partition.is_syncing_segments() && partition.wants_another_flush() {
                flusher.queue.requeue(partition);
            }
        }
        partitions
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

/// Whether a flush contains only appended batches, which the write-ahead ring could have made durable.
fn could_use_ring((partition, flush, _): &PendingFlush) -> bool {
    let log = flush.as_ref().and_then(|flush| flush.log.as_ref());
    log.is_some_and(|log| log.bytes > 0 && log.count() == 1)
        && partition.durability() == Durability::Synced
        && partition.id.topic_id != crate::base::METADATA_TOPIC_ID
}

struct DirSyncFailed;

fn has_dir_entries(flush: &ReplicaFlush) -> bool {
    flush.log.as_ref().is_some_and(LogFlush::covers_names)
}

/// Fails the flushes with new directory entries if a `syncfs` failed meanwhile, because it may have consumed the error
/// that their own sync would have reported.
fn check_dir_entries(flushes: &mut [PendingFlush], flusher: &Flusher, handled_failures: u64) {
    let has_entries = |taken: &PendingFlush| taken.2.is_ok() && taken.1.as_ref().is_some_and(has_dir_entries);
    if flushes.iter().any(has_entries) && flusher.syncfs.failures(&flusher.counters) != handled_failures {
        let affected = flushes.iter_mut().filter(|taken| has_entries(taken));
        affected.for_each(|(_, _, result)| *result = Err(dir_sync_error()));
    }
}

/// Writes the checkpoint files of the synced logs. For many partitions, as at a clean shutdown, `syncfs` replaces two
/// fsyncs each. After an error, some log's directory entries may not be durable, and that log rejects writes.
fn write_checkpoints(flushes: &[PendingFlush], flusher: &Flusher) -> Result<(), DirSyncFailed> {
    let durable = flushes.iter().filter(|(_, _, result)| result.is_ok());
    let logs: Vec<&LogFlush> = durable
        .filter_map(|(_, flush, _)| flush.as_ref()?.log.as_ref())
        .collect();
    let checkpoints: Vec<CheckpointFiles<'_>> = logs.iter().filter_map(|log| log.begin_checkpoint()).collect();
    let failures = flusher.filesystem_failures();
    let contents_synced = checkpoints.len() >= MIN_FILES_FOR_SYNCFS && flusher.try_syncfs();
    let renamed: Vec<_> = checkpoints
        .into_iter()
        .filter(|checkpoint| (contents_synced || checkpoint.sync()) && checkpoint.rename())
        .collect();
    let names_synced = contents_synced && flusher.try_syncfs();
    let mut synced = renamed;
    let count = synced.len();
    if !names_synced {
        synced.retain(CheckpointFiles::sync_names);
        if !synced.is_empty() && flusher.syncfs.failures(&flusher.counters) != failures {
            // The renames may not be durable, so keep the files that the new ones supersede.
            return Err(DirSyncFailed);
        }
    }
    let failed = count - synced.len();
    synced.into_iter().for_each(CheckpointFiles::tidy);
    flusher.counters.failures.fetch_add(failed as u64, Ordering::Relaxed);
    match failed {
        0 => Ok(()),
        _ => Err(DirSyncFailed),
    }
}

fn sync_journal(flushes: &[PendingFlush], flusher: &Flusher) -> Result<(), JournalError> {
    let (journal, counters) = (&flusher.context.journal, &flusher.counters);
    let needed = flushes
        .iter()
        .filter_map(|(_, flush, _)| flush.as_ref().map(|flush| flush.journal))
        .max()
        .unwrap_or(JournalPosition::default());
    // A secondary directory waits for the first directory's disk only if its flushes need the journal.
    if needed > journal.synced() || (flusher.dir.is_first() && journal.needs_sync()) {
        counters.syncs.fetch_add(1, Ordering::Relaxed);
        return journal.sync().map(|_| ()).inspect_err(|error| {
            counters.failures.fetch_add(1, Ordering::Relaxed);
            if let Some(repeated) = flusher.context.rate_limit_log("syncing the journal", error) {
                log::error!(%error, repeated, "cannot sync the journal");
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
    let logs = || {
        flushes
            .iter()
            .filter_map(|(partition, flush, _)| Some((partition, flush.as_ref()?.log.as_ref()?)))
    };
    let files: usize = logs().map(|(_, log)| log.count()).sum();
    if files < MIN_FILES_FOR_SYNCFS {
        return false;
    }
    let durable: usize = logs()
        .filter(|(partition, _)| partition.durability() == Durability::Synced)
        .map(|(_, log)| log.count())
        .sum();
    durable * 2 >= files && flusher.try_syncfs()
}

/// Syncs each log individually, in parallel if the flusher has threads.
fn sync_logs(flushes: &mut Vec<PendingFlush>, flusher: &Flusher, parallel_from: usize) {
    let has_log = |taken: &PendingFlush| taken.1.as_ref().is_some_and(|flush| flush.log.is_some());
    match flusher.sync_pool.get() {
        Some(syncing) if flushes.iter().filter(|taken| has_log(taken)).count() >= parallel_from => {
            let (logs, others) = std::mem::take(flushes).into_iter().partition(has_log);
            *flushes = syncing.run(logs);
            flushes.extend::<Vec<PendingFlush>>(others);
        }
        _ => flushes.iter_mut().for_each(sync_log),
    }
    for (partition, flush, result) in flushes {
        let Some(log) = flush.as_ref().and_then(|flush| flush.log.as_ref()) else {
            continue;
        };
        flusher.counters.syncs.fetch_add(log.count() as u64, Ordering::Relaxed);
        if let Err(error) = result
            && !partition.is_closed()
        {
            flusher.counters.failures.fetch_add(1, Ordering::Relaxed);
            log::error!(%error, "a sync failed");
        }
    }
}

/// Syncs the log of one pending flush, if it has one.
pub(crate) fn sync_log((_, flush, result): &mut PendingFlush) {
    if let Some(log) = flush.as_ref().and_then(|flush| flush.log.as_ref()) {
        *result = log.sync();
    }
}

fn journal_sync_error(error: &JournalError) -> LogError {
    LogError::plain_io("sync", "the journal".into(), std::io::Error::other(error.to_string()))
}

fn dir_sync_error() -> LogError {
    LogError::plain_io(
        "sync",
        "the names of new files".into(),
        std::io::Error::other("the filesystem sync failed"),
    )
}
