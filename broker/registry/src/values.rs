//! Values by their schemas: checked for topics with `weir.schema.validation=true`, and shown as JSON.
//!
//! Invariant: a value is refused for its id only by a state that has all that was registered before the value came.

use std::collections::HashSet;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use schemas::framed;
use schemas::registry::{Unfit, Values};
use tables::{ValueCheck, Write};
use tokio::time::{Instant, timeout};

use super::Registry;
use super::cache::RegistryCache;

/// What is known is renewed behind a check that finds it so old, and before one that finds it so old.
const RENEWED_AFTER: Duration = Duration::from_secs(1);
const TRUSTED_FOR: Duration = Duration::from_secs(10);
/// So long a check waits for the registry's topic.
const WAITED_FOR: Duration = Duration::from_secs(2);
/// Bytes that are begun on in passing.
const PASSING_BYTES: usize = 128 << 10;
/// So many ids that nobody knows are asked for within [`RENEWED_AFTER`] by those who show values, each once.
const MAX_MISSED: usize = 16;

/// Why values are not taken.
#[derive(Debug)]
pub enum NotTaken {
    /// The one at this place does not fit.
    Unfit(usize, Unfit),
    /// It cannot be told now, and why.
    NotYet(String),
}

/// What values have to be.
#[derive(Debug, Clone, Copy)]
pub enum Demand<'t> {
    /// Of the subject of this topic.
    OfTopic(&'t str),
    /// Rows of a table, by any schema.
    Rows,
}

impl Demand<'_> {
    fn check(self, by: Values<'_>, values: impl Iterator<Item = Option<Bytes>>) -> Result<(), (usize, Unfit)> {
        match self {
            Demand::OfTopic(topic) => by.check_all(&subject(topic), values),
            Demand::Rows => by.check_rows(values),
        }
    }
}

/// Schema ids that were not found, and since when.
#[derive(Default)]
pub(super) struct MissingIds(HashSet<i32>, Option<Instant>);

impl MissingIds {
    /// Whether this one is worth asking for. Any binary value may look as if it had an id.
    fn is_new(&mut self, id: i32) -> bool {
        if self.1.is_none_or(|since| since.elapsed() > RENEWED_AFTER) {
            *self = MissingIds(HashSet::new(), Some(Instant::now()));
        }
        self.0.len() < MAX_MISSED && self.0.insert(id)
    }
}

impl Registry {
    /// A value as JSON on one line, by its schema. `None` where it is not in the wire format; an error where it looks so, and its
    /// schema is not known or does not read it. Who calls this for a visitor has asked whether he may read the record.
    pub async fn json_of(self: &Arc<Self>, value: &[u8]) -> Option<Result<String, String>> {
        let (id, _) = framed(value)?;
        let mut known = self.known.load_full();
        let is_current = self.is_current(&known);
        let mut shown = Values::in_passing(&known.state, &self.parsed, value.len()).json_of(value);
        let is_missed = matches!(shown, Err(Unfit::Unknown { .. })) && self.missed.lock().is_new(id);
        if is_missed || !is_current || self.topic.id() != known.place.map(|place| place.topic) {
            known = match self.soon().await {
                Ok(fresh) => fresh,
                Err(why) if matches!(shown, Err(Unfit::Unknown { .. })) => return Some(Err(why)),
                Err(_) => known,
            };
            shown = Values::in_passing(&known.state, &self.parsed, value.len()).json_of(value);
        }
        if shown == Err(Unfit::TakesLonger) {
            let (this, value) = (self.clone(), value.to_vec());
            let show = move || Values::new(&known.state, &this.parsed, value.len()).json_of(&value);
            shown = match self.on_thread(&self.looking, show).await {
                Ok(shown) => shown,
                Err(refusal) => return Some(Err(refusal.message)),
            };
        }
        Some(shown.map_err(|unfit| unfit.to_string()))
    }

