//! Keyed producers with consumers attached. Random keys spread the records of each send over the partitions, so a
//! request has many small batches. Each value ends with the time at which it was due.
//!
//! Like the Java clients, producers and consumers have one connection per partition leader. Unlike them, they look up
//! the leaders only once and never retry, so any error code ends the run.

mod consumer;
mod producer;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Instant;

use super::Problem;
use super::basic::Target;
use super::connection::Connection;
use super::engine::Client;
use super::measure::{Report, Span, measure_clients};
use super::plan::Leader;
use super::request::set_correlation;
use super::workload::Request;
use crate::wire::end_frame;
use consumer::Consumer;
use producer::Producer;

/// The Java producer's default.
const IN_FLIGHT: usize = 5;
/// Kafka's default `socket.request.max.bytes`.
const MAX_SEND_BYTES: u64 = 100 << 20;

/// Options of the keyed load. Nothing else may write to the topic while it runs.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    #[command(flatten)]
    target: Target,
    /// Producers, each with acks=all and up to five requests in flight per leader
    #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u16).range(1..))]
    producers: u16,
    /// Consumers, which divide the partitions among them
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u16).range(1..))]
    consumers: u16,
    /// Record value size in bytes
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u32).range(8..=1 << 20))]
    record_bytes: u32,
    /// Records per send, which has one request for each of their leaders
    #[arg(long, default_value_t = 16, value_parser = clap::value_parser!(u16).range(1..=1000))]
    request_records: u16,
    /// Bytes that a fetch asks of each partition
    #[arg(long, default_value_t = 1 << 20, value_parser = clap::value_parser!(i32).range(1..))]
    partition_fetch_bytes: i32,
    /// Records per second of all producers together [default: unlimited]
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=100_000_000))]
    rate: Option<u32>,
    #[command(flatten)]
    span: Span,
}

impl Options {
    pub(crate) fn run(&self) -> Result<Report, Problem> {
        if u64::from(self.record_bytes) * u64::from(self.request_records) > MAX_SEND_BYTES {
            return Err(Problem::Unexpected(
                "--record-bytes times --request-records exceeds 100 MiB",
            ));
        }
        let leaders = self.target.await_leaders()?;
        let began = Instant::now();
        let mut clients = self.producers(&leaders, began)?;
        clients.extend(self.consumers(&leaders, began)?);
        let sends_per_second = self.rate.map(|rate| f64::from(rate) / f64::from(self.request_records));
        measure_clients(clients, sends_per_second, &self.span, &|| false)
    }

    fn producers(&self, leaders: &[Leader], began: Instant) -> Result<Vec<Client>, Problem> {
        let connect = |seed: u16, leader: &Leader| {
            let producer = Producer::new(self, leader, seed.into(), began);
            let mut connection = Connection::open(&leader.server, None, Box::new(producer), IN_FLIGHT)?;
            connection.is_paced = self.rate.is_some();
            Ok(connection)
        };
        (0..self.producers)
            .map(|seed| leaders.iter().map(|leader| connect(seed, leader)).collect())
            .collect()
    }

    /// Each consumer has a range of partitions. Its connections fetch independently of each other.
    fn consumers(&self, leaders: &[Leader], began: Instant) -> Result<Vec<Client>, Problem> {
        let range = self.target.partitions.unsigned_abs().div_ceil(self.consumers.into());
        let consumer_of = |(partition, _): &(i32, i64)| partition.unsigned_abs() / range;
        let mut clients = Vec::new();
        for leader in leaders {
            for assigned in leader.partitions.chunk_by(|a, b| consumer_of(a) == consumer_of(b)) {
                let consumer = Consumer::new(self, assigned.to_vec(), began);
                clients.push(vec![Connection::open(&leader.server, None, Box::new(consumer), 1)?]);
            }
        }
        Ok(clients)
    }
}

fn finish_request(mut request: Vec<u8>, correlation: i32) -> Request {
    set_correlation(&mut request, correlation);
    end_frame(&mut request, 0, 0);
    Request::new(&[], Arc::new(request))
}

fn check_error_code(api: &str, code: i16) -> Result<(), Problem> {
    match code {
        0 => Ok(()),
        code => Err(Problem::Refused(api.into(), code)),
    }
}
