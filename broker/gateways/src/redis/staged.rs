//! Commits a batch whose new collections are [staged](weir_redis::staging).

use std::collections::HashSet;

use bytes::Bytes;
use model::{Error, Result};
use tables::{BatchPause, CommandBatch, Settling, Topic};
use weir_redis::layout::{Id, part_of};
use weir_redis::staging::Staged;

use super::runner::with_timeout;

/// After this time the sweeper removes what an interrupted command has staged.
const STAGING_TTL_MS: i64 = 10 * 60 * 1_000;
/// Bytes of one batch of staged records.
const BATCH_BYTES: usize = 2 << 20;

/// Writes the staged records and then the batch. Returns `None` after a conflict, as [`CommandBatch::decide`] does.
pub(super) async fn commit(topic: &Topic, mut batch: CommandBatch, staged: Staged) -> Result<Option<Settling>> {
    let Staged { owners, records } = staged;
    debug_assert!(
        collection_ids(&records).is_subset(&collection_ids(&owners)),
        "staged records of a collection without a hold: the sweeper could delete them before the last batch"
    );
    let holds: Vec<_> = owners.iter().map(|(key, _)| (key.clone(), Some(key.clone()))).collect();
    write_all(topic, holds, Some(batch.now_ms() + STAGING_TTL_MS)).await?;
    let mut is_held = true;
    for (key, head) in &owners {
        match batch.get_to_write(key) {
            Ok(Some(_)) => batch.write(key, Some(head.clone()), None).map_err(pause_to_error)?,
            Ok(None) | Err(BatchPause::Cold) => is_held = false,
            Err(pause) => return Err(pause_to_error(pause)),
        }
    }
    if is_held {
        let records: Vec<_> = records.into_iter().map(|(key, value)| (key, Some(value))).collect();
        write_all(topic, records, None).await?;
        // After an error the batch may have been committed, so the holds, which protect the staged records from the
        // sweeper, are left to expire.
        if let Some(pending) = with_timeout(batch.decide()).await? {
            return Ok(Some(pending));
        }
    }
    let released: Vec<_> = owners.into_iter().map(|(key, _)| (key, None)).collect();
    write_all(topic, released, None).await?;
    Ok(None)
}

/// Waits for each batch to be committed: a change of leader must not lose one while a later one succeeds.
async fn write_all(topic: &Topic, records: Vec<(Bytes, Option<Bytes>)>, expires_ms: Option<i64>) -> Result<()> {
    let mut records = records.into_iter().peekable();
    while records.peek().is_some() {
        let mut batch = with_timeout(topic.turn(false, false)).await?;
        while batch.bytes() < BATCH_BYTES
            && let Some((key, value)) = records.next()
        {
            batch.write(&key, value, expires_ms).map_err(pause_to_error)?;
        }
        let pending = with_timeout(batch.decide()).await?;
        with_timeout(pending.expect("a batch without reads has no conflict").done()).await?;
    }
    Ok(())
}

fn pause_to_error(pause: BatchPause) -> Error {
    match pause {
        BatchPause::Refused(error) => error,
        _ => Error::invalid("the command's records do not fit into a batch"),
    }
}

fn collection_ids(records: &[(Bytes, Bytes)]) -> HashSet<Option<Id>> {
    records.iter().map(|(key, _)| part_of(key)).collect()
}
