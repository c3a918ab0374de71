//! The queue with two threads and a clock that the test sets.

use std::time::{Duration, Instant};

use proptest::prelude::*;

use super::{FAST, FAST_PASSES, IDLE, LINGER, NextStep, PATIENCE, State, Urgency};

const MICROSECOND: Duration = Duration::from_micros(1);
/// The longest time between two events of the model.
const PAUSE: Duration = Duration::from_micros(800);

/// A queue after so many fast passes, and the time at which nothing has happened for long.
fn after_fast_passes(count: i64) -> (State<u32>, Instant) {
    let mut state = State::default();
    let mut now = Instant::now();
    for _ in 0..count {
        state.push(0, Urgency::Now, now);
        assert_eq!(state.turn(now), NextStep::Pass(vec![0]));
        now += MICROSECOND;
        state.done(state.running[0], true, now);
    }
    (state, now + IDLE)
}

/// What one who waits gets to flush himself.
fn of_waiter<T>(state: &mut State<T>, now: Instant) -> Option<Vec<T>> {
    state.is_for_waiter(now).then(|| state.begin(now)).flatten()
}

#[test]
fn what_nobody_waits_for_lingers_until_somebody_does() {
    let now = Instant::now();
    let mut state = State::default();
    assert!(state.push(1, Urgency::Later, now));
    assert_eq!(state.turn(now), NextStep::Watch(now + LINGER));
    // The thread that watches need not be woken for more of the kind, the other one sleeps.
    assert!(!state.push(2, Urgency::Later, now));
    assert_eq!(state.turn(now), NextStep::Sleep);
    assert!(state.push(3, Urgency::Now, now));
    assert_eq!(state.turn(now), NextStep::Pass(vec![1, 2, 3]));
}

#[test]
fn what_is_sure_to_be_awaited_wakes_nobody_until_it_is() {
    let now = Instant::now();
    let mut state = State::default();
    assert!(!state.push(1, Urgency::WhenAwaited, now));
    assert!(!state.push(2, Urgency::WhenAwaited, now));
    assert!(state.await_it());
    assert!(!state.await_it(), "one wake is enough");
    assert_eq!(state.turn(now), NextStep::Pass(vec![1, 2]));
}

#[test]
fn what_is_left_unawaited_hides_nothing() {
    let now = Instant::now();
    let mut state = State::default();
    assert!(!state.push(1, Urgency::WhenAwaited, now));
    assert!(state.push(2, Urgency::Later, now), "nobody looks after it yet");
    assert!(!state.push(3, Urgency::Later, now), "one is woken already");
    assert_eq!(state.turn(now), NextStep::Watch(now + LINGER));
}

#[test]
fn passes_without_work_say_nothing_of_the_disk() {
    let (mut state, mut now) = after_fast_passes(FAST_PASSES - 1);
    for _ in 0..FAST_PASSES {
        state.push(1, Urgency::Now, now);
        assert_eq!(state.turn(now), NextStep::Pass(vec![1]));
        state.done(state.running[0], false, now);
    }
    now += IDLE;
    state.push(1, Urgency::WhenAwaited, now);
    assert_eq!(of_waiter(&mut state, now), None);
}

#[test]
fn a_second_pass_begins_beside_a_slow_one_only() {
    let begun = Instant::now();
    let mut state = State::default();
    state.push(1, Urgency::Now, begun);
    assert_eq!(state.turn(begun), NextStep::Pass(vec![1]));
    assert!(state.push(2, Urgency::Now, begun));
    assert_eq!(state.turn(begun), NextStep::Watch(begun + PATIENCE));
    // Nobody is woken for more: one thread is in a pass, one watches it.
    assert!(!state.push(3, Urgency::Now, begun));
    state.watched = None;
    assert_eq!(state.turn(begun + PATIENCE), NextStep::Pass(vec![2, 3]));
}

#[test]
fn passes_stop_overlapping_after_the_slow_one() {
    let (mut state, slow) = (State::default(), Instant::now());
    let now = slow + PATIENCE;
    for (partition, at) in [(1, slow), (2, now)] {
        state.push(partition, Urgency::Now, at);
        assert_eq!(state.turn(at), NextStep::Pass(vec![partition]));
    }
    state.push(3, Urgency::Now, now);
    state.done(slow, true, now);
    assert_eq!(state.turn(now), NextStep::Watch(now + PATIENCE));
}

