//! One node's part of a gathered request: the request itself, and two headers that limit it to some partitions.

use axum::http::{HeaderMap, HeaderName, HeaderValue};
use model::columns::Columns;
use model::{Error, From};
use serde::{Deserialize, Serialize};
use serde_json::json;
use table_api::{ApiError, Operation, Reply, Request};
use tables::{PartitionSet, Topic};

use crate::service::columns::needs_registry_columns;
use crate::service::{COLUMNS_CHANGED, Outcome, RequestContext, Result, TableService, stream};

const PARTITIONS: HeaderName = HeaderName::from_static("weir-partitions");
/// [`SubRequestOptions`] as JSON.
const OPTIONS: HeaderName = HeaderName::from_static("weir-part");

pub(in crate::service) struct SubRequest {
    pub(super) set: PartitionSet,
    pub(super) options: SubRequestOptions,
}

/// Options shared by all parts of a request. The field names are part of the wire format.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(in crate::service) struct SubRequestOptions {
    pub(in crate::service) step: QueryPhase,
    /// The row count of the whole table, if the query depends on it.
    pub(super) table_rows: Option<u64>,
    /// The random seed for sampling.
    pub(in crate::service) seed: u64,
    /// The initial cursor of a full-text query. It carries the term weights of the whole table.
    pub(in crate::service) start: Option<String>,
    /// The [`Columns::checksum`] of the gathering node, if the result depends on the declared columns.
    pub(super) columns: Option<u32>,
}

/// What a part returns.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::service) enum QueryPhase {
    /// The result of the request, in a form that can be merged.
    #[default]
    Result,
    /// The frequencies of a full-text query's words.
    Terms,
    /// The position of a watch that starts now.
    Now,
    /// The position of a watch at these offsets, by partition.
    At(Vec<Option<i64>>),
}

impl SubRequest {
    /// Returns `None` if the request is not part of a scatter-gather.
    pub(in crate::service) fn from_headers(headers: &HeaderMap) -> Result<Option<Self>> {
        let Some(set) = headers.get(PARTITIONS) else {
            return Ok(None);
        };
        let options = headers.get(OPTIONS).map_or(&b"{}"[..], HeaderValue::as_bytes);
        Ok(Some(SubRequest {
            set: set.to_str().unwrap_or_default().parse()?,
            options: serde_json::from_slice(options).map_err(|error| Error::invalid(format!("{OPTIONS}: {error}")))?,
        }))
    }

    pub(super) fn headers(&self) -> HeaderMap {
        let value = |text: String| HeaderValue::try_from(text).expect("numbers and cursors are ASCII");
        HeaderMap::from_iter([
            (PARTITIONS, value(self.set.to_string())),
            (OPTIONS, value(json!(self.options).to_string())),
        ])
    }
}

impl TableService {
    /// Fails with 421 if this node lacks a replica.
    pub(in crate::service) async fn serve_sub_request(
        &self,
        context: RequestContext<'_>,
        request: &Request,
        SubRequest { set, options }: SubRequest,
    ) -> Result<Outcome> {
        let not_a_query = || Error::invalid(format!("{PARTITIONS} applies only to queries and watches"));
        let Request::Table(table, operation) = request else {
            return Err(not_a_query().into());
        };
        let mut topic = self
            .open_table(table, operation)?
            .0
            .for_partitions(set, options.table_rows);
        let no_table = ApiError::no_table(&table.name);
        let position = match (operation, &options.step) {
            (Operation::Search(search), _) => {
                let expected = options.columns;
                // The gathering node decides whether the registry's types apply, and may know a newer schema.
                for must_refresh in [false, true] {
                    if check_columns(&topic, expected).is_err() {
                        self.use_registry_columns(&mut topic, must_refresh).await?;
                    }
                }
                check_columns(&topic, expected)?;
                let outcome = self.search(context, topic.clone(), search, Some(options)).await?;
                return check_columns(&topic, expected).map(|()| outcome);
            }
            (Operation::Watch(watch), _) => {
                if needs_registry_columns(context, operation) {
                    self.use_registry_columns(&mut topic, false).await?;
                }
                let source = self
                    .with_timeout(stream::open_watch_source(&topic, watch, &watch.from))
                    .await?;
                return Ok(stream::stream_outcome(source, context, self.slots.clone()));
            }
            (Operation::Group(..), QueryPhase::Now) => {
                let watch = self.with_timeout(topic.watch_existing(&From::Now, b"")).await?;
                watch.ok_or(no_table)?.place()
            }
            (Operation::Group(..), QueryPhase::At(offsets)) => {
                let offsets = offsets.clone();
                let place = async move { Ok(topic.place_at(|partition| *offsets.get(partition as usize)?).await?) };
                self.run_blocking(context, place).await?
            }
            _ => return Err(not_a_query().into()),
        };
        Ok(Outcome::Reply(Reply::Document(
            json!({ "position": position.to_string() }),
        )))
    }
}

/// Parts that compare by different types cannot be merged.
fn check_columns(topic: &Topic, expected: Option<u32>) -> Result<()> {
    match expected.is_none_or(|it| it == Columns::checksum(&topic.columns().unwrap_or_default())) {
        true => Ok(()),
        false => Err(ApiError::unavailable(COLUMNS_CHANGED)),
    }
}
