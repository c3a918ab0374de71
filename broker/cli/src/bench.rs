//! `weir bench`: measures any Kafka-compatible cluster from this host.
//!
//! Invariant: it writes only to its own temporary topic, which is deleted even after a failure, Ctrl-C or SIGTERM.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ::bench::load::Problem;
use ::bench::load::plan::{EndToEndLoad, FetchLoad, Leader, Percentiles, ProduceLoad, Report as Measured, Span};
use clap::{Args, ValueEnum};
use serde::Serialize;

use super::cluster_args::ClientArgs;
use super::confirm::warn;
use super::error::{ToolError, bail, explain, failed};
use super::output::{Cell, Page, Report, Table, human_bytes};
use super::produce::CodecName;
use super::signals::shutdown_signal;
use client::admin::{NewTopic, OffsetSpec};
use client::{Cluster, in_words};

const WARM_UP: Duration = Duration::from_millis(500);
/// Maximum outstanding requests per connection.
const MAX_IN_FLIGHT: usize = 8;
/// Maximum size of a fetch response.
const FETCH_BYTES: i32 = 4 << 20;
const DEFAULT_RECORD_BYTES: u32 = 1000;
/// Required free disk space, as a multiple of `--max-mib`, which does not include the warm-up.
const FREE_SPACE_FACTOR: u64 = 3;

/// Arguments of `weir bench`.
#[derive(Debug, Args)]
pub struct BenchArgs {
    /// Workloads to run [default: all]
    #[arg(value_enum, value_name = "LOAD")]
    loads: Vec<Workload>,
    /// Duration of each workload
    #[arg(long, default_value = "5", value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(1..=3600))]
    seconds: u64,
    /// Size of each record's value
    #[arg(long, default_value_t = DEFAULT_RECORD_BYTES, value_name = "BYTES", value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    record_bytes: u32,
    /// Batch size before compression
    #[arg(long, default_value = "65536", value_name = "BYTES", value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    batch_bytes: u32,
    /// Compression codec
    #[arg(short = 'z', long, value_enum, default_value = "none", value_name = "CODEC")]
    compression: CodecName,
    /// Acknowledgments that a write waits for
    #[arg(
        long,
        value_enum,
        default_value = "all",
        value_name = "ACKS",
        allow_negative_numbers = true
    )]
    acks: AcksName,
    /// Number of partitions
    #[arg(short = 'p', long, default_value = "4", value_name = "N", value_parser = clap::value_parser!(i32).range(1..=1000))]
    partitions: i32,
    /// Replication factor [default: the cluster's]
    #[arg(short = 'r', long, value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
    /// Number of producer connections, and of consumer connections
    #[arg(long, default_value = "4", value_name = "N", value_parser = clap::value_parser!(u16).range(1..=1000))]
    connections: u16,
    /// Records per second in the end-to-end workload
    #[arg(long, default_value = "1000", value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    rate: u32,
    /// Stop producing early after this many MiB
    #[arg(long, default_value = "1024", value_name = "MIB", value_parser = clap::value_parser!(u64).range(1..=1 << 20))]
    max_mib: u64,
    #[command(flatten)]
    client: ClientArgs,
}

/// A workload to measure.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Workload {
    /// Maximum write throughput
    Produce,
    /// Maximum read throughput
    Fetch,
    /// Latency from producer to consumer at a fixed rate
    EndToEnd,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum AcksName {
    /// A majority of the replicas
    #[value(alias = "-1")]
    All,
    /// The leader only
    #[value(name = "1", alias = "leader")]
    Leader,
}

#[derive(Debug, Serialize)]
struct WorkloadResult {
    load: &'static str,
    seconds: f64,
    records: u64,
    records_per_second: f64,
    bytes_per_second: f64,
    errors: u64,
    latency_ms: Percentiles,
    /// CPU time used by the load generator.
    client_cpu_seconds: f64,
}

