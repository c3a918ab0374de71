//! When a flush pass begins.
//!
//! A sync costs about the same for one batch as for many. So writes without a waiter (acks=1, and no consumer at the
//! log end) stay queued for [`LINGER`], and an awaited write flushes all queued writes with it. Writes that arrive
//! during a pass wait for its end, unless it takes longer than [`SLOW_PASS_THRESHOLD`].
//!
//! A write of the ring may [wait](CommitDelay) for requests that are about to arrive, and keeps a [pace](PACE_PER_PARTITION).

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex, MutexGuard};

use super::commit_delay::CommitDelay;
use crate::store::partition::Partition;

/// How long a pass may be delayed while it has no waiter. Long enough to save CPU by batching acks=1 writes, short
/// enough that a power failure loses little.
const LINGER: Duration = Duration::from_millis(4);

/// If a pass takes longer than both this and [`SLOW_PASS_RING_WRITES`] ring writes, another starts concurrently.
/// Ordinary ring writes never overlap: that would only make them smaller, and each would wait for the other's device
/// cache flush.
const SLOW_PASS_THRESHOLD: Duration = Duration::from_millis(1);
const SLOW_PASS_RING_WRITES: u32 = 8;

/// A pass costs CPU time for each of its partitions, here and in each consumer that it wakes. So after a ring write for many partitions,
/// the next pass begins only this long after it for each, up to [`MAX_PACE`].
const PACE_PER_PARTITION: Duration = Duration::from_micros(25);
const MAX_PACE: Duration = Duration::from_millis(1);

/// How soon a queued partition is flushed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Urgency {
    /// Start a pass immediately.
    Now,
    /// After [`LINGER`], or as soon as there is a waiter.
    Later,
    /// Like `Later`, but wakes no thread, because the caller will soon call [`FlushQueue::expedite`].
    WhenAwaited,
}

/// The partitions of a pass, and when it began.
pub(super) type StartedPass = (Vec<Arc<Partition>>, Instant);

/// The partitions that wait for the flusher.
#[derive(Default)]
pub(crate) struct FlushQueue {
    state: Mutex<State<Arc<Partition>>>,
    not_empty: Condvar,
    /// A lock-free copy of [`State::is_awaited`], written under the lock. Every request checks it, and usually has nothing to do.
    is_awaited: AtomicBool,
    /// The number of awaited writes so far, which requests increment without the lock. `expected` is a copy of
    /// [`CommitDelay::expected_writes`].
    arrived: AtomicU64,
    expected: AtomicU64,
    /// The queues of all log directories, if there are several.
    linked: OnceLock<Vec<Weak<FlushQueue>>>,
}

impl FlushQueue {
    /// Links the queues so that expediting one expedites all. A request's writes to several disks are then synced
    /// concurrently.
    pub(crate) fn link_queues(all: &[Arc<FlushQueue>]) {
        for queue in all {
            queue.linked.get_or_init(|| all.iter().map(Arc::downgrade).collect());
        }
    }

    /// Queues a partition. If it is already queued or being flushed, only `Urgency::Now` has an effect: it requests
    /// another flush.
    pub(crate) fn push(&self, partition: &Arc<Partition>, urgency: Urgency) {
        if urgency == Urgency::Now {
            // Set this before checking `queued`. The end of a flush uses the opposite order, so no request is missed.
            partition.flush_again.store(true, Ordering::SeqCst);
        }
        if partition.queued.swap(true, Ordering::SeqCst) {
            if urgency == Urgency::Now {
                self.expedite();
            }
            return;
        }
        let mut state = self.state.lock();
        // Check for waiters after setting `queued`: a later waiter sees the flag and expedites the pass itself.
        let urgency = match urgency {
            Urgency::Later if partition.is_awaited() => Urgency::Now,
            other => other,
        };
        let wakes = state.push(partition.clone(), urgency, Instant::now());
        self.publish_and_unlock(state, wakes);
    }

    /// Requeues a partition at the end of a pass. Wakes no thread, because the caller checks the queue next.
    pub(crate) fn requeue_if_wanted(&self, partition: &Arc<Partition>) {
        if let Some(urgency) = partition.wants_another_flush()
            && !partition.queued.swap(true, Ordering::SeqCst)
        {
            let mut state = self.state.lock();
            state.add(partition.clone(), Instant::now());
            state.is_awaited |= urgency == Urgency::Now || partition.is_awaited();
            self.publish_and_unlock(state, false);
        }
    }

    /// Returns partitions that a pass took and left, which are still marked as queued. The caller checks the queue next.
    pub(super) fn put_first(&self, partitions: Vec<Arc<Partition>>) {
        if !partitions.is_empty() {
            let mut state = self.state.lock();
            state.queued.splice(..0, partitions);
            state.is_awaited = true;
            self.publish_and_unlock(state, false);
        }
    }

