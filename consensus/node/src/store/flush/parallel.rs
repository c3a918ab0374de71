//! Runs jobs in parallel on threads that are kept for reuse.
//!
//! Used for `fdatasync`: each call commits the filesystem's journal and flushes the device cache, and concurrent calls
//! share both. If a sync is faster than waking a thread, as on tmpfs, the caller does all the work.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};

/// Jobs that take longer than this are worth waking a thread for.
const SLOW_JOB_THRESHOLD: Duration = Duration::from_micros(100);

/// Not counting the caller's thread.
const MAX_THREADS: usize = 11;

/// Applies a function to items, in parallel if the jobs are slow.
pub(crate) struct ParallelPool<T> {
    shared: Arc<Shared<T>>,
    /// Whether the last measured job exceeded [`SLOW_JOB_THRESHOLD`].
    is_slow: AtomicBool,
    next_run: AtomicU64,
}

struct Shared<T> {
    work: fn(&mut T),
    state: Mutex<State<T>>,
    not_empty: Condvar,
}

struct State<T> {
    jobs: Vec<Job<T>>,
    threads: usize,
    is_stopped: bool,
}

struct Job<T> {
    run: u64,
    item: T,
    done: Sender<T>,
}

impl<T: Send + 'static> ParallelPool<T> {
    /// A panic in `work` aborts the process.
    pub(crate) fn new(work: fn(&mut T)) -> Self {
        let state = State {
            jobs: Vec::new(),
            threads: 0,
            is_stopped: false,
        };
        ParallelPool {
            shared: Arc::new(Shared {
                work,
                state: Mutex::new(state),
                not_empty: Condvar::new(),
            }),
            is_slow: AtomicBool::new(false),
            next_run: AtomicU64::new(0),
        }
    }

    /// Processes all items, and returns them in any order.
    pub(crate) fn run(&self, items: Vec<T>) -> Vec<T> {
        let count = items.len();
        let mut done = Vec::with_capacity(count);
        let mut items = items.into_iter();
        let Some(mut item) = items.next() else { return done };
        let run = self.next_run.fetch_add(1, Ordering::Relaxed);
        let mut results = None;
        if count > 1 && self.is_slow.load(Ordering::Relaxed) {
            results = Some(self.submit(run, items.by_ref()));
        }
        let begun = Instant::now();
        (self.shared.work)(&mut item);
        let is_slow = begun.elapsed() > SLOW_JOB_THRESHOLD;
        self.is_slow.store(is_slow, Ordering::Relaxed);
        done.push(item);
        if is_slow && items.len() > 1 {
            results = Some(self.submit(run, items.by_ref()));
        }
        // Process the items that were not submitted, and those that no thread has started.
        while let Some(mut item) = items.next().or_else(|| self.reclaim_queued_item(run)) {
            (self.shared.work)(&mut item);
            done.push(item);
        }
        if let Some(results) = results {
            done.extend(results);
        }
        done
    }

    /// Submits items to the pool. The channel closes when each has been processed or taken back.
    fn submit(&self, run: u64, items: impl Iterator<Item = T>) -> Receiver<T> {
        let (done, results) = channel();
        let mut state = self.shared.state.lock();
        let before = state.jobs.len();
        state.jobs.extend(items.map(|item| Job {
            run,
            item,
            done: done.clone(),
        }));
        let count = state.jobs.len() - before;
        let missing = state.jobs.len().min(MAX_THREADS).saturating_sub(state.threads);
        for _ in 0..missing {
            let shared = self.shared.clone();
            let thread = std::thread::Builder::new().name("weir-sync".to_owned());
            // If spawning fails, the existing threads and the caller do the work.
            if thread.spawn(move || shared.worker_loop()).is_ok() {
                state.threads += 1;
            }
        }
        drop(state);
        for _ in 0..count.min(MAX_THREADS) {
            self.shared.not_empty.notify_one();
        }
        results
    }

    fn reclaim_queued_item(&self, run: u64) -> Option<T> {
        let mut state = self.shared.state.lock();
        let own = state.jobs.iter().rposition(|job| job.run == run)?;
        Some(state.jobs.swap_remove(own).item)
    }
}

impl<T> Shared<T> {
    fn worker_loop(&self) {
        while let Some(mut job) = self.wait_for_job() {
            super::pass::abort_on_panic(|| (self.work)(&mut job.item));
            // Cannot fail: the caller is waiting for the result.
            let _ = job.done.send(job.item);
        }
    }

    fn wait_for_job(&self) -> Option<Job<T>> {
        let mut state = self.state.lock();
        loop {
            if let Some(job) = state.jobs.pop() {
                return Some(job);
            }
            if state.is_stopped {
                return None;
            }
            self.not_empty.wait(&mut state);
        }
    }
}

impl<T> Drop for ParallelPool<T> {
    fn drop(&mut self) {
        self.shared.state.lock().is_stopped = true;
        self.shared.not_empty.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An index, the job's duration, and the number of times it was processed.
    type Item = (usize, Duration, usize);

    fn work((_, duration, times): &mut Item) {
        if !duration.is_zero() {
            std::thread::sleep(*duration);
        }
        *times += 1;
    }

    fn run(parallel: &ParallelPool<Item>, count: usize, duration: Duration) -> Duration {
        let begun = Instant::now();
        let mut done = parallel.run((0..count).map(|index| (index, duration, 0)).collect());
        let took = begun.elapsed();
        done.sort();
        let expected: Vec<Item> = (0..count).map(|index| (index, duration, 1)).collect();
        assert_eq!(done, expected);
        took
    }

    #[test]
    fn processes_each_item_once_with_concurrent_callers() {
        let parallel = ParallelPool::new(work);
        std::thread::scope(|scope| {
            for caller in 0..3 {
                let parallel = &parallel;
                scope.spawn(move || {
                    for round in 0..40 {
                        let duration = Duration::from_micros(if (round + caller) % 4 == 0 { 0 } else { 150 });
                        run(parallel, round, duration);
                    }
                });
            }
        });
    }

    #[test]
    fn spawns_threads_only_for_slow_jobs() {
        let parallel = ParallelPool::new(work);
        for _ in 0..3 {
            run(&parallel, 100, Duration::ZERO);
        }
        assert_eq!(parallel.shared.state.lock().threads, 0);
        let alone = Duration::from_millis(20);
        run(&parallel, 2, alone);
        assert!(run(&parallel, 12, alone) < 9 * alone);
        let threads = parallel.shared.state.lock().threads;
        assert_eq!(threads, MAX_THREADS);
        let shared = Arc::downgrade(&parallel.shared);
        drop(parallel);
        while shared.strong_count() > 0 {
            std::thread::sleep(Duration::from_millis(1));
        }
    }
}
