//! The threads that a node needs to live: those that make durable what is written, those that follow what is committed, and among other
//! nodes the clock by which they notice each other's death.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{Builder, JoinHandle, park_timeout};
use std::time::Duration;

use crate::base::clock::TICK_MS;
use crate::lifecycle::dir_threads::DirThreads;
use crate::node::Node;

/// The fewest flush threads of a directory: while one waits for a slow sync, the other takes what came meanwhile.
const MIN_FLUSHERS: usize = 2;
const MAX_FLUSHERS: usize = 16;
/// The fewest threads that follow: while one opens the partitions of new topics, the other serves groups.
const MIN_FOLLOWERS: usize = 2;
/// The most: they share one queue.
const MAX_FOLLOWERS: usize = 16;

/// The threads of one node.
pub struct NodeThreads {
    node: Arc<Node>,
    flushers: Vec<JoinHandle<()>>,
    followers: Vec<JoinHandle<()>>,
    clock: Option<JoinHandle<()>>,
    is_ending: Arc<AtomicBool>,
    of_dirs: DirThreads,
}

impl NodeThreads {
    /// Starts them.
    pub fn start(node: &Arc<Node>) -> io::Result<Self> {
        let mut threads = NodeThreads {
            node: node.clone(),
            flushers: Vec::new(),
            followers: Vec::new(),
            clock: None,
            is_ending: Arc::default(),
            of_dirs: DirThreads::default(),
        };
        if node.meta().place.is_some() {
            let (node, is_ending) = (node.clone(), threads.is_ending.clone());
            let tick = move || {
                while !is_ending.load(Ordering::Relaxed) {
                    node.tick();
                    let until_due = node.schedule.ticks.due_in_ms(node.clock().monotonic_ms());
                    park_timeout(Duration::from_millis(until_due.clamp(1, TICK_MS)));
                }
            };
            threads.clock = Some(Builder::new().name("weir-ticks".to_owned()).spawn(tick)?);
        }
        for number in 0..flusher_count(node) {
            let (node, thread) = (node.clone(), Builder::new().name(format!("weir-flush-{number}")));
            threads.flushers.push(thread.spawn(move || node.flusher().run())?);
        }
        if node.context.dirs.first().ring.is_enabled() {
            let (node, thread) = (node.clone(), Builder::new().name("weir-ring".to_owned()));
            threads.flushers.push(thread.spawn(move || node.flusher().run_ring())?);
        }
        for number in 0..follower_count(node) {
            let (node, thread) = (node.clone(), Builder::new().name(format!("weir-follow-{number}")));
            threads.followers.push(thread.spawn(move || node.errands().run())?);
        }
        threads.of_dirs.start(node)?;
        Ok(threads)
    }

    /// From here on nothing is synced, or committed, but by [`Flusher::pass`](crate::Flusher::pass).
    pub fn stop_flushers(&mut self) {
        self.of_dirs.stop_maintenance();
        self.node.flusher().stop();
        self.of_dirs.join_flushers();
        self.flushers.drain(..).for_each(join);
    }

    /// Ends them, when all that is queued is done. Nothing may be appended any more.
    pub fn stop(self) {
        drop(self);
    }
}

/// None outlives its owner, who may give the data directory away.
impl Drop for NodeThreads {
    fn drop(&mut self) {
        self.is_ending.store(true, Ordering::Relaxed);
        self.clock.iter().for_each(|clock| clock.thread().unpark());
        self.clock.take().into_iter().for_each(join);
        self.stop_flushers();
        self.of_dirs.stop();
        self.node.errands().stop();
        self.followers.drain(..).for_each(join);
    }
}

/// Flush threads for each directory. Their passes are up to a third of the CPU time of small produce requests.
pub(super) fn flusher_count(node: &Node) -> usize {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    (1 + cores / 3 / node.context.dirs.all().len()).clamp(MIN_FLUSHERS, MAX_FLUSHERS)
}

/// These threads complete the coordinators' writes and apply records to tables. In a cluster they also append what leaders send, which is
/// about a sixth of the CPU time of small produce requests.
fn follower_count(node: &Node) -> usize {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let cores_each = if node.meta().place.is_some() { 4 } else { 8 };
    (cores / cores_each).clamp(MIN_FOLLOWERS, MAX_FOLLOWERS)
}

fn join(thread: JoinHandle<()>) {
    // It does not panic: the process would have ended.
    let _ = thread.join();
}
