//! Metrics of the write-ahead rings, summed over the log directories.

use std::sync::atomic::{AtomicU64, Ordering};

use node::{Node, RingCounters};
use weir_metrics::{Kind, TextWriter};

pub(super) fn collect(node: &Node, out: &mut TextWriter) {
    let dirs = node.log_dirs();
    let mut counter = |name: &'static str, help: &str, of: fn(&RingCounters) -> &AtomicU64| {
        let sum: u64 = dirs
            .iter()
            .map(|dir| of(dir.ring_counters()).load(Ordering::Relaxed))
            .sum();
        out.single(name, Kind::Counter, help, sum as f64);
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
    out.single(
        "weir_ring_used_bytes",
        Kind::Gauge,
        "Bytes in use in the write-ahead rings.",
        used as f64,
    );
    out.single(
        "weir_ring_size_bytes",
        Kind::Gauge,
        "Total size of the write-ahead rings; 0 if there are none.",
        size as f64,
    );
}
