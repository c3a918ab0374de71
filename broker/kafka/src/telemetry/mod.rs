//! Client metrics (KIP-714): subscriptions, client instances and pushed metrics.
//!
//! [`ClientTelemetry`] is deterministic: times and ids are passed in. A client requests its subscription
//! (GetTelemetrySubscriptions) and then pushes at the given interval; earlier requests are throttled. Pushes are OTLP
//! ([`otlp`]) and are exported with the broker's metrics ([`series`]). Checks run in the order of Kafka's
//! `ClientMetricsManager`. Invariant: the number of clients and series, and their bytes, are bounded for any input.
//!
//! As in Kafka, a client is dropped when its connection closes or after three idle intervals. Its series stay longer,
//! so that the last push is scraped. Kafka stores the requested metrics per client. Weir stores only the matching
//! subscriptions, because one can name thousands of metrics.

mod instance;
pub mod otlp;
mod series;

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use kafka_protocol::error::ResponseError;
use node::metadata::image::{Image, Overrides, ResourceType};
use node::{Clock, Partition, TopicObserver, topic_id};
use parking_lot::Mutex;
use storage::compression::{Codec, decompress};
use uuid::Uuid;
use weir_config::client_metrics::{ClientField, DEFAULT_INTERVAL_MS, Subscription};
use weir_metrics::{Collector, Limit, LimitCounters, TextWriter};
use weir_network::connection::ConnectionInfo;

use instance::Instance;
use otlp::MalformedMetrics;
use series::{AllSeries, truncate};

/// The maximum number of tracked clients, as in Kafka. The one that expires first is evicted.
pub const MAX_INSTANCES: usize = 16_384;
/// The minimum time for which a client is tracked after its last request.
const MIN_EXPIRY_MS: u64 = 60_000;
/// The maximum decompressed size of a push.
pub const MAX_DECOMPRESSED_BYTES: usize = 8 << 20;
const ALL_METRICS: &str = "*";
/// Kafka's placeholder for an unreported software name or version.
const UNKNOWN_SOFTWARE: &str = "unknown";

/// A client's self-reported identity, and its address.
#[derive(Debug, Clone)]
pub struct ClientIdentity {
    pub client_id: String,
    /// The software name and version, if reported.
    pub software: Option<(String, String)>,
    pub source: SocketAddr,
}

/// The metrics that a client should push.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MetricsSubscription {
    /// The instance id from the request, or a newly assigned one.
    pub instance_id: Uuid,
    /// Changes with the subscription.
    pub subscription_id: i32,
    /// Metric name prefixes; a single `*` selects all metrics.
    pub metrics: Vec<String>,
    /// How often to push, in milliseconds.
    pub interval_ms: i32,
}

/// A PushTelemetry request.
#[derive(Debug)]
pub struct Push<'a> {
    pub instance_id: Uuid,
    /// The id of the subscription that the client last received.
    pub subscription_id: i32,
    /// Whether this is the client's last push.
    pub terminating: bool,
    /// Kafka's compression codec id.
    pub compression_type: i8,
    /// The metrics, compressed.
    pub metrics: &'a [u8],
    /// `telemetry.max.bytes`.
    pub max_bytes: usize,
}

/// Tracks client metrics subscriptions, client instances and their series.
pub struct ClientTelemetry {
    /// One lock instead of a sharded map: instances and expiries change together, and clients call once per interval.
    state: Mutex<State>,
    /// One lock is enough, because pushes are decoded one at a time.
    series: Mutex<AllSeries>,
    limits: Arc<LimitCounters>,
    /// Whether any subscription requests metrics.
    wants_metrics: AtomicBool,
    /// Lets a scrape drop expired series. Without a clock, series expire only at the next push.
    clock: Option<Arc<dyn Clock>>,
}

#[derive(Default)]
struct State {
    /// Ordered by name.
    subscriptions: Arc<[Arc<SubscriptionEntry>]>,
    /// Incremented whenever the subscriptions change.
    version: u64,
    instances: BTreeMap<Uuid, Instance>,
    /// The instances, ordered by expiry time.
    expiries: BTreeSet<(u64, Uuid)>,
}

