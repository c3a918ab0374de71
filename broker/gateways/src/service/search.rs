//! Runs queries, and limits how many run at once.

use std::sync::Arc;

use futures_util::FutureExt;
use model::{AsStored, Find, Page, Sample};
use serde_json::{Map, Value, json};
use storage::memory::Budget;
use table_api::{ApiError, Output, PAGE_BYTES, Reply, Search, check_has_fields};
use tables::Topic;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use weir_network::connection::response_memory::ResponseReservation;

use super::gather::{QueryPhase, SubRequestOptions};
use super::stream::{self, Source};
use super::{OFFLOAD_MIN_BYTES, Outcome, RequestContext, Result, TableService};

/// Concurrency limits for queries. Full scans have separate slots, so that they cannot starve indexed queries.
pub(super) struct SearchSlots {
    indexed: Arc<Semaphore>,
    scans: Arc<Semaphore>,
    large_reads: Arc<Semaphore>,
    queue: Semaphore,
}

impl Default for SearchSlots {
    fn default() -> Self {
        // Splits the budget evenly between indexed queries and large reads, at one page per slot.
        let count = Budget::Queries.bytes() / (2 * PAGE_BYTES);
        SearchSlots {
            indexed: Arc::new(Semaphore::new(count)),
            scans: Arc::new(Semaphore::new(2)),
            large_reads: Arc::new(Semaphore::new(count)),
            queue: Semaphore::new(256),
        }
    }
}

impl SearchSlots {
    /// A slot for reading one chunk of a stream, if there are slots.
    pub(super) async fn acquire_for_chunk(slots: Option<&Self>) -> Option<OwnedSemaphorePermit> {
        slots?.indexed.clone().acquire_owned().await.ok()
    }

    pub(super) async fn acquire(
        &self,
        is_scan: bool,
        context: RequestContext<'_>,
    ) -> Result<Option<OwnedSemaphorePermit>> {
        let full = |_| {
            Budget::Queries.record_exhaustion();
            ApiError::unavailable("too many queries are waiting: try again")
        };
        let _queued = self.queue.try_acquire().map_err(full)?;
        let slots = if is_scan { &self.scans } else { &self.indexed };
        Ok(acquire_with_memory(slots, context.connection.map(|(memory, _)| memory)).await)
    }
}

/// Acquires a slot once response memory is available too. Earlier requests may have used the memory up, and a slot must
/// not be held while waiting for a client.
pub(crate) async fn acquire_with_memory(
    slots: &Arc<Semaphore>,
    memory: Option<&ResponseReservation>,
) -> Option<OwnedSemaphorePermit> {
    loop {
        let slot = slots.clone().acquire_owned().await.ok();
        let Some(memory) = memory.filter(|memory| !has_free_memory(memory)) else {
            return slot;
        };
        drop(slot);
        memory.free().await;
    }
}

fn has_free_memory(memory: &ResponseReservation) -> bool {
    memory.free().now_or_never().is_some()
}

impl TableService {
    /// Reads `keys` rows by calling `read` with a byte limit. Small reads have no concurrency limit. A read that turns
    /// out to be large is run again in a slot.
    pub(super) async fn read_by_key<F>(
        &self,
        context: RequestContext<'_>,
        keys: usize,
        read: impl Fn(usize) -> F,
    ) -> Result<Reply>
    where
        F: Future<Output = Result<Reply>> + Send + 'static,
    {
        let (Some(slots), Some((memory, _))) = (&self.slots, context.connection) else {
            return self.run_blocking(context, read(PAGE_BYTES)).await;
        };
        let reply = self.run_blocking(context, read(OFFLOAD_MIN_BYTES)).await?;
        let (is_complete, bytes) = match &reply {
            Reply::Rows(rows, _) => (rows.len() == keys, reply.size()),
            Reply::Row(row, _) => (true, row.value.len()),
            _ => (true, 0),
        };
        if is_complete && (bytes < OFFLOAD_MIN_BYTES || has_free_memory(memory)) {
            return Ok(reply);
        }
        drop(reply);
        let slot = acquire_with_memory(&slots.large_reads, Some(memory));
        let _slot = self.with_timeout(slot.map(Ok::<_, ApiError>)).await?;
        self.run_blocking(context, read(PAGE_BYTES)).await
    }

    pub(super) async fn search(
        &self,
        context: RequestContext<'_>,
        topic: Topic,
        search: &Arc<Search>,
        part: Option<SubRequestOptions>,
    ) -> Result<Outcome> {
        // Waiting for a table to open needs no thread.
        let exists = self.with_timeout(topic.exists()).await?;
        if exists
            && self.is_for_sql()
            && part.is_none()
            && search.output == Output::All
            && let Some(rows) = topic.cached_matches(&search.find).await?
        {
            return Ok(Outcome::Reply(Reply::Page(table_api::Page {
                rows,
                values: topic.values(),
                next: None,
                seen: None,
                warning: None,
            })));
        }
        // The holder of a slot must not wait for anything that a client controls.
        context.wait_for_memory().await?;
        let slot = match &self.slots {
            Some(slots) => self.with_timeout(slots.acquire(search.find.scan, context)).await?,
            None => None,
        };
        let (read, search) = (topic.clone(), search.clone());
        let found = self.run_blocking(context, async move {
            let _slot = slot;
            run(read, &search, part.as_ref()).await
        });
        match found.await {
            Ok(SearchResult::Reply(reply)) => Ok(Outcome::Reply(reply)),
            Ok(SearchResult::Stream(source)) => Ok(stream::stream_outcome(source, context, self.slots.clone())),
            Err(error) if error.status == 504 && topic.is_building() => Err(ApiError::new(
                503,
                "building",
                "an index of the table is still being built: try again soon",
            )),
            Err(error) => Err(error),
        }
    }
}

