//! Group commit: one pass syncs what all partitions wrote since the last, then tells each.
//!
//! Order in a pass: what is dirty is taken; journal and segments are synced, in either order, since neither vouches for
//! the other; only then does a replica count what was in the flush. A partition is in one flush at a time, so a later
//! flush never finishes before an earlier one of the same partition.
//!
//! Small appends go into the [write-ahead ring](crate::store::ring) instead. Its drain is a pass too, which runs beside the others: a partition
//! can be in a drain and in a write of the ring at once, but never in two syncs of its segments.
//!
//! When a pass begins, and who does it, says [`super::queue`].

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
use super::stalled::{REPORT_TIMEOUT, stays_locked_for};
use super::wakeups;
use crate::base::log;
use crate::store::partition::Partition;
use crate::store::ring::{Drain, RingWrite};

const LOG_TARGET: &str = "broker::node::flush::pass";
/// From this many files on, one `syncfs` is cheaper than syncing each (measured on ext4 without a journal, 16 KB in each: 12
/// files 0.42 ms against 0.67 side by side, 32 files 0.85 against 1.27).
const SYNC_FILESYSTEM_FROM: usize = 12;
/// A drain syncs one log after the other if as many writes of the ring take this long at most. Nobody waits for it, and the ring
/// gets the device in between.
const SERIAL_DRAIN_TIME: Duration = Duration::from_millis(32);

/// Counts of what the flusher did.
#[derive(Debug, Default)]
pub struct FlushCounters {
    /// Passes.
    pub passes: AtomicU64,
    /// `fdatasync` and `fsync` calls on files and directories.
    pub syncs: AtomicU64,
    /// `syncfs` calls.
    pub filesystem_syncs: AtomicU64,
    /// Syncs that failed.
    pub failures: AtomicU64,
    /// `syncfs` calls that failed. No later sync of a directory proves that the names in it are durable which were not at
    /// that time.
    pub filesystem_failures: AtomicU64,
}

/// What one partition has in a pass, and how its sync ended.
pub(crate) type PendingFlush = (Arc<Partition>, Option<ReplicaFlush>, Result<(), LogError>);

/// One pass on its way: taken, then synced, then told. Appends go on at any time in between.
pub struct FlushPass {
    flushes: Vec<PendingFlush>,
    ring_write: Option<RingWrite>,
    /// Those whose segments are to be synced while a drain is syncing them. Its end queues them again.
    deferred: Vec<Arc<Partition>>,
    /// Set if this pass is a drain.
    drain: Option<Drain>,
    /// [`FilesystemSync::doubted`](super::syncfs::FilesystemSync::doubted) when it was taken.
    doubted: u64,
    /// It was synced with the whole filesystem.
    is_whole: bool,
}

/// The order in which partitions are told: new names may have to wait for a sync of the filesystem that is under way.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum NotifyOrder {
    Data,
    DataWithNewNames,
}

impl NotifyOrder {
    fn of((_, flush, _): &PendingFlush) -> NotifyOrder {
        match flush {
            Some(flush) if covers_names(flush) => NotifyOrder::DataWithNewNames,
            _ => NotifyOrder::Data,
        }
    }
}

impl FlushPass {
    /// Takes what is dirty. With `checkpoint` the logs' derived files are written out as well.
    pub(crate) fn begin(mut partitions: Vec<Arc<Partition>>, flusher: &Flusher, checkpoint: bool) -> Self {
        flusher.counters.passes.fetch_add(1, Ordering::Relaxed);
        let doubted = flusher.names_doubted();
        let ring_write = match checkpoint {
            true => None,
            false => RingWrite::take(&flusher.dir, &mut partitions, flusher.context.clock.monotonic_ms()),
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
            doubted,
            is_whole: false,
        }
    }

    /// A drain of the ring. Its partitions are not marked as queued.
    pub(crate) fn of_drain(flushes: Vec<PendingFlush>, doubted: u64, drain: Drain) -> Self {
        FlushPass {
            flushes,
            ring_write: None,
            deferred: Vec::new(),
            drain: Some(drain),
            doubted,
            is_whole: false,
        }
    }

    /// Whether there is anything to sync.
    pub(crate) fn has_work(&self) -> bool {
        self.ring_write.is_some() || self.syncs_files()
    }

    pub(super) fn syncs_files(&self) -> bool {
        self.flushes.iter().any(|(_, flush, _)| flush.is_some())
    }

