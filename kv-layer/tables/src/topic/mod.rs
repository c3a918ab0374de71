//! A table across all its partitions: the API for embedded programs and for the broker's gateways.

mod blocks;
mod bulk_write;
mod columns;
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
mod write;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::try_join_all;
use model::{
    Condition, Entry, Error, FieldPath, From, Index, KeyFormat, KvRow, Lookup, Result, Revision, Values, time,
};
use parking_lot::Mutex;

use crate::catalog::{Definition, LocalPartitions, NeededPartitions, PartitionSet, TableSpec, Tables, partitions_of};
use crate::runtime::{yield_now, yield_sometimes};
use crate::store::{UniqueState, WriteId, expiry_of};
use crate::table::Table;

pub use blocks::Blocks;
pub(crate) use columns::is_in_key;
pub use command_batch::{BatchMark, BatchPause, CommandBatch, LedPartitions, Settling};
pub use declared_indexes::DeclaredIndexes;
pub use distributed::Snapshot;
pub(crate) use rows::PartitionRows;
pub use rows::Rows;
pub use stats::Stats;
pub use transaction::{check_together, commit_all};
pub use watch::{GatheredPlace, Watch};

/// The tables of all partitions of a topic, or of its [subset](Topic::for_partitions).
pub(crate) type Partitions = Arc<[Arc<Table>]>;

/// A handle to a topic that is a table. Cheap to create and clone. The first write creates the topic.
#[derive(Clone, Debug)]
pub struct Topic {
    tables: Arc<Tables>,
    name: Arc<str>,
    /// The definition with which the topic is created. An existing topic gets the missing indexes.
    spec: Arc<TableSpec>,
    declared: Arc<DeclaredIndexes>,
    /// The caller writes only JSON rows.
    only_json: bool,
    /// Whether reads skip the read barrier. See [`Topic::as_of_now`].
    is_fresh: bool,
    /// Whether the handle is for a transaction that spans partitions of a cluster. See [`Topic::apart`].
    is_distributed: bool,
    /// See [`Topic::reading`].
    reading: model::Reading,
    /// The keys to which [`Topic::for_keys`] has limited this handle.
    selected_keys: Option<Arc<[Bytes]>>,
    /// The partitions to which [`Topic::for_partitions`] has limited this handle.
    selected_partitions: Option<Arc<subset::Subset>>,
    /// The partitions whose read barrier [`Topic::as_of_now`] has passed, if the handle had `selected_keys`.
    fresh_partitions: Option<Arc<[i32]>>,
    /// See [`Topic::use_registry_columns`].
    registry_columns: Option<Arc<model::columns::Columns>>,
    cached: Arc<Mutex<Option<Arc<LocalPartitions>>>>,
    /// The tables in which command batches have read uncommitted rows since the last [`Topic::settle_all`].
    dirty_reads: Arc<Mutex<Vec<Arc<LocalPartitions>>>>,
    /// The ids from [`Topic::with_ids`], and how many of them to skip.
    ids: (Arc<[WriteId]>, usize),
}

impl Topic {
    /// Creates a handle. `values` applies if it creates the topic. `indexes` are added on first use.
    pub fn new(tables: Arc<Tables>, name: &str, values: Values, indexes: Vec<Index>) -> Self {
        Topic {
            tables,
            name: name.into(),
            spec: Arc::new(TableSpec {
                indexes,
                ..TableSpec::of(values)
            }),
            declared: Arc::default(),
            only_json: false,
            is_fresh: false,
            is_distributed: false,
            reading: model::Reading::Newest,
            selected_keys: None,
            selected_partitions: None,
            fresh_partitions: None,
            registry_columns: None,
            cached: Arc::default(),
            dirty_reads: Arc::default(),
            ids: (Arc::default(), 0),
        }
    }

    /// Lets the catalog take removed tables out of this handle's cache. Uncommitted rows must then be read only in
    /// [command batches](Topic::turn), which keep their tables for [`Topic::settle_all`].
    pub fn long_lived(self) -> Self {
        self.tables.caches.register(&self.cached);
        self
    }

    /// Sets the key format, which applies if this handle creates the topic.
    pub fn with_keys(mut self, keys: KeyFormat) -> Self {
        Arc::make_mut(&mut self.spec).keys = keys;
        self
    }

    /// Shares with other handles the record of whether the indexes were already created.
    pub fn with_declared_indexes(mut self, given: Arc<DeclaredIndexes>) -> Self {
        self.declared = given;
        self
    }

