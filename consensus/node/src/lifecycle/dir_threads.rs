//! The threads of each log directory, so that a slow disk does not block the others.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{Builder, JoinHandle, park_timeout, sleep};
use std::time::Duration;

use crate::maintenance::Schedule;
use crate::node::Node;
use crate::node::dirs::moves::Mover;
use crate::store::dirs::LogDir;

/// Between two looks for what is due.
const LOOK: Duration = Duration::from_millis(50);
/// The locks of all partitions are sampled at every so many looks.
const LOOKS_PER_SAMPLE: u64 = 5;
/// Between two questions to a directory whether it is there.
const PROBE: Duration = Duration::from_secs(1);
/// Threads of a further directory that write followers' batches.
const FOLLOWERS: usize = 2;

/// Threads, each with the directory that it waits for.
type Threads = Vec<(Arc<LogDir>, JoinHandle<()>)>;

/// The threads for directories. With a single directory, a node of a cluster has only the watcher, and a standalone node has none.
#[derive(Default)]
pub(crate) struct DirThreads {
    is_ending: Arc<AtomicBool>,
    maintenance: Threads,
    flushers: Threads,
    followers: Threads,
    is_watched: Arc<AtomicBool>,
    watcher: Option<JoinHandle<()>>,
}

impl DirThreads {
    pub(crate) fn start(&mut self, node: &Arc<Node>) -> io::Result<()> {
        let are_several = node.context.dirs.are_several();
        if !are_several && node.meta().place.is_none() {
            return Ok(());
        }
        self.is_watched.store(true, Ordering::Relaxed);
        let (watched, is_watched) = (node.clone(), self.is_watched.clone());
        self.watcher = Some(Builder::new().name("weir-dirs".to_owned()).spawn(move || {
            let (dirs, look_ms) = (&watched.context.dirs, LOOK.as_millis() as u64);
            for look in (1..).take_while(|_| is_watched.load(Ordering::Relaxed)) {
                sleep(LOOK);
                dirs.watch(look_ms, &watched.hosted);
                // Housekeeping does this too, but may itself be waiting for a stalled partition.
                watched.flusher.requeue_set_aside();
                if look % LOOKS_PER_SAMPLE == 0 {
                    dirs.watch_locks(LOOKS_PER_SAMPLE * look_ms, &watched.hosted);
                }
            }
        })?);
        for dir in node.context.dirs.online().filter(|_| are_several) {
            let mut mover = Mover::default();
            self.repeat(node, dir, "move", LOOK, move |node, dir| node.move_on(dir, &mut mover))?;
            let Some(errands) = &dir.errands else { continue };
            self.repeat(node, dir, "probe", PROBE, |_, dir| {
                dir.probe();
                false
            })?;
            let schedule = node.schedule.like();
            schedule.retention.begin(node.context.clock.monotonic_ms());
            self.repeat(node, dir, "tend", LOOK, move |node, dir| {
                node.maintain_dir(dir, &schedule);
                false
            })?;
            if dir.ring.is_enabled() {
                let (node, own) = (node.clone(), dir.clone());
                self.flushers
                    .push(spawn(dir, "ring", move || node.flusher.of(&own).run_ring())?);
            }
            for _ in 0..super::threads::flusher_count(node) {
                let (node, own) = (node.clone(), dir.clone());
                self.flushers
                    .push(spawn(dir, "flush", move || node.flusher.of(&own).run())?);
            }
            for errands in std::iter::repeat_n(errands.clone(), FOLLOWERS) {
                self.followers.push(spawn(dir, "follow", move || errands.run())?);
            }
        }
        Ok(())
    }

    /// Does something again and again while a directory is online: at once where it says so, else after a pause.
    fn repeat(
        &mut self,
        node: &Arc<Node>,
        dir: &Arc<LogDir>,
        name: &str,
        pause: Duration,
        mut act: impl FnMut(&Node, &Arc<LogDir>) -> bool + Send + 'static,
    ) -> io::Result<()> {
        let (node, own, is_ending) = (node.clone(), dir.clone(), self.is_ending.clone());
        let life = move || {
            while !is_ending.load(Ordering::Relaxed) && !own.is_offline() {
                if !act(&node, &own) {
                    park_timeout(pause);
                }
            }
        };
        self.maintenance
            .push(spawn(dir, name, || crate::store::flush::or_abort(life))?);
        Ok(())
    }

    /// Ends what may need a flush: no partition is left closed in the middle of its move.
    pub(crate) fn stop_maintenance(&mut self) {
        self.is_ending.store(true, Ordering::Relaxed);
        self.maintenance.iter().for_each(|(_, thread)| thread.thread().unpark());
        join(&mut self.maintenance);
    }

    /// The flusher was told to stop.
    pub(crate) fn join_flushers(&mut self) {
        join(&mut self.flushers);
    }

    /// Ends the rest.
    pub(crate) fn stop(&mut self) {
        for (dir, _) in &self.followers {
            dir.errands.iter().for_each(|errands| errands.stop());
        }
        join(&mut self.followers);
        self.is_watched.store(false, Ordering::Relaxed);
        let _ = self.watcher.take().map(JoinHandle::join);
    }
}

fn spawn(
    dir: &Arc<LogDir>,
    name: &str,
    life: impl FnOnce() + Send + 'static,
) -> io::Result<(Arc<LogDir>, JoinHandle<()>)> {
    let thread = Builder::new().name(format!("weir-d{}-{name}", dir.place));
    Ok((dir.clone(), thread.spawn(life)?))
}

/// Waits for threads, but not for those that a disk keeps which is offline.
fn join(threads: &mut Threads) {
    for (dir, thread) in threads.drain(..) {
        while !thread.is_finished() && !dir.is_offline() {
            sleep(Duration::from_millis(1));
        }
    }
}

impl Node {
    /// [`Node::go_on`] for the directories beyond the first, for a node without threads of its own.
    pub fn go_on_in_further_dirs(&self) {
        for dir in self.context.dirs.online() {
            let Some(errands) = &dir.errands else { continue };
            let flusher = self.flusher.of(dir);
            errands.run_waiting();
            flusher.begin().into_iter().for_each(|pass| flusher.finish(pass));
            flusher.begin_drain().into_iter().for_each(|pass| flusher.finish(pass));
        }
    }

    /// All periodic work in those directories, due or not, for such a node.
    pub fn maintain_further_dirs(&self) {
        for dir in self.context.dirs.online().filter(|dir| !dir.is_first()) {
            dir.probe();
            if !dir.is_offline() {
                self.maintain_dir(dir, &self.schedule.like());
            }
        }
        self.context.dirs.watch(0, &self.hosted);
    }

    /// For a directory beyond the first, what [`Node::housekeep`] does for that.
    fn maintain_dir(&self, dir: &LogDir, schedule: &Schedule) {
        let now = self.context.clock.monotonic_ms();
        if schedule.marks.is_due(now) {
            self.flusher.of(dir).write_marks();
            self.space.at(dir).measure();
        }
        if schedule.slow.is_due(now) {
            self.trim_segments(dir);
            self.removals.run(dir);
            dir.remove_leftover_rings(&self.context);
        }
        if schedule.retention.is_due(now) {
            self.retention.run(dir);
        }
        if schedule.idle.is_due(now) {
            self.idle.release(dir);
        }
    }
}
