//! The interface between a partition and the flusher.

use std::sync::atomic::Ordering;

use consensus::{Durability, Replica, ReplicaError, ReplicaFlush, RingFlush, Role};
use storage::log::{Log, LogError};
use storage::planted::Bug;

use super::{NOT_NEWLY_CREATED, Partition, ReplicaGuard, Waiters};
use crate::base::clock::TICK_MS;
use crate::store::flush::Urgency;

impl Partition {
    /// Whether the partition needs a flush now, because something is waiting for a sync.
    pub(crate) fn wants_flush(&self) -> bool {
        // Flushing a closed partition does nothing, so it would be requeued forever.
        !self.is_closed() && self.is_flush_due(&self.lock_replica())
    }

    /// Like `wants_flush`, for holders of the replica lock. A follower with write caching measures `flush.ms` in ticks.
    pub(super) fn is_flush_due(&self, replica: &Replica) -> bool {
        let settings = self.settings.load();
        match self.unflushed.load(Ordering::Relaxed) >= settings.flush_messages {
            true => replica.needs_flush(),
            false => replica.is_flush_due((settings.flush_ms / TICK_MS).max(1)),
        }
    }

    /// How soon the partition must be flushed again after a flush, if at all.
    pub(crate) fn wants_another_flush(&self) -> Option<Urgency> {
        let again = self.flush_again.swap(false, Ordering::SeqCst);
        let is_wanted =
            self.wants_flush() || (!self.is_closed() && (self.wants_segment_sync() || (again && self.needs_flush())));
        is_wanted.then_some(if again { Urgency::Now } else { Urgency::Later })
    }

    pub(crate) fn needs_flush(&self) -> bool {
        self.lock_replica().needs_flush()
    }

    /// Whether everything is durable, and no tail is left that could not be written.
    pub(crate) fn is_flushed(&self) -> bool {
        !self.needs_flush() && self.with_replica(|replica| replica.with_log(|log| log.has_tail())) != Some(true)
    }

    /// Acquires the exclusive right to sync the segments. Returns `false` if another flush holds it.
    pub(crate) fn begin_segment_sync(&self) -> bool {
        !self.is_syncing_segments.swap(true, Ordering::SeqCst)
    }

    pub(crate) fn end_segment_sync(&self) {
        self.is_syncing_segments.store(false, Ordering::SeqCst);
    }

    pub(crate) fn is_syncing_segments(&self) -> bool {
        self.is_syncing_segments.load(Ordering::SeqCst)
    }

    /// Makes the next flush bypass the write-ahead ring.
    pub(crate) fn request_segment_sync(&self) {
        self.wants_segment_sync.store(true, Ordering::SeqCst);
    }

    pub(crate) fn wants_segment_sync(&self) -> bool {
        self.wants_segment_sync.load(Ordering::SeqCst)
    }

    /// Takes the batches that the write-ahead ring can make durable. The metadata log never uses the ring, so that
    /// tools find all of it in its segments.
    pub(crate) fn take_ring_flush(&self) -> Option<RingFlush> {
        let is_metadata = self.is_metadata() && !Bug::RingTakesMetadata.is_planted();
        let may_use_ring = !is_metadata && self.durability() == Durability::Synced;
        if !may_use_ring || (self.wants_segment_sync() && !self.is_syncing_segments()) {
            return None;
        }
        self.flush_again.store(false, Ordering::SeqCst);
        self.with_replica(|replica| Ok(replica.take_ring_flush()))?
    }

    /// Takes the files that a pass must sync. Segments covered by the ring are left to its drain, unless a segment sync
    /// was requested.
    pub(crate) fn take_flush(&self, checkpoint: bool) -> Option<ReplicaFlush> {
        self.flush_again.store(false, Ordering::SeqCst);
        let is_requested = self.wants_segment_sync.swap(false, Ordering::SeqCst);
        self.unflushed.store(0, Ordering::Relaxed);
        if !checkpoint && !is_requested && self.lock_replica().is_durable_in_ring() {
            return None;
        }
        // Write most of the tail while appends continue. Taking the flush writes the rest, and reports a failure.
        _ = self.dir().track_io(|| self.reader.write_tail());
        self.take_segment_flush(self.lock_replica(), checkpoint)
    }

