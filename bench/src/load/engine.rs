//! The event loop of a load thread: polls its sockets, reads responses, sends requests and records latencies.
//!
//! A run has a warm-up and a measurement phase; only responses received in the latter count. In an open loop, requests
//! are scheduled at fixed times regardless of responses, and latency is measured from the scheduled time.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicI16, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use rustix::time::Timespec;

use super::Problem;
use super::connection::Connection;
use super::poller::Poller;
use super::workload::{Latencies, ResponseStats};

/// Small enough to stay in the CPU cache.
const READ_BUFFER_BYTES: usize = 256 << 10;
/// Maximum poll timeout, so that a thread notices the end of the run.
pub(super) const POLL_TIMEOUT: Duration = Duration::from_millis(20);
/// Maximum number of overdue requests. Beyond it, the rate is far too high for the broker and the run fails.
const MAX_OVERDUE_REQUESTS: usize = 10_000_000;

/// Connections that send together: a send waits until all are below their in-flight limit. Either all are paced or none.
pub(super) type Client = Vec<Connection>;

/// Counters and flags shared by all load threads.
#[derive(Debug, Default)]
pub(super) struct Counts {
    pub(super) requests: AtomicU64,
    pub(super) records: AtomicU64,
    pub(super) payload_bytes: AtomicU64,
    pub(super) acknowledged_bytes: AtomicU64,
    pub(super) errors: AtomicU64,
    /// The last error's code.
    pub(super) error_code: AtomicI16,
    pub(super) is_measuring: AtomicBool,
    pub(super) is_over: AtomicBool,
}

impl Counts {
    fn record_response(&self, outcome: ResponseStats) {
        if outcome.error != 0 {
            self.error_code.store(outcome.error, Ordering::Relaxed);
            self.errors.fetch_add(1, Ordering::Relaxed);
        }
        self.requests.fetch_add(1, Ordering::Relaxed);
        self.records.fetch_add(outcome.records, Ordering::Relaxed);
        self.payload_bytes.fetch_add(outcome.payload_bytes, Ordering::Relaxed);
        self.acknowledged_bytes
            .fetch_add(outcome.acknowledged_bytes, Ordering::Relaxed);
    }
}

/// A connection that is readable, writable or broken.
pub(super) struct ReadyConnection {
    pub(super) index: usize,
    pub(super) is_readable: bool,
    pub(super) is_broken: bool,
}

/// Schedules sends at a fixed rate.
#[derive(Debug)]
struct Pacer {
    next: Instant,
    interval: Duration,
    overdue: VecDeque<Instant>,
    /// The next client in the round robin.
    cursor: usize,
}

/// Runs one thread's clients, with `rate` sends per second across the paced ones.
pub(super) fn run_event_loop(clients: Vec<Client>, rate: Option<f64>, counts: &Counts) -> Result<Latencies, Problem> {
    // From here on, a client is a range of `connections`.
    let (mut connections, mut client_of, mut paced) = (Vec::new(), Vec::new(), Vec::new());
    for client in clients {
        let range = connections.len()..connections.len() + client.len();
        client_of.resize(range.end, range.clone());
        paced.extend(client[0].is_paced.then_some(range));
        connections.extend(client);
    }
    let mut poll = Poller::new(&connections)?;
    let mut pacer = rate.filter(|_| !paced.is_empty()).map(Pacer::new);
    let mut latencies = Latencies::new();
    let mut buffer = vec![0; READ_BUFFER_BYTES];
    let mut events = Vec::new();
    for client in &client_of {
        fill_and_write(&poll, client.clone(), &mut connections)?;
    }
    while !counts.is_over.load(Ordering::Relaxed) {
        if let Some(pacer) = &mut pacer {
            pacer.queue_overdue()?;
            pacer.send_overdue(&poll, &paced, &mut connections)?;
        }
        events.clear();
        match poll.wait(&connections, pacer.as_ref().map(|pacer| pacer.next), &mut events) {
            Ok(()) | Err(rustix::io::Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
        let is_measuring = counts.is_measuring.load(Ordering::Relaxed);
        for event in &events {
            let connection = &mut connections[event.index];
            if event.is_readable {
                connection.read(&mut buffer, is_measuring.then_some(&mut latencies), &mut |outcome| {
                    if is_measuring {
                        counts.record_response(outcome);
                    }
                })?;
            } else if event.is_broken {
                connection.take_error()?;
                return Err(Problem::Closed);
            }
            fill_and_write(&poll, client_of[event.index].clone(), &mut connections)?;
        }
    }
    Ok(latencies)
}

pub(super) fn timespec(time: Duration) -> Timespec {
    Timespec {
        tv_sec: time.as_secs() as i64,
        tv_nsec: i64::from(time.subsec_nanos()),
    }
}

impl Pacer {
    fn new(rate: f64) -> Self {
        Pacer {
            next: Instant::now(),
            interval: Duration::from_secs_f64(1.0 / rate),
            overdue: VecDeque::new(),
            cursor: 0,
        }
    }

    fn queue_overdue(&mut self) -> Result<(), Problem> {
        let now = Instant::now();
        while self.next <= now {
            self.overdue.push_back(self.next);
            self.next += self.interval;
        }
        match self.overdue.len() > MAX_OVERDUE_REQUESTS {
            true => Err(Problem::Unexpected("the broker cannot sustain the target rate")),
            false => Ok(()),
        }
    }

    /// Gives overdue sends to clients that are below their in-flight limit.
    fn send_overdue(
        &mut self,
        poll: &Poller,
        paced: &[Range<usize>],
        connections: &mut [Connection],
    ) -> Result<(), Problem> {
        let mut full = 0;
        while let Some(&due) = self.overdue.front()
            && full < paced.len()
        {
            let client = &paced[self.cursor];
            self.cursor = (self.cursor + 1) % paced.len();
            if try_enqueue(&mut connections[client.clone()], || due) {
                full = 0;
                self.overdue.pop_front();
                fill_and_write(poll, client.clone(), connections)?;
            } else {
                full += 1;
            }
        }
        Ok(())
    }
}

/// Fills an unpaced client up to its in-flight limit, and writes pending requests.
fn fill_and_write(poll: &Poller, client: Range<usize>, connections: &mut [Connection]) -> Result<(), Problem> {
    let own = &mut connections[client.clone()];
    while !own[0].is_paced && try_enqueue(own, Instant::now) {}
    for (index, connection) in client.zip(own) {
        connection.write()?;
        update_interest(poll, index, connection)?;
    }
    Ok(())
}

/// Queues one send. Returns `false` if a connection is at its in-flight limit.
fn try_enqueue(client: &mut [Connection], due: impl FnOnce() -> Instant) -> bool {
    let has_capacity = client.iter().all(Connection::has_capacity);
    if has_capacity {
        let due = due();
        client.iter_mut().for_each(|connection| connection.enqueue(due));
    }
    has_capacity
}

fn update_interest(poll: &Poller, index: usize, connection: &mut Connection) -> Result<(), Problem> {
    let waits = connection.has_outgoing();
    if waits != connection.wants_write {
        connection.wants_write = waits;
        poll.update(index, connection)?;
    }
    Ok(())
}
