//! Deletes the records that large collections have left behind when they were deleted or trimmed, and all that have ended.
//!
//! It keeps nothing on the disk: what is nobody's is seen in the table itself, so a crash or another leader loses nothing. It looks after
//! the tables that Redis' clients have used on this node since its start, while the node leads them.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use model::{Error, Result};
use parking_lot::Mutex;
use redis_commands::batch_rows::BatchRows;
use redis_commands::collection::{collect_garbage, is_abandoned, is_garbage_record};
use redis_commands::layout::{Id, part_of};
use tables::{CommandBatch, Route, Topic, Values};

use super::Inner;
use super::keyspace::{has_collections, off_thread};
use super::rows::{Halt, Rows};
use super::runner::in_time;

const LOG_TARGET: &str = "broker::doors::redis::sweep";

/// So long it rests between two rounds at least, and so many times as long as it has looked.
const REST: Duration = Duration::from_secs(1);
const RESTS_FOR_WORK: u32 = 20;
/// A table that has as many records as after the last time is gone through only after so long.
const ANYWAY: Duration = Duration::from_secs(600);
/// Records that are looked at in one turn.
const PAGE: usize = 1_000;
/// After so many conflicts in a row, a collection's garbage is left to its writers and the next round.
const MAX_CONFLICTS: u32 = 5;

/// The tables that are looked after. A task does so while there are any.
#[derive(Default)]
pub(super) struct Sweeper(Mutex<BTreeMap<String, Option<LastSweep>>>);

/// When a table was last swept, and how many records remained, ignoring concurrent writes.
#[derive(Clone, Copy)]
struct LastSweep {
    at: Instant,
    len: u64,
}

/// Adds a table that exists.
pub(super) fn look_after(inner: &Arc<Inner>, table: &str) {
    let mut tables = inner.sweeper.0.lock();
    if tables.is_empty() {
        tokio::spawn(rounds(Arc::downgrade(inner)));
    }
    tables.entry(table.to_owned()).or_default();
}

async fn rounds(inner: Weak<Inner>) {
    let mut worked = Duration::ZERO;
    loop {
        tokio::time::sleep(REST.max(std::mem::take(&mut worked) * RESTS_FOR_WORK).min(ANYWAY)).await;
        let Some(inner) = inner.upgrade() else { return };
        let tables = inner.sweeper.0.lock().clone();
        for (name, before) in tables {
            match sweep(&inner, &name, before, &mut worked).await {
                Ok(swept) => _ = inner.sweeper.0.lock().insert(name, swept),
                Err(halt) => tracing::debug!(
                    target: LOG_TARGET,
                    table = name,
                    ?halt,
                    "cannot remove the records of deleted Redis collections; will retry"
                ),
            }
        }
        let mut tables = inner.sweeper.0.lock();
        tables.retain(|name, _| inner.authorizer.exists(name));
        if tables.is_empty() {
            return;
        }
    }
}

/// Goes through a table if that is due, and adds how long it has looked.
async fn sweep(
    inner: &Arc<Inner>,
    name: &str,
    before: Option<LastSweep>,
    worked: &mut Duration,
) -> Result<Option<LastSweep>, Halt> {
    if inner.tables.written_at(name, b"") != Ok(Route::Here) {
        return Ok(None);
    }
    let topic = Topic::new(inner.tables.clone(), name, Values::Bytes, Vec::new());
    let counted = topic.clone();
    let len = off_thread(async move {
        match has_collections(&counted).await? {
            true => counted.len().await.map(Some),
            false => Ok(None),
        }
    });
    let Some(mut len) = len.await? else { return Ok(None) };
    // A large collection that is deleted leaves as many records, if as many others come.
    if before.is_some_and(|before| before.len == len && before.at.elapsed() < ANYWAY) {
        return Ok(before);
    }
    let (mut cursor, mut is_complete) = (0, true);
    loop {
        let (begun, looking) = (Instant::now(), (inner.clone(), topic.clone()));
        let (turn, deleted, trimmed, next) =
            off_thread(async move { look(&looking.0, &looking.1, cursor).await }).await?;
        *worked += begun.elapsed();
        if deleted > 0 {
            // One was renamed meanwhile.
            let Some(settling) = in_time(turn.decide()).await.map_err(failed)? else {
                continue;
            };
            in_time(settling.done()).await.map_err(failed)?;
            len = len.saturating_sub(deleted);
        }
        for id in trimmed {
            is_complete &= collect(inner, &topic, id).await?;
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

fn failed(error: Error) -> Halt {
    Halt::from(tables::BatchPause::Refused(error))
}

/// Deletes what was trimmed off a collection. Returns whether that is complete.
async fn collect(inner: &Arc<Inner>, topic: &Topic, id: Id) -> Result<bool, Halt> {
    let mut conflicts = 0;
    while conflicts < MAX_CONFLICTS {
        let (inner, topic) = (inner.clone(), topic.clone());
        let collecting = off_thread(async move {
            let mut turn = topic.turn(false, true).await?;
            let mut rows = BatchRows::new(&mut turn, topic.name(), &inner.subscriptions, &inner.scripts);
            let deleted = collect_garbage(&mut rows, &id, PAGE);
            Ok((turn, deleted))
        });
        let settling = match collecting.await? {
            (_, Ok(0)) => return Ok(true),
            (turn, Ok(_)) => in_time(turn.decide()).await.map_err(failed)?,
            // It has read pages of two versions of the tree.
            (_, Err(_)) => None,
        };
        conflicts = if settling.is_some() { 0 } else { conflicts + 1 };
        if let Some(settling) = settling {
            in_time(settling.done()).await.map_err(failed)?;
        }
    }
    Ok(false)
}

/// A turn that deletes what is nobody's in a page of records, how many those are, the collections with garbage, and where the next page
/// begins.
async fn look(inner: &Inner, topic: &Topic, cursor: u64) -> Result<(CommandBatch, u64, Vec<Id>, u64)> {
    let page = topic.keys(cursor, PAGE).await?;
    let mut turn = topic.turn(false, true).await?;
    let mut rows = BatchRows::new(&mut turn, topic.name(), &inner.subscriptions, &inner.scripts);
    let failed = |halt: Halt| Error::Unavailable(format!("{halt:?}"));
    let (mut known, mut deleted, mut trimmed) = (HashMap::new(), 0, Vec::new());
    for key in &page.keys {
        let Some(id) = part_of(key) else { continue };
        let mark = rows.turn.mark();
        let goes = match known.get(&id) {
            Some(goes) => *goes,
            None => is_abandoned(&mut rows, &id).map_err(failed)?,
        };
        known.insert(id, goes);
        match goes {
            true => rows.put(key, None, None).map_err(failed)?,
            // Nothing rests on a collection that lives, and may be written all the time.
            false => rows.turn.back_to(mark),
        }
        deleted += u64::from(goes);
        trimmed.extend((!goes && is_garbage_record(key, &id)).then_some(id));
    }
    Ok((turn, deleted, trimmed, page.next))
}
