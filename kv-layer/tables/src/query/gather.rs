//! The steps of a query whose partitions are on several nodes. Each node runs it on a [subset](Topic::for_partitions).

use model::{Find, KvRow, Page, Ranking, Result, SearchTerms, TermStatistics};

use super::plan::Plan;
use super::top_n::TopN;
use crate::topic::Topic;

impl Topic {
    /// Whether the query is rejected if the whole table is large. Needs no replica.
    pub fn is_limited_by_size(&self, find: &Find, is_page: bool) -> bool {
        !find.scan && Plan::choose(&self.typed(find), self, is_page).is_subject_to_scan_limit(find)
    }

    /// Whether the query's ranking depends on [`Topic::term_statistics`]. Needs no replica.
    pub fn uses_text_index(&self, find: &Find) -> bool {
        matches!(Plan::choose(&self.typed(find), self, true), Plan::Text(_))
    }

    /// The frequencies of each of the query's [`SearchTerms`].
    pub async fn term_statistics(&self, find: &Find) -> Result<Vec<TermStatistics>> {
        match Plan::choose(&self.typed(find), self, true) {
            Plan::Text(words) => Ok(words.search(self).await?.1),
            _ => Ok(SearchTerms::all(&find.condition)
                .iter()
                .map(TermStatistics::new)
                .collect()),
        }
    }
}

/// Merges the pages of disjoint sets of partitions into one page.
pub fn merge_pages(find: &Find, ranking: &Ranking, pages: Vec<Page<KvRow>>) -> Result<Page<KvRow>> {
    // End the merged page at the lowest `next` cursor. Beyond it, rows that one node has not returned yet may sort
    // before the rows of other nodes.
    let ends = pages.iter().filter_map(|page| page.next.as_ref());
    let ends = ends.map(|next| ranking.rank_of(next)).collect::<Result<Vec<_>>>()?;
    let end = ends.into_iter().min_by(|one, other| ranking.compare(one, other));
    let mut merged = TopN::new(ranking, find.limit.unwrap_or(usize::MAX), find.most_bytes);
    for row in pages.into_iter().flat_map(|page| page.rows) {
        let rank = ranking.rank(&row.key, &row.value)?;
        if end.as_ref().is_none_or(|end| ranking.compare(&rank, end).is_le()) {
            merged.push(rank, row.key.len() + row.value.len(), row);
        }
    }
    let mut page = merged.into_page();
    page.next = page.next.or_else(|| end.map(|end| ranking.behind(&end)));
    Ok(page)
}

#[cfg(test)]
mod tests {
    use model::{Condition, KeyFormat, Order, Revision};
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    /// The page that one node returns for these rows.
    fn page_of<'r>(find: &Find, ranking: &Ranking, rows: impl Iterator<Item = &'r KvRow>) -> Page<KvRow> {
        let after = find.after.as_ref().map(|after| ranking.rank_of(after).unwrap());
        let mut page = TopN::new(ranking, find.limit.unwrap(), find.most_bytes);
        for row in rows {
            let rank = ranking.rank(&row.key, &row.value).unwrap();
            if after.as_ref().is_none_or(|after| ranking.compare(&rank, after).is_gt()) {
                page.push(rank, row.key.len() + row.value.len(), row.clone());
            }
        }
        page.into_page()
    }

    /// Pages through random rows, with another placement for each page. Returns whether each row came once and in order.
    fn pages_have_all_rows(seed: u64) -> bool {
        let mut random = StdRng::seed_from_u64(seed);
        let row = |number: i64| KvRow {
            key: format!("k{number}").into(),
            value: format!(
                r#"{{"a":{},"b":"{}"}}"#,
                random.random_range(0..20),
                "x".repeat(1 << random.random_range(0..8))
            )
            .into(),
            revision: Revision {
                partition: random.random_range(0..6),
                offset: number,
            },
            expires: None,
        };
        let rows: Vec<_> = (0..60).map(row).collect();
        let mut find = Find::all(Condition::All);
        find.order = Order::parse(["a", "a desc", "b, a"][random.random_range(0..3)]).unwrap();
        let ranking = Ranking::new(find.order.clone(), KeyFormat::default());
        find.limit = Some(usize::MAX);
        let expected = page_of(&find, &ranking, rows.iter()).rows;
        (find.limit, find.most_bytes) = (Some(random.random_range(1..20)), random.random_range(1..600));
        let mut found = Vec::new();
        loop {
            let nodes: Vec<i32> = (0..6).map(|_| random.random_range(0..3)).collect();
            let is_on = |node, row: &KvRow| nodes[row.revision.partition as usize] == node;
            let pages = (0..3).map(|node| page_of(&find, &ranking, rows.iter().filter(|row| is_on(node, row))));
            let page = merge_pages(&find, &ranking, pages.collect()).unwrap();
            assert!(page.rows.len() <= find.limit.unwrap());
            found.extend(page.rows);
            find.after = page.next;
            if find.after.is_none() {
                return found == expected;
            }
        }
    }

    #[test]
    fn merged_pages_have_each_row_once_and_in_order() {
        assert_eq!((0..200).find(|seed| !pages_have_all_rows(*seed)), None);
    }
}
