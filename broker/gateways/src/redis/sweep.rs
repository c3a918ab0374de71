//! The sweeper: deletes the records left behind by deleted or trimmed large collections, and by expired collections.
//!
//! It has no persistent state: orphaned records are recognizable in the table itself, so a crash or leader change loses
//! nothing. It sweeps the tables that Redis clients have used on this node since startup, while this node leads them.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use model::{Error, Result};
use parking_lot::Mutex;
use tables::{CommandBatch, Route, Topic, Values};
use weir_redis::batch_rows::BatchRows;
use weir_redis::collection::{collect_garbage, is_abandoned, is_garbage_record};
use weir_redis::layout::{Id, part_of};

use super::GatewayState;
use super::keyspace::{has_collections, run_blocking_or_halt};
use super::rows::{Halt, Rows};
use super::runner::with_timeout;

/// The pause between rounds is [`PAUSE_TO_SCAN_TIME_RATIO`] times the last round's scan time, but at least this.
const MIN_PAUSE: Duration = Duration::from_secs(1);
const PAUSE_TO_SCAN_TIME_RATIO: u32 = 20;
/// A table whose record count has not changed is swept again only after this long.
const MAX_SWEEP_INTERVAL: Duration = Duration::from_secs(600);
const RECORDS_PER_BATCH: usize = 1_000;
/// After this many consecutive conflicts, a collection's garbage is left to its writers or the next round.
const MAX_CONFLICTS: u32 = 5;

/// The registered tables. A background task runs while there are any.
#[derive(Default)]
pub(super) struct Sweeper(Mutex<BTreeMap<String, Option<LastSweep>>>);

/// When a table was last swept, and how many records remained, ignoring concurrent writes.
#[derive(Clone, Copy)]
struct LastSweep {
    at: Instant,
    len: u64,
}

/// Registers an existing table for sweeping.
pub(super) fn register(inner: &Arc<GatewayState>, table: &str) {
    let mut tables = inner.sweeper.0.lock();
    if tables.is_empty() {
        tokio::spawn(sweep_loop(Arc::downgrade(inner)));
    }
    tables.entry(table.to_owned()).or_default();
}

async fn sweep_loop(inner: Weak<GatewayState>) {
    let mut scan_time = Duration::ZERO;
    loop {
        tokio::time::sleep(
            MIN_PAUSE
                .max(std::mem::take(&mut scan_time) * PAUSE_TO_SCAN_TIME_RATIO)
                .min(MAX_SWEEP_INTERVAL),
        )
        .await;
        let Some(inner) = inner.upgrade() else { return };
        let tables = inner.sweeper.0.lock().clone();
        for (name, last) in tables {
            match sweep(&inner, &name, last, &mut scan_time).await {
                Ok(swept) => _ = inner.sweeper.0.lock().insert(name, swept),
                // The error may name a key.
                Err(_) => tracing::debug!(
                    table = name,
                    "cannot remove the records of deleted Redis collections; will retry"
                ),
            }
        }
        let mut tables = inner.sweeper.0.lock();
        tables.retain(|name, _| inner.authorizer.topic_exists(name));
        if tables.is_empty() {
            return;
        }
    }
}