    /// Makes writes fail if the table has `kv.value=bytes`. For callers that write only JSON.
    pub fn for_json(mut self) -> Self {
        self.only_json = true;
        self
    }

    /// Limits the handle to these keys. [`Topic::exists`], [`Topic::as_of_now`] and [command batches](Topic::turn) then
    /// depend only on their partitions.
    pub fn for_keys(mut self, keys: impl IntoIterator<Item = Bytes>) -> Self {
        self.selected_keys = Some(keys.into_iter().collect());
        self
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    pub async fn exists(&self) -> Result<bool> {
        if self.is_distributed {
            return Ok(self.placement().await?.is_some());
        }
        Ok(self.local_partitions(self.needed_partitions()).await?.is_some())
    }

    /// The maximum size of a row, in bytes.
    pub fn most_bytes(&self) -> usize {
        self.tables.most_bytes(&self.name)
    }

    /// The value format.
    pub fn values(&self) -> Values {
        if self.is_distributed
            && let Ok(Some((_, layout))) = self.tables.layout_of(&self.name)
        {
            return layout.values;
        }
        let found = self.cached.lock();
        found.as_ref().map_or(self.spec.values, |local| local.layout.values)
    }

    /// The row of a key.
    pub async fn get(&self, key: &[u8]) -> Result<Option<KvRow>> {
        if let Some(as_of) = self.past() {
            return Box::pin(self.get_as_of(as_of, key)).await;
        }
        yield_sometimes().await;
        let Some(tables) = self.local_partitions(NeededPartitions::Key(key)).await? else {
            return Ok(None);
        };
        let key = tables.stored_key(key)?;
        let (_, table) = tables.table_for_key(&key)?;
        self.await_readable(table, &key).await?;
        Ok(table.get(&key)?.map(|row| table.to_kv(row)))
    }

    /// Returns the newest version of a row, which may be uncommitted, for a compare-and-set on its revision.
    pub async fn newest(&self, key: &[u8]) -> Result<Option<KvRow>> {
        if self.is_distributed {
            return Box::pin(self.get_distributed(key)).await;
        }
        let Some(tables) = self.local_partitions(NeededPartitions::Key(key)).await? else {
            return Ok(None);
        };
        let key = tables.stored_key(key)?;
        let (_, table) = tables.table_for_key(&key)?;
        // Include the writes that an earlier leader has acknowledged.
        self.read_barrier(table, &key).await?;
        table.await_leadership().await?;
        Ok(table.newest(&key)?.map(|row| table.to_kv(row)))
    }

    /// Whether this key has a row.
    pub async fn has(&self, key: &[u8]) -> Result<bool> {
        if let Some(as_of) = self.past() {
            return Ok(Box::pin(self.get_as_of(as_of, key)).await?.is_some());
        }
        yield_sometimes().await;
        let Some(tables) = self.local_partitions(NeededPartitions::Key(key)).await? else {
            return Ok(false);
        };
        let key = tables.stored_key(key)?;
        let (_, table) = tables.table_for_key(&key)?;
        self.await_readable(table, &key).await?;
        table.has(&key)
    }

    /// The rows of several keys, in the order of `keys`.
    pub async fn get_many<K: AsRef<[u8]>>(&self, keys: impl IntoIterator<Item = K>) -> Result<Vec<Option<KvRow>>> {
        yield_now().await;
        let keys: Vec<K> = keys.into_iter().collect();
        if let Some(as_of) = self.past() {
            let keys = keys.iter().map(|key| key.as_ref().to_vec()).collect();
            return Box::pin(self.get_many_as_of(as_of, keys)).await;
        }
        let tables = match self.cached_partitions(NeededPartitions::All) {
            Some(tables) => Some(tables),
            None => {
                let keys: Vec<_> = keys.iter().map(|key| Bytes::copy_from_slice(key.as_ref())).collect();
                self.local_partitions(NeededPartitions::Keys(&keys)).await?
            }
        };
        let Some(tables) = tables else {
            return Ok(keys.iter().map(|_| None).collect());
        };
        let keys = keys.iter().map(|key| tables.stored_key(key.as_ref()));
        let keys = keys.collect::<Result<Vec<_>>>()?;
        if tables.layout.partitions == 1 && !keys.is_empty() {
            let table = tables.get(0)?;
            self.await_all_readable(std::slice::from_ref(table)).await?;
            let rows = table.get_many(&keys)?.into_iter();
            return Ok(rows.map(|row| row.map(|row| table.to_kv(row))).collect());
        }
        let mut by_partition = BTreeMap::<_, (Vec<_>, Vec<_>)>::new();
        for (index, key) in keys.iter().enumerate() {
            let (indexes, keys) = by_partition.entry(tables.layout.partition(key)).or_default();
            indexes.push(index);
            keys.push(key.as_ref());
        }
        let touched = by_partition.keys().map(|partition| tables.get(*partition).cloned());
        let touched = touched.collect::<Result<Vec<_>>>()?;
        self.await_all_readable(&touched).await?;
        let mut rows: Vec<_> = keys.iter().map(|_| None).collect();
        for (table, (indexes, keys)) in touched.iter().zip(by_partition.into_values()) {
            for (index, row) in indexes.into_iter().zip(table.get_many(&keys)?) {
                rows[index] = row.map(|row| table.to_kv(row));
            }
        }
        Ok(rows)
    }

    /// Returns a row with its write time. Slower than [`Topic::get`].
    pub async fn entry(&self, key: &[u8]) -> Result<Option<Entry>> {
        if let Some(as_of) = self.past() {
            return Box::pin(self.entry_as_of(as_of, key)).await;
        }
        yield_sometimes().await;
        let Some(tables) = self.local_partitions(NeededPartitions::Key(key)).await? else {
            return Ok(None);
        };
        let stored = tables.stored_key(key)?;
        let (partition, table) = tables.table_for_key(&stored)?;
        self.await_readable(table, &stored).await?;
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

    /// The number of rows.
    pub async fn len(&self) -> Result<u64> {
        if let Some(as_of) = self.past() {
            return Box::pin(self.len_as_of(as_of)).await;
        }
        let tables = self.readable_tables().await?;
        tables.iter().map(|table| Ok(table.len()? as u64)).sum()
    }

    pub async fn is_empty(&self) -> Result<bool> {
        self.len().await.map(|len| len == 0)
    }

    /// The rows whose keys start with `prefix` and sort after `after`, in key order.
    pub async fn walk(&self, prefix: &[u8], after: Option<&[u8]>) -> Result<Rows> {
        if let Some(as_of) = self.past() {
            return Box::pin(self.walk_as_of(as_of, prefix, after)).await;
        }
        let (mut partitions, mut keys) = (Vec::new(), KeyFormat::default());
        for table in self.readable_tables().await?.iter() {
            keys.clone_from(&table.layout.keys);
            partitions.push(rows::rows_of(table, table.walk(prefix, after).await?));
        }
        Ok(Rows::new(partitions, true).with_key_order(keys))
    }

    /// Watches the rows whose keys start with `prefix`. Creates the topic if necessary.
    pub async fn watch(&self, from: &From, prefix: &[u8]) -> Result<Watch> {
        let tables = self
            .local_partitions_or_create(NeededPartitions::All)
            .await?
            .all_tables()?;
        // The client's cursor may come from a node that is ahead of this one.
        self.read_barriers(&tables).await?;
        Watch::new(&tables, from, prefix)
    }

    /// As [`Topic::watch`], but returns `None` instead of creating the topic.
    pub async fn watch_existing(&self, from: &From, prefix: &[u8]) -> Result<Option<Watch>> {
        let Some(tables) = self.tables().await? else {
            return Ok(None);
        };
        self.read_barriers(&tables).await?;
        Watch::open(&tables, from, prefix, self.selected_partitions.is_some()).map(Some)
    }

    /// The candidate rows of an index lookup.
    pub(crate) async fn search(&self, index: &Index, lookup: &Lookup, condition: &Condition) -> Result<Rows> {
        let keys = index.record_keys(condition).unwrap_or_default();
        let mut partitions = Vec::new();
        for table in self.readable_tables().await?.iter() {
            partitions.push(rows::rows_of(
                table,
                table.search(index, lookup).await?.with_keys(&keys),
            ));
        }
        Ok(Rows::new(partitions, false))
    }

    /// The last stable offset of each partition.
    pub(crate) async fn stable_offsets(&self) -> Result<Vec<Revision>> {
        let tables = self.tables().await?.unwrap_or_default();
        let offsets = tables.iter().map(|table| Revision {
            partition: table.partition_index(),
            offset: table.last_stable_position().offset,
        });
        Ok(offsets.collect())
    }

    /// A number that grows with every record, and includes all acknowledged writes.
    pub async fn version(&self) -> Result<u64> {
        let tables = self.readable_tables().await?;
        Ok(tables
            .iter()
            .map(|it| it.reader.committed())
            .fold(0, u64::wrapping_add_signed))
    }

    pub async fn key_format(&self) -> Result<KeyFormat> {
        let local = self.local_partitions(NeededPartitions::Keys(&[])).await?;
        Ok(local.map_or_else(|| self.spec.keys.clone(), |local| local.layout.keys.clone()))
    }

    /// Changes the settings of the topic, which need not be a table.
    pub async fn alter(&self, settings: &[(&str, &str)]) -> Result<()> {
        let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        let change = Definition::Alter(settings.iter().map(owned).collect());
        self.tables.change_definition(&self.name, &change).await.map(drop)
    }

    /// Drops an index, and returns whether it existed.
    pub async fn drop_index(&self, index: &Index) -> Result<bool> {
        self.local_partitions(NeededPartitions::Keys(&[])).await?;
        let change = Definition::DropIndex(index.clone());
        self.tables.change_definition(&self.name, &change).await
    }

    /// The table's indexes. Point-in-time reads use none.
    pub fn indexes(&self) -> Vec<Index> {
        if self.past().is_some() {
            return Vec::new();
        }
        self.tables.indexes(&self.name)
    }

    /// Whether an index is being built, and searches wait for it.
    pub fn is_building(&self) -> bool {
        self.cached_tables()
            .is_some_and(|tables| tables.iter().any(|table| table.is_building()))
    }

    /// The name and state of each unique index. Empty if the table is not open.
    pub fn unique_states(&self) -> Vec<(Arc<str>, UniqueState)> {
        if self.indexes().iter().any(Index::is_unique) {
            // The cause of a failed build may have been fixed.
            self.tables.maintain_unique_indexes();
        }
        let tables = self.cached_tables().unwrap_or_default();
        // Partition 0 reports the state of the whole table.
        tables.first().map(|table| table.unique_states()).unwrap_or_default()
    }

    /// The best index for a condition, and the ranges to read.
    pub(crate) fn best_index(&self, condition: &Condition, in_key: &[FieldPath]) -> Option<(Index, Lookup)> {
        let lookups = self.usable_indexes(in_key).into_iter().filter_map(|index| {
            let lookup = index.lookup(condition)?;
            Some((index, lookup))
        });
        lookups.max_by_key(|(index, lookup)| {
            (
                index.names_one(condition),
                index.is_primary_key(),
                lookup.known,
                lookup.fields,
            )
        })
    }

    /// The tables of all partitions, or `None` if the topic does not exist.
    pub(crate) async fn tables(&self) -> Result<Option<Partitions>> {
        let local = self.local_partitions(self.query_scope()).await?;
        local.map(|local| local.select(self.selected_partitions())).transpose()
    }

    /// The partitions on this node, after the needed ones have opened or failed; `None` if the topic does not exist.
    async fn local_partitions(&self, needed: NeededPartitions<'_>) -> Result<Option<Arc<LocalPartitions>>> {
        if let Some(found) = self.cached_partitions(needed) {
            return Ok(Some(found));
        }
        // Boxed, to keep the futures of ordinary reads small.
        let Some(local) = Box::pin(self.open_local_partitions(needed)).await? else {
            return Ok(None);
        };
        if !self.spec.indexes.is_empty() && !self.has_declared_indexes() {
            self.declared
                .set_topic_id(self.tables.define(&self.name, &self.spec).await?);
        }
        Ok(Some(self.cache_partitions(local)))
    }

    /// The partitions needed by an operation that is given no keys.
    fn needed_partitions(&self) -> NeededPartitions<'_> {
        let unscoped = self
            .selected_partitions()
            .map_or(NeededPartitions::Available, |_| self.query_scope());
        self.selected_keys.as_deref().map_or(unscoped, NeededPartitions::Keys)
    }

    /// The partitions needed by a query.
    fn query_scope(&self) -> NeededPartitions<'_> {
        self.selected_partitions().map_or(NeededPartitions::All, |set| {
            NeededPartitions::Partitions(set.partitions())
        })
    }

