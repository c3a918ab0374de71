//! Reads the first rows of an order from an index in that order, and stops early.

use model::{Error, Find, Matcher, Rank, Ranking, Result, Shape, encode};

use super::Pace;
use super::plan::IndexOrder;
use super::top_n::TopN;
use crate::table::value_range;
use crate::topic::Topic;

impl Topic {
    /// Collects the rows that a search is for, and ends with each partition as soon as all others come behind those.
    pub(super) async fn collect_in_order<S: Shape>(
        &self,
        find: &Find,
        way: &IndexOrder,
        matcher: &Matcher<S>,
        ranking: &Ranking,
        sorted: &mut TopN<'_, S::Row>,
    ) -> Result<()> {
        let behind = find.after.as_ref().map(|after| ranking.rank_of(after)).transpose()?;
        let is_meant = |rank: &Rank| {
            behind
                .as_ref()
                .is_none_or(|behind| ranking.compare(rank, behind).is_gt())
        };
        // What comes before the cursor is not looked at.
        let part = way.lookup.ranges.first().cloned().unwrap_or_else(value_range);
        let part = match behind.as_ref().and_then(Rank::first) {
            Some(value) => encode::from_value(&part, &way.lookup.begin, value, way.descending),
            None => part,
        };
        for table in self.tables_released().await?.iter() {
            let part = (way.lookup.known, part.clone());
            let mut search = table.search_in_order(&way.index, part, way.descending).await?;
            let mut pace = Pace::default();
            while let Some(row) = search.next() {
                let row = match row {
                    Err(Error::Decode { .. }) if find.skip_invalid => continue,
                    row => row?,
                };
                pace.add_row(row.value.len());
                pace.yield_if_due().await;
                let is_in_place = search.is_in_place(&row);
                let row = table.shown(row).of(table.number());
                let row = match row.key.starts_with(&find.prefix) {
                    true => matcher.complete(row),
                    false => Ok(None),
                };
                let row = match row {
                    Ok(Some(row)) => row,
                    Ok(None) => continue,
                    Err(Error::Decode { .. }) if find.skip_invalid => continue,
                    Err(error) => return Err(error),
                };
                let (rank, size) = (ranking.rank(&row.key, &row.value)?, row.key.len() + row.value.len());
                if is_in_place && sorted.has_all_before(&rank) {
                    search.skip_rest();
                }
                if is_meant(&rank)
                    && let Some(row) = find.read(matcher.shape(), row)?
                {
                    sorted.push(rank, size, row);
                }
            }
        }
        Ok(())
    }
}
