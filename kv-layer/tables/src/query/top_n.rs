//! Keeps the first rows of an order in bounded memory.

use model::{Page, Rank, Ranking};

/// At least this many rows are buffered before those beyond the limit are dropped.
const MIN_BUFFERED_ROWS: usize = 1024;

/// Collects rows and keeps the first ones.
pub(super) struct TopN<'o, R> {
    ranking: &'o Ranking,
    limit: usize,
    /// The maximum total size of the rows. A single row may exceed it.
    max_bytes: usize,
    rows: Vec<Candidate<R>>,
    bytes: usize,
    /// The rank of the first dropped row. Rows from there on belong to a later page.
    cutoff: Option<Rank>,
}

struct Candidate<R> {
    rank: Rank,
    size: usize,
    row: R,
}

impl<'o, R> TopN<'o, R> {
    pub(super) fn new(ranking: &'o Ranking, limit: usize, max_bytes: usize) -> Self {
        TopN {
            ranking,
            limit,
            max_bytes,
            rows: Vec::new(),
            bytes: 0,
            cutoff: None,
        }
    }

    /// Whether a row that sorts after all collected rows would be dropped.
    pub(super) fn is_full(&self) -> bool {
        self.rows.len() >= self.limit || self.bytes >= self.max_bytes || self.cutoff.is_some()
    }

    /// Whether this row and all later ones are beyond the page. Rows must arrive ordered by the first sort field.
    pub(super) fn can_stop_at(&mut self, rank: &Rank) -> bool {
        if self.cutoff.is_none() && self.rows.len() > self.limit.saturating_add(self.limit / 8) {
            self.truncate();
        }
        let end = self.cutoff.as_ref();
        end.is_some_and(|end| self.ranking.is_beyond(rank, end))
    }

    /// Whether a row is known to belong to a later page.
    pub(super) fn is_past_cutoff(&self, rank: &Rank) -> bool {
        self.cutoff
            .as_ref()
            .is_some_and(|end| self.ranking.compare(rank, end).is_ge())
    }

    pub(super) fn push(&mut self, rank: Rank, size: usize, row: R) {
        if self.is_past_cutoff(&rank) {
            return;
        }
        self.bytes += size;
        self.rows.push(Candidate { rank, size, row });
        let has_too_many = self.rows.len() >= self.limit.saturating_mul(2).max(MIN_BUFFERED_ROWS);
        if has_too_many || self.bytes / 2 >= self.max_bytes {
            self.truncate();
        }
    }

    fn truncate(&mut self) {
        let mut rows = std::mem::take(&mut self.rows);
        rows.sort_by(|one, other| self.ranking.compare(&one.rank, &other.rank));
        let (mut count, mut bytes) = (0, 0);
        for row in rows.iter().take(self.limit) {
            if count > 0 && bytes + row.size > self.max_bytes {
                break;
            }
            count += 1;
            bytes += row.size;
        }
        if let Some(dropped) = rows.drain(count..).next() {
            self.cutoff = Some(dropped.rank);
        }
        (self.rows, self.bytes) = (rows, bytes);
    }

    pub(super) fn into_page(mut self) -> Page<R> {
        // If the rows arrived in order, the caller stopped reading when the page was full.
        let may_have_more = self.is_full();
        self.truncate();
        let last = self.rows.last().filter(|_| may_have_more || self.cutoff.is_some());
        let next = last.map(|last| self.ranking.behind(&last.rank));
        Page::new(self.rows.into_iter().map(|held| held.row).collect(), next)
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use model::{Cursor, KeyFormat, Order};
    use proptest::prelude::*;

    use super::*;

    fn ranking(order: &str) -> Ranking {
        Ranking::new(Order::parse(order).unwrap(), KeyFormat::default())
    }

    /// The rank of a row with the field `a` and the key `number`.
    fn rank(ranking: &Ranking, a: i64, number: i64) -> Rank {
        let (key, value) = (Bytes::copy_from_slice(&number.to_be_bytes()), format!(r#"{{"a":{a}}}"#));
        ranking.rank(&key, value.as_bytes()).unwrap()
    }

    fn page(limit: usize, max_bytes: usize, rows: impl Iterator<Item = i64>) -> (Vec<i64>, bool) {
        let ranking = ranking("a desc");
        let mut sorted = TopN::new(&ranking, limit, max_bytes);
        for row in rows {
            sorted.push(rank(&ranking, row / 2, row), 10, row);
        }
        let page = sorted.into_page();
        (page.rows, page.next.is_some())
    }

    #[test]
    fn keeps_first_rows_up_to_limit() {
        assert_eq!(page(3, usize::MAX, 0..5000), (vec![4998, 4999, 4996], true));
        assert_eq!(page(3, usize::MAX, (0..5000).rev()), (vec![4998, 4999, 4996], true));
        assert_eq!(page(3, usize::MAX, 0..2), (vec![0, 1], false));
        assert_eq!(page(0, usize::MAX, 0..2), (vec![], false));
    }

    proptest! {
        #[test]
        fn pages_together_have_all_rows(
            rows in prop::collection::vec((0i64..40, 0usize..30), 0..400),
            limit in 1usize..50,
            max_bytes in 1usize..100,
        ) {
            let ranking = ranking("a");
            let rows: Vec<_> = rows.into_iter().zip(0i64..).collect();
            let (mut found, mut after) = (Vec::new(), None::<Cursor>);
            loop {
                let mut sorted = TopN::new(&ranking, limit, max_bytes);
                let behind = after.as_ref().map(|after| ranking.rank_of(after).unwrap());
                for ((a, size), number) in &rows {
                    let rank = rank(&ranking, *a, *number);
                    if behind.as_ref().is_none_or(|behind| ranking.compare(&rank, behind).is_gt()) {
                        sorted.push(rank, *size, (*a, *number));
                    }
                }
                let page = sorted.into_page();
                found.extend(page.rows);
                after = page.next;
                if after.is_none() {
                    break;
                }
            }
            let mut all: Vec<_> = rows.iter().map(|((a, _), number)| (*a, *number)).collect();
            all.sort_unstable();
            prop_assert_eq!(found, all);
        }
    }

    #[test]
    fn page_ends_at_byte_limit() {
        assert_eq!(page(100, 25, 0..50), (vec![48, 49], true));
        // A page has at least one row, so that pagination makes progress.
        assert_eq!(page(100, 5, 0..50), (vec![48], true));
    }
}
