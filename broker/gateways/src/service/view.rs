//! Reads of materialized views: their state, and the parameters `min_offset`, `fresh`, `stale` and `timeout_ms`.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::body::{Body, HttpBody};
use futures_util::StreamExt;
use model::{Error, Reading, Revision};
use node::metadata::image::ResourceType;
use percent_encoding::percent_decode_str;
use serde_json::Value;
use table_api::{ApiError, Operation, Output, Request, Transaction};
use tables::{Freshness, VIEW_OWNER_SETTINGS, VIEW_SETTING, is_view, redact_view_reason};
use weir_network::authentication::Caller;

use super::forward::FORWARDED;
use super::{Outcome, REQUEST_TIMEOUT, RequestContext, Result, TableService};
use crate::authorizer::Permission;

/// The URL parameters that [`TableService::await_view_readable`] handles.
pub(crate) const VIEW_PARAMS: [&str; 4] = ["min_offset", "fresh", "stale", "timeout_ms"];
/// How often the state of a watched view is checked.
const WATCH_CHECK_INTERVAL: Duration = Duration::from_secs(2);

impl TableService {
    /// Delays a read of a view until the view is fresh enough. Fails if the view is not running.
    ///
    /// Call it once, on the broker that has the client's request. That broker needs no replica of the view.
    pub(super) async fn await_view_readable(&self, context: RequestContext<'_>, request: &Request) -> Result<()> {
        let (table, operation) = match request {
            Request::Table(table, operation) => (table, operation),
            Request::Commit(transaction) => return self.check_views_read_by(transaction).await,
        };
        let freshness = parse_freshness(context.original.and_then(|(head, _)| head.uri.query()))?;
        // A topic that this broker does not know may be a view that was just created.
        let is_plain =
            || self.authorizer.topic_exists(&table.name) && !is_view(&self.authorizer.node.image(), &table.name);
        // A follower read needs no leader, and promises no freshness.
        let is_unchecked = || table.reading == Reading::Follower || is_plain();
        if (freshness.is_none() && is_unchecked()) || context.headers.contains_key(&FORWARDED) {
            return Ok(());
        }
        let keys = match operation {
            Operation::GetRow(key) => Some(vec![key.clone()]),
            Operation::Get { keys, .. } => Some(keys.clone()),
            Operation::Search(search) if search.output != Output::Stats => None,
            Operation::Watch(_) => None,
            _ => return Ok(()),
        };
        if !self.is_existing_view(&table.name).await? {
            if freshness.is_none() || matches!(operation, Operation::Watch(_)) {
                return Ok(());
            }
            let message = format!(
                "min_offset, fresh and stale apply to views, and '{}' is not one",
                table.name
            );
            return Err(Error::invalid(message).into());
        }
        let mut freshness = freshness.unwrap_or_default();
        freshness.allows_building = matches!(operation, Operation::Watch(_));
        freshness.allows_paused = matches!(table.reading, Reading::AsOf(_));
        if table.reading != Reading::Newest && (freshness.fresh || !freshness.min_offsets.is_empty()) {
            return Err(Error::invalid("min_offset and fresh cannot be combined with follower or as_of").into());
        }
        match self.views()?.await_readable(table.name.clone(), keys, freshness).await {
            Err(Error::Timeout) => {
                let message = format!(
                    "view '{0}' has not caught up in time: it lags or is paused (see `weir view describe {0}`), or waits for an \
                     open transaction on its source (see `weir transaction list`)",
                    table.name
                );
                Err(ApiError::new(504, "timeout", message))
            }
            result => Ok(result?),
        }
    }