    /// Syncs it.
    pub(crate) fn sync(&mut self, flusher: &Flusher) {
        let dir = &flusher.dir;
        if let Some(write) = &mut self.ring_write {
            dir.watched(|| write.write(dir, &flusher.counters));
        }
        if let Some(drain) = &mut self.drain {
            dir.watched(|| drain.sync_orphans(flusher));
        }
        let journal_result = sync_journal(&self.flushes, flusher);
        let begun = Instant::now();
        let is_short = |sync: Duration| sync * self.flushes.len() as u32 <= SERIAL_DRAIN_TIME;
        let is_serial = self.drain.is_some() && flusher.queue.ring_write_time().is_some_and(is_short);
        self.is_whole = !is_serial && dir.watched(|| sync_filesystem(&self.flushes, flusher));
        let parallel_from = match self.drain {
            Some(_) if is_serial => usize::MAX,
            Some(_) => SYNC_FILESYSTEM_FROM,
            None => 2,
        };
        match journal_result {
            Err(error) => self.set_results(|_| Err(poisoned_by(&error))),
            Ok(()) if self.is_whole => {
                self.set_results(|flush| flush.log.as_ref().map_or(Ok(()), LogFlush::check_sound))
            }
            Ok(()) => dir.watched(|| sync_logs(&mut self.flushes, flusher, parallel_from)),
        }
        if !dir.ring.is_active() && self.flushes.iter().any(could_use_ring) {
            dir.ring.note_sync(begun.elapsed());
        }
    }

    fn set_results(&mut self, result_of: impl Fn(&ReplicaFlush) -> Result<(), LogError>) {
        for (_, flush, result) in &mut self.flushes {
            if let Some(flush) = flush {
                *result = result_of(flush);
            }
        }
    }

    /// Tells every partition, writes the checkpoints that were due, and queues again the partitions that were written to
    /// meanwhile. Returns the partitions that were in the pass.
    pub(crate) fn end(mut self, flusher: &Flusher) -> Vec<Arc<Partition>> {
        let stalled = self.split_off_stalled();
        let mut partitions = self.report(flusher);
        partitions.extend(stalled.into_iter().flat_map(|it| it.report(flusher)));
        partitions
    }

    /// The partitions whose lock is stalled, as a pass of their own. Nobody waits for a drain.
    fn split_off_stalled(&mut self) -> Option<FlushPass> {
        if self.drain.is_some() {
            return None;
        }
        let mut is_stalled = stays_locked_for(REPORT_TIMEOUT);
        let flushes: Vec<_> = self.flushes.extract_if(.., |(it, _, _)| is_stalled(it)).collect();
        let ring_write = self.ring_write.as_mut().and_then(|it| it.split_off(is_stalled));
        (!flushes.is_empty() || ring_write.is_some()).then(|| FlushPass {
            flushes,
            ring_write,
            deferred: Vec::new(),
            drain: None,
            doubted: self.doubted,
            is_whole: self.is_whole,
        })
    }

    fn report(mut self, flusher: &Flusher) -> Vec<Arc<Partition>> {
        let mut partitions = Vec::new();
        if let Some(write) = self.ring_write.take() {
            report_together(flusher, || partitions.extend(write.end()));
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
            if !self.is_whole {
                doubt_new_names(flushes, flusher, self.doubted);
            }
            report_together(flusher, || {
                for (partition, flush, result) in flushes {
                    if let Some(flush) = flush {
                        partition.flushed(flush, result.as_ref().copied());
                    }
                }
            });
        }
        if write_checkpoints(&self.flushes, flusher).is_err() {
            self.flushes
                .iter()
                .for_each(|(partition, _, _)| partition.check_sound());
        }
        let ignores_failures = Defect::RingFreedAfterFailedSync.is_planted();
        let succeeded = self
            .flushes
            .iter()
            .filter(|(_, _, result)| result.is_ok() || ignores_failures);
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
                flusher.queue.push_again(partition);
            }
        }
        for partition in &self.deferred {
            // Before the drain is looked at: its end does these in the other order.
            partition.queued.store(false, Ordering::SeqCst);
            if !partition.is_syncing_segments() && partition.wants_another_flush() {
                flusher.queue.push_again(partition);
            }
        }
        partitions
    }
}

/// Runs `report`. Its responses go to each leader in one write, and each event loop is woken once.
fn report_together(flusher: &Flusher, report: impl FnOnce()) {
    flusher
        .hosted
        .metadata()
        .peers()
        .together(|| wakeups::deferring(report));
}

/// Whether a flush has only batches that wait for their sync.
fn could_use_ring((partition, flush, _): &PendingFlush) -> bool {
    let log = flush.as_ref().and_then(|flush| flush.log.as_ref());
    log.is_some_and(|log| log.bytes > 0 && log.count() == 1)
        && partition.durability() == Durability::Synced
        && partition.id.topic_id != crate::base::METADATA_TOPIC_ID
}

/// A directory could not be synced.
struct NamesInDoubt;

fn covers_names(flush: &ReplicaFlush) -> bool {
    flush.log.as_ref().is_some_and(LogFlush::covers_names)
}

/// New names that were synced for themselves are in doubt if the filesystem's sync failed meanwhile: it was told of the error
/// that they may have met.
fn doubt_new_names(flushes: &mut [PendingFlush], flusher: &Flusher, doubted: u64) {
    let is_named = |taken: &PendingFlush| taken.2.is_ok() && taken.1.as_ref().is_some_and(covers_names);
    if flushes.iter().any(is_named) && flusher.whole_sync.failures(&flusher.counters) != doubted {
        let named = flushes.iter_mut().filter(|taken| is_named(taken));
        named.for_each(|(_, _, result)| *result = Err(names_lost()));
    }
}