/// A parsed subscription and its source settings.
struct SubscriptionEntry {
    name: String,
    overrides: Overrides,
    /// `None` if the settings are invalid, in which case they are ignored.
    subscription: Option<Subscription>,
}

impl ClientTelemetry {
    /// Starts without subscriptions. Rejections are counted in `limits`.
    pub fn new(limits: Arc<LimitCounters>) -> Self {
        ClientTelemetry {
            state: Mutex::default(),
            series: Mutex::default(),
            limits,
            wants_metrics: AtomicBool::new(false),
            clock: None,
        }
    }

    /// Makes each scrape drop the expired series.
    pub(crate) fn with_clock(mut self, clock: Arc<dyn Clock>) -> Self {
        self.clock = Some(clock);
        self
    }

    /// Whether any subscription requests metrics. Only then are the telemetry APIs advertised, because clients call
    /// them on every connection, and librdkafka logs a line each time.
    pub fn has_subscriptions(&self) -> bool {
        self.wants_metrics.load(Ordering::Relaxed)
    }

    /// Returns a client's subscription. `new_id` replaces a nil instance id. A repeated request within the interval is
    /// throttled, unless the last push failed with an error that requires a new subscription.
    pub fn subscription(
        &self,
        instance_id: Uuid,
        client: &ClientIdentity,
        connection: &Arc<ConnectionInfo>,
        new_id: impl FnOnce() -> Uuid,
        now_ms: u64,
    ) -> Result<MetricsSubscription, ResponseError> {
        let instance_id = if instance_id.is_nil() { new_id() } else { instance_id };
        let mut state = self.state.lock();
        let instance = state.get_or_create_instance(instance_id, client, connection, now_ms);
        instance.on_get_subscription(now_ms)?;
        let (subscription_id, interval_ms) = (instance.subscription_id, instance.interval_ms);
        let matched = instance.matched.clone();
        Ok(MetricsSubscription {
            instance_id,
            subscription_id,
            metrics: state.metrics_of(&matched),
            interval_ms,
        })
    }

    /// Validates a push and records its time. [`ClientTelemetry::take`] then stores its metrics.
    pub fn check_push(
        &self,
        push: &Push<'_>,
        client: &ClientIdentity,
        connection: &Arc<ConnectionInfo>,
        now_ms: u64,
    ) -> Result<(), ResponseError> {
        if push.instance_id.as_u128() <= MAX_RESERVED_ID {
            return Err(ResponseError::InvalidRequest);
        }
        let mut state = self.state.lock();
        state
            .get_or_create_instance(push.instance_id, client, connection, now_ms)
            .on_push(push, now_ms)
    }

    /// Decodes and stores the metrics of a validated push. This can be slow, so call it on a blocking thread.
    pub fn take(&self, push: &Push<'_>, client: &ClientIdentity, now_ms: u64) -> Result<(), MalformedMetrics> {
        if push.metrics.is_empty() {
            return Ok(());
        }
        let result = self.ingest_metrics(push, client, now_ms);
        if result.is_err()
            && let Some(instance) = self.state.lock().instances.get_mut(&push.instance_id)
        {
            instance.record_decode_failure();
        }
        result
    }

    fn ingest_metrics(&self, push: &Push<'_>, client: &ClientIdentity, now_ms: u64) -> Result<(), MalformedMetrics> {
        let bytes = match push.codec().unwrap_or(Codec::None) {
            Codec::None => None,
            codec => Some(decompress(codec, push.metrics, MAX_DECOMPRESSED_BYTES).map_err(|_| MalformedMetrics)?),
        };
        let bytes = bytes.as_deref().unwrap_or(push.metrics);
        // Validate the whole payload before storing any of it.
        otlp::for_each_point(bytes, &mut |_| {})?;
        let interval_ms = {
            let state = self.state.lock();
            let instance = state.instances.get(&push.instance_id);
            instance.map_or(DEFAULT_INTERVAL_MS, |instance| instance.interval_ms)
        };
        let mut series = self.series.lock();
        series.expire(now_ms);
        let mut writer = series.writer(push.instance_id, client, now_ms + expiry_ms(interval_ms));
        let mut all_stored = true;
        otlp::for_each_point(bytes, &mut |point| all_stored &= writer.record(point))?;
        if !all_stored {
            self.limits.reached(Limit::ClientMetrics);
        }
        Ok(())
    }

