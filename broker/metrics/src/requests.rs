//! Requests by API: how many, how many failed, how long from their last byte to their answer's first.

use std::time::Duration;

use metrics::Counter;

use super::histogram::Histogram;
use super::instruments::Instruments;
use super::text::{Kind, TextWriter};
use weir_wire::versions::{API_COUNT, APIS, ApiSpec};

#[derive(Debug)]
struct ApiMetrics {
    latency: Histogram,
    errors: Counter,
}

/// Of all APIs that are served.
#[derive(Debug)]
pub struct RequestMetrics {
    /// By position in [`APIS`].
    apis: [ApiMetrics; API_COUNT],
    pub(super) instruments: Instruments,
}

impl Default for RequestMetrics {
    fn default() -> Self {
        let mut instruments = Instruments::default();
        let mut of_api = |api: &ApiSpec| ApiMetrics {
            latency: Histogram::default(),
            errors: instruments.counter(
                "weir_request_errors_total",
                "Requests answered with an error code at some level.",
                Some(("api", api.name)),
            ),
        };
        RequestMetrics {
            apis: std::array::from_fn(|i| of_api(&APIS[i])),
            instruments,
        }
    }
}

impl RequestMetrics {
    /// Counts one answered request of the API at this position of [`APIS`].
    pub fn answered(&self, api: usize, failed: bool, took: Duration) {
        let Some(metrics) = self.apis.get(api) else { return };
        metrics.latency.observe(took);
        if failed {
            metrics.errors.increment(1);
        }
    }

    pub(super) fn collect(&self, out: &mut TextWriter) {
        let named = || APIS.iter().zip(&self.apis).map(|(api, metrics)| (api.name, metrics));
        out.family("weir_requests_total", Kind::Counter, "Requests answered.");
        for (name, metrics) in named() {
            out.sample(&[("api", name)], metrics.latency.count());
        }
        out.family(
            "weir_request_duration_seconds",
            Kind::Histogram,
            "From a request's last byte to its answer.",
        );
        // An API that nobody has called yet would add eighteen lines of zeroes.
        for (name, metrics) in named().filter(|(_, metrics)| metrics.latency.count() > 0) {
            out.histogram(&[("api", name)], &metrics.latency);
        }
    }
}
