//! The rows of a topic, in whichever partition they lie: what embedded programs and the doors of a broker ask for.

mod blocks;
mod bulk_write;
mod command_batch;
mod declared_indexes;
mod distributed;
mod idempotency;
mod read_mode;
mod rows;
mod schema;
mod stats;
mod subset;
mod transaction;
mod watch;
mod watch_cursor;
mod write;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::try_join_all;
use model::{
    Condition, Entry, Error, FieldPath, From, Index, KeyFormat, KvRow, Lookup, Result, Revision, Values, time,
};
use parking_lot::Mutex;

use crate::catalog::{Definition, LocalPartitions, Needed, PartitionSet, TableSpec, Tables, partitions_of};
use crate::runtime::{yield_now, yield_sometimes};
use crate::store::{UniqueState, WriteId, expiry_of};
use crate::table::Table;

pub use blocks::Blocks;
pub use command_batch::{BatchMark, BatchPause, CommandBatch, LedPartitions, Settling};
pub use declared_indexes::DeclaredIndexes;
pub use distributed::Snapshot;
pub(crate) use rows::OfPartition;
pub use rows::Rows;
pub use stats::Stats;
pub use transaction::{check_together, commit_all};
pub use watch::{GatheredPlace, Watch};

/// The tables of all partitions of a topic, or of its [subset](Topic::for_partitions).
pub(crate) type Partitions = Arc<[Arc<Table>]>;

/// A topic that is a table. Cheap to make and to clone; the topic itself is made at the first write.
#[derive(Clone, Debug)]
pub struct Topic {
    tables: Arc<Tables>,
    name: Arc<str>,
    /// What it is where it is made here. It gets the indexes if it lacks them.
    wanted: Arc<TableSpec>,
    given: Arc<DeclaredIndexes>,
    /// Whoever writes here has rows of JSON alone.
    only_json: bool,
    /// See [`Topic::as_of_now`].
    is_fresh: bool,
    /// See [`Topic::apart`].
    is_distributed: bool,
    /// See [`Topic::reading`].
    reading: model::Reading,
    /// See [`Topic::for_keys`].
    scope: Option<Arc<[Bytes]>>,
    /// See [`Topic::for_partitions`].
    subset: Option<Arc<subset::Subset>>,
    /// The partitions that [`Topic::as_of_now`] has covered, if it had a scope.
    fresh_partitions: Option<Arc<[i32]>>,
    found: Arc<Mutex<Option<Arc<LocalPartitions>>>>,
    /// The tables in which turns have seen uncommitted rows since the last [`Topic::settle_all`].
    unsettled: Arc<Mutex<Vec<Arc<LocalPartitions>>>>,
    /// See [`Topic::with_ids`]; and how many of them are behind it.
    ids: (Arc<[WriteId]>, usize),
}

impl Topic {
    /// The topic of this name. `values`: what is in it, where it is made here. It gets `indexes` when it is first used.
    pub fn new(tables: Arc<Tables>, name: &str, values: Values, indexes: Vec<Index>) -> Self {
        Topic {
            tables,
            name: name.into(),
            wanted: Arc::new(TableSpec {
                indexes,
                ..TableSpec::of(values)
            }),
            given: Arc::default(),
            only_json: false,
            is_fresh: false,
            is_distributed: false,
            reading: model::Reading::Newest,
            scope: None,
            subset: None,
            fresh_partitions: None,
            found: Arc::default(),
            unsettled: Arc::default(),
            ids: (Arc::default(), 0),
        }
    }

    /// The same with other keys, where it is made here.
    pub fn with_keys(mut self, keys: KeyFormat) -> Self {
        Arc::make_mut(&mut self.wanted).keys = keys;
        self
    }

    /// The same for who shares with others whether the topic has had its indexes.
    pub fn with_given(mut self, given: Arc<DeclaredIndexes>) -> Self {
        self.given = given;
        self
    }

    /// The same for who writes JSON alone: a table of bytes is refused.
    pub fn for_json(mut self) -> Self {
        self.only_json = true;
        self
    }

