//! Health findings about tables: those that cannot be loaded or hide keys, and full table memory.

use std::collections::{BTreeMap, BTreeSet};

use client::Cluster;
use client::admin::TableProblem;

use crate::findings::broker_problem;
use crate::{Facts, Finding, Severity};

const MEMORY_ADVICE: &str = "raise weir.tables.memory.bytes and restart the broker, or delete rows, indexes or tables";
const RELOAD_ADVICE: &str = "fix the cause, then read the table to load it again; after running out of memory, loading is retried at most once a minute";

/// Queries each broker that is reachable according to `facts`.
pub async fn table_findings(cluster: &Cluster, facts: &Facts) -> Vec<Finding> {
    let brokers: BTreeSet<i32> = facts.disks.dirs.iter().map(|dir| dir.broker).collect();
    let mut findings = Vec::new();
    for broker in brokers {
        match cluster.table_problems(broker).await {
            Ok(problems) => findings.extend(to_findings(broker, problems)),
            Err(error) => {
                let detail = format!("the state of its tables is unknown: {error}");
                findings.push(broker_problem(
                    "broker_unreachable",
                    broker,
                    detail,
                    "check that the broker is running",
                ));
            }
        }
    }
    findings
}

/// One finding for each table, with the reason of its first partition.
fn to_findings(broker: i32, problems: Vec<TableProblem>) -> Vec<Finding> {
    let (mut findings, mut warnings) = (BTreeMap::new(), Vec::new());
    for TableProblem { partition, reason, .. } in problems {
        let Some((topic, index)) = partition else {
            findings.insert(None, broker_problem("table_memory_full", broker, reason, MEMORY_ADVICE));
            continue;
        };
        if index == TableProblem::MISPLACED_KEYS {
            let step = format!(
                "make kv.partitioner match the producers' partitioner; `weir kv skipped {topic}` lists the keys"
            );
            warnings.push(Finding {
                severity: Severity::Warning,
                topic: Some(topic),
                ..broker_problem("misplaced_keys", broker, format!("on broker {broker}, {reason}"), step)
            });
            continue;
        }
        if matches!(index, TableProblem::VIEW_STOPPED | TableProblem::VIEW_PAUSED) {
            let finding = view_finding(broker, &topic, index == TableProblem::VIEW_STOPPED, &reason);
            findings.entry(Some(topic)).or_insert(finding);
            continue;
        }
        let detail = format!("the table cannot be loaded on broker {broker}: {reason}");
        let finding = findings.entry(Some(topic.clone())).or_insert_with(|| Finding {
            topic: Some(topic),
            ..broker_problem("table_closed", broker, detail, RELOAD_ADVICE)
        });
        finding.partitions.push(index);
    }
    findings.into_values().chain(warnings).collect()
}

fn view_finding(broker: i32, view: &str, is_stopped: bool, reason: &str) -> Finding {
    let mut finding = match is_stopped {
        true => {
            let step = format!("recreate the view, or run `weir view resume {view} --accept-loss`");
            broker_problem("view_stopped", broker, format!("the view is stopped: {reason}"), step)
        }
        false => {
            let step = "fix the cause; the view then continues by itself";
            broker_problem("view_paused", broker, format!("the view is paused: {reason}"), step)
        }
    };
    finding.topic = Some(view.to_owned());
    finding
}
