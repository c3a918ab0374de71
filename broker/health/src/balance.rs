//! The health finding about a cluster whose brokers have very different loads.

use client::Cluster;
use node::metadata::rebalance::{BrokerChange, Preview, Query, Share};

use crate::findings::new_finding;
use crate::{Facts, Finding, Severity, human_bytes};

/// Asks the controller for a rebalance preview, because the controller also knows tie-breakers, racks and disk space.
/// Returns `None` if there is no preview, or if a rebalance is running or automatic.
pub async fn balance_finding(cluster: &Cluster, facts: &Facts) -> Option<Finding> {
    let has_controller = facts
        .status
        .as_ref()
        .map_or(facts.controller, |it| it.controller)
        .is_some();
    if !facts.disks.are_of_nodes || !facts.disks.silent.is_empty() || !has_controller {
        return None;
    }
    let report = cluster.query_rebalance(Query::Summary).await.ok()??;
    let is_handled = report.continuous || report.job.is_some_and(|job| job.is_running());
    let preview = report.preview.filter(|preview| preview.lopsided && !is_handled)?;
    let step = "run `weir cluster rebalance --dry-run` to see the plan, then `weir cluster rebalance`";
    let detail = describe_imbalance(&preview);
    Some(new_finding(Severity::Warning, "unbalanced", None, detail, step))
}

fn describe_imbalance(preview: &Preview) -> String {
    let is_active = |broker: &&BrokerChange| broker.state == "active";
    let range = |of: fn(&Share) -> u64, show: fn(u64) -> String| {
        let all = || preview.brokers.iter().filter(is_active).map(|it| of(&it.before));
        format!(
            "{} to {}",
            show(all().min().unwrap_or(0)),
            show(all().max().unwrap_or(0))
        )
    };
    format!(
        "brokers hold {} replicas and {}, and lead {} partitions",
        range(|it| it.replicas, |count| count.to_string()),
        range(|it| it.bytes, human_bytes),
        range(|it| it.leaders, |count| count.to_string()),
    )
}