    /// Wakes a thread if none would handle the queue in time: the expected `expedite` call will not come, or the
    /// running pass is slow.
    pub(crate) fn wake_flusher_if_needed(&self) {
        let mut state = self.state.lock();
        let wakes = state.has_unattended_work(Instant::now()) && state.request_wakeup();
        self.publish_and_unlock(state, wakes);
    }

    /// Marks the queued writes as awaited, so that their pass starts without lingering.
    pub(crate) fn expedite(&self) {
        match self.linked.get() {
            Some(all) => all
                .iter()
                .filter_map(Weak::upgrade)
                .for_each(|it| it.expedite_this_queue()),
            None => self.expedite_this_queue(),
        }
    }

    fn expedite_this_queue(&self) {
        if self.is_awaited.load(Ordering::SeqCst) {
            return;
        }
        let mut state = self.state.lock();
        let wakes = state.expedite();
        self.publish_and_unlock(state, wakes);
    }

    /// Counts a write that a client waits for. Starts a delayed pass if this is the last write that the pass expects.
    pub(crate) fn count_awaited_write(&self) {
        if self.arrived.fetch_add(1, Ordering::SeqCst) + 1 == self.expected.load(Ordering::SeqCst) {
            let mut state = self.state.lock();
            let wakes = state.is_awaited && state.running.is_empty() && state.request_wakeup();
            self.publish_and_unlock(state, wakes);
        }
    }

    /// Call after a pass has synced and before it acknowledges anything. `ring_write` is its sync time, if it wrote
    /// only the ring, for so many `partitions`.
    pub(crate) fn record_sync(&self, ring_write: Option<Duration>, partitions: usize) {
        let (mut state, now) = (self.state.lock(), Instant::now());
        let pace = MAX_PACE.min(PACE_PER_PARTITION * partitions as u32);
        state.paced_until = ring_write
            .and_then(|took| pace.checked_sub(took))
            .map(|rest| now + rest);
        state.delay.arrived = self.arrived.load(Ordering::SeqCst);
        state.delay.record_sync(ring_write, now);
        self.expected.store(state.delay.expected_writes(), Ordering::SeqCst);
    }

    /// Requests a pass even if no partition is queued: for the journal, or for staged batches.
    pub(crate) fn request_pass(&self) {
        let mut state = self.state.lock();
        state.is_requested = true;
        let wakes = state.mark_awaited();
        self.publish_and_unlock(state, wakes);
    }

    /// Takes the queued partitions; `None` if there is no work.
    pub(crate) fn take(&self) -> Option<Vec<Arc<Partition>>> {
        let mut state = self.state.lock();
        let partitions = state.drain();
        self.publish_and_unlock(state, false);
        partitions
    }

    /// Blocks until a pass is due, and returns its partitions; `None` if the queue is stopped and empty. Call
    /// [`FlushQueue::end_pass`] afterwards.
    pub(crate) fn wait(&self) -> Option<StartedPass> {
        let mut state = self.state.lock();
        loop {
            state.delay.arrived = self.arrived.load(Ordering::SeqCst);
            let now = Instant::now();
            match state.next_step(now) {
                NextStep::Pass(partitions) => {
                    self.publish_and_unlock(state, false);
                    return Some((partitions, now));
                }
                NextStep::Exit => return None,
                NextStep::Sleep => self.not_empty.wait(&mut state),
                NextStep::SleepUntil(until) => {
                    self.not_empty.wait_until(&mut state, until);
                    state.next_check = None;
                }
            }
        }
    }

    /// Ends a pass from [`FlushQueue::wait`]. The calling thread checks the queue next.
    pub(crate) fn end_pass(&self, begun: Instant) {
        self.state.lock().end_pass(begun);
    }

    /// Lets the flusher threads end once all is flushed.
    pub(crate) fn stop(&self) {
        self.state.lock().stopped = true;
        self.not_empty.notify_all();
    }

    /// Publishes the lock-free copy, unlocks, and wakes a thread if requested. Call after every state change.
    fn publish_and_unlock(&self, state: MutexGuard<'_, State<Arc<Partition>>>, wakes: bool) {
        if self.is_awaited.load(Ordering::Relaxed) != state.is_awaited {
            self.is_awaited.store(state.is_awaited, Ordering::SeqCst);
        }
        drop(state);
        if wakes {
            self.not_empty.notify_one();
        }
    }
}

/// What a flusher's thread does next.
#[derive(Debug, PartialEq, Eq)]
enum NextStep<T> {
    /// Run a pass over these partitions.
    Pass(Vec<T>),
    /// Sleep until woken, or until this deadline.
    SleepUntil(Instant),
    /// Sleep until woken.
    Sleep,
    Exit,
}

