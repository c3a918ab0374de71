//! The copier's part of a promotion: what the source's producers have left open is aborted, for no coordinator here knows of it.

use std::time::Duration;

use super::led_here;
use super::local::LocalPartition;
use crate::links::Link;
use crate::report::Report;

/// Between two looks while the link has partitions here, and after that.
const BUSY_INTERVAL: Duration = Duration::from_millis(20);
const IDLE_INTERVAL: Duration = Duration::from_millis(500);

/// Runs in the place of the copying.
pub(super) async fn run(link: &Link) {
    loop {
        let mut report = Report {
            is_promoted: true,
            ..Report::default()
        };
        for ((topic, index), led) in led_here(link, |_, _| true) {
            let topic = report.topics.entry(topic.to_string()).or_default();
            topic.settled.extend(settle(link, &led).then_some(index));
        }
        let is_idle = report.topics.is_empty();
        *link.report.lock() = report;
        tokio::time::sleep(if is_idle { IDLE_INTERVAL } else { BUSY_INTERVAL }).await;
    }
}

/// Whether a partition may take writes: no transaction is open in it, and no crash changes that.
fn settle(link: &Link, led: &LocalPartition) -> bool {
    let (partition, now_ms) = (&led.partition, link.node.clock().wall_ms());
    let end = partition.reader().end_offset();
    if partition.reader().is_in_transaction() {
        let markers = led.aborts().into_iter().zip(end..).map(|(marker, offset)| {
            let mut batch = marker.batch(now_ms);
            batch.header.base_offset = offset;
            batch
        });
        if let (1.., _) = led.append(&link.node, markers.collect()) {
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