#[test]
fn spare_threads_take_passes_that_cost_as_much_cpu_as_a_write_of_the_ring() {
    for (threads, ring_write_us, expected) in [
        (2, 50, vec![1]),
        (4, 50, vec![1, 16, 16]),
        (4, 400, vec![1, 80]),
        (4, 0, vec![1]),
    ] {
        let (mut state, now, mut passes) = (State::default(), Instant::now(), Vec::new());
        (state.threads, state.delay.sync_time) = (threads, ring_write_us * MICROSECOND);
        for partition in 0..100 {
            let wakes = state.push(partition, Urgency::WhenAwaited, now) | state.hurry();
            if wakes && let NextStep::Pass(partitions) = state.turn(now) {
                passes.push(partitions.len());
            }
        }
        assert_eq!(passes, expected);
    }
}

#[test]
fn who_waits_flushes_himself_where_that_has_been_fast() {
    let (mut state, now) = after_fast_passes(FAST_PASSES - 1);
    state.push(1, Urgency::WhenAwaited, now);
    assert_eq!(of_waiter(&mut state, now), None, "not often enough");
    let (mut state, now) = after_fast_passes(FAST_PASSES);
    assert_eq!(of_waiter(&mut state, now), None, "there is nothing");
    state.push(1, Urgency::WhenAwaited, now);
    assert_eq!(
        of_waiter(&mut state, now - MICROSECOND),
        None,
        "the last pass was just now"
    );
    assert_eq!(of_waiter(&mut state, now), Some(vec![1]));
    state.push(2, Urgency::WhenAwaited, now);
    assert_eq!(of_waiter(&mut state, now + IDLE), None, "one is under way");
    state.done(state.running[0], true, now + Duration::from_millis(5));
    assert_eq!(
        of_waiter(&mut state, now + Duration::from_millis(6)),
        None,
        "that was slow"
    );
}

#[test]
fn after_a_long_stall_nobody_flushes_himself_for_long() {
    let (mut state, mut now) = after_fast_passes(4 * FAST_PASSES);
    state.push(1, Urgency::Now, now);
    assert_eq!(state.turn(now), NextStep::Pass(vec![1]));
    now += 100 * FAST;
    state.done(state.running[0], true, now);
    let mut passes = 0;
    loop {
        now += IDLE;
        state.push(1, Urgency::WhenAwaited, now);
        if of_waiter(&mut state, now).is_some() {
            break;
        }
        state.await_it();
        assert_eq!(state.turn(now), NextStep::Pass(vec![1]));
        state.done(state.running[0], true, now);
        passes += 1;
    }
    // 100 quarters, less what there was before, and what it takes anyway.
    assert_eq!(passes, 25 * FAST_PASSES - 4 * FAST_PASSES + FAST_PASSES);
}

#[test]
fn a_queue_that_is_stopped_is_flushed_to_its_end() {
    let now = Instant::now();
    let mut state = State::default();
    state.push(1, Urgency::Later, now);
    state.stopped = true;
    assert_eq!(state.turn(now), NextStep::Pass(vec![1]));
    state.push(2, Urgency::Later, now);
    assert_eq!(state.turn(now), NextStep::Watch(now + PATIENCE));
    state.done(state.running[0], true, now);
    assert_eq!(state.turn(now), NextStep::Pass(vec![2]));
    state.done(state.running[0], true, now);
    assert_eq!(state.turn(now), NextStep::End);
}

/// What a thread of the flusher is doing.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Thread {
    Runs,
    Passes { until: Instant },
    Watches { until: Instant },
    Sleeps,
}

/// Two threads as [`super::FlushQueue::wait`] has them, and a connection's, on which passes may be done as well. `notify_one`
/// wakes any that waits.
struct Model {
    state: State<Instant>,
    threads: [Thread; 2],
    /// Until when the connection's thread is in a pass.
    here: Option<Instant>,
    now: Instant,
    slow: Duration,
    /// When somebody began to wait for what is queued, of each that was not taken.
    awaited: Option<Instant>,
    /// Whether both threads were in passes since.
    was_full: bool,
    /// Whether the next pass to end finds that there is to be another.
    again: bool,
    uses_ring: bool,
}

impl Model {
    fn wake(&mut self, first: usize) {
        for number in [first, 1 - first] {
            if matches!(self.threads[number], Thread::Watches { .. } | Thread::Sleeps) {
                if let Thread::Watches { .. } = self.threads[number] {
                    self.state.watched = None;
                }
                self.threads[number] = Thread::Runs;
                return;
            }
        }
    }

