//! Weir's metrics, in the Prometheus text format.
//!
//! Invariant: a request costs a few atomic additions on per-thread [shards](Sharded); sums and text are computed at
//! scrape time. Event counters use handles from the `metrics` crate (`instruments`). Components that already track
//! their state (logs, groups) implement [`Collector`].
//!
//! Names are `weir_*`, in base units (seconds, bytes); counters end in `_total`. Kafka's names are optional (`kafka_names`).

#![forbid(unsafe_code)]

mod histogram;
mod instruments;
mod kafka_names;
mod limit_monitor;
mod limits;
mod network;
mod old_clients;
mod process;
mod quantiles;
mod requests;
mod sharded;
mod text;

use std::sync::Arc;

use parking_lot::RwLock;
use weir_wire::versions::APIS;

pub use histogram::Histogram;
pub use limit_monitor::{LimitMonitor, LimitReport};
pub use limits::{Effect, Limit, LimitCounters, Usage};
pub use network::NetworkMetrics;
pub use old_clients::{OldClients, RequestsByClient};
pub use process::anonymous_memory_bytes;
pub use requests::RequestMetrics;
pub use sharded::Sharded;
pub use text::{Kind, TextWriter};

/// Contributes metrics at scrape time.
pub trait Collector: Send + Sync {
    /// Writes the current values. Runs on an I/O thread, so it must not take a lock that requests wait for.
    fn collect(&self, out: &mut TextWriter);
}

/// All metrics of a node.
#[derive(Default)]
pub struct Metrics {
    /// Request counts and latencies per API.
    pub requests: RequestMetrics,
    /// Connections and bytes.
    pub network: NetworkMetrics,
    pub old_clients: OldClients,
    /// Shared with the request handlers.
    pub limits: Arc<LimitCounters>,
    collectors: RwLock<Vec<Arc<dyn Collector>>>,
}

impl std::fmt::Debug for Metrics {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Metrics")
            .field("collectors", &self.collectors.read().len())
            .finish_non_exhaustive()
    }
}

impl Metrics {
    /// Creates metrics that use existing limit counters.
    pub fn with_limits(limits: Arc<LimitCounters>) -> Self {
        Metrics {
            limits,
            ..Metrics::default()
        }
    }

    /// Adds a collector to all future scrapes. Two collectors must not write the same family.
    pub fn register(&self, collector: Arc<dyn Collector>) {
        self.collectors.write().push(collector);
    }

    /// Also exports metrics under Kafka's names.
    pub fn enable_kafka_names(&self) {
        self.requests
            .recent
            .get_or_init(|| APIS.iter().map(|_| Default::default()).collect());
    }

    /// Renders all metrics in the Prometheus text format.
    pub fn render(&self) -> String {
        let mut out = TextWriter::default();
        out.append_families(&instruments::render(&[
            &self.requests.instruments,
            &self.network.instruments,
            &self.limits.instruments,
        ]));
        self.requests.collect(&mut out);
        self.old_clients.collect(&mut out);
        process::collect(&mut out);
        let collectors = self.collectors.read().clone();
        for collector in collectors {
            collector.collect(&mut out);
        }
        let mut text = out.finish();
        if self.requests.recent.get().is_some() {
            text += &kafka_names::render(&text);
        }
        text
    }
}

#[cfg(test)]
mod tests;
