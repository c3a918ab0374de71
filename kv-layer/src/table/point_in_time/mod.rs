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

use std::sync::Arc;

use bytes::Bytes;
use model::{AsOf, Error, Result, Revision};
use parking_lot::Mutex;
use storage::record_batch::BatchHeader;

use super::Table;
use crate::runtime::yield_now;
use crate::store::{Cache, CachePriority, Memory, Row, read_up_to, unavailable};
use history::History;

/// So far a time may lie ahead of this node's clock, in milliseconds: who means the present may have another.
const AHEAD_MS: i64 = 5_000;
/// So long a history stays that nobody asks, in milliseconds.
const IDLE_MS: u64 = 300_000;
/// So often a history is begun for one reader, where the cleaner replaces what it is made of.
const TRIES: usize = 8;

/// A table's state for point-in-time reads.
pub(crate) struct HistoryCache {
    memory: Arc<Memory>,
    /// With the time at which it was last asked for, by the monotonic clock.
    history: Mutex<Option<(Arc<History>, u64)>>,
}

impl HistoryCache {
    pub(crate) fn new(memory: &Arc<Memory>) -> Self {
        HistoryCache {
            memory: memory.clone(),
            history: Mutex::default(),
        }
    }
}

/// A table at one point in time.
#[derive(Clone)]
pub(crate) struct TableAsOf {
    table: Arc<Table>,
    /// Its records lie below.
    until: i64,
    /// The time by which its rows have ended, in milliseconds since 1970.
    at_ms: i64,
    /// The next record is younger than this time.
    lasted_ms: i64,
}

impl Table {
    /// The table at a moment, of which this replica has all records.
    pub(crate) async fn then(self: &Arc<Self>, as_of: AsOf) -> Result<TableAsOf> {
        let then = match as_of {
            AsOf::Time(ms) => self.at_time(ms).await?,
            AsOf::Revision(revision) => self.at_revision(revision)?,
        };
        then.check_reach()?;
        self.apply_to(then.until)?;
        Ok(then)
    }

    async fn at_time(self: &Arc<Self>, ms: i64) -> Result<TableAsOf> {
        let ahead_ms = ms.saturating_sub(self.node.clock().wall_ms());
        if ahead_ms > AHEAD_MS {
            let reason = format!("that time is {} s in the future", ahead_ms / 1000);
            return Err(AsOf::refusal(reason));
        }
        let first_later = || {
            let stable = self.stable();
            let found = self.reader.offset_for_timestamp(ms + 1, stable, self.max_decompressed);
            found.map(|found| (found.map(|found| found.offset), stable.offset))
        };
        let until = match first_later().map_err(unavailable)? {
            (Some(offset), _) => offset,
            // What is under way may be of that time, too: who asks again is to be told the same.
            (None, _) => {
                self.settle_all().await?;
                let (offset, end) = first_later().map_err(unavailable)?;
                offset.unwrap_or(end)
            }
        };
        if until > self.reader.start_offset() {
            // The search passed this batch because of a timestamp that only its CRC vouches for.
            read_up_to(&self.reader, until - 1, self.stable(), 1)?;
        }
        Ok(TableAsOf {
            table: self.clone(),
            until,
            at_ms: ms,
            lasted_ms: ms,
        })
    }

    fn at_revision(self: &Arc<Self>, revision: Revision) -> Result<TableAsOf> {
        let (partition, stable) = (&self.partition, self.stable());
        if revision.partition != partition.id.partition {
            return Err(AsOf::refusal(format!(
                "revision {revision} belongs to partition {} and does not apply to {partition}: use a time",
                revision.partition
            )));
        }
        if !(self.reader.start_offset()..stable.offset).contains(&revision.offset) {
            let reason = format!("table {} has no revision {revision}", partition.topic);
            return Err(AsOf::refusal(reason));
        }
        let until = revision.offset + 1;
        let lasted_ms = match read_up_to(&self.reader, until, stable, 1)? {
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
            at_ms: written.map_or(lasted_ms, |record| record.timestamp),
            lasted_ms,
        })
    }

    /// Readers keep an evicted history until they finish.
    pub(crate) fn history_cache(self: &Arc<Self>) -> Option<Cache> {
        let (table, used_ms) = (self.clone(), self.past.history.lock().as_ref()?.1);
        Some(Cache {
            priority: CachePriority::Implicit,
            idle_ms: self.node.clock().monotonic_ms().saturating_sub(used_ms),
            evict: Box::new(move || table.discard_history()),
        })
    }

    fn discard_history(&self) {
        let discarded = self.past.history.lock().take();
        drop(discarded);
    }

    /// Lets go of a history that nobody asks, or that keeps files on the disk which the cleaner has replaced.
    pub(crate) fn evict_history(&self) {
        let is_over = |(history, asked_ms): &mut (Arc<History>, u64)| {
            self.node.clock().monotonic_ms() > *asked_ms + IDLE_MS || history.is_outdated(self)
        };
        let over = self.past.history.lock().take_if(is_over);
        drop(over);
    }
}

impl TableAsOf {
    /// The row of a key as it is stored.
    pub(crate) async fn get(&self, key: &Bytes) -> Result<Option<Row>> {
        let table = &self.table;
        let row = match table.stored(table.keydir.hash(key))? {
            // It has not been written since.
            Some(row) if row.offset < self.until => Some(row),
            _ => {
                let history = self.history().await?;
                let version = history.of_key(table, key, self.until);
                version.map(|version| self.read(&history, version)).transpose()?
            }
        };
        table.decoded(row.filter(|row| row.ends_ms.is_none_or(|ends_ms| ends_ms > self.at_ms)))
    }

    /// When a row of it was written, in milliseconds since 1970.
    pub(crate) fn written_ms(&self, offset: i64) -> Result<i64> {
        let record = self.table.record_at(offset)?;
        Ok(record.ok_or_else(|| self.cleaned_meanwhile())?.timestamp)
    }

    /// How many rows it has.
    pub(crate) async fn len(&self) -> Result<u64> {
        Ok(self.history().await?.count(self.until, self.at_ms))
    }

    /// One that has all of its records.
    async fn history(&self) -> Result<Arc<History>> {
        let (table, past) = (&self.table, &self.table.past);
        for _ in 0..TRIES {
            table.evict_history();
            let history = {
                let mut kept = past.history.lock();
                let (history, asked_ms) = kept.get_or_insert_with(|| (Arc::new(History::new(&past.memory)), 0));
                *asked_ms = table.node.clock().monotonic_ms();
                history.clone()
            };
            // Who gives up leaves what he has read to the next.
            while history
                .read_on(table, self.until)
                .inspect_err(|_| table.discard_history())?
            {
                yield_now().await;
            }
            // Else a deletion may have left the log between the reading of its row and its own.
            if !history.is_outdated(table) {
                return self.check_reach().map(|()| history);
            }
        }
        Err(self.cleaned_meanwhile())
    }

    fn cleaned_meanwhile(&self) -> Error {
        let partition = &self.table.partition;
        let reason = format!("{partition} was compacted during a point-in-time read: retry");
        self.check_reach().err().unwrap_or(Error::Unavailable(reason))
    }
}
