//! Chooses and executes the steps of a run, followed by the recovery phase.

use std::sync::atomic::Ordering;

use node::Clock;

use super::clients::members::RETENTION_MS;
use super::faults::StopKind;
use super::report::{Broken, broken};
use super::world::World;

const LIVENESS: &str = "liveness: without faults all requests complete and partitions are writable";
/// All pending requests must complete within this many flush passes.
const MAX_DRAIN_PASSES: usize = 200;

/// Each step and its relative weight.
const STEPS: [(&str, u64); 32] = [
    ("produce", 300),
    ("fetch", 60),
    ("look up", 60),
    ("commit an offset", 60),
    ("fetch an offset", 30),
    ("act as a member", 60),
    ("change the metadata", 25),
    ("recreate a topic", 6),
    ("delete records", 6),
    ("begin a flush", 60),
    ("sync a flush", 60),
    ("end a flush", 60),
    ("flush", 60),
    ("follow", 120),
    ("housekeep", 60),
    ("scrub", 60),
    ("produce keyed records", 120),
    ("compact", 120),
    ("check a compacted log", 20),
    ("a moment passes", 60),
    ("seconds pass", 20),
    ("the clock is set", 4),
    ("the disk fails", 8),
    ("the disk heals", 16),
    ("free disk space changes", 3),
    ("fill the disk up to the reserve", 6),
    ("schedule a crash", 12),
    ("kill", 6),
    ("cut the power", 6),
    ("shut down", 5),
    ("flip a bit", 3),
    ("flip a bit in an internal file", 4),
];

impl World {
    pub(crate) fn run(&mut self, steps: u64) -> Result<(), Broken> {
        self.start()?;
        // Some runs have no disk errors or capacity limits, so these cannot excuse data loss.
        let has_healthy_disk = self.random.percent(40);
        let weights: Vec<u64> = STEPS
            .iter()
            .map(|&(name, weight)| match name {
                "the disk fails" | "free disk space changes" if has_healthy_disk => 0,
                _ => weight,
            })
            .collect();
        for _ in 0..steps {
            self.trace.step += 1;
            if self.running.is_none() {
                self.start()?;
                self.fetch_all_offsets()?;
                self.poll_responses()?;
                continue;
            }
            if self.lacks_first_topics() {
                self.create_first_topics()?;
            }
            let (name, _) = STEPS[self.random.weighted(&weights)];
            self.report.step(name);
            self.run_step(name)?;
            self.poll_responses()?;
            self.check_no_panic()?;
            self.stop_if_planned();
        }
        self.run_recovery_phase()
    }

    fn run_step(&mut self, name: &str) -> Result<(), Broken> {
        match name {
            "produce" => self.produce(),
            "fetch" => self.consume(),
            "look up" => self.check_lookups(),
            "commit an offset" => self.commit_offset(),
            "fetch an offset" => self.fetch_offset(),
            "act as a member" => self.act_as_member(),
            "change the metadata" => self.change_metadata(),
            "recreate a topic" => self.recreate_topic(),
            "delete records" => self.delete_records(),
            "begin a flush" => {
                self.begin_flush();
                Ok(())
            }
            "sync a flush" => {
                self.sync_flush();
                Ok(())
            }
            "end a flush" => {
                self.end_flush();
                Ok(())
            }
            "flush" => {
                self.flush();
                Ok(())
            }
            "follow" => {
                self.run_subscribers();
                Ok(())
            }
            "housekeep" => self.run_maintenance(),
            "scrub" => {
                self.scrub();
                Ok(())
            }
            "produce keyed records" => self.produce_keyed(),
            "compact" => self.compact(),
            "check a compacted log" => self.check_any_compacted(),
            "a moment passes" => {
                self.clock.advance(self.random.between(1, 300));
                Ok(())
            }
            "seconds pass" => {
                self.clock.advance(self.random.between(500, 6_000));
                Ok(())
            }
            "the clock is set" => {
                match self.random.percent(70) {
                    true => self.clock.set_back(self.random.between(100, 60_000)),
                    false => self.clock.clear_skew(),
                }
                Ok(())
            }
            "the disk fails" => {
                self.inject_disk_fault();
                Ok(())
            }
            "the disk heals" => {
                self.heal_disk();
                Ok(())
            }
            "free disk space changes" => {
                self.change_capacity();
                Ok(())
            }
            "fill the disk up to the reserve" => self.check_disk_reserve(),
            "schedule a crash" => {
                self.plan_stop(60);
                Ok(())
            }
            "kill" => {
                self.crash(StopKind::Kill);
                Ok(())
            }
            "cut the power" => {
                self.crash(StopKind::PowerCut);
                Ok(())
            }
            "shut down" => self.stop_gracefully(),
            "flip a bit" => self.flip_bit(),
            "flip a bit in an internal file" => self.corrupt_internal_file(),
            other => unreachable!("unknown step {other}"),
        }
    }

    pub(crate) fn begin_flush(&mut self) {
        if let Some(running) = &mut self.running
            && let Some(drain) = running.node.flusher().begin_drain()
        {
            self.report.outcome("ring drains interleaved with other steps");
            return running.passes.push_back((drain, false));
        }
        if let Some(running) = &mut self.running
            && let Some(pass) = running.node.flusher().begin()
        {
            running.passes.push_back((pass, false));
        }
    }

    /// Syncs a random unsynced flush pass.
    pub(crate) fn sync_flush(&mut self) {
        let Some(running) = &mut self.running else { return };
        let open: Vec<usize> = (0..running.passes.len())
            .filter(|index| !running.passes[*index].1)
            .collect();
        if let Some(&index) = self.random.pick(&open) {
            let (pass, is_synced) = &mut running.passes[index];
            running.node.flusher().sync(pass);
            *is_synced = true;
        }
    }

