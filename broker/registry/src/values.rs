//! Validates record values for topics with `weir.schema.validation=true`, and renders values as JSON.
//!
//! Invariant: a value is rejected for an unknown schema id only after the cache has caught up with all earlier
//! registrations.

use std::collections::HashSet;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use schemas::framed;
use schemas::registry::{State, ValueError, Values};
use tables::{ValueCheck, Write};
use tokio::time::{Instant, timeout};

use super::cache::RegistryCache;
use super::{Registry, unavailable_message};

/// A cache older than this is refreshed in the background. Beyond [`MAX_CACHE_AGE`], validation waits for the refresh.
const REFRESH_AFTER: Duration = Duration::from_secs(1);
const MAX_CACHE_AGE: Duration = Duration::from_secs(10);
/// How long validation waits for the registry's topic.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(2);
/// Larger inputs are never validated inline on the calling thread.
const MAX_INLINE_BYTES: usize = 128 << 10;
/// When rendering values, at most this many distinct unknown ids trigger a refresh per [`REFRESH_AFTER`].
const MAX_MISSING_IDS: usize = 16;

/// Why values were rejected.
#[derive(Debug)]
pub enum ValueRejection {
    /// The value at this index failed validation.
    Unfit(usize, ValueError),
    /// Validation is not possible right now, for this reason.
    Deferred(String),
}

/// The schemas that values must match.
#[derive(Debug, Clone, Copy)]
pub enum Demand<'t> {
    /// A schema of this topic's subject.
    OfTopic(&'t str),
    /// Any registered schema, as for the rows of a table.
    Rows,
}

impl Demand<'_> {
    fn validate_values(
        self,
        validator: Values<'_>,
        values: impl Iterator<Item = Option<Bytes>>,
    ) -> Result<(), (usize, ValueError)> {
        match self {
            Demand::OfTopic(topic) => validator.check_all(&value_subject_name(topic), values),
            Demand::Rows => validator.check_rows(values),
        }
    }
}

/// Schema ids that were not found, and the start of the current rate limit window.
#[derive(Default)]
pub(super) struct MissingSchemaIds(HashSet<i32>, Option<Instant>);

impl MissingSchemaIds {
    /// Whether an unknown id should trigger a refresh. Rate-limited, because any binary value can look schema-framed.
    fn should_refresh(&mut self, id: i32) -> bool {
        if self.1.is_none_or(|since| since.elapsed() > REFRESH_AFTER) {
            *self = MissingSchemaIds(HashSet::new(), Some(Instant::now()));
        }
        self.0.len() < MAX_MISSING_IDS && self.0.insert(id)
    }
}

impl Registry {
    /// Renders a value as single-line JSON. Returns `None` if it is not in the registry's wire format, and an error if
    /// its schema is unknown or does not match. The caller must have authorized reading the record.
    pub async fn json_of(self: &Arc<Self>, value: &[u8]) -> Option<Result<String, String>> {
        self.render(None, value).await
    }

    /// Like [`Registry::json_of`], as a consumer of `topic` with its latest schema sees the value.
    pub async fn resolved_json_of(self: &Arc<Self>, topic: &str, value: &[u8]) -> Option<Result<String, String>> {
        self.render(Some(value_subject_name(topic)), value).await
    }

