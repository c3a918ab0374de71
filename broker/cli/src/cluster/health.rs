//! `weir cluster health`: reports problems and how to fix them.

use std::time::Duration;

use clap::Args;
use jiff::Timestamp;
use serde::Serialize;

use super::{peer_links, ready};
use crate::cluster_args::{ClientArgs, ClusterArgs, block_on};
use crate::error::ToolError;
use crate::output::{Cell, Page, Report, plural};
use crate::signals::shutdown_signal;
use crate::time::format_time;
use client::Cluster;
use weir_config::HostPort;
use weir_health::{Facts, Finding, Severity, cluster_findings, facts_of, group_by_cause, table_findings};

#[derive(Debug, Args)]
pub(super) struct HealthArgs {
    /// Repeat the check at this interval until Ctrl-C, and print the result when it changes
    #[arg(long, value_name = "SECONDS", num_args = 0..=1, default_missing_value = "10",
        value_parser = clap::value_parser!(u64).range(1..=86400))]
    watch: Option<u64>,
    /// Only check readiness at a Weir broker's admin port, for container health checks
    #[arg(long, conflicts_with = "watch")]
    ready: bool,
    /// Admin address for --ready
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:9644", requires = "ready")]
    admin: HostPort,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, PartialEq, Eq, Serialize)]
struct Health {
    /// True if there are no problems. There may be warnings.
    healthy: bool,
    brokers: usize,
    topics: usize,
    partitions: usize,
    findings: Vec<Finding>,
}

impl Report for Health {
    fn draw(&self, page: &mut Page) {
        let named = |count: usize, what: &str| plural(count as u64, what);
        let count = |severity, what| {
            let count = self.findings.iter().filter(|it| it.severity == severity).count();
            (count > 0).then(|| named(count, what))
        };
        let problems = count(Severity::Problem, "problem");
        let counts = [problems.clone(), count(Severity::Warning, "warning")];
        let found: Vec<String> = counts.into_iter().flatten().collect();
        let verdict = match &found[..] {
            [] => "healthy".to_owned(),
            found => found.join(", "),
        };
        let of = [
            named(self.brokers, "broker"),
            named(self.topics, "topic"),
            named(self.partitions, "partition"),
        ];
        let line = format!("{verdict} ({})", of.join(", "));
        page.line(match problems {
            Some(_) => Cell::bad(line),
            None => Cell::good(line),
        });
        draw_findings(&self.findings, page);
    }
}

pub(crate) fn draw_findings(findings: &[Finding], page: &mut Page) {
    for (subject, finding) in group_by_cause(findings) {
        let text = format!("{subject}: {}", finding.detail);
        page.line(match finding.severity {
            Severity::Problem => Cell::bad(format!("problem  {text}")),
            Severity::Warning => Cell::strong(format!("warning  {text}")),
        });
        page.line(Cell::plain(format!("         {}", finding.step)));
    }
}

impl Health {
    fn exit_result(&self) -> Result<(), ToolError> {
        ToolError::fail_silently_if(!self.healthy)
    }
}

pub(super) fn run(args: &HealthArgs) -> Result<(), ToolError> {
    if args.ready {
        return ready::run(&args.admin, &args.client.output);
    }
    let check = async || check_health(&*args.client.connect().await?, &args.client.cluster).await;
    block_on(async {
        let Some(seconds) = args.watch else {
            let health = check().await?;
            args.client.show(&health)?;
            return health.exit_result();
        };
        let mut last: Option<Result<Health, String>> = None;
        let watching = async {
            loop {
                let health = match check().await {
                    Err(ToolError::Failed(message)) => Err(message),
                    Err(other) => return Err(other),
                    Ok(health) => Ok(health),
                };
                if last.as_ref() != Some(&health) {
                    args.client.note(&format_time(Timestamp::now().as_millisecond()));
                    match &health {
                        Ok(health) => args.client.show(health)?,
                        Err(message) => eprintln!("weir: {message}"),
                    }
                    last = Some(health);
                }
                tokio::time::sleep(Duration::from_secs(seconds)).await;
            }
        };
        tokio::select! {
            failed = watching => return failed,
            // A signal ends `--watch` normally. The exit status is that of the last check.
            () = shutdown_signal() => {}
        }
        match last {
            Some(Ok(health)) => health.exit_result(),
            _ => Err(ToolError::Reported),
        }
    })
}

/// The findings with their subjects, most severe first, for `weir doctor`.
pub(crate) async fn findings(cluster: &Cluster, args: &ClusterArgs) -> Result<Vec<(String, Finding)>, ToolError> {
    let findings = check_health(cluster, args).await?.findings;
    let grouped = group_by_cause(&findings).into_iter();
    Ok(grouped.map(|(subject, finding)| (subject, finding.clone())).collect())
}

async fn check_health(cluster: &Cluster, args: &ClusterArgs) -> Result<Health, ToolError> {
    let facts = collect_facts(cluster, args).await?;
    let mut findings = cluster_findings(&facts);
    findings.extend(table_findings(cluster, &facts).await);
    findings.extend(weir_health::stall_findings(cluster, &facts).await);
    findings.extend(weir_health::balance_finding(cluster, &facts).await);
    findings.extend(crate::remote::report::findings(cluster, args, &facts).await);
    findings.sort();
    Ok(Health {
        healthy: findings.iter().all(|finding| finding.severity == Severity::Warning),
        brokers: facts.nodes.len(),
        topics: facts.topics.len(),
        partitions: facts.topics.iter().map(|topic| topic.partitions.len()).sum(),
        findings,
    })
}

async fn collect_facts(cluster: &Cluster, args: &ClusterArgs) -> Result<Facts, ToolError> {
    let facts = facts_of(cluster).await?;
    let reachable = facts
        .nodes
        .iter()
        .filter(|node| facts.disks.dirs.iter().any(|dir| dir.broker == node.id));
    // If HTTP is disabled, the other checks still run.
    let all = peer_links::fetch_statuses(args, reachable.filter(|_| facts.disks.are_of_nodes)).await?;
    let status = peer_links::merge_statuses(all);
    Ok(Facts { status, ..facts })
}