    fn run(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
            self.settle();
            self.now += MICROSECOND;
        }
    }

    /// Takes what a pass gets.
    fn take(&mut self, queued: Vec<Instant>) {
        for pushed in queued {
            let waited = self.now - pushed;
            assert!(
                waited <= LINGER + PAUSE + self.slow * (1 + u32::from(self.uses_ring)) + 2 * PATIENCE,
                "queued for {waited:?}"
            );
        }
        if let Some(since) = self.awaited.take() {
            let waited = self.now - since;
            let most = match self.uses_ring {
                // The pass under way, and the commit delay.
                true => 2 * self.slow + PATIENCE,
                false if self.was_full => self.slow + PATIENCE,
                false => PATIENCE,
            };
            assert!(waited <= most + MICROSECOND, "awaited for {waited:?}");
        }
    }

    /// What was written to during a pass, and is awaited, is queued again at its end.
    fn push_again(&mut self) {
        if std::mem::take(&mut self.again) {
            self.state.add(self.now, self.now);
            self.state.is_awaited = true;
            self.awaited.get_or_insert(self.now);
        }
    }

    /// Somebody waits for what he queued.
    fn hurry(&mut self, first: usize) {
        if self.state.queued.is_empty() {
            return;
        }
        if let Some(queued) = of_waiter(&mut self.state, self.now) {
            self.take(queued);
            self.here = Some(self.now + self.slow);
            return;
        }
        self.awaited.get_or_insert(self.now);
        if self.state.hurry() {
            self.wake(first);
        }
    }

    /// Lets the threads go on until they wait or pass.
    fn settle(&mut self) {
        if let Some(until) = self.here.take_if(|until| *until <= self.now) {
            self.push_again();
            if self.state.done_here(until - self.slow, true, self.now) {
                self.wake(0);
            }
        }
        let is_full = self
            .threads
            .iter()
            .all(|thread| matches!(thread, Thread::Passes { .. }));
        self.was_full = self.awaited.is_some() && (self.was_full || is_full);
        for number in 0..2 {
            match self.threads[number] {
                Thread::Passes { until } if until <= self.now => {
                    self.state.delay.synced(self.uses_ring.then_some(self.slow), self.now);
                    self.push_again();
                    self.state.done(until - self.slow, true, self.now);
                    self.threads[number] = Thread::Runs;
                }
                Thread::Watches { until } if until <= self.now => {
                    self.state.watched = None;
                    self.threads[number] = Thread::Runs;
                }
                _ => {}
            }
            if self.threads[number] == Thread::Runs {
                self.threads[number] = match self.state.turn(self.now) {
                    NextStep::Pass(queued) => {
                        self.take(queued);
                        Thread::Passes {
                            until: self.now + self.slow,
                        }
                    }
                    NextStep::Watch(until) => Thread::Watches { until },
                    NextStep::Sleep => Thread::Sleeps,
                    NextStep::End => unreachable!("it is not stopped"),
                };
            }
        }
    }
}

proptest! {
    /// Whatever comes, in whatever order, is taken in time: no wake is lost.
    #[test]
    fn nothing_is_left_in_the_queue(
        slow in prop_oneof![0u64..100, 100u64..4_000],
        uses_ring: bool,
        events in prop::collection::vec((0..PAUSE.as_micros() as u64, 0usize..4, 0usize..2), 1..200),
    ) {
        let now = Instant::now();
        let mut model = Model {
            state: State::default(),
            threads: [Thread::Sleeps; 2],
            here: None,
            now,
            slow: Duration::from_micros(slow),
            awaited: None,
            was_full: false,
            again: false,
            uses_ring,
        };
        let mut will_hurry = false;
        for (pause, kind, first) in events {
            // Who is in a pass does nothing else; other connections queue meanwhile.
            if model.here.is_none() && std::mem::take(&mut will_hurry) {
                model.hurry(first);
            }
            model.state.delay.arrived += 1;
            let wakes = match kind {
                0 => model.state.push(model.now, Urgency::Later, model.now),
                1 => {
                    model.awaited.get_or_insert(model.now);
                    model.state.push(model.now, Urgency::Now, model.now)
                }
                2 if model.here.is_none() => {
                    will_hurry = true;
                    model.state.push(model.now, Urgency::WhenAwaited, model.now)
                }
                _ => {
                    model.again = !model.state.running.is_empty();
                    false
                }
            };
            if wakes {
                model.wake(first);
            }
            model.run(Duration::from_micros(pause));
        }
        if will_hurry && model.here.is_none() {
            model.hurry(0);
        }
        model.run(LINGER + 2 * model.slow + 3 * PATIENCE);
        prop_assert!(model.state.is_empty());
    }
}
