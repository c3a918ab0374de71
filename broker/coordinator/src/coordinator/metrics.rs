//! Metrics of all groups.
//!
//! Housekeeping takes a snapshot every few seconds, so that a scrape takes no lock that requests need. Only the high
//! watermarks for the lag are read at scrape time. At most [`MAX_SERIES`] partitions get offset and lag series; a
//! separate gauge counts the rest.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::{Coordinators, Service, share_lag, transactions};
use crate::group::{GroupMetrics, Shard};
use weir_metrics::{Collector, Kind, TextWriter};

/// Maximum number of (group, partition) pairs with their own series.
const MAX_SERIES: usize = 10_000;

/// Metric values at one point in time.
#[derive(Debug, Default)]
pub(super) struct Snapshot {
    sum: GroupMetrics,
    offsets: Vec<CommittedOffsetSample>,
    transactions: transactions::Stats,
    shares: share_lag::Stats,
}

#[derive(Debug)]
struct CommittedOffsetSample {
    group: Arc<str>,
    topic: Arc<str>,
    partition: i32,
    offset: i64,
}

impl Snapshot {
    fn add(&mut self, shard: &Shard) {
        shard.add_metrics_to(&mut self.sum);
        let remaining = MAX_SERIES - self.offsets.len();
        let committed = |(group, topic, partition, offset): (&str, &str, i32, i64)| CommittedOffsetSample {
            group: group.into(),
            topic: topic.into(),
            partition,
            offset,
        };
        self.offsets
            .extend(shard.committed_offsets().take(remaining).map(committed));
    }
}

impl Coordinators {
    pub(super) fn take_snapshot(&self) {
        let mut snapshot = Snapshot::default();
        for coordinator in self.groups.all() {
            coordinator.with_shard(|shard| snapshot.add(shard));
        }
        snapshot.transactions = transactions::Stats::collect(&self.transactions);
        snapshot.shares = share_lag::Stats::collect(&self.shares, MAX_SERIES);
        self.snapshot.store(Arc::new(snapshot));
    }

    fn collect_offsets(&self, snapshot: &Snapshot, out: &mut TextWriter) {
        let Some(node) = self.node.upgrade() else { return };
        snapshot.shares.write(&node, out);
        let mut family = |name, help, value: &dyn Fn(&CommittedOffsetSample) -> Option<i64>| {
            out.family(name, Kind::Gauge, help);
            for (it, value) in snapshot.offsets.iter().filter_map(|it| Some((it, value(it)?))) {
                let index = it.partition.to_string();
                out.sample(
                    &[("group", &it.group), ("topic", &it.topic), ("partition", &index)],
                    value,
                );
            }
        };
        let help = "Offset that a group has committed for a partition.";
        family("weir_group_committed_offset", help, &|it| Some(it.offset));
        let help = "Records between a group's committed offset and the high watermark.";
        family("weir_group_lag", help, &|it| {
            let local = node.topics().partition(&it.topic, it.partition)?;
            Some(local.reader().high_watermark().offset.saturating_sub(it.offset).max(0))
        });
    }
}

impl Collector for Coordinators {
    fn collect(&self, out: &mut TextWriter) {
        let snapshot = self.snapshot.load_full();
        let sum = &snapshot.sum;
        out.family("weir_groups", Kind::Gauge, "Consumer groups by state.");
        for (state, count) in [
            ("Empty", sum.groups.empty),
            ("PreparingRebalance", sum.groups.preparing_rebalance),
            ("CompletingRebalance", sum.groups.completing_rebalance),
            ("NotReady", sum.groups.not_ready),
            ("Assigning", sum.groups.assigning),
            ("Reconciling", sum.groups.reconciling),
            ("Stable", sum.groups.stable),
        ] {
            out.sample(&[("state", state)], count);
        }
        out.family("weir_groups_by_type", Kind::Gauge, "Groups by protocol.");
        out.sample(
            &[("type", "classic")],
            sum.groups.all() - sum.consumer_groups - sum.share_groups.all() - sum.streams_groups,
        );
        out.sample(&[("type", "consumer")], sum.consumer_groups);
        out.sample(&[("type", "share")], sum.share_groups.all());
        out.sample(&[("type", "streams")], sum.streams_groups);
        out.family("weir_share_groups", Kind::Gauge, "Share groups by state.");
        out.sample(&[("state", "Empty")], sum.share_groups.empty);
        out.sample(&[("state", "Stable")], sum.share_groups.stable);
        let not_serving = self.groups.not_serving();
        let closed = not_serving
            .iter()
            .filter(|(_, service)| *service != Service::Loading)
            .count();
        out.family(
            "weir_group_coordinators",
            Kind::Gauge,
            "Group coordinators, one per partition of __consumer_offsets, by state.",
        );
        for (state, count) in [
            ("serving", self.groups.all().len().saturating_sub(not_serving.len())),
            ("loading", not_serving.len() - closed),
            ("closed", closed),
        ] {
            out.sample(&[("state", state)], count);
        }
        let gauges = [
            ("weir_group_members", "Members of all groups.", sum.members),
            (
                "weir_group_member_bytes",
                "Memory used by the members of all groups, in bytes.",
                self.settings.groups.member_memory.used(),
            ),
            ("weir_group_offsets", "Committed offsets of all groups.", sum.offsets),
            (
                "weir_group_pending_appends",
                "Batches of group records that are not committed yet.",
                sum.pending_appends,
            ),
            (
                "weir_group_series_left_out",
                "Committed offsets without their own series, because of the series limit.",
                sum.offsets.saturating_sub(MAX_SERIES),
            ),
        ];
        for (name, help, value) in gauges {
            out.single(name, Kind::Gauge, help, value);
        }
        let counters = [
            (
                "weir_group_rebalances_total",
                "Completed rebalances.",
                sum.completed_rebalances_total,
            ),
            (
                "weir_group_epochs_total",
                "Epoch bumps of consumer and streams groups, after member or topic changes.",
                sum.consumer_epochs_total + sum.streams_epochs_total,
            ),
            (
                "weir_share_group_epochs_total",
                "Epoch bumps of share groups, after member, topic or state changes.",
                sum.share_epochs_total,
            ),
            (
                "weir_group_offset_commits_total",
                "Offsets committed by clients.",
                sum.offset_commits_total,
            ),
            (
                "weir_group_offset_expirations_total",
                "Offsets that expired.",
                sum.offset_expirations_total,
            ),
            (
                "weir_group_offset_deletions_total",
                "Offsets deleted by clients.",
                sum.offset_deletions_total,
            ),
            (
                "weir_group_failed_appends_total",
                "Appends of group records that failed.",
                sum.failed_appends_total,
            ),
        ];
        for (name, help, value) in counters {
            out.single(name, Kind::Counter, help, value);
        }
        out.single(
            "weir_group_skipped_records_total",
            Kind::Counter,
            "Group records skipped during loading because they could not be decoded.",
            self.groups.context.skipped_records.load(Ordering::Relaxed),
        );
        self.collect_offsets(&snapshot, out);
        snapshot.transactions.write(out);
    }
}
