//! Chooses the text indexes for a condition, and collects the rows that they match.

use std::collections::HashSet;
use std::sync::Arc;

use futures_util::future::try_join_all;
use model::{Condition, FieldPath, Find, Index, Result, SearchTerms, TermStatistics, Weights};

use crate::store::{KeyHash, Row};
use crate::table::{TEXT_ENABLED, Table, TextMatches};
use crate::topic::{PartitionRows, Rows, Topic};

/// Marks a hit whose row must be read to compute its score.
pub(super) const UNKNOWN_SCORE: u64 = u64::MAX;

/// Text indexes that together cover every row that can match a condition.
pub(super) struct TextPlan {
    pub(super) terms: Vec<SearchTerms>,
    /// The index for each element of `terms`, if there is one.
    indexes: Vec<Option<Index>>,
    required: RequiredTerms,
}

/// The search terms that a row must have, by position.
enum RequiredTerms {
    One(usize),
    All(Vec<RequiredTerms>),
    Any(Vec<RequiredTerms>),
}

/// A candidate row, ordered by score.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Hit {
    pub(super) score: u64,
    /// The offset of the record that was scored.
    pub(super) offset: i64,
    hash: KeyHash,
    /// One bit for each element of [`TextPlan::terms`] that the row matches.
    term_mask: u32,
    /// An index into the partitions that were searched.
    pub(super) partition: u32,
}

/// The matches in one partition.
pub(super) struct PartitionHits {
    pub(super) table: Arc<Table>,
    /// The matches for each searched element of [`TextPlan::terms`], with that element's position.
    matches: Vec<(usize, TextMatches)>,
    /// All records below this offset were searched for all terms.
    end: i64,
    /// The rows already returned, because a row can have two hits.
    seen: HashSet<KeyHash>,
}

impl RequiredTerms {
    /// `None` if a row can match the condition without containing any indexed term.
    fn of(condition: &Condition, position: &impl Fn(&SearchTerms) -> Option<usize>) -> Option<Self> {
        match condition {
            Condition::And(parts) => {
                let needs: Vec<_> = parts
                    .iter()
                    .filter_map(|part| RequiredTerms::of(part, position))
                    .collect();
                (!needs.is_empty()).then_some(RequiredTerms::All(needs))
            }
            Condition::Or(parts) if !parts.is_empty() => {
                let needs = parts.iter().map(|part| RequiredTerms::of(part, position));
                needs.collect::<Option<_>>().map(RequiredTerms::Any)
            }
            single => position(&SearchTerms::of(single)?).map(RequiredTerms::One),
        }
    }

    fn is_met(&self, term_mask: u32) -> bool {
        match self {
            RequiredTerms::One(position) => term_mask & (1 << position) != 0,
            RequiredTerms::All(needs) => needs.iter().all(|required| required.is_met(term_mask)),
            RequiredTerms::Any(needs) => needs.iter().any(|required| required.is_met(term_mask)),
        }
    }
}

impl TextPlan {
    /// Returns a plan if the topic's text indexes can serve the query.
    pub(super) fn choose(find: &Find, topic: &Topic) -> Option<Self> {
        let terms = SearchTerms::all(&find.condition);
        if terms.is_empty() || !TEXT_ENABLED {
            return None;
        }
        let known = topic.indexes();
        let index = |terms: &SearchTerms| {
            let index = Index::of_words(terms.field.clone());
            (known.contains(&index) && !find.in_key.paths().contains(&terms.field)).then_some(index)
        };
        let indexes: Vec<_> = terms.iter().map(index).collect();
        let position = |one: &SearchTerms| terms.iter().position(|other| other == one);
        let required = RequiredTerms::of(&find.condition, &|one| {
            position(one).filter(|position| indexes[*position].is_some())
        })?;
        Some(TextPlan {
            terms,
            indexes,
            required,
        })
    }

    /// Names the text indexes over these fields for a message, if they would serve the condition.
    pub(super) fn describe_missing_indexes(condition: &Condition, mut fields: Vec<FieldPath>) -> Option<String> {
        fields.sort_unstable();
        fields.dedup();
        RequiredTerms::of(condition, &|terms| {
            fields.iter().position(|field| *field == terms.field)
        })?;
        let names = fields.into_iter().map(|field| Index::of_words(field).to_string());
        Some(names.collect::<Vec<_>>().join(" and "))
    }

