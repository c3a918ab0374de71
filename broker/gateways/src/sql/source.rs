//! The topics as the SQL engine sees them for one caller.
//!
//! Invariant: all data passes through [`CallerCatalog::read`], and only while the caller may read the topic.

use std::fmt::Display;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use client::admin::OffsetSpec;
use client::consume::{Consumer, FetchOptions, Position};
use futures_util::{StreamExt, stream};
use node::metadata::decide::says_table;
use node::metadata::image::{self, Image, ResourceType};
use sql::{At, Chunks, Error, Fault, Record, Records, Result, Source, Topic, Wanted};
use tokio::runtime::Handle;
use tokio::sync::OnceCell;
use weir_network::authentication::Caller;
use weir_network::connection::Control;
use weir_network::internal_client::InternalClient;
use weir_network::quotas::ByteThrottle;
use weir_registry::Registry;

use super::rows;
use super::schema_decoder::SchemaDecoder;
use crate::TableAuthorizer;
use crate::authorizer::Permission;
use crate::service::TableService;

/// So long a partition without a leader is waited for.
const LEADER_TIMEOUT: Duration = Duration::from_secs(20);
/// Of a fetch, of which some wait to be decoded.
const FETCH_BYTES: i32 = 1 << 20;

/// All topics.
#[derive(Clone)]
pub(super) struct Catalog {
    pub(super) service: Arc<TableService>,
    pub(super) inside: Arc<InternalClient>,
    pub(super) registry: Arc<Registry>,
}

/// The topics of one caller.
pub(super) struct CallerCatalog {
    all: Catalog,
    caller: Caller,
    /// Of a connection that pays for each query here.
    throttle: Option<(Arc<ByteThrottle>, Arc<Control>)>,
    kafka: OnceCell<Arc<client::Cluster>>,
}

impl CallerCatalog {
    pub(super) fn new(all: Catalog, caller: Caller, throttle: Option<(Arc<ByteThrottle>, Arc<Control>)>) -> Self {
        CallerCatalog {
            all,
            caller,
            throttle,
            kafka: OnceCell::new(),
        }
    }

    fn may_describe(&self, name: &str) -> bool {
        self.all
            .service
            .authorizer
            .of_table(&self.caller, Permission::Describe, name, false)
            .is_ok()
    }

    fn described(&self, image: &Image, topic: &image::Topic) -> Topic {
        let is_table = says_table(image.overrides(ResourceType::Topic, &topic.name));
        let layout = tables::Layout::of(image, &topic.name);
        Topic {
            name: topic.name.to_string(),
            id: topic.id.as_u128(),
            partitions: topic.partitions.len() as i32,
            is_table,
            has_json_rows: is_table && layout.values == model::Values::Json && !layout.by_schema,
            indexes: if is_table {
                self.all.service.tables.indexes(&topic.name)
            } else {
                Vec::new()
            },
        }
    }

    async fn kafka(&self) -> Result<Arc<client::Cluster>> {
        let connected = self
            .kafka
            .get_or_try_init(|| self.all.inside.kafka("weir-sql", LEADER_TIMEOUT));
        connected.await.cloned().map_err(unavailable)
    }

    async fn records(&self, topic: &str, offsets: Vec<(i32, Range<i64>)>) -> Result<Chunks> {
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
            self.kafka().await?,
            offsets.into_iter().map(position).collect(),
            options,
        );
        let values = SchemaDecoder::new(self.all.registry.clone());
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
        match self.caller.holds() {
            true => Ok(()),
            false => Err(Fault::Protocol.because("the login has expired (connections.max.reauth.ms): reconnect")),
        }
    }

    fn topics(&self) -> Vec<Topic> {
        let image = self.all.service.authorizer.node.image();
        // The broker's own are read by who names them.
        let listed = image
            .topics()
            .filter(|it| !it.name.starts_with("__") && self.may_describe(&it.name));
        listed.map(|topic| self.described(&image, topic)).collect()
    }

    async fn topic(&self, name: &str) -> Result<Option<Topic>> {
        if !self.may_describe(name) {
            return Ok(None);
        }
        if !self.all.service.authorizer.exists(name) {
            // Another node may have made it just now: this waits for the newest metadata.
            self.all.service.tables.know_newest().await.map_err(unavailable)?;
        }
        let image = self.all.service.authorizer.node.image();
        Ok(image.topic(name).map(|topic| self.described(&image, topic)))
    }

    fn may_read(&self, name: &str, audits: bool) -> Result<()> {
        may_read(&self.all.service.authorizer, &self.caller, name, audits)
    }

    async fn offsets(&self, topic: &Topic, at: At) -> Result<Vec<i64>> {
        let wanted = match at {
            At::Beginning => OffsetSpec::Earliest,
            At::End => OffsetSpec::Latest,
            At::Time(time) => OffsetSpec::Time(time),
        };
        let asked: Vec<_> = (0..topic.partitions)
            .map(|it| ((topic.name.clone(), it), wanted))
            .collect();
        let (kafka, runtime) = (self.kafka().await?, Handle::current());
        // What the client asks again and again cannot go from thread to thread.
        let found = tokio::task::spawn_blocking(move || runtime.block_on(kafka.offsets(&asked, true)));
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
        let (service, caller, name) = (self.all.service.clone(), self.caller.clone(), topic.name.clone());
        let records = match wanted {
            Wanted::Rows(find) => rows::read(service.clone(), caller.clone(), name.clone(), *find).await?,
            Wanted::Records(offsets) => self.records(&name, offsets).await?,
        };
        let allowed = records.map(move |chunk| may_read(&service.authorizer, &caller, &name, true).and(chunk));
        Ok(allowed.boxed())
    }
}

fn may_read(authorizer: &TableAuthorizer, caller: &Caller, name: &str, audits: bool) -> Result<()> {
    let allowed = authorizer.of_table(caller, Permission::Read, name, audits);
    allowed.map_err(|denied| Fault::Denied.because(denied.to_string()))
}

type Reading = (Consumer, SchemaDecoder);

async fn next_records((mut consumer, mut values): Reading) -> Result<Option<(Records, Reading)>> {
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
    values.read(&mut records).await?;
    Ok(Some((Records::Owned(records), (consumer, values))))
}

pub(super) fn unavailable(problem: impl Display) -> Error {
    Fault::Unavailable.because(problem.to_string())
}
