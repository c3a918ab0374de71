//! The topics as the SQL engine sees them for one caller.
//!
//! Invariant: every stream passes through [`CallerCatalog::authorized`], and yields data only while the caller may read the topic.

use std::fmt::Display;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use client::admin::OffsetSpec;
use client::consume::{Consumer, FetchOptions, Position};
use futures_util::{StreamExt, stream};
use model::columns::Columns;
use model::{Find, Index};
use node::metadata::decide::is_table_config;
use node::metadata::image::{self, Image, ResourceType};
use sql::{At, Chunks, Error, Fault, PointReader, Record, Records, Result, Source, Topic, Wanted};
use table_api::{Operation, Reply, Request, Search, Table};
use tables::{Route, Schemas};
use tokio::runtime::Handle;
use tokio::sync::OnceCell;
use weir_network::authentication::Caller;
use weir_network::authorization::STALE_ACLS;
use weir_network::connection::Control;
use weir_network::internal_client::InternalClient;
use weir_network::quotas::ByteThrottle;
use weir_registry::Registry;

use super::point::LocalReader;
use super::rows::{self, ScanState};
use super::schema_decoder::SchemaDecoder;
use crate::TableAuthorizer;
use crate::authorizer::Permission;
use crate::service::TableService;

/// How long to wait for a partition to get a leader.
const LEADER_TIMEOUT: Duration = Duration::from_secs(20);
/// Maximum size of a fetch. Several may be buffered for decoding.
const FETCH_BYTES: i32 = 1 << 20;

/// Access to all topics, shared by all callers.
#[derive(Clone)]
pub(super) struct Catalog {
    pub(super) service: Arc<TableService>,
    pub(super) client: Arc<InternalClient>,
    pub(super) registry: Arc<Registry>,
}

/// The catalog, filtered by one caller's ACLs.
pub(super) struct CallerCatalog {
    pub(super) catalog: Catalog,
    pub(super) caller: Caller,
    /// Set for PostgreSQL connections, which are throttled before each query.
    throttle: Option<(Arc<ByteThrottle>, Arc<Control>)>,
    kafka: OnceCell<Arc<client::Cluster>>,
}

impl CallerCatalog {
    pub(super) fn new(catalog: Catalog, caller: Caller, throttle: Option<(Arc<ByteThrottle>, Arc<Control>)>) -> Self {
        CallerCatalog {
            catalog,
            caller,
            throttle,
            kafka: OnceCell::new(),
        }
    }

    pub(super) fn may_describe(&self, name: &str) -> bool {
        self.catalog
            .service
            .authorizer
            .allows(&self.caller, Permission::Describe, name)
    }

    pub(super) fn describe(&self, image: &Image, topic: &image::Topic) -> Topic {
        let is_table = is_table_config(image.overrides(ResourceType::Topic, &topic.name));
        let layout = tables::Layout::of(image, &topic.name);
        Topic {
            name: topic.name.to_string(),
            id: topic.id.as_u128(),
            partitions: topic.partitions.len() as i32,
            is_table,
            has_json_rows: is_table && layout.values == model::Values::Json && !layout.by_schema,
            indexes: if is_table {
                self.catalog.service.tables.indexes(&topic.name)
            } else {
                Vec::new()
            },
        }
    }

    async fn kafka_client(&self) -> Result<Arc<client::Cluster>> {
        let connected = self
            .kafka
            .get_or_try_init(|| self.catalog.client.kafka("weir-sql", LEADER_TIMEOUT));
        connected.await.cloned().map_err(unavailable)
    }

    /// Checks the ACLs again for each chunk.
    fn authorized(&self, topic: &Topic, chunks: Chunks) -> Chunks {
        let (service, caller, name) = (self.catalog.service.clone(), self.caller.clone(), topic.name.clone());
        chunks
            .map(move |chunk| may_read(&service.authorizer, &caller, &name, true).and(chunk))
            .boxed()
    }

