//! Searches that a commit rests on: it is written only if each would still find what it has found.
//!
//! Of the rows that a search has found the commit names the revisions. Here it is looked for others that it would find by now: all
//! records since its beginning are looked at, those that are committed beside the writing, the last ones under the table's gate.

use std::collections::HashSet;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use model::{AsStored, Error, KeyFormat, Matcher, Rank, Ranking, Result, Revision, Searched, Shape, Values};
use storage::planted::{Bug, is_planted};
use storage::record_batch::Records;

use crate::Table;
use crate::breathe::breathe;
use crate::by_schema::BySchema;
use crate::commit::Put;
use crate::table::unavailable;

/// So many bytes of rows may be looked at while nobody else writes, and so many at once beside the writing; each search counts.
const MAX_BYTES: usize = 16 << 20;
/// At least so many may be, however many searches there are.
const FEW_BYTES: usize = 64 << 10;
/// So long it is tried to get to the end of what others write.
const TIME_ALLOWED: Duration = Duration::from_secs(5);

/// The searches of a commit in one table.
#[derive(Default)]
pub(crate) struct Searches {
    list: Vec<Sought>,
    /// None would find anything new among the records below.
    looked_to: AtomicI64,
    /// When there was too much to look at for the first time.
    late: OnceLock<Instant>,
    by_schema: Option<BySchema>,
}

/// A search, in one partition.
struct Sought {
    matcher: Matcher<AsStored>,
    keys: KeyFormat,
    prefix: Vec<u8>,
    skip_invalid: bool,
    ranking: Ranking,
    /// It has asked only for rows behind the first of these places, and up to the second.
    behind: Option<Rank>,
    until: Option<Rank>,
    /// It has seen all records below.
    from: i64,
    /// Records that it has found, though they came later.
    found: HashSet<i64>,
}

impl Searches {
    /// Adds a search of a table whose values are these.
    pub(crate) fn add(&mut self, searched: &Searched, values: Values, table: &Table, partition: i32) -> Result<()> {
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
        self.list.push(Sought {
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

    pub(crate) fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    /// Whether one of them would find the row that a record at this offset writes, and has not.
    fn find(&self, offset: i64, key: &Bytes, value: &[u8]) -> bool {
        let json = self.by_schema.as_ref().map(|it| it.row_at_once(value));
        let value = json.as_ref().map_or(Some(value), |json| json.as_deref());
        self.list.iter().any(|sought| sought.finds(offset, key, value))
    }

    /// The most bytes that are looked at in one go.
    fn most_bytes(&self) -> usize {
        (MAX_BYTES / self.list.len().max(1)).max(FEW_BYTES)
    }
}

impl Sought {
    /// No value: its schema is not at hand, so it may be found.
    fn finds(&self, offset: i64, key: &Bytes, value: Option<&[u8]>) -> bool {
        if offset < self.from || self.found.contains(&offset) {
            return false;
        }
        let key = self.keys.shown(key.clone());
        if !key.starts_with(&self.prefix) {
            return false;
        }
        let Some(value) = value else { return true };
        let is_asked_for = |value: &[u8]| {
            let rank = self.ranking.rank(&key, value)?;
            let is_behind = |behind| self.ranking.compare(&rank, behind).is_gt();
            let is_before = |until| self.ranking.compare(&rank, until).is_le();
            Ok(self.behind.as_ref().is_none_or(is_behind) && self.until.as_ref().is_none_or(is_before))
        };
        let looked = self.matcher.look(&key, value);
        let looked = looked.and_then(|met| met.map_or(Ok(false), |value| is_asked_for(&value)));
        // Where it cannot be looked at the search would end with an error, unless it leaves such rows out.
        looked.unwrap_or(!self.skip_invalid)
    }
}

impl Table {
    /// Looks at all that is committed, so that little is left to do under the gate. [`Error::Conflict`]: a search would find more by
    /// now.
    pub(crate) async fn look_ahead(&self, searches: &Searches) -> Result<()> {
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
            breathe().await;
        }
        Ok(())
    }

    /// Looks at the rest. Only under the gate.
    pub(crate) fn look_at_last(&self, searches: &Searches) -> Result<(), Put> {
        if searches.is_empty() || is_planted(Bug::SearchRestsOnNothing) {
            return Ok(());
        }
        if !self.knows_window() {
            return Err(Put::Off);
        }
        let late = |put| match searches.late.get_or_init(Instant::now).elapsed() > TIME_ALLOWED {
            true => Put::Aside(self.written_too_fast()),
            false => put,
        };
        let most_bytes = searches.most_bytes();
        let coming = |key: &Bytes, value: &[u8]| searches.find(i64::MAX, key, value);
        if let Some((hold, is_sure)) = self.holds.of_coming(most_bytes, coming)
            && !is_planted(Bug::HeldRowNotSought)
        {
            let behind = Put::Behind(hold);
            return Err(if is_sure { behind } else { late(behind) });
        }
        let (applied, pending) = self.window.lock().since(searches.looked_to.load(Ordering::Relaxed));
        let size = |pending: &crate::window::Pending| pending.key.len() + pending.value.as_ref().map_or(0, Bytes::len);
        if pending.iter().map(size).sum::<usize>() > most_bytes {
            return Err(late(Put::Off));
        }
        if self.look_on(searches, applied).map_err(Put::Changed)? {
            return Err(late(Put::Late));
        }
        let found = pending.iter().find(|pending| {
            let value = pending.value.as_ref();
            value.is_some_and(|value| searches.find(pending.offset, &pending.key, value))
        });
        match found {
            Some(found) => Err(Put::Changed(self.found_late(&found.key, found.offset))),
            None => Ok(()),
        }
    }

    /// Looks at the next committed records below `end`, all of which are in the table; whether there are more.
    fn look_on(&self, searches: &Searches, end: i64) -> Result<bool> {
        let from = searches
            .looked_to
            .load(Ordering::Relaxed)
            .max(self.reader.start_offset());
        if from >= end {
            return Ok(false);
        }
        let limit = self.reader.high_watermark();
        let most_bytes = searches.most_bytes().min(1 << 20) as u64;
        let Some(slice) = self.reader.read(from, limit, most_bytes).map_err(unavailable)? else {
            return Ok(false);
        };
        let (bytes, mut next) = (Bytes::from(slice.read().map_err(unavailable)?), from);
        crate::apply::for_each_batch(&bytes, |_, header, batch| {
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
                let is_latest = || {
                    let place = self.keydir.find(self.keydir.hash(key));
                    place.is_some_and(|place| place.offset == record.offset)
                };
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
            "more was written to {} since the transaction has searched there than can be looked at: search again",
            self.partition
        ))
    }

    fn found_late(&self, key: &Bytes, offset: i64) -> Error {
        Error::Conflict {
            key: crate::topic::text(&self.layout.keys.shown(key.clone())),
            current: Some(Revision {
                partition: self.partition.id.partition,
                offset,
            }),
        }
    }
}
