//! Writes with ids, and the outcomes of their earlier attempts.

use std::collections::BTreeMap;

use bytes::Bytes;
use model::{Error, Result};
use storage::journal::GroupId;

use super::Topic;
use crate::catalog::NeededPartitions;
use crate::store::{EarlierAttempt, WriteId};

impl Topic {
    /// Sets the idempotency ids for one attempt, in the order of its writes. If another attempt has applied one of the
    /// writes, that write and those submitted with it fail with [`WriteId::overtaken`].
    pub fn with_ids(mut self, ids: Vec<WriteId>) -> Self {
        self.ids = (ids.into(), 0);
        self
    }

    /// A handle that skips the ids of the first `writes` writes.
    pub fn behind(&self, writes: usize) -> Self {
        let mut topic = self.clone();
        topic.ids.1 += writes;
        topic
    }

    /// The idempotency ids of the writes, or empty.
    pub fn ids(&self) -> &[WriteId] {
        self.ids.0.get(self.ids.1..).unwrap_or_default()
    }

    /// The partition and outcome of any earlier attempt of each write. `keys` are in the order of the ids.
    pub async fn earlier(&self, keys: &[Bytes]) -> Result<Vec<Option<(i32, EarlierAttempt)>>> {
        let mut found = vec![None; keys.len()];
        if keys.is_empty() || !self.exists().await? {
            return Ok(found);
        }
        let Some((topic_id, layout)) = self.tables.layout_of(&self.name)? else {
            return Ok(found);
        };
        let mut by_partition: BTreeMap<i32, (Vec<usize>, Vec<_>)> = BTreeMap::new();
        for (index, (key, write_id)) in keys.iter().zip(self.ids()).enumerate() {
            // An invalid key cannot have been written.
            if let Ok(key) = layout.keys.stored(key) {
                let (indexes, writes) = by_partition.entry(layout.partition(&key)).or_default();
                indexes.push(index);
                writes.push((Bytes::copy_from_slice(&key), *write_id));
            }
        }
        for (partition, (indexes, writes)) in by_partition {
            let id = GroupId { topic_id, partition };
            let attempts = match self.is_distributed {
                true => self.tables.cluster()?.fetch_earlier_attempts(id, writes).await?,
                false => match self.local_partitions(NeededPartitions::Keys(keys)).await? {
                    Some(local) if local.layout == layout => local.get(partition)?.earlier_attempts(&writes).await?,
                    Some(_) => {
                        return Err(Error::Unavailable(format!(
                            "table {} was just redefined: retry",
                            self.name
                        )));
                    }
                    None => continue,
                },
            };
            for (index, earlier) in indexes.into_iter().zip(attempts) {
                found[index] = earlier.map(|earlier| (partition, earlier));
            }
        }
        Ok(found)
    }
}
