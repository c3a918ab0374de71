//! Requests from old clients, by client id, API and version.
//!
//! Invariant: clients choose their ids, so the length and number of ids are bounded. A series is never dropped, because
//! replacing them would create unlimited series in Prometheus.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::{Kind, TextWriter};

/// Beyond this many series with one outcome, new client ids are counted as [`OTHER_CLIENTS`].
const MAX_NAMED_SERIES: usize = 100;
const OTHER_CLIENTS: &str = "(other)";
const MAX_CLIENT_ID_CHARS: usize = 100;
/// The minimum interval between log messages for one series.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// Client id, API and version.
type Labels = (String, &'static str, i16);

/// The outcomes have separate limits, so that working clients cannot crowd out failing ones.
#[derive(Debug, Default)]
pub struct OldClients {
    /// Requests of a version that is no longer supported.
    pub rejected: RequestsByClient,
    /// Supported requests that are typical of an old client.
    pub served: RequestsByClient,
}

/// The series of one outcome.
#[derive(Debug, Default)]
pub struct RequestsByClient(Mutex<BTreeMap<Labels, Series>>);

#[derive(Debug, Default)]
struct Series {
    requests: u64,
    logged: Option<Instant>,
}

impl RequestsByClient {
    /// Counts a request. If a log message is due, returns the client id in a form that is safe to print.
    ///
    /// The caller bounds the number of versions.
    pub fn record(&self, client_id: &str, api: &'static str, version: i16, now: Instant) -> Option<String> {
        let printable = |c: char| {
            if c.is_ascii_graphic() || c.is_alphanumeric() || c == ' ' {
                c
            } else {
                '?'
            }
        };
        let client_id: String = client_id.chars().take(MAX_CLIENT_ID_CHARS).map(printable).collect();
        let mut labels = (client_id.clone(), api, version);
        let mut all = self.0.lock();
        if all.len() >= MAX_NAMED_SERIES && !all.contains_key(&labels) {
            labels.0 = OTHER_CLIENTS.to_owned();
        }
        let series = all.entry(labels).or_default();
        series.requests += 1;
        if series.logged.is_some_and(|at| now.duration_since(at) < LOG_INTERVAL) {
            return None;
        }
        series.logged = Some(now);
        Some(client_id)
    }
}

impl OldClients {
    pub(super) fn collect(&self, out: &mut TextWriter) {
        let help = "Requests from old clients: rejected for their version, or served but typical of a client that lacks other versions.";
        out.family("weir_old_client_requests_total", Kind::Counter, help);
        for (outcome, requests) in [("rejected", &self.rejected), ("served", &self.served)] {
            for ((client_id, api, version), series) in requests.0.lock().iter() {
                let version = version.to_string();
                let labels = [
                    ("client_id", client_id.as_str()),
                    ("api", api),
                    ("version", &version),
                    ("outcome", outcome),
                ];
                out.sample(&labels, series.requests);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn samples(clients: &OldClients) -> Vec<String> {
        let mut out = TextWriter::default();
        clients.collect(&mut out);
        let text = out.finish();
        let samples = text
            .lines()
            .filter_map(|line| line.strip_prefix("weir_old_client_requests_total"));
        samples.map(str::to_owned).collect()
    }

    #[test]
    fn counts_every_request_and_logs_once_per_interval() {
        let (clients, start) = (OldClients::default(), Instant::now());
        let record = |seconds| {
            clients
                .rejected
                .record("a", "Fetch", 3, start + Duration::from_secs(seconds))
                .is_some()
        };
        assert_eq!([0, 59, 60, 61].map(record), [true, false, true, false]);
        assert_eq!(
            samples(&clients),
            [r#"{client_id="a",api="Fetch",version="3",outcome="rejected"} 4"#]
        );
    }

    #[test]
    fn bounds_series_and_messages_per_outcome() {
        let (clients, now) = (OldClients::default(), Instant::now());
        let logged = (0..1000).filter_map(|id| clients.served.record(&id.to_string(), "Metadata", 2, now));
        assert_eq!(logged.count(), MAX_NAMED_SERIES + 1);
        clients.rejected.record("late", "Produce", 2, now);
        let samples = samples(&clients);
        assert_eq!(samples.len(), MAX_NAMED_SERIES + 2);
        assert!(samples[0].contains("late"));
        assert_eq!(
            samples[1],
            r#"{client_id="(other)",api="Metadata",version="2",outcome="served"} 900"#
        );
    }

    #[test]
    fn shortens_and_sanitizes_client_ids() {
        let clients = OldClients::default();
        let id = format!("\"\\\n\x1b\u{202e}{}", "é".repeat(10_000));
        let logged = clients.rejected.record(&id, "Produce", 0, Instant::now());
        assert_eq!(logged, Some(format!("\"\\???{}", "é".repeat(MAX_CLIENT_ID_CHARS - 5))));
        assert!(samples(&clients)[0].starts_with(r#"{client_id="\"\\???é"#));
    }
}
