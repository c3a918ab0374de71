//! `SCAN`, `KEYS` and `DBSIZE`. They iterate over the whole table, so they run on the blocking pool.

use std::cell::OnceCell;

use bytes::Bytes;
use model::{Error, Result};
use tables::{BatchPause, Keys, Topic, Values};
use weir_redis::collection::type_name;
use weir_redis::glob::Matcher;
use weir_redis::layout::{MARK, is_head, shown};
use weir_redis::memory::{Charge, OUT_OF_MEMORY};
use weir_redis::scan::{LARGEST_PAGE, Scan};

use super::GatewayState;
use super::commands::KeyspaceCommand;
use super::reply::{MAX_BYTES, Replies};
use super::rows::{Halt, error_message};

/// `KEYS` rejects tables with more keys than this.
pub(super) const MAX_KEYS: u64 = 100_000;
pub(super) const TOO_MANY_KEYS: &str = "KEYS is limited to tables of up to 100000 keys; use SCAN instead";
pub(super) const TOO_MANY_BYTES: &str = "the matching keys exceed 32 MiB; use SCAN instead";

/// A parsed `DBSIZE`, `KEYS` or `SCAN` command.
pub(super) enum Query {
    Size,
    Keys(Bytes),
    Scan(Scan),
}

impl Query {
    pub(super) fn parse(kind: KeyspaceCommand, args: &[Bytes]) -> Result<Self, Halt> {
        Ok(match kind {
            KeyspaceCommand::Size => Query::Size,
            KeyspaceCommand::Keys => Query::Keys(args[1].clone()),
            KeyspaceCommand::Scan => Query::Scan(Scan::read(&args[1..])?),
        })
    }

    /// Appends the reply to `out`, or nothing on error.
    pub(super) async fn execute(self, topic: Topic, out: &mut Replies) -> Result<()> {
        let topic = topic.as_of_now().await?;
        let begin = out.len();
        let keys = match self {
            Query::Size => {
                out.number(run_blocking(async move { count_keys(&topic).await }).await? as i64);
                return Ok(());
            }
            Query::Keys(pattern) => run_blocking(async move { matching_keys(&topic, &pattern).await }).await?,
            Query::Scan(request) => {
                let page = run_blocking(async move { scan(&topic, request, &mut Matcher::default()).await }).await?;
                out.array(2);
                out.bulk(page.next.to_string().as_bytes());
                page.keys
            }
        };
        out.array(keys.len());
        keys.iter().for_each(|key| out.bulk(key));
        out.check_length(begin).map_err(|_| {
            out.truncate(begin);
            from_redis_error(OUT_OF_MEMORY)
        })
    }
}

pub(super) async fn run(kind: KeyspaceCommand, args: &[Bytes], topic: &Topic, out: &mut Replies) -> Result<(), Halt> {
    Query::parse(kind, args)?
        .execute(topic.clone(), out)
        .await
        .map_err(to_halt)
}

/// Returns a function that lists a table's keys for commands within a batch. That function blocks, and sees all writes
/// that were appended before its first call.
pub(super) fn key_lister(inner: &GatewayState, table: &str) -> impl Fn(u64, usize) -> Result<Keys, Halt> {
    let committed = OnceCell::new();
    move |cursor, count| {
        let topic = committed.get_or_init(|| {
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
        page.map_err(|error| match error {
            // Routing again would choose the same node.
            Error::Elsewhere(reason) => BatchPause::Refused(Error::Unavailable(reason)).into(),
            error => BatchPause::Refused(error).into(),
        })
    }
}

/// Converts an error into an error reply, or into a pause if the command must be routed again.
pub(super) fn to_halt(error: Error) -> Halt {
    match error {
        Error::Elsewhere(_) => Halt::Pause(error.into()),
        _ => Halt::Error(error_message(&error).into()),
    }
}

/// Converts a Redis error message, removing its prefix (such as `ERR`) because [`error_message`] adds one to the reply.
fn from_redis_error(error: &str) -> Error {
    Error::invalid(error.split_once(' ').map_or(error, |(_, text)| text))
}

/// Whether a table may contain collection records, which are not Redis keys.
pub(super) async fn has_collections(topic: &Topic) -> Result<bool> {
    let is_plain = topic.exists().await? && topic.key_format().await?.is_plain();
    Ok(is_plain && topic.values() == Values::Bytes && topic.covers(&MARK)? && topic.has(&MARK).await?)
}

async fn count_keys(topic: &Topic) -> Result<u64> {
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

async fn scan(topic: &Topic, request: Scan, matcher: &mut Matcher) -> Result<Keys> {
    let mut page = topic.keys(request.cursor, request.count).await?;
    let escapes = topic.values() == Values::Bytes;
    for stored in std::mem::take(&mut page.keys) {
        let fits = |key: &Bytes| {
            request
                .pattern
                .as_ref()
                .is_none_or(|pattern| matcher.matches(pattern, key))
        };
        let Some(key) = shown(stored.clone(), escapes).filter(fits) else {
            continue;
        };
        if let Some(wanted) = &request.kind {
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
    matcher.check().map_err(from_redis_error)?;
    Ok(page)
}

async fn matching_keys(topic: &Topic, pattern: &Bytes) -> Result<Vec<Bytes>> {
    if topic.len().await? > MAX_KEYS && count_keys(topic).await? > MAX_KEYS {
        return Err(Error::invalid(TOO_MANY_KEYS));
    }
    let (mut found, mut bytes, mut cursor) = (Vec::new(), 0, 0);
    let (mut matcher, charge) = (Matcher::default(), Charge::default());
    loop {
        let request = Scan {
            cursor,
            count: LARGEST_PAGE,
            pattern: Some(pattern.clone()),
            kind: None,
        };
        let page = scan(topic, request, &mut matcher).await?;
        bytes += page.keys.iter().map(|key| key.len() + 16).sum::<usize>();
        if bytes > MAX_BYTES {
            return Err(Error::invalid(TOO_MANY_BYTES));
        }
        charge.resize(bytes).map_err(|_| from_redis_error(OUT_OF_MEMORY))?;
        found.extend(page.keys);
        if page.next == 0 {
            return Ok(found);
        }
        cursor = page.next;
    }
}

pub(super) async fn run_blocking_or_halt<T: Send + 'static>(
    work: impl Future<Output = Result<T>> + Send + 'static,
) -> Result<T, Halt> {
    run_blocking(work).await.map_err(to_halt)
}

async fn run_blocking<T: Send + 'static>(work: impl Future<Output = Result<T>> + Send + 'static) -> Result<T> {
    let done = tokio::task::spawn_blocking(move || tables::block_on(work)).await;
    let failed = || Error::Unavailable("the command failed; see the broker log".to_owned());
    done.unwrap_or_else(|_| Err(failed()))
}