/// The scheduling state of the queue and its threads. Time is passed in as an argument.
struct State<T> {
    queued: Vec<T>,
    /// A pass is needed, regardless of partitions.
    is_requested: bool,
    /// The next pass begins no earlier: see [`PACE_PER_PARTITION`].
    paced_until: Option<Instant>,
    /// A client is waiting for a queued write.
    is_awaited: bool,
    /// The linger deadline of the queued writes.
    due: Option<Instant>,
    /// When each running pass began, oldest first.
    running: Vec<Instant>,
    /// When a sleeping thread will check the queue without being woken.
    next_check: Option<Instant>,
    /// A thread was woken and has not checked the queue yet.
    is_woken: bool,
    delay: CommitDelay,
    stopped: bool,
}

impl<T> State<T> {
    /// Queues a partition. Returns whether a thread must be woken.
    fn push(&mut self, partition: T, urgency: Urgency, now: Instant) -> bool {
        self.add(partition, now);
        match urgency {
            Urgency::Now => self.mark_awaited(),
            Urgency::Later => self.has_unattended_work(now) && self.request_wakeup(),
            Urgency::WhenAwaited => false,
        }
    }

    fn add(&mut self, partition: T, now: Instant) {
        self.queued.push(partition);
        self.due.get_or_insert(now + LINGER);
    }

    /// Calls [`State::mark_awaited`] if the queue is non-empty and not yet awaited.
    fn expedite(&mut self) -> bool {
        !self.is_awaited && !self.queued.is_empty() && self.mark_awaited()
    }

    /// Marks the queue as awaited. Returns whether to wake a thread, which is needless if one checks the queue before
    /// the running pass becomes slow.
    fn mark_awaited(&mut self) -> bool {
        self.is_awaited = true;
        let is_attended = match (self.next_check, self.slow_pass_deadline().max(self.paced_until)) {
            (Some(next_check), Some(ends)) => next_check <= ends,
            _ => false,
        };
        !is_attended && self.request_wakeup()
    }

    /// Whether there is queued work that no thread would pick up in time.
    fn has_unattended_work(&self, now: Instant) -> bool {
        let is_in_pass = self.slow_pass_deadline().is_some_and(|ends| now < ends);
        let is_attended = is_in_pass || (self.next_check.is_some() && !self.is_awaited);
        !self.is_empty() && !is_attended
    }

    /// Requests a wake-up. Returns `false` if one is already pending.
    fn request_wakeup(&mut self) -> bool {
        !std::mem::replace(&mut self.is_woken, true)
    }

    fn next_step(&mut self, now: Instant) -> NextStep<T> {
        self.is_woken = false;
        let is_due = self.is_awaited || self.stopped || self.due.is_some_and(|due| due <= now);
        let paced_until = self.paced_until.filter(|&until| now < until && !self.stopped);
        let not_before = self.slow_pass_deadline().filter(|&ends| now < ends).max(paced_until);
        let not_before = not_before.or_else(|| self.delay.deadline(now).filter(|_| is_due));
        if is_due
            && not_before.is_none()
            && let Some(partitions) = self.begin_pass(now)
        {
            return NextStep::Pass(partitions);
        }
        // Sleeping through the pace saves the wake-up by the next write.
        if self.is_empty() && (paced_until.is_none() || !self.running.is_empty()) {
            return if self.stopped { NextStep::Exit } else { NextStep::Sleep };
        }
        let until = not_before.or(self.due).unwrap_or(now);
        if self.next_check.is_some_and(|next_check| next_check <= until) && !self.stopped {
            return NextStep::Sleep;
        }
        self.next_check = Some(until);
        NextStep::SleepUntil(until)
    }

    /// When the running pass counts as slow, so that another may start concurrently.
    fn slow_pass_deadline(&self) -> Option<Instant> {
        let limit = SLOW_PASS_THRESHOLD.max(SLOW_PASS_RING_WRITES * self.delay.sync_time);
        self.running.last().map(|begun| *begun + limit)
    }

    /// Starts a pass with the queued partitions.
    fn begin_pass(&mut self, now: Instant) -> Option<Vec<T>> {
        let partitions = self.drain()?;
        self.delay.begin_pass();
        self.running.push(now);
        Some(partitions)
    }

    fn end_pass(&mut self, begun: Instant) {
        let index = self.running.iter().position(|it| *it == begun);
        self.running.remove(index.expect("each pass ends once"));
    }

    fn is_empty(&self) -> bool {
        self.queued.is_empty() && !self.is_requested
    }

    fn drain(&mut self) -> Option<Vec<T>> {
        if self.is_empty() {
            return None;
        }
        self.is_requested = false;
        self.is_awaited = false;
        self.due = None;
        Some(std::mem::take(&mut self.queued))
    }
}

impl<T> Default for State<T> {
    fn default() -> Self {
        State {
            queued: Vec::new(),
            is_requested: false,
            paced_until: None,
            is_awaited: false,
            due: None,
            running: Vec::new(),
            next_check: None,
            is_woken: false,
            delay: CommitDelay::default(),
            stopped: false,
        }
    }
}

#[cfg(test)]
mod tests;
