//! Searches: `/kv/users?where=city = 'Oslo'&order=age desc&limit=20`.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{SystemTime, UNIX_EPOCH};

use axum::http::StatusCode;
use axum::response::Response;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use model::{AsStored, Condition, Error, Find, KvRow, Order, Page, Result, Sample, Select, Summary, Values};
use serde_json::{Map, Value, json};
use tables::Topic;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::all;
use super::answer::{self, Refusal};
use super::memory::{Client, Room};
use super::request::{query, text};
use super::summary;
use super::write::Key;

/// Rows of a page where nothing is said.
const ROWS: usize = 1_000;
/// The most rows of a page.
const MAX_ROWS: usize = 10_000;
/// The most searches that wait for a place.
const MAX_WAITING: usize = 256;
/// Bytes of a page, unless one row has more.
const PAGE_BYTES: usize = 4 << 20;

/// What was asked.
#[derive(Debug)]
pub(super) struct Asked {
    find: Find,
    what: What,
    /// The fields that are wanted, if not all are.
    select: Option<Select>,
    /// What is computed, if that is what is wanted.
    summary: Summary,
    /// Only how it would be done.
    explain: bool,
    /// The page says what the search has surely seen.
    seen: bool,
}

/// What is wanted of the rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum What {
    /// A page of them.
    Page,
    /// All, as they come.
    All,
    /// Their number.
    Count,
    /// Their groups, with sums and the like.
    Summary,
    /// So many of them, by chance.
    Sample(usize),
    /// What is known of the whole table.
    Stats,
}

impl Asked {
    pub(super) fn read(asked: Option<&str>) -> Result<Self> {
        let (mut texts, mut prefix) = (Vec::new(), None);
        for (name, value) in query(asked)? {
            match name.as_str() {
                "prefix" => prefix = Some(value),
                _ => texts.push((name, text(value)?)),
            }
        }
        Self::of(texts, prefix)
    }

    /// Reads the same words as the names of an object. Those that can stand there more than once have a list.
    pub(super) fn of_json(words: Map<String, Value>) -> Result<Self> {
        let mut texts = Vec::with_capacity(words.len());
        let mut prefix = None;
        for (name, value) in words {
            match value {
                Value::Array(values) => texts.extend(values.iter().map(|value| (name.clone(), value.to_string()))),
                Value::Object(_) if name == "prefix" => {
                    let key = serde_json::from_value::<Key>(value);
                    let key = key.map_err(|error| Error::invalid(format!("'prefix': {error}")))?;
                    prefix = Some(key.as_bytes().to_vec());
                }
                // A value of the condition is what it says.
                value if name == "arg" => texts.push((name, value.to_string())),
                Value::Null => {}
                Value::String(text) => texts.push((name, text)),
                value => texts.push((name, value.to_string())),
            }
        }
        Self::of(texts, prefix)
    }

    /// `prefix`: what the keys begin with, where that stands in no word.
    fn of(words: Vec<(String, String)>, prefix: Option<Vec<u8>>) -> Result<Self> {
        let (mut condition, mut arguments) = (String::new(), Vec::new());
        let (mut find, mut what, mut limit) = (Find::all(Condition::All), What::Page, None);
        find.prefix = prefix.unwrap_or_default();
        let (mut explain, mut seen) = (false, false);
        let (mut summary, mut sample, mut select) = (Summary::default(), None, None);
        for (name, value) in words {
            let is_set = || match value.as_str() {
                "" | "true" | "1" => Ok(true),
                "false" | "0" => Ok(false),
                _ => Err(Error::invalid(format!("'{name}' is true or false, not '{value}'"))),
            };
            match name.as_str() {
                "where" => condition = value,
                "arg" => arguments.push(argument(&value)?),
                "order" => find.order = Order::parse(&value)?,
                "prefix" => find.prefix = value.into_bytes(),
                "key" => find.in_key = value.parse()?,
                "after" => find.after = Some(value.parse()?),
                "limit" => {
                    let wrong = || Error::invalid(format!("'limit' is a number from 1 to {MAX_ROWS}, not '{value}'"));
                    limit = Some(
                        value
                            .parse::<usize>()
                            .ok()
                            .filter(|limit| *limit > 0)
                            .ok_or_else(wrong)?,
                    );
                }
                "scan" => find.scan = is_set()?,
                "all" if is_set()? => what = What::All,
                "count" if is_set()? => what = What::Count,
                "explain" => explain = is_set()?,
                "seen" => seen = is_set()?,
                "stats" if is_set()? => what = What::Stats,
                "all" | "count" | "stats" => {}
                "select" if select.is_some() => {
                    return Err(Error::invalid("say 'select' once, with commas between its fields"));
                }
                "select" => select = Some(summary::selected(&value)?),
                "sample" => {
                    let wrong = |_| Error::invalid(format!("'sample' is a number of rows, not '{value}'"));
                    sample = Some(value.parse().map_err(wrong)?);
                }
                "skip_invalid" => summary.skip_invalid = is_set()?,
                _ if summary::read(&mut summary, &name, &value)? => {}
                _ => {
                    return Err(Error::invalid(format!(
                        "'{name}' means nothing in a search: there are where, arg, order, prefix, key, limit, after, scan, all, count, \
                         select, group, distinct, sum, avg, min, max, skip_invalid, sample, explain, seen and stats"
                    )));
                }
            }
        }
        let keyed = Find::keyed(Condition::parse(&condition, &arguments)?, find.in_key);
        let is_whole = matches!(what, What::All | What::Count);
        if is_whole && !explain && (!find.order.is_empty() || find.after.is_some()) {
            return Err(Error::invalid("'all' and 'count' go without order and after"));
        }
        let what = match (what, summary::is_asked(&summary), sample) {
            (what, false, None) => what,
            (What::Page, false, Some(rows)) if !seen => What::Sample(rows),
            (What::Page | What::Count, true, None) if !seen && select.is_none() => What::Summary,
            _ => {
                return Err(Error::invalid(
                    "a search ends in one way: in rows, in a sample of them, or in groups and sums; the last two go without all, \
                     stats and seen, and sums without select",
                ));
            }
        };
        let is_computed = matches!(what, What::Summary | What::Sample(_));
        let is_sorted = !find.order.is_empty() && (limit.is_some() || find.after.is_some());
        // Of all rows of a table that takes as long as any search without an index.
        find.scan |= is_computed && keyed.condition == Condition::All && !is_sorted;
        let is_whole = is_whole || is_computed;
        if !is_whole && limit.is_some_and(|limit| limit > MAX_ROWS) {
            return Err(Error::invalid(format!("'limit' is a number from 1 to {MAX_ROWS}")));
        }
        let find = Find {
            prefix: if find.prefix.is_empty() {
                keyed.prefix
            } else {
                find.prefix
            },
            order: find.order,
            after: find.after,
            scan: find.scan,
            limit: if is_whole { limit } else { limit.or(Some(ROWS)) },
            most_bytes: PAGE_BYTES,
            skip_invalid: true,
            ..keyed
        };
        Ok(Asked {
            find,
            what,
            select,
            summary,
            explain,
            seen,
        })
    }

