//! Metrics of the write-ahead rings, summed over the log directories.

use std::sync::atomic::{AtomicU64, Ordering};

use node::{Node, RingCounters};
use weir_metrics::TextWriter;

pub(super) fn collect(node: &Node, out: &mut TextWriter) {
    let dirs = node.log_dirs();
    let sum = |of: fn(&RingCounters) -> &AtomicU64| -> u64 {
        let values = dirs.iter().map(|dir| of(dir.ring_counters()).load(Ordering::Relaxed));
        values.sum()
    };
    let help = "Flushes written to a write-ahead ring.";
    out.counter("weir_ring_writes_total", help, sum(|it| &it.writes));
    let help = "Bytes written to write-ahead rings.";
    out.counter("weir_ring_written_bytes_total", help, sum(|it| &it.bytes));
    let help = "Flushes too large for the write-ahead ring.";
    out.counter("weir_ring_bypassed_total", help, sum(|it| &it.bypassed));
    let help = "Flushes that found the write-ahead ring full.";
    out.counter("weir_ring_full_total", help, sum(|it| &it.refused));
    let usages = dirs.iter().filter_map(|dir| dir.ring_usage());
    let (used, size) = usages.fold((0, 0), |sum, usage| (sum.0 + usage.0, sum.1 + usage.1));
    let help = "Bytes in use in the write-ahead rings.";
    out.gauge("weir_ring_used_bytes", help, used as f64);
    let help = "Total size of the write-ahead rings; 0 if there are none.";
    out.gauge("weir_ring_size_bytes", help, size as f64);
}
