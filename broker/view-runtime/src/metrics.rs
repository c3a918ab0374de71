//! The metrics of the view partitions that this broker leads.

use std::sync::Arc;
use std::time::Duration;

use weir_metrics::{Collector, Kind, TextWriter};
use weir_view::{PartitionStatus, ViewState};

use super::Views;
use super::replica::Replica;
use super::rpc::Query;

const SOURCE_ENDS_INTERVAL: Duration = Duration::from_secs(5);

impl Views {
    /// Asks the source's leaders for their end offsets, which a paused or stopped view does not learn from its pulls.
    pub(super) async fn track_sources_of_halted_views(self: Arc<Self>) {
        loop {
            tokio::time::sleep(SOURCE_ENDS_INTERVAL).await;
            let mut halted = self.led_partitions();
            halted.retain(|(_, status)| is_halted(status));
            halted.dedup_by_key(|(replica, _)| replica.view.id);
            for (replica, _) in halted {
                let view = &replica.view;
                let Ok(source) = view.source(&self.node.image()) else {
                    continue;
                };
                let partitions = Vec::from_iter(0..source.partitions.len() as i32);
                let ends = self
                    .query_leaders::<i64>(view, (&source, &partitions), Query::Ends)
                    .await;
                let known = (0..)
                    .zip(ends)
                    .filter_map(|(partition, end)| Some((partition, end.ok()?)));
                view.source_ends.lock().extend(known);
            }
        }
    }
}

impl Collector for Views {
    fn collect(&self, out: &mut TextWriter) {
        let (led, now_ms) = (self.led_partitions(), self.now_ms());
        if led.is_empty() {
            return;
        }
        let each = |out: &mut TextWriter, more: &[(&str, &str)], value: &dyn Fn(&PartitionStatus, i64) -> i64| {
            for (replica, status) in &led {
                let partition = replica.partition.id.partition.to_string();
                let labels = [&[("view", &*replica.view.name), ("partition", &partition)], more].concat();
                out.sample(&labels, value(status, lag_offsets(replica, status)));
            }
        };
        let help = "Committed source offsets that a view partition has not read, as of the last response of the source's leaders.";
        out.family("weir_view_lag_offsets", Kind::Gauge, help);
        each(out, &[], &|_, lag| lag);
        let help = "Seconds since a view partition was last caught up with its source; 0 if it is running without lag.";
        out.family("weir_view_lag_seconds", Kind::Gauge, help);
        each(out, &[], &|status, lag| match (status.state(), lag) {
            (ViewState::Running, 0) => 0,
            _ => status.seconds_behind(now_ms),
        });
        let help = "Invalid source records that a view partition has skipped since the view was created.";
        out.family("weir_view_skipped_total", Kind::Counter, help);
        each(out, &[], &|status, _| {
            status.checkpoint.as_ref().map_or(0, |it| it.skipped as i64)
        });
        let help = "Source records that a view partition has dropped because their window had expired.";
        out.family("weir_view_late_total", Kind::Counter, help);
        each(out, &[], &|status, _| {
            status.checkpoint.as_ref().map_or(0, |it| it.late as i64)
        });
        let help = "1 for the state of a view partition: building, running, paused or stopped.";
        out.family("weir_view_state", Kind::Gauge, help);
        for state in ViewState::ALL.into_iter().filter(|it| *it != ViewState::Unavailable) {
            each(out, &[("state", state.name())], &|status, _| {
                (status.state() == state).into()
            });
        }
    }
}

fn is_halted(status: &PartitionStatus) -> bool {
    matches!(status.state(), ViewState::Paused | ViewState::Stopped)
}

fn lag_offsets(replica: &Replica, status: &PartitionStatus) -> i64 {
    let at_last_pull = replica.report.borrow().lag_offsets;
    if !is_halted(status) {
        return at_last_pull;
    }
    let next = |partition| status.checkpoint.as_ref().map_or(0, |it| it.next_offset(partition));
    let ends = replica.view.source_ends.lock();
    at_last_pull.max(
        ends.iter()
            .map(|(partition, end)| (end - next(*partition)).max(0))
            .sum(),
    )
}
