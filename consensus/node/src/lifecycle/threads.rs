//! A node's background threads: flushers, workers that process committed records, and, in a cluster, the Raft ticker.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{Builder, JoinHandle, park_timeout};
use std::time::Duration;

use crate::base::clock::TICK_MS;
use crate::lifecycle::dir_threads::DirThreads;
use crate::node::Node;

/// Per directory. While one thread waits for a slow sync, the other flushes newer writes.
pub(super) const FLUSHERS: usize = 2;
/// While one worker opens the partitions of new topics, the other serves consumer groups.
const MIN_WORKERS: usize = 2;
/// Limited because all workers share one queue.
const MAX_WORKERS: usize = 16;

/// The threads of one node.
pub struct NodeThreads {
    node: Arc<Node>,
    flushers: Vec<JoinHandle<()>>,
    workers: Vec<JoinHandle<()>>,
    ticker: Option<JoinHandle<()>>,
    is_stopping: Arc<AtomicBool>,
    dir_threads: DirThreads,
}

impl NodeThreads {
    pub fn start(node: &Arc<Node>) -> io::Result<Self> {
        let mut threads = NodeThreads {
            node: node.clone(),
            flushers: Vec::new(),
            workers: Vec::new(),
            ticker: None,
            is_stopping: Arc::default(),
            dir_threads: DirThreads::default(),
        };
        if node.meta().place.is_some() {
            let (node, is_stopping) = (node.clone(), threads.is_stopping.clone());
            let tick = move || {
                while !is_stopping.load(Ordering::Relaxed) {
                    node.tick();
                    let until_due = node.schedule.ticks.due_in_ms(node.clock().monotonic_ms());
                    park_timeout(Duration::from_millis(until_due.clamp(1, TICK_MS)));
                }
            };
            threads.ticker = Some(Builder::new().name("weir-ticks".to_owned()).spawn(tick)?);
        }
        for number in 0..FLUSHERS {
            let (node, thread) = (node.clone(), Builder::new().name(format!("weir-flush-{number}")));
            threads.flushers.push(thread.spawn(move || node.flusher().run())?);
        }
        if node.context.dirs.first().ring.is_enabled() {
            let (node, thread) = (node.clone(), Builder::new().name("weir-ring".to_owned()));
            threads.flushers.push(thread.spawn(move || node.flusher().run_ring())?);
        }
        for number in 0..worker_count(node) {
            let (node, thread) = (node.clone(), Builder::new().name(format!("weir-follow-{number}")));
            threads.workers.push(thread.spawn(move || node.task_pool().run())?);
        }
        threads.dir_threads.start(node)?;
        Ok(threads)
    }

    /// After this, only an explicit [`Flusher::pass`](crate::Flusher::pass) syncs or commits anything.
    pub fn stop_flushers(&mut self) {
        self.dir_threads.stop_maintenance();
        self.node.flusher().stop();
        self.dir_threads.join_flushers();
        self.flushers.drain(..).for_each(join);
    }

    /// Stops the threads after the queued work is done. No appends may follow.
    pub fn stop(self) {
        drop(self);
    }
}

/// No thread may outlive the owner, which may then release the data directory.
impl Drop for NodeThreads {
    fn drop(&mut self) {
        self.is_stopping.store(true, Ordering::Relaxed);
        self.ticker.iter().for_each(|ticker| ticker.thread().unpark());
        self.ticker.take().into_iter().for_each(join);
        self.stop_flushers();
        self.dir_threads.stop();
        self.node.task_pool().stop();
        self.workers.drain(..).for_each(join);
    }
}

/// The number of worker threads. They complete the coordinators' writes and apply records to tables. In a cluster they
/// also append the replicated batches that cannot go to a tail.
fn worker_count(node: &Node) -> usize {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let cores_each = if node.meta().place.is_some() { 4 } else { 8 };
    (cores / cores_each).clamp(MIN_WORKERS, MAX_WORKERS)
}

fn join(thread: JoinHandle<()>) {
    // Cannot fail: a panic in these threads aborts the process.
    let _ = thread.join();
}
