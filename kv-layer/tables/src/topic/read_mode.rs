//! Follower reads and point-in-time reads.

use bytes::Bytes;
use model::{AsOf, Entry, KvRow, Reading, Result, time};

use super::{PartitionRows, Partitions, Rows, Topic};
use crate::catalog::{LocalPartitions, NeededPartitions};
use crate::runtime::yield_sometimes;
use crate::table::TableAsOf;

impl Topic {
    /// Sets the read mode of a handle that only reads.
    pub fn reading(mut self, reading: Reading) -> Self {
        self.reading = reading;
        // Follower reads skip the read barrier.
        self.is_fresh |= reading == Reading::Follower;
        self
    }

    /// The point in time to read, if any.
    pub fn past(&self) -> Option<AsOf> {
        match self.reading {
            Reading::AsOf(as_of) => Some(as_of),
            Reading::Newest | Reading::Follower => None,
        }
    }

    /// Opens the local partitions. A follower read does not wait for their leaders.
    pub(super) async fn open_local_partitions(&self, needed: NeededPartitions<'_>) -> Result<Option<LocalPartitions>> {
        if self.reading == Reading::Follower && !self.tables.open_leaderless(&self.name)? {
            return Ok(None);
        }
        self.tables.open_local_partitions(&self.name, needed).await
    }

    /// Rejects `as_of` for an operation that reads only current rows.
    pub(super) fn reject_as_of(&self) -> Result<()> {
        match self.past() {
            Some(_) => Err(AsOf::refusal("this operation does not support as_of".to_owned())),
            None => Ok(()),
        }
    }

    /// Returns the tables after they have every acknowledged write.
    pub(crate) async fn caught_up_tables(&self) -> Result<Partitions> {
        let tables = self.tables().await?.unwrap_or_default();
        self.read_barriers(&tables).await?;
        Ok(tables)
    }

    /// A key's row at a point in time, with the snapshot that it was read from.
    async fn lookup_as_of(&self, as_of: AsOf, key: &[u8]) -> Result<Option<(KvRow, TableAsOf)>> {
        yield_sometimes().await;
        let Some(tables) = self.local_partitions(NeededPartitions::Key(key)).await? else {
            return Ok(None);
        };
        let key = Bytes::copy_from_slice(&tables.stored_key(key)?);
        let (_, table) = tables.table_for_key(&key)?;
        self.read_barrier(table, &key).await?;
        let snapshot = table.snapshot_at(as_of).await?;
        let row = snapshot.get(&key).await?;
        Ok(row.map(|row| (table.to_kv(row), snapshot)))
    }

    pub(super) async fn get_as_of(&self, as_of: AsOf, key: &[u8]) -> Result<Option<KvRow>> {
        Ok(self.lookup_as_of(as_of, key).await?.map(|(row, _)| row))
    }

    pub(super) async fn get_many_as_of(&self, as_of: AsOf, keys: Vec<Vec<u8>>) -> Result<Vec<Option<KvRow>>> {
        let mut rows = Vec::with_capacity(keys.len());
        for key in keys {
            rows.push(self.get_as_of(as_of, &key).await?);
        }
        Ok(rows)
    }

    pub(super) async fn entry_as_of(&self, as_of: AsOf, key: &[u8]) -> Result<Option<Entry>> {
        let Some((row, snapshot)) = self.lookup_as_of(as_of, key).await? else {
            return Ok(None);
        };
        Ok(Some(Entry {
            written: time(snapshot.written_ms(row.revision.offset)?),
            key: row.key,
            value: row.value,
            revision: row.revision,
            expires: row.expires,
        }))
    }

    pub(super) async fn len_as_of(&self, as_of: AsOf) -> Result<u64> {
        let mut rows = 0;
        for table in self.caught_up_tables().await?.iter() {
            rows += table.snapshot_at(as_of).await?.len().await?;
        }
        Ok(rows)
    }

    pub(super) async fn walk_as_of(&self, as_of: AsOf, prefix: &[u8], after: Option<&[u8]>) -> Result<Rows> {
        let mut partitions: Vec<(i32, PartitionRows)> = Vec::new();
        for table in self.caught_up_tables().await?.iter() {
            let rows = table.snapshot_at(as_of).await?.walk(prefix, after).await?;
            partitions.push((table.partition_index(), Box::new(rows) as _));
        }
        let keys = self.key_format().await?;
        Ok(Rows::new(partitions, true).with_key_order(keys))
    }
}