    /// Refuses what is said of the newest state of a table alone.
    pub(super) fn check_reading(&self, reading: model::Reading) -> Result<()> {
        match reading != model::Reading::Newest && (self.seen || self.what == What::Stats) {
            true => Err(Error::invalid("'seen' and 'stats' go without follower and as_of")),
            false => Ok(()),
        }
    }

    /// What is searched for, where a page of it was asked for.
    pub(super) fn into_find(self) -> Result<Find> {
        match self.what == What::Page && !self.explain {
            true => Ok(self.find),
            false => Err(Error::invalid(
                "a transaction rests on searches for rows: leave out all, count, explain, stats, sample, groups and sums",
            )),
        }
    }
}

/// A value for `$1` and the like: JSON.
pub(super) fn argument(text: &str) -> Result<Value> {
    serde_json::from_str(text).map_err(|_| Error::invalid(format!("'arg' is JSON, such as \"Oslo\" or 18, not {text}")))
}

/// Searches that run at the same time. Those that may read any number of rows have places of their own, so that they keep nobody
/// else from his.
pub(super) struct Places {
    quick: Arc<Semaphore>,
    long: Arc<Semaphore>,
    waiting: AtomicUsize,
}

impl Default for Places {
    fn default() -> Self {
        Places {
            quick: Arc::new(Semaphore::new(16)),
            long: Arc::new(Semaphore::new(2)),
            waiting: AtomicUsize::new(0),
        }
    }
}

/// One who waits for a place.
struct Waiting<'p>(&'p Places);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.waiting.fetch_sub(1, Relaxed);
    }
}

impl Places {
    /// A place for a watcher who reads what is long written.
    pub(super) async fn catch_up(&self) -> Option<OwnedSemaphorePermit> {
        self.quick.clone().acquire_owned().await.ok()
    }

    /// Waits for a place; where many wait already it is no use.
    pub(super) async fn take(&self, asked: &Asked) -> Result<OwnedSemaphorePermit> {
        let waiting = Waiting(self);
        if self.waiting.fetch_add(1, Relaxed) >= MAX_WAITING {
            return Err(Error::Unavailable("too many searches wait already".to_owned()));
        }
        let places = if asked.find.scan { &self.long } else { &self.quick };
        let place = places.clone().acquire_owned().await;
        drop(waiting);
        place.map_err(|_| Error::Unavailable("searches have ended".to_owned()))
    }
}

