//! An in-memory `Source`. Table lookups use the filtering and sorting of the `model` crate.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use async_trait::async_trait;
use futures_util::{StreamExt, stream};
use model::columns::Columns;
use model::{Filter, Find, Index, KeyFormat, Ranking};

use sql::{At, Chunks, Fault, Record, Result, Source, Topic, Wanted};

/// The user may describe `SECRET` but not read it. Reading `BROKEN` panics.
pub(super) const SECRET: &str = "secret";
pub(super) const BROKEN: &str = "broken";

#[derive(Default, Clone)]
pub(super) struct Memory {
    topics: Vec<(Topic, Vec<Record>)>,
    /// The number of table rows returned to scans, excluding schema samples.
    pub(super) rows_read: Arc<AtomicUsize>,
    /// The number of reads of tables: for samples, and for scans.
    pub(super) requests: Arc<[AtomicUsize; 2]>,
    declared: HashMap<u128, Arc<Columns>>,
    registered: HashMap<u128, Arc<Columns>>,
    version: u64,
}

impl Memory {
    /// Adds a table whose keys are `k0`, `k1` and so on.
    pub(super) fn table<T: ToString>(self, name: &str, indexes: &str, values: impl IntoIterator<Item = T>) -> Self {
        let row = |(at, value): (usize, T)| Record::row(format!("k{at}").into(), value.to_string().into());
        self.with(name, Some(indexes), values.into_iter().enumerate().map(row).collect())
    }

    pub(super) fn with(mut self, name: &str, indexes: Option<&str>, records: Vec<Record>) -> Self {
        let topic = Topic {
            name: name.to_owned(),
            id: rand::random(),
            partitions: records.iter().map(|it| it.partition + 1).max().unwrap_or(1),
            is_table: indexes.is_some(),
            has_json_rows: indexes.is_some()
                && records
                    .iter()
                    .all(|it| it.value.as_deref().is_some_and(model::json::is_object)),
            indexes: Index::list(indexes.unwrap_or_default()).unwrap(),
        };
        self.topics.push((topic, records));
        self
    }

    /// Declares the columns of the topic that was added last.
    pub(super) fn declare(mut self, columns: &str) -> Self {
        self.declared
            .insert(self.topics.last().unwrap().0.id, Arc::new(columns.parse().unwrap()));
        self
    }

    /// Moves all declarations to the schema registry.
    pub(super) fn in_registry(mut self) -> Self {
        self.registered = std::mem::take(&mut self.declared);
        self
    }

    /// The same topics, after a write to the first table.
    pub(super) fn put(&self, key: &str, value: &str) -> Arc<Self> {
        let (mut next, row) = (
            self.clone(),
            Record::row(key.to_owned().into(), value.to_owned().into()),
        );
        next.topics[0].1.retain(|it| it.key != row.key);
        next.topics[0].1.push(row);
        next.version += 1;
        Arc::new(next)
    }

    fn records(&self, topic: &Topic) -> &[Record] {
        &self.topics.iter().find(|(it, _)| it.id == topic.id).unwrap().1
    }
}

fn find_rows(rows: &[Record], find: &Find) -> Vec<Record> {
    let (filter, ranking) = (
        Filter::new(&find.condition),
        Ranking::new(find.order.clone(), KeyFormat::default()),
    );
    let rank = |row: &Record| {
        ranking
            .rank(row.key.as_ref().unwrap(), row.value.as_ref().unwrap())
            .unwrap()
    };
    let after = find.after.as_ref().map(|after| ranking.rank_of(after).unwrap());
    let matches = |row: &&Record| {
        find.key
            .as_ref()
            .is_none_or(|key| row.key.as_deref() == Some(key.as_slice()))
            && filter.holds(row.value.as_ref().unwrap()).unwrap()
            && after
                .as_ref()
                .is_none_or(|after| ranking.compare(&rank(row), after).is_gt())
    };
    let mut rows: Vec<_> = rows.iter().filter(matches).cloned().collect();
    if !find.order.is_empty() {
        rows.sort_by(|one, other| ranking.compare(&rank(one), &rank(other)));
    }
    rows.truncate(find.limit.unwrap_or(usize::MAX));
    rows
}

#[async_trait]
impl Source for Memory {
    fn user(&self) -> String {
        "ana".to_owned()
    }

    async fn admit(&self) -> Result<()> {
        Ok(())
    }

    fn topics(&self) -> Vec<Topic> {
        self.topics.iter().map(|(topic, _)| topic.clone()).collect()
    }

    async fn topic(&self, name: &str) -> Result<Option<Topic>> {
        Ok(self.topics().into_iter().find(|topic| topic.name == name))
    }

    fn may_read(&self, name: &str, _: bool) -> Result<()> {
        if name == SECRET {
            Err(Fault::Denied.because(name))
        } else {
            Ok(())
        }
    }

    async fn offsets(&self, topic: &Topic, at: At) -> Result<Vec<i64>> {
        let of = |partition| {
            let mut records = self.records(topic).iter().filter(|it| it.partition == partition);
            match at {
                At::Beginning => 0,
                At::End => records.next_back().map_or(0, |last| last.offset + 1),
                At::Time(time) => records.find(|it| it.timestamp >= time).map_or(i64::MAX, |it| it.offset),
            }
        };
        Ok((0..topic.partitions).map(of).collect())
    }

    fn declared_columns(&self, topic: &Topic) -> Option<Arc<Columns>> {
        self.declared.get(&topic.id).cloned()
    }

    fn registered_columns(&self, topic: &Topic) -> Option<Arc<Columns>> {
        self.registered.get(&topic.id).cloned()
    }

    async fn row_count(&self, table: &Topic) -> Option<u64> {
        Some(self.records(table).len() as u64)
    }

    async fn version(&self, _: &Topic) -> Option<u64> {
        Some(self.version)
    }

    async fn read(&self, topic: &Topic, wanted: Wanted) -> Result<Chunks> {
        assert!(topic.name != BROKEN && topic.name != SECRET, "{} is read", topic.name);
        let all = self.records(topic);
        let records = match &wanted {
            Wanted::Rows(find) => {
                self.requests[usize::from(find.scan)].fetch_add(1, Relaxed);
                find_rows(
                    all,
                    &find.clone().typed(&self.declared_columns(topic).unwrap_or_default()),
                )
            }
            Wanted::Records(ranges) => {
                let matches = |it: &&Record| {
                    ranges
                        .iter()
                        .any(|(of, range)| *of == it.partition && range.contains(&it.offset))
                };
                all.iter().filter(matches).cloned().collect()
            }
        };
        if matches!(wanted, Wanted::Rows(find) if find.scan) {
            self.rows_read.fetch_add(records.len(), Relaxed);
        }
        let chunks: Vec<_> = records
            .chunks(300)
            .map(|chunk| Ok(chunk.iter().cloned().collect()))
            .collect();
        Ok(stream::iter(chunks).boxed())
    }
}
