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
use crate::store::{
    Blob, Blocked, Lock, Outcome, UniqueKeys, ValuePosition, ValueQuery, Write, indexes_with_typed_constraints,
};
use crate::table::Table;

/// The unique values of a transaction, for each table of several partitions.
#[derive(Default)]
pub(crate) struct TxnValues {
    by_topic: BTreeMap<Uuid, TopicValues>,
    duplicate: Option<ValueConflict>,
}

#[derive(Default)]
struct TopicValues {
    query: ValueQuery,
    /// The index name of each constraint in `query`.
    names: Vec<String>,
    /// The write that sets each value of `query`.
    rows: Vec<Vec<WriteIndex>>,
}

/// The position of a part, and of a write within it.
type WriteIndex = (usize, usize);

/// A write of a transaction that would violate a unique index.
#[derive(Clone)]
pub(crate) struct ValueConflict {
    pub(crate) part: usize,
    write: usize,
    index: Arc<str>,
}

impl ValueConflict {
    fn new((part, write): WriteIndex, index: &str) -> Self {
        let index = index.into();
        ValueConflict { part, write, index }
    }

    /// Records the violation in its part's outcomes, after `reads` reads. A failed precondition takes precedence.
    pub(crate) fn record_in_outcomes(&self, outcomes: &mut [Outcome], reads: usize) {
        let outcome = &mut outcomes[reads + self.write];
        if !matches!(outcome, Outcome::Refused(_)) {
            *outcome = Outcome::Taken(self.index.clone());
        }
    }
}

impl TxnValues {
    /// Collects the unique values that the parts write. Also returns the other partitions that must check them.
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
        let (mut txn_values, mut missing) = (TxnValues::default(), Vec::new());
        for (topic_id, rows) in written {
            let Some(topic) = image.topic_by_id(topic_id).filter(|it| it.partitions.len() > 1) else {
                continue;
            };
            for index in indexes_with_typed_constraints(image, &topic.name)
                .into_iter()
                .filter(Index::is_unique)
            {
                txn_values.add_index_values(topic_id, &index.plain(), &rows);
            }
            if txn_values.by_topic.contains_key(&topic_id) {
                let all = (0..topic.partitions.len() as i32).map(|partition| GroupId { topic_id, partition });
                missing.extend(all.filter(|id| !named.contains(id)));
            }
        }
        (txn_values, missing)
    }

    /// Like [`TxnValues::of`] on a single node. Adds a part for each other partition, and waits for its indexes.
    pub(crate) async fn add_unique_checks(parts: &mut Vec<TxnPart>) -> Result<Self> {
        let is_match = |part: &&TxnPart| part.table.is_partitioned() && part.table.has_unique_index();
        let Some(any) = parts.iter().find(is_match).map(|part| part.table.clone()) else {
            return Ok(TxnValues::default());
        };
        let (txn_values, missing) = TxnValues::of(&any.node.image(), parts.iter().map(written_values));
        for id in missing {
            parts.push(TxnPart::of(any.sibling(id).await?));
        }
        for part in &*parts {
            part.table
                .await_indexes(txn_values.query(part.table.partition.id))
                .await;
        }
        Ok(txn_values)
    }

    /// The values that a partition must check.
    pub(crate) fn query(&self, id: GroupId) -> &ValueQuery {
        static EMPTY_QUERY: ValueQuery = ValueQuery(Vec::new());
        self.by_topic
            .get(&id.topic_id)
            .map_or(&EMPTY_QUERY, |topic| &topic.query)
    }

    /// A write that has the same value as another write of the transaction.
    pub(crate) fn duplicate(&self) -> Option<ValueConflict> {
        self.duplicate.clone()
    }

    /// The write that sets the first of the values which a partition has reported as taken.
    pub(crate) fn conflict(&self, id: GroupId, taken: &[ValuePosition]) -> Option<ValueConflict> {
        let (topic, &(index, position)) = (self.by_topic.get(&id.topic_id)?, taken.first()?);
        Some(ValueConflict::new(topic.rows[index][position], &topic.names[index]))
    }

    fn add_index_values(&mut self, topic_id: Uuid, index: &Index, written: &[(WriteIndex, &[u8])]) {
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
                    Entry::Occupied(_) => _ = self.duplicate.get_or_insert_with(|| ValueConflict::new(*row, &name)),
                }
            }
        }
        if !values.is_empty() {
            let topic = self.by_topic.entry(topic_id).or_default();
            topic.query.0.push((index.constraint_id(), values));
            topic.names.push(name);
            topic.rows.push(rows);
        }
    }
}

fn written_values(part: &TxnPart) -> (GroupId, impl Iterator<Item = Option<&[u8]>>) {
    let values = part.writes.iter().map(|write| write.value.as_deref());
    (part.table.partition.id, values)
}

impl Table {
    /// The transaction's values that are taken here by rows which it does not write. The caller must hold the gate.
    pub(crate) fn check_txn_values(
        &self,
        query: &ValueQuery,
        own: &UniqueKeys,
        writes: &[Write],
    ) -> Result<Vec<ValuePosition>, Blocked> {
        if !self.is_partitioned() {
            return Ok(Vec::new());
        }
        for (position, constraint) in own.constraints.iter().enumerate() {
            let has_values = own.values_at(position).next().is_some();
            // The transaction was built before the index was known.
            if has_values && query.0.iter().all(|(id, _)| *id != constraint.id) {
                return Err(self.index_building_error(&constraint.name));
            }
        }
        if query.0.is_empty() {
            return Ok(Vec::new());
        }
        let constraints = self.constraints_of(query)?;
        if let Some(intent) = self.first_intent(&constraints, query)? {
            return Err(Blocked::Lock(intent.lock.clone()));
        }
        let overwritten = writes.iter().map(|write| self.keydir.hash(&write.key));
        self.taken_values(&constraints, query, &overwritten.collect())
    }

    /// Locks the values until [`Table::release`]. The caller must hold the gate, and none may be locked already.
    pub(crate) fn lock_txn_values(&self, query: &ValueQuery, lock: &Arc<Lock>) {
        for (name, values) in &query.0 {
            if let Some(constraint) = self.constraint(name) {
                let mut claims = constraint.claims.lock();
                values.iter().for_each(|value| claims.lock_value(value, lock));
            }
        }
    }
}
