//! The copier's part of a promotion: aborts the transactions that the source's producers left open, since no local
//! coordinator knows them.

use std::time::Duration;

use super::led_partitions;
use super::local::LocalPartition;
use crate::links::Link;
use crate::report::Report;

/// The poll interval while this node still leads partitions of the link.
const BUSY_INTERVAL: Duration = Duration::from_millis(20);
const IDLE_INTERVAL: Duration = Duration::from_millis(500);

/// Runs instead of the copy loop after a promotion.
pub(super) async fn run(link: &Link) {
    loop {
        let mut report = Report {
            is_promoted: true,
            ..Report::default()
        };
        for ((topic, index), local) in led_partitions(link, |_, _| true) {
            let topic = report.topics.entry(topic.to_string()).or_default();
            topic.settled.extend(prepare_for_writes(link, &local).then_some(index));
        }
        let is_idle = report.topics.is_empty();
        *link.report.lock() = report;
        tokio::time::sleep(if is_idle { IDLE_INTERVAL } else { BUSY_INTERVAL }).await;
    }
}

/// Aborts open transactions and syncs the log. Returns true once that is durable and committed, so the partition may
/// accept writes.
fn prepare_for_writes(link: &Link, local: &LocalPartition) -> bool {
    let (partition, now_ms) = (&local.partition, link.node.clock().wall_ms());
    let end = partition.reader().end_offset();
    if partition.reader().is_in_transaction() {
        let markers = local.abort_markers().into_iter().zip(end..).map(|(marker, offset)| {
            let mut batch = marker.batch(now_ms);
            batch.header.base_offset = offset;
            batch
        });
        if let (1.., _) = local.append(&link.node, markers.collect()) {
            tracing::warn!(%partition, "aborted transactions that were open at the promotion");
        }
        return false;
    }
    if !partition.is_synced_to(end) {
        partition.sync_soon();
        return false;
    }
    partition.reader().committed() >= end
}