    /// Updates the subscriptions from the image, parsing only the changed ones.
    fn set_subscriptions(&self, image: &Image) {
        // The metadata observer is the only writer, so patterns can be compiled outside the lock.
        let known = self.state.lock().subscriptions.clone();
        let read = |(name, overrides): (&str, &Overrides)| {
            let same = |it: &&Arc<SubscriptionEntry>| it.name == name && it.overrides == *overrides;
            let unchanged = known.iter().find(same).cloned();
            unchanged.unwrap_or_else(|| Arc::new(SubscriptionEntry::parse(name, overrides)))
        };
        let subscriptions: Arc<[_]> = image.resources(ResourceType::ClientMetrics).map(read).collect();
        let mut pairs = subscriptions.iter().zip(&*known);
        if subscriptions.len() == known.len() && pairs.all(|(new, old)| Arc::ptr_eq(new, old)) {
            return;
        }
        let mut valid = subscriptions.iter().filter_map(|stored| stored.subscription.as_ref());
        let wants_metrics = valid.any(|subscription| !subscription.metrics.is_empty());
        self.wants_metrics.store(wants_metrics, Ordering::Relaxed);
        let mut state = self.state.lock();
        state.subscriptions = subscriptions;
        state.version += 1;
    }
}

impl Push<'_> {
    fn codec(&self) -> Option<Codec> {
        Codec::from_id(self.compression_type.try_into().ok()?)
    }
}

impl SubscriptionEntry {
    fn parse(name: &str, overrides: &Overrides) -> Self {
        let subscription = Subscription::new(overrides);
        if let Err(error) = &subscription {
            tracing::warn!(name, %error, "ignoring an invalid client metrics subscription");
        }
        SubscriptionEntry {
            name: name.to_owned(),
            overrides: overrides.clone(),
            subscription: subscription.ok(),
        }
    }
}

/// Kafka reserves UUID 0 for "none" and UUID 1 for `__cluster_metadata`.
const MAX_RESERVED_ID: u128 = 1;

fn expiry_ms(interval_ms: i32) -> u64 {
    MIN_EXPIRY_MS.max(3 * u64::from(interval_ms.unsigned_abs()))
}

impl State {
    /// Returns a client's instance, recreating it if it is missing, disconnected or has outdated subscriptions.
    fn get_or_create_instance(
        &mut self,
        id: Uuid,
        client: &ClientIdentity,
        connection: &Arc<ConnectionInfo>,
        now_ms: u64,
    ) -> &mut Instance {
        self.expire_instances(now_ms);
        let known = self.instances.get(&id);
        let is_current = known.is_some_and(|known| known.version == self.version && known.is_connected());
        if !is_current {
            let connection = match known.filter(|known| known.is_connected()) {
                Some(known) => known.connection.clone(),
                None => Arc::downgrade(connection),
            };
            self.remove(id);
            while self.instances.len() >= MAX_INSTANCES
                && let Some(&(_, first)) = self.expiries.first()
            {
                self.remove(first);
            }
            let instance = self.new_subscribed_instance(id, client, connection);
            self.instances.insert(id, instance);
        }
        let instance = self
            .instances
            .get_mut(&id)
            .expect("the instance exists or was just inserted");
        self.expiries.remove(&(instance.expires_ms, id));
        instance.expires_ms = now_ms + expiry_ms(instance.interval_ms);
        self.expiries.insert((instance.expires_ms, id));
        instance
    }

