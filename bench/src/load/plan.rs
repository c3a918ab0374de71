//! Loads as other programs begin them: against a topic that is there, at the brokers that lead its partitions.

use std::sync::Arc;

use storage::compression::Codec;

use super::Problem;
use super::connection::Connection;
use super::fetch::{Appetite, Fetch};
use super::measure::measure;
pub use super::measure::{Percentiles, Report, Span, Used};
use super::produce::{Batch, Produce};
use super::stream::Tls;
pub use crate::process::Cpu;

/// How long a broker may wait for new records, in milliseconds.
const MAX_WAIT_MS: i32 = 500;

/// A broker, and what it leads.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Leader {
    /// Its address, as HOST:PORT.
    pub server: String,
    /// Partitions, each with its end offset. One at least.
    pub partitions: Vec<(i32, i64)>,
}

/// Produces one batch over and over, as fast as it goes or at a rate.
#[derive(Debug, Clone)]
pub struct ProduceLoad {
    /// The topic.
    pub topic: String,
    /// Who leads its partitions.
    pub leaders: Vec<Leader>,
    /// Bytes of a record's value.
    pub record_bytes: usize,
    /// Bytes of a batch before compression; at least one record is in it.
    pub batch_bytes: usize,
    /// How it is compressed.
    pub codec: Codec,
    /// Whom to wait for: 1 (the leader) or −1 (all in sync).
    pub acks: i16,
    /// Connections; each broker has one at least.
    pub connections: usize,
    /// Requests without an answer on each.
    pub in_flight: usize,
    /// Requests per second, of all connections together.
    pub rate: Option<f64>,
    /// How long.
    pub span: Span,
}

/// Reads partitions from the start to the end that was given, over and over.
#[derive(Debug, Clone)]
pub struct FetchLoad {
    /// The topic.
    pub topic: String,
    /// Who leads its partitions.
    pub leaders: Vec<Leader>,
    /// Bytes of a record's value, to count by.
    pub record_bytes: u64,
    /// Bytes of an answer, at most.
    pub fetch_bytes: i32,
    /// Connections; each reads one partition.
    pub connections: usize,
    /// How long.
    pub span: Span,
}

/// Records at a rate from a producer to a consumer: how long each takes.
#[derive(Debug, Clone)]
pub struct EndToEndLoad {
    /// The topic.
    pub topic: String,
    /// The leader of the partition, as HOST:PORT.
    pub server: String,
    /// The partition, with its end offset. Nobody else may write to it.
    pub partition: (i32, i64),
    /// Bytes of a record's value.
    pub record_bytes: usize,
    /// Whom to wait for: 1 (the leader) or −1 (all in sync).
    pub acks: i16,
    /// Records per second.
    pub rate: f64,
    /// How long.
    pub span: Span,
}

impl ProduceLoad {
    /// Runs it to its end.
    pub fn run(&self) -> Result<Report, Problem> {
        self.run_over(None)
    }

    /// The same, with TLS where that is given.
    pub(super) fn run_over(&self, tls: Option<&Tls>) -> Result<Report, Problem> {
        measure(self.connect(tls)?, self.rate, &self.span)
    }

    /// Its connections, on which nothing is asked yet.
    pub(super) fn connect(&self, tls: Option<&Tls>) -> Result<Vec<Connection>, Problem> {
        let batch = Batch::new(self.record_bytes, self.batch_bytes, self.codec)?;
        let leaders = some(&self.leaders)?;
        let connections = self.connections.max(leaders.len());
        let open = |index: usize| {
            let leader = &leaders[index % leaders.len()];
            let partitions: Arc<[i32]> = leader.partitions.iter().map(|(partition, _)| *partition).collect();
            // The connections of one leader share its partitions.
            let place = (index / leaders.len(), connections.div_ceil(leaders.len()));
            let produce = Produce::new(&self.topic, partitions, batch.clone(), self.acks, place)?;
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
    /// Runs it to its end.
    pub fn run(&self) -> Result<Report, Problem> {
        self.run_over(None)
    }

    /// The same, with TLS where that is given.
    pub(super) fn run_over(&self, tls: Option<&Tls>) -> Result<Report, Problem> {
        let appetite = Appetite {
            max_bytes: self.fetch_bytes,
            max_wait_ms: MAX_WAIT_MS,
        };
        let leaders = some(&self.leaders)?.iter();
        let partitions = leaders.flat_map(|leader| leader.partitions.iter().map(|it| (&leader.server, *it)));
        let partitions: Vec<(&String, (i32, i64))> = partitions.collect();
        let open = |index: usize| {
            let (server, (partition, end)) = partitions[index % partitions.len()];
            let fetch = Fetch::new(&self.topic, partition, 0, Some(end), appetite, self.record_bytes)?;
            Connection::open(server, tls, Box::new(fetch), 1)
        };
        let connections: Result<Vec<_>, Problem> = (0..self.connections).map(open).collect();
        measure(connections?, None, &self.span)
    }
}

fn some(leaders: &[Leader]) -> Result<&[Leader], Problem> {
    match leaders.is_empty() || leaders.iter().any(|leader| leader.partitions.is_empty()) {
        true => Err(Problem::Unexpected("a load needs a partition")),
        false => Ok(leaders),
    }
}
