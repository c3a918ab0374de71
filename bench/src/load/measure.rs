//! Runs a benchmark's threads and builds its report.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use serde::Serialize;

use super::Problem;
use super::connection::Connection;
use super::engine::{Client, Counts, run_event_loop};
use super::workload::Latencies;
use crate::process::{Cpu, Process};

/// How often the broker's memory is sampled.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(20);

/// The duration and thread count of a load, and the processes to monitor.
#[derive(Debug, Clone, clap::Args)]
pub struct Span {
    /// Warm-up duration in seconds
    #[arg(long, default_value_t = 1.0)]
    pub warm_seconds: f64,
    /// Measurement duration in seconds
    #[arg(long, default_value_t = 5.0)]
    pub seconds: f64,
    /// Stop early after measuring this many bytes of record values
    #[arg(long)]
    pub max_bytes: Option<u64>,
    /// Number of load generator threads
    #[arg(long, default_value_t = 2)]
    pub threads: usize,
    /// Broker process IDs whose combined resource usage is reported; repeated or comma-separated
    #[arg(long, value_delimiter = ',')]
    pub pid: Option<Vec<u32>>,
}

/// The results of a benchmark.
#[derive(Debug, Serialize)]
pub struct Report {
    /// Length of the warm-up phase.
    pub warm_seconds: f64,
    /// Length of the measurement phase.
    pub seconds: f64,
    /// Requests completed during the measurement.
    pub requests: u64,
    /// Records produced or consumed.
    pub records: u64,
    /// Total size of the record values.
    pub payload_bytes: u64,
    /// With the keyed load: size of the record values that were acknowledged. If consumers lag, it exceeds `payload_bytes`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub acknowledged_bytes: Option<u64>,
    /// Requests that failed with an error code.
    pub errors: u64,
    /// The last error code.
    pub error_code: i16,
    /// Request latency, or end-to-end latency from the scheduled send time if the benchmark has a consumer.
    pub latency_ms: Percentiles,
    /// With a consumer: latency from a record's scheduled send time to its acknowledgement.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ack_latency_ms: Option<Percentiles>,
    /// The load generator's own CPU time. Near one second per second and thread, the generator is the bottleneck.
    pub client_cpu_seconds: Cpu,
    /// The broker's resource usage, if its pid was given.
    pub broker: Option<Used>,
}

/// Latencies, in milliseconds.
#[derive(Debug, Clone, Copy, Serialize)]
pub struct Percentiles {
    /// The median.
    pub p50: f64,
    /// The 90th percentile.
    pub p90: f64,
    /// The 99th percentile.
    pub p99: f64,
    /// The 99.9th percentile.
    pub p999: f64,
    pub max: f64,
    pub mean: f64,
}

impl Percentiles {
    fn of(histogram: &Histogram<u64>) -> Self {
        let at = |quantile: f64| histogram.value_at_quantile(quantile) as f64 / 1e3;
        Percentiles {
            p50: at(0.5),
            p90: at(0.9),
            p99: at(0.99),
            p999: at(0.999),
            max: histogram.max() as f64 / 1e3,
            mean: histogram.mean() / 1e3,
        }
    }
}

/// The broker's resource usage during the measurement.
#[derive(Debug, Serialize)]
pub struct Used {
    /// CPU time of all threads.
    #[serde(flatten)]
    pub cpu: Cpu,
    /// Anonymous resident memory at the end, in bytes.
    pub rss_anon: u64,
    /// Peak anonymous resident memory, in bytes.
    pub rss_anon_peak: u64,
    /// Bytes written to disk.
    pub written: u64,
}

struct UsageSample {
    at: Instant,
    client: Cpu,
    broker: Option<(Cpu, u64)>,
}

impl UsageSample {
    fn now(brokers: &[Process]) -> Result<Self, Problem> {
        let (mut cpu, mut written) = (Cpu::default(), 0);
        for broker in brokers {
            let used = broker.cpu()?;
            cpu.user += used.user;
            cpu.system += used.system;
            written += broker.written()?;
        }
        Ok(UsageSample {
            at: Instant::now(),
            client: Process::own().cpu()?,
            broker: (!brokers.is_empty()).then_some((cpu, written)),
        })
    }
}

/// Runs the connections. `rate` is the total requests per second on the paced ones.
pub(super) fn measure(connections: Vec<Connection>, rate: Option<f64>, span: &Span) -> Result<Report, Problem> {
    measure_until(connections, rate, span, &|| false)
}

/// Like `measure`, but ends early when `is_done` returns `true`.
pub(super) fn measure_until(
    connections: Vec<Connection>,
    rate: Option<f64>,
    span: &Span,
    is_done: &dyn Fn() -> bool,
) -> Result<Report, Problem> {
    let clients = connections.into_iter().map(|connection| vec![connection]);
    measure_clients(clients.collect(), rate, span, is_done)
}

