//! A database, in this process or at a broker.

#[cfg(feature = "embedded")]
use std::path::Path;
use std::sync::Arc;

use model::{Index, KeyFormat, Result, Values};

use crate::collection::{key_format, version};
#[cfg(feature = "embedded")]
use crate::embedded::{self, Database};
#[cfg(feature = "client")]
use crate::remote::{self, Client};
use crate::side::Table;
use crate::{Collection, Kv, Row};

/// A database. Clones are the same one; it stops in order when the last of them goes, with all that was made of it.
#[derive(Clone, Debug)]
pub struct Weir {
    side: Side,
}

#[derive(Clone, Debug)]
enum Side {
    #[cfg(feature = "embedded")]
    Embedded(Arc<Database>),
    #[cfg(feature = "client")]
    Remote(Arc<Client>),
}

impl Weir {
    /// Finds the tables of a broker at `HOST:PORT`, as in `localhost:9092`; several addresses have commas between them. All methods
    /// are those of a database in this process. With `https://` before the addresses it speaks TLS, and trusts the system's roots.
    ///
    /// A read is sent again when a connection breaks. A write is, too, if it surely did not reach the broker; else the answer is
    /// [`Error::Unavailable`](crate::Error::Unavailable) or [`Error::Timeout`](crate::Error::Timeout), and it may have been done.
    #[cfg(feature = "client")]
    pub async fn connect(addresses: impl AsRef<str>) -> Result<Weir> {
        Self::connect_with(addresses, [("", ""); 0]).await
    }

    /// As [`Weir::connect`], with the properties of a Kafka client: `security.protocol`, `ssl.*` and `sasl.*`.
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
            side: Side::Remote(Client::connect(addresses.as_ref(), properties.into_iter().collect()).await?),
        })
    }

    /// Opens the database in a directory, which is made if it is missing. One process at a time can have it.
    #[cfg(feature = "embedded")]
    pub fn open(dir: impl AsRef<Path>) -> Result<Weir> {
        Ok(Weir {
            side: Side::Embedded(Database::open(dir.as_ref())?),
        })
    }

    /// A database in memory, for tests: it goes with the last clone.
    #[cfg(feature = "embedded")]
    pub fn memory() -> Result<Weir> {
        Ok(Weir {
            side: Side::Embedded(Database::memory()?),
        })
    }

    /// A table of bytes by their keys: the topic of this name, which is made at the first write.
    pub fn kv(&self, topic: &str) -> Kv {
        Kv::new(self.table(topic, Values::Bytes, KeyFormat::default(), Vec::new()))
    }

    /// Gives a topic other settings, by the names that Kafka's tools take: `db.alter("users", &[("write.caching", "true")])`.
    pub async fn alter(&self, topic: &str, settings: &[(&str, &str)]) -> Result<()> {
        self.kv(topic).table().alter(settings).await
    }

    /// The rows of the type `T`, which lie in the topic that the type names.
    pub fn collection<T: Row>(&self) -> Collection<T> {
        Collection::new(Kv::new(self.table(
            T::TOPIC,
            Values::Json,
            key_format::<T>(),
            version::indexes::<T>(),
        )))
    }

    fn table(&self, topic: &str, values: Values, keys: KeyFormat, indexes: Vec<Index>) -> Table {
        match &self.side {
            #[cfg(feature = "embedded")]
            Side::Embedded(db) => Table::Embedded(embedded::Table::new(db, topic, values, keys, indexes)),
            #[cfg(feature = "client")]
            Side::Remote(client) => Table::Remote(remote::Table::new(client, topic, values, &keys, &indexes)),
        }
    }
}
