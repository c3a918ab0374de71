//! Ranked full-text search. It reads only the requested number of rows, plus ties with the last one.

use std::collections::BinaryHeap;

use model::{Find, Matcher, Page, Rank, Ranking, Relevance, Result, Shape, TermStatistics};

use super::full_text::{TextPlan, UNKNOWN_SCORE};
use super::top_n::TopN;
use super::{YieldBudget, match_row};
use crate::topic::Topic;

impl Topic {
    /// The page of a search that [is ranked](Find::is_ranked).
    pub(super) async fn ranked_page<S: Shape>(
        &self,
        find: &Find,
        plan: &TextPlan,
        matcher: &Matcher<S>,
    ) -> Result<Page<S::Row>> {
        let keys = self.key_format().await?;
        let (mut partitions, statistics) = plan.search(self).await?;
        let weights: Vec<_> = statistics.iter().map(TermStatistics::weights).collect();
        let ranking = match &find.after {
            Some(_) => Ranking::of(find, Vec::new(), keys)?,
            None => Ranking::best_first(Relevance::new(plan.terms.clone(), weights.clone()), keys),
        };
        let weights = ranking.relevance().map_or(&weights[..], Relevance::weights);
        let after = find.after.as_ref().map(|after| ranking.rank_of(after)).transpose()?;
        let mut hits = Vec::new();
        for (number, partition) in (0..).zip(&mut partitions) {
            hits.append(&mut plan.hits(partition, number, weights).await?);
        }
        // Hits with higher scores were on earlier pages.
        let best = after.as_ref().map_or(UNKNOWN_SCORE, Rank::score);
        hits.retain(|hit| hit.score <= best || hit.score == UNKNOWN_SCORE);
        let mut hits = BinaryHeap::from(hits);
        let mut sorted = TopN::new(&ranking, find.limit.unwrap_or(usize::MAX), find.most_bytes);
        let mut pace = YieldBudget::default();
        while let Some(hit) = hits.pop() {
            pace.yield_if_due().await;
            let row = partitions[hit.partition as usize].read_hit_row(&hit)?;
            pace.add_row(row.as_ref().map_or(0, |row| row.value.len()));
            let Some(row) = row.filter(|row| row.key.starts_with(&find.prefix)) else {
                continue;
            };
            let scored =
                (plan.has_exact_scores() && row.offset == hit.offset).then(|| ranking.scored(&row.key, hit.score));
            match &scored {
                Some(rank) if sorted.can_stop_at(rank) => break,
                Some(rank) if sorted.is_past_cutoff(rank) => continue,
                _ => {}
            }
            let row = row.into_kv(partitions[hit.partition as usize].table.partition_index());
            let Some(row) = match_row(find, matcher, row)? else {
                continue;
            };
            let rank = scored.map_or_else(|| ranking.rank(&row.key, &row.value), Ok)?;
            let size = row.key.len() + row.value.len();
            if after.as_ref().is_none_or(|after| ranking.compare(&rank, after).is_gt())
                && let Some(row) = find.read(matcher.shape(), row)?
            {
                sorted.push(rank, size, row);
            }
        }
        Ok(sorted.into_page())
    }
}