/// Like `measure_until`, for clients with several connections. `rate` counts their sends.
pub(super) fn measure_clients(
    clients: Vec<Client>,
    rate: Option<f64>,
    span: &Span,
    is_done: &dyn Fn() -> bool,
) -> Result<Report, Problem> {
    let count_paced = |clients: &[Client]| clients.iter().filter(|client| client[0].is_paced).count();
    let threads = span.threads.clamp(1, clients.len().max(1));
    let all_paced = count_paced(&clients).max(1);
    let mut parts: Vec<Vec<Client>> = (0..threads).map(|_| Vec::new()).collect();
    for (index, client) in clients.into_iter().enumerate() {
        parts[index % threads].push(client);
    }
    let counts = Counts::default();
    let (latencies, watched) = std::thread::scope(|scope| {
        let drivers: Vec<_> = parts
            .into_iter()
            .map(|part| {
                let paced = count_paced(&part);
                let rate = rate.map(|rate| rate * paced as f64 / all_paced as f64);
                let counts = &counts;
                scope.spawn(move || {
                    let driven = run_event_loop(part, rate, counts);
                    counts.is_over.store(true, Ordering::Relaxed);
                    driven
                })
            })
            .collect();
        let watched = run_phases(&counts, span, is_done);
        counts.is_over.store(true, Ordering::Relaxed);
        let mut all = Latencies::new();
        for driver in drivers {
            let driven = driver
                .join()
                .map_err(|_| Problem::Unexpected("a load thread panicked"))?;
            all.add(&driven?);
        }
        Ok::<_, Problem>((all, watched?))
    })?;
    let (begin, end, rss_anon, rss_anon_peak) = watched;
    let broker = begin.broker.zip(end.broker).map(|(before, after)| Used {
        cpu: after.0.since(before.0),
        written: after.1 - before.1,
        rss_anon,
        rss_anon_peak,
    });
    let count = |counter: &std::sync::atomic::AtomicU64| counter.load(Ordering::Relaxed);
    let has_consumer = !latencies.end_to_end.is_empty();
    Ok(Report {
        warm_seconds: span.warm_seconds,
        seconds: (end.at - begin.at).as_secs_f64(),
        requests: count(&counts.requests),
        records: count(&counts.records),
        payload_bytes: count(&counts.payload_bytes),
        acknowledged_bytes: Some(count(&counts.acknowledged_bytes)).filter(|&bytes| bytes > 0),
        errors: count(&counts.errors),
        error_code: counts.error_code.load(Ordering::Relaxed),
        latency_ms: Percentiles::of(match has_consumer {
            true => &latencies.end_to_end,
            false => &latencies.request,
        }),
        ack_latency_ms: has_consumer.then(|| Percentiles::of(&latencies.request)),
        client_cpu_seconds: end.client.since(begin.client),
        broker,
    })
}

/// Times the warm-up and the measurement. Returns samples from the measurement's start and end, and the final and peak
/// memory.
fn run_phases(
    counts: &Counts,
    span: &Span,
    is_done: &dyn Fn() -> bool,
) -> Result<(UsageSample, UsageSample, u64, u64), Problem> {
    let brokers: Vec<Process> = span.pid.iter().flatten().copied().map(Process::new).collect();
    sleep_unless_over(counts, Duration::from_secs_f64(span.warm_seconds));
    let begin = UsageSample::now(&brokers)?;
    counts.is_measuring.store(true, Ordering::Relaxed);
    let (mut memory, mut peak) = (0, 0);
    let is_enough = || {
        let bytes = counts.payload_bytes.load(Ordering::Relaxed);
        let acknowledged = counts.acknowledged_bytes.load(Ordering::Relaxed);
        span.max_bytes.is_some_and(|max| bytes.max(acknowledged) >= max) || is_done()
    };
    while begin.at.elapsed().as_secs_f64() < span.seconds && !is_enough() && !counts.is_over.load(Ordering::Relaxed) {
        std::thread::sleep(SAMPLE_INTERVAL);
        memory = brokers.iter().map(|broker| broker.rss_anon()).sum::<Result<u64, _>>()?;
        peak = peak.max(memory);
    }
    counts.is_measuring.store(false, Ordering::Relaxed);
    Ok((begin, UsageSample::now(&brokers)?, memory, peak))
}

fn sleep_unless_over(counts: &Counts, time: Duration) {
    let began = Instant::now();
    while began.elapsed() < time && !counts.is_over.load(Ordering::Relaxed) {
        std::thread::sleep(SAMPLE_INTERVAL.min(time));
    }
}
