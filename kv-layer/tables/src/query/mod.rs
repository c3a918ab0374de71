//! Queries: filtering, ordering, limits and pagination.
//!
//! A [`Find`] describes the query, and [`plan`] chooses an index, key order or a full scan. [`filter`] evaluates the condition,
//! [`top_n`] keeps the first rows of an order, and [`index_order`] reads only those. [`aggregate`] computes aggregates and samples.
//! [`full_text`] searches text indexes, and [`ranked`] returns the best matches. [`diagnosis`] explains why a condition cannot match.
//! [`gather`] has what a query needs whose partitions are on several nodes. [`cached`] reads a few rows without blocking.

mod aggregate;
mod cached;
mod diagnosis;
mod filter;
mod full_text;
mod gather;
mod index_order;
pub(crate) mod key_scan;
mod plan;
mod point;
mod ranked;
mod top_n;

use std::ops::Deref;

use model::{Condition, Cursor, Error, Find, KvRow, Matcher, Page, QuerySnapshot, Ranking, Relevance, Result, Shape};

use crate::runtime::yield_now;
use crate::store::IndexKind;
use crate::topic::Topic;
use plan::Plan;
use top_n::TopN;

pub use filter::Matches;
pub use gather::merge_pages;
pub use key_scan::Keys;
pub use point::PointReader;

const ROWS_PER_YIELD: usize = 256;
/// A condition's cost grows with the size of a row, and a query can be cancelled only when it yields.
const BYTES_PER_YIELD: usize = 64 << 10;

/// The work of a query since it last yielded.
#[derive(Default)]
struct YieldBudget(usize);

impl YieldBudget {
    fn add_row(&mut self, bytes: usize) {
        self.0 += bytes.max(BYTES_PER_YIELD / ROWS_PER_YIELD);
    }

    fn is_due(&self) -> bool {
        self.0 >= BYTES_PER_YIELD
    }

    async fn yield_if_due(&mut self) {
        if self.is_due() {
            self.0 = 0;
            yield_now().await;
        }
    }
}

/// Evaluates the query's prefix and condition on a row. `None` if the row does not match or is skipped as invalid.
fn match_row<S: Shape>(find: &Find, matcher: &Matcher<S>, row: KvRow) -> Result<Option<KvRow>> {
    if !row.key.starts_with(&find.prefix) {
        return Ok(None);
    }
    match matcher.complete(row) {
        Err(Error::Decode { .. }) if find.skip_invalid => Ok(None),
        matched => matched,
    }
}

impl Topic {
    /// Runs a query. Without an order or a cursor the order of the rows is unspecified, except that a query for all
    /// rows returns them in key order.
    pub async fn rows<S: Shape>(&self, find: &Find, shape: S) -> Result<Vec<S::Row>> {
        if find.has_order() {
            return Ok(self.page(find, shape).await?.rows);
        }
        let find = &*self.typed(find);
        let matcher = Matcher::for_query(find, shape);
        let mut matches = self.matches(find, &matcher).await?;
        let (mut rows, limit) = (Vec::new(), find.limit.unwrap_or(usize::MAX));
        while rows.len() < limit
            && let Some(row) = matches.next().await?
        {
            rows.extend(find.read(matcher.shape(), row)?);
        }
        Ok(rows)
    }