    /// The same topic for a request that uses only these keys. [`Topic::exists`], [`Topic::as_of_now`] and [turns](Topic::turn) then
    /// depend on their partitions alone.
    pub fn for_keys(mut self, keys: impl IntoIterator<Item = Bytes>) -> Self {
        self.scope = Some(keys.into_iter().collect());
        self
    }

    /// Its name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Whether the topic exists.
    pub async fn exists(&self) -> Result<bool> {
        if self.is_distributed {
            return Ok(self.placed().await?.is_some());
        }
        Ok(self.local(self.needed()).await?.is_some())
    }

    /// The most bytes that a row of it may have.
    pub fn most_bytes(&self) -> usize {
        self.tables.most_bytes(&self.name)
    }

    /// What its values are.
    pub fn values(&self) -> Values {
        if self.is_distributed
            && let Ok(Some((_, layout))) = self.tables.layout_of(&self.name)
        {
            return layout.values;
        }
        let found = self.found.lock();
        found.as_ref().map_or(self.wanted.values, |local| local.layout.values)
    }

    /// The row of a key.
    pub async fn get(&self, key: &[u8]) -> Result<Option<KvRow>> {
        if let Some(as_of) = self.past() {
            return Box::pin(self.past_get(as_of, key)).await;
        }
        yield_sometimes().await;
        let Some(tables) = self.local(Needed::Key(key)).await? else {
            return Ok(None);
        };
        let key = tables.stored(key)?;
        let (partition, table) = tables.of_key(&key)?;
        self.readable(table, &key).await?;
        Ok(table.get(&key)?.map(|row| table.shown(row).of(partition)))
    }

    /// The row of a key as it will be when all is committed that is under way: for who changes it at that revision.
    pub async fn newest(&self, key: &[u8]) -> Result<Option<KvRow>> {
        if self.is_distributed {
            return Box::pin(self.get_distributed(key)).await;
        }
        let Some(tables) = self.local(Needed::Key(key)).await? else {
            return Ok(None);
        };
        let key = tables.stored(key)?;
        let (partition, table) = tables.of_key(&key)?;
        // What another leader has answered before is in it.
        self.fresh(table, &key).await?;
        table.await_leadership().await?;
        Ok(table.newest(&key)?.map(|row| table.shown(row).of(partition)))
    }

    /// Whether there is a row of this key.
    pub async fn has(&self, key: &[u8]) -> Result<bool> {
        if let Some(as_of) = self.past() {
            return Ok(Box::pin(self.past_get(as_of, key)).await?.is_some());
        }
        yield_sometimes().await;
        let Some(tables) = self.local(Needed::Key(key)).await? else {
            return Ok(false);
        };
        let key = tables.stored(key)?;
        let (_, table) = tables.of_key(&key)?;
        self.readable(table, &key).await?;
        table.has(&key)
    }

    /// The rows of several keys, in their order.
    pub async fn get_many<K: AsRef<[u8]>>(&self, keys: impl IntoIterator<Item = K>) -> Result<Vec<Option<KvRow>>> {
        yield_now().await;
        let keys: Vec<K> = keys.into_iter().collect();
        if let Some(as_of) = self.past() {
            let keys = keys.iter().map(|key| key.as_ref().to_vec()).collect();
            return Box::pin(self.past_get_many(as_of, keys)).await;
        }
        let tables = match self.cached(Needed::All) {
            Some(tables) => Some(tables),
            None => {
                let keys: Vec<_> = keys.iter().map(|key| Bytes::copy_from_slice(key.as_ref())).collect();
                self.local(Needed::Keys(&keys)).await?
            }
        };
        let Some(tables) = tables else {
            return Ok(keys.iter().map(|_| None).collect());
        };
        let keys = keys.iter().map(|key| tables.stored(key.as_ref()));
        let keys = keys.collect::<Result<Vec<_>>>()?;
        if tables.layout.partitions == 1 && !keys.is_empty() {
            let table = tables.get(0)?;
            self.all_readable(std::slice::from_ref(table)).await?;
            let rows = table.get_many(&keys)?.into_iter();
            return Ok(rows.map(|row| row.map(|row| table.shown(row).of(0))).collect());
        }
        let mut of_partitions = BTreeMap::<_, (Vec<_>, Vec<_>)>::new();
        for (place, key) in keys.iter().enumerate() {
            let (places, keys) = of_partitions.entry(tables.layout.partition(key)).or_default();
            places.push(place);
            keys.push(key.as_ref());
        }
        let touched = of_partitions.keys().map(|partition| tables.get(*partition).cloned());
        let touched = touched.collect::<Result<Vec<_>>>()?;
        self.all_readable(&touched).await?;
        let mut rows: Vec<_> = keys.iter().map(|_| None).collect();
        for (table, (partition, (places, keys))) in touched.iter().zip(of_partitions) {
            for (place, row) in places.into_iter().zip(table.get_many(&keys)?) {
                rows[place] = row.map(|row| table.shown(row).of(partition));
            }
        }
        Ok(rows)
    }

