//! `SCAN`, `KEYS` and `DBSIZE`. They iterate over the whole table, so they run on the blocking pool.

use std::cell::OnceCell;

use bytes::Bytes;
use model::{Error, Result};
use redis_commands::collection::type_name;
use redis_commands::glob::Matcher;
use redis_commands::layout::{MARK, is_head, shown};
use redis_commands::memory::{Charge, OUT_OF_MEMORY};
use redis_commands::scan::{LARGEST_PAGE, Scan};
use tables::{Keys, Topic, Values};

use super::Inner;
use super::commands::KeyspaceCommand;
use super::reply::{MAX_BYTES, Replies};
use super::rows::{Halt, told};

/// The largest table whose keys `KEYS` gives.
pub(super) const MAX_KEYS: u64 = 100_000;
pub(super) const TOO_MANY_KEYS: &str = "KEYS is limited to tables of up to 100000 keys; use SCAN instead";
pub(super) const TOO_MANY_BYTES: &str = "the matching keys exceed 32 MiB; use SCAN instead";

/// A command with its arguments.
pub(super) enum Query {
    Size,
    Keys(Bytes),
    Scan(Scan),
}

impl Query {
    pub(super) fn parse(kind: KeyspaceCommand, words: &[Bytes]) -> Result<Self, Halt> {
        Ok(match kind {
            KeyspaceCommand::Size => Query::Size,
            KeyspaceCommand::Keys => Query::Keys(words[1].clone()),
            KeyspaceCommand::Scan => Query::Scan(Scan::read(&words[1..])?),
        })
    }

    /// Appends nothing if it fails.
    pub(super) async fn answer(self, topic: Topic, out: &mut Replies) -> Result<()> {
        let topic = topic.as_of_now().await?;
        let begin = out.len();
        let keys = match self {
            Query::Size => {
                out.number(blocking(async move { size(&topic).await }).await? as i64);
                return Ok(());
            }
            Query::Keys(pattern) => blocking(async move { all(&topic, &pattern).await }).await?,
            Query::Scan(asked) => {
                let page = blocking(async move { scan(&topic, asked, &mut Matcher::default()).await }).await?;
                out.array(2);
                out.bulk(page.next.to_string().as_bytes());
                page.keys
            }
        };
        out.array(keys.len());
        keys.iter().for_each(|key| out.bulk(key));
        out.check_length(begin).map_err(|_| {
            out.truncate(begin);
            refused(OUT_OF_MEMORY)
        })
    }
}

pub(super) async fn run(what: KeyspaceCommand, words: &[Bytes], topic: &Topic, out: &mut Replies) -> Result<(), Halt> {
    Query::parse(what, words)?
        .answer(topic.clone(), out)
        .await
        .map_err(halt)
}

/// Lists a table's keys for commands within a batch. The function blocks, and sees all writes that were appended before its first call.
pub(super) fn lister(inner: &Inner, table: &str) -> impl Fn(u64, usize) -> Result<Keys, Halt> {
    let settled = OnceCell::new();
    move |cursor, count| {
        let topic = settled.get_or_init(|| {
            tables::block_on(async {
                let topic = Topic::new(inner.tables.clone(), table, Values::Bytes, Vec::new());
                topic.exists().await?;
                topic.settle_all().await?;
                topic.as_of_now().await
            })
        });
        let page = topic
            .clone()
            .and_then(|topic| tables::block_on(topic.keys(cursor, count)));
        page.map_err(|error| Halt::Error(told(&error).into()))
    }
}

/// A pause if the command has to be routed again.
pub(super) fn halt(error: Error) -> Halt {
    match error {
        Error::Elsewhere(_) => Halt::Pause(error.into()),
        _ => Halt::Error(told(&error).into()),
    }
}

/// Removes the code of a Redis error, because [`told`] adds one.
fn refused(error: &str) -> Error {
    Error::invalid(error.split_once(' ').map_or(error, |(_, text)| text))
}

/// Whether a table may have records that are no keys.
pub(super) async fn has_collections(topic: &Topic) -> Result<bool> {
    let is_plain = topic.exists().await? && topic.key_format().await?.is_plain();
    Ok(is_plain && topic.values() == Values::Bytes && topic.covers(&MARK)? && topic.has(&MARK).await?)
}

async fn size(topic: &Topic) -> Result<u64> {
    if !has_collections(topic).await? {
        return topic.len().await;
    }
    let (mut size, mut cursor) = (0, 0);
    loop {
        let page = topic.keys(cursor, LARGEST_PAGE).await?;
        size += page.keys.into_iter().filter_map(|key| shown(key, true)).count() as u64;
        if page.next == 0 {
            return Ok(size);
        }
        cursor = page.next;
    }
}

async fn scan(topic: &Topic, asked: Scan, matcher: &mut Matcher) -> Result<Keys> {
    let mut page = topic.keys(asked.cursor, asked.count).await?;
    let escapes = topic.values() == Values::Bytes;
    for stored in std::mem::take(&mut page.keys) {
        let fits = |key: &Bytes| {
            asked
                .pattern
                .as_ref()
                .is_none_or(|pattern| matcher.matches(pattern, key))
        };
        let Some(key) = shown(stored.clone(), escapes).filter(fits) else {
            continue;
        };
        if let Some(wanted) = &asked.kind {
            let kind = match escapes && is_head(&stored) {
                true => topic.get(&stored).await?.map(|head| type_name(&head.value)),
                false => Some("string"),
            };
            if !kind.is_some_and(|kind| wanted.eq_ignore_ascii_case(kind.as_bytes())) {
                continue;
            }
        }
        page.keys.push(key);
    }
    matcher.check().map_err(refused)?;
    Ok(page)
}

async fn all(topic: &Topic, pattern: &Bytes) -> Result<Vec<Bytes>> {
    if topic.len().await? > MAX_KEYS && size(topic).await? > MAX_KEYS {
        return Err(Error::invalid(TOO_MANY_KEYS));
    }
    let (mut found, mut bytes, mut cursor) = (Vec::new(), 0, 0);
    let (mut matcher, charge) = (Matcher::default(), Charge::default());
    loop {
        let asked = Scan {
            cursor,
            count: LARGEST_PAGE,
            pattern: Some(pattern.clone()),
            kind: None,
        };
        let page = scan(topic, asked, &mut matcher).await?;
        bytes += page.keys.iter().map(|key| key.len() + 16).sum::<usize>();
        if bytes > MAX_BYTES {
            return Err(Error::invalid(TOO_MANY_BYTES));
        }
        charge.resize(bytes).map_err(|_| refused(OUT_OF_MEMORY))?;
        found.extend(page.keys);
        if page.next == 0 {
            return Ok(found);
        }
        cursor = page.next;
    }
}

pub(super) async fn off_thread<T: Send + 'static>(
    work: impl Future<Output = Result<T>> + Send + 'static,
) -> Result<T, Halt> {
    blocking(work).await.map_err(halt)
}

async fn blocking<T: Send + 'static>(work: impl Future<Output = Result<T>> + Send + 'static) -> Result<T> {
    let done = tokio::task::spawn_blocking(move || tables::block_on(work)).await;
    let failed = || Error::Unavailable("the command failed; see the broker log".to_owned());
    done.unwrap_or_else(|_| Err(failed()))
}