/// Writes the small files that speak of what is durable now. One filesystem sync does for many what each would need two
/// syncs for: an orderly stop writes them for every partition. After an error some partition's names are in doubt, and its log
/// takes no writes.
fn write_checkpoints(flushes: &[PendingFlush], flusher: &Flusher) -> Result<(), NamesInDoubt> {
    let durable = flushes.iter().filter(|(_, _, result)| result.is_ok());
    let logs: Vec<&LogFlush> = durable
        .filter_map(|(_, flush, _)| flush.as_ref()?.log.as_ref())
        .collect();
    let checkpoints: Vec<CheckpointFiles<'_>> = logs.iter().filter_map(|log| log.begin_checkpoint()).collect();
    let failures = flusher.filesystem_failures();
    let contents_synced = checkpoints.len() >= SYNC_FILESYSTEM_FROM && flusher.sync_whole();
    let renamed: Vec<_> = checkpoints
        .into_iter()
        .filter(|checkpoint| (contents_synced || checkpoint.sync()) && checkpoint.rename())
        .collect();
    let names_synced = contents_synced && flusher.sync_whole();
    let mut synced = renamed;
    let count = synced.len();
    if !names_synced {
        synced.retain(CheckpointFiles::sync_names);
        if !synced.is_empty() && flusher.whole_sync.failures(&flusher.counters) != failures {
            // It is not known whether the names are durable: what the new files replace stays.
            return Err(NamesInDoubt);
        }
    }
    let in_doubt = count - synced.len();
    synced.into_iter().for_each(CheckpointFiles::tidy);
    flusher.counters.failures.fetch_add(in_doubt as u64, Ordering::Relaxed);
    match in_doubt {
        0 => Ok(()),
        _ => Err(NamesInDoubt),
    }
}

fn sync_journal(flushes: &[PendingFlush], flusher: &Flusher) -> Result<(), JournalError> {
    let (journal, counters) = (&flusher.context.journal, &flusher.counters);
    let needed = flushes
        .iter()
        .filter_map(|(_, flush, _)| flush.as_ref().map(|flush| flush.journal))
        .max()
        .unwrap_or(JournalPosition::default());
    // Another directory waits for the first one's disk only where it has to.
    if needed > journal.synced() || (flusher.dir.is_first() && journal.needs_sync()) {
        counters.syncs.fetch_add(1, Ordering::Relaxed);
        return journal.sync().map(|_| ()).inspect_err(|error| {
            counters.failures.fetch_add(1, Ordering::Relaxed);
            if let Some(repeated) = flusher.context.may_say("syncing the journal", error) {
                log::error!(%error, repeated, "cannot sync the journal");
            }
        });
    }
    Ok(())
}

/// Runs a pass, or many. Without its flusher nothing could be acknowledged any more: should it panic the process ends, and
/// its next start recovers.
pub(crate) fn or_abort(flush: impl FnOnce()) {
    if catch_unwind(AssertUnwindSafe(flush)).is_err() {
        let message = "weir: the log flusher panicked, so writes cannot be made durable; aborting. Restart the process: it \
                       recovers as after a kill\n";
        // Standard error may be closed.
        let _ = std::io::stderr().write_all(message.as_bytes());
        std::process::abort();
    }
}

/// Syncs the whole filesystem where that is cheaper and most of what is dirty is to be durable at once; whether it did.
/// An error names no file: then each file is synced for itself, and the one that has it fails.
fn sync_filesystem(flushes: &[PendingFlush], flusher: &Flusher) -> bool {
    let logs = || {
        flushes
            .iter()
            .filter_map(|(partition, flush, _)| Some((partition, flush.as_ref()?.log.as_ref()?)))
    };
    let files: usize = logs().map(|(_, log)| log.count()).sum();
    if files < SYNC_FILESYSTEM_FROM {
        return false;
    }
    let durable: usize = logs()
        .filter(|(partition, _)| partition.durability() == Durability::Synced)
        .map(|(_, log)| log.count())
        .sum();
    durable * 2 >= files && flusher.sync_whole()
}

/// Syncs each log for itself; several side by side, where the node has threads for that.
fn sync_logs(flushes: &mut Vec<PendingFlush>, flusher: &Flusher, parallel_from: usize) {
    let has_log = |taken: &PendingFlush| taken.1.as_ref().is_some_and(|flush| flush.log.is_some());
    match flusher.syncing.get() {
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

/// Syncs the log in a pass, if it has one.
pub(crate) fn sync_log((_, flush, result): &mut PendingFlush) {
    if let Some(log) = flush.as_ref().and_then(|flush| flush.log.as_ref()) {
        *result = log.sync();
    }
}

fn poisoned_by(error: &JournalError) -> LogError {
    LogError::plain_io("sync", "the journal".into(), std::io::Error::other(error.to_string()))
}

fn names_lost() -> LogError {
    LogError::plain_io(
        "sync",
        "the names of new files".into(),
        std::io::Error::other("the filesystem sync failed"),
    )
}
