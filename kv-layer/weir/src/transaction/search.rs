//! Queries inside a transaction. They see its buffered writes, and their results are validated at commit.

use std::borrow::Cow;

use model::{Error, Find, KvRow, Matcher, Page, PredicateRead, Ranking, Result, Revision, Shape};

use super::{BufferedWrite, KvIn};

/// Maximum rows per query, which is also the limit of a transaction's read set.
const MAX_ROWS: usize = 10_000;
/// The placeholder revision of a buffered write.
const BUFFERED_WRITE_REVISION: Revision = Revision {
    partition: 0,
    offset: i64::MAX,
};

/// Filters and sorts like the inner shape, but returns undecoded rows.
struct UndecodedShape<'s, S> {
    shape: &'s S,
    /// Skip rows that the inner shape cannot decode.
    skip_invalid: bool,
}

impl<S: Shape> Shape for UndecodedShape<'_, S> {
    type Row = KvRow;

    fn json<'v>(&self, key: &[u8], value: &'v [u8]) -> Result<Option<Cow<'v, [u8]>>> {
        self.shape.json(key, value)
    }

    fn read(&self, row: KvRow) -> Result<KvRow> {
        if self.skip_invalid {
            self.shape.read(row.clone())?;
        }
        Ok(row)
    }

    fn whole_order(&self, order: &[model::Order]) -> Vec<model::Order> {
        self.shape.whole_order(order)
    }
}

/// Whether a revision may have been written after the query began.
fn is_after_snapshot(at: &Revision, snapshot: &model::QuerySnapshot) -> bool {
    let end = snapshot.ends.iter().find(|end| end.partition == at.partition);
    end.is_none_or(|end| at.offset >= end.offset)
}

impl KvIn {
    /// Returns one sorted page of a query, and the next cursor.
    pub(crate) async fn page<S: Shape>(&self, find: &Find, shape: S) -> Result<Page<S::Row>> {
        let page = self.search(find, &shape).await?;
        let rows = page.rows.into_iter();
        let rows = rows.filter_map(|row| find.read(&shape, row).transpose());
        Ok(Page::new(rows.collect::<Result<_>>()?, page.next))
    }

    pub(crate) async fn count<S: Shape>(&self, find: &Find, shape: S) -> Result<u64> {
        Ok(self.search(find, &shape).await?.rows.len() as u64)
    }

    async fn search<S: Shape>(&self, find: &Find, shape: &S) -> Result<Page<KvRow>> {
        let limit = find.limit.unwrap_or(usize::MAX);
        if limit == 0 {
            return Ok(Page::new(Vec::new(), None));
        }
        let buffered = self.with_table_state(|part| part.writes.clone());
        // Fetch extra rows, because each buffered write may hide a stored row.
        let find = &Find {
            limit: Some(limit.saturating_add(buffered.len()).min(MAX_ROWS + 1)),
            ..find.clone()
        };
        let undecoded = || UndecodedShape {
            shape,
            skip_invalid: find.skip_invalid,
        };
        let (found, snapshot) = self.kv.table().page_with_snapshot(find, undecoded()).await?;
        if found.rows.len() > MAX_ROWS {
            return Err(Error::invalid(format!(
                "a transaction can read at most {MAX_ROWS} rows, and the query on {} matches more: add a limit or a condition",
                self.kv.topic()
            )));
        }
        let revisions = found.rows.iter().map(|row| row.revision);
        let mut predicate = PredicateRead {
            find: find.clone(),
            until: found.next.clone(),
            found: revisions.filter(|at| is_after_snapshot(at, &snapshot)).collect(),
            ends: snapshot.ends,
        };
        if buffered.is_empty() {
            self.record_reads(predicate, &found.rows);
            return Ok(found);
        }
        let find = &self.table().typed(find.clone()).await?;
        let order = shape.whole_order(&find.order);
        let matcher = Matcher::new(&find.condition, undecoded()).sorted_by(&order);
        let ranking = Ranking::of(find, order, snapshot.keys)?;
        let start = find.after.as_ref().map(|after| ranking.rank_of(after)).transpose()?;
        let mut rows = Vec::with_capacity(found.rows.len());
        for row in found.rows.into_iter().filter(|row| !buffered.contains_key(&row.key)) {
            rows.push((ranking.rank(&row.key, &row.value)?, row));
        }
        for (key, write) in buffered {
            let Some(BufferedWrite { value, .. }) = write.filter(|_| key.starts_with(&find.prefix)) else {
                continue;
            };
            let Some(value) = matcher.look(&key, &value)? else {
                continue;
            };
            let rank = ranking.rank(&key, &value)?;
            if start.as_ref().is_none_or(|start| ranking.compare(&rank, start).is_gt()) {
                let row = KvRow {
                    value: value.into_owned().into(),
                    key,
                    revision: BUFFERED_WRITE_REVISION,
                    expires: None,
                };
                rows.push((rank, row));
            }
        }
        rows.sort_by(|(one, _), (other, _)| ranking.compare(one, other));
        let is_last_page = found.next.is_none() && rows.len() <= limit;
        rows.truncate(limit);
        let last = rows.last().filter(|_| !is_last_page);
        let next = last.map(|(last, _)| ranking.behind(last));
        let rows: Vec<_> = rows.into_iter().map(|(_, row)| row).collect();
        if next.is_some() {
            // The caller saw nothing after the cursor, so writes there do not conflict.
            predicate.until.clone_from(&next);
        }
        self.record_reads(predicate, &rows);
        Ok(Page::new(rows, next))
    }

    /// Adds the rows to the read set, and records the query so that the commit detects phantoms.
    fn record_reads(&self, predicate: PredicateRead, rows: &[KvRow]) {
        self.with_table_state(|part| {
            part.predicates.push(predicate);
            for row in rows.iter().filter(|row| row.revision != BUFFERED_WRITE_REVISION) {
                // Keep the first read. If the row has changed since, the commit fails with a conflict.
                let read = part.reads.entry(row.key.clone());
                read.or_insert_with(|| Some(row.clone()));
            }
        });
    }
}
