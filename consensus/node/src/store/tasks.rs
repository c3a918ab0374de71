//! Background tasks, and the queue from which the worker threads run them.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::{Condvar, Mutex};

use crate::store::flush::abort_on_panic;

/// A background task. Pending requests are coalesced into one run, and only one thread runs it at a time.
pub struct Errand {
    pool: Arc<Errands>,
    state: Mutex<TaskState>,
    run: Box<dyn Fn() -> Option<FollowUpTask> + Send + Sync>,
}

/// Work that a thread does right after a task, while another thread may already run that task again.
pub(crate) type FollowUpTask = Box<dyn FnOnce()>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum TaskState {
    Idle,
    Queued,
    Running,
    /// Running, and requested again since it started.
    RerunRequested,
}

impl Errand {
    /// Schedules the task.
    pub fn ask(self: &Arc<Self>) {
        let mut state = self.state.lock();
        *state = match *state {
            TaskState::Idle => {
                self.enqueue();
                TaskState::Queued
            }
            TaskState::Running => TaskState::RerunRequested,
            scheduled => scheduled,
        };
    }

    fn enqueue(self: &Arc<Self>) {
        self.pool.waiting.lock().queue.push_back(self.clone());
        self.pool.woken.notify_one();
    }

    fn run(self: &Arc<Self>) {
        *self.state.lock() = TaskState::Running;
        let follow_up = (self.run)();
        let mut state = self.state.lock();
        *state = match *state {
            TaskState::RerunRequested => {
                self.enqueue();
                TaskState::Queued
            }
            _ => TaskState::Idle,
        };
        drop(state);
        follow_up.into_iter().for_each(|follow_up| follow_up());
    }
}

/// The queue of background tasks, shared by the worker threads.
#[derive(Default)]
pub struct Errands {
    waiting: Mutex<TaskQueue>,
    woken: Condvar,
}

#[derive(Default)]
struct TaskQueue {
    queue: VecDeque<Arc<Errand>>,
    is_stopped: bool,
}

impl Errands {
    /// Creates a task that calls `run` whenever it is scheduled.
    pub fn errand(self: &Arc<Self>, run: impl Fn() + Send + Sync + 'static) -> Arc<Errand> {
        self.task_with_follow_up(move || {
            run();
            None
        })
    }

    /// Like [`Errands::errand`], for a task that may return follow-up work.
    pub(crate) fn task_with_follow_up(
        self: &Arc<Self>,
        run: impl Fn() -> Option<FollowUpTask> + Send + Sync + 'static,
    ) -> Arc<Errand> {
        Arc::new(Errand {
            pool: self.clone(),
            state: Mutex::new(TaskState::Idle),
            run: Box::new(run),
        })
    }

    /// The body of a worker thread: runs tasks until [`Errands::stop`].
    pub fn run(&self) {
        abort_on_panic(|| {
            while let Some(errand) = self.wait() {
                errand.run();
            }
        });
    }

    /// Runs the queued tasks on the caller's thread. Returns whether there were any.
    pub fn run_waiting(&self) -> bool {
        let mut any = false;
        while let Some(errand) = self.next() {
            errand.run();
            any = true;
        }
        any
    }

    /// Lets the worker threads exit after the queue is empty.
    pub fn stop(&self) {
        self.waiting.lock().is_stopped = true;
        self.woken.notify_all();
    }

    fn next(&self) -> Option<Arc<Errand>> {
        self.waiting.lock().queue.pop_front()
    }

    fn wait(&self) -> Option<Arc<Errand>> {
        let mut waiting = self.waiting.lock();
        loop {
            if let Some(errand) = waiting.queue.pop_front() {
                return Some(errand);
            }
            if waiting.is_stopped {
                return None;
            }
            self.woken.wait(&mut waiting);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    #[test]
    fn pending_task_requests_are_coalesced() {
        let errands = Arc::new(Errands::default());
        let count = Arc::new(AtomicUsize::new(0));
        let errand = errands.errand({
            let count = count.clone();
            move || _ = count.fetch_add(1, Ordering::Relaxed)
        });
        errand.ask();
        errand.ask();
        assert!(errands.run_waiting() && !errands.run_waiting());
        assert_eq!(count.load(Ordering::Relaxed), 1);
        errand.ask();
        errands.stop();
        // Queued tasks still run after `stop`.
        errands.run();
        assert_eq!(count.load(Ordering::Relaxed), 2);
    }

    #[test]
    fn task_requested_while_running_runs_again() {
        let errands = Arc::new(Errands::default());
        let (count, handle) = (Arc::new(AtomicUsize::new(0)), Arc::new(Mutex::new(None::<Arc<Errand>>)));
        let errand = errands.errand({
            let (count, handle) = (count.clone(), handle.clone());
            move || {
                if count.fetch_add(1, Ordering::Relaxed) == 0 {
                    handle.lock().as_ref().expect("it is set").ask();
                    assert!(!has_queued_tasks(&handle), "it is not queued before it ends");
                }
            }
        });
        *handle.lock() = Some(errand.clone());
        errand.ask();
        errands.run_waiting();
        assert_eq!(count.load(Ordering::Relaxed), 2);
        *handle.lock() = None;
    }

    fn has_queued_tasks(errand: &Mutex<Option<Arc<Errand>>>) -> bool {
        let errand = errand.lock();
        let errands = &errand.as_ref().expect("it is set").pool;
        !errands.waiting.lock().queue.is_empty()
    }
}
