//! Validates a transaction's queries at commit: the commit fails if a concurrent write matches one of them.
//!
//! The rows that a query returned are validated by their revisions. This module looks for phantoms in all records since the query
//! started: first in the committed ones, without blocking writers, then in the rest under the table's gate.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use bytes::Bytes;
use model::{AsStored, Error, Matcher, PredicateRead, Ranking, Result, Revision, Shape, Values};
use storage::planted::{Bug, is_planted};
use storage::record_batch::Records;

use crate::runtime::yield_now;
use crate::store::{
    Blocked, PendingRecord, Predicate, PredicateReads, for_each_batch, key_text, read_up_to, unavailable,
};
use crate::table::Table;

/// So long it is tried to get to the end of what others write.
const TIME_ALLOWED: Duration = Duration::from_secs(5);

impl PredicateReads {
    /// Adds a search of a table whose values are these.
    pub(crate) fn add(
        &mut self,
        searched: &PredicateRead,
        values: Values,
        table: &Table,
        partition: i32,
    ) -> Result<()> {
        let (find, keys) = (&searched.find, &table.layout.keys);
        let shape = AsStored::new(values, find.in_key.clone());
        let order = shape.whole_order(&find.order);
        let matcher = Matcher::new(&find.condition, shape).sorted_by(&order);
        let ranking = Ranking::of(find, order, keys.clone())?;
        let rank = |cursor: &Option<_>| cursor.as_ref().map(|cursor| ranking.rank_of(cursor)).transpose();
        let (behind, until) = (rank(&find.after)?, rank(&searched.until)?);
        let of_partition = |at: &&Revision| at.partition == partition;
        let end = searched.ends.iter().find(of_partition).map(|end| end.offset);
        // A partition that was not there had no rows; and one whose log ends before that is another one by now.
        let from = end.filter(|end| *end <= table.reader.end_offset()).unwrap_or(0);
        let looked_to = self.looked_to.get_mut();
        *looked_to = match self.list.is_empty() {
            true => from,
            false => from.min(*looked_to),
        };
        self.by_schema = table.by_schema();
        let found = searched.found.iter().filter(of_partition);
        self.list.push(Predicate {
            matcher,
            keys: keys.clone(),
            prefix: find.prefix.clone(),
            skip_invalid: find.skip_invalid,
            behind,
            until,
            from,
            found: found.map(|at| at.offset).collect(),
            ranking,
        });
        Ok(())
    }
}

impl Table {
    /// Looks at all that is committed, so that little is left to do under the gate. [`Error::Conflict`]: a search would find more by
    /// now.
    pub(crate) async fn look_ahead(&self, searches: &PredicateReads) -> Result<()> {
        if searches.is_empty() {
            return Ok(());
        }
        let begun = Instant::now();
        self.apply_to(self.reader.high_watermark().offset)?;
        let end = self.applied();
        while self.look_on(searches, end)? {
            if begun.elapsed() > TIME_ALLOWED {
                return Err(self.written_too_fast());
            }
            yield_now().await;
        }
        Ok(())
    }

    /// Looks at the rest. Only under the gate.
    pub(crate) fn look_at_last(&self, searches: &PredicateReads) -> Result<(), Blocked> {
        if searches.is_empty() || is_planted(Bug::SearchRestsOnNothing) {
            return Ok(());
        }
        if !self.knows_pending() {
            return Err(Blocked::Retry);
        }
        let late = |put| match searches.late.get_or_init(Instant::now).elapsed() > TIME_ALLOWED {
            true => Blocked::Failed(self.written_too_fast()),
            false => put,
        };
        let most_bytes = searches.most_bytes();
        let coming = |key: &Bytes, value: &[u8]| searches.find(i64::MAX, key, value);
        if let Some((hold, is_sure)) = self.holds.of_coming(most_bytes, coming)
            && !is_planted(Bug::HeldRowNotSought)
        {
            let behind = Blocked::Lock(hold);
            return Err(if is_sure { behind } else { late(behind) });
        }
        let (applied, pending) = self.pending.lock().since(searches.looked_to.load(Ordering::Relaxed));
        let size = |pending: &PendingRecord| pending.key.len() + pending.value.as_ref().map_or(0, Bytes::len);
        if pending.iter().map(size).sum::<usize>() > most_bytes {
            return Err(late(Blocked::Retry));
        }
        if self.look_on(searches, applied).map_err(Blocked::Conflict)? {
            return Err(late(Blocked::Revalidate));
        }
        let found = pending.iter().find(|pending| {
            let value = pending.value.as_ref();
            value.is_some_and(|value| searches.find(pending.offset, &pending.key, value))
        });
        match found {
            Some(found) => Err(Blocked::Conflict(self.found_late(&found.key, found.offset))),
            None => Ok(()),
        }
    }

    /// Looks at the next committed records below `end`, all of which are in the table; whether there are more.
    fn look_on(&self, searches: &PredicateReads, end: i64) -> Result<bool> {
        let from = searches
            .looked_to
            .load(Ordering::Relaxed)
            .max(self.reader.start_offset());
        if from >= end {
            return Ok(false);
        }
        let limit = self.reader.high_watermark();
        let most_bytes = searches.most_bytes().min(1 << 20) as u64;
        let Some((_, bytes)) = read_up_to(&self.reader, from, limit, most_bytes)? else {
            return Ok(false);
        };
        let mut next = from;
        for_each_batch(&bytes, |_, header, batch| {
            next = header.next_offset();
            // What is not in the table yet is looked at when it is.
            if header.attributes.is_control() || header.base_offset >= end {
                return Ok(());
            }
            for record in Records::new(batch, self.max_decompressed).map_err(unavailable)? {
                let record = record.map_err(unavailable)?;
                let (Some(key), Some(value)) = (&record.key, &record.value) else {
                    continue;
                };
                // What was written over since is looked at where that stands.
                let is_latest = || self.keydir.is_latest(self.keydir.hash(key), record.offset);
                if searches.find(record.offset, key, value) && is_latest() {
                    return Err(self.found_late(key, record.offset));
                }
            }
            Ok(())
        })?;
        searches.looked_to.store(next.min(end), Ordering::Relaxed);
        Ok(next < end)
    }

    fn written_too_fast(&self) -> Error {
        Error::Unavailable(format!(
            "too many writes to {} to validate the transaction's queries: retry the transaction",
            self.partition
        ))
    }

    fn found_late(&self, key: &Bytes, offset: i64) -> Error {
        Error::Conflict {
            key: key_text(&self.layout.keys.shown(key.clone())),
            current: Some(Revision {
                partition: self.partition.id.partition,
                offset,
            }),
        }
    }
}
