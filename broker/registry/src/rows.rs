//! Rows of tables with `kv.value=schema`. A row is decoded with the schema whose id it carries, resolved against the
//! latest schema of the topic's subject, and encoded with that one.
//!
//! Invariant: a missing schema, or a mismatch with the latest schema, is reported only after the cache has caught up
//! with all earlier registrations.

use std::pin::Pin;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use bytes::Bytes;
use model::Error;
use model::columns::Columns;
use schemas::registry::{SchemaCache, State, ValueError, Values};
use tables::{SchemaError, Schemas};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::time::timeout;
use weir_network::server::Workers;

use super::cache::RegistryCache;
use super::values::value_subject_name;
use super::{Registry, unavailable_message};

/// How long a row waits for the registry's topic, which may have no leader just after startup.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(10);
const SCHEMA_NOT_CACHED: &str =
    "its schema is not known on this node: try again, or read the row over HTTP for details";

impl Schemas for Registry {
    fn latest_id(self: Arc<Self>, topic: &str) -> Option<i32> {
        self.keep_cache_fresh();
        self.cache.load().state.latest_id(&value_subject_name(topic))
    }

    fn row_at_once(self: Arc<Self>, reader: Option<i32>, value: &[u8]) -> Option<Bytes> {
        let cache = self.cache.load();
        let row = Values::briefly(&cache.state, &self.parsed_schemas).resolved_row_of(reader, value);
        if matches!(row, Err(ValueError::Unknown { .. })) {
            // Starts a background refresh for later rows, at most once a second.
            self.is_cache_usable(&cache);
        }
        row.ok().map(Bytes::from)
    }

    fn row(self: Arc<Self>, topic: &str, value: &[u8]) -> Result<Bytes, SchemaError> {
        self.keep_cache_fresh();
        let decode = |cache: &RegistryCache| {
            let reader = cache.state.latest_id(&value_subject_name(topic));
            Values::new(&cache.state, &self.parsed_schemas, value.len()).resolved_row_of(reader, value)
        };
        let mut cache = self.cache.load_full();
        if !self.is_cache_usable(&cache) {
            // While the registry is unavailable, rows keep the latest schema that this node knows.
            cache = self.refresh_blocking().unwrap_or(cache);
        }
        let row = match decode(&cache) {
            Err(ValueError::Unknown { .. }) => decode(&*self.refresh_blocking().map_err(SchemaError::Unreachable)?),
            row => row,
        };
        row.map(Bytes::from).map_err(|error| match error {
            ValueError::Unknown { .. } | ValueError::Unparsed(..) => SchemaError::NoSchema(format!(
                "{error}. Import that schema with its id, or delete or rewrite the row"
            )),
            error => SchemaError::Unfit(error.to_string()),
        })
    }

    fn await_all_schemas(self: Arc<Self>) {
        // An error is reported later, to the reader that needs a missing schema.
        let _ = self.refresh_blocking();
    }

    fn is_recent(self: Arc<Self>) -> bool {
        let cache = self.cache.load();
        self.is_cache_usable(&cache) && (cache.as_of.is_some() || cache.position.is_some())
    }

    fn columns(self: Arc<Self>, topic: &str) -> Option<Arc<Columns>> {
        let cache = self.cache.load_full();
        self.is_cache_usable(&cache);
        self.columns_of(&cache, topic)
    }

    fn value(
        self: Arc<Self>,
        topic: Arc<str>,
        row: Bytes,
        before: Option<Bytes>,
        is_update: bool,
    ) -> Pin<Box<dyn Future<Output = model::Result<Bytes>> + Send>> {
        Box::pin(self.encode_row(RowToEncode {
            topic,
            row,
            before,
            is_update,
        }))
    }
}

/// A row to encode for a topic, with its previous value.
#[derive(Clone)]
struct RowToEncode {
    topic: Arc<str>,
    row: Bytes,
    before: Option<Bytes>,
    is_update: bool,
}

impl RowToEncode {
    fn encode(&self, values: Values<'_>) -> Result<Vec<u8>, ValueError> {
        values.encode(
            &value_subject_name(&self.topic),
            &self.row,
            self.before.as_deref(),
            self.is_update,
        )
    }

