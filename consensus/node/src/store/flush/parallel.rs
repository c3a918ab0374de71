//! Runs jobs in parallel on threads that are kept for reuse.
//!
//! Made for `fdatasync`: each commits the filesystem's journal and flushes the device's cache, and those that wait at the
//! same time share both (ext4 without a journal, 16 KB in each of 6 files: 1.5 ms one after the other, 0.45 side by side; of
//! 12: 2.9 and 0.7). Where it takes no time, as on a tmpfs, waking a thread takes more: then the caller does all of it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};

/// What takes longer than this is worth waking a thread for.
const WORTH_A_THREAD: Duration = Duration::from_micros(100);

/// Threads beside the caller.
const MAX_THREADS: usize = 11;

/// Does some work on items, several at a time where that is worth it.
pub(crate) struct ParallelPool<T> {
    shared: Arc<Shared<T>>,
    /// Whether an item took long of late.
    is_worth_it: AtomicBool,
    next_run: AtomicU64,
}

struct Shared<T> {
    work: fn(&mut T),
    state: Mutex<State<T>>,
    filled: Condvar,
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
    /// The work may not panic: the process would end.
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
                filled: Condvar::new(),
            }),
            is_worth_it: AtomicBool::new(false),
            next_run: AtomicU64::new(0),
        }
    }

    /// Does the work on each item. They come back in any order.
    pub(crate) fn run(&self, items: Vec<T>) -> Vec<T> {
        let count = items.len();
        let mut done = Vec::with_capacity(count);
        let mut items = items.into_iter();
        let Some(mut item) = items.next() else { return done };
        let run = self.next_run.fetch_add(1, Ordering::Relaxed);
        let mut answers = None;
        if count > 1 && self.is_worth_it.load(Ordering::Relaxed) {
            answers = Some(self.hand_out(run, items.by_ref()));
        }
        let begun = Instant::now();
        (self.shared.work)(&mut item);
        let is_worth_it = begun.elapsed() > WORTH_A_THREAD;
        self.is_worth_it.store(is_worth_it, Ordering::Relaxed);
        done.push(item);
        if is_worth_it && items.len() > 1 {
            answers = Some(self.hand_out(run, items.by_ref()));
        }
        // What was not handed out, and what no thread has begun.
        while let Some(mut item) = items.next().or_else(|| self.take_back(run)) {
            (self.shared.work)(&mut item);
            done.push(item);
        }
        if let Some(answers) = answers {
            done.extend(answers);
        }
        done
    }

    /// The receiver ends when the last of them is done, here or there.
    fn hand_out(&self, run: u64, items: impl Iterator<Item = T>) -> Receiver<T> {
        let (done, answers) = channel();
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
            // Without it the work is done by those that there are.
            if thread.spawn(move || shared.serve()).is_ok() {
                state.threads += 1;
            }
        }
        drop(state);
        for _ in 0..count.min(MAX_THREADS) {
            self.shared.filled.notify_one();
        }
        answers
    }

    fn take_back(&self, run: u64) -> Option<T> {
        let mut state = self.shared.state.lock();
        let own = state.jobs.iter().rposition(|job| job.run == run)?;
        Some(state.jobs.swap_remove(own).item)
    }
}

impl<T> Shared<T> {
    /// A thread's life.
    fn serve(&self) {
        while let Some(mut job) = self.next() {
            super::pass::or_abort(|| (self.work)(&mut job.item));
            // The caller waits for it.
            let _ = job.done.send(job.item);
        }
    }

    fn next(&self) -> Option<Job<T>> {
        let mut state = self.state.lock();
        loop {
            if let Some(job) = state.jobs.pop() {
                return Some(job);
            }
            if state.is_stopped {
                return None;
            }
            self.filled.wait(&mut state);
        }
    }
}

impl<T> Drop for ParallelPool<T> {
    fn drop(&mut self) {
        self.shared.state.lock().is_stopped = true;
        self.shared.filled.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An item, how long it takes, and how often the work was done on it.
    type Item = (usize, Duration, usize);

    fn work((_, takes, times): &mut Item) {
        if !takes.is_zero() {
            std::thread::sleep(*takes);
        }
        *times += 1;
    }

    fn run(parallel: &ParallelPool<Item>, count: usize, takes: Duration) -> Duration {
        let begun = Instant::now();
        let mut done = parallel.run((0..count).map(|index| (index, takes, 0)).collect());
        let took = begun.elapsed();
        done.sort();
        let expected: Vec<Item> = (0..count).map(|index| (index, takes, 1)).collect();
        assert_eq!(done, expected);
        took
    }

    #[test]
    fn each_item_is_done_once_whoever_does_it() {
        let parallel = ParallelPool::new(work);
        std::thread::scope(|scope| {
            for caller in 0..3 {
                let parallel = &parallel;
                scope.spawn(move || {
                    for round in 0..40 {
                        let takes = Duration::from_micros(if (round + caller) % 4 == 0 { 0 } else { 150 });
                        run(parallel, round, takes);
                    }
                });
            }
        });
    }

    #[test]
    fn threads_help_where_items_take_long_and_are_not_made_where_they_do_not() {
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
