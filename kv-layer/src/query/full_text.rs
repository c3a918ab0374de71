//! Chooses the text indexes for a condition, and collects the rows that they match.

use std::collections::HashSet;
use std::sync::Arc;

use futures_util::future::try_join_all;
use model::{Condition, FieldPath, Find, Index, Result, SearchTerms, TermStatistics, Weights};

use crate::store::{KeyHash, Row};
use crate::table::{IS_THERE, Table, TextMatches};
use crate::topic::{OfPartition, Rows, Topic};

/// The score of a row that has to be read to know it.
pub(super) const UNKNOWN: u64 = u64::MAX;

/// Text indexes that together cover every row that can match a condition.
pub(super) struct TextPlan {
    pub(super) sought: Vec<SearchTerms>,
    /// For each its index, if it has one.
    indexes: Vec<Option<Index>>,
    need: RequiredTerms,
}

/// The search terms that a row must have, by position.
enum RequiredTerms {
    One(usize),
    All(Vec<RequiredTerms>),
    Any(Vec<RequiredTerms>),
}

/// A row that may be meant. The best one is the greatest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Hit {
    pub(super) score: u64,
    /// Of the record that the score is of.
    pub(super) offset: i64,
    hash: KeyHash,
    /// A bit for each of the sought that it has.
    has: u32,
    /// An index into the partitions that were searched.
    pub(super) partition: u32,
}

/// The matches in one partition.
pub(super) struct PartitionHits {
    pub(super) table: Arc<Table>,
    /// Each with the place of its sought.
    looked: Vec<(usize, TextMatches)>,
    /// All records below were looked at, for all of them.
    end: i64,
    /// A row can be named twice.
    seen: HashSet<KeyHash>,
}

impl RequiredTerms {
    /// `None` where a row can meet the condition without any words that an index knows of.
    fn of(condition: &Condition, place: &impl Fn(&SearchTerms) -> Option<usize>) -> Option<Self> {
        match condition {
            Condition::And(parts) => {
                let needs: Vec<_> = parts.iter().filter_map(|part| RequiredTerms::of(part, place)).collect();
                (!needs.is_empty()).then_some(RequiredTerms::All(needs))
            }
            Condition::Or(parts) if !parts.is_empty() => {
                let needs = parts.iter().map(|part| RequiredTerms::of(part, place));
                needs.collect::<Option<_>>().map(RequiredTerms::Any)
            }
            single => place(&SearchTerms::of(single)?).map(RequiredTerms::One),
        }
    }

    fn is_met(&self, has: u32) -> bool {
        match self {
            RequiredTerms::One(place) => has & (1 << place) != 0,
            RequiredTerms::All(needs) => needs.iter().all(|need| need.is_met(has)),
            RequiredTerms::Any(needs) => needs.iter().any(|need| need.is_met(has)),
        }
    }
}

impl TextPlan {
    /// The way by those of a topic's indexes that serve, if there is one.
    pub(super) fn choose(find: &Find, topic: &Topic) -> Option<Self> {
        let sought = SearchTerms::all(&find.condition);
        if sought.is_empty() || !IS_THERE {
            return None;
        }
        let known = topic.indexes();
        let index = |sought: &SearchTerms| {
            let index = Index::of_words(sought.field.clone());
            (known.contains(&index) && !find.in_key.paths().contains(&sought.field)).then_some(index)
        };
        let indexes: Vec<_> = sought.iter().map(index).collect();
        let place = |one: &SearchTerms| sought.iter().position(|other| other == one);
        let need = RequiredTerms::of(&find.condition, &|one| {
            place(one).filter(|place| indexes[*place].is_some())
        })?;
        Some(TextPlan { sought, indexes, need })
    }

    /// The text indexes over these fields, for people, if they would serve a condition.
    pub(super) fn missing(condition: &Condition, mut fields: Vec<FieldPath>) -> Option<String> {
        fields.sort_unstable();
        fields.dedup();
        RequiredTerms::of(condition, &|sought| {
            fields.iter().position(|field| *field == sought.field)
        })?;
        let names = fields.into_iter().map(|field| Index::of_words(field).to_string());
        Some(names.collect::<Vec<_>>().join(" and "))
    }