    /// See [`LogReader::write_unread_tail`](storage::log::LogReader::write_unread_tail). A leader's log stays in the cache for
    /// consumers that come later, and a compacted one for its table and the cleaner.
    pub(crate) fn write_unread_tail(&self) -> bool {
        let is_follower = self.may_be_replicated() && self.leader_epoch().is_none();
        is_follower && !self.settings().log.compact && self.reader.write_unread_tail()
    }

    /// Takes the files that a ring drain must sync. `None` if everything is synced, or the partition has failed. Fails if
    /// the tail cannot be written.
    pub(crate) fn take_drain_flush(&self) -> Result<Option<ReplicaFlush>, LogError> {
        self.wants_segment_sync.store(false, Ordering::SeqCst);
        _ = self.reader.write_tail();
        let mut replica = self.lock_replica();
        if !self.is_closed()
            && let Ok(written) = replica.with_log(Log::write_tail)
        {
            written?;
        }
        self.unflushed.store(0, Ordering::Relaxed);
        Ok(self.take_segment_flush(replica, false))
    }

    fn take_segment_flush(&self, mut replica: ReplicaGuard<'_>, checkpoint: bool) -> Option<ReplicaFlush> {
        // Taking a flush may create files, which a closed partition must not do.
        if self.is_closed() {
            return None;
        }
        let flush = replica.take_flush(checkpoint);
        // A drain unpins a partition that has nothing to flush, so batches that are only in the ring would be lost.
        debug_assert!(
            flush.is_some()
                || self.reader.refuses_writes()
                || replica.synced_end().map(|it| it.offset) >= replica.durable_end().map(|it| it.offset),
            "{self} has nothing to flush, but some of its batches are durable only in the ring"
        );
        self.is_flush_refused
            .store(replica.has_refused_tail(), Ordering::SeqCst);
        // `take_flush` also runs the Raft work that appends deferred, which may have failed.
        let has_failed = flush.is_none() && replica.role() == Role::Down;
        drop(replica);
        if has_failed {
            self.announce_failure();
        } else if self.waits_for_disk() {
            self.update_waiters(Waiters::complete_unknown);
        }
        flush
    }

    /// Whether appended batches cannot commit until the disk accepts writes again. Followers would commit them without it.
    pub fn waits_for_disk(&self) -> bool {
        self.is_flush_refused.load(Ordering::SeqCst) && self.reader.refuses_writes() && !self.may_be_replicated()
    }

    pub(crate) fn on_flushed(&self, flush: &ReplicaFlush, result: Result<(), &LogError>) {
        self.report_flush(|replica| replica.flushed(flush, result));
    }

    pub(crate) fn on_ring_flushed(&self, flush: &RingFlush) {
        // A successor may have read the ring before this write, and not found the batches in the segment either.
        self.report_flush(|replica| match self.is_closed() {
            true => Ok(()),
            false => replica.ring_flushed(flush),
        });
    }

    fn report_flush(&self, report: impl FnOnce(&mut Replica) -> Result<(), ReplicaError>) {
        let result = {
            let mut replica = self.lock_replica();
            let result = report(&mut replica);
            if self.leader_epoch().is_some() {
                self.prior_count.store(NOT_NEWLY_CREATED, Ordering::Release);
            }
            result
        };
        match result {
            Ok(()) => {
                self.announce_commit();
                self.announce_leadership();
                self.announce_writable();
                self.waiters.lock().notify_flushed();
            }
            // The files of a deleted topic may be gone before its last flush.
            Err(_) if self.is_closed() => {}
            Err(error) => {
                tracing::error!(partition = %self, %error, "the partition is out of service");
                self.announce_failure();
            }
        }
    }

    /// After a failed `syncfs`, fails the partition if it has unsynced directory entries.
    pub(crate) fn fail_if_dir_unsynced(&self) {
        if self.with_replica(|replica| Ok(replica.mark_directory_unsynced())) == Some(true) {
            self.announce_failure();
        }
    }

    /// Takes the partition out of service if a flush has left its log unwritable.
    pub(crate) fn check_healthy(&self) {
        self.with_replica(Replica::check_sound);
    }

    /// Makes the next flush sync the partition's directory. Call after replacing a file in it.
    pub fn note_new_name(&self) {
        self.with_replica(|replica| replica.with_log(|log| log.note_new_name()));
    }

    /// Whether all records below `offset` are synced, in the segments or the write-ahead ring. With `write.caching`
    /// this happens after the commit.
    pub fn is_synced_to(&self, offset: i64) -> bool {
        let end = self.lock_replica().durable_end();
        end.is_some_and(|end| end.offset >= offset)
    }
}
