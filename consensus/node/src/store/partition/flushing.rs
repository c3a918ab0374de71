//! What the flusher asks of a partition, and tells it.

use std::sync::atomic::Ordering;

use consensus::{Durability, Replica, ReplicaError, ReplicaFlush, RingFlush, Role};
use storage::log::LogError;
use storage::planted::Defect;

use super::{Partition, SETTLED};
use crate::base::clock::TICK_MS;
use crate::base::{METADATA_TOPIC_ID, log};

const LOG_TARGET: &str = "broker::node::partition::flushing";

impl Partition {
    /// Whether the flusher has to come by at once: something waits for a sync.
    pub(crate) fn wants_flush(&self) -> bool {
        // A closed partition's flushes take nothing: it would come round for ever.
        !self.is_closed() && self.is_flush_due(&self.lock_replica())
    }

    /// The same for who holds the replica. A follower that caches counts the time in ticks.
    pub(super) fn is_flush_due(&self, replica: &Replica) -> bool {
        let settings = self.settings.load();
        match self.unflushed.load(Ordering::Relaxed) >= settings.flush_messages {
            true => replica.needs_flush(),
            false => replica.is_flush_due((settings.flush_ms / TICK_MS).max(1)),
        }
    }

    /// At the end of a flush: whether there is to be another one.
    pub(crate) fn wants_another_flush(&self) -> bool {
        let again = self.flush_again.swap(false, Ordering::SeqCst);
        self.wants_flush() || (!self.is_closed() && (self.wants_segment_sync() || (again && self.needs_flush())))
    }

    pub(crate) fn needs_flush(&self) -> bool {
        self.lock_replica().needs_flush()
    }

    /// Takes the right to sync its segments, which one flush has at a time; `false` if another has it.
    pub(crate) fn begin_segment_sync(&self) -> bool {
        !self.is_syncing_segments.swap(true, Ordering::SeqCst)
    }

    pub(crate) fn end_segment_sync(&self) {
        self.is_syncing_segments.store(false, Ordering::SeqCst);
    }

    pub(crate) fn is_syncing_segments(&self) -> bool {
        self.is_syncing_segments.load(Ordering::SeqCst)
    }

    /// Its next flush is not to use the write-ahead ring.
    pub(crate) fn ask_for_segment_sync(&self) {
        self.wants_segment_sync.store(true, Ordering::SeqCst);
    }

    pub(crate) fn wants_segment_sync(&self) -> bool {
        self.wants_segment_sync.load(Ordering::SeqCst)
    }

    /// What the write-ahead ring can make durable. The metadata never uses it, so that tools find all of it in its segments.
    pub(crate) fn take_ring_flush(&self) -> Option<RingFlush> {
        let is_metadata = self.id.topic_id == METADATA_TOPIC_ID && !Defect::RingTakesMetadata.is_planted();
        let may_use_ring = !is_metadata && self.durability() == Durability::Synced;
        if !may_use_ring || (self.wants_segment_sync() && !self.is_syncing_segments()) {
            return None;
        }
        self.flush_again.store(false, Ordering::SeqCst);
        self.with_replica(|replica| Ok(replica.take_ring_flush()))?
    }

    /// What a pass has to sync. Segments whose batches are in the ring are left to its drain, unless somebody has asked.
    pub(crate) fn take_flush(&self, checkpoint: bool) -> Option<ReplicaFlush> {
        self.flush_again.store(false, Ordering::SeqCst);
        let is_asked = self.wants_segment_sync.swap(false, Ordering::SeqCst);
        self.take_segments(checkpoint, checkpoint || is_asked)
    }

    /// What a drain of the ring has to sync. `None` if everything is synced, or the partition has failed.
    pub(crate) fn take_drain_flush(&self) -> Option<ReplicaFlush> {
        self.wants_segment_sync.store(false, Ordering::SeqCst);
        self.take_segments(false, true)
    }

    fn take_segments(&self, checkpoint: bool, despite_ring: bool) -> Option<ReplicaFlush> {
        self.unflushed.store(0, Ordering::Relaxed);
        let mut replica = self.lock_replica();
        // It may write new files.
        if self.is_closed() || (!despite_ring && replica.is_durable_in_ring()) {
            return None;
        }
        let flush = replica.take_flush(checkpoint);
        // What appends left for Raft is carried out here, and may have failed.
        if flush.is_none() && replica.role() == Role::Down {
            drop(replica);
            self.announce_failure();
        }
        flush
    }

    pub(crate) fn flushed(&self, flush: &ReplicaFlush, result: Result<(), &LogError>) {
        self.report_flush(|replica| replica.flushed(flush, result));
    }

    pub(crate) fn ring_flushed(&self, flush: &RingFlush) {
        self.report_flush(|replica| replica.ring_flushed(flush));
    }

    fn report_flush(&self, report: impl FnOnce(&mut Replica) -> Result<(), ReplicaError>) {
        let result = {
            let mut replica = self.lock_replica();
            let result = report(&mut replica);
            if self.leader_epoch().is_some() {
                self.made_at.store(SETTLED, Ordering::Release);
            }
            result
        };
        match result {
            Ok(()) => {
                self.announce();
                self.announce_leadership();
                self.announce_writable();
                self.waiters.lock().flushed();
            }
            // The files of a deleted topic may be gone before its last flush.
            Err(_) if self.is_closed() => {}
            Err(error) => {
                log::error!(partition = %self, %error, "the partition is out of service");
                self.announce_failure();
            }
        }
    }

    /// A sync failed that new names in the partition's directory may have needed.
    pub(crate) fn doubt_names(&self) {
        if self.with_replica(|replica| Ok(replica.doubt_names())) == Some(true) {
            self.announce_failure();
        }
    }

    /// A flush may have left the log such that it takes no writes: then it is out of service.
    pub(crate) fn check_sound(&self) {
        self.with_replica(Replica::check_sound);
    }

    /// A file in the partition's directory was replaced: the next flush makes its name durable.
    pub fn note_new_name(&self) {
        self.with_replica(|replica| replica.with_log(|log| log.note_new_name()));
    }

    /// Whether all below an offset is synced, in the segments or the write-ahead ring, which with `write.caching` comes after it is committed.
    pub fn is_synced_to(&self, offset: i64) -> bool {
        let end = self.lock_replica().durable_end();
        end.is_some_and(|end| end.offset >= offset)
    }
}
