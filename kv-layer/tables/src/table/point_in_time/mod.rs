//! Point-in-time reads: the latest record of each key below an offset.
//!
//! Invariants:
//! - a read is served only if the cleaner cannot have seen a record at or after that offset ([`retention`]). It has then removed only
//!   records that were overwritten below the offset;
//! - an unused feature costs no memory. The first read that needs overwritten records builds the [`history`] from the log, and it is
//!   evicted after an idle period.

mod history;
mod retention;
mod rows;
mod timestamp_order;

use std::sync::Arc;

use bytes::Bytes;
use model::{AsOf, Error, Result, Revision};
use parking_lot::Mutex;
use storage::record_batch::BatchHeader;

use super::Table;
use crate::runtime::yield_now;
use crate::store::{CachePriority, EvictableCache, Row, read_up_to, unavailable};
use history::History;

/// How far a requested time may be ahead of this node's clock, to allow for clock skew of the client.
const MAX_CLOCK_SKEW_MS: i64 = 5_000;
/// An unused history is evicted after this time.
const HISTORY_IDLE_TIMEOUT_MS: u64 = 300_000;
/// The maximum number of times that one read rebuilds the history because compaction has replaced its files.
const MAX_HISTORY_REBUILDS: usize = 8;

/// A table's history, if it is built, and the monotonic time of its last use.
#[derive(Default)]
pub(crate) struct HistoryCache(Mutex<Option<(Arc<History>, u64)>>);

/// A table at one point in time.
#[derive(Clone)]
pub(crate) struct TableAsOf {
    table: Arc<Table>,
    /// Only records below this offset are visible.
    until: i64,
    /// The Unix time at which expiry is evaluated.
    at_ms: i64,
    /// The table stayed in this state at least until this time, because the next record has a later timestamp.
    valid_to_ms: i64,
    /// In a read by time, the timestamp of the record at `until`, if there is one.
    next_ms: Option<i64>,
}

impl Table {
    /// The table at a point in time, up to which this replica must have all records.
    pub(crate) async fn snapshot_at(self: &Arc<Self>, as_of: AsOf) -> Result<TableAsOf> {
        let snapshot = match as_of {
            AsOf::Time(ms) => self.at_time(ms).await?,
            AsOf::Revision(revision) => self.at_revision(revision)?,
        };
        snapshot.check_retained()?;
        self.apply_committed()?;
        Ok(snapshot)
    }

    async fn at_time(self: &Arc<Self>, ms: i64) -> Result<TableAsOf> {
        let ahead_ms = ms.saturating_sub(self.node.clock().wall_ms());
        if ahead_ms > MAX_CLOCK_SKEW_MS {
            let reason = format!("that time is {} s in the future", ahead_ms / 1000);
            return Err(AsOf::refusal(reason));
        }
        let first_later = || {
            let end = self.reader.high_watermark();
            let found = self.reader.offset_for_timestamp(ms + 1, end, self.max_decompressed);
            found.map(|found| found.map_or((end.offset, None), |found| (found.offset, Some(found.timestamp))))
        };
        let (until, next_ms) = match first_later().map_err(unavailable)? {
            found @ (_, Some(_)) => found,
            // Uncommitted records may belong to that time too. Wait for them, so that the read is repeatable.
            (_, None) => {
                self.settle_all().await?;
                first_later().map_err(unavailable)?
            }
        };
        if until > self.reader.start_offset() {
            // Verify the CRC of the previous batch, because the search skipped it by its timestamp.
            read_up_to(&self.reader, until - 1, self.reader.high_watermark(), 1)?;
        }
        Ok(TableAsOf {
            table: self.clone(),
            until,
            at_ms: ms,
            valid_to_ms: ms,
            next_ms,
        })
    }

