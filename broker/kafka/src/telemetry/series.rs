//! Stores pushed client metrics as Prometheus series.
//!
//! Invariant: there are at most [`MAX_SERIES`] series, [`MAX_SERIES_PER_CLIENT`] per client, within [`MAX_BYTES`].
//! Beyond a limit, new series are dropped and counted; existing ones still update. Clients without series are omitted.

use std::collections::BTreeMap;

use node::topic_id;
use uuid::Uuid;
use weir_metrics::{Kind, TextWriter};

use super::ClientIdentity;
use super::otlp::{NumberKind, Point};

pub(super) const MAX_SERIES: usize = 20_000;
pub(super) const MAX_SERIES_PER_CLIENT: usize = 1_000;
/// The memory limit for all names, labels and client entries.
pub(super) const MAX_BYTES: usize = 16 << 20;
/// The maximum number of attributes per series. Further ones are ignored.
const MAX_ATTRIBUTES: usize = 16;
/// Longer names and label values are truncated.
const MAX_TEXT_BYTES: usize = 255;
/// The approximate size of a series without its strings.
const SERIES_OVERHEAD_BYTES: usize = 128;
/// The approximate size of a client entry without its strings.
const CLIENT_OVERHEAD_BYTES: usize = 512;

/// The labels that every series has in addition to its attributes.
const FIXED_LABELS: [&str; 5] = [
    "metric",
    "client_instance_id",
    "client_id",
    "client_software_name",
    "client_software_version",
];

/// Name of the metric, and its attributes.
type Key = (String, Vec<(String, String)>);

#[derive(Debug, Default)]
pub(super) struct AllSeries {
    pub(super) clients: BTreeMap<Uuid, ClientSeries>,
    count: usize,
    pub(super) bytes: usize,
    dropped: u64,
    /// No client expires before this time, so `expire` can skip its scan.
    next_expiry_ms: u64,
}

#[derive(Debug)]
pub(super) struct ClientSeries {
    client_id: String,
    software: (String, String),
    gauges: BTreeMap<Key, f64>,
    sums: BTreeMap<Key, f64>,
    /// The size of this entry, including its series.
    bytes: usize,
    expires_ms: u64,
}

/// Records data points for one client.
pub(super) struct SeriesWriter<'a> {
    all: &'a mut AllSeries,
    id: Uuid,
    client: &'a ClientIdentity,
    expires_ms: u64,
}

impl AllSeries {
    /// Removes the series of expired clients.
    pub(super) fn expire(&mut self, now_ms: u64) {
        if now_ms < self.next_expiry_ms {
            return;
        }
        let (count, bytes) = (&mut self.count, &mut self.bytes);
        let mut next_expiry_ms = u64::MAX;
        self.clients.retain(|_, client| {
            let stays = client.expires_ms > now_ms;
            if stays {
                next_expiry_ms = next_expiry_ms.min(client.expires_ms);
            } else {
                *count -= client.gauges.len() + client.sums.len();
                *bytes -= client.bytes;
            }
            stays
        });
        self.next_expiry_ms = next_expiry_ms;
    }

    /// Returns a writer for a client's series, and extends their expiry to `expires_ms`.
    pub(super) fn writer<'a>(&'a mut self, id: Uuid, client: &'a ClientIdentity, expires_ms: u64) -> SeriesWriter<'a> {
        if let Some(known) = self.clients.get_mut(&id) {
            known.expires_ms = expires_ms;
            self.next_expiry_ms = self.next_expiry_ms.min(expires_ms);
        }
        SeriesWriter {
            all: self,
            id,
            client,
            expires_ms,
        }
    }

    pub(super) fn collect(&self, instances: usize, out: &mut TextWriter) {
        let help = "Client instances tracked for client telemetry";
        out.gauge("weir_client_instances", help, instances);
        out.gauge(
            "weir_client_metric_series",
            "Metric series pushed by clients",
            self.count,
        );
        let help = "Data points pushed by clients and dropped because a limit was reached";
        out.counter("weir_client_metrics_dropped_total", help, self.dropped);
        let help = "Latest gauge value pushed by a client, by metric name";
        out.family("weir_client_metric", Kind::Gauge, help);
        for (id, client) in &self.clients {
            client.write(*id, &client.gauges, out);
        }
        let help = "Counter value pushed by a client, by metric name";
        out.family("weir_client_metric_total", Kind::Counter, help);
        for (id, client) in &self.clients {
            client.write(*id, &client.sums, out);
        }
    }
}

