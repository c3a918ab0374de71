//! The queue with two threads and a clock that the test sets.

use std::time::{Duration, Instant};

use proptest::prelude::*;

use super::{FlushQueue, LINGER, MAX_PACE, NextStep, PACE_PER_PARTITION, SLOW_PASS_THRESHOLD, State, Urgency};

const MICROSECOND: Duration = Duration::from_micros(1);
/// The longest time between two events of the model.
const PAUSE: Duration = Duration::from_micros(800);

#[test]
fn unawaited_writes_linger_until_one_is_awaited() {
    let now = Instant::now();
    let mut state = State::default();
    assert!(state.push(1, Urgency::Later, now));
    assert_eq!(state.next_step(now), NextStep::SleepUntil(now + LINGER));
    // More unawaited writes wake no thread: one has a timer, and the other sleeps.
    assert!(!state.push(2, Urgency::Later, now));
    assert_eq!(state.next_step(now), NextStep::Sleep);
    assert!(state.push(3, Urgency::Now, now));
    assert_eq!(state.next_step(now), NextStep::Pass(vec![1, 2, 3]));
}

#[test]
fn when_awaited_urgency_wakes_no_thread_until_awaited() {
    let now = Instant::now();
    let mut state = State::default();
    assert!(!state.push(1, Urgency::WhenAwaited, now));
    assert!(!state.push(2, Urgency::WhenAwaited, now));
    assert!(state.mark_awaited());
    assert!(!state.mark_awaited(), "one wake is enough");
    assert_eq!(state.next_step(now), NextStep::Pass(vec![1, 2]));
}

#[test]
fn write_queued_without_wakeup_does_not_suppress_the_next_wakeup() {
    let now = Instant::now();
    let mut state = State::default();
    assert!(!state.push(1, Urgency::WhenAwaited, now));
    assert!(state.push(2, Urgency::Later, now), "no thread attends to the queue yet");
    assert!(!state.push(3, Urgency::Later, now), "a wake-up is already pending");
    assert_eq!(state.next_step(now), NextStep::SleepUntil(now + LINGER));
}

#[test]
fn second_pass_starts_only_if_the_first_is_slow() {
    let begun = Instant::now();
    let mut state = State::default();
    state.push(1, Urgency::Now, begun);
    assert_eq!(state.next_step(begun), NextStep::Pass(vec![1]));
    assert!(state.push(2, Urgency::Now, begun));
    assert_eq!(
        state.next_step(begun),
        NextStep::SleepUntil(begun + SLOW_PASS_THRESHOLD)
    );
    // Further writes wake no thread: one is in a pass, and the other has a timer.
    assert!(!state.push(3, Urgency::Now, begun));
    state.next_check = None;
    assert_eq!(state.next_step(begun + SLOW_PASS_THRESHOLD), NextStep::Pass(vec![2, 3]));
}

#[test]
fn passes_stop_overlapping_after_the_slow_one() {
    let (mut state, slow) = (State::default(), Instant::now());
    let now = slow + SLOW_PASS_THRESHOLD;
    for (partition, at) in [(1, slow), (2, now)] {
        state.push(partition, Urgency::Now, at);
        assert_eq!(state.next_step(at), NextStep::Pass(vec![partition]));
    }
    state.push(3, Urgency::Now, now);
    state.end_pass(slow);
    assert_eq!(state.next_step(now), NextStep::SleepUntil(now + SLOW_PASS_THRESHOLD));
}

#[test]
fn stopped_queue_is_drained_before_threads_exit() {
    let now = Instant::now();
    let mut state = State::default();
    state.push(1, Urgency::Later, now);
    state.stopped = true;
    assert_eq!(state.next_step(now), NextStep::Pass(vec![1]));
    state.push(2, Urgency::Later, now);
    assert_eq!(state.next_step(now), NextStep::SleepUntil(now + SLOW_PASS_THRESHOLD));
    state.end_pass(state.running[0]);
    assert_eq!(state.next_step(now), NextStep::Pass(vec![2]));
    state.end_pass(state.running[0]);
    assert_eq!(state.next_step(now), NextStep::Exit);
}

