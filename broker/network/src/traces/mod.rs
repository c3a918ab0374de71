//! Traces of slow requests, for an OpenTelemetry collector: OTLP over HTTP.
//!
//! Invariant: no connection waits for the collector. Slow requests are sampled ([`sample`]) into a bounded queue, which
//! one task drains ([`export`]). Tracing is disabled unless `weir.traces.slow.ms` is set.
//!
//! Kafka requests carry no trace context, so each is its own trace, with a span per phase ([`request_timer`]).

mod config;
mod encode;
mod export;
mod request_timer;
mod sample;

#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::mpsc;
use weir_config::BrokerConfig;
use weir_metrics::{Collector, Kind, TextWriter};

use config::TraceConfig;
pub use config::TraceError;
use export::Exporter;
use request_timer::Trace;
use sample::Sampler;

/// Traces that wait to be sent; further ones are dropped.
const MAX_QUEUED: usize = 2048;

/// Samples and queues traces of slow requests.
#[derive(Debug)]
pub struct Traces {
    threshold: Duration,
    sampler: Mutex<Sampler>,
    queue: mpsc::Sender<Trace>,
    counts: Arc<TraceCounters>,
}

/// Slow requests by the outcome of their trace.
#[derive(Debug, Default)]
struct TraceCounters {
    sent: AtomicU64,
    not_sampled: AtomicU64,
    dropped: AtomicU64,
    failed: AtomicU64,
}

impl Traces {
    /// Starts the exporter task if tracing is enabled.
    pub fn start(config: &BrokerConfig, host_name: &str) -> Result<Option<Arc<Self>>, TraceError> {
        let variable = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
        let Some(config) = TraceConfig::new(config.settings(), config.node_id, host_name, variable)? else {
            return Ok(None);
        };
        let (traces, queued) = Traces::new(&config);
        tokio::spawn(Exporter::new(config, traces.counts.clone())?.run(queued));
        Ok(Some(traces))
    }

    fn new(config: &TraceConfig) -> (Arc<Self>, mpsc::Receiver<Trace>) {
        let (queue, queued) = mpsc::channel(MAX_QUEUED);
        let traces = Traces {
            threshold: config.threshold,
            sampler: Mutex::new(Sampler::new(config.ratio, config.per_second, Instant::now())),
            queue,
            counts: Arc::default(),
        };
        (Arc::new(traces), queued)
    }

    /// Queues the trace of a slow request, if it is sampled and the queue is not full.
    fn enqueue_if_sampled(&self, now: Instant, trace: impl FnOnce() -> Trace) {
        if !self.sampler.lock().sample(now, rand::random()) {
            self.counts.not_sampled.fetch_add(1, Relaxed);
        } else if self.queue.try_send(trace()).is_err() {
            self.counts.dropped.fetch_add(1, Relaxed);
        }
    }
}

impl Collector for Traces {
    fn collect(&self, out: &mut TextWriter) {
        let help = "Slow requests by the outcome of their trace.";
        out.family("weir_traces_total", Kind::Counter, help);
        for (outcome, count) in [
            ("sent", &self.counts.sent),
            ("not_sampled", &self.counts.not_sampled),
            ("dropped", &self.counts.dropped),
            ("failed", &self.counts.failed),
        ] {
            out.sample(&[("outcome", outcome)], count.load(Relaxed));
        }
    }
}
