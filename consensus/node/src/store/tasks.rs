//! Background tasks, and the queue from which the worker threads run them.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::{Condvar, Mutex};

use crate::store::flush::abort_on_panic;

/// A background task. Pending requests are coalesced into one run, and only one thread runs it at a time.
pub struct BackgroundTask {
    pool: Arc<TaskPool>,
    state: Mutex<TaskState>,
    run: Box<dyn Fn() + Send + Sync>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum TaskState {
    Idle,
    Queued,
    Running,
    /// Running, and requested again since it started.
    RerunRequested,
}

impl BackgroundTask {
    /// Schedules the task.
    pub fn schedule(self: &Arc<Self>) {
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
        (self.run)();
        let mut state = self.state.lock();
        *state = match *state {
            TaskState::RerunRequested => {
                self.enqueue();
                TaskState::Queued
            }
            _ => TaskState::Idle,
        };
    }
}

/// The queue of background tasks, shared by the worker threads.
#[derive(Default)]
pub struct TaskPool {
    waiting: Mutex<TaskQueue>,
    woken: Condvar,
}

#[derive(Default)]
struct TaskQueue {
    queue: VecDeque<Arc<BackgroundTask>>,
    is_stopped: bool,
}

impl TaskPool {
    /// Creates a task that calls `run` whenever it is scheduled.
    pub fn background_task(self: &Arc<Self>, run: impl Fn() + Send + Sync + 'static) -> Arc<BackgroundTask> {
        Arc::new(BackgroundTask {
            pool: self.clone(),
            state: Mutex::new(TaskState::Idle),
            run: Box::new(run),
        })
    }

    /// The body of a worker thread: runs tasks until [`TaskPool::stop`].
    pub fn run(&self) {
        abort_on_panic(|| {
            while let Some(background_task) = self.wait() {
                background_task.run();
            }
        });
    }

    /// Runs the queued tasks on the caller's thread. Returns whether there were any.
    pub fn run_waiting(&self) -> bool {
        let mut any = false;
        while let Some(background_task) = self.next() {
            background_task.run();
            any = true;
        }
        any
    }

    /// Lets the worker threads exit after the queue is empty.
    pub fn stop(&self) {
        self.waiting.lock().is_stopped = true;
        self.woken.notify_all();
    }

    fn next(&self) -> Option<Arc<BackgroundTask>> {
        self.waiting.lock().queue.pop_front()
    }

    fn wait(&self) -> Option<Arc<BackgroundTask>> {
        let mut waiting = self.waiting.lock();
        loop {
            if let Some(background_task) = waiting.queue.pop_front() {
                return Some(background_task);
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
        let task_pool = Arc::new(TaskPool::default());
        let count = Arc::new(AtomicUsize::new(0));
        let background_task = task_pool.background_task({
            let count = count.clone();
            move || _ = count.fetch_add(1, Ordering::Relaxed)
        });
        background_task.schedule();
        background_task.schedule();
        assert!(task_pool.run_waiting() && !task_pool.run_waiting());
        assert_eq!(count.load(Ordering::Relaxed), 1);
        background_task.schedule();
        task_pool.stop();
        // Queued tasks still run after `stop`.
        task_pool.run();
        assert_eq!(count.load(Ordering::Relaxed), 2);
    }

    #[test]
    fn task_requested_while_running_runs_again() {
        let task_pool = Arc::new(TaskPool::default());
        let (count, handle) = (
            Arc::new(AtomicUsize::new(0)),
            Arc::new(Mutex::new(None::<Arc<BackgroundTask>>)),
        );
        let background_task = task_pool.background_task({
            let (count, handle) = (count.clone(), handle.clone());
            move || {
                if count.fetch_add(1, Ordering::Relaxed) == 0 {
                    handle.lock().as_ref().expect("it is set").schedule();
                    assert!(!has_queued_tasks(&handle), "it is not queued before it ends");
                }
            }
        });
        *handle.lock() = Some(background_task.clone());
        background_task.schedule();
        task_pool.run_waiting();
        assert_eq!(count.load(Ordering::Relaxed), 2);
        *handle.lock() = None;
    }

    fn has_queued_tasks(background_task: &Mutex<Option<Arc<BackgroundTask>>>) -> bool {
        let background_task = background_task.lock();
        let task_pool = &background_task.as_ref().expect("it is set").pool;
        !task_pool.waiting.lock().queue.is_empty()
    }
}
