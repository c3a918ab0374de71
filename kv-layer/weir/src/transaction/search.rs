//! Searches inside a transaction: they find what was written there, too, and what they have found holds when it is written.

use std::borrow::Cow;

use model::{Error, Find, KvRow, Matcher, Page, Ranking, Result, Revision, Searched, Shape};

use super::{BufferedWrite, KvIn, ReadRow};

/// The most rows that one search can find: a transaction has no more.
const MAX_ROWS: usize = 10_000;
/// The revision of a row that is not written yet.
const UNWRITTEN: Revision = Revision {
    partition: 0,
    offset: i64::MAX,
};

/// Rows as they are stored, searched as another shape says.
struct Stored<'s, S> {
    shape: &'s S,
    /// Those are left out that this shape cannot read.
    skip_invalid: bool,
}

impl<S: Shape> Shape for Stored<'_, S> {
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

/// Whether a row was written after a search began that has seen this.
fn is_late(at: &Revision, seen: &model::Seen) -> bool {
    let end = seen.ends.iter().find(|end| end.partition == at.partition);
    end.is_none_or(|end| at.offset >= end.offset)
}

impl KvIn {
    /// The rows that a search finds, in its order, with the place where the next ones begin.
    pub(crate) async fn page<S: Shape>(&self, find: &Find, shape: S) -> Result<Page<S::Row>> {
        let order = shape.whole_order(&find.order);
        let matcher = Matcher::new(&find.condition, shape).sorted_by(&order);
        let page = self.search(find, &matcher, order).await?;
        let rows = page.rows.into_iter();
        let rows = rows.filter_map(|row| find.read(matcher.shape(), row).transpose());
        Ok(Page::new(rows.collect::<Result<_>>()?, page.next))
    }

    /// How many rows a search finds.
    pub(crate) async fn count<S: Shape>(&self, find: &Find, shape: S) -> Result<u64> {
        let order = shape.whole_order(&find.order);
        let matcher = Matcher::new(&find.condition, shape).sorted_by(&order);
        Ok(self.search(find, &matcher, order).await?.rows.len() as u64)
    }

    async fn search<S: Shape>(
        &self,
        find: &Find,
        matcher: &Matcher<S>,
        order: Vec<model::Order>,
    ) -> Result<Page<KvRow>> {
        let wanted = find.limit.unwrap_or(usize::MAX);
        if wanted == 0 {
            return Ok(Page::new(Vec::new(), None));
        }
        let own = self.with(|part| part.writes.clone());
        // Each row that was written here may stand in the place of one that is found.
        let find = &Find {
            limit: Some(wanted.saturating_add(own.len()).min(MAX_ROWS + 1)),
            ..find.clone()
        };
        let shape = Stored {
            shape: matcher.shape(),
            skip_invalid: find.skip_invalid,
        };
        let (found, seen) = self.kv.table().page_seen(find, shape).await?;
        if found.rows.len() > MAX_ROWS {
            return Err(Error::invalid(format!(
                "a transaction can read at most {MAX_ROWS} rows, and the query on {} matches more: add a limit or a condition",
                self.kv.topic()
            )));
        }
        let revisions = found.rows.iter().map(|row| row.revision);
        let mut searched = Searched {
            find: find.clone(),
            until: found.next.clone(),
            found: revisions.filter(|at| is_late(at, &seen)).collect(),
            ends: seen.ends,
        };
        let ranking = Ranking::of(find, order, seen.keys)?;
        let behind = find.after.as_ref().map(|after| ranking.rank_of(after)).transpose()?;
        let mut rows = Vec::with_capacity(found.rows.len());
        for row in found.rows.into_iter().filter(|row| !own.contains_key(&row.key)) {
            rows.push((ranking.rank(&row.key, &row.value)?, row));
        }
        for (key, planned) in own {
            let Some(BufferedWrite { value, .. }) = planned.filter(|_| key.starts_with(&find.prefix)) else {
                continue;
            };
            let Some(value) = matcher.look(&key, &value)? else {
                continue;
            };
            let rank = ranking.rank(&key, &value)?;
            if behind
                .as_ref()
                .is_none_or(|behind| ranking.compare(&rank, behind).is_gt())
            {
                let row = KvRow {
                    value: value.into_owned().into(),
                    key,
                    revision: UNWRITTEN,
                    expires: None,
                };
                rows.push((rank, row));
            }
        }
        rows.sort_by(|(one, _), (other, _)| ranking.compare(one, other));
        let is_all = found.next.is_none() && rows.len() <= wanted;
        rows.truncate(wanted);
        let last = rows.last().filter(|_| !is_all);
        let next = last.map(|(last, _)| ranking.behind(last));
        let rows: Vec<_> = rows.into_iter().map(|(_, row)| row).collect();
        if next.is_some() {
            // Nobody was told of what comes behind.
            searched.until.clone_from(&next);
        }
        self.rest_on(searched, &rows);
        Ok(Page::new(rows, next))
    }

    /// What a search has found has to hold when the transaction is written: these rows, and no others.
    fn rest_on(&self, searched: Searched, rows: &[KvRow]) {
        self.with(|part| {
            part.searches.push(searched);
            for row in rows.iter().filter(|row| row.revision != UNWRITTEN) {
                // What was read first counts: if it has changed since, the transaction runs again.
                let read = part.reads.entry(row.key.clone());
                read.or_insert_with(|| Some(ReadRow::from(row.clone())));
            }
        });
    }
}
