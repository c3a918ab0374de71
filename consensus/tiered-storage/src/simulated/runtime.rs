//! Runs tasks on the caller's thread. A task is polled only after it is woken, which exposes lost wake-ups.

use std::collections::{BTreeMap, VecDeque};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::{BoxFuture, Lane, Runtime};

/// A single-threaded executor with a manual clock and seeded random numbers.
pub struct SimulatedRuntime {
    state: Mutex<State>,
    woken: Arc<Mutex<VecDeque<u64>>>,
}

#[derive(Default)]
struct State {
    now_ms: u64,
    random: u64,
    /// The last id given to a task or timer.
    sequence: u64,
    tasks: BTreeMap<u64, (BoxFuture<()>, Waker)>,
    timers: BTreeMap<(u64, u64), oneshot::Sender<()>>,
}

struct TaskWaker(u64, Arc<Mutex<VecDeque<u64>>>);

struct WakeFlag(AtomicBool);

impl SimulatedRuntime {
    pub fn new(seed: u64) -> Arc<Self> {
        let state = State {
            random: seed,
            ..State::default()
        };
        Arc::new(SimulatedRuntime {
            state: Mutex::new(state),
            woken: Arc::default(),
        })
    }

    /// Sets the clock and runs tasks until all are blocked. Returns whether any ran.
    pub fn advance_to(&self, now_ms: u64) -> bool {
        let mut has_run = false;
        loop {
            let mut state = self.state.lock();
            state.now_ms = state.now_ms.max(now_ms);
            while let Some(timer) = state.timers.first_entry().filter(|it| it.key().0 <= now_ms) {
                _ = timer.remove().send(());
            }
            let Some(id) = self.woken.lock().pop_front() else {
                return has_run;
            };
            let Some((mut task, waker)) = state.tasks.remove(&id) else {
                continue;
            };
            drop(state);
            has_run = true;
            if task.as_mut().poll(&mut Context::from_waker(&waker)).is_pending() {
                self.state.lock().tasks.insert(id, (task, waker));
            }
        }
    }

    /// Advances the clock by `ms`, firing timers in order.
    pub fn run_for(&self, ms: u64) {
        self.block_on(self.sleep(ms));
    }

    /// Advances the clock until `future` completes.
    ///
    /// # Panics
    /// If nothing is left that could wake it.
    pub fn block_on<T>(&self, future: impl Future<Output = T>) -> T {
        let (mut future, flag) = (pin!(future), Arc::new(WakeFlag(AtomicBool::new(true))));
        let waker = Waker::from(flag.clone());
        loop {
            if flag.0.swap(false, Ordering::Relaxed)
                && let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&waker))
            {
                return output;
            }
            if !self.advance_to(self.monotonic_ms()) && !flag.0.load(Ordering::Relaxed) {
                let next = self.state.lock().timers.keys().next().copied();
                self.advance_to(next.expect("the future waits for something that never happens").0);
            }
        }
    }

    /// Drops all tasks, as a process exit would.
    pub fn stop(&self) {
        let tasks = std::mem::take(&mut self.state.lock().tasks);
        drop(tasks);
    }
}

impl Runtime for SimulatedRuntime {
    fn spawn(&self, _: Lane, task: BoxFuture<()>) {
        let mut state = self.state.lock();
        state.sequence += 1;
        let id = state.sequence;
        let waker = Waker::from(Arc::new(TaskWaker(id, self.woken.clone())));
        waker.wake_by_ref();
        state.tasks.insert(id, (task, waker));
    }

    fn sleep(&self, ms: u64) -> BoxFuture<()> {
        let ((timer, fired), mut state) = (oneshot::channel(), self.state.lock());
        state.sequence += 1;
        let key = (state.now_ms.saturating_add(ms), state.sequence);
        state.timers.insert(key, timer);
        Box::pin(async { _ = fired.await })
    }

    fn monotonic_ms(&self) -> u64 {
        self.state.lock().now_ms
    }

    /// SplitMix64.
    fn random(&self) -> u64 {
        let mut state = self.state.lock();
        state.random = state.random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let z = (state.random ^ (state.random >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }
}

/// The output of a future that does not wait, such as a request to [`SimulatedStore::direct`](super::SimulatedStore::direct).
///
/// # Panics
/// If it does wait.
pub fn ready<T>(future: impl Future<Output = T>) -> T {
    match pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(output) => output,
        Poll::Pending => panic!("the future waits"),
    }
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        self.1.lock().push_back(self.0);
    }
}

impl Wake for WakeFlag {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}
