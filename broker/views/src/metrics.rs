//! The metrics of the view partitions that this broker leads.

use weir_metrics::{Collector, Kind, TextWriter};
use weir_view::{PartitionStatus, ViewState};

use super::Views;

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
                out.sample(&labels, value(status, replica.report.borrow().lag_offsets));
            }
        };
        let help = "Committed source offsets that a view partition had not read at its last pull.";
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
