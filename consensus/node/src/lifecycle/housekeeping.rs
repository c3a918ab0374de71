//! The periodic work of a node, and its clean shutdown.

use crate::node::Node;
use crate::store::dirs::LogDir;
use crate::store::flush::{Flusher, Urgency};

impl Node {
    /// Runs the periodic tasks that are due. Call it every few tens of milliseconds.
    pub fn housekeep(&self) {
        let _only_pass = self.schedule.running.lock();
        let (now, first) = (self.context.clock.monotonic_ms(), self.context.dirs.first());
        self.context.lease.renew(now, self);
        if self.schedule.marks.is_due(now) {
            self.flusher.write_recovery_points();
        }
        self.flusher.flush_due(now);
        self.write_snapshot(now);
        self.run_tiering(now);
        if self.meta.place.is_some() && self.schedule.members.is_due(now) {
            self.space.first().measure();
            self.change_metadata_members();
            self.offer_metadata_files();
            self.advance_reassignments();
            self.demote_stopping_voters();
        }
        if self.schedule.slow_tasks.is_due(now) {
            self.space.first().measure();
            self.trim_metadata();
            if self.meta.place.is_none() && self.tiering.get().is_some() {
                self.apply_start_offsets();
            }
            self.remove_expired_segments(first);
            self.removals.run(first);
            first.remove_leftover_rings(&self.context);
            self.reopen_failed_metadata();
            self.reconciler.retry_apply();
            self.reconciler.open_missing_partitions();
            self.reconciler.reopen_failed_partitions();
            self.sync_remote_holds();
            self.maintain_cluster();
            self.maintain_two_voters();
            if let Err(error) = self.context.journal.rewrite_if_mostly_dead()
                && let Some(repeated) = self.allow_log("rewriting the journal", &error)
            {
                tracing::error!(%error, repeated, "cannot rewrite the journal");
            }
        }
        if self.schedule.retention.is_due(now) {
            self.retention.run(first);
        }
        if self.schedule.idle.is_due(now) {
            self.idle.release_idle_resources(first);
        }
    }

    /// Retries failed reads and writes, so that partitions without client traffic also recover. May block on disk I/O.
    pub fn retry_refused(&self) {
        self.hosted.for_each(|partition| {
            if partition.dir().is_offline() || partition.dir().is_stalled() {
                return;
            }
            self.scrubber.verify_suspected_corruption(partition);
            let reader = partition.reader();
            reader.retry_read();
            if reader.refuses_writes() && !self.space.is_full_for(partition) {
                let now_ms = self.context.clock.wall_ms();
                partition.with_replica(|replica| replica.retry_write(now_ms));
                self.flusher.push(partition, Urgency::Later);
            }
        });
    }

    /// Removes the segments that retention has decided on, and uploaded ones if the disk is nearly full.
    pub(super) fn remove_expired_segments(&self, dir: &LogDir) {
        let space = self.space.of_dir(dir);
        if space.is_nearly_full() && self.retention.expire_uploaded_segments(dir, space.used_reserve()) {
            self.removals.expedite(dir);
        }
        self.retention.remove_scheduled_segments(dir);
    }

    /// Runs retention now, regardless of its schedule.
    pub fn run_retention(&self) {
        self.context.dirs.online().for_each(|dir| self.retention.run(dir));
    }

    /// Runs one flush pass and the queued tasks on the caller's thread, for a node without background threads. Returns
    /// whether there was work.
    pub fn run_once(&self) -> bool {
        let has_flushed = self.flusher.pass();
        self.tasks.run_waiting() || has_flushed
    }

    /// Begins shutdown by cancelling background work that would delay it.
    pub fn begin_end(&self) {
        self.scrubber.begin_shutdown();
        self.stop_tiering();
    }

    /// Syncs and checkpoints everything, and records a clean shutdown in the journal. Flushers must have exited.
    pub fn stop(&self) {
        self.stop_tiering();
        self.idle.adjust_for_clock_jump();
        while self.flusher.pass() {}
        let all = self.hosted.all();
        self.flusher.checkpoint(&all);
        while self.flusher.pass() {}
        self.flusher.all_flushers().for_each(Flusher::write_recovery_points);
        self.context
            .dirs
            .online()
            .for_each(|dir| dir.remove_leftover_rings(&self.context));
        let open_rings = self.flusher.all_flushers().filter(|it| !it.close_ring()).count();
        let is_clean = open_rings == 0 && self.out_of_service().is_empty() && all.iter().all(|it| it.is_flushed());
        if !is_clean {
            tracing::warn!("some partitions are out of service; the next start will verify all partitions");
            return;
        }
        if let Err(error) = self.context.journal.stopped() {
            tracing::error!(%error, "cannot record the clean shutdown; the next start will verify all partitions");
        }
    }
}