    fn at_revision(self: &Arc<Self>, revision: Revision) -> Result<TableAsOf> {
        let (partition, end) = (&self.partition, self.reader.high_watermark());
        if revision.partition != partition.id.partition {
            return Err(AsOf::refusal(format!(
                "revision {revision} belongs to partition {} and does not apply to {partition}: use a time",
                revision.partition
            )));
        }
        if !(self.reader.start_offset()..end.offset).contains(&revision.offset) {
            let reason = format!("table {} has no revision {revision}", partition.topic);
            return Err(AsOf::refusal(reason));
        }
        let until = revision.offset + 1;
        let valid_to_ms = match read_up_to(&self.reader, until, end, 1)? {
            Some((_, next)) => {
                let next = BatchHeader::parse(&next).map_err(unavailable)?;
                next.max_timestamp.saturating_sub(1)
            }
            None => self.node.clock().wall_ms(),
        };
        let written = self.record_at(revision.offset)?;
        Ok(TableAsOf {
            table: self.clone(),
            until,
            at_ms: written.map_or(valid_to_ms, |record| record.timestamp),
            valid_to_ms,
            next_ms: None,
        })
    }

    /// Readers keep an evicted history until they finish.
    pub(crate) fn history_cache(self: &Arc<Self>) -> Option<EvictableCache> {
        let (table, used_ms) = (self.clone(), self.history.0.lock().as_ref()?.1);
        Some(EvictableCache {
            priority: CachePriority::Implicit,
            idle_ms: self.node.clock().monotonic_ms().saturating_sub(used_ms),
            evict: Box::new(move || table.discard_history()),
        })
    }

    fn discard_history(&self) {
        let discarded = self.history.0.lock().take();
        drop(discarded);
    }

    /// Drops a history that is idle, or that keeps files on disk which compaction has replaced.
    pub(crate) fn evict_history_if_stale(&self) {
        let is_stale = |(history, used_ms): &mut (Arc<History>, u64)| {
            self.node.clock().monotonic_ms() > *used_ms + HISTORY_IDLE_TIMEOUT_MS || history.is_outdated(self)
        };
        let evicted = self.history.0.lock().take_if(is_stale);
        drop(evicted);
    }
}

impl TableAsOf {
    /// Returns the row of a key, which is given in stored form.
    pub(crate) async fn get(&self, key: &Bytes) -> Result<Option<Row>> {
        let table = &self.table;
        let hash = table.keydir.hash(key);
        let is_decided = !table.is_held_below(hash, self.until);
        let row = match table.stored_row(hash)? {
            // The row has not changed since that point.
            Some(row) if row.offset < self.until && is_decided => Some(row),
            _ => {
                let history = self.history().await?;
                let version = history.version_of(table, key, self.until);
                version.map(|version| self.read(&history, version)).transpose()?
            }
        };
        table.decode_row(row.filter(|row| row.ends_ms.is_none_or(|expiry_ms| expiry_ms > self.at_ms)))
    }

    /// The Unix timestamp of the record at this offset.
    pub(crate) fn written_ms(&self, offset: i64) -> Result<i64> {
        let record = self.table.record_at(offset)?;
        Ok(record.ok_or_else(|| self.compacted_error())?.timestamp)
    }

    pub(crate) async fn len(&self) -> Result<u64> {
        Ok(self.history().await?.count_visible_rows(self.until, self.at_ms))
    }

    /// Returns a history that covers all records of this snapshot.
    async fn history(&self) -> Result<Arc<History>> {
        let table = &self.table;
        // A transaction that commits counts from its records.
        table.await_stable(self.until).await?;
        for _ in 0..MAX_HISTORY_REBUILDS {
            table.evict_history_if_stale();
            let history = {
                let mut cached = table.history.0.lock();
                let (history, used_ms) = cached.get_or_insert_with(|| (Arc::new(History::new(table.memory())), 0));
                *used_ms = table.node.clock().monotonic_ms();
                history.clone()
            };
            // If this read is cancelled, the next one continues from its progress.
            while history
                .read_next(table, self.until)
                .inspect_err(|_| table.discard_history())?
            {
                yield_now().await;
            }
            let end = table.reader.committed();
            while !history.check_timestamp_order(self, end)? {
                yield_now().await;
            }
            // An outdated history may contain a row but lack its tombstone, which compaction removed before it was
            // read.
            if !history.is_outdated(table) {
                return self.check_retained().map(|()| history);
            }
        }
        Err(self.compacted_error())
    }

    fn compacted_error(&self) -> Error {
        let partition = &self.table.partition;
        let reason = format!("{partition} was compacted during a point-in-time read: retry");
        self.check_retained().err().unwrap_or(Error::Unavailable(reason))
    }
}