    /// The row of a key with the time of its writing. It costs more than [`Topic::get`].
    pub async fn entry(&self, key: &[u8]) -> Result<Option<Entry>> {
        if let Some(as_of) = self.past() {
            return Box::pin(self.past_entry(as_of, key)).await;
        }
        yield_sometimes().await;
        let Some(tables) = self.local(Needed::Key(key)).await? else {
            return Ok(None);
        };
        let stored = tables.stored(key)?;
        let (partition, table) = tables.of_key(&stored)?;
        self.readable(table, &stored).await?;
        Ok(table.record(&stored)?.map(|record| Entry {
            key: Bytes::copy_from_slice(key),
            value: record.value.as_deref().map(Bytes::copy_from_slice).unwrap_or_default(),
            revision: Revision {
                partition,
                offset: record.offset,
            },
            written: time(record.timestamp),
            expires: expiry_of(&record).map(time),
        }))
    }

    /// How many rows there are.
    pub async fn len(&self) -> Result<u64> {
        if let Some(as_of) = self.past() {
            return Box::pin(self.past_len(as_of)).await;
        }
        let tables = self.tables_released().await?;
        tables.iter().map(|table| Ok(table.len()? as u64)).sum()
    }

    /// Whether there are no rows.
    pub async fn is_empty(&self) -> Result<bool> {
        self.len().await.map(|len| len == 0)
    }

    /// The rows whose keys begin with `prefix`, in the order of their keys, from the one behind `behind` on.
    pub async fn walk(&self, prefix: &[u8], behind: Option<&[u8]>) -> Result<Rows> {
        if let Some(as_of) = self.past() {
            return Box::pin(self.past_walk(as_of, prefix, behind)).await;
        }
        let (mut partitions, mut keys): (Vec<(i32, OfPartition)>, _) = (Vec::new(), KeyFormat::default());
        for table in self.tables_released().await?.iter() {
            keys.clone_from(&table.layout.keys);
            partitions.push((
                table.number(),
                Box::new(table.all_shown(table.walk(prefix, behind).await?)),
            ));
        }
        Ok(Rows::new(partitions, true).sorted_as(keys))
    }

    /// Watches the rows whose keys begin with `prefix`. A topic that does not exist is made.
    pub async fn watch(&self, from: &From, prefix: &[u8]) -> Result<Watch> {
        let tables = self.local_to_write(Needed::All).await?.all()?;
        // He may have heard from another node what this one does not know yet.
        self.all_fresh(&tables).await?;
        Watch::new(&tables, from, prefix)
    }

    /// As [`Topic::watch`], but returns `None` instead of creating the topic.
    pub async fn watch_existing(&self, from: &From, prefix: &[u8]) -> Result<Option<Watch>> {
        let Some(tables) = self.tables().await? else {
            return Ok(None);
        };
        self.all_fresh(&tables).await?;
        Watch::open(&tables, from, prefix, self.subset.is_some()).map(Some)
    }

    /// The rows that an index names.
    pub(crate) async fn search(&self, index: &Index, lookup: &Lookup) -> Result<Rows> {
        let mut partitions: Vec<(i32, OfPartition)> = Vec::new();
        for table in self.tables_released().await?.iter() {
            partitions.push((
                table.number(),
                Box::new(table.all_shown(table.search(index, lookup).await?)),
            ));
        }
        Ok(Rows::new(partitions, false))
    }