impl SeriesWriter<'_> {
    /// Records a data point. Returns `false` if a limit prevents that.
    pub(super) fn record(&mut self, point: Point<'_, '_>) -> bool {
        let key = key_of(&point);
        let known = self.all.clients.get_mut(&self.id);
        if let Some(value) = known.and_then(|client| client.values_of(point.kind).get_mut(&key)) {
            match point.kind {
                NumberKind::Delta => *value += point.value,
                NumberKind::Gauge | NumberKind::Cumulative => *value = point.value,
            }
            return true;
        }
        let is_added = self.add(point.kind, key, point.value);
        self.all.dropped += u64::from(!is_added);
        is_added
    }

    /// Adds a series, and its client if that is new. Returns `false` at a limit.
    fn add(&mut self, kind: NumberKind, key: Key, value: f64) -> bool {
        let all = &mut *self.all;
        let attributes = key.1.iter().map(|(name, value)| name.len() + value.len());
        let series_bytes = SERIES_OVERHEAD_BYTES + key.0.len() + attributes.sum::<usize>();
        let known = all.clients.get(&self.id);
        let count = known.map_or(0, |client| client.gauges.len() + client.sums.len());
        let new = known.is_none().then(|| ClientSeries::new(self.client, self.expires_ms));
        let bytes = series_bytes + new.as_ref().map_or(0, |client| client.bytes);
        if count >= MAX_SERIES_PER_CLIENT || all.count >= MAX_SERIES || all.bytes + bytes > MAX_BYTES {
            return false;
        }
        if let Some(new) = new {
            all.next_expiry_ms = all.next_expiry_ms.min(new.expires_ms);
            all.clients.insert(self.id, new);
        }
        if let Some(client) = all.clients.get_mut(&self.id) {
            client.values_of(kind).insert(key, value);
            client.bytes += series_bytes;
        }
        all.bytes += bytes;
        all.count += 1;
        true
    }
}

impl ClientSeries {
    fn new(client: &ClientIdentity, expires_ms: u64) -> Self {
        let (name, version) = match &client.software {
            Some((name, version)) => (truncate(name), truncate(version)),
            None => ("", ""),
        };
        let client_id = truncate(&client.client_id);
        ClientSeries {
            client_id: client_id.to_owned(),
            software: (name.to_owned(), version.to_owned()),
            gauges: BTreeMap::new(),
            sums: BTreeMap::new(),
            bytes: CLIENT_OVERHEAD_BYTES + client_id.len() + name.len() + version.len(),
            expires_ms,
        }
    }

    fn values_of(&mut self, kind: NumberKind) -> &mut BTreeMap<Key, f64> {
        match kind {
            NumberKind::Gauge => &mut self.gauges,
            NumberKind::Cumulative | NumberKind::Delta => &mut self.sums,
        }
    }

    fn write(&self, id: Uuid, values: &BTreeMap<Key, f64>, out: &mut TextWriter) {
        if values.is_empty() {
            return;
        }
        let id = topic_id::encode(id);
        for ((metric, attributes), value) in values {
            let own = [metric, &id, &self.client_id, &self.software.0, &self.software.1];
            let own = FIXED_LABELS.into_iter().zip(own.map(String::as_str));
            let attributes = attributes.iter().map(|(name, value)| (name.as_str(), value.as_str()));
            let labels: Vec<(&str, &str)> = own.chain(attributes).collect();
            out.sample(&labels, value);
        }
    }
}

fn key_of(point: &Point<'_, '_>) -> Key {
    let mut attributes = BTreeMap::new();
    let seen = point.for_each_attribute(&mut |name, value| {
        if attributes.len() < MAX_ATTRIBUTES {
            attributes.insert(sanitize_label(name), truncate(&value.to_string()).to_owned());
        }
    });
    debug_assert!(seen.is_ok(), "the decoder has validated the attributes");
    (truncate(point.name).to_owned(), attributes.into_iter().collect())
}

/// Converts an attribute name to a valid Prometheus label that does not collide with [`FIXED_LABELS`].
fn sanitize_label(name: &str) -> String {
    let is_good = |c: char| c.is_ascii_alphanumeric() || c == '_';
    let name: String = truncate(name)
        .chars()
        .map(|c| if is_good(c) { c } else { '_' })
        .collect();
    let is_taken = FIXED_LABELS.contains(&name.as_str()) || name.starts_with("__");
    match name.starts_with(|c: char| c.is_ascii_digit()) || name.is_empty() || is_taken {
        true => format!("attribute_{name}"),
        false => name,
    }
}

pub(super) fn truncate(text: &str) -> &str {
    &text[..text.floor_char_boundary(MAX_TEXT_BYTES)]
}
