//! Metrics of the write-ahead rings, summed over the log directories.

use std::sync::atomic::{AtomicU64, Ordering};

use node::{Node, RingCounters};
use weir_metrics::TextWriter;

pub(super) fn collect(node: &Node, out: &mut TextWriter) {
    let dirs = node.log_dirs();
    let mut counter = |name: &'static str, help: &str, of: fn(&RingCounters) -> &AtomicU64| {
        let sum: u64 = dirs
            .iter()
            .map(|dir| of(dir.ring_counters()).load(Ordering::Relaxed))
            .sum();
        out.counter(name, help, sum as f64);
    };
    counter(
        "weir_ring_writes_total",
        "Flushes written to a write-ahead ring.",
        |it| &it.writes,
    );
    counter(
        "weir_ring_written_bytes_total",
        "Bytes written to write-ahead rings.",
        |it| &it.bytes,
    );
    counter(
        "weir_ring_bypassed_total",
        "Flushes too large for the write-ahead ring.",
        |it| &it.bypassed,
    );
    counter(
        "weir_ring_full_total",
        "Flushes that found the write-ahead ring full.",
        |it| &it.refused,
    );
    let usages = dirs.iter().filter_map(|dir| dir.ring_usage());
    let (used, size) = usages.fold((0, 0), |sum, usage| (sum.0 + usage.0, sum.1 + usage.1));
    let help = "Bytes in use in the write-ahead rings.";
    out.gauge("weir_ring_used_bytes", help, used as f64);
    let help = "Total size of the write-ahead rings; 0 if there are none.";
    out.gauge("weir_ring_size_bytes", help, size as f64);
}
