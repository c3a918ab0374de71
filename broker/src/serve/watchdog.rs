//! Samples the broker's pending work and its limits, and reports them to health checks and metrics.

use std::sync::Arc;
use std::time::Duration;

use client::admin::StallReport;
use node::Node;
use node::watchdog::{Delays, Pending, Stall, Watchdog};
use tables::Tables;
use weir_kafka::api::Context;
use weir_metrics::{Collector, LimitMonitor, Metrics, TextWriter};

use super::limits::{self, Limits};

/// Number of samples per `weir.health.stall.timeout.ms`.
const SAMPLES_PER_STALL_TIMEOUT: u64 = 10;
/// A smaller clock skew is a warning, because NTP may still correct it.
const MAX_SKEW_MS: u64 = 60_000;

/// Runs until the process ends.
pub(super) fn start(
    context: &Arc<Context>,
    tables: &Arc<Tables>,
    connections: impl Fn() -> usize + Send + Sync + 'static,
    metrics: &Metrics,
) {
    let limits = Arc::new(Limits {
        context: context.clone(),
        tables: tables.clone(),
        connections: Box::new(connections),
    });
    metrics.register(limits.clone());
    metrics.register(Arc::new(StallMetrics(context.clone())));
    tokio::spawn(run(context.clone(), tables.clone(), limits));
}

async fn run(context: Arc<Context>, tables: Arc<Tables>, limits: Arc<Limits>) {
    let timeout_ms = context.config.load().settings().count("weir.health.stall.timeout.ms") as u64;
    let (interval_ms, mut watchdog) = (timeout_ms / SAMPLES_PER_STALL_TIMEOUT, Watchdog::default());
    let mut monitor = LimitMonitor::default();
    loop {
        tokio::time::sleep(Duration::from_millis(interval_ms)).await;
        let sources = (context.clone(), tables.clone());
        let Ok(sample) = tokio::task::spawn_blocking(move || pending_work(&sources.0, &sources.1)).await else {
            continue;
        };
        // Pass the nominal interval, not the elapsed time: work cannot advance while the process is suspended.
        let stalls = watchdog.observe(sample, interval_ms, timeout_ms);
        let mut reports = group_stall_reports(&stalls);
        reports.extend(clock_report(&context.node));
        reports.extend(limits.observe(&mut monitor));
        context.stalls.store(Arc::new(reports));
    }
}

fn pending_work(context: &Context, tables: &Tables) -> Vec<Pending> {
    let config = context.config.load_full();
    let cleaner = &config.node.cleaner;
    let mut all = context.node.pending_work(Delays {
        retention_ms: config.settings().long("log.retention.check.interval.ms") as u64,
        // Allow two backoffs, because the cleaner's first check may only start a sync.
        cleaner_ms: (cleaner.enable && cleaner.threads > 0).then_some(cleaner.backoff_ms.saturating_mul(2)),
        transaction_ms: config.settings().count("transaction.max.timeout.ms") as u64,
    });
    all.extend(tables.pending_work());
    all.extend(context.links.get().into_iter().flat_map(|links| links.pending_work()));
    all
}

/// Merges stalls of the same kind on one topic's partitions into one report.
fn group_stall_reports(stalls: &[Stall]) -> Vec<StallReport> {
    let report = |group: &[Stall]| {
        let task = &group[0].task;
        let with_link = |text: &str| text.replace("LINK", task.link.as_deref().unwrap_or_default());
        StallReport {
            is_problem: group.iter().any(|it| it.is_overdue),
            kind: task.work.kind.to_owned(),
            topic: task.topic.clone(),
            partitions: group.iter().filter_map(|it| it.task.partition).collect(),
            symptom: with_link(task.work.symptom),
            advice: with_link(task.work.advice),
        }
    };
    let same_group = |Stall { task: a, .. }: &Stall, Stall { task: b, .. }: &Stall| {
        (a.work, &a.link, &a.topic) == (b.work, &b.link, &b.topic)
    };
    stalls.chunk_by(same_group).map(report).collect()
}

fn clock_report(node: &Node) -> Option<StallReport> {
    Some(StallReport {
        symptom: node.clock_problem()?,
        is_problem: node.clock().agreed_wall_ms().is_none() || node.clock_skew_ms().unsigned_abs() >= MAX_SKEW_MS,
        kind: "clock_skew".to_owned(),
        topic: None,
        partitions: Vec::new(),
        advice: "see Clocks in docs/operating/running.md".to_owned(),
    })
}

struct StallMetrics(Arc<Context>);

impl Collector for StallMetrics {
    fn collect(&self, out: &mut TextWriter) {
        let is_stall = |it: &&StallReport| it.is_problem && !it.kind.starts_with(limits::KIND_PREFIX);
        let count = self.0.stalls.load().iter().filter(is_stall).count();
        out.gauge(
            "weir_stalls",
            "Health problems about work on this node that is pending and does not advance.",
            count,
        );
    }
}
