//! When a flush pass begins, and on which thread.
//!
//! A sync costs about the same for one batch as for many. So writes that nobody waits for (acks=1, and no consumer at the log's end)
//! stay queued for [`LINGER`], and an awaited write takes all queued ones along. Writes that arrive during a pass wait for its end,
//! unless it takes longer than [`PATIENCE`], or there are spare threads and so many partitions that the CPU is the limit.
//!
//! If passes are infrequent and faster than a thread switch, as on tmpfs, the waiting request runs its own. A write of the ring may
//! [wait](CommitDelay) for requests that are about to arrive.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex, MutexGuard};

use super::commit_delay::CommitDelay;
use crate::store::partition::Partition;

/// How long a pass may be put off while nobody waits for it. Long enough to make a pass of thousands of batches a second,
/// short beside the time for which a machine's loss costs what was not synced. With a millisecond, acks=1 by Kafka's perf
/// tool in default batches took 13 and 15 % more CPU than with `write.caching`, with four 4 and 7 % (1 KB, 100 B; tmpfs).
const LINGER: Duration = Duration::from_millis(4);

/// While a pass takes longer than both of these, another begins beside it. Ordinary writes of the ring never overlap: that would only
/// make them smaller, and each would wait for the other's flush of the device's cache.
const PATIENCE: Duration = Duration::from_millis(1);
const PATIENCE_IN_RING_WRITES: u32 = 8;

/// The CPU time of a pass for each partition. Passes overlap once that adds up to a write of the ring, and to this many partitions.
const CPU_PER_PARTITION: Duration = Duration::from_micros(5);
const MIN_OVERLAPPING_PARTITIONS: usize = 16;

/// A pass that takes less is fast.
const FAST: Duration = Duration::from_micros(200);

/// So many fast passes, and who waits for one does it himself, on a thread that connections live on. End to end, on
/// tmpfs, 1,000 records a second: 0.14 ms in place of 0.19, and 45 µs of CPU a record in place of 67. A slow pass takes a
/// quarter of that back for each [`FAST`] that it lasts, more than there were if it is long: those threads have other
/// things to do than to wait for disks.
const FAST_PASSES: i64 = 16;

/// So long after a pass there are few of them. Where there are many, a thread's way to its pass is the time in which more
/// comes that the pass takes along.
const IDLE: Duration = Duration::from_micros(300);

/// How soon a queued partition is flushed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Urgency {
    /// In the next pass, which begins now.
    Now,
    /// After [`LINGER`], or as soon as somebody waits.
    Later,
    /// As `Later`, by one who calls [`FlushQueue::hurry`] before long, so that no thread need be woken before.
    WhenAwaited,
}

/// The partitions of a pass, and when it began.
pub(super) type BegunPass = (Vec<Arc<Partition>>, Instant);

/// The partitions that wait for the flusher.
#[derive(Default)]
pub(crate) struct FlushQueue {
    state: Mutex<State<Arc<Partition>>>,
    filled: Condvar,
    /// Copies of [`State::is_awaited`] and [`State::is_fast`], written under the lock. Every request asks for both, and usually
    /// learns that there is nothing to do.
    is_awaited: AtomicBool,
    is_fast: AtomicBool,
    /// The count of awaited writes, and a copy of [`CommitDelay::expected`]. Requests count without the lock.
    arrived: AtomicU64,
    expected: AtomicU64,
    /// Those of all directories, where there are several.
    all: OnceLock<Vec<Weak<FlushQueue>>>,
}

impl FlushQueue {
    /// Who hurries one of these hurries all: what a request has written to several disks is synced at the same time.
    pub(crate) fn join(all: &[Arc<FlushQueue>]) {
        for queue in all {
            queue.all.get_or_init(|| all.iter().map(Arc::downgrade).collect());
        }
    }

    /// Queues a partition unless it is queued or in a flush; one that is to be flushed now is then flushed again.
    pub(crate) fn push(&self, partition: &Arc<Partition>, urgency: Urgency) {
        if urgency == Urgency::Now {
            // Before `queued` is looked at: the end of a flush looks in the other order.
            partition.flush_again.store(true, Ordering::SeqCst);
        }
        if partition.queued.swap(true, Ordering::SeqCst) {
            if urgency == Urgency::Now {
                self.hurry();
            }
            return;
        }
        let mut state = self.state.lock();
        // Looked at after `queued` is set: who begins to wait now sees that, and hurries.
        let urgency = match urgency {
            Urgency::Later if partition.is_awaited() => Urgency::Now,
            other => other,
        };
        let wakes = state.push(partition.clone(), urgency, Instant::now());
        self.unlock(state, wakes);
    }

