//! A transaction over several partitions that gives rows unique values: each partition of their table checks all of these.
//!
//! There the rows that it writes do not count, so a value can move. In a cluster, where partitions are checked one after the other, each
//! also holds the values: else two transactions could pass each other.

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use model::{Index, Result};
use node::metadata::image::Image;
use storage::journal::GroupId;
use uuid::Uuid;

use super::{At, Sought};
use crate::across::Part;
use crate::commit::Put;
use crate::define::indexes_of;
use crate::holds::Hold;
use crate::spread::Blob;
use crate::spread::planted::Mistake;
use crate::unique::Encoded;
use crate::{Outcome, Table, Write};

/// The unique values of a transaction, for each table of several partitions.
#[derive(Default)]
pub(crate) struct Spans {
    of_topics: BTreeMap<Uuid, Span>,
    twice: Option<Refusal>,
}

#[derive(Default)]
struct Span {
    sought: Sought,
    /// For each of those values the row that is to have it.
    rows: Vec<Vec<Row>>,
}

/// The place of a part, and that of a write in it.
type Row = (usize, usize);

/// A row of a transaction cannot have a value.
#[derive(Clone)]
pub(crate) struct Refusal {
    pub(crate) part: usize,
    write: usize,
    index: Arc<str>,
}

impl Refusal {
    fn new((part, write): Row, index: &str) -> Self {
        let index = index.into();
        Refusal { part, write, index }
    }

    /// Notes it in the outcomes of its part, which has so many reads. That the row has changed counts more.
    pub(crate) fn tell(&self, outcomes: &mut [Outcome], reads: usize) {
        let outcome = &mut outcomes[reads + self.write];
        if !matches!(outcome, Outcome::Refused(_)) {
            *outcome = Outcome::Taken(self.index.clone());
        }
    }
}

impl Spans {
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
        let (mut spans, mut missing) = (Spans::default(), Vec::new());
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
    pub(crate) async fn widen(parts: &mut Vec<Part>) -> Result<Self> {
        let is_meant = |part: &&Part| part.table.is_wide() && part.table.has_unique();
        let Some(any) = parts.iter().find(is_meant).map(|part| part.table.clone()) else {
            return Ok(Spans::default());
        };
        let (spans, missing) = Spans::of(&any.node.image(), parts.iter().map(written));
        for id in missing {
            parts.push(Part::of(any.sibling(id).await?));
        }
        for part in &*parts {
            part.table.built_for(spans.sought(part.table.partition.id)).await;
        }
        Ok(spans)
    }

    /// What a partition has to check.
    pub(crate) fn sought(&self, id: GroupId) -> &Sought {
        static NOTHING: Sought = Sought(Vec::new());
        self.of_topics.get(&id.topic_id).map_or(&NOTHING, |span| &span.sought)
    }

    /// A row that has the same as another one of the transaction.
    pub(crate) fn twice(&self) -> Option<Refusal> {
        self.twice.clone()
    }

    /// A row that was to have one of the values that a partition has found taken.
    pub(crate) fn refusal(&self, id: GroupId, taken: &[At]) -> Option<Refusal> {
        let (span, &(index, place)) = (self.of_topics.get(&id.topic_id)?, taken.first()?);
        Some(Refusal::new(span.rows[index][place], &span.sought.0[index].0))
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
                    Entry::Occupied(_) => _ = self.twice.get_or_insert_with(|| Refusal::new(*row, &name)),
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

fn written(part: &Part) -> (GroupId, impl Iterator<Item = Option<&[u8]>>) {
    let values = part.writes.iter().map(|write| write.value.as_deref());
    (part.table.partition.id, values)
}

impl Table {
    /// Those of a transaction's values that rows have here which it does not write. Only under the gate.
    pub(crate) fn check_span(&self, sought: &Sought, own: &Encoded, writes: &[Write]) -> Result<Vec<At>, Put> {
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
            return Err(Put::Behind(intent.hold.clone()));
        }
        let leaving = writes.iter().map(|write| self.keydir.hash(&write.key));
        self.taken(&rules, sought, &leaving.collect())
    }

    /// Holds them, until [`Table::release`]. Only under the gate, and where nobody else does.
    pub(crate) fn hold_span(&self, sought: &Sought, hold: &Arc<Hold>) {
        for (name, values) in sought.0.iter().filter(|_| !Mistake::ValueHeldInOnePlace.is_planted()) {
            if let Some(rule) = self.rule_named(name) {
                let mut claims = rule.claims.lock();
                values.iter().for_each(|value| claims.hold(value, hold));
            }
        }
    }
}