    /// Ends the watch of a view at its next event or heartbeat after the view has paused or stopped. Silence would mean
    /// that the source has not changed.
    pub(super) fn with_view_check(&self, context: RequestContext<'_>, request: &Request, outcome: Outcome) -> Outcome {
        let Request::Table(table, Operation::Watch(_)) = request else {
            return outcome;
        };
        let freshness = parse_freshness(context.original.and_then(|(head, _)| head.uri.query()));
        let is_exempt = table.reading == Reading::Follower
            || context.headers.contains_key(&FORWARDED)
            || freshness.is_ok_and(|it| it.is_some_and(|it| it.stale));
        if is_exempt || !is_view(&self.authorizer.node.image(), &table.name) {
            return outcome;
        }
        let Some(views) = self.tables.views() else {
            return outcome;
        };
        let failure = Arc::new(OnceLock::new());
        let (report, name) = (Arc::downgrade(&failure), table.name.clone());
        tokio::spawn(async move {
            let mut freshness = Freshness::default();
            freshness.allows_building = true;
            while report.strong_count() > 0 {
                if let Err(error) = views
                    .clone()
                    .await_readable(name.clone(), None, freshness.clone())
                    .await
                {
                    if let Some(failure) = report.upgrade() {
                        failure.get_or_init(|| error.to_string());
                    }
                    return;
                }
                tokio::time::sleep(WATCH_CHECK_INTERVAL).await;
            }
        });
        let check = move || -> Result<()> {
            failure
                .get()
                .cloned()
                .map_or(Ok(()), |it: String| Err(ApiError::unavailable(it)))
        };
        match outcome {
            Outcome::Stream(mut stream) => {
                let inner = stream.guard.take();
                stream.guard = Some(Box::new(move || {
                    inner.as_ref().map_or(Ok(()), |it| it()).and_then(|()| check())
                }));
                Outcome::Stream(stream)
            }
            Outcome::Relayed(response) if response.body().size_hint().exact().is_none() => {
                let checked = move |piece| check().map_err(|_| axum::Error::new("the view has halted")).and(piece);
                Outcome::Relayed(response.map(|body| Body::from_stream(body.into_data_stream().map(checked))))
            }
            outcome => outcome,
        }
    }

    /// Checks that the views that a transaction reads are running. A stopped view never changes, so conflict checks on
    /// it would always pass.
    async fn check_views_read_by(&self, transaction: &Transaction) -> Result<()> {
        let mut names = BTreeSet::new();
        let read = transaction.reads.iter().map(|it| &it.topic);
        names.extend(
            read.chain(transaction.predicates().map(|it| &it.topic))
                .filter(|it| is_view(&self.authorizer.node.image(), it)),
        );
        for name in names {
            self.views()?
                .await_readable(name.clone(), None, Freshness::default())
                .await?;
        }
        Ok(())
    }

    /// Describes a view, after waiting for the freshness that the URL's `query` asks for.
    pub(crate) async fn describe_view(&self, caller: &Caller, name: &str, query: Option<&str>) -> Result<Value> {
        self.check_acls_current(caller)?;
        let allowed = self.authorizer.check_table(caller, Permission::Describe, name, true);
        allowed.map_err(ApiError::forbidden)?;
        if !self.is_existing_view(name).await? {
            return Err(ApiError::new(404, "not_found", format!("view '{name}' does not exist")));
        }
        if let Some(freshness) = parse_freshness(query)? {
            self.views()?.await_readable(name.to_owned(), None, freshness).await?;
        }
        let json = self.views()?.describe(name.to_owned()).await?;
        let mut view: Value = serde_json::from_slice(&json).map_err(|it| ApiError::unavailable(it.to_string()))?;
        let (image, [owner, _]) = (self.authorizer.node.image(), VIEW_OWNER_SETTINGS);
        let settings = image.overrides(ResourceType::Topic, name);
        view["owner"] = settings.get(owner).cloned().into();
        view["setting"] = settings.get(VIEW_SETTING).cloned().into();
        let may_read = |topic: &str| self.authorizer.allows(caller, Permission::Read, topic);
        if !may_read(name) {
            view["recent_skips"] = Value::Array(Vec::new());
        }
        if !view["source"].as_str().is_some_and(may_read) {
            redact(&mut view);
        }
        // The source's id is the secret that hides the keys which a condition excludes.
        let may_describe = |topic: &str| self.authorizer.allows(caller, Permission::Describe, topic);
        if view["definition"]["where"].is_string() && !view["source"].as_str().is_some_and(may_describe) {
            view["definition"]["source_id"] = "".into();
            view["setting"] = Value::Null;
        }
        Ok(view)
    }