    /// The indexes, each once.
    pub(super) fn indexes(&self) -> Vec<&Index> {
        let mut indexes: Vec<_> = self.indexes.iter().flatten().collect();
        indexes.sort_by(|one, other| one.fields().cmp(other.fields()));
        indexes.dedup();
        indexes
    }

    /// Whether the score of a hit is all that its row has.
    pub(super) fn knows_scores(&self) -> bool {
        self.indexes.iter().all(Option::is_some)
    }

    /// Looks for the words in all partitions. Also returns how frequent they are.
    pub(super) async fn look(&self, topic: &Topic) -> Result<(Vec<PartitionHits>, Vec<TermStatistics>)> {
        let tables = topic.tables_released().await?;
        for index in self.indexes() {
            try_join_all(tables.iter().map(|table| table.await_text(index))).await?;
        }
        let mut all: Vec<_> = self.sought.iter().map(TermStatistics::new).collect();
        let mut partitions = Vec::with_capacity(tables.len());
        for table in tables.iter() {
            let mut looked = Vec::new();
            for (place, census) in all.iter_mut().enumerate() {
                if let Some(index) = &self.indexes[place] {
                    looked.push((place, table.look_for_words(index, &self.sought[place], census).await?));
                }
            }
            partitions.push(PartitionHits {
                table: table.clone(),
                end: looked.iter().map(|(_, looked)| looked.end).min().unwrap_or(0),
                looked,
                seen: HashSet::new(),
            });
        }
        Ok((partitions, all))
    }

    /// The rows of a partition, which has this number, that can meet the condition.
    pub(super) async fn hits(&self, of: &mut PartitionHits, partition: u32, weights: &[Weights]) -> Result<Vec<Hit>> {
        let (mut hits, mut unknown) = (Vec::new(), Vec::new());
        for (place, looked) in std::mem::take(&mut of.looked) {
            unknown.extend_from_slice(&looked.unknown);
            let tell = |hash, offset, score| match offset < of.end {
                true => hits.push(Hit {
                    score,
                    offset,
                    hash,
                    has: 1 << place,
                    partition,
                }),
                false => unknown.push(hash),
            };
            looked.each(&self.sought[place], &weights[place], tell).await?;
        }
        if self.sought.len() > 1 {
            hits.sort_by_key(|hit| hit.offset);
            hits.dedup_by(|next, first| {
                let is_same = next.offset == first.offset;
                if is_same {
                    first.score += next.score;
                    first.has |= next.has;
                }
                is_same
            });
            hits.retain(|hit| self.need.is_met(hit.has));
        }
        hits.extend(unknown.into_iter().map(|hash| Hit {
            score: UNKNOWN,
            offset: -1,
            hash,
            has: 0,
            partition,
        }));
        Ok(hits)
    }

    /// The same of all partitions, read as they come.
    pub(super) async fn rows(&self, topic: &Topic) -> Result<Rows> {
        let (partitions, statistics) = self.look(topic).await?;
        let weights: Vec<_> = statistics.iter().map(TermStatistics::weights).collect();
        let mut all: Vec<(i32, OfPartition)> = Vec::new();
        for (number, mut of) in (0..).zip(partitions) {
            let hits = self.hits(&mut of, number, &weights).await?.into_iter();
            let partition = of.table.number();
            let rows = hits.filter_map(move |hit| of.read(&hit).transpose());
            all.push((partition, Box::new(rows)));
        }
        Ok(Rows::new(all, false))
    }
}

impl PartitionHits {
    /// The row of a hit as it is now, unless it is gone, was read, or has a later record that was looked at.
    pub(super) fn read(&mut self, hit: &Hit) -> Result<Option<Row>> {
        let latest = self.table.keydir.find(hit.hash).map(|place| place.offset);
        let counts = latest.is_some_and(|latest| latest == hit.offset || latest >= self.end);
        match counts && self.seen.insert(hit.hash) {
            true => Ok(self.table.latest(hit.hash)?.map(|row| self.table.shown(row))),
            false => Ok(None),
        }
    }
}