    /// As [`FlushQueue::push`], at the end of a pass: who did that looks into the queue next, and wakes nobody before.
    pub(crate) fn push_again(&self, partition: &Arc<Partition>) {
        if !partition.queued.swap(true, Ordering::SeqCst) {
            let mut state = self.state.lock();
            state.add(partition.clone(), Instant::now());
            state.is_awaited |= partition.is_awaited();
            self.unlock(state, false);
        }
    }

    /// Has a thread look after what is queued, where none would in time: whoever said to hurry it will not, or it was left to
    /// a pass that has become slow.
    pub(crate) fn look_after(&self) {
        let mut state = self.state.lock();
        let wakes = state.is_left_alone(Instant::now()) && state.wake();
        self.unlock(state, wakes);
    }

    /// Somebody waits for what is queued, if anything is.
    pub(crate) fn hurry(&self) {
        match self.all.get() {
            Some(all) => all.iter().filter_map(Weak::upgrade).for_each(|it| it.hurry_own()),
            None => self.hurry_own(),
        }
    }

    fn hurry_own(&self) {
        if self.is_awaited.load(Ordering::SeqCst) {
            return;
        }
        let mut state = self.state.lock();
        let wakes = state.hurry();
        self.unlock(state, wakes);
    }

    /// Counts a write that a client waits for. The last one that a delayed pass expects starts it.
    pub(crate) fn count_awaited(&self) {
        if self.arrived.fetch_add(1, Ordering::SeqCst) + 1 == self.expected.load(Ordering::SeqCst) {
            let mut state = self.state.lock();
            let wakes = state.is_awaited && state.running.is_empty() && state.wake();
            self.unlock(state, wakes);
        }
    }

    /// A pass has synced, and has not acknowledged anything yet. `ring_write`: how long it took, if it only wrote the ring.
    pub(crate) fn synced(&self, ring_write: Option<Duration>) {
        let (mut state, now) = (self.state.lock(), Instant::now());
        state.delay.arrived = self.arrived.load(Ordering::SeqCst);
        state.delay.synced(ring_write, now);
        self.expected.store(state.delay.expected(), Ordering::SeqCst);
    }

    /// How long a write of the ring takes, if the last pass was one.
    pub(super) fn ring_write_time(&self) -> Option<Duration> {
        Some(self.state.lock().delay.sync_time).filter(|it| !it.is_zero())
    }

    /// Asks for a pass because the journal wants one, though no partition may.
    pub(crate) fn push_journal(&self) {
        let mut state = self.state.lock();
        state.journal = true;
        let wakes = state.await_it();
        self.unlock(state, wakes);
    }

    /// What is queued; `None` if nothing is.
    pub(crate) fn take(&self) -> Option<Vec<Arc<Partition>>> {
        let mut state = self.state.lock();
        let partitions = state.drain();
        self.unlock(state, false);
        partitions
    }

    /// Counts a thread that is going to [wait](FlushQueue::wait).
    pub(super) fn add_thread(&self) {
        self.state.lock().threads += 1;
    }

    /// What is queued, waiting until something is and its time has come; `None` once the queue is stopped and empty. Say
    /// when it is flushed ([`FlushQueue::done`]).
    pub(crate) fn wait(&self) -> Option<BegunPass> {
        let mut state = self.state.lock();
        loop {
            state.delay.arrived = self.arrived.load(Ordering::SeqCst);
            let now = Instant::now();
            match state.turn(now) {
                NextStep::Pass(partitions) => {
                    self.unlock(state, false);
                    return Some((partitions, now));
                }
                NextStep::End => return None,
                NextStep::Sleep => self.filled.wait(&mut state),
                NextStep::Watch(until) => {
                    self.filled.wait_until(&mut state, until);
                    state.watched = None;
                }
            }
        }
    }

