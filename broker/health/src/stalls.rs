//! Health findings about stalled work and limits, as detected by each broker's watchdog.

use std::collections::BTreeSet;

use client::Cluster;

use crate::findings::broker_problem;
use crate::{Facts, Finding, Severity};

/// Queries each broker that is reachable according to `facts`. Ignores errors, which
/// [`table_findings`](crate::table_findings) reports.
pub async fn stall_findings(cluster: &Cluster, facts: &Facts) -> Vec<Finding> {
    let brokers: BTreeSet<i32> = facts.disks.dirs.iter().map(|dir| dir.broker).collect();
    let mut findings = Vec::new();
    for broker in brokers {
        for stall in cluster.stalls(broker).await.unwrap_or_default() {
            let detail = match stall.topic {
                Some(_) => format!("{} (on broker {broker})", stall.symptom),
                None => stall.symptom,
            };
            findings.push(Finding {
                severity: if stall.is_problem {
                    Severity::Problem
                } else {
                    Severity::Warning
                },
                cause: if stall.partitions.is_empty() {
                    String::new()
                } else {
                    detail.clone()
                },
                topic: stall.topic,
                partitions: stall.partitions,
                ..broker_problem(&stall.kind, broker, detail, stall.advice)
            });
        }
    }
    findings
}
