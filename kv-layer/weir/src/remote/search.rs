//! Remote queries. The condition is sent as text with separate arguments, and rows are decoded on the client.

use std::sync::Arc;

use bytes::Bytes;
use model::columns::Columns;
use model::{Cursor, Error, Find, Index, KvRow, Order, Page, PredicateRead, QuerySnapshot, Result, Revision, Shape};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::json::{self, TableBody, bad_response, parse};
use super::pool::HttpRequest;
use super::rows::{self, Rows};
use super::{Table, json::Key};

const MAX_PAGE_ROWS: usize = 10_000;

#[derive(Deserialize)]
struct CountResponse {
    count: u64,
}

#[derive(Deserialize)]
struct ExplainResponse {
    explain: String,
}

#[derive(Deserialize)]
struct ColumnsResponse {
    columns: String,
}

#[derive(Deserialize)]
struct StatsResponse {
    indexes: Vec<String>,
}

/// The request parameters of a query, plus `extra`.
pub(super) fn query_params(find: &Find, extra: &[(&str, Value)]) -> Result<Map<String, Value>> {
    let (condition, arguments) = find.condition.with_arguments();
    let prefix = serde_json::to_value(Key::from(&find.prefix[..])).map_err(bad_response)?;
    let base = [
        ("where", json!(condition), condition != "true"),
        ("arg", json!(arguments), !arguments.is_empty()),
        ("order", json!(Order::text(&find.order)), !find.order.is_empty()),
        ("prefix", prefix, !find.prefix.is_empty()),
        ("key", json!(find.in_key.to_string()), !find.in_key.paths().is_empty()),
        ("scan", json!(true), find.scan),
        ("skip_invalid", json!(true), find.skip_invalid),
    ];
    let base = base.into_iter().filter(|(.., is_set)| *is_set);
    let base = base.map(|(name, value, _)| (name.to_owned(), value));
    let extra = extra.iter().map(|(name, value)| ((*name).to_owned(), value.clone()));
    Ok(base.chain(extra).collect())
}

/// Encodes a transaction's predicate read for validation at commit.
pub(super) fn encode_predicate_read(topic: &str, query: &PredicateRead) -> Result<Map<String, Value>> {
    let revisions = |revisions: &[Revision]| revisions.iter().map(Revision::to_string).collect::<Vec<_>>();
    let mut extra = vec![("topic", json!(topic)), ("seen", json!(revisions(&query.ends)))];
    let cursors = [("after", &query.find.after), ("until", &query.until)];
    let cursors = cursors
        .into_iter()
        .filter_map(|(name, cursor)| Some((name, cursor.as_ref()?)));
    extra.extend(cursors.map(|(name, cursor)| (name, json!(cursor.to_string()))));
    extra.extend((!query.found.is_empty()).then(|| ("found", json!(revisions(&query.found)))));
    query_params(&query.find, &extra)
}

pub(super) fn limit_param(find: &Find) -> Option<(&'static str, Value)> {
    find.limit.map(|limit| ("limit", json!(limit)))
}

fn select_param(shape: &impl Shape) -> Option<(&'static str, Value)> {
    shape.select().map(|select| ("select", json!(select.to_string())))
}

impl Table {
    pub(super) async fn search(&self, query: Map<String, Value>) -> Result<Option<Bytes>> {
        let request = self.search_request(query)?;
        self.client.post(request).await
    }

    fn search_request(&self, query: Map<String, Value>) -> Result<HttpRequest> {
        self.request(TableBody {
            find: Some(query),
            ..TableBody::default()
        })
    }

    /// Streams all matching rows.
    async fn stream_all(&self, find: &Find, mut extra: Vec<(&str, Value)>) -> Result<Rows> {
        extra.push(("all", json!(true)));
        let request = self.search_request(query_params(find, &extra)?)?;
        Rows::spawn(&self.client, |pool, sender| rows::stream_lines(pool, request, sender))
            .await_first_batch()
            .await
    }

    pub(crate) async fn rows<S: Shape>(&self, find: &Find, shape: S) -> Result<Vec<S::Row>> {
        if find.has_order() {
            return Ok(self.page(find, shape).await?.rows);
        }
        let (mut found, max_rows) = (Vec::new(), find.limit.unwrap_or(usize::MAX));
        if max_rows == 0 {
            return Ok(found);
        }
        // If the client skips invalid rows, it cannot know how many to request.
        let limit = limit_param(find).filter(|_| !find.skip_invalid);
        let extra = limit.into_iter().chain(select_param(&shape)).collect();
        let mut rows = self.stream_all(find, extra).await?;
        while found.len() < max_rows
            && let Some(row) = rows.next().await?
        {
            found.extend(find.read(&shape, row)?);
        }
        Ok(found)
    }

    pub(crate) async fn page<S: Shape>(&self, find: &Find, shape: S) -> Result<Page<S::Row>> {
        Ok(self.fetch_pages(find, shape, false).await?.0)
    }

    pub(crate) async fn page_seen<S: Shape>(&self, find: &Find, shape: S) -> Result<(Page<S::Row>, QuerySnapshot)> {
        let (page, snapshot) = self.fetch_pages(find, shape, true).await?;
        // A missing table has no snapshot. It is empty, and would be created with this handle's key format.
        let (keys, ends) = (self.keys.parse()?, Vec::new());
        Ok((page, snapshot.unwrap_or(QuerySnapshot { keys, ends })))
    }