    /// What is queued, for one who waits for it and flushes it himself. `None` where passes have not been fast of late, where
    /// there are many, and where there is more to do than to sync one partition. Say when it is
    /// flushed ([`FlushQueue::done`]).
    pub(crate) fn take_if_fast(&self) -> Option<BegunPass> {
        if !self.is_fast.load(Ordering::Relaxed) || self.is_awaited.load(Ordering::Relaxed) {
            return None;
        }
        let mut state = self.state.lock();
        let now = Instant::now();
        if !state.is_for_waiter(now) {
            return None;
        }
        state.delay.arrived = self.arrived.load(Ordering::SeqCst);
        let partitions = state.begin(now);
        self.unlock(state, false);
        Some((partitions?, now))
    }

    /// A pass that [`FlushQueue::wait`] gave is over, whose thread waits again next.
    pub(crate) fn done(&self, begun: Instant, has_synced: bool) {
        let mut state = self.state.lock();
        state.done(begun, has_synced, Instant::now());
        self.unlock(state, false);
    }

    /// A pass that [`FlushQueue::take_if_fast`] gave is over, after which nobody looks into the queue.
    pub(crate) fn done_here(&self, begun: Instant, has_synced: bool) {
        let mut state = self.state.lock();
        let wakes = state.done_here(begun, has_synced, Instant::now());
        self.unlock(state, wakes);
    }

    /// Lets the flusher threads end once all is flushed.
    pub(crate) fn stop(&self) {
        self.state.lock().stopped = true;
        self.filled.notify_all();
    }

    /// Ends every change of the state.
    fn unlock(&self, state: MutexGuard<'_, State<Arc<Partition>>>, wakes: bool) {
        for (copy, value) in [(&self.is_awaited, state.is_awaited), (&self.is_fast, state.is_fast())] {
            if copy.load(Ordering::Relaxed) != value {
                copy.store(value, Ordering::SeqCst);
            }
        }
        drop(state);
        if wakes {
            self.filled.notify_one();
        }
    }
}

/// What a flusher's thread does next.
#[derive(Debug, PartialEq, Eq)]
enum NextStep<T> {
    /// A pass over these.
    Pass(Vec<T>),
    /// It looks again when it is woken, or at this time.
    Watch(Instant),
    /// It looks again when it is woken.
    Sleep,
    /// It ends.
    End,
}

/// What is queued, and what the threads do; the clock is an argument.
struct State<T> {
    queued: Vec<T>,
    /// The journal waits for a sync of its own.
    journal: bool,
    /// Somebody waits for what is queued.
    is_awaited: bool,
    /// When it is the turn of what nobody waits for.
    due: Option<Instant>,
    threads: usize,
    /// When each running pass began, oldest first.
    running: Vec<Instant>,
    /// When the last one ended.
    ended: Option<Instant>,
    /// When a thread that waits will look into the queue without being woken.
    watched: Option<Instant>,
    /// A thread was woken and has not looked into the queue yet.
    is_woken: bool,
    /// How many passes were fast of late, of those that had something to sync, less what slow ones take back.
    fast_passes: i64,
    delay: CommitDelay,
    stopped: bool,
}

impl<T> State<T> {
    /// Whether a thread has to be woken.
    fn push(&mut self, partition: T, urgency: Urgency, now: Instant) -> bool {
        self.add(partition, now);
        match urgency {
            Urgency::Now => self.await_it(),
            _ if self.is_awaited && self.may_overlap() => self.wake(),
            Urgency::Later => self.is_left_alone(now) && self.wake(),
            Urgency::WhenAwaited => false,
        }
    }

    fn add(&mut self, partition: T, now: Instant) {
        self.queued.push(partition);
        self.due.get_or_insert(now + LINGER);
    }

    /// As [`State::await_it`], if something is queued and nobody waits for it yet.
    fn hurry(&mut self) -> bool {
        !self.is_awaited && !self.queued.is_empty() && self.await_it()
    }

    /// Somebody waits for what is queued. Whether a thread has to be woken for it: not where one looks again before a pass
    /// that is under way has taken too long.
    fn await_it(&mut self) -> bool {
        self.is_awaited = true;
        let is_seen = match (self.watched, self.patience_ends()) {
            (Some(watched), Some(ends)) => watched <= ends,
            _ => false,
        };
        !is_seen && self.wake()
    }

    /// Whether something is queued for which nobody waits, and which nobody would look at in time.
    fn is_left_alone(&self, now: Instant) -> bool {
        let is_in_pass = self.patience_ends().is_some_and(|ends| now < ends);
        let is_seen = is_in_pass || (self.watched.is_some() && !self.is_awaited);
        !self.is_empty() && !is_seen
    }

