//! The threads of each log directory, so that a slow disk does not block the others.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{Builder, JoinHandle, park_timeout, sleep};
use std::time::Duration;

use crate::maintenance::Schedule;
use crate::node::Node;
use crate::node::dirs::moves::ActiveMove;
use crate::store::dirs::LogDir;

const POLL_INTERVAL: Duration = Duration::from_millis(50);
const POLLS_PER_LOCK_SAMPLE: u64 = 5;
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// The number of threads per secondary directory that write replicated batches.
const WORKER_THREADS: usize = 2;

/// Each thread is paired with the directory whose I/O can block it.
type Threads = Vec<(Arc<LogDir>, JoinHandle<()>)>;

/// The threads for directories. With a single directory, a node of a cluster has only the watcher, and a standalone node has none.
#[derive(Default)]
pub(crate) struct DirThreads {
    is_stopping: Arc<AtomicBool>,
    maintenance: Threads,
    flushers: Threads,
    workers: Threads,
    is_watched: Arc<AtomicBool>,
    watcher: Option<JoinHandle<()>>,
}

impl DirThreads {
    pub(crate) fn start(&mut self, node: &Arc<Node>) -> io::Result<()> {
        let are_several = node.context.dirs.has_multiple();
        if !are_several && node.meta().place.is_none() {
            return Ok(());
        }
        self.is_watched.store(true, Ordering::Relaxed);
        let (watched, is_watched) = (node.clone(), self.is_watched.clone());
        self.watcher = Some(Builder::new().name("weir-dirs".to_owned()).spawn(move || {
            let (dirs, poll_ms) = (&watched.context.dirs, POLL_INTERVAL.as_millis() as u64);
            for poll in (1..).take_while(|_| is_watched.load(Ordering::Relaxed)) {
                sleep(POLL_INTERVAL);
                dirs.check_timeouts(poll_ms, &watched.hosted);
                // Housekeeping does this too, but may itself be waiting for a stalled partition.
                watched.flusher.requeue_stalled();
                watched.stage.return_if_stalled();
                if poll % POLLS_PER_LOCK_SAMPLE == 0 {
                    dirs.detect_stuck_locks(POLLS_PER_LOCK_SAMPLE * poll_ms, &watched.hosted);
                }
            }
        })?);
        for dir in node.context.dirs.online().filter(|_| are_several) {
            let mut mover = ActiveMove::default();
            self.spawn_loop(node, dir, "move", POLL_INTERVAL, move |node, dir| {
                node.advance_moves(dir, &mut mover)
            })?;
            let Some(task_pool) = &dir.tasks else { continue };
            self.spawn_loop(node, dir, "probe", PROBE_INTERVAL, |_, dir| {
                dir.probe();
                false
            })?;
            let schedule = node.schedule.fresh_copy();
            schedule.retention.reset(node.context.clock.monotonic_ms());
            self.spawn_loop(node, dir, "tend", POLL_INTERVAL, move |node, dir| {
                node.maintain_dir(dir, &schedule);
                false
            })?;
            if dir.ring.is_enabled() {
                let (node, own) = (node.clone(), dir.clone());
                self.flushers
                    .push(spawn(dir, "ring", move || node.flusher.for_dir(&own).run_ring())?);
            }
            for _ in 0..super::threads::FLUSHERS {
                let (node, own) = (node.clone(), dir.clone());
                self.flushers
                    .push(spawn(dir, "flush", move || node.flusher.for_dir(&own).run())?);
            }
            for task_pool in std::iter::repeat_n(task_pool.clone(), WORKER_THREADS) {
                self.workers.push(spawn(dir, "follow", move || task_pool.run())?);
            }
        }
        Ok(())
    }

    /// Spawns a thread that calls `step` while the directory is online, and pauses whenever it returns false.
    fn spawn_loop(
        &mut self,
        node: &Arc<Node>,
        dir: &Arc<LogDir>,
        name: &str,
        pause: Duration,
        mut step: impl FnMut(&Node, &Arc<LogDir>) -> bool + Send + 'static,
    ) -> io::Result<()> {
        let (node, own, is_stopping) = (node.clone(), dir.clone(), self.is_stopping.clone());
        let body = move || {
            while !is_stopping.load(Ordering::Relaxed) && !own.is_offline() {
                if !step(&node, &own) {
                    park_timeout(pause);
                }
            }
        };
        self.maintenance
            .push(spawn(dir, name, || crate::store::flush::abort_on_panic(body))?);
        Ok(())
    }

    /// Stops the threads that may still need the flusher, so that no partition is left closed in the middle of a move.
    pub(crate) fn stop_maintenance(&mut self) {
        self.is_stopping.store(true, Ordering::Relaxed);
        self.maintenance.iter().for_each(|(_, thread)| thread.thread().unpark());
        join(&mut self.maintenance);
    }

    /// Call after signalling the flusher to stop.
    pub(crate) fn join_flushers(&mut self) {
        join(&mut self.flushers);
    }

    /// Stops the worker threads and the watcher.
    pub(crate) fn stop(&mut self) {
        for (dir, _) in &self.workers {
            dir.tasks.iter().for_each(|task_pool| task_pool.stop());
        }
        join(&mut self.workers);
        self.is_watched.store(false, Ordering::Relaxed);
        let _ = self.watcher.take().map(JoinHandle::join);
    }
}

fn spawn(
    dir: &Arc<LogDir>,
    name: &str,
    body: impl FnOnce() + Send + 'static,
) -> io::Result<(Arc<LogDir>, JoinHandle<()>)> {
    let thread = Builder::new().name(format!("weir-d{}-{name}", dir.index));
    Ok((dir.clone(), thread.spawn(body)?))
}

/// Waits for the threads, except those of an offline directory, which may be stuck in I/O.
fn join(threads: &mut Threads) {
    for (dir, thread) in threads.drain(..) {
        while !thread.is_finished() && !dir.is_offline() {
            sleep(Duration::from_millis(1));
        }
    }
}

impl Node {
    /// [`Node::run_once`] for the secondary directories, for a node without background threads.
    pub fn run_secondary_dirs_once(&self) {
        for dir in self.context.dirs.online() {
            let Some(task_pool) = &dir.tasks else { continue };
            let flusher = self.flusher.for_dir(dir);
            task_pool.run_waiting();
            flusher.begin().into_iter().for_each(|pass| flusher.finish_pass(pass));
            flusher
                .begin_drain()
                .into_iter()
                .for_each(|pass| flusher.finish_pass(pass));
        }
    }

    /// Runs all maintenance of the secondary directories, due or not, for a node without background threads.
    pub fn maintain_secondary_dirs(&self) {
        for dir in self.context.dirs.online().filter(|dir| !dir.is_first()) {
            dir.probe();
            if !dir.is_offline() {
                self.maintain_dir(dir, &self.schedule.fresh_copy());
            }
        }
        self.context.dirs.check_timeouts(0, &self.hosted);
    }

    /// The equivalent of [`Node::housekeep`] for a secondary directory.
    fn maintain_dir(&self, dir: &LogDir, schedule: &Schedule) {
        let now = self.context.clock.monotonic_ms();
        if schedule.marks.is_due(now) {
            self.flusher.for_dir(dir).write_recovery_points();
            self.space.of_dir(dir).measure();
        }
        if schedule.slow_tasks.is_due(now) {
            self.remove_expired_segments(dir);
            self.removals.run(dir);
            dir.remove_leftover_rings(&self.context);
        }
        if schedule.retention.is_due(now) {
            self.retention.run(dir);
        }
        if schedule.idle.is_due(now) {
            self.idle.release_idle_resources(dir);
        }
    }
}