    async fn render(self: &Arc<Self>, subject: Option<String>, value: &[u8]) -> Option<Result<String, String>> {
        let render = move |state: &State, mut values: Values<'_>, value: &[u8]| match &subject {
            Some(subject) => values.resolved_json_of(state.latest_id(subject), value),
            None => values.json_of(value),
        };
        let inline = |state: &State| {
            render(
                state,
                Values::in_passing(state, &self.parsed_schemas, value.len()),
                value,
            )
        };
        let (id, _) = framed(value)?;
        let mut cache = self.cache.load_full();
        let is_current = self.is_cache_usable(&cache);
        let mut json = inline(&cache.state);
        let is_missed = matches!(json, Err(ValueError::Unknown { .. })) && self.missing_ids.lock().should_refresh(id);
        if is_missed || !is_current || self.topic.id() != cache.position.map(|position| position.topic) {
            cache = match self.refresh_with_timeout().await {
                Ok(fresh) => fresh,
                Err(reason) if matches!(json, Err(ValueError::Unknown { .. })) => return Some(Err(reason)),
                Err(_) => cache,
            };
            json = inline(&cache.state);
        }
        if json == Err(ValueError::TakesLonger) {
            let (this, value) = (self.clone(), value.to_vec());
            let show = move || {
                render(
                    &cache.state,
                    Values::new(&cache.state, &this.parsed_schemas, value.len()),
                    &value,
                )
            };
            json = match self.run_blocking(&self.value_permits, show).await {
                Ok(json) => json,
                Err(error) => return Some(Err(error.message)),
            };
        }
        Some(json.map_err(|error| error.to_string()))
    }

    /// Waits until this node has all schemas registered before the call.
    pub async fn catch_up(self: &Arc<Self>) -> Result<(), String> {
        self.refresh().await.map(drop).map_err(|error| error.message)
    }

    /// Non-blocking fast path: true if the cached schemas accept all values. If false, call [`Self::check`]. `bytes` is
    /// their size as sent.
    pub fn takes_at_once<I>(self: &Arc<Self>, demand: Demand<'_>, bytes: usize, values: impl FnOnce() -> I) -> bool
    where
        I: Iterator<Item = Option<Bytes>>,
    {
        let cache = self.cache.load();
        let checked =
            || demand.validate_values(Values::in_passing(&cache.state, &self.parsed_schemas, bytes), values());
        bytes <= MAX_INLINE_BYTES && self.is_cache_usable(&cache) && checked().is_ok()
    }

    /// Validates values. May block.
    pub fn check<I>(self: &Arc<Self>, demand: Demand<'_>, values: impl Fn() -> I) -> Result<(), ValueRejection>
    where
        I: Iterator<Item = Option<Bytes>>,
    {
        let bytes = values().flatten().map(|value| value.len()).sum();
        let validate = |cache: &RegistryCache| {
            demand.validate_values(Values::new(&cache.state, &self.parsed_schemas, bytes), values())
        };
        let lacks_schema = |checked: &Result<(), _>| matches!(checked, Err((_, ValueError::Unknown { .. })));
        let cache = self.cache.load_full();
        let cached = self.is_cache_usable(&cache).then(|| validate(&cache));
        let checked = match cached.filter(|checked| !lacks_schema(checked)) {
            Some(checked) => checked,
            None => match self.runtime.block_on(self.refresh_with_timeout()) {
                Ok(fresh) => validate(&fresh),
                // While the registry is unavailable, producers can keep using cached schemas.
                Err(reason) => Some(validate(&cache))
                    .filter(|checked| !lacks_schema(checked))
                    .ok_or(ValueRejection::Deferred(reason))?,
            },
        };
        checked.map_err(|(index, error)| ValueRejection::Unfit(index, error))
    }

    /// Whether the cache is recent enough to use, or cannot be refreshed anyway. Starts a background refresh if one is
    /// due.
    pub(super) fn is_cache_usable(self: &Arc<Self>, cache: &RegistryCache) -> bool {
        let age = cache.as_of.map_or(Duration::MAX, |as_of| as_of.elapsed());
        if age > REFRESH_AFTER {
            self.refresh_in_background();
        }
        age < MAX_CACHE_AGE || self.is_failing.load(Relaxed)
    }

    /// Like [`Registry::refresh`], but with a short timeout, for callers that delay other requests.
    async fn refresh_with_timeout(self: &Arc<Self>) -> Result<Arc<RegistryCache>, String> {
        if self.is_failing.load(Relaxed) {
            self.refresh_in_background();
            return Err(unavailable_message());
        }
        let fresh = timeout(REFRESH_TIMEOUT, self.refresh())
            .await
            .map_err(|_| unavailable_message())?;
        fresh.map_err(|error| error.message)
    }

    async fn check_rows(self: Arc<Self>, topic: Arc<str>, writes: &[Write]) -> model::Result<()> {
        let values: Vec<_> = writes.iter().map(|write| write.value.clone()).collect();
        let bytes = values.iter().flatten().map(Bytes::len).sum();
        if self.takes_at_once(Demand::OfTopic(&topic), bytes, || values.iter().cloned()) {
            return Ok(());
        }
        let (this, name) = (self.clone(), topic.clone());
        let check = move || this.check(Demand::OfTopic(&name), || values.iter().cloned());
        match self.run_blocking(&self.value_permits, check).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(ValueRejection::Unfit(index, error))) => Err(model::Error::invalid(format!(
                "{topic} accepts only values that match a schema (weir.schema.validation), and the row '{}' does not: {error}",
                String::from_utf8_lossy(&writes[index].key)
            ))),
            Ok(Err(ValueRejection::Deferred(reason))) => Err(model::Error::Unavailable(reason)),
            Err(error) => Err(model::Error::Unavailable(error.message)),
        }
    }
}

impl ValueCheck for Registry {
    fn check_values<'w>(
        self: Arc<Self>,
        topic: Arc<str>,
        writes: &'w [Write],
    ) -> Pin<Box<dyn Future<Output = model::Result<()>> + Send + 'w>> {
        Box::pin(self.check_rows(topic, writes))
    }
}

pub(super) fn value_subject_name(topic: &str) -> String {
    format!("{topic}-value")
}
