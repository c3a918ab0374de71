//! The load generator, for any Kafka broker. It reports its own CPU time, which shows whether it is the bottleneck.

mod admin;
mod basic;
mod catch_up;
mod connection;
mod end_to_end;
mod engine;
mod failover;
mod fetch;
mod idle;
pub(crate) mod keyed;
mod layout;
mod measure;
mod noise;
pub mod plan;
#[cfg_attr(all(target_os = "linux", not(weir_portable)), path = "poller/linux.rs")]
#[cfg_attr(not(all(target_os = "linux", not(weir_portable))), path = "poller/portable.rs")]
mod poller;
mod produce;
mod request;
mod start;
mod stream;
mod workload;

use std::error::Error;
use std::io;

use crate::print;
use crate::wire::Malformed;

/// The commands that run against a broker.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Creates a topic and waits until every partition responds
    Topic(basic::CreateTopicOptions),
    /// Deletes a topic
    DeleteTopic(basic::DeleteTopic),
    /// Produces pre-built batches, unthrottled or at a fixed rate
    Produce(basic::ProduceOptions),
    /// Fetches partitions repeatedly from the beginning
    Fetch(basic::FetchOptions),
    /// Measures producer-to-consumer latency at a fixed rate
    EndToEnd(end_to_end::Options),
    /// Runs keyed producers and consumers over many partitions, and measures end-to-end latency
    Keyed(keyed::Options),
    /// Holds idle connections open
    Idle(idle::Options),
    /// Opens and closes connections, with valid, malformed or no requests
    Noise(noise::Options),
    /// Starts a broker and measures the time until it responds
    Start(start::Options),
    /// Kills a leader and measures the time until writes succeed again
    Failover(failover::Options),
    /// Adds a replica under load and measures the time until it is in sync
    CatchUp(catch_up::Options),
}

/// An error that aborts a benchmark.
#[derive(Debug, thiserror::Error)]
pub enum Problem {
    /// Connecting to this address failed.
    #[error("cannot connect to {0}: {1}; is the broker running?")]
    Connect(String, io::Error),
    /// A read or write failed.
    #[error("a connection failed: {0}")]
    Io(#[from] io::Error),
    /// The broker closed a connection.
    #[error("the broker closed a connection")]
    Closed,
    /// The broker rejected a required request with this error code.
    #[error("{0}: the broker returned error {1}")]
    Refused(String, i16),
    /// A response cannot be parsed.
    #[error("{0}")]
    Malformed(#[from] Malformed),
    /// A record batch cannot be built.
    #[error("cannot build a batch: {0}")]
    Batch(String),
    /// Any other failure.
    #[error("{0}")]
    Unexpected(&'static str),
}

impl From<rustix::io::Errno> for Problem {
    fn from(errno: rustix::io::Errno) -> Self {
        Problem::Io(errno.into())
    }
}

/// Runs a command and prints its report as a line of JSON.
pub(crate) fn run(command: Command) -> Result<(), Box<dyn Error>> {
    match command {
        Command::Topic(options) => print(&options.run()?),
        Command::DeleteTopic(options) => print(&options.run()?),
        Command::Produce(options) => print(&options.run()?),
        Command::Fetch(options) => print(&options.run()?),
        Command::EndToEnd(options) => print(&options.run()?),
        Command::Keyed(options) => print(&options.run()?),
        Command::Idle(options) => print(&options.run()?),
        Command::Noise(options) => print(&options.run()?),
        Command::Start(options) => print(&options.run()?),
        Command::Failover(options) => print(&options.run()?),
        Command::CatchUp(options) => print(&options.run()?),
    }
}