    fn read_rows(&self, table: &Topic, first: ScanState) -> Chunks {
        self.authorized(
            table,
            rows::read(
                self.catalog.service.clone(),
                self.caller.clone(),
                table.name.clone(),
                first,
            ),
        )
    }

    async fn read_records(&self, topic: &str, offsets: Vec<(i32, Range<i64>)>) -> Result<Chunks> {
        let position = |(partition, offsets): (i32, Range<i64>)| {
            let (next, end) = (offsets.start, Some(offsets.end));
            ((topic.to_owned(), partition), Position { next, end })
        };
        let options = FetchOptions {
            max_bytes: FETCH_BYTES,
            partition_max_bytes: FETCH_BYTES,
            ..FetchOptions::default()
        };
        let consumer = Consumer::start(
            self.kafka_client().await?,
            offsets.into_iter().map(position).collect(),
            options,
        );
        let values = SchemaDecoder::new(self.catalog.registry.clone(), topic.to_owned());
        Ok(stream::try_unfold((consumer, values), next_records).boxed())
    }
}

#[async_trait]
impl Source for CallerCatalog {
    fn user(&self) -> String {
        let principal = self.caller.info().identity().principal.to_string();
        principal.strip_prefix("User:").unwrap_or(&principal).to_owned()
    }

    async fn admit(&self) -> Result<()> {
        if let Some((throttle, control)) = &self.throttle {
            throttle.pay(self.caller.info().identity(), "postgres", control).await;
        }
        check_caller(&self.catalog.service.authorizer, &self.caller)
    }

    fn topics(&self) -> Vec<Topic> {
        let image = self.catalog.service.authorizer.node.image();
        // Internal topics are not listed, but can be queried by name.
        let listed = image
            .topics()
            .filter(|it| !it.name.starts_with("__") && self.may_describe(&it.name));
        listed.map(|topic| self.describe(&image, topic)).collect()
    }

    async fn topic(&self, name: &str) -> Result<Option<Topic>> {
        check_caller(&self.catalog.service.authorizer, &self.caller)?;
        if !self.may_describe(name) {
            return Ok(None);
        }
        if !self.catalog.service.authorizer.topic_exists(name) {
            // The topic may have just been created through another node, so this waits for the latest metadata.
            self.catalog
                .service
                .tables
                .await_latest_metadata()
                .await
                .map_err(unavailable)?;
        }
        let image = self.catalog.service.authorizer.node.image();
        Ok(image.topic(name).map(|topic| self.describe(&image, topic)))
    }

    fn may_read(&self, name: &str, audit: bool) -> Result<()> {
        may_read(&self.catalog.service.authorizer, &self.caller, name, audit)
    }

    async fn offsets(&self, topic: &Topic, at: At) -> Result<Vec<i64>> {
        let wanted = match at {
            At::Beginning => OffsetSpec::Earliest,
            At::End => OffsetSpec::Latest,
            At::Time(time) => OffsetSpec::Time(time),
        };
        let request: Vec<_> = (0..topic.partitions)
            .map(|it| ((topic.name.clone(), it), wanted))
            .collect();
        let (kafka, runtime) = (self.kafka_client().await?, Handle::current());
        // The Kafka client's retry future is not `Send`, so it runs on a blocking thread.
        let found = tokio::task::spawn_blocking(move || runtime.block_on(kafka.offsets(&request, true)));
        let found = found.await.map_err(unavailable)?.map_err(unavailable)?;
        if found.len() != topic.partitions as usize {
            return Err(unavailable(format!(
                "some partitions of topic {} did not return their offsets",
                topic.name
            )));
        }
        Ok(found.into_values().map(|offset| offset.unwrap_or(i64::MAX)).collect())
    }

    async fn read(&self, topic: &Topic, wanted: Wanted) -> Result<Chunks> {
        Ok(match wanted {
            Wanted::Rows(find) => match find.key {
                Some(key) => self.read_rows(topic, ScanState::Keys(vec![key.into()])),
                None => self.read_rows(topic, ScanState::Request(find, None)),
            },
            Wanted::Records(offsets) => self.authorized(topic, self.read_records(&topic.name, offsets).await?),
        })
    }