impl Report for Vec<WorkloadResult> {
    fn draw(&self, page: &mut Page) {
        let ms = |value: f64| Cell::plain(format!("{value:.2}"));
        Table::of(self)
            .column("load", |it| Cell::strong(it.load))
            .column(">records/s", |it| Cell::plain(format!("{:.0}", it.records_per_second)))
            .column(">throughput", |it| {
                Cell::plain(format!("{}/s", human_bytes(it.bytes_per_second as u64)))
            })
            .column(">p50 ms", |it| ms(it.latency_ms.p50))
            .column(">p99 ms", |it| ms(it.latency_ms.p99))
            .column(">max ms", |it| ms(it.latency_ms.max))
            .column(">errors", |it| Cell::problem_count(it.errors))
            .draw(page);
    }
}

impl BenchArgs {
    fn should_run(&self, load: Workload) -> bool {
        self.loads.is_empty() || self.loads.contains(&load)
    }

    fn measurement_span(&self) -> Span {
        Span {
            warm_seconds: WARM_UP.as_secs_f64(),
            seconds: self.seconds as f64,
            max_bytes: None,
            threads: 2,
            pid: None,
        }
    }

    fn acks(&self) -> i16 {
        match self.acks {
            AcksName::All => -1,
            AcksName::Leader => 1,
        }
    }
}

pub(super) async fn run(args: &BenchArgs) -> Result<(), ToolError> {
    let cluster = args.client.connect().await?;
    check_free_space(&cluster, args.max_mib << 20).await?;
    let name = format!("weir-bench-{}", uuid::Uuid::new_v4().simple());
    let topic = NewTopic {
        name: name.clone(),
        partitions: Some(args.partitions),
        replication_factor: args.replication_factor,
        configs: Vec::new(),
    };
    cluster.create_topic(&topic, false).await?;
    args.client
        .note(&format!("benchmarking with topic {name}, which is deleted afterwards"));
    let measured = tokio::select! {
        measured = run_workloads(args, &cluster, &name) => measured,
        () = shutdown_signal() => Err(ToolError::failed("interrupted")),
    };
    let deleted = cluster.delete_topics(&[&name]).await;
    let deleted = deleted.and_then(|outcomes| outcomes.into_iter().collect::<Result<(), _>>());
    let deleted = deleted.map_err(|problem| {
        failed!(
            "cannot delete topic {name}: {}\n  delete it with `weir topic delete {name}`",
            explain(&problem)
        )
    });
    if let (Err(_), Err(leftover)) = (&measured, &deleted) {
        warn(leftover.reason());
    }
    let results = measured?;
    args.client.show(&results)?;
    deleted?;
    ToolError::fail_silently_if(results.iter().any(|result| result.errors > 0))
}

/// Fails if the benchmark could fill a broker's disk.
async fn check_free_space(cluster: &Cluster, bytes: u64) -> Result<(), ToolError> {
    for dir in cluster.disks().await?.dirs {
        if let Some((_, free)) = dir
            .space
            .filter(|(_, free)| *free < bytes.saturating_mul(FREE_SPACE_FACTOR))
        {
            bail!(
                "broker {} has {} free in {}, not enough to write up to {}\n  lower --max-mib",
                dir.broker,
                human_bytes(free),
                dir.path,
                human_bytes(bytes)
            );
        }
    }
    Ok(())
}