    /// For each partition the place of the first record that may come from now on.
    pub(crate) async fn ends(&self) -> Result<Vec<Revision>> {
        let tables = self.tables().await?.unwrap_or_default();
        let ends = tables.iter().map(|table| Revision {
            partition: table.number(),
            offset: table.stable().offset,
        });
        Ok(ends.collect())
    }

    /// What its keys are.
    pub async fn key_format(&self) -> Result<KeyFormat> {
        let local = self.local(Needed::Keys(&[])).await?;
        Ok(local.map_or_else(|| self.wanted.keys.clone(), |local| local.layout.keys.clone()))
    }

    /// Gives the topic other settings, whether it is a table or not.
    pub async fn alter(&self, settings: &[(&str, &str)]) -> Result<()> {
        let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        let change = Definition::Alter(settings.iter().map(owned).collect());
        self.tables.change(&self.name, &change).await.map(drop)
    }

    /// Takes an index away; whether it had it.
    pub async fn drop_index(&self, index: &Index) -> Result<bool> {
        self.local(Needed::Keys(&[])).await?;
        let change = Definition::DropIndex(index.clone());
        self.tables.change(&self.name, &change).await
    }

    /// Its indexes. The past has none.
    pub fn indexes(&self) -> Vec<Index> {
        if self.past().is_some() {
            return Vec::new();
        }
        self.tables.indexes(&self.name)
    }

    /// Whether an index is being built, and searches wait for it.
    pub fn is_building(&self) -> bool {
        self.known()
            .is_some_and(|tables| tables.iter().any(|table| table.is_building()))
    }

    /// How its unique indexes stand, each with its fields. None where the table is not open.
    pub fn unique_states(&self) -> Vec<(Arc<str>, UniqueState)> {
        if self.indexes().iter().any(Index::is_unique) {
            // What has kept one from its force may be gone.
            self.tables.maintain_unique();
        }
        let tables = self.known().unwrap_or_default();
        // The first partition speaks for all.
        tables.first().map(|table| table.unique_states()).unwrap_or_default()
    }

    /// The index that serves a condition best, and where in it the rows lie.
    pub(crate) fn lookup(&self, condition: &Condition, in_key: &[FieldPath]) -> Option<(Index, Lookup)> {
        let has_all = |index: &Index| !index.fields().iter().any(|field| in_key.contains(field));
        let lookups = self.indexes().into_iter().filter(has_all).filter_map(|index| {
            let lookup = index.lookup(condition)?;
            Some((index, lookup))
        });
        lookups.max_by_key(|(index, lookup)| (index.names_one(condition), lookup.known, lookup.fields))
    }

    /// The tables of all partitions; `None` where the topic does not exist.
    pub(crate) async fn tables(&self) -> Result<Option<Partitions>> {
        let local = self.local(self.whole()).await?;
        local.map(|local| local.select(self.set())).transpose()
    }

    /// The partitions on this node, after the needed ones have opened or failed; `None` if the topic does not exist.
    async fn local(&self, needed: Needed<'_>) -> Result<Option<Arc<LocalPartitions>>> {
        if let Some(found) = self.cached(needed) {
            return Ok(Some(found));
        }
        // Boxed, so that it takes no room in the future of each read.
        let Some(local) = Box::pin(self.find_local(needed)).await? else {
            return Ok(None);
        };
        if !self.wanted.indexes.is_empty() && !self.is_given() {
            self.given.note(self.tables.define(&self.name, &self.wanted).await?);
        }
        Ok(Some(self.remember(local)))
    }

