//! Requests of clients that have quotas: what they use is counted, the answer says how long to pause, and the connection is not read
//! for that long (KIP-219).
//!
//! A produce counts when it arrives, so that the next one waits already; with acks=0 the pause is all that its client notices. Time is
//! what threads spend on a request, without its waits. Fetches ask before they answer, and changes of topics before they are made
//! ([`mutations`]).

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
use super::group_response::detached;

impl Context {
    /// The client of this request, if it has any quota.
    pub(super) fn metered(&self, request: &Request) -> Option<Client> {
        let client_id = request.header.client_id.as_deref().unwrap_or_default();
        // That is asked before a login, too, when everybody is anonymous.
        let is_known =
            |_: &Client| !request.header.api.is(ApiKey::ApiVersions) || request.connection.shown.get().is_some();
        self.quotas
            .of(request.connection.identity(), client_id)
            .filter(is_known)
    }
}

/// Has a request handled, and counts it.
pub(super) fn meter(client: Client, request: Request, handle: impl FnOnce(Request) -> Outcome) -> Outcome {
    let mut meter = Meter {
        client,
        header: detached(&request.header),
        connection: request.connection.clone(),
        worked: Duration::ZERO,
        pause_ms: 0,
    };
    if request.header.api.is(ApiKey::Produce) {
        meter.pause_ms = meter.client.charge(Kind::Produce, request.body.len() as f64);
        meter.mute(meter.pause_ms);
    }
    let outcome = meter.time(|| handle(request));
    meter.follow(outcome)
}

/// A request on its way to its answer.
struct Meter {
    client: Client,
    header: RequestHeader,
    connection: Arc<ConnectionInfo>,
    worked: Duration,
    /// The pause that began when it arrived.
    pause_ms: u64,
}

impl Meter {
    fn follow(mut self, outcome: Outcome) -> Outcome {
        match outcome {
            Outcome::Ready(mut response) => {
                let mut pause_ms = self.client.charge(Kind::Request, self.worked.as_secs_f64() * 100.0);
                if self.header.api.is(ApiKey::ShareFetch) {
                    pause_ms = pause_ms.max(self.client.charge(Kind::Consume, response.len() as f64));
                }
                let told = response.throttle(&self.header, pause_ms.max(self.pause_ms));
                if told > self.pause_ms {
                    self.mute(told);
                }
                Outcome::Ready(response)
            }
            Outcome::Later(later) => Outcome::later(self.wait(later)),
            Outcome::Detached(later) => Outcome::detached(self.wait(later)),
            Outcome::Large(build) => Outcome::large(move || {
                let outcome = self.time(build);
                self.follow(outcome)
            }),
            Outcome::Silent | Outcome::Close(_) => outcome,
        }
    }

    async fn wait(mut self, mut later: Pin<Box<dyn Future<Output = Outcome> + Send>>) -> Outcome {
        let outcome = poll_fn(|cx| self.time(|| later.as_mut().poll(cx))).await;
        self.follow(outcome)
    }

    fn time<T>(&mut self, work: impl FnOnce() -> T) -> T {
        let begun = Instant::now();
        let done = work();
        self.worked += begun.elapsed();
        done
    }

    fn mute(&self, pause_ms: u64) {
        if pause_ms > 0 {
            let pause_ms = pause_ms.min(i32::MAX as u64);
            self.connection.muting.ask(Duration::from_millis(pause_ms));
        }
    }
}
