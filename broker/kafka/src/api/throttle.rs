//! Enforces client quotas: charges each request, reports the throttle time in the response, and mutes the connection
//! for that long (KIP-219).
//!
//! A Produce is charged on arrival, so the next one is already delayed; with acks=0 the client notices only the muting.
//! Request time is thread time, excluding waits. Fetches check their quota before responding, and topic changes before
//! they are applied ([`mutations`]).

pub(super) mod mutations;

#[cfg(test)]
mod tests;

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use kafka_protocol::messages::ApiKey;
use security::quota::Kind;
use weir_network::connection::{ConnectionInfo, Outcome, Request};
use weir_network::quotas::Client;
use weir_wire::RequestHeader;

use super::Context;
use super::group_response::without_client_id;

impl Context {
    /// The client of this request, if it has any quota.
    pub(super) fn quota_client(&self, request: &Request) -> Option<Client> {
        let client_id = request.header.client_id.as_deref().unwrap_or_default();
        // ApiVersions is also sent before authentication, when every client is anonymous.
        let is_known =
            |_: &Client| !request.header.api.is(ApiKey::ApiVersions) || request.connection.shown.get().is_some();
        self.quotas
            .of(request.connection.identity(), client_id)
            .filter(is_known)
    }
}

/// Handles a request and charges it to the client's quotas.
pub(super) fn handle_with_quotas(client: Client, request: Request, handle: impl FnOnce(Request) -> Outcome) -> Outcome {
    let mut meter = QuotaMeter {
        client,
        header: without_client_id(&request.header),
        connection: request.connection.clone(),
        busy_time: Duration::ZERO,
        pause_ms: 0,
    };
    if request.header.api.is(ApiKey::Produce) {
        meter.pause_ms = meter.client.charge(Kind::Produce, request.body.len() as f64);
        meter.mute_connection(meter.pause_ms);
    }
    let outcome = meter.measure_busy_time(|| handle(request));
    meter.charge_outcome(outcome)
}

/// Tracks the quota usage of one request until its response.
struct QuotaMeter {
    client: Client,
    header: RequestHeader,
    connection: Arc<ConnectionInfo>,
    busy_time: Duration,
    /// The throttle time that started when the request arrived.
    pause_ms: u64,
}

impl QuotaMeter {
    fn charge_outcome(mut self, outcome: Outcome) -> Outcome {
        match outcome {
            Outcome::Ready(mut response) => {
                let mut pause_ms = self.client.charge(Kind::Request, self.busy_time.as_secs_f64() * 100.0);
                if self.header.api.is(ApiKey::ShareFetch) {
                    pause_ms = pause_ms.max(self.client.charge(Kind::Consume, response.len() as f64));
                }
                let reported_ms = response.throttle(&self.header, pause_ms.max(self.pause_ms));
                if reported_ms > self.pause_ms {
                    self.mute_connection(reported_ms);
                }
                Outcome::Ready(response)
            }
            Outcome::Later(later) => Outcome::later(self.await_and_charge(later)),
            Outcome::Detached(later) => Outcome::detached(self.await_and_charge(later)),
            Outcome::Large(build) => Outcome::large(move || {
                let outcome = self.measure_busy_time(build);
                self.charge_outcome(outcome)
            }),
            Outcome::Silent | Outcome::Close(_) => outcome,
        }
    }

    async fn await_and_charge(mut self, mut later: Pin<Box<dyn Future<Output = Outcome> + Send>>) -> Outcome {
        let outcome = poll_fn(|cx| self.measure_busy_time(|| later.as_mut().poll(cx))).await;
        self.charge_outcome(outcome)
    }

    fn measure_busy_time<T>(&mut self, work: impl FnOnce() -> T) -> T {
        let begun = Instant::now();
        let done = work();
        self.busy_time += begun.elapsed();
        done
    }

    fn mute_connection(&self, pause_ms: u64) {
        if pause_ms > 0 {
            let pause_ms = pause_ms.min(i32::MAX as u64);
            self.connection.mute_request.mute(Duration::from_millis(pause_ms));
        }
    }
}