    async fn read_as_declared(&self, table: &Topic, find: Box<Find>, columns: &Columns) -> Result<Chunks> {
        Ok(self.read_rows(table, ScanState::Request(find, Some(columns.checksum()))))
    }

    async fn read_keys(&self, table: &Topic, keys: Vec<Bytes>) -> Result<Chunks> {
        Ok(self.read_rows(table, ScanState::Keys(keys)))
    }

    fn point_reader(
        self: Arc<Self>,
        table: &Topic,
        columns: Option<Arc<Columns>>,
        index: Option<Index>,
    ) -> Option<Box<dyn PointReader>> {
        if self.catalog.service.tables.is_clustered() {
            return None;
        }
        Some(Box::new(LocalReader {
            source: self,
            table: table.clone(),
            columns,
            index,
            open: None,
        }))
    }

    fn declared_columns(&self, topic: &Topic) -> Option<Arc<Columns>> {
        tables::columns_of(&self.catalog.service.authorizer.node.image(), &topic.name)
    }

    fn registered_columns(&self, topic: &Topic) -> Option<Arc<Columns>> {
        let image = self.catalog.service.authorizer.node.image();
        let may_have_schemas =
            !topic.is_table || (!topic.has_json_rows && tables::Layout::of(&image, &topic.name).by_schema);
        may_have_schemas.then(|| self.catalog.registry.clone().columns(&topic.name))?
    }

    async fn row_count(&self, table: &Topic) -> Option<u64> {
        let request = Request::Table(
            Table::named(&table.name),
            Operation::Search(Arc::new(Search::count_all())),
        );
        match self
            .catalog
            .service
            .read(&self.caller, &request)
            .await
            .ok()?
            .into_reply()
        {
            Ok(Reply::Count(rows, _)) => Some(rows),
            _ => None,
        }
    }

    async fn version(&self, table: &Topic) -> Option<u64> {
        let tables = &self.catalog.service.tables;
        if tables.is_clustered() && tables.read_at(&table.name) != Route::Here {
            return None;
        }
        tables::Topic::new(tables.clone(), &table.name, model::Values::Json, Vec::new())
            .version()
            .await
            .ok()
    }
}

/// Checks the login. A node with stale ACLs serves nothing, but the client should retry instead of giving up.
fn check_caller(authorizer: &TableAuthorizer, caller: &Caller) -> Result<()> {
    if !caller.holds() {
        return Err(Fault::Unauthenticated.because("the login has expired or was revoked: reconnect"));
    }
    match authorizer.cannot_authorize(caller) {
        true => Err(unavailable(STALE_ACLS)),
        false => Ok(()),
    }
}

fn may_read(authorizer: &TableAuthorizer, caller: &Caller, name: &str, audit: bool) -> Result<()> {
    // An unaudited check only filters the catalog for an admitted query, and takes any error as a denial.
    if audit {
        check_caller(authorizer, caller)?;
    }
    let allowed = authorizer.check_table(caller, Permission::Read, name, audit);
    allowed.map_err(|denied| Fault::Denied.because(denied.to_string()))
}

type ReadState = (Consumer, SchemaDecoder);

async fn next_records((mut consumer, mut values): ReadState) -> Result<Option<(Records, ReadState)>> {
    let Some(chunk) = consumer.next().await.map_err(unavailable)? else {
        return Ok(None);
    };
    let partition = chunk.partition.1;
    let records = chunk.decoded.records.into_iter().map(|(record, _)| Record {
        partition,
        offset: record.offset,
        timestamp: record.timestamp,
        key: record.key,
        value: record.value,
        headers: record.headers.into_iter().map(|it| (it.key, it.value)).collect(),
    });
    let mut records: Vec<_> = records.collect();
    values.decode(&mut records).await?;
    Ok(Some((Records::Owned(records), (consumer, values))))
}

pub(super) fn unavailable(problem: impl Display) -> Error {
    Fault::Unavailable.because(problem.to_string())
}
