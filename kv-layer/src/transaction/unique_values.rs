//! Unique values of a multi-partition transaction. Every partition of the table checks all of them.
//!
//! The rows that the transaction writes are ignored in that check, so a value can move between rows. In a cluster the partitions are
//! validated one after the other, so each also locks the values; otherwise two transactions could pass each other.

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use model::{Index, Result};
use node::metadata::image::Image;
use storage::journal::GroupId;
use uuid::Uuid;

use super::TxnPart;
use crate::planted::PlantedBug;
use crate::store::{Blob, Blocked, Lock, Outcome, UniqueKeys, ValuePosition, ValueQuery, Write, indexes_of};
use crate::table::Table;

/// The unique values of a transaction, for each table of several partitions.
#[derive(Default)]
pub(crate) struct TxnValues {
    of_topics: BTreeMap<Uuid, TopicValues>,
    twice: Option<ValueConflict>,
}

#[derive(Default)]
struct TopicValues {
    sought: ValueQuery,
    /// For each of those values the row that is to have it.
    rows: Vec<Vec<Row>>,
}

/// The place of a part, and that of a write in it.
type Row = (usize, usize);

/// A write of a transaction that would violate a unique index.
#[derive(Clone)]
pub(crate) struct ValueConflict {
    pub(crate) part: usize,
    write: usize,
    index: Arc<str>,
}

impl ValueConflict {
    fn new((part, write): Row, index: &str) -> Self {
        let index = index.into();
        ValueConflict { part, write, index }
    }

    /// Notes it in the outcomes of its part, which has so many reads. That the row has changed counts more.
    pub(crate) fn tell(&self, outcomes: &mut [Outcome], reads: usize) {
        let outcome = &mut outcomes[reads + self.write];
        if !matches!(outcome, Outcome::Refused(_)) {
            *outcome = Outcome::Taken(self.index.clone());
        }
    }
}

impl TxnValues {
    /// Those of parts, each with its partition and the values that it writes. Also the other partitions that have to be checked.
    pub(crate) fn of<'v, V: Iterator<Item = Option<&'v [u8]>>>(
        image: &Image,
        parts: impl Iterator<Item = (GroupId, V)>,
    ) -> (Self, Vec<GroupId>) {
        let (mut written, mut named) = (BTreeMap::<_, Vec<_>>::new(), HashSet::new());
        for (part, (id, values)) in parts.enumerate() {
            let rows = values
                .enumerate()
                .filter_map(|(write, value)| Some(((part, write), value?)));
            written.entry(id.topic_id).or_default().extend(rows);
            named.insert(id);
        }
        let (mut spans, mut missing) = (TxnValues::default(), Vec::new());
        for (topic_id, rows) in written {
            let Some(topic) = image.topic_by_id(topic_id).filter(|it| it.partitions.len() > 1) else {
                continue;
            };
            for index in indexes_of(image, &topic.name).into_iter().filter(Index::is_unique) {
                spans.add(topic_id, &index.plain(), &rows);
            }
            if spans.of_topics.contains_key(&topic_id) {
                let all = (0..topic.partitions.len() as i32).map(|partition| GroupId { topic_id, partition });
                missing.extend(all.filter(|id| !named.contains(id)));
            }
        }
        (spans, missing)
    }

    /// The same on a node by itself: a part is added for each of those partitions, and all can answer.
    pub(crate) async fn widen(parts: &mut Vec<TxnPart>) -> Result<Self> {
        let is_meant = |part: &&TxnPart| part.table.is_wide() && part.table.has_unique();
        let Some(any) = parts.iter().find(is_meant).map(|part| part.table.clone()) else {
            return Ok(TxnValues::default());
        };
        let (spans, missing) = TxnValues::of(&any.node.image(), parts.iter().map(written));
        for id in missing {
            parts.push(TxnPart::of(any.sibling(id).await?));
        }
        for part in &*parts {
            part.table.built_for(spans.sought(part.table.partition.id)).await;
        }
        Ok(spans)
    }