    fn selected_partitions(&self) -> Option<&PartitionSet> {
        self.selected_partitions.as_ref().map(|subset| &subset.set)
    }

    /// Like [`Topic::tables`], after the read barrier and after all current write locks are released.
    pub(crate) async fn readable_tables(&self) -> Result<Partitions> {
        self.reject_as_of()?;
        let tables = self.tables().await?.unwrap_or_default();
        self.await_all_readable(&tables).await?;
        Ok(tables)
    }

    async fn await_all_readable(&self, tables: &[Arc<Table>]) -> Result<()> {
        if self.reading == model::Reading::Follower {
            return Ok(());
        }
        self.read_barriers(tables).await?;
        for table in tables {
            table.all_released().await?;
        }
        Ok(())
    }

    /// Passes the read barrier once for several reads, which then see at least the current state. Otherwise each read
    /// in a cluster needs its own barrier.
    pub async fn as_of_now(mut self) -> Result<Self> {
        if self.selected_keys.is_none() && !self.is_fresh {
            self.tables
                .wait_for_leaders(&self.name, self.selected_partitions())
                .await?;
        }
        let needed = self
            .selected_keys
            .as_deref()
            .map_or(self.query_scope(), NeededPartitions::Keys);
        let Some(local) = self.local_partitions(needed).await? else {
            return Ok(self);
        };
        let partitions = self
            .selected_keys
            .as_deref()
            .map(|keys| partitions_of(&local.layout, keys));
        let tables: Partitions = match &partitions {
            Some(partitions) => partitions
                .iter()
                .map(|it| local.get(*it).cloned())
                .collect::<Result<_>>()?,
            None => local.select(self.selected_partitions())?,
        };
        if tables.iter().any(|table| table.is_replicated()) {
            match self.past() {
                Some(_) => self.read_barriers(&tables).await?,
                None => self.await_all_readable(&tables).await?,
            }
            self.is_fresh |= partitions.is_none();
            self.fresh_partitions = partitions.map(Into::into);
        }
        Ok(self)
    }

