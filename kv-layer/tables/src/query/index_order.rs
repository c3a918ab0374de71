//! Reads the first rows of an order from an index in that order, and stops early.

use model::{Error, Find, Lookup, Matcher, Rank, Ranking, Result, Shape, encode};

use super::filter::{Candidates, Matches};
use super::plan::IndexOrder;
use super::top_n::TopN;
use super::{YieldBudget, match_row};
use crate::table::value_range;
use crate::topic::Topic;

impl Topic {
    /// Collects matching rows in index order. Stops reading a partition once its remaining rows cannot be on the page.
    pub(super) async fn collect_in_order<S: Shape>(
        &self,
        find: &Find,
        plan: &IndexOrder,
        matcher: &Matcher<S>,
        ranking: &Ranking,
        sorted: &mut TopN<'_, S::Row>,
    ) -> Result<()> {
        // The rows that fail the query because of quotes lie outside the ordered range.
        if !find.as_stored && !plan.lookup.quoted.is_empty() {
            let quoted = Lookup {
                ranges: plan.lookup.quoted.clone(),
                ..Lookup::default()
            };
            let rows = self.search(&plan.index, &quoted, &find.condition).await?;
            Matches::new(Candidates::Rows(rows), matcher, find)
                .count(u64::MAX)
                .await?;
        }
        let after = find.after.as_ref().map(|after| ranking.rank_of(after)).transpose()?;
        let is_after_cursor = |rank: &Rank| after.as_ref().is_none_or(|after| ranking.compare(rank, after).is_gt());
        // Skip the entries before the cursor.
        let range = plan.lookup.ranges.first().cloned().unwrap_or_else(value_range);
        let range = match after.as_ref().and_then(Rank::first) {
            Some(value) => encode::from_value(&range, &plan.lookup.begin, value, plan.descending),
            None => range,
        };
        for table in self.readable_tables().await?.iter() {
            let range = (plan.lookup.known, range.clone());
            let mut search = table.search_in_order(&plan.index, range, plan.descending).await?;
            let mut pace = YieldBudget::default();
            while let Some(row) = search.next() {
                let row = match row {
                    Err(Error::Decode { .. }) if find.skip_invalid => continue,
                    row => row?,
                };
                pace.add_row(row.value.len());
                pace.yield_if_due().await;
                let is_in_order = search.is_in_order(&row);
                let Some(row) = match_row(find, matcher, table.to_kv(row))? else {
                    continue;
                };
                let (rank, size) = (ranking.rank(&row.key, &row.value)?, row.key.len() + row.value.len());
                if is_in_order && sorted.can_stop_at(&rank) {
                    search.skip_rest();
                }
                if is_after_cursor(&rank)
                    && let Some(row) = find.read(matcher.shape(), row)?
                {
                    sorted.push(rank, size, row);
                }
            }
        }
        Ok(())
    }
}