    fn bytes(&self) -> usize {
        self.row.len() + self.before.as_ref().map_or(0, Bytes::len)
    }
}

impl Registry {
    /// The schemas that this node knows, and their parsed forms. With `must_refresh`, it first blocks until it has all.
    pub fn snapshot(self: &Arc<Self>, must_refresh: bool) -> Result<(Arc<State>, &SchemaCache), String> {
        let cache = match must_refresh {
            true => self.refresh_blocking()?,
            false => self.cache.load_full(),
        };
        self.is_cache_usable(&cache);
        Ok((cache.state.clone(), &self.parsed_schemas))
    }

    async fn encode_row(self: Arc<Self>, row: RowToEncode) -> model::Result<Bytes> {
        let cache = self.cache.load_full();
        if self.is_cache_usable(&cache)
            && let Ok(value) = self.encode_with_cache(cache, &row).await?
        {
            return Ok(value.into());
        }
        let cache = self.clone().refresh_for_row().await.map_err(Error::Unavailable)?;
        let error = match self.encode_with_cache(cache, &row).await? {
            Ok(value) => return Ok(value.into()),
            Err(error) => error,
        };
        let subject = value_subject_name(&row.topic);
        Err(Error::invalid(match error {
            ValueError::Mismatch(..) => {
                format!(
                    "{error}. That is the latest version of {subject}: change the row, or register a schema that it matches"
                )
            }
            ValueError::NoVersion(_) => {
                format!("{error} (kv.value=schema): register one there, or write with a serializer")
            }
            error => format!("{error}: write with a serializer"),
        }))
    }

    async fn encode_with_cache(
        self: &Arc<Self>,
        cache: Arc<RegistryCache>,
        row: &RowToEncode,
    ) -> model::Result<Result<Vec<u8>, ValueError>> {
        let value = row.encode(Values::in_passing(&cache.state, &self.parsed_schemas, row.bytes()));
        if value != Err(ValueError::TakesLonger) {
            return Ok(value);
        }
        let (this, row) = (self.clone(), row.clone());
        let write = move || row.encode(Values::new(&cache.state, &this.parsed_schemas, row.bytes()));
        let value = self.run_blocking(&self.value_permits, write).await;
        value.map_err(|error| Error::Unavailable(error.message))
    }

    /// Like [`Registry::refresh`], but usable from any executor. After one failure, fails fast until the topic is
    /// readable again.
    async fn refresh_for_row(self: Arc<Self>) -> Result<Arc<RegistryCache>, String> {
        if self.is_failing.load(Relaxed) && self.row_refresh_failed.load(Relaxed) {
            self.refresh_in_background();
            return Err(unavailable_message());
        }
        let this = self.clone();
        let fresh = self
            .runtime
            .spawn(async move { timeout(REFRESH_TIMEOUT, this.refresh()).await });
        let fresh = fresh.await.ok().and_then(Result::ok);
        let fresh = fresh.map_or_else(
            || Err(unavailable_message()),
            |fresh| fresh.map_err(|error| error.message),
        );
        self.row_refresh_failed.store(fresh.is_err(), Relaxed);
        fresh
    }

    /// Blocking form of [`Self::refresh_for_row`]. On a runtime worker it uses `block_in_place`. On a connection thread
    /// it fails instead, because that thread may also serve the registry's own connection.
    fn refresh_blocking(self: &Arc<Self>) -> Result<Arc<RegistryCache>, String> {
        if Workers::is_this_thread() {
            self.refresh_in_background();
            return Err(SCHEMA_NOT_CACHED.to_owned());
        }
        let (this, (sender, receiver)) = (self.clone(), mpsc::channel());
        self.runtime
            .spawn(async move { sender.send(this.refresh_for_row().await).is_ok() });
        let receive = move || {
            receiver
                .recv_timeout(2 * REFRESH_TIMEOUT)
                .unwrap_or_else(|_| Err(unavailable_message()))
        };
        match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
            Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(receive),
            _ => receive(),
        }
    }
}