    /// Completes a random synced flush pass.
    fn end_flush(&mut self) {
        if self.is_stopped() {
            return;
        }
        let Some(running) = &mut self.running else { return };
        let synced: Vec<usize> = (0..running.passes.len())
            .filter(|index| running.passes[*index].1)
            .collect();
        if let Some(&index) = self.random.pick(&synced)
            && let Some((pass, _)) = running.passes.remove(index)
        {
            running.node.flusher().end(pass);
        }
    }

    /// Runs a complete flush pass and, usually, the partition subscribers.
    pub(crate) fn flush(&mut self) {
        let follows = self.random.percent(60);
        if let Some(running) = &self.running {
            running.node.flusher().pass();
            if self.has_ring && self.random.percent(30) {
                running.node.flusher().maintain_rings();
            }
        }
        if follows {
            self.run_subscribers();
        }
    }

    /// Lets the partition subscribers apply newly committed records.
    pub(crate) fn run_subscribers(&mut self) {
        if let Some(running) = &self.running {
            running.node.task_pool().run_waiting();
        }
    }

    pub(crate) fn finish_passes(&mut self) {
        let Some(running) = &mut self.running else { return };
        while let Some((mut pass, is_synced)) = running.passes.pop_front() {
            if !is_synced {
                running.node.flusher().sync(&mut pass);
            }
            running.node.flusher().end(pass);
        }
    }

    pub(crate) fn run_maintenance(&mut self) -> Result<(), Broken> {
        // Observe all batches before retention can delete them.
        for partition in self.user_partitions() {
            let end = self.model(&partition).end();
            if partition.out_of_service().is_none() {
                self.read_from(&partition, end)?;
            }
        }
        let Some(running) = &self.running else { return Ok(()) };
        running.node.housekeep();
        running.coordinators.tick();
        running.coordinators.housekeep();
        if self.is_stopped() {
            return Ok(());
        }
        for partition in self.user_partitions() {
            self.check_log_start(&partition, Some(partition.reader().size()))?;
        }
        self.check_directories()
    }

    /// Runs one scrubber step, with no pause between rounds.
    fn scrub(&mut self) {
        let budget = self.random.between(1, 3_000);
        let Some(running) = &self.running else { return };
        let damages = || running.node.scrubber().counters().damages.load(Ordering::Relaxed);
        let before = damages();
        running.node.scrubber().run(budget, 0);
        if damages() > before {
            self.report.outcome("flipped bits found by the scrub");
        }
    }

    fn stop_gracefully(&mut self) -> Result<(), Broken> {
        self.trace("shuts down cleanly");
        self.finish_passes();
        if let Some(running) = &mut self.running
            && let Some(round) = running.cleaning.take()
        {
            running.node.cleaner().abandon(round);
        }
        if let Some(running) = &self.running {
            running.coordinators.stop();
            running.node.stop();
        }
        self.poll_responses()?;
        if !self.is_stopped() {
            self.report.outcome("shut down cleanly");
        }
        let then_cut = self.random.percent(50);
        self.stop_if_planned();
        if self.running.is_some() {
            self.crash(if then_cut { StopKind::PowerCut } else { StopKind::Kill });
        }
        Ok(())
    }

    /// Ends the faults. The node must recover fully after one restart, and keep its state across another.
    fn run_recovery_phase(&mut self) -> Result<(), Broken> {
        self.trace.step += 1;
        if self.running.is_some() {
            self.crash(StopKind::Kill);
        }
        self.heal_disk();
        self.start_without_faults()?;
        self.drain_requests()?;
        for _ in 0..20 {
            self.produce()?;
            self.produce_keyed()?;
            self.commit_offset()?;
            self.poll_responses()?;
        }
        self.drain_requests()?;
        self.compact_all()?;
        self.check_all_compacted()?;
        self.check_clean()?;
        self.fetch_all_offsets()?;
        self.poll_responses()?;
        self.clock.clear_skew();
        // A clock jump alone does not expire offsets. Expiry may take another retention period, plus one round to
        // persist it.
        for _ in 0..3 {
            self.clock.advance(2 * RETENTION_MS as u64);
            self.drain_requests()?;
        }
        self.check_expiring(true)?;
        self.stop_gracefully()?;
        self.start_without_faults()?;
        self.drain_requests()?;
        self.check_all_compacted()?;
        self.fetch_all_offsets()?;
        self.poll_responses()
    }

    fn start_without_faults(&mut self) -> Result<(), Broken> {
        self.start()?;
        while self.running.is_none() || self.planned_stop.is_some() {
            if self.running.is_some() {
                self.crash(StopKind::Kill);
            }
            self.start()?;
        }
        Ok(())
    }

    /// Runs until all pending requests complete, and checks that all partitions are writable.
    fn drain_requests(&mut self) -> Result<(), Broken> {
        self.finish_passes();
        for _ in 0..MAX_DRAIN_PASSES {
            self.flush();
            self.run_subscribers();
            self.run_maintenance()?;
            self.poll_responses()?;
            self.clock.advance(50);
            if self.staged.is_empty() && self.waiting.is_empty() && self.groups.is_idle() && self.is_metadata_idle() {
                break;
            }
        }
        self.report.checked(LIVENESS);
        let (produces, now) = (self.staged.len() + self.waiting.len(), self.clock.monotonic_ms());
        if produces > 0 || !self.groups.is_idle() || !self.is_metadata_idle() {
            let (groups, metadata) = (self.groups.is_idle(), self.is_metadata_idle());
            return broken(
                LIVENESS,
                format!("at {now} {produces} produces wait, groups are settled: {groups}, the metadata: {metadata}"),
            );
        }
        self.check_availability(true)
    }
}
