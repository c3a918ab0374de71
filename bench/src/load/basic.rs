//! The basic commands: create or delete a topic, produce, and fetch.

use std::path::Path;
use std::time::{Duration, Instant};

use serde::Serialize;
use storage::compression::Codec;

use super::Problem;
use super::admin::{Admin, retry_refused};
use super::layout::Layout;
use super::measure::{Report, Span};
use super::plan::{FetchLoad, Leader, ProduceLoad};
use super::stream::Tls;

/// How long a load waits for leadership to move to the preferred replicas.
const PREFERRED_LEADERS_WAIT: Duration = Duration::from_secs(5);

/// The broker and topic under test.
#[derive(Debug, Clone, clap::Args)]
pub(super) struct Target {
    /// The broker's address
    #[arg(long)]
    pub(super) server: String,
    /// Topic name
    #[arg(long)]
    pub(super) topic: String,
    /// Number of partitions
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(i32).range(1..))]
    pub(super) partitions: i32,
}

impl Target {
    fn leaders(&self) -> Result<Vec<Leader>, Problem> {
        self.leaders_in(&Layout::fetch(&mut Admin::connect(&self.server)?, &self.topic)?)
    }

    /// Returns the leaders with their partitions' end offsets, for a load that cannot follow a change of leader.
    pub(super) fn await_leaders(&self) -> Result<Vec<Leader>, Problem> {
        let (mut admin, began) = (Admin::connect(&self.server)?, Instant::now());
        let is_settled = |layout: &Layout| layout.has_preferred_leaders() || began.elapsed() > PREFERRED_LEADERS_WAIT;
        retry_refused(|| {
            let layout = Layout::wait_until(&mut admin, &self.topic, "the leaders did not settle", is_settled)?;
            self.leaders_with_end_offsets(&layout)
        })
    }

    fn leaders_with_end_offsets(&self, layout: &Layout) -> Result<Vec<Leader>, Problem> {
        let mut leaders = self.leaders_in(layout)?;
        for leader in &mut leaders {
            let led: Vec<i32> = leader.partitions.iter().map(|(partition, _)| *partition).collect();
            let ends = Admin::connect(&leader.server)?.end_offsets(&self.topic, &led)?;
            leader.partitions = led.into_iter().zip(ends).collect();
        }
        Ok(leaders)
    }

    /// Returns the partition leaders. A single broker is contacted at the given address, whatever it advertises.
    fn leaders_in(&self, layout: &Layout) -> Result<Vec<Leader>, Problem> {
        if layout.brokers.len() > 1 {
            return layout.leaders(self.partitions);
        }
        Ok(vec![Leader {
            server: self.server.clone(),
            partitions: (0..self.partitions).map(|partition| (partition, 0)).collect(),
        }])
    }
}

/// The TLS endpoint of a load. Topic metadata still comes from the plaintext address.
#[derive(Debug, clap::Args)]
struct TlsOptions {
    /// Send the load to this TLS listener of the same broker
    #[arg(long, value_name = "SERVER", requires = "tls_trust")]
    tls_server: Option<String>,
    /// CA certificate for that listener, as PEM
    #[arg(long, value_name = "FILE", requires = "tls_server", value_parser = |file: &str| Tls::from_ca_file(Path::new(file)))]
    tls_trust: Option<Tls>,
}

impl TlsOptions {
    /// Points the load at the TLS listener, if one is configured.
    fn redirect_to_tls(&self, leaders: &mut [Leader]) -> Result<Option<&Tls>, Problem> {
        match (&self.tls_server, leaders) {
            (None, _) => {}
            (Some(server), [only]) => only.server.clone_from(server),
            (Some(_), _) => return Err(Problem::Unexpected("--tls-server is for a single broker")),
        }
        Ok(self.tls_trust.as_ref())
    }
}

/// Options of `topic`.
#[derive(Debug, clap::Args)]
pub(crate) struct CreateTopicOptions {
    #[command(flatten)]
    target: Target,
    /// Replication factor
    #[arg(long, default_value_t = 1)]
    replicas: i16,
    /// Topic configuration entry
    #[arg(long, value_name = "KEY=VALUE", value_parser = key_value)]
    config: Vec<(String, String)>,
}

fn key_value(text: &str) -> Result<(String, String), String> {
    let (key, value) = text.split_once('=').ok_or("expected NAME=VALUE")?;
    Ok((key.to_owned(), value.to_owned()))
}

/// How long a command took.
#[derive(Debug, Serialize)]
pub(super) struct Elapsed {
    seconds: f64,
}

impl CreateTopicOptions {
    pub(super) fn run(&self) -> Result<Elapsed, Problem> {
        let began = Instant::now();
        let Target {
            server,
            topic,
            partitions,
        } = &self.target;
        let mut admin = Admin::connect(server)?;
        admin.create_topic(topic, *partitions, self.replicas, &self.config)?;
        // Each attempt looks up the leaders again, because leadership moves to the preferred replicas meanwhile.
        retry_refused(|| {
            let layout = Layout::await_in_sync(&mut admin, topic, *partitions)?;
            self.target.leaders_with_end_offsets(&layout)
        })?;
        let seconds = began.elapsed().as_secs_f64();
        Ok(Elapsed { seconds })
    }
}