    /// Fetches pages up to the query's limit. Optionally also returns the first page's snapshot.
    async fn fetch_pages<S: Shape>(
        &self,
        find: &Find,
        shape: S,
        with_snapshot: bool,
    ) -> Result<(Page<S::Row>, Option<QuerySnapshot>)> {
        let (mut found, mut after, mut snapshot) = (Vec::new(), find.after.clone(), None);
        let max_rows = find.limit.unwrap_or(usize::MAX);
        while found.len() < max_rows {
            let mut extra = vec![("limit", json!((max_rows - found.len()).min(MAX_PAGE_ROWS)))];
            extra.extend(after.map(|after| ("after", json!(after.to_string()))));
            extra.extend(select_param(&shape));
            extra.extend((with_snapshot && snapshot.is_none()).then_some(("seen", json!(true))));
            let Some(text) = self.search(query_params(find, &extra)?).await? else {
                return Ok((Page::new(found, None), snapshot));
            };
            let page: json::Page<'_> = parse(&text)?;
            if with_snapshot && snapshot.is_none() {
                snapshot = Some(page.snapshot()?);
            }
            for row in &page.rows {
                found.extend(find.read(&shape, row.row()?)?);
            }
            after = page.next.map(|next| next.parse::<Cursor>()).transpose()?;
            if after.is_none() {
                break;
            }
        }
        Ok((Page::new(found, after), snapshot))
    }

    pub(crate) async fn count<S>(&self, find: &Find, _: S) -> Result<u64> {
        if find.limit == Some(0) {
            return Ok(0);
        }
        let extra: Vec<_> = limit_param(find).into_iter().chain([("count", json!(true))]).collect();
        let unsorted = Find {
            order: Vec::new(),
            ..find.clone()
        };
        match self.search(query_params(&unsorted, &extra)?).await? {
            Some(text) => Ok(parse::<CountResponse>(&text)?.count),
            None => Ok(0),
        }
    }

    pub(crate) async fn len(&self) -> Result<u64> {
        self.count(&Find::all(model::Condition::All), ()).await
    }

    pub(crate) async fn known_indexes(&self) -> Result<Vec<Index>> {
        let query = query_params(&Find::all(model::Condition::All), &[("stats", json!(true))])?;
        match self.search(query).await? {
            Some(text) => Index::list(&parse::<StatsResponse>(&text)?.indexes.join(" ")),
            None => Ok(Vec::new()),
        }
    }

    pub(crate) async fn known_columns(&self) -> Result<Arc<Columns>> {
        match self
            .search(Map::from_iter([("columns".to_owned(), json!(true))]))
            .await?
        {
            Some(text) => parse::<ColumnsResponse>(&text)?.columns.parse().map(Arc::new),
            None => Ok(Arc::default()),
        }
    }

    /// `is_page` selects the plan that returns sorted rows.
    pub(crate) async fn explain(&self, find: &Find, is_page: bool) -> Result<String> {
        // The broker would add a default limit to a page that has none.
        let is_page = is_page && find.limit.is_some_and(|limit| limit <= MAX_PAGE_ROWS);
        let extra = [("explain", json!(true)), ("all", json!(!is_page))];
        let extra: Vec<_> = extra.into_iter().chain(limit_param(find)).collect();
        let text = self.search(query_params(find, &extra)?).await?;
        let text = text.ok_or_else(|| self.table_not_found())?;
        Ok(parse::<ExplainResponse>(&text)?.explain)
    }

    pub(crate) async fn scan(&self) -> Result<Rows> {
        self.stream_all(&Find::all(model::Condition::All), Vec::new()).await
    }

    /// Uses pagination, which returns rows in key order.
    pub(crate) async fn scan_prefix(&self, prefix: &[u8]) -> Result<Rows> {
        let (table, mut find) = (self.clone(), Find::all(model::Condition::All));
        find.prefix = prefix.to_vec();
        let mut after = None::<String>;
        let read_pages = |pool: Arc<super::pool::Pool>, sender: rows::RowSender| async move {
            loop {
                let mut extra = vec![("limit", json!(super::MAX_ROWS))];
                extra.extend(after.take().map(|after| ("after", json!(after))));
                let request = table.search_request(query_params(&find, &extra)?)?;
                let Some(text) = rows::fetch_body(&pool, &request).await? else {
                    return Ok(());
                };
                let page: json::Page<'_> = parse(&text)?;
                let rows = page.rows.iter().map(|row| row.row()).collect();
                after = page.next;
                if sender.send(rows).await.is_err() || after.is_none() {
                    return Ok(());
                }
            }
        };
        Rows::spawn(&self.client, read_pages).await_first_batch().await
    }

    pub(crate) async fn matches<M>(&self, find: &Find, matcher: M) -> Result<Matches<M>> {
        // A stream does not say which rows it has skipped, but a count fails at the first.
        let mut left_out = None;
        if find.skip_invalid && !find.as_stored {
            let strict = Find {
                skip_invalid: false,
                ..find.clone()
            };
            left_out = self
                .count(&strict, ())
                .await
                .err()
                .filter(|it| matches!(it, Error::Decode { .. }));
        }
        Ok(Matches {
            left_out,
            rows: self.stream_all(find, Vec::new()).await?,
            _matcher: matcher,
        })
    }
}

/// A stream of rows that the broker has already filtered.
pub(crate) struct Matches<M> {
    rows: Rows,
    left_out: Option<Error>,
    /// Without the `embedded` feature, nothing else uses the type parameters of the backend's `Matches`.
    _matcher: M,
}

impl<M> Matches<M> {
    pub(crate) async fn next(&mut self) -> Result<Option<KvRow>> {
        self.rows.next().await
    }

    /// The error of a row that the broker has skipped.
    pub(crate) fn into_left_out(self) -> Option<Error> {
        self.left_out
    }
}
