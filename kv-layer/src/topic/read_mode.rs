//! Follower reads and point-in-time reads.

use bytes::Bytes;
use model::{AsOf, Entry, KvRow, Reading, Result, time};

use super::{OfPartition, Partitions, Rows, Topic};
use crate::catalog::{LocalPartitions, Needed};
use crate::runtime::yield_sometimes;
use crate::table::TableAsOf;

impl Topic {
    /// The same topic for who only reads, and means this state of it.
    pub fn reading(mut self, reading: Reading) -> Self {
        self.reading = reading;
        // Nobody is asked how much there is.
        self.is_fresh |= reading == Reading::Follower;
        self
    }

    /// The moment that is read, if it is one of the past.
    pub fn past(&self) -> Option<AsOf> {
        match self.reading {
            Reading::AsOf(as_of) => Some(as_of),
            Reading::Newest | Reading::Follower => None,
        }
    }

    /// Looks for its tables.
    pub(super) async fn find_local(&self, needed: Needed<'_>) -> Result<Option<LocalPartitions>> {
        if self.reading == Reading::Follower && !self.tables.open_leaderless(&self.name)? {
            return Ok(None);
        }
        self.tables.find_local(&self.name, needed).await
    }

    /// Refuses who means the past, and is about to read the rows of now.
    pub(super) fn check_present(&self) -> Result<()> {
        match self.past() {
            Some(_) => Err(AsOf::refusal("this operation does not support as_of".to_owned())),
            None => Ok(()),
        }
    }

    /// The tables, once they have all that anybody can have been told of.
    pub(crate) async fn caught_up(&self) -> Result<Partitions> {
        let tables = self.tables().await?.unwrap_or_default();
        self.all_fresh(&tables).await?;
        Ok(tables)
    }

    /// The row that a key had, and its table then.
    async fn found(&self, as_of: AsOf, key: &[u8]) -> Result<Option<(KvRow, TableAsOf)>> {
        yield_sometimes().await;
        let Some(tables) = self.local(Needed::Key(key)).await? else {
            return Ok(None);
        };
        let key = Bytes::copy_from_slice(&tables.stored(key)?);
        let (partition, table) = tables.of_key(&key)?;
        self.fresh(table, &key).await?;
        let then = table.then(as_of).await?;
        let row = then.get(&key).await?;
        Ok(row.map(|row| (table.shown(row).of(partition), then)))
    }

    pub(super) async fn past_get(&self, as_of: AsOf, key: &[u8]) -> Result<Option<KvRow>> {
        Ok(self.found(as_of, key).await?.map(|(row, _)| row))
    }

    pub(super) async fn past_get_many(&self, as_of: AsOf, keys: Vec<Vec<u8>>) -> Result<Vec<Option<KvRow>>> {
        let mut rows = Vec::with_capacity(keys.len());
        for key in keys {
            rows.push(self.past_get(as_of, &key).await?);
        }
        Ok(rows)
    }

    pub(super) async fn past_entry(&self, as_of: AsOf, key: &[u8]) -> Result<Option<Entry>> {
        let Some((row, then)) = self.found(as_of, key).await? else {
            return Ok(None);
        };
        Ok(Some(Entry {
            written: time(then.written_ms(row.revision.offset)?),
            key: row.key,
            value: row.value,
            revision: row.revision,
            expires: row.expires,
        }))
    }

    pub(super) async fn past_len(&self, as_of: AsOf) -> Result<u64> {
        let mut rows = 0;
        for table in self.caught_up().await?.iter() {
            rows += table.then(as_of).await?.len().await?;
        }
        Ok(rows)
    }

    pub(super) async fn past_walk(&self, as_of: AsOf, prefix: &[u8], behind: Option<&[u8]>) -> Result<Rows> {
        let mut partitions: Vec<(i32, OfPartition)> = Vec::new();
        for table in self.caught_up().await?.iter() {
            let rows = table.then(as_of).await?.walk(prefix, behind).await?;
            partitions.push((table.number(), Box::new(rows) as _));
        }
        let keys = self.key_format().await?;
        Ok(Rows::new(partitions, true).sorted_as(keys))
    }
}
