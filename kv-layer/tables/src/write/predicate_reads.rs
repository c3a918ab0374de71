//! Validates a transaction's queries at commit: the commit fails if a concurrent write matches one of them.
//!
//! The rows that a query returned are validated by their revisions. This module looks for phantoms in all records since the query
//! started: first in the committed ones, without blocking writers, then in the rest under the table's gate.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use bytes::Bytes;
use model::{AsStored, Condition, Error, Find, Matcher, PredicateRead, Ranking, Result, Revision, Shape, Values};
use storage::planted::Bug;

use crate::runtime::yield_now;
use crate::store::{
    Blocked, OpenTransactions, PendingRecord, Predicate, PredicateReads, for_each_batch, key_text, read_up_to,
};
use crate::table::Table;

/// How long validation tries to catch up with concurrent writers.
const VALIDATION_TIMEOUT: Duration = Duration::from_secs(5);

impl PredicateReads {
    /// Adds a query that the transaction has run on this table.
    pub(crate) fn add(
        &mut self,
        searched: &PredicateRead,
        values: Values,
        table: &Table,
        partition: i32,
    ) -> Result<()> {
        let of_partition = |at: &&Revision| at.partition == partition;
        let end = searched.ends.iter().find(of_partition).map(|end| end.offset);
        // Check from offset 0 if the partition did not exist, or if its log is now shorter and so was replaced.
        let from = end.filter(|end| *end <= table.reader.end_offset()).unwrap_or(0);
        // The query may have compared by other types, so any write since then is a conflict.
        let (find, until) = (&searched.find, &searched.until);
        let compares = find.condition != Condition::All || !find.order.is_empty();
        let is_retyped = from <= table.retyped_at.load(Ordering::Acquire) || compares && table.has_outdated_columns();
        let (forms, until) = match table.columns() {
            _ if is_retyped => (vec![Find::all(Condition::All)], &None),
            // The node that ran the query may not have had the registry's types yet.
            Some(columns) if table.layout.by_schema => (vec![find.clone().typed(&columns), find.clone()], until),
            Some(columns) => (vec![find.clone().typed(&columns)], until),
            None => (vec![find.clone()], until),
        };
        let checked_to = self.checked_to.get_mut();
        *checked_to = match self.list.is_empty() {
            true => from,
            false => from.min(*checked_to),
        };
        self.codec = table.schema_codec();
        let keys = &table.layout.keys;
        for find in &forms {
            let shape = AsStored::new(values, find.in_key.clone());
            let order = shape.whole_order(&find.order);
            let matcher = Matcher::new(&find.condition, shape).sorted_by(&order);
            let ranking = Ranking::of(find, order, keys.clone())?;
            let rank = |cursor: &Option<_>| cursor.as_ref().map(|cursor| ranking.rank_of(cursor)).transpose();
            let (after, until) = (rank(&find.after)?, rank(until)?);
            let found = searched.found.iter().filter(of_partition);
            self.list.push(Predicate {
                matcher,
                keys: keys.clone(),
                prefix: find.prefix.clone(),
                skip_invalid: find.skip_invalid,
                after,
                until,
                from,
                found: found.map(|at| at.offset).collect(),
                ranking,
            });
        }
        Ok(())
    }
}

impl Table {
    /// Checks the committed records for phantoms ([`Error::Conflict`]), so that little work remains under the gate.
    pub(crate) async fn precheck_phantoms(&self, searches: &PredicateReads) -> Result<()> {
        if searches.is_empty() {
            return Ok(());
        }
        let started = Instant::now();
        self.apply_committed()?;
        let end = self.applied_offset();
        while self.scan_for_phantoms(searches, end)? {
            if started.elapsed() > VALIDATION_TIMEOUT {
                return Err(self.validation_timeout_error());
            }
            yield_now().await;
        }
        Ok(())
    }