pub(super) async fn run(
    topic: Topic,
    asked: Asked,
    client: Client,
    places: Arc<Places>,
    room: Room,
) -> Result<Response, Refusal> {
    if !topic.exists().await? {
        return Err(Refusal::no_topic(topic.name()));
    }
    let topic = topic.as_of_now().await?;
    let (find, values) = (asked.find, topic.values());
    let shape = AsStored::new(values, find.in_key.clone());
    if asked.what == What::Summary || asked.select.is_some() {
        summary::check_fields(values)?;
    }
    if asked.explain {
        let said = match asked.what {
            What::Summary => format!("{}\n{}", topic.explain(&find.as_set(), false).await?, asked.summary),
            What::Sample(rows) => format!(
                "{}\n{}",
                topic.explain(&find.as_set(), false).await?,
                Sample::explain(rows)
            ),
            what => topic.explain(&find, what == What::Page).await?,
        };
        let said = asked.select.map(|select| select.explain(&said)).unwrap_or(said);
        let warning = topic.diagnose(&Find { scan: true, ..find }, true).await.ok().flatten();
        return Ok(with_warning(json!({ "explain": said }), warning));
    }
    let (page, seen) = match asked.what {
        What::Page if asked.seen => {
            let (page, seen) = topic.page_seen(&find, shape).await?;
            (page, Some(seen))
        }
        What::Page => (topic.page(&find, shape).await?, None),
        What::All => return all::run(&topic, &find, asked.select, shape, client, places).await,
        What::Sample(rows) => (Page::new(topic.sample(&find, shape, rows).await?, None), None),
        What::Summary => {
            let text = summary::run(&topic, &find, shape, &asked.summary).await?;
            return Ok(answer::json_text(room.body(text)));
        }
        What::Count => {
            let count = topic.count(&find, shape).await?;
            let warning = topic.diagnose(&find, count == 0).await.ok().flatten();
            return Ok(with_warning(json!({ "count": count }), warning));
        }
        What::Stats => {
            let indexes: Vec<_> = topic.indexes().iter().map(ToString::to_string).collect();
            let known = topic.stats().await?;
            let mut stats = json!({
                "rows": known.rows, "invalid": known.invalid, "values": values.to_string(), "indexes": indexes, "bytes": known.bytes,
                "memory": known.memory,
            });
            for (reason, keys) in topic.skipped().await? {
                stats["skipped"][reason.name()] = keys.into();
            }
            if !known.building.is_empty() {
                stats["building"] = json!(known.building);
            }
            let unique = topic.unique_states().into_iter();
            let unique: serde_json::Map<_, _> = unique
                .map(|(name, state)| (name.to_string(), state.to_string().into()))
                .collect();
            if !unique.is_empty() {
                stats["unique"] = unique.into();
            }
            return Ok(answer::json(StatusCode::OK, &stats));
        }
    };
    // The result is right without a warning, too.
    let warning = topic.diagnose(&find, page.rows.is_empty()).await.ok().flatten();
    let mut text = b"{\"rows\":[".to_vec();
    for (place, row) in page.rows.into_iter().enumerate() {
        if place > 0 {
            text.push(b',');
        }
        write(&mut text, &summary::cut(asked.select.as_ref(), row)?, None, values);
    }
    text.extend_from_slice(b"],\"next\":");
    let next = page.next.map(|next| next.to_string());
    text.extend_from_slice(json!(next).to_string().as_bytes());
    if let Some(seen) = seen {
        let ends: Vec<_> = seen.ends.iter().map(ToString::to_string).collect();
        text.extend_from_slice(format!(",\"seen\":{},\"keys\":\"{}\"", json!(ends), seen.keys).as_bytes());
    }
    if let Some(warning) = warning {
        text.extend_from_slice(format!(",\"warning\":{}", json!(warning)).as_bytes());
    }
    text.extend_from_slice(b"}\n");
    Ok(answer::json_text(room.body(text.into())))
}

fn with_warning(mut body: Value, warning: Option<String>) -> Response {
    if let Some(warning) = warning {
        body["warning"] = warning.into();
    }
    answer::json(StatusCode::OK, &body)
}

/// Writes a row with what is known of it, times in milliseconds since 1970.
pub(super) fn write(text: &mut Vec<u8>, row: &KvRow, written: Option<SystemTime>, values: Values) {
    let key = String::from_utf8_lossy(&row.key);
    text.extend_from_slice(b"{\"key\":");
    text.extend_from_slice(json!(key).to_string().as_bytes());
    if matches!(key, std::borrow::Cow::Owned(_)) {
        // It is no text: here are its bytes.
        text.extend_from_slice(format!(",\"keyBytes\":\"{}\"", BASE64_STANDARD.encode(&row.key)).as_bytes());
    }
    text.extend_from_slice(format!(",\"revision\":\"{}\"", row.revision).as_bytes());
    for (name, time) in [("written", written), ("expires", row.expires)] {
        if let Some(ms) = time.and_then(|time| time.duration_since(UNIX_EPOCH).ok()) {
            text.extend_from_slice(format!(",\"{name}\":{}", ms.as_millis()).as_bytes());
        }
    }
    text.extend_from_slice(b",\"value\":");
    match values {
        // It is an object: else there would be no row.
        Values::Json => text.extend_from_slice(&row.value),
        Values::Bytes => {
            text.push(b'"');
            text.extend_from_slice(BASE64_STANDARD.encode(&row.value).as_bytes());
            text.push(b'"');
        }
    }
    text.push(b'}');
}