#[test]
fn pace_grows_with_the_partitions_of_a_ring_write_and_includes_its_time() {
    let queue = FlushQueue::default();
    for (ring_write, partitions, rest) in [
        (Some(PACE_PER_PARTITION), 5, Some(4 * PACE_PER_PARTITION)),
        (Some(2 * PACE_PER_PARTITION), 1, None),
        (Some(MICROSECOND), 2_000, Some(MAX_PACE - MICROSECOND)),
        (None, 2_000, None),
    ] {
        let before = Instant::now();
        queue.record_sync(ring_write, partitions);
        let bounds = rest.map(|rest| before + rest)..=rest.map(|rest| Instant::now() + rest);
        assert!(
            bounds.contains(&queue.state.lock().paced_until),
            "{ring_write:?} for {partitions}"
        );
    }
}

#[test]
fn requested_pass_waits_for_the_pace_and_needs_no_wakeup() {
    let now = Instant::now();
    let until = now + MAX_PACE;
    let paced = || {
        let mut state = State::<u32> {
            paced_until: Some(until),
            ..State::default()
        };
        assert_eq!(state.next_step(now), NextStep::SleepUntil(until));
        assert_eq!(state.next_step(now), NextStep::Sleep, "one timer is enough");
        state
    };
    let mut state = paced();
    state.is_requested = true;
    assert!(!state.mark_awaited() && !state.push(1, Urgency::Now, now));
    assert_eq!(state.next_step(until - MICROSECOND), NextStep::Sleep);
    state.next_check = None;
    assert_eq!(state.next_step(until), NextStep::Pass(vec![1]));

    let mut state = paced();
    state.next_check = None;
    assert_eq!(state.next_step(until), NextStep::Sleep);
    state.is_requested = true;
    assert!(state.mark_awaited(), "the pace is over");
    assert_eq!(state.next_step(until), NextStep::Pass(vec![]));

    let mut state = paced();
    state.push(1, Urgency::Later, now);
    state.stopped = true;
    assert_eq!(state.next_step(now), NextStep::Pass(vec![1]));
}

/// What a thread of the flusher is doing.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Thread {
    Runnable,
    Flushing { until: Instant },
    TimedWait { until: Instant },
    Sleeping,
}

/// Models two flusher threads in [`super::FlushQueue::wait`]. `notify_one` wakes an arbitrary waiter.
struct Model {
    state: State<Instant>,
    threads: [Thread; 2],
    now: Instant,
    pass_time: Duration,
    /// Since when a client has been waiting for the queued writes.
    awaited: Option<Instant>,
    /// Whether both threads were flushing at some point during that wait.
    were_both_busy: bool,
    /// Whether the next pass to end requeues a partition.
    requeues: bool,
    uses_ring: bool,
    /// The pause after each pass of a flusher thread.
    pace: Duration,
}

impl Model {
    fn wake(&mut self, first: usize) {
        for number in [first, 1 - first] {
            if matches!(self.threads[number], Thread::TimedWait { .. } | Thread::Sleeping) {
                if let Thread::TimedWait { .. } = self.threads[number] {
                    self.state.next_check = None;
                }
                self.threads[number] = Thread::Runnable;
                return;
            }
        }
    }

