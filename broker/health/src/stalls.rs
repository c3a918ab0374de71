//! Health findings about work that does not advance. Each broker's watchdog detects it.

use std::collections::BTreeSet;

use client::Cluster;

use crate::findings::broker_problem;
use crate::{Facts, Finding, Severity};

/// Asks each broker that has answered before. [`table_findings`](crate::table_findings) reports those that no longer do.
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