    /// Checks the records that [`Table::precheck_phantoms`] has not covered. If `waits`, also blocks on the matches that an open Kafka
    /// transaction has written. The caller must hold the gate.
    pub(crate) fn check_phantoms(&self, searches: &PredicateReads, waits: bool) -> Result<(), Blocked> {
        if searches.is_empty() || Bug::SearchRestsOnNothing.is_planted() {
            return Ok(());
        }
        if !self.tracks_all_pending() {
            return Err(Blocked::Retry);
        }
        let or_timeout = |blocked| match searches.lagging_since.get_or_init(Instant::now).elapsed() > VALIDATION_TIMEOUT
        {
            true => Blocked::Failed(self.validation_timeout_error()),
            false => blocked,
        };
        let max_bytes = searches.max_bytes_per_step();
        let is_phantom = |key: &Bytes, value: &[u8]| searches.is_phantom(i64::MAX, key, value);
        if let Some((lock, is_certain)) = self.locks.find_lock_by_value(max_bytes, is_phantom)
            && !Bug::LockedRowNotSearched.is_planted()
        {
            let locked = Blocked::Lock(lock);
            return Err(if is_certain { locked } else { or_timeout(locked) });
        }
        // Read first, so that a batch that is applied meanwhile is not missed.
        let transactional = self.transactions.read(OpenTransactions::appended_offsets);
        let (applied, pending) = self
            .pending
            .lock()
            .records_since(searches.checked_to.load(Ordering::Relaxed));
        let size = |pending: &PendingRecord| pending.key.len() + pending.value.as_ref().map_or(0, Bytes::len);
        if pending.iter().map(size).sum::<usize>() > max_bytes {
            return Err(or_timeout(Blocked::Retry));
        }
        if self.scan_for_phantoms(searches, applied).map_err(Blocked::Conflict)? {
            return Err(or_timeout(Blocked::Revalidate));
        }
        let found = pending.iter().find(|pending| {
            let value = pending.value.as_ref();
            value.is_some_and(|value| searches.is_phantom(pending.offset, &pending.key, value))
        });
        match found {
            Some(found) => Err(Blocked::Conflict(self.phantom_error(&found.key, found.offset))),
            None if waits => self.check_undecided_phantoms(searches, &transactional),
            None => Ok(()),
        }
    }

    /// Blocks on a match that the scan found undecided, or in the transactional batches at these offsets.
    fn check_undecided_phantoms(&self, searches: &PredicateReads, batches: &[i64]) -> Result<(), Blocked> {
        if let Some((hash, offset)) = searches.undecided.lock().take() {
            searches.checked_to.store(offset, Ordering::Relaxed);
            return Err(Blocked::InTransaction(hash));
        }
        for offset in batches {
            let read = read_up_to(&self.reader, *offset, self.reader.end(), 1).map_err(Blocked::Failed)?;
            let Some((_, batch)) = read else { continue };
            for record in self.records(&batch).map_err(Blocked::Failed)? {
                let record = record.map_err(Blocked::Failed)?;
                if let (Some(key), Some(value)) = (&record.key, &record.value)
                    && searches.is_phantom(record.offset, key, value)
                {
                    return Err(Blocked::InTransaction(self.keydir.hash(key)));
                }
            }
        }
        Ok(())
    }

    /// Checks the next chunk of records below `end`, which must be applied. Returns whether there are more.
    fn scan_for_phantoms(&self, searches: &PredicateReads, end: i64) -> Result<bool> {
        let from = searches
            .checked_to
            .load(Ordering::Relaxed)
            .max(self.reader.start_offset());
        if from >= end {
            return Ok(false);
        }
        let limit = self.reader.high_watermark();
        let max_bytes = searches.max_bytes_per_step().min(1 << 20) as u64;
        let Some((_, bytes)) = read_up_to(&self.reader, from, limit, max_bytes)? else {
            return Ok(false);
        };
        let mut next = from;
        for_each_batch(&bytes, |_, header, batch| {
            next = header.next_offset();
            // Unapplied records are checked later.
            if header.attributes.is_control() || header.base_offset >= end {
                return Ok(());
            }
            for record in self.records(batch)? {
                let record = record?;
                let (Some(key), Some(value)) = (&record.key, &record.value) else {
                    continue;
                };
                if !searches.is_phantom(record.offset, key, value) {
                    continue;
                }
                // A commit updates the keydir before it releases the key. An overwritten record is ignored: its successor is
                // checked instead.
                let hash = self.keydir.hash(key);
                if self.transactions.read(|open| open.is_undecided(hash, record.offset)) {
                    searches.undecided.lock().get_or_insert((hash, record.offset));
                } else if self.keydir.is_latest(hash, record.offset) {
                    return Err(self.phantom_error(key, record.offset));
                }
            }
            Ok(())
        })?;
        searches.checked_to.store(next.min(end), Ordering::Relaxed);
        Ok(next < end)
    }

    fn validation_timeout_error(&self) -> Error {
        Error::Unavailable(format!(
            "too many writes to {} to validate the transaction's queries: retry the transaction",
            self.partition
        ))
    }

    fn phantom_error(&self, key: &Bytes, offset: i64) -> Error {
        Error::Conflict {
            key: key_text(&self.layout.keys.shown(key.clone())),
            current: Some(Revision {
                partition: self.partition.id.partition,
                offset,
            }),
        }
    }
}