    /// Returns when all that was registered before is known here, or with why it is not.
    pub async fn catch_up(self: &Arc<Self>) -> Result<(), String> {
        self.fresh().await.map(drop).map_err(|refusal| refusal.message)
    }

    /// Whether it is plain at once that a topic takes these values. `bytes`: those that were sent for them.
    pub fn takes_at_once<I>(self: &Arc<Self>, demand: Demand<'_>, bytes: usize, values: impl FnOnce() -> I) -> bool
    where
        I: Iterator<Item = Option<Bytes>>,
    {
        let known = self.known.load();
        let checked = || demand.check(Values::in_passing(&known.state, &self.parsed, bytes), values());
        bytes <= PASSING_BYTES && self.is_current(&known) && checked().is_ok()
    }

    /// Whether it takes them. For a thread that may wait.
    pub fn check<I>(self: &Arc<Self>, demand: Demand<'_>, values: impl Fn() -> I) -> Result<(), NotTaken>
    where
        I: Iterator<Item = Option<Bytes>>,
    {
        let bytes = values().flatten().map(|value| value.len()).sum();
        let by = |known: &RegistryCache| demand.check(Values::new(&known.state, &self.parsed, bytes), values());
        let lacks_schema = |checked: &Result<(), _>| matches!(checked, Err((_, Unfit::Unknown { .. })));
        let known = self.known.load_full();
        let at_hand = self.is_current(&known).then(|| by(&known));
        let checked = match at_hand.filter(|checked| !lacks_schema(checked)) {
            Some(checked) => checked,
            None => match self.runtime.block_on(self.soon()) {
                Ok(fresh) => by(&fresh),
                // Producers go on with the schemas that they had while the registry is away.
                Err(why) => Some(by(&known))
                    .filter(|checked| !lacks_schema(checked))
                    .ok_or(NotTaken::NotYet(why))?,
            },
        };
        checked.map_err(|(place, unfit)| NotTaken::Unfit(place, unfit))
    }

    /// Whether what is known is young enough to go by, or the best that is to be had.
    pub(super) fn is_current(self: &Arc<Self>, known: &RegistryCache) -> bool {
        let age = known.as_of.map_or(Duration::MAX, |as_of| as_of.elapsed());
        if age > RENEWED_AFTER {
            self.renew();
        }
        age < TRUSTED_FOR || self.is_failing.load(Relaxed)
    }

    /// As [`Registry::fresh`], for who holds others up.
    async fn soon(self: &Arc<Self>) -> Result<Arc<RegistryCache>, String> {
        let away = || format!("the schema registry's topic {} is unavailable: try again", super::TOPIC);
        if self.is_failing.load(Relaxed) {
            self.renew();
            return Err(away());
        }
        let fresh = timeout(WAITED_FOR, self.fresh()).await.map_err(|_| away())?;
        fresh.map_err(|refusal| refusal.message)
    }

    async fn check_rows(self: Arc<Self>, topic: Arc<str>, writes: &[Write]) -> model::Result<()> {
        let values: Vec<_> = writes.iter().map(|write| write.value.clone()).collect();
        let bytes = values.iter().flatten().map(Bytes::len).sum();
        if self.takes_at_once(Demand::OfTopic(&topic), bytes, || values.iter().cloned()) {
            return Ok(());
        }
        let (this, name) = (self.clone(), topic.clone());
        let check = move || this.check(Demand::OfTopic(&name), || values.iter().cloned());
        match self.on_thread(&self.looking, check).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(NotTaken::Unfit(place, unfit))) => Err(model::Error::invalid(format!(
                "{topic} accepts only values that match a schema (weir.schema.validation), and the row '{}' does not: {unfit}",
                String::from_utf8_lossy(&writes[place].key)
            ))),
            Ok(Err(NotTaken::NotYet(why))) => Err(model::Error::Unavailable(why)),
            Err(refusal) => Err(model::Error::Unavailable(refusal.message)),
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

pub(super) fn subject(topic: &str) -> String {
    format!("{topic}-value")
}