    /// The indexes that the plan uses, without duplicates.
    pub(super) fn indexes(&self) -> Vec<&Index> {
        let mut indexes: Vec<_> = self.indexes.iter().flatten().collect();
        indexes.sort_by(|one, other| one.fields().cmp(other.fields()));
        indexes.dedup();
        indexes
    }

    /// Whether all terms are indexed, so that a hit's score is the final score of its row.
    pub(super) fn has_exact_scores(&self) -> bool {
        self.indexes.iter().all(Option::is_some)
    }

    /// Searches all partitions for the terms. Also returns the term frequencies.
    pub(super) async fn search(&self, topic: &Topic) -> Result<(Vec<PartitionHits>, Vec<TermStatistics>)> {
        let tables = topic.readable_tables().await?;
        for index in self.indexes() {
            try_join_all(tables.iter().map(|table| table.await_text(index))).await?;
        }
        let mut all: Vec<_> = self.terms.iter().map(TermStatistics::new).collect();
        let mut partitions = Vec::with_capacity(tables.len());
        for table in tables.iter() {
            let mut matches = Vec::new();
            for (position, stats) in all.iter_mut().enumerate() {
                if let Some(index) = &self.indexes[position] {
                    matches.push((position, table.search_text(index, &self.terms[position], stats).await?));
                }
            }
            partitions.push(PartitionHits {
                table: table.clone(),
                end: matches.iter().map(|(_, matches)| matches.end).min().unwrap_or(0),
                matches,
                seen: HashSet::new(),
            });
        }
        Ok((partitions, all))
    }

    /// The candidate rows of one partition.
    pub(super) async fn hits(
        &self,
        found: &mut PartitionHits,
        partition: u32,
        weights: &[Weights],
    ) -> Result<Vec<Hit>> {
        let (mut hits, mut unknown) = (Vec::new(), Vec::new());
        for (position, matches) in std::mem::take(&mut found.matches) {
            unknown.extend_from_slice(&matches.unknown);
            let visit = |hash, offset, score| match offset < found.end {
                true => hits.push(Hit {
                    score,
                    offset,
                    hash,
                    term_mask: 1 << position,
                    partition,
                }),
                false => unknown.push(hash),
            };
            matches.each(&self.terms[position], &weights[position], visit).await?;
        }
        if self.terms.len() > 1 {
            hits.sort_by_key(|hit| hit.offset);
            hits.dedup_by(|next, first| {
                let is_same = next.offset == first.offset;
                if is_same {
                    first.score += next.score;
                    first.term_mask |= next.term_mask;
                }
                is_same
            });
            hits.retain(|hit| self.required.is_met(hit.term_mask));
        }
        hits.extend(unknown.into_iter().map(|hash| Hit {
            score: UNKNOWN_SCORE,
            offset: -1,
            hash,
            term_mask: 0,
            partition,
        }));
        Ok(hits)
    }

    /// The candidate rows of all partitions, read lazily and unranked.
    pub(super) async fn rows(&self, topic: &Topic) -> Result<Rows> {
        let (partitions, statistics) = self.search(topic).await?;
        let weights: Vec<_> = statistics.iter().map(TermStatistics::weights).collect();
        let mut all: Vec<(i32, PartitionRows)> = Vec::new();
        for (number, mut found) in (0..).zip(partitions) {
            let hits = self.hits(&mut found, number, &weights).await?.into_iter();
            let partition = found.table.partition_index();
            let rows = hits.filter_map(move |hit| found.read_hit_row(&hit).transpose());
            all.push((partition, Box::new(rows)));
        }
        Ok(Rows::new(all, false))
    }
}

impl PartitionHits {
    /// Reads the current row of a hit. `None` if it is deleted, already returned, or has a newer searched version.
    pub(super) fn read_hit_row(&mut self, hit: &Hit) -> Result<Option<Row>> {
        let latest = self.table.keydir.find(hit.hash).map(|position| position.offset);
        let counts = latest.is_some_and(|latest| latest == hit.offset || latest >= self.end);
        match counts && self.seen.insert(hit.hash) {
            true => Ok(self
                .table
                .latest_row(hit.hash)?
                .map(|row| self.table.with_display_key(row))),
            false => Ok(None),
        }
    }
}
