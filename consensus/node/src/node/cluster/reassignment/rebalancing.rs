//! Drives [rebalancing](crate::metadata::rebalance) on the controller, and reports this node's disk usage to it.

use std::sync::Arc;

use parking_lot::Mutex;

use crate::metadata::Decision;
use crate::metadata::rebalance::{self, DiskUsage, Executor, Facts, Job, Liveness, Preview, Settings, UsageSource};
use crate::node::Node;
use crate::store::dirs::LogDir;

#[derive(Debug, Default)]
pub(super) struct Rebalancing {
    liveness: Mutex<Liveness>,
    /// The executor and the controller epoch in which it was created.
    executor: Mutex<Option<(i32, Executor)>>,
    /// Serializes rebalance previews, so that they use at most one core.
    previewing: Mutex<()>,
}

impl Node {
    /// One pass of rebalancing, which may take seconds if it has to plan. Call it every second on every node, and several times a
    /// second while it returns `true`.
    pub fn rebalance(&self, settings: &Settings, source: UsageSource<'_>) -> bool {
        let (image, state) = (Arc::clone(&self.image()), &self.reassignments.rebalancing);
        state.liveness.lock().observe(&image, self.context.clock.monotonic_ms());
        let mut slot = state.executor.lock();
        let Some(epoch) = self.hosted.metadata().established_epoch() else {
            *slot = None;
            return false;
        };
        slot.take_if(|(known, _)| *known != epoch);
        let (_, executor) = slot.get_or_insert_with(|| (epoch, Executor::default()));
        if !self.with_rebalance_inputs(settings, |facts| executor.prepare(&image, facts, source)) {
            return false;
        }
        let proposal = self.propose(|image| {
            let Decision { records, response } =
                self.with_rebalance_inputs(settings, |facts| executor.advance(image, facts));
            let response = (Job::running(image), records.iter().find_map(Job::stored_by), response);
            Decision { records, response }
        });
        match proposal {
            Ok(proposal) => {
                let (before, stored, transfers) = proposal.response;
                log_job_change(before, stored);
                transfers
                    .into_iter()
                    .for_each(|(group, to)| self.request_leader_transfer(group, to));
            }
            Err(error) => {
                *slot = None;
                if let Some(repeated) = self.allow_log("rebalancing", &error) {
                    tracing::warn!(%error, repeated, "cannot record a step of the rebalance; will plan again");
                }
            }
        }
        true
    }

    /// Plans a rebalance without starting it, which may take seconds.
    pub fn preview_rebalance(&self, settings: &Settings, source: UsageSource<'_>, lists_moves: bool) -> Preview {
        let _one_at_a_time = self.reassignments.rebalancing.previewing.lock();
        let image = Arc::clone(&self.image());
        self.with_rebalance_inputs(settings, |facts| rebalance::preview(&image, facts, source, lists_moves))
    }

    fn with_rebalance_inputs<T>(&self, settings: &Settings, decide: impl FnOnce(&Facts<'_>) -> T) -> T {
        let liveness = self.reassignments.rebalancing.liveness.lock().clone();
        decide(&Facts {
            settings,
            now_ms: self.context.clock.monotonic_ms(),
            liveness: &liveness,
            leader_of: &|group| self.live_leader(group).map(|it| (it.node_id, it.in_sync)),
        })
    }

    /// The space in the log directories that take new replicas, and the size of every replica.
    pub fn disk_usage(&self) -> DiskUsage {
        let mut usage = DiskUsage::default();
        let mut counted: Vec<&Arc<LogDir>> = Vec::new();
        for dir in self
            .log_dirs()
            .iter()
            .filter(|dir| !dir.is_stalled() && !self.is_cordoned(dir))
        {
            // Directories on one filesystem share their disk.
            if !counted.iter().any(|other| Arc::ptr_eq(&other.disk, &dir.disk))
                && let Ok((free, total)) = dir.free_and_total()
            {
                counted.push(dir);
                usage.free = usage.free.saturating_add(free);
                usage.total = usage.total.saturating_add(total);
            }
        }
        let topics = self.hosted.topics.load_full();
        let sizes = topics
            .partitions()
            .map(|it| (it.id.topic_id, it.id.partition, it.reader().size()));
        usage.replicas = sizes.collect();
        usage
    }
}

/// Logs that the controller has started a job by itself, or has ended one.
fn log_job_change(running: Option<Job>, stored: Option<Job>) {
    match (running, stored) {
        (None, Some(job)) if job.is_running() => tracing::info!(id = job.id, "starting an automatic rebalance"),
        (Some(_), Some(job)) if !job.is_running() => tracing::info!(
            id = job.id,
            state = ?job.state,
            replicas = job.moved.replicas,
            bytes = job.moved.bytes,
            unfinished = job.unfinished,
            "the rebalance has ended"
        ),
        _ => {}
    }
}
