//! The periodic work of a node, and its clean shutdown.

use crate::base::log;
use crate::node::Node;
use crate::store::dirs::LogDir;
use crate::store::flush::{Flusher, Urgency};

const LOG_TARGET: &str = "broker::node::node";

impl Node {
    /// Does what is due. To be called every few tens of milliseconds.
    pub fn housekeep(&self) {
        let _only_pass = self.schedule.running.lock();
        let (now, first) = (self.context.clock.monotonic_ms(), self.context.dirs.first());
        self.context.lease.renew(now, self);
        if self.schedule.marks.is_due(now) {
            self.flusher.write_marks();
        }
        self.flusher.flush_due(now);
        self.write_snapshot(now);
        self.run_tiering(now);
        if self.meta.place.is_some() && self.schedule.members.is_due(now) {
            self.space.first().measure();
            self.change_metadata_members();
            self.offer_metadata_files();
            self.hurry_changes();
            self.hurry_demotions();
        }
        if self.schedule.slow.is_due(now) {
            self.space.first().measure();
            self.trim_metadata();
            if self.meta.place.is_none() && self.tiering.get().is_some() {
                self.follow_starts();
            }
            self.trim_segments(first);
            self.removals.run(first);
            first.remove_leftover_rings(&self.context);
            self.rebuild_metadata();
            self.reconciler.apply_behind();
            self.reconciler.open_missing();
            self.reconciler.rebuild_failed();
            self.maintain_cluster();
            self.maintain_two_voters();
            if let Err(error) = self.context.journal.rewrite_if_mostly_dead()
                && let Some(repeated) = self.may_say("rewriting the journal", &error)
            {
                log::error!(%error, repeated, "cannot rewrite the journal");
            }
        }
        if self.schedule.retention.is_due(now) {
            self.retention.run(first);
        }
        if self.schedule.idle.is_due(now) {
            self.idle.release(first);
        }
    }

    /// Tries again what the disk has refused partitions, for those that no client asks. It may have to wait for the disk.
    pub fn retry_refused(&self) {
        self.hosted.each(|partition| {
            if partition.dir().is_offline() || partition.dir().is_stalled() {
                return;
            }
            self.scrubber.verify_suspected(partition);
            let reader = partition.reader();
            reader.retry_read();
            // Where only the reserve is left, it is not for records.
            let is_kept_away = self.space.of(partition).is_full() && !partition.topic.starts_with("__");
            if reader.refuses_writes() && !is_kept_away {
                let now_ms = self.context.clock.wall_ms();
                partition.with_replica(|replica| replica.retry_write(now_ms));
                self.flusher.push(partition, Urgency::Later);
            }
        });
    }

    /// Removes the segments that retention has decided on, and uploaded ones if the disk is nearly full.
    pub(super) fn trim_segments(&self, dir: &LogDir) {
        let space = self.space.at(dir);
        if space.is_nearly_full() && self.retention.expire_uploaded(dir, space.used_reserve()) {
            self.removals.hurry(dir);
        }
        self.retention.trim(dir);
    }

    /// Removes what has expired, whether it is time for that or not.
    pub fn run_retention(&self) {
        self.context.dirs.online().for_each(|dir| self.retention.run(dir));
    }

    /// One pass of the flusher and what follows it, on the caller's thread, for a node without threads of its own; whether there
    /// was anything to do.
    pub fn go_on(&self) -> bool {
        let has_flushed = self.flusher.pass();
        self.errands.run_waiting() || has_flushed
    }

    /// The node is about to stop: what would only hold that up ends.
    pub fn begin_end(&self) {
        self.scrubber.begin_end();
        self.stop_tiering();
    }

    /// Stops in order: everything is synced and checkpointed, and the journal says so. The flusher's threads have ended.
    pub fn stop(&self) {
        self.stop_tiering();
        self.idle.producers_follow_clock();
        while self.flusher.pass() {}
        let all = self.hosted.all();
        self.flusher.checkpoint(&all);
        while self.flusher.pass() {}
        self.flusher.lanes().for_each(Flusher::write_marks);
        self.context
            .dirs
            .online()
            .for_each(|dir| dir.remove_leftover_rings(&self.context));
        let open_rings = self.flusher.lanes().filter(|lane| !lane.close_ring()).count();
        let sound =
            open_rings == 0 && self.out_of_service().is_empty() && !all.iter().any(|partition| partition.needs_flush());
        if !sound {
            log::warn!("some partitions are out of service; the next start will verify all partitions");
            return;
        }
        if let Err(error) = self.context.journal.stopped() {
            log::error!(%error, "cannot record the clean shutdown; the next start will verify all partitions");
        }
    }
}