    /// Waits until the table has every acknowledged write, unless [`Topic::as_of_now`] has covered it.
    async fn read_barrier(&self, table: &Table, key: &[u8]) -> Result<()> {
        let is_covered = |partitions: &[i32]| partitions.binary_search(&table.partition.id.partition).is_ok();
        match self.is_fresh || self.fresh_partitions.as_deref().is_some_and(is_covered) {
            true => Ok(()),
            false => table.read_barrier(Some(key)).await,
        }
    }

    /// Like [`Topic::read_barrier`] for several tables, concurrently.
    pub(crate) async fn read_barriers(&self, tables: &[Arc<Table>]) -> Result<()> {
        let shared = tables
            .iter()
            .filter(|table| !self.is_fresh && (table.is_replicated() || table.participant.is_some()));
        try_join_all(shared.map(|table| table.read_barrier(None)))
            .await
            .map(drop)
    }

    async fn await_readable(&self, table: &Table, key: &[u8]) -> Result<()> {
        self.reject_as_of()?;
        if self.reading == model::Reading::Follower {
            return Ok(());
        }
        self.read_barrier(table, key).await?;
        table.released(key).await
    }

    /// As [`Topic::local_partitions`], but creates the topic if it does not exist.
    async fn local_partitions_or_create(&self, needed: NeededPartitions<'_>) -> Result<Arc<LocalPartitions>> {
        if let Some(found) = self.cached_partitions(needed) {
            return Ok(found);
        }
        let spec = TableSpec {
            is_given: self.has_declared_indexes(),
            ..TableSpec::clone(&self.spec)
        };
        self.declared.set_topic_id(self.tables.define(&self.name, &spec).await?);
        let tables = Box::pin(self.tables.open_local_partitions(&self.name, needed)).await?;
        let gone = || Error::Unavailable(format!("table {} was just deleted", self.name));
        let tables = tables.ok_or_else(gone)?;
        Ok(self.cache_partitions(tables))
    }

    /// The tables of all partitions, if they are open.
    fn cached_tables(&self) -> Option<Partitions> {
        self.cached_partitions(self.query_scope())?
            .select(self.selected_partitions())
            .ok()
    }

    pub(crate) fn cached_partitions(&self, needed: NeededPartitions<'_>) -> Option<Arc<LocalPartitions>> {
        let found = self.cached.lock().clone();
        found.filter(|local| local.can_serve(needed))
    }

    fn cache_partitions(&self, local: LocalPartitions) -> Arc<LocalPartitions> {
        let local = Arc::new(local);
        *self.cached.lock() = Some(local.clone());
        local
    }
}
