//! Keeps the first rows of an order in bounded memory.

use model::{Page, Rank, Ranking};

/// At least so many rows are held before those beyond the limit are dropped.
const HELD: usize = 1024;

/// Collects rows and keeps the first ones.
pub(super) struct TopN<'o, R> {
    ranking: &'o Ranking,
    limit: usize,
    /// The rows together may have so many bytes, if it is not a single one.
    most_bytes: usize,
    held: Vec<Candidate<R>>,
    bytes: usize,
    /// The place of the first row that was dropped: what comes behind it is for another page.
    end: Option<Rank>,
}

struct Candidate<R> {
    rank: Rank,
    size: usize,
    row: R,
}

impl<'o, R> TopN<'o, R> {
    pub(super) fn new(ranking: &'o Ranking, limit: usize, most_bytes: usize) -> Self {
        TopN {
            ranking,
            limit,
            most_bytes,
            held: Vec::new(),
            bytes: 0,
            end: None,
        }
    }

    /// Whether rows that come behind all others would be dropped.
    pub(super) fn is_full(&self) -> bool {
        self.held.len() >= self.limit || self.bytes >= self.most_bytes || self.end.is_some()
    }

    /// Whether a row stands behind so many others that it and all behind it are for another page: by the first field of the order, in
    /// which rows come.
    pub(super) fn has_all_before(&mut self, rank: &Rank) -> bool {
        if self.end.is_none() && self.held.len() > self.limit.saturating_add(self.limit / 8) {
            self.keep_first();
        }
        let end = self.end.as_ref();
        end.is_some_and(|end| self.ranking.is_beyond(rank, end))
    }

    /// Whether a row is known to be for another page.
    pub(super) fn leaves_out(&self, rank: &Rank) -> bool {
        self.end
            .as_ref()
            .is_some_and(|end| self.ranking.compare(rank, end).is_ge())
    }

    pub(super) fn push(&mut self, rank: Rank, size: usize, row: R) {
        if self.leaves_out(&rank) {
            return;
        }
        self.bytes += size;
        self.held.push(Candidate { rank, size, row });
        let is_much = self.held.len() >= self.limit.saturating_mul(2).max(HELD);
        if is_much || self.bytes / 2 >= self.most_bytes {
            self.keep_first();
        }
    }

    fn keep_first(&mut self) {
        let mut held = std::mem::take(&mut self.held);
        held.sort_by(|one, other| self.ranking.compare(&one.rank, &other.rank));
        let (mut count, mut bytes) = (0, 0);
        for row in held.iter().take(self.limit) {
            if count > 0 && bytes + row.size > self.most_bytes {
                break;
            }
            count += 1;
            bytes += row.size;
        }
        if let Some(dropped) = held.drain(count..).next() {
            self.end = Some(dropped.rank);
        }
        (self.held, self.bytes) = (held, bytes);
    }

    pub(super) fn into_page(mut self) -> Page<R> {
        // Where the rows came in their order, those behind the last one were not looked for.
        let may_have_more = self.is_full();
        self.keep_first();
        let last = self.held.last().filter(|_| may_have_more || self.end.is_some());
        let next = last.map(|last| self.ranking.behind(&last.rank));
        Page::new(self.held.into_iter().map(|held| held.row).collect(), next)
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

    /// The place of a row that has this in the field `a`, and this number as its key.
    fn rank(ranking: &Ranking, a: i64, number: i64) -> Rank {
        let (key, value) = (Bytes::copy_from_slice(&number.to_be_bytes()), format!(r#"{{"a":{a}}}"#));
        ranking.rank(&key, value.as_bytes()).unwrap()
    }

    fn page(limit: usize, most_bytes: usize, rows: impl Iterator<Item = i64>) -> (Vec<i64>, bool) {
        let ranking = ranking("a desc");
        let mut sorted = TopN::new(&ranking, limit, most_bytes);
        for row in rows {
            sorted.push(rank(&ranking, row / 2, row), 10, row);
        }
        let page = sorted.into_page();
        (page.rows, page.next.is_some())
    }

    #[test]
    fn the_first_rows_stay() {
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
            most_bytes in 1usize..100,
        ) {
            let ranking = ranking("a");
            let rows: Vec<_> = rows.into_iter().zip(0i64..).collect();
            let (mut found, mut after) = (Vec::new(), None::<Cursor>);
            loop {
                let mut sorted = TopN::new(&ranking, limit, most_bytes);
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
    fn a_page_ends_where_it_has_its_bytes() {
        assert_eq!(page(100, 25, 0..50), (vec![48, 49], true));
        // One row is always given, so that there is a way on.
        assert_eq!(page(100, 5, 0..50), (vec![48], true));
    }
}
