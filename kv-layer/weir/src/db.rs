//! The database handle, embedded or remote.

#[cfg(feature = "embedded")]
use std::path::Path;
use std::sync::Arc;

use model::{Index, KeyFormat, Result, Values};

use crate::backend::Table;
use crate::collection::{key_format, version};
#[cfg(feature = "embedded")]
use crate::embedded::{self, Database};
#[cfg(feature = "client")]
use crate::remote::{self, Client};
use crate::{Collection, Kv, Row};

/// A handle to a database, embedded or remote. Clones share it. An embedded database shuts down cleanly when the last clone, and every
/// table or watch made from it, is dropped.
#[derive(Clone, Debug)]
pub struct Weir {
    backend: Backend,
}

#[derive(Clone, Debug)]
enum Backend {
    #[cfg(feature = "embedded")]
    Embedded(Arc<Database>),
    #[cfg(feature = "client")]
    Remote(Arc<Client>),
}

impl Weir {
    /// Connects to a broker at `HOST:PORT`, such as `localhost:9092`. Separate several addresses with commas. The prefix `https://` enables
    /// TLS with the system's root certificates.
    ///
    /// Reads are retried if a connection breaks. Writes are retried too, with an idempotency key, so they apply at most once. If no broker
    /// responds in time, a write fails with [`Error::Unavailable`](crate::Error::Unavailable) or [`Error::Timeout`](crate::Error::Timeout),
    /// and its outcome is unknown.
    #[cfg(feature = "client")]
    pub async fn connect(addresses: impl AsRef<str>) -> Result<Weir> {
        Self::connect_with(addresses, [("", ""); 0]).await
    }

    /// Like [`Weir::connect`], with Kafka client properties: `security.protocol`, `ssl.*` and `sasl.*`.
    ///
    /// ```no_run
    /// # async fn run(password: &str) -> weir::Result<()> {
    /// let properties = [
    ///     ("security.protocol", "SASL_SSL"),
    ///     ("ssl.truststore.location", "ca.pem"),
    ///     ("sasl.username", "ana"),
    ///     ("sasl.password", password),
    /// ];
    /// let db = weir::Weir::connect_with("kafka.example:9093", properties).await?;
    /// # Ok(())
    /// # }
    /// ```
    #[cfg(feature = "client")]
    pub async fn connect_with(
        addresses: impl AsRef<str>,
        properties: impl IntoIterator<Item = (impl Into<String>, impl Into<String>)>,
    ) -> Result<Weir> {
        Ok(Weir {
            backend: Backend::Remote(Client::connect(addresses.as_ref(), properties.into_iter().collect()).await?),
        })
    }

    /// Opens an embedded database in `dir`, creating the directory if needed. Fails with [`Error::Locked`](crate::Error::Locked) if it is
    /// already open.
    #[cfg(feature = "embedded")]
    pub fn open(dir: impl AsRef<Path>) -> Result<Weir> {
        Ok(Weir {
            backend: Backend::Embedded(Database::open(dir.as_ref())?),
        })
    }

    /// Creates an embedded database in memory, for tests. Its data is lost when it is dropped.
    #[cfg(feature = "embedded")]
    pub fn memory() -> Result<Weir> {
        Ok(Weir {
            backend: Backend::Embedded(Database::open_in_memory()?),
        })
    }

    /// Returns the table of byte strings in `topic`. The first write creates the topic.
    pub fn kv(&self, topic: &str) -> Kv {
        Kv::new(self.table(topic, Values::Bytes, KeyFormat::default(), Vec::new()))
    }

    /// Changes topic settings, by their Kafka names: `db.alter("users", &[("write.caching", "true")])`.
    ///
    /// Fails if `kv.enable` or `kv.ttl.ms` would hide or delete existing rows, unless the settings include `kv.accept.loss=true`.
    pub async fn alter(&self, topic: &str, settings: &[(&str, &str)]) -> Result<()> {
        self.kv(topic).table().alter(settings).await
    }

    /// Returns the collection of `T`, in the topic that `T` declares.
    pub fn collection<T: Row>(&self) -> Collection<T> {
        Collection::new(Kv::new(self.table(
            T::TOPIC,
            Values::Json,
            key_format::<T>(),
            version::indexes::<T>(),
        )))
    }

    fn table(&self, topic: &str, values: Values, keys: KeyFormat, indexes: Vec<Index>) -> Table {
        match &self.backend {
            #[cfg(feature = "embedded")]
            Backend::Embedded(db) => Table::Embedded(embedded::Table::new(db, topic, values, keys, indexes)),
            #[cfg(feature = "client")]
            Backend::Remote(client) => Table::Remote(remote::Table::new(client, topic, values, &keys, &indexes)),
        }
    }
}