/// Options of `delete-topic`.
#[derive(Debug, clap::Args)]
pub(crate) struct DeleteTopic {
    /// The broker's address
    #[arg(long)]
    server: String,
    /// Topic name
    #[arg(long)]
    topic: String,
}

impl DeleteTopic {
    pub(super) fn run(&self) -> Result<Elapsed, Problem> {
        let began = Instant::now();
        Admin::connect(&self.server)?.delete_topic(&self.topic)?;
        let seconds = began.elapsed().as_secs_f64();
        Ok(Elapsed { seconds })
    }
}

/// The record size and acks of produce requests.
#[derive(Debug, Clone, clap::Args)]
pub(super) struct RecordOptions {
    /// Record value size in bytes
    #[arg(long, default_value_t = 1000)]
    pub(super) record_bytes: usize,
    /// Required acknowledgements: 1 (the leader) or all
    #[arg(long, default_value = "1", value_parser = parse_acks, allow_hyphen_values = true)]
    pub(super) acks: i16,
}

fn parse_acks(name: &str) -> Result<i16, String> {
    match name {
        "1" => Ok(1),
        "all" | "-1" => Ok(-1),
        other => Err(format!("{other:?} is neither 1 nor all")),
    }
}

/// Options of `produce`.
#[derive(Debug, clap::Args)]
pub(crate) struct ProduceOptions {
    #[command(flatten)]
    pub(super) target: Target,
    #[command(flatten)]
    records: RecordOptions,
    /// Uncompressed batch size in bytes; a batch has at least one record
    #[arg(long, default_value_t = 16384)]
    batch_bytes: usize,
    /// none, gzip, snappy, lz4 or zstd
    #[arg(long, default_value = "none", value_parser = parse_codec)]
    codec: Codec,
    /// Number of connections
    #[arg(long, default_value_t = 4)]
    connections: usize,
    /// In-flight requests per connection
    #[arg(long, default_value_t = 8)]
    in_flight: usize,
    /// Total requests per second; latency is measured from the scheduled send time
    #[arg(long)]
    rate: Option<f64>,
    #[command(flatten)]
    span: Span,
    #[command(flatten)]
    encrypted: TlsOptions,
}

fn parse_codec(name: &str) -> Result<Codec, String> {
    match name {
        "none" => Ok(Codec::None),
        "gzip" => Ok(Codec::Gzip),
        "snappy" => Ok(Codec::Snappy),
        "lz4" => Ok(Codec::Lz4),
        "zstd" => Ok(Codec::Zstd),
        other => Err(format!("unknown codec {other:?}")),
    }
}

impl ProduceOptions {
    pub(super) fn run(&self) -> Result<Report, Problem> {
        let mut load = self.build_load()?;
        let tls = self.encrypted.redirect_to_tls(&mut load.leaders)?;
        load.run_with_tls(tls)
    }

    /// Builds the produce load for the current leaders.
    pub(super) fn build_load(&self) -> Result<ProduceLoad, Problem> {
        Ok(ProduceLoad {
            topic: self.target.topic.clone(),
            leaders: self.target.leaders()?,
            record_bytes: self.records.record_bytes,
            batch_bytes: self.batch_bytes,
            codec: self.codec,
            acks: self.records.acks,
            connections: self.connections,
            in_flight: self.in_flight,
            rate: self.rate,
            span: self.span.clone(),
        })
    }
}

/// Options of `fetch`.
#[derive(Debug, clap::Args)]
pub(crate) struct FetchOptions {
    #[command(flatten)]
    target: Target,
    /// Size in bytes of the topic's record values, used to compute throughput
    #[arg(long, default_value_t = 1000)]
    record_bytes: u64,
    /// Maximum response size in bytes
    #[arg(long, default_value_t = 4 << 20)]
    fetch_bytes: i32,
    /// Number of connections; each reads one partition
    #[arg(long, default_value_t = 1)]
    connections: usize,
    #[command(flatten)]
    span: Span,
    #[command(flatten)]
    encrypted: TlsOptions,
}

impl FetchOptions {
    pub(super) fn run(&self) -> Result<Report, Problem> {
        let ends =
            Admin::connect(&self.target.server)?.await_end_offsets(&self.target.topic, self.target.partitions)?;
        let mut load = FetchLoad {
            topic: self.target.topic.clone(),
            leaders: vec![Leader {
                server: self.target.server.clone(),
                partitions: (0..).zip(ends).collect(),
            }],
            record_bytes: self.record_bytes,
            fetch_bytes: self.fetch_bytes,
            connections: self.connections,
            span: self.span.clone(),
        };
        let tls = self.encrypted.redirect_to_tls(&mut load.leaders)?;
        load.run_with_tls(tls)
    }
}