    /// What an operation needs that is given no keys.
    fn needed(&self) -> Needed<'_> {
        let unscoped = self.set().map_or(Needed::Available, |_| self.whole());
        self.scope.as_deref().map_or(unscoped, Needed::Keys)
    }

    /// What a query needs.
    fn whole(&self) -> Needed<'_> {
        self.set()
            .map_or(Needed::All, |set| Needed::Partitions(set.partitions()))
    }

    fn set(&self) -> Option<&PartitionSet> {
        self.subset.as_ref().map(|subset| &subset.set)
    }

    /// The same as [`Topic::tables`] for who reads many rows: no commit is about to write any that it had begun with before.
    pub(crate) async fn tables_released(&self) -> Result<Partitions> {
        self.check_present()?;
        let tables = self.tables().await?.unwrap_or_default();
        self.all_readable(&tables).await?;
        Ok(tables)
    }

    async fn all_readable(&self, tables: &[Arc<Table>]) -> Result<()> {
        if self.reading == model::Reading::Follower {
            return Ok(());
        }
        self.all_fresh(tables).await?;
        for table in tables {
            table.all_released().await?;
        }
        Ok(())
    }

    /// The same topic for who reads several times: what he is told is of now or later. In a cluster each reading else asks anew how much
    /// there is.
    pub async fn as_of_now(mut self) -> Result<Self> {
        if self.scope.is_none() && !self.is_fresh {
            self.tables.wait_for_leaders(&self.name, self.set()).await?;
        }
        let needed = self.scope.as_deref().map_or(self.whole(), Needed::Keys);
        let Some(local) = self.local(needed).await? else {
            return Ok(self);
        };
        let partitions = self.scope.as_deref().map(|keys| partitions_of(&local.layout, keys));
        let tables: Partitions = match &partitions {
            Some(partitions) => partitions
                .iter()
                .map(|it| local.get(*it).cloned())
                .collect::<Result<_>>()?,
            None => local.select(self.set())?,
        };
        if tables.iter().any(|table| table.has_company()) {
            match self.past() {
                Some(_) => self.all_fresh(&tables).await?,
                None => self.all_readable(&tables).await?,
            }
            self.is_fresh |= partitions.is_none();
            self.fresh_partitions = partitions.map(Into::into);
        }
        Ok(self)
    }

    /// Waits until a table has all that anybody can have been told of.
    async fn fresh(&self, table: &Table, key: &[u8]) -> Result<()> {
        let is_covered = |partitions: &[i32]| partitions.binary_search(&table.partition.id.partition).is_ok();
        match self.is_fresh || self.fresh_partitions.as_deref().is_some_and(is_covered) {
            true => Ok(()),
            false => table.current(Some(key)).await,
        }
    }

    /// The same of all tables of the topic, at the same time.
    pub(crate) async fn all_fresh(&self, tables: &[Arc<Table>]) -> Result<()> {
        let shared = tables
            .iter()
            .filter(|table| !self.is_fresh && (table.has_company() || table.participant.is_some()));
        try_join_all(shared.map(|table| table.current(None))).await.map(drop)
    }

    async fn readable(&self, table: &Table, key: &[u8]) -> Result<()> {
        self.check_present()?;
        if self.reading == model::Reading::Follower {
            return Ok(());
        }
        self.fresh(table, key).await?;
        table.released(key).await
    }

    /// As [`Topic::local`], but creates the topic if it does not exist.
    async fn local_to_write(&self, needed: Needed<'_>) -> Result<Arc<LocalPartitions>> {
        if let Some(found) = self.cached(needed) {
            return Ok(found);
        }
        let made = TableSpec {
            is_given: self.is_given(),
            ..TableSpec::clone(&self.wanted)
        };
        self.given.note(self.tables.define(&self.name, &made).await?);
        let tables = Box::pin(self.tables.find_local(&self.name, needed)).await?;
        let gone = || Error::Unavailable(format!("table {} was just deleted", self.name));
        let tables = tables.ok_or_else(gone)?;
        Ok(self.remember(tables))
    }

    /// The tables of all partitions, if they are open.
    fn known(&self) -> Option<Partitions> {
        self.cached(self.whole())?.select(self.set()).ok()
    }

    fn cached(&self, needed: Needed<'_>) -> Option<Arc<LocalPartitions>> {
        let found = self.found.lock().clone();
        found.filter(|local| local.serves(needed))
    }

    fn remember(&self, local: LocalPartitions) -> Arc<LocalPartitions> {
        let local = Arc::new(local);
        *self.found.lock() = Some(local.clone());
        local
    }
}
