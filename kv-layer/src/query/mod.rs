//! Queries: filtering, ordering, limits and pagination.
//!
//! A [`Find`] describes the query, and [`plan`] chooses an index, key order or a full scan. [`filter`] evaluates the condition,
//! [`top_n`] keeps the first rows of an order, and [`index_order`] reads only those. [`aggregate`] computes aggregates and samples.
//! [`full_text`] searches text indexes, and [`ranked`] returns the best matches. [`diagnosis`] explains why a condition cannot match.
//! [`gather`] has what a query needs whose partitions are on several nodes.

mod aggregate;
mod diagnosis;
mod filter;
mod full_text;
mod gather;
mod index_order;
pub(crate) mod key_scan;
mod plan;
mod ranked;
mod top_n;

use std::ops::Deref;

use model::{Condition, Find, Matcher, Page, QuerySnapshot, Ranking, Relevance, Result, Shape};

use crate::runtime::yield_now;
use crate::store::IndexKind;
use crate::topic::Topic;
use plan::Plan;
use top_n::TopN;

pub use filter::Matches;
pub use gather::merge_pages;
pub use key_scan::Keys;

/// Rows read between two yields to other tasks.
const ROWS_AT_ONCE: usize = 256;
/// The same in bytes. A condition's cost grows with the size of a row, and a query can be cancelled only when it yields.
const BYTES_AT_ONCE: usize = 64 << 10;

/// The work of a query since it last yielded.
#[derive(Default)]
struct Pace(usize);

impl Pace {
    fn add_row(&mut self, bytes: usize) {
        self.0 += bytes.max(BYTES_AT_ONCE / ROWS_AT_ONCE);
    }

    fn is_due(&self) -> bool {
        self.0 >= BYTES_AT_ONCE
    }

    async fn yield_if_due(&mut self) {
        if self.is_due() {
            self.0 = 0;
            yield_now().await;
        }
    }
}

impl Topic {
    /// The rows. Without an order, and a place to begin behind, they come in no particular one, but for all: these come by their
    /// keys.
    pub async fn rows<S: Shape>(&self, find: &Find, shape: S) -> Result<Vec<S::Row>> {
        match find.has_order() {
            true => Ok(self.page(find, shape).await?.rows),
            false => self.as_they_come(find, shape).await,
        }
    }

    async fn as_they_come<S: Shape>(&self, find: &Find, shape: S) -> Result<Vec<S::Row>> {
        let way = self.way(find, false).await?;
        let matcher = Matcher::new(&find.condition, shape);
        let mut matches = Matches::new(way.candidates(find, self).await?, &matcher, find);
        let (mut rows, limit) = (Vec::new(), find.limit.unwrap_or(usize::MAX));
        while rows.len() < limit
            && let Some(row) = matches.next().await?
        {
            rows.extend(find.read(matcher.shape(), row)?);
        }
        Ok(rows)
    }

    /// The rows in their order, by their keys if there is none, with the place where the next ones begin.
    pub async fn page<S: Shape>(&self, find: &Find, shape: S) -> Result<Page<S::Row>> {
        let order = shape.whole_order(&find.order);
        let matcher = Matcher::new(&find.condition, shape).sorted_by(&order);
        let ranking = Ranking::of(find, order, self.key_format().await?)?;
        let after = find.after.as_ref().map(|after| ranking.rank_of(after)).transpose()?;
        let way = self.way(find, true).await?;
        if let Plan::Words(way) = &way
            && find.is_ranked()
        {
            return self.best_first(find, way, &matcher).await;
        }
        let mut sorted = TopN::new(&ranking, find.limit.unwrap_or(usize::MAX), find.most_bytes);
        if let Plan::InOrder(way) = &way {
            self.collect_in_order(find, way, &matcher, &ranking, &mut sorted)
                .await?;
            return Ok(sorted.into_page());
        }
        let mut matches = Matches::new(way.candidates(find, self).await?, &matcher, find);
        while !(way.is_in_order(find) && sorted.is_full())
            && let Some(row) = matches.next().await?
        {
            let (rank, size) = (ranking.rank(&row.key, &row.value)?, row.key.len() + row.value.len());
            if after
                .as_ref()
                .is_some_and(|after| ranking.compare(&rank, after).is_le())
            {
                continue;
            }
            if let Some(row) = find.read(matcher.shape(), row)? {
                sorted.push(rank, size, row);
            }
        }
        Ok(sorted.into_page())
    }

    /// The same with what the search has surely seen.
    pub async fn page_seen<S: Shape>(&self, find: &Find, shape: S) -> Result<(Page<S::Row>, QuerySnapshot)> {
        let seen = QuerySnapshot {
            keys: self.key_format().await?,
            ends: self.ends().await?,
        };
        let mut find = find.clone();
        if find.is_ranked() {
            // Its order must not depend on rows that it does not find: nobody looks whether these change.
            let condition = &find.condition;
            find.after.get_or_insert_with(|| Relevance::even(condition).beginning());
        }
        Ok((self.page(&find, shape).await?, seen))
    }

    /// The rows that meet the condition as they come, whatever order and limit say.
    pub async fn matches<S: Shape, M: Deref<Target = Matcher<S>>>(
        &self,
        find: &Find,
        matcher: M,
    ) -> Result<Matches<M>> {
        let way = self.way(find, false).await?;
        Ok(Matches::new(way.candidates(find, self).await?, matcher, find))
    }

    /// How many rows there are. They are counted as they are stored, whether they have their shape or not.
    pub async fn count<S: Shape>(&self, find: &Find, shape: S) -> Result<u64> {
        let limit = find.limit.map_or(u64::MAX, |limit| limit as u64);
        if find.condition == Condition::All && find.prefix.is_empty() {
            return Ok(self.len().await?.min(limit));
        }
        let matcher = Matcher::new(&find.condition, shape);
        self.matches(find, &matcher).await?.count(limit).await
    }

    /// Says what the search is and how it runs, without running it. `is_page`: as [`Topic::page`].
    pub async fn explain(&self, find: &Find, is_page: bool) -> Result<String> {
        plan::explain(find, self, is_page).await
    }

    async fn way(&self, find: &Find, is_page: bool) -> Result<Plan> {
        let way = Plan::choose(find, self, is_page);
        way.check_size(find, self).await?;
        // Without the key index, a walk to the first matches could take many scans. One is enough to sort them.
        if matches!(way, Plan::Keys) && way.is_limited_by_size(find) && self.past().is_none() {
            for table in self.tables().await?.unwrap_or_default().iter() {
                if !table.try_index(&IndexKind::Keys).await? {
                    return Ok(Plan::All);
                }
            }
        }
        Ok(way)
    }
}