    /// A thread is to be woken; whether that is not done already.
    fn wake(&mut self) -> bool {
        !std::mem::replace(&mut self.is_woken, true)
    }

    fn turn(&mut self, now: Instant) -> NextStep<T> {
        self.is_woken = false;
        let is_time = self.is_awaited || self.stopped || self.due.is_some_and(|due| due <= now);
        let taken = self.patience_ends().filter(|&ends| now < ends);
        let taken = taken.or_else(|| self.delay.deadline(now).filter(|_| is_time));
        if is_time
            && taken.is_none()
            && let Some(partitions) = self.begin(now)
        {
            return NextStep::Pass(partitions);
        }
        if self.is_empty() {
            return if self.stopped { NextStep::End } else { NextStep::Sleep };
        }
        let until = taken.or(self.due).unwrap_or(now);
        if self.watched.is_some_and(|watched| watched <= until) && !self.stopped {
            return NextStep::Sleep;
        }
        self.watched = Some(until);
        NextStep::Watch(until)
    }

    /// When the pass that is under way has taken too long for another one to wait for it.
    fn patience_ends(&self) -> Option<Instant> {
        let patience = PATIENCE.max(PATIENCE_IN_RING_WRITES * self.delay.sync_time);
        let newest = self.running.last().filter(|_| !self.may_overlap());
        newest.map(|begun| *begun + patience)
    }

    /// Whether what is queued is worth a pass beside the running ones. One thread is left for the case that they all are slow.
    fn may_overlap(&self) -> bool {
        let (count, ring_write) = (self.queued.len(), self.delay.sync_time);
        let is_enough = count >= MIN_OVERLAPPING_PARTITIONS && CPU_PER_PARTITION * count as u32 >= ring_write;
        is_enough && !ring_write.is_zero() && (2..self.threads).contains(&(self.running.len() + 1))
    }

    /// Whether one who waits for what is queued does the pass himself.
    fn is_for_waiter(&self, now: Instant) -> bool {
        let is_quiet = self.running.is_empty() && self.ended.is_none_or(|ended| ended + IDLE <= now);
        let is_alone = self.queued.len() == 1 && !self.is_awaited && !self.journal;
        is_quiet && is_alone && self.is_fast() && !self.stopped
    }

    fn is_fast(&self) -> bool {
        self.fast_passes >= FAST_PASSES
    }

    /// Takes what is queued for a pass that begins now.
    fn begin(&mut self, now: Instant) -> Option<Vec<T>> {
        let partitions = self.drain()?;
        self.delay.begin_pass();
        self.running.push(now);
        Some(partitions)
    }

    fn done(&mut self, begun: Instant, has_synced: bool, now: Instant) {
        let index = self.running.iter().position(|it| *it == begun);
        self.running.remove(index.expect("each pass ends once"));
        self.ended = Some(now);
        if !self.running.is_empty() {
            self.fast_passes = self.fast_passes.min(0);
            return;
        }
        let times_too_slow = ((now - begun).as_micros() / FAST.as_micros()) as i64;
        if times_too_slow > 0 {
            self.fast_passes -= FAST_PASSES / 4 * times_too_slow;
        } else if has_synced {
            self.fast_passes = (self.fast_passes + 1).min(4 * FAST_PASSES);
        }
    }

    /// As [`State::done`], where nobody looks into the queue next; whether a thread has to be woken for that.
    fn done_here(&mut self, begun: Instant, has_synced: bool, now: Instant) -> bool {
        self.done(begun, has_synced, now);
        match self.is_awaited && !self.is_empty() {
            true => self.await_it(),
            false => self.is_left_alone(now) && self.wake(),
        }
    }

    fn is_empty(&self) -> bool {
        self.queued.is_empty() && !self.journal
    }

    fn drain(&mut self) -> Option<Vec<T>> {
        if self.is_empty() {
            return None;
        }
        self.journal = false;
        self.is_awaited = false;
        self.due = None;
        Some(std::mem::take(&mut self.queued))
    }
}

impl<T> Default for State<T> {
    fn default() -> Self {
        State {
            queued: Vec::new(),
            journal: false,
            is_awaited: false,
            due: None,
            threads: 0,
            running: Vec::new(),
            ended: None,
            watched: None,
            is_woken: false,
            fast_passes: 0,
            delay: CommitDelay::default(),
            stopped: false,
        }
    }
}

#[cfg(test)]
mod tests;
