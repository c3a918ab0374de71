//! Request counts, errors and latency per API. Latency runs from a request's last byte until its response is queued for
//! sending.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use metrics::Counter;

use super::histogram::Histogram;
use super::instruments::Instruments;
use super::kafka_names::request_labels;
use super::quantiles::RecentDurations;
use super::sharded::Sharded;
use super::text::{Kind, TextWriter};
use weir_wire::versions::{API_COUNT, APIS, ApiSpec};
use weir_wire::{ErrorCode, Response};

/// Counters for the error codes from −1 on. Kafka's highest is 136.
const ERROR_SLOTS: usize = 256;
/// The quantiles of Kafka's histograms, and their labels from the JMX exporter.
const QUANTILES: [f64; 6] = [0.5, 0.75, 0.95, 0.98, 0.99, 0.999];
const QUANTILE_LABELS: [&str; 6] = ["0.50", "0.75", "0.95", "0.98", "0.99", "0.999"];

#[derive(Debug)]
pub struct RequestMetrics {
    /// All arrays are indexed like [`APIS`].
    latencies: Sharded<[Histogram; API_COUNT]>,
    errors: [Counter; API_COUNT],
    /// Allocated at an API's first error.
    error_codes: [OnceLock<Box<[AtomicU64; ERROR_SLOTS]>>; API_COUNT],
    /// Set if Kafka's names are enabled.
    pub(super) recent: OnceLock<Box<[RecentDurations]>>,
    pub(super) instruments: Instruments,
}

impl Default for RequestMetrics {
    fn default() -> Self {
        let mut instruments = Instruments::default();
        let mut errors_of = |api: &ApiSpec| {
            instruments.counter(
                "weir_request_errors_total",
                "Requests whose response has an error code at any level.",
                Some(("api", api.name)),
            )
        };
        RequestMetrics {
            latencies: Sharded::per_thread(|| std::array::from_fn(|_| Histogram::default())),
            errors: std::array::from_fn(|i| errors_of(&APIS[i])),
            error_codes: [const { OnceLock::new() }; API_COUNT],
            recent: OnceLock::new(),
            instruments,
        }
    }
}

impl RequestMetrics {
    /// Records a completed request. `api` is an index into [`APIS`].
    pub fn answered(&self, api: usize, failed: bool, took: Duration) {
        let Some(latency) = self.latencies.local().get(api) else {
            return;
        };
        latency.observe(took);
        if let Some(recent) = self.recent.get() {
            recent[api].observe(took);
        }
        if failed {
            self.errors[api].increment(1);
        }
    }

    /// Counts the error codes of a response that [has failed](Response::has_failed). `version` is the request's.
    #[cold]
    pub fn count_error_codes(&self, api: usize, version: i16, response: &Response) {
        let Some(counts) = self.error_codes.get(api) else {
            return;
        };
        let counts = counts.get_or_init(|| Box::new([const { AtomicU64::new(0) }; ERROR_SLOTS]));
        response.for_each_error(&APIS[api], version, &mut |code| {
            // Any other code counts as UNKNOWN_SERVER_ERROR.
            let count = counts.get(code.wrapping_add(1) as usize).unwrap_or(&counts[0]);
            count.fetch_add(1, Relaxed);
        });
    }

    pub(super) fn collect(&self, out: &mut TextWriter) {
        let latencies: [Histogram; API_COUNT] = std::array::from_fn(|api| {
            let sum = Histogram::default();
            self.latencies.iter().for_each(|shard| sum.add(&shard[api]));
            sum
        });
        let named = || APIS.iter().map(|api| api.name).zip(&latencies);
        out.family("weir_requests_total", Kind::Counter, "Requests completed.");
        for (name, latency) in named() {
            out.sample(&[("api", name)], latency.count());
        }
        let help = "Request latency, from the last byte of the request to its response.";
        out.family("weir_request_duration_seconds", Kind::Histogram, help);
        // Skip unused APIs, which would each add a whole histogram of zeroes.
        for (name, latency) in named().filter(|(_, latency)| latency.count() > 0) {
            out.histogram(&[("api", name)], latency);
        }
        self.collect_error_codes(out);
        self.collect_quantiles(out);
    }

    fn collect_error_codes(&self, out: &mut TextWriter) {
        let help = "Error codes in responses: one for each partition, topic or other item that has one.";
        out.family("weir_response_errors_total", Kind::Counter, help);
        for (api, counts) in APIS.iter().zip(&self.error_codes) {
            let Some(counts) = counts.get() else { continue };
            for (code, count) in (-1..).zip(counts.iter()) {
                if let count @ 1.. = count.load(Relaxed) {
                    out.sample(&[("api", api.name), ("error", &ErrorCode(code).to_string())], count);
                }
            }
        }
    }

    fn collect_quantiles(&self, out: &mut TextWriter) {
        let Some(recent) = self.recent.get() else { return };
        let help = "Quantiles of recent request latency in milliseconds, without the time to send the response.";
        out.family("kafka_network_requestmetrics_totaltimems", Kind::Gauge, help);
        for (api, recent) in APIS.iter().zip(recent) {
            let values = recent.quantiles_ms(QUANTILES, Instant::now());
            for (quantile, ms) in QUANTILE_LABELS.iter().zip(values.iter().flatten()) {
                request_labels(api.name).for_each(|it| out.sample(&[("request", it), ("quantile", quantile)], ms));
            }
        }
    }
}