    /// What a partition has to check.
    pub(crate) fn sought(&self, id: GroupId) -> &ValueQuery {
        static NOTHING: ValueQuery = ValueQuery(Vec::new());
        self.of_topics.get(&id.topic_id).map_or(&NOTHING, |span| &span.sought)
    }

    /// A row that has the same as another one of the transaction.
    pub(crate) fn twice(&self) -> Option<ValueConflict> {
        self.twice.clone()
    }

    /// A row that was to have one of the values that a partition has found taken.
    pub(crate) fn refusal(&self, id: GroupId, taken: &[ValuePosition]) -> Option<ValueConflict> {
        let (span, &(index, place)) = (self.of_topics.get(&id.topic_id)?, taken.first()?);
        Some(ValueConflict::new(span.rows[index][place], &span.sought.0[index].0))
    }

    fn add(&mut self, topic_id: Uuid, index: &Index, written: &[(Row, &[u8])]) {
        let (name, picker) = (index.to_string(), index.picker());
        let (mut values, mut rows, mut known) = (Vec::new(), Vec::new(), HashMap::new());
        for (row, json) in written {
            let of_row = picker.pick(json).ok().and_then(|found| index.values(&found));
            for value in of_row.into_iter().flatten().map(bytes::Bytes::from) {
                match known.entry(value.clone()) {
                    Entry::Vacant(free) => {
                        free.insert(*row);
                        values.push(Blob(value));
                        rows.push(*row);
                    }
                    Entry::Occupied(first) if first.get() == row => {}
                    Entry::Occupied(_) => _ = self.twice.get_or_insert_with(|| ValueConflict::new(*row, &name)),
                }
            }
        }
        if !values.is_empty() {
            let span = self.of_topics.entry(topic_id).or_default();
            span.sought.0.push((name, values));
            span.rows.push(rows);
        }
    }
}

fn written(part: &TxnPart) -> (GroupId, impl Iterator<Item = Option<&[u8]>>) {
    let values = part.writes.iter().map(|write| write.value.as_deref());
    (part.table.partition.id, values)
}

impl Table {
    /// Those of a transaction's values that rows have here which it does not write. Only under the gate.
    pub(crate) fn check_span(
        &self,
        sought: &ValueQuery,
        own: &UniqueKeys,
        writes: &[Write],
    ) -> Result<Vec<ValuePosition>, Blocked> {
        if !self.is_wide() {
            return Ok(Vec::new());
        }
        for (place, rule) in own.rules.iter().enumerate() {
            let has_values = own
                .rows
                .iter()
                .any(|row| row.values.get(place).is_some_and(|it| !it.is_empty()));
            // Who has put the transaction together did not know of the index yet.
            if has_values && sought.0.iter().all(|(name, _)| **name != *rule.name) {
                return Err(self.being_built(&rule.name));
            }
        }
        if sought.0.is_empty() {
            return Ok(Vec::new());
        }
        let rules = self.rules_of(sought)?;
        if let Some(intent) = self.wanted(&rules, sought)? {
            return Err(Blocked::Lock(intent.hold.clone()));
        }
        let leaving = writes.iter().map(|write| self.keydir.hash(&write.key));
        self.taken(&rules, sought, &leaving.collect())
    }

    /// Holds them, until [`Table::release`]. Only under the gate, and where nobody else does.
    pub(crate) fn hold_span(&self, sought: &ValueQuery, hold: &Arc<Lock>) {
        for (name, values) in sought
            .0
            .iter()
            .filter(|_| !PlantedBug::ValueHeldInOnePlace.is_planted())
        {
            if let Some(rule) = self.rule_named(name) {
                let mut claims = rule.claims.lock();
                values.iter().for_each(|value| claims.hold(value, hold));
            }
        }
    }
}