/// Sweeps a table if it is due, and adds the time spent scanning to `scan_time`.
async fn sweep(
    inner: &Arc<GatewayState>,
    name: &str,
    last: Option<LastSweep>,
    scan_time: &mut Duration,
) -> Result<Option<LastSweep>, Halt> {
    if inner.tables.written_at(name, b"") != Ok(Route::Here) {
        return Ok(None);
    }
    let topic = Topic::new(inner.tables.clone(), name, Values::Bytes, Vec::new());
    let counted = topic.clone();
    let len = run_blocking_or_halt(async move {
        match has_collections(&counted).await? {
            true => counted.len().await.map(Some),
            false => Ok(None),
        }
    });
    let Some(mut len) = len.await? else { return Ok(None) };
    // An unchanged record count usually means no new garbage, but inserts can mask a deletion, hence the time limit.
    if last.is_some_and(|last| last.len == len && last.at.elapsed() < MAX_SWEEP_INTERVAL) {
        return Ok(last);
    }
    let (mut cursor, mut is_complete) = (0, true);
    loop {
        let (started, handles) = (Instant::now(), (inner.clone(), topic.clone()));
        let (batch, deleted, trimmed, next) =
            run_blocking_or_halt(async move { scan_page(&handles.0, &handles.1, cursor).await }).await?;
        *scan_time += started.elapsed();
        if deleted > 0 {
            // Conflict: a collection was renamed concurrently. Rescans the page.
            let Some(pending) = with_timeout(batch.decide()).await.map_err(to_halt)? else {
                continue;
            };
            with_timeout(pending.done()).await.map_err(to_halt)?;
            len = len.saturating_sub(deleted);
        }
        for id in trimmed {
            is_complete &= delete_trimmed_elements(inner, &topic, id).await?;
        }
        if next == 0 {
            return Ok(is_complete.then_some(LastSweep {
                at: Instant::now(),
                len,
            }));
        }
        cursor = next;
    }
}

fn to_halt(error: Error) -> Halt {
    Halt::from(tables::BatchPause::Refused(error))
}

/// Deletes the records trimmed off a collection. Returns whether all are gone.
async fn delete_trimmed_elements(inner: &Arc<GatewayState>, topic: &Topic, id: Id) -> Result<bool, Halt> {
    let mut conflicts = 0;
    while conflicts < MAX_CONFLICTS {
        let (inner, topic) = (inner.clone(), topic.clone());
        let collecting = run_blocking_or_halt(async move {
            let mut batch = topic.turn(false, true).await?;
            let mut rows = BatchRows::new(&mut batch, topic.name(), &inner.subscriptions, &inner.scripts);
            let deleted = collect_garbage(&mut rows, &id, RECORDS_PER_BATCH);
            Ok((batch, deleted))
        });
        let pending = match collecting.await? {
            (_, Ok(0)) => return Ok(true),
            (batch, Ok(_)) => with_timeout(batch.decide()).await.map_err(to_halt)?,
            // The batch read pages from two versions of the tree, which counts as a conflict.
            (_, Err(_)) => None,
        };
        conflicts = if pending.is_some() { 0 } else { conflicts + 1 };
        if let Some(pending) = pending {
            with_timeout(pending.done()).await.map_err(to_halt)?;
        }
    }
    Ok(false)
}

/// Scans one page of records. Returns a batch that deletes the orphans, their count, the collections with trimmed
/// records, and the next cursor.
async fn scan_page(inner: &GatewayState, topic: &Topic, cursor: u64) -> Result<(CommandBatch, u64, Vec<Id>, u64)> {
    let page = topic.keys(cursor, RECORDS_PER_BATCH).await?;
    let mut batch = topic.turn(false, true).await?;
    let mut rows = BatchRows::new(&mut batch, topic.name(), &inner.subscriptions, &inner.scripts);
    let failed = |halt: Halt| Error::Unavailable(format!("{halt:?}"));
    let (mut orphans, mut deleted, mut trimmed) = (HashMap::new(), 0, Vec::new());
    for key in &page.keys {
        let Some(id) = part_of(key) else { continue };
        let mark = rows.turn.mark();
        let is_orphan = match orphans.get(&id) {
            Some(is_orphan) => *is_orphan,
            None => is_abandoned(&mut rows, &id).map_err(failed)?,
        };
        orphans.insert(id, is_orphan);
        match is_orphan {
            true => rows.put(key, None, None).map_err(failed)?,
            // Removes a live collection from the read set, so that writes to it cause no conflict.
            false => rows.turn.back_to(mark),
        }
        deleted += u64::from(is_orphan);
        trimmed.extend((!is_orphan && is_garbage_record(key, &id)).then_some(id));
    }
    Ok((batch, deleted, trimmed, page.next))
}