    fn run(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
            self.step_threads();
            self.now += MICROSECOND;
        }
    }

    /// Asserts that the writes of a starting pass did not wait too long.
    fn check_delays(&mut self, queued: Vec<Instant>) {
        for pushed in queued {
            let waited = self.now - pushed;
            let passes = self.pass_time * (1 + u32::from(self.uses_ring)) + 2 * SLOW_PASS_THRESHOLD;
            assert!(waited <= LINGER + PAUSE + passes + self.pace, "queued for {waited:?}");
        }
        if let Some(since) = self.awaited.take() {
            let waited = self.now - since;
            let limit = match self.uses_ring {
                // The pass under way, and the commit delay.
                true => 2 * self.pass_time + SLOW_PASS_THRESHOLD,
                false if self.were_both_busy => self.pass_time + SLOW_PASS_THRESHOLD,
                false => SLOW_PASS_THRESHOLD,
            };
            assert!(waited <= limit + self.pace + MICROSECOND, "awaited for {waited:?}");
        }
    }

    /// Requeues a partition that got an awaited write during the pass.
    fn requeue(&mut self) {
        if std::mem::take(&mut self.requeues) {
            self.state.add(self.now, self.now);
            self.state.is_awaited = true;
            self.awaited.get_or_insert(self.now);
        }
    }

    /// A client starts waiting for its queued write.
    fn expedite(&mut self, first: usize) {
        if self.state.queued.is_empty() {
            return;
        }
        self.awaited.get_or_insert(self.now);
        if self.state.expedite() {
            self.wake(first);
        }
    }

    /// Runs each thread until it sleeps or starts a pass.
    fn step_threads(&mut self) {
        let is_full = self
            .threads
            .iter()
            .all(|thread| matches!(thread, Thread::Flushing { .. }));
        self.were_both_busy = self.awaited.is_some() && (self.were_both_busy || is_full);
        for number in 0..2 {
            match self.threads[number] {
                Thread::Flushing { until } if until <= self.now => {
                    self.state
                        .delay
                        .record_sync(self.uses_ring.then_some(self.pass_time), self.now);
                    self.state.paced_until = (!self.pace.is_zero()).then(|| self.now + self.pace);
                    self.requeue();
                    self.state.end_pass(until - self.pass_time);
                    self.threads[number] = Thread::Runnable;
                }
                Thread::TimedWait { until } if until <= self.now => {
                    self.state.next_check = None;
                    self.threads[number] = Thread::Runnable;
                }
                _ => {}
            }
            if self.threads[number] == Thread::Runnable {
                self.threads[number] = match self.state.next_step(self.now) {
                    NextStep::Pass(queued) => {
                        self.check_delays(queued);
                        Thread::Flushing {
                            until: self.now + self.pass_time,
                        }
                    }
                    NextStep::SleepUntil(until) => Thread::TimedWait { until },
                    NextStep::Sleep => Thread::Sleeping,
                    NextStep::Exit => unreachable!("it is not stopped"),
                };
            }
        }
    }
}

proptest! {
    /// Every write is flushed in time, for any order of events: no wake-up is lost.
    #[test]
    fn random_schedules_flush_every_queued_write(
        slow in prop_oneof![0u64..100, 100u64..4_000],
        uses_ring: bool,
        is_paced: bool,
        events in prop::collection::vec((0..PAUSE.as_micros() as u64, 0usize..4, 0usize..2), 1..200),
    ) {
        let now = Instant::now();
        let mut model = Model {
            state: State::default(),
            threads: [Thread::Sleeping; 2],
            now,
            pass_time: Duration::from_micros(slow),
            awaited: None,
            were_both_busy: false,
            requeues: false,
            uses_ring,
            pace: match uses_ring && is_paced {
                true => MAX_PACE.saturating_sub(Duration::from_micros(slow)),
                false => Duration::ZERO,
            },
        };
        let mut will_hurry = false;
        for (pause, kind, first) in events {
            if std::mem::take(&mut will_hurry) {
                model.expedite(first);
            }
            model.state.delay.arrived += 1;
            let wakes = match kind {
                0 => model.state.push(model.now, Urgency::Later, model.now),
                1 => {
                    model.awaited.get_or_insert(model.now);
                    model.state.push(model.now, Urgency::Now, model.now)
                }
                2 => {
                    will_hurry = true;
                    model.state.push(model.now, Urgency::WhenAwaited, model.now)
                }
                _ => {
                    model.requeues = !model.state.running.is_empty();
                    false
                }
            };
            if wakes {
                model.wake(first);
            }
            model.run(Duration::from_micros(pause));
        }
        if will_hurry {
            model.expedite(0);
        }
        model.run(LINGER + 2 * model.pass_time + model.pace + 3 * SLOW_PASS_THRESHOLD);
        prop_assert!(model.state.is_empty());
    }
}