    fn new_subscribed_instance(&self, id: Uuid, client: &ClientIdentity, connection: Weak<ConnectionInfo>) -> Instance {
        let known = self.subscriptions.iter().map(|stored| stored.subscription.as_ref());
        let (mut matched, mut interval_ms) = (Vec::new(), DEFAULT_INTERVAL_MS);
        for (index, subscription) in known.enumerate() {
            if let Some(subscription) = subscription.filter(|it| matches_client(it, id, client)) {
                matched.push(index);
                interval_ms = interval_ms.min(subscription.interval_ms);
            }
        }
        let metrics = self.metrics_of(&matched);
        let subscribed = format!("{}{interval_ms}", metrics.join(","));
        let id_bits = id.as_u128();
        let folded = (id_bits ^ (id_bits >> 32) ^ (id_bits >> 64) ^ (id_bits >> 96)) as u32;
        let mut instance = Instance::default();
        instance.subscription_id = (crc32c::crc32c(subscribed.as_bytes()) ^ folded) as i32;
        instance.version = self.version;
        instance.matched = matched.into();
        instance.interval_ms = interval_ms;
        instance.connection = connection;
        instance
    }

    /// The metrics of the subscriptions at these indexes.
    fn metrics_of(&self, matched: &[usize]) -> Vec<String> {
        let matched = matched.iter().filter_map(|index| self.subscriptions.get(*index));
        let metrics = matched.filter_map(|stored| stored.subscription.as_ref());
        let metrics: BTreeSet<&String> = metrics.flat_map(|subscription| &subscription.metrics).collect();
        match metrics.contains(&ALL_METRICS.to_owned()) {
            true => vec![ALL_METRICS.to_owned()],
            false => metrics.into_iter().cloned().collect(),
        }
    }

    fn remove(&mut self, id: Uuid) {
        if let Some(instance) = self.instances.remove(&id) {
            self.expiries.remove(&(instance.expires_ms, id));
        }
    }

    fn expire_instances(&mut self, now_ms: u64) {
        while let Some(&(expires_ms, id)) = self.expiries.first() {
            if expires_ms > now_ms {
                break;
            }
            self.remove(id);
        }
    }
}

/// Whether a subscription's patterns match a client. Values are truncated first, to bound the matching time.
fn matches_client(subscription: &Subscription, id: Uuid, client: &ClientIdentity) -> bool {
    subscription.patterns.iter().all(|(field, pattern)| {
        let software = client.software.as_ref();
        let value = match field {
            ClientField::InstanceId => topic_id::encode(id),
            ClientField::Id => client.client_id.clone(),
            ClientField::SoftwareName => software.map_or(UNKNOWN_SOFTWARE, |(name, _)| name).to_owned(),
            ClientField::SoftwareVersion => software.map_or(UNKNOWN_SOFTWARE, |(_, version)| version).to_owned(),
            ClientField::SourceAddress => client.source.ip().to_string(),
            ClientField::SourcePort => client.source.port().to_string(),
        };
        pattern.is_match(truncate(&value).as_bytes())
    })
}

impl TopicObserver for ClientTelemetry {
    fn opened(&self, _: &Arc<Partition>) {}

    fn removed(&self, _: &str, _: Uuid) {}

    fn configured(&self, image: &Image) {
        self.set_subscriptions(image);
    }
}

impl Collector for ClientTelemetry {
    fn collect(&self, out: &mut TextWriter) {
        let instances = {
            let state = self.state.lock();
            state.instances.values().filter(|it| it.is_connected()).count()
        };
        let mut series = self.series.lock();
        if let Some(clock) = &self.clock {
            series.expire(clock.monotonic_ms());
        }
        series.collect(instances, out);
    }
}

impl fmt::Debug for ClientTelemetry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = self.state.lock();
        f.debug_struct("ClientTelemetry")
            .field("subscriptions", &state.subscriptions.len())
            .field("instances", &state.instances.len())
            .finish_non_exhaustive()
    }
}