enum SearchResult {
    Reply(Reply),
    Stream(Source),
}

/// Executes a query. With `part`, the result is mergeable: groups are partial, and the rows of a page are not
/// projected.
async fn run(topic: Topic, search: &Search, part: Option<&SubRequestOptions>) -> Result<SearchResult> {
    if !topic.exists().await? {
        return Err(ApiError::no_table(topic.name()));
    }
    let topic = topic.as_of_now().await?;
    let (find, values) = (&search.find, topic.values());
    let shape = AsStored::new(values, find.in_key.clone());
    if search.output == Output::Summary || search.select.is_some() {
        check_has_fields(values)?;
    }
    let (start, is_part) = (part.and_then(|part| part.start.as_deref()), part.is_some());
    let started = start.map(str::parse).transpose()?.map(|after| Find {
        after: Some(after),
        ..find.clone()
    });
    let paged = started.as_ref().unwrap_or(find);
    let (page, seen) = match search.output {
        _ if part.is_some_and(|part| part.step == QueryPhase::Terms) => {
            let terms = topic.term_statistics(find).await?.into_iter();
            let terms: Vec<_> = terms.map(|it| (it.rows, it.length, it.each)).collect();
            return Ok(SearchResult::Reply(Reply::Document(json!({ "terms": terms }))));
        }
        _ if search.explain => return Ok(SearchResult::Reply(explain(&topic, search, is_part).await?)),
        Output::Page if search.seen => topic
            .page_seen(paged, shape)
            .await
            .map(|(page, seen)| (page, Some(seen)))?,
        Output::Page => (topic.page(paged, shape).await?, None),
        Output::Sample(rows) => {
            let rows = match part {
                Some(part) => topic.sample_with_seed(find, shape, rows, part.seed).await?,
                None => topic.sample(find, shape, rows).await?,
            };
            (Page::new(rows, None), None)
        }
        Output::All => {
            return Ok(SearchResult::Stream(
                stream::open_row_source(&topic, search, shape).await?,
            ));
        }
        Output::Summary => {
            let groups = topic.groups(find, shape, &search.summary).await?;
            let groups = if is_part {
                groups.into_partial()
            } else {
                groups.into_json()?
            };
            return Ok(SearchResult::Reply(Reply::Summary(search.summary.columns(), groups)));
        }
        Output::Count => {
            let count = topic.count(find, shape).await?;
            return Ok(SearchResult::Reply(Reply::Count(
                count,
                query_warning(&topic, find, count == 0, is_part).await,
            )));
        }
        Output::Stats => return Ok(SearchResult::Reply(Reply::Document(stats(&topic).await?))),
    };
    Ok(SearchResult::Reply(Reply::Page(table_api::Page {
        warning: query_warning(&topic, find, page.rows.is_empty(), is_part).await,
        rows: match search.select.as_ref().filter(|_| !is_part) {
            Some(select) => page
                .rows
                .into_iter()
                .map(|row| select.of(row))
                .collect::<model::Result<_>>()?,
            None => page.rows,
        },
        values,
        next: page.next.map(|next| next.to_string()),
        seen: seen.map(|seen| {
            (
                seen.ends.iter().map(ToString::to_string).collect(),
                seen.keys.to_string(),
            )
        }),
    })))
}

/// Diagnoses a query, ignoring errors. A scatter-gather part without rows has nothing to judge by, and returns an empty
/// warning.
async fn query_warning(topic: &Topic, find: &Find, is_empty: bool, is_part: bool) -> Option<String> {
    if is_part && is_empty && find.key.is_none() && topic.past().is_none() && topic.is_empty().await == Ok(true) {
        return Some(String::new());
    }
    topic.diagnose(find, is_empty).await.ok().flatten()
}

async fn explain(topic: &Topic, search: &Search, is_part: bool) -> Result<Reply> {
    let find = &search.find;
    let plan = match search.output {
        Output::Summary => format!("{}\n{}", topic.explain(&find.as_set(), false).await?, search.summary),
        Output::Sample(rows) => format!(
            "{}\n{}",
            topic.explain(&find.as_set(), false).await?,
            Sample::explain(rows)
        ),
        output => topic.explain(find, output == Output::Page).await?,
    };
    let plan = search
        .select
        .as_ref()
        .map(|select| select.explain(&plan))
        .unwrap_or(plan);
    let scan = Find {
        scan: true,
        ..find.clone()
    };
    Ok(Reply::Plan(plan, query_warning(topic, &scan, true, is_part).await))
}

async fn stats(topic: &Topic) -> Result<Value> {
    let indexes: Vec<_> = topic.indexes().iter().map(ToString::to_string).collect();
    let known = topic.stats().await?;
    let mut stats = json!({
        "rows": known.rows, "invalid": known.invalid, "values": topic.values().to_string(), "indexes": indexes, "bytes": known.bytes,
        "memory": known.memory,
    });
    if let Some(columns) = topic.columns() {
        stats["columns"] = columns.to_string().into();
    }
    for (reason, keys) in topic.skipped().await? {
        stats["skipped"][reason.name()] = keys.into();
    }
    if !known.building.is_empty() {
        stats["building"] = json!(known.building);
    }
    let unique = topic.unique_states().into_iter();
    let unique: Map<_, _> = unique
        .map(|(name, state)| (name.to_string(), state.to_string().into()))
        .collect();
    if !unique.is_empty() {
        stats["unique"] = unique.into();
    }
    Ok(stats)
}
