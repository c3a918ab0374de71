//! End-to-end latency at a fixed rate, measured from each record's scheduled send time until it is consumed.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use storage::compression::Codec;

use super::Problem;
use super::admin::Admin;
use super::basic::{RecordOptions, Target};
use super::connection::Connection;
use super::fetch::{Fetch, FetchLimits, SendTimes};
use super::measure::{Report, Span, measure};
use super::plan::EndToEndLoad;
use super::produce::{Batch, Produce};
use super::workload::{Latencies, Request, ResponseStats, Workload};

/// High enough that a slow response never delays a request.
const IN_FLIGHT: usize = 100_000;
const FETCH: FetchLimits = FetchLimits {
    max_bytes: 1 << 20,
    max_wait_ms: 500,
};
/// Number of records whose send time is kept.
const RING_SLOTS: usize = 1 << 20;

/// Options of `end-to-end`, which uses only the first partition.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    #[command(flatten)]
    target: Target,
    #[command(flatten)]
    records: RecordOptions,
    /// Records per second
    #[arg(long, default_value_t = 1000.0)]
    rate: f64,
    #[command(flatten)]
    span: Span,
}

impl Options {
    pub(super) fn run(&self) -> Result<Report, Problem> {
        let ends = Admin::connect(&self.target.server)?.await_end_offsets(&self.target.topic, 1)?;
        let first = *ends.first().ok_or(Problem::Unexpected("the topic has no partition"))?;
        let load = EndToEndLoad {
            topic: self.target.topic.clone(),
            server: self.target.server.clone(),
            partition: (0, first),
            record_bytes: self.records.record_bytes,
            acks: self.records.acks,
            rate: self.rate,
            span: self.span.clone(),
        };
        load.run()
    }
}

impl EndToEndLoad {
    /// Runs the benchmark to completion.
    pub fn run(&self) -> Result<Report, Problem> {
        let (server, topic, (partition, first)) = (&self.server, &self.topic, self.partition);
        let times = Arc::new(SendTimeRing::new(first));
        let batch = Batch::new(self.record_bytes, 0, Codec::None)?;
        let producer = TimedProducer {
            produce: Produce::new(topic, [partition].into(), batch, self.acks, (0, 1))?,
            times: times.clone(),
            sent: 0,
        };
        let record_bytes = self.record_bytes as u64;
        let consumer = Fetch::new(topic, partition, first, None, FETCH, record_bytes)?;
        let consumer = consumer.with_send_times(Box::new(SharedSendTimes(times)));
        let connections = vec![
            Connection::open(server, None, Box::new(producer), IN_FLIGHT)?.paced(),
            Connection::open(server, None, Box::new(consumer), 1)?,
        ];
        measure(connections, Some(self.rate), &self.span)
    }
}

/// A ring buffer of scheduled send times by offset. The producer writes each entry before it sends the record.
#[derive(Debug)]
struct SendTimeRing {
    began: Instant,
    first: i64,
    nanos: Vec<AtomicU64>,
}

impl SendTimeRing {
    fn new(first: i64) -> Self {
        SendTimeRing {
            began: Instant::now(),
            first,
            nanos: (0..RING_SLOTS).map(|_| AtomicU64::new(0)).collect(),
        }
    }

    fn slot(&self, record: u64) -> &AtomicU64 {
        &self.nanos[record as usize % self.nanos.len()]
    }
}

#[derive(Debug)]
struct SharedSendTimes(Arc<SendTimeRing>);

impl SendTimes for SharedSendTimes {
    fn due(&self, offset: i64) -> Option<Instant> {
        let record = u64::try_from(offset - self.0.first).ok()?;
        let nanos = self.0.slot(record).load(Ordering::Acquire);
        Some(self.0.began + Duration::from_nanos(nanos))
    }
}

/// Produces one record per request and notes its scheduled time. The consumer counts the records.
struct TimedProducer {
    produce: Produce,
    times: Arc<SendTimeRing>,
    sent: u64,
}

impl Workload for TimedProducer {
    fn next_request(&mut self, correlation: i32, due: Instant) -> Request {
        let nanos = due.saturating_duration_since(self.times.began).as_nanos() as u64;
        self.times.slot(self.sent).store(nanos, Ordering::Release);
        self.sent += 1;
        self.produce.next_request(correlation, due)
    }

    fn on_bytes(&mut self, bytes: &[u8]) {
        self.produce.on_bytes(bytes);
    }

    fn on_response(
        &mut self,
        due: Instant,
        now: Instant,
        latencies: Option<&mut Latencies>,
    ) -> Result<ResponseStats, Problem> {
        let outcome = self.produce.on_response(due, now, latencies)?;
        match outcome.error {
            // An error is fatal, because offsets would no longer match the send times.
            0 => Ok(ResponseStats::default()),
            code => Err(Problem::Refused("a record".into(), code)),
        }
    }
}
