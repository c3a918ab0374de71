//! Aggregates and random samples, computed next to the rows in bounded memory.

use std::hash::{BuildHasher, RandomState};

use model::{AsStored, Condition, Find, Groups, KvRow, Matcher, Result, Sample, Summary};

use super::YieldBudget;
use super::plan::Plan;
use crate::runtime::yield_now;
use crate::topic::{Blocks, Topic};

/// The page size for reading an ordered query with a limit or cursor.
const PAGE_BYTES: usize = 8 << 20;

impl Topic {
    /// Aggregates the matching rows, and returns the groups in the format of [`Groups::into_json`].
    pub async fn summary(&self, find: &Find, shape: AsStored, summary: &Summary) -> Result<String> {
        self.groups(find, shape, summary).await?.into_json()
    }

    /// Like [`Topic::summary`], but the result can be merged with those of other partitions.
    pub async fn groups<'s>(&self, find: &Find, shape: AsStored, summary: &'s Summary) -> Result<Groups<'s>> {
        let (find, columns) = (&*self.typed(find), self.columns().unwrap_or_default());
        if let Some(mut blocks) = self.full_scan_blocks(&find.as_set(), &shape).await? {
            let mut groups = Groups::typed(summary, &find.condition, &columns);
            while let Some((_, block)) = blocks.next_block()? {
                let (mut rows, mut pace) = (block.rows(), YieldBudget::default());
                while rows.len() > 0 {
                    pace.yield_if_due().await;
                    groups.add_valid(std::iter::from_fn(|| match pace.is_due() {
                        true => None,
                        false => rows.next().inspect(|(_, value)| pace.add_row(value.len())),
                    }))?;
                }
                yield_now().await;
            }
            return Ok(groups);
        }
        let mut groups = Groups::typed(summary, &Condition::All, &columns);
        self.for_each_match(find, shape, |row| groups.add(row)).await?;
        Ok(groups)
    }

    /// Returns a random sample of up to `wanted` matching rows.
    pub async fn sample(&self, find: &Find, shape: AsStored, wanted: usize) -> Result<Vec<KvRow>> {
        self.sample_with_seed(find, shape, wanted, RandomState::new().hash_one(()))
            .await
    }

    /// Like [`Topic::sample`]. Samples with the same seed can be merged: sampling their union equals sampling all rows.
    pub async fn sample_with_seed(&self, find: &Find, shape: AsStored, wanted: usize, seed: u64) -> Result<Vec<KvRow>> {
        let mut sample = Sample::new(wanted, seed)?;
        self.for_each_match(&self.typed(find), shape, |row| sample.add(row))
            .await?;
        Ok(sample.into_rows())
    }

    /// All rows, if the query has to read them all and can use their values as they are stored.
    async fn full_scan_blocks(&self, find: &Find, shape: &AsStored) -> Result<Option<Blocks>> {
        let is_whole = find.limit.is_none() && find.after.is_none() && !find.as_stored && shape.is_plain_json();
        match is_whole && matches!(self.plan(find, false).await?, Plan::FullScan) {
            true => self.scan_row_blocks(usize::MAX).await,
            false => Ok(None),
        }
    }

    async fn for_each_match(
        &self,
        find: &Find,
        shape: AsStored,
        mut visit: impl FnMut(&KvRow) -> Result<()>,
    ) -> Result<()> {
        let mut find = find.as_set();
        if find.has_order() && (find.limit.is_some() || find.after.is_some()) {
            find.most_bytes = PAGE_BYTES;
            while find.limit != Some(0) {
                let page = self.page(&find, shape.clone()).await?;
                page.rows.iter().try_for_each(&mut visit)?;
                let Some(next) = page.next else { break };
                find.limit = find.limit.map(|limit| limit - page.rows.len());
                find.after = Some(next);
            }
            return Ok(());
        }
        let matcher = Matcher::for_query(&find, shape);
        let mut matches = self.matches(&find, &matcher).await?;
        for _ in 0..find.limit.unwrap_or(usize::MAX) {
            let Some(row) = matches.next().await? else { break };
            visit(&row)?;
        }
        Ok(())
    }
}