    /// Returns a page of rows in the query's order (by default key order), with the cursor of the next page.
    pub async fn page<S: Shape>(&self, find: &Find, shape: S) -> Result<Page<S::Row>> {
        let find = &*self.typed(find);
        let order = shape.whole_order(&find.order);
        let matcher = Matcher::for_query(find, shape).sorted_by(&order);
        let ranking = Ranking::of(find, order, self.key_format().await?)?;
        let after = find.after.as_ref().map(|after| ranking.rank_of(after)).transpose()?;
        let plan = self.plan(find, true).await?;
        if let Plan::Text(plan) = &plan
            && find.is_ranked()
        {
            return self.ranked_page(find, plan, &matcher).await;
        }
        let mut sorted = TopN::new(&ranking, find.limit.unwrap_or(usize::MAX), find.most_bytes);
        if let Plan::InOrder(plan) = &plan {
            self.collect_in_order(find, plan, &matcher, &ranking, &mut sorted)
                .await?;
            return Ok(sorted.into_page());
        }
        let mut matches = Matches::new(plan.candidates(find, self).await?, &matcher, find);
        while !(plan.is_in_order(find) && sorted.is_full())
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

    /// Like [`Topic::page`], and also returns the offsets up to which the query has seen all records.
    pub async fn page_seen<S: Shape>(&self, find: &Find, shape: S) -> Result<(Page<S::Row>, QuerySnapshot)> {
        let seen = QuerySnapshot {
            keys: self.key_format().await?,
            ends: self.stable_offsets().await?,
        };
        let mut find = find.clone();
        if find.is_ranked() {
            // The ranking must not depend on rows that do not match, because the commit does not validate them.
            let condition = &find.condition;
            find.after.get_or_insert_with(|| Relevance::even(condition).beginning());
        }
        Ok((self.page(&find, shape).await?, seen))
    }

    /// Streams the rows that match the condition, ignoring the query's order and limit. The caller binds `find` to
    /// the declared columns, and builds the matcher from the result.
    pub async fn matches<S: Shape, M: Deref<Target = Matcher<S>>>(
        &self,
        find: &Find,
        matcher: M,
    ) -> Result<Matches<M>> {
        let plan = self.plan(find, false).await?;
        Ok(Matches::new(plan.candidates(find, self).await?, matcher, find))
    }

    /// Counts the matching rows after the cursor as they are stored, whether or not they can be decoded as `shape`.
    pub async fn count<S: Shape>(&self, find: &Find, shape: S) -> Result<u64> {
        let limit = find.limit.map_or(u64::MAX, |limit| limit as u64);
        let find = &*self.typed(find);
        if let Some(after) = &find.after {
            return self.count_after(find, shape, after, limit).await;
        }
        if find.condition == Condition::All && find.prefix.is_empty() {
            return Ok(self.len().await?.min(limit));
        }
        let matcher = Matcher::for_query(find, shape);
        self.matches(find, &matcher).await?.count(limit).await
    }

    async fn count_after<S: Shape>(&self, find: &Find, shape: S, after: &Cursor, limit: u64) -> Result<u64> {
        let order = shape.whole_order(&find.order);
        let matcher = Matcher::for_query(find, shape).sorted_by(&order);
        let ranking = Ranking::of(find, order, self.key_format().await?)?;
        let after = ranking.rank_of(after)?;
        let (mut matches, mut count) = (self.matches(find, &matcher).await?, 0);
        while count < limit
            && let Some(row) = matches.next().await?
        {
            count += u64::from(ranking.compare(&ranking.rank(&row.key, &row.value)?, &after).is_gt());
        }
        Ok(count)
    }

    /// Describes the query and its plan without running it. With `is_page`, the plan is that of [`Topic::page`].
    pub async fn explain(&self, find: &Find, is_page: bool) -> Result<String> {
        plan::explain(&self.typed(find), self, is_page).await
    }

    async fn plan(&self, find: &Find, is_page: bool) -> Result<Plan> {
        let plan = Plan::choose(find, self, is_page);
        plan.check_scan_limit(find, self).await?;
        // If the key index does not fit into memory, reading in key order could take many table scans. Scan once and
        // sort the matches instead.
        if matches!(plan, Plan::KeyOrder) && plan.is_subject_to_scan_limit(find) && self.past().is_none() {
            for table in self.tables().await?.unwrap_or_default().iter() {
                if !table.try_build_index(&IndexKind::Keys).await? {
                    return Ok(Plan::FullScan);
                }
            }
        }
        Ok(plan)
    }
}