    /// Describes the views that the caller may see, as `{"views":[...]}`. `source=TOPIC` in the URL's `query` selects those of one topic.
    pub(crate) async fn list_views(&self, caller: &Caller, query: Option<&str>) -> Result<Value> {
        self.check_acls_current(caller)?;
        // If no controller is reachable, falls back to the local metadata.
        let _ = self.tables.await_latest_metadata().await;
        let image = self.authorizer.node.image().clone();
        let is_visible = |name: &&str| self.authorizer.allows(caller, Permission::Describe, name);
        let names = image.topics().map(|it| &*it.name).filter(|name| is_view(&image, name));
        let mut names: Vec<_> = names.filter(is_visible).collect();
        if let Some(source) = query
            .unwrap_or_default()
            .split('&')
            .find_map(|it| it.strip_prefix("source="))
        {
            let source = percent_decode_str(source).decode_utf8_lossy();
            names.retain(|name| {
                let definition = &image.overrides(ResourceType::Topic, name)[VIEW_SETTING];
                serde_json::from_str::<Value>(definition).is_ok_and(|it| it["source"] == *source)
            });
        }
        names.sort_unstable();
        let described: Vec<_> = names
            .into_iter()
            .map(|name| self.describe_view(caller, name, None))
            .collect();
        let mut views = futures_util::future::join_all(described).await;
        views.retain(|view| !view.as_ref().is_err_and(|deleted| deleted.status == 404));
        Ok(serde_json::json!({ "views": views.into_iter().collect::<Result<Vec<_>>>()? }))
    }

    /// Whether a topic is a view. It may have just been created through another broker.
    async fn is_existing_view(&self, name: &str) -> Result<bool> {
        if !self.authorizer.topic_exists(name) {
            self.tables.await_latest_metadata().await?;
        }
        Ok(is_view(&self.authorizer.node.image(), name))
    }

    fn views(&self) -> Result<Arc<dyn tables::ViewService>> {
        self.tables
            .views()
            .ok_or_else(|| ApiError::unavailable("this broker is not running views"))
    }
}

/// Removes the contents of source records from a view's description.
fn redact(view: &mut Value) {
    let redact_reason = |it: &mut Value| it["reason"] = it["reason"].as_str().map(redact_view_reason).into();
    redact_reason(view);
    view["partitions"]
        .as_array_mut()
        .into_iter()
        .flatten()
        .for_each(redact_reason);
    for skip in view["recent_skips"].as_array_mut().into_iter().flatten() {
        skip["reason"] = "invalid record".into();
    }
}

/// Parses the [`VIEW_PARAMS`] of a URL. `None` if it has none.
fn parse_freshness(query: Option<&str>) -> Result<Option<Freshness>, Error> {
    let params = query.unwrap_or_default().split('&');
    let params = params.map(|param| param.split_once('=').unwrap_or((param, "")));
    let mut found = None;
    for (name, value) in params {
        let name = percent_decode_str(name).decode_utf8_lossy();
        if !VIEW_PARAMS.contains(&&*name) {
            continue;
        }
        let freshness = found.get_or_insert_with(|| Freshness::within(REQUEST_TIMEOUT));
        let value = percent_decode_str(value).decode_utf8_lossy();
        let invalid = |expected: &str| Error::invalid(format!("'{name}' must be {expected}, not '{value}'"));
        let flag = || match &*value {
            "" | "true" | "1" => Ok(true),
            "false" | "0" => Ok(false),
            _ => Err(invalid("true or false")),
        };
        match &*name {
            "fresh" => freshness.fresh = flag()?,
            "stale" => freshness.stale = flag()?,
            "timeout_ms" => {
                let timeout = value.parse().ok().map(Duration::from_millis);
                let timeout = timeout.filter(|it| *it <= REQUEST_TIMEOUT);
                freshness.timeout = timeout.ok_or_else(|| invalid("between 0 and 30000"))?;
            }
            _ => {
                for text in value.split(',') {
                    let position = text
                        .parse::<Revision>()
                        .ok()
                        .filter(|it| it.partition >= 0 && it.offset >= 0);
                    let position = position.ok_or_else(|| invalid("a source partition and offset, such as 3:1041"))?;
                    freshness.min_offsets.push((position.partition, position.offset));
                }
            }
        }
    }
    Ok(found)
}
