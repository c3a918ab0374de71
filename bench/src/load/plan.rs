//! The library API for running benchmarks against the leaders of an existing topic.

use std::sync::Arc;

use storage::compression::Codec;

use super::Problem;
use super::connection::Connection;
use super::fetch::{Fetch, FetchLimits};
use super::measure::measure;
pub use super::measure::{Percentiles, Report, Span, Used};
use super::produce::{Batch, Produce};
use super::stream::Tls;
pub use crate::process::Cpu;

/// How long a broker may wait for new records, in milliseconds.
const MAX_WAIT_MS: i32 = 500;

/// A broker and the partitions that it leads.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Leader {
    /// The broker's address, as HOST:PORT.
    pub server: String,
    /// Each partition with its end offset. Must not be empty.
    pub partitions: Vec<(i32, i64)>,
}

/// Produces the same batch repeatedly, at full speed or at a fixed rate.
#[derive(Debug, Clone)]
pub struct ProduceLoad {
    pub topic: String,
    /// The leaders of the topic's partitions.
    pub leaders: Vec<Leader>,
    /// Bytes of a record's value.
    pub record_bytes: usize,
    /// Batch size before compression. A batch has at least one record.
    pub batch_bytes: usize,
    pub codec: Codec,
    /// 1 (the leader) or -1 (all in-sync replicas).
    pub acks: i16,
    /// Number of connections. Each leader gets at least one.
    pub connections: usize,
    /// Maximum in-flight requests per connection.
    pub in_flight: usize,
    /// Total requests per second over all connections.
    pub rate: Option<f64>,
    /// Duration, thread count and processes to monitor.
    pub span: Span,
}

/// Repeatedly reads partitions from offset 0 to their given end offsets.
#[derive(Debug, Clone)]
pub struct FetchLoad {
    pub topic: String,
    /// The leaders of the topic's partitions.
    pub leaders: Vec<Leader>,
    /// The assumed size of a record's value, for counting payload bytes.
    pub record_bytes: u64,
    /// Maximum bytes per response.
    pub fetch_bytes: i32,
    /// Number of connections. Each reads one partition.
    pub connections: usize,
    /// Duration, thread count and processes to monitor.
    pub span: Span,
}

/// Measures producer-to-consumer latency at a fixed rate.
#[derive(Debug, Clone)]
pub struct EndToEndLoad {
    pub topic: String,
    /// The leader of the partition, as HOST:PORT.
    pub server: String,
    /// The partition and its end offset. It must have no other producer.
    pub partition: (i32, i64),
    /// Bytes of a record's value.
    pub record_bytes: usize,
    /// 1 (the leader) or -1 (all in-sync replicas).
    pub acks: i16,
    /// Records per second.
    pub rate: f64,
    /// Duration, thread count and processes to monitor.
    pub span: Span,
}

impl ProduceLoad {
    /// Runs the benchmark to completion.
    pub fn run(&self) -> Result<Report, Problem> {
        self.run_with_tls(None)
    }

    pub(super) fn run_with_tls(&self, tls: Option<&Tls>) -> Result<Report, Problem> {
        measure(self.connect(tls)?, self.rate, &self.span)
    }

    /// Opens the connections without sending requests.
    pub(super) fn connect(&self, tls: Option<&Tls>) -> Result<Vec<Connection>, Problem> {
        let batch = Batch::new(self.record_bytes, self.batch_bytes, self.codec)?;
        let leaders = require_partitions(&self.leaders)?;
        let connections = self.connections.max(leaders.len());
        let open = |index: usize| {
            let leader = &leaders[index % leaders.len()];
            let partitions: Arc<[i32]> = leader.partitions.iter().map(|(partition, _)| *partition).collect();
            // The connections of one leader share its partitions.
            let slot = (index / leaders.len(), connections.div_ceil(leaders.len()));
            let produce = Produce::new(&self.topic, partitions, batch.clone(), self.acks, slot)?;
            let connection = Connection::open(&leader.server, tls, Box::new(produce), self.in_flight)?;
            Ok(match self.rate {
                Some(_) => connection.paced(),
                None => connection,
            })
        };
        (0..connections).map(open).collect()
    }
}

impl FetchLoad {
    /// Runs the benchmark to completion.
    pub fn run(&self) -> Result<Report, Problem> {
        self.run_with_tls(None)
    }

    pub(super) fn run_with_tls(&self, tls: Option<&Tls>) -> Result<Report, Problem> {
        let limits = FetchLimits {
            max_bytes: self.fetch_bytes,
            max_wait_ms: MAX_WAIT_MS,
        };
        let leaders = require_partitions(&self.leaders)?.iter();
        let partitions = leaders.flat_map(|leader| leader.partitions.iter().map(|it| (&leader.server, *it)));
        let partitions: Vec<(&String, (i32, i64))> = partitions.collect();
        let open = |index: usize| {
            let (server, (partition, end)) = partitions[index % partitions.len()];
            let fetch = Fetch::new(&self.topic, partition, 0, Some(end), limits, self.record_bytes)?;
            Connection::open(server, tls, Box::new(fetch), 1)
        };
        let connections: Result<Vec<_>, Problem> = (0..self.connections).map(open).collect();
        measure(connections?, None, &self.span)
    }
}

fn require_partitions(leaders: &[Leader]) -> Result<&[Leader], Problem> {
    match leaders.is_empty() || leaders.iter().any(|leader| leader.partitions.is_empty()) {
        true => Err(Problem::Unexpected("a load needs a partition")),
        false => Ok(leaders),
    }
}