async fn run_workloads(
    args: &BenchArgs,
    cluster: &Arc<Cluster>,
    topic: &str,
) -> Result<Vec<WorkloadResult>, ToolError> {
    let count = args.partitions.unsigned_abs() as usize;
    cluster.await_leaders(topic, count).await?;
    let mut results = Vec::new();
    // The fetch workload needs records to read.
    if args.should_run(Workload::Produce) || args.should_run(Workload::Fetch) {
        let load = ProduceLoad {
            topic: topic.to_owned(),
            leaders: leaders(cluster, topic).await?,
            record_bytes: args.record_bytes as usize,
            batch_bytes: args.batch_bytes as usize,
            codec: args.compression.codec(),
            acks: args.acks(),
            connections: args.connections.into(),
            in_flight: MAX_IN_FLIGHT,
            rate: None,
            span: Span {
                max_bytes: Some(args.max_mib << 20),
                ..args.measurement_span()
            },
        };
        let measured = run_blocking(move || load.run()).await?;
        if args.should_run(Workload::Produce) {
            results.push(WorkloadResult::of("produce", &measured));
        }
    }
    if args.should_run(Workload::Fetch) {
        let mut leaders = leaders(cluster, topic).await?;
        // With few records some partitions may have none.
        leaders
            .iter_mut()
            .for_each(|leader| leader.partitions.retain(|(_, end)| *end > 0));
        leaders.retain(|leader| !leader.partitions.is_empty());
        let load = FetchLoad {
            topic: topic.to_owned(),
            leaders,
            record_bytes: args.record_bytes.into(),
            fetch_bytes: FETCH_BYTES,
            connections: args.connections.into(),
            span: args.measurement_span(),
        };
        let measured = run_blocking(move || load.run()).await?;
        results.push(WorkloadResult::of("fetch", &measured));
    }
    if args.should_run(Workload::EndToEnd) {
        let first = leaders(cluster, topic).await?.into_iter().next();
        let target = first.and_then(|leader| Some((leader.server, *leader.partitions.first()?)));
        let (server, partition) = target.ok_or_else(|| failed!("topic {topic} has no leader"))?;
        let load = EndToEndLoad {
            topic: topic.to_owned(),
            server,
            partition,
            record_bytes: args.record_bytes as usize,
            acks: args.acks(),
            rate: args.rate.into(),
            span: args.measurement_span(),
        };
        let measured = run_blocking(move || load.run()).await?;
        results.push(WorkloadResult::of("end to end", &measured));
    }
    Ok(results)
}

/// Returns the topic's leaders, each with its partitions and their end offsets.
async fn leaders(cluster: &Cluster, topic: &str) -> Result<Vec<Leader>, ToolError> {
    let leaders = cluster.leaders(&[topic]).await?;
    let specs: Vec<_> = leaders
        .keys()
        .map(|partition| (partition.clone(), OffsetSpec::Latest))
        .collect();
    let ends = cluster.offsets(&specs, false).await?;
    let mut by_leader: BTreeMap<i32, Vec<(i32, i64)>> = BTreeMap::new();
    for (partition, leader) in leaders {
        let end = ends.get(&partition).copied().flatten().unwrap_or(0);
        by_leader.entry(leader).or_default().push((partition.1, end));
    }
    let leader = |node: client::cluster::Node| {
        Some(Leader {
            server: node.address.to_string(),
            partitions: by_leader.remove(&node.id)?,
        })
    };
    Ok(cluster.nodes().await.into_iter().filter_map(leader).collect())
}

async fn run_blocking(
    load: impl FnOnce() -> Result<Measured, Problem> + Send + 'static,
) -> Result<Measured, ToolError> {
    let result = tokio::task::spawn_blocking(load).await;
    let result = result.map_err(|problem| failed!("the workload ended early: {problem}"))?;
    result.map_err(|problem| {
        ToolError::Failed(match problem {
            Problem::Connect(server, problem) => format!("cannot connect to {server}: {}", in_words(&problem)),
            Problem::Io(problem) => format!("a connection failed: {}", in_words(&problem)),
            other => other.to_string(),
        })
    })
}

impl WorkloadResult {
    fn of(load: &'static str, measured: &Measured) -> Self {
        let per_second = |count: u64| count as f64 / measured.seconds.max(f64::EPSILON);
        WorkloadResult {
            load,
            seconds: measured.seconds,
            records: measured.records,
            records_per_second: per_second(measured.records),
            bytes_per_second: per_second(measured.payload_bytes),
            errors: measured.errors,
            latency_ms: measured.latency_ms,
            client_cpu_seconds: measured.client_cpu_seconds.user + measured.client_cpu_seconds.system,
        }
    }
}
