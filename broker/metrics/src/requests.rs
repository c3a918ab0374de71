//! Request counts, errors and latency per API. Latency runs from a request's last byte until its response is queued for
//! sending.

use std::time::Duration;

use metrics::Counter;

use super::histogram::Histogram;
use super::instruments::Instruments;
use super::sharded::Sharded;
use super::text::{Kind, TextWriter};
use weir_wire::versions::{API_COUNT, APIS, ApiSpec};

#[derive(Debug)]
pub struct RequestMetrics {
    /// Both arrays are indexed like [`APIS`].
    latencies: Sharded<[Histogram; API_COUNT]>,
    errors: [Counter; API_COUNT],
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
        if failed {
            self.errors[api].increment(1);
        }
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
    }
}
