//! Metrics of all groups.
//!
//! Housekeeping takes a snapshot every few seconds, so that a scrape neither walks the groups nor waits for other nodes.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::{Coordinators, LagSample, Service, transactions};
use crate::group::GroupMetrics;
use weir_metrics::{Collector, Kind, TextWriter, Usage};

/// Metric values at one point in time.
#[derive(Debug, Default)]
pub(super) struct Snapshot {
    sum: GroupMetrics,
    transactions: transactions::Stats,
}

impl Coordinators {
    /// How much of each limit of the coordinators is in use.
    pub fn limit_usages(&self) -> [Usage; 5] {
        let groups = &self.settings.groups;
        [
            self.groups.usage(),
            self.transactions.usage(),
            self.shares.usage(),
            groups.member_memory.usage(),
            groups.offset_memory.usage(),
        ]
    }

    pub(super) fn take_snapshot(&self) {
        let mut sum = self.group_events.totals();
        for coordinator in self.groups.all() {
            coordinator.with_shard(|shard| shard.add_gauges_to(&mut sum));
        }
        let transactions = transactions::Stats::collect(&self.transactions);
        self.snapshot.store(Arc::new(Snapshot { sum, transactions }));
        if let Some(node) = self.node.upgrade()
            && let Err(unsent) = self.incomplete_lag.send(LagSample::take(self, &node))
        {
            self.lag.store(Arc::new(unsent.0));
        }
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
        let (mut serving, mut loading, mut closed) = (0, 0, 0);
        self.groups.for_each(|coordinator| match coordinator.service() {
            Service::Serving => serving += 1,
            Service::Loading => loading += 1,
            Service::Closed(_) => closed += 1,
            Service::Elsewhere => {}
        });
        out.family(
            "weir_group_coordinators",
            Kind::Gauge,
            "Group coordinators, one per partition of __consumer_offsets, by state.",
        );
        for (state, count) in [("serving", serving), ("loading", loading), ("closed", closed)] {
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
        self.lag.load().write(out);
        snapshot.transactions.write(out);
    }
}
