//! Connections and the bytes that pass through them.

use metrics::{Counter, Gauge};

use super::instruments::Instruments;

/// Totals across all Kafka listeners.
#[derive(Debug)]
pub struct NetworkMetrics {
    pub bytes_in: Counter,
    pub bytes_out: Counter,
    /// Open connections.
    pub connections: Gauge,
    pub accepted: Counter,
    /// Connections closed at once because their address had `max.connections.per.ip` already.
    pub refused_per_ip: Counter,
    /// Failed `accept` calls (no descriptors left).
    pub accept_errors: Counter,
    /// Connections that we closed because of malformed or unsupported requests.
    pub closed_malformed: Counter,
    /// Connections that we closed after `connections.max.idle.ms`, or stuck within a frame.
    pub closed_idle: Counter,
    /// Times that a connection waited because `queued.max.request.bytes` was used up.
    pub budget_waits: Counter,
    /// Ranges of files that had to be read from the device before they could be sent.
    pub cold_reads: Counter,
    pub(super) instruments: Instruments,
}

impl Default for NetworkMetrics {
    fn default() -> Self {
        let mut instruments = Instruments::default();
        let connections = instruments.gauge("weir_connections", "Open connections.");
        let bytes_in = instruments.sharded_counter("weir_network_received_bytes_total", "Bytes read from clients.");
        let bytes_out = instruments.sharded_counter("weir_network_sent_bytes_total", "Bytes written to clients.");
        let mut counter = |name, help| instruments.counter(name, help, None);
        NetworkMetrics {
            bytes_in,
            bytes_out,
            connections,
            accepted: counter("weir_connections_accepted_total", "Connections accepted."),
            refused_per_ip: counter(
                "weir_connections_refused_per_ip_total",
                "Connections rejected by max.connections.per.ip.",
            ),
            accept_errors: counter("weir_accept_errors_total", "Failed accept calls."),
            closed_malformed: counter(
                "weir_connections_closed_malformed_total",
                "Connections closed because of an invalid request.",
            ),
            closed_idle: counter(
                "weir_connections_closed_idle_total",
                "Connections closed because they were idle or stalled within a frame.",
            ),
            budget_waits: counter(
                "weir_request_budget_waits_total",
                "Times a connection waited for request memory \
                (queued.max.request.bytes).",
            ),
            cold_reads: counter(
                "weir_fetch_cold_reads_total",
                "File ranges read into the page cache before being sent.",
            ),
            instruments,
        }
    }
}

#[cfg(any(test, feature = "test-support"))]
impl NetworkMetrics {
    /// The value of a counter.
    pub fn count(&self, name: &str) -> u64 {
        self.instruments.counter_value(name, None)
    }
}
