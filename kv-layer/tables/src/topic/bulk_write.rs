//! Many independent writes in one call.

use std::collections::BTreeMap;

use bytes::Bytes;
use model::{Result, Revision, RowWrite};

use super::{Topic, write};
use crate::catalog::NeededPartitions;
use crate::store::{Outcome, Write};

/// The result of a write: its revision, or `None` if there was nothing to delete.
pub(crate) type WriteResult = Result<Option<Revision>>;

impl Topic {
    /// Writes rows in order, and returns the result of each. The writes are independent, but share batches and syncs.
    pub async fn write_each(&self, rows: Vec<RowWrite>) -> Result<Vec<WriteResult>> {
        let keys: Vec<_> = rows.iter().map(|row| row.key.clone()).collect();
        if self.local_partitions(NeededPartitions::Keys(&keys)).await?.is_none()
            && rows.iter().all(|row| row.value.is_none())
        {
            // Deletions alone do not create the topic.
            let none = rows.iter().map(|row| row.only_if.check(&row.key, None).map(|()| None));
            return Ok(none.collect());
        }
        let tables = self.local_partitions_or_create(NeededPartitions::Keys(&keys)).await?;
        if tables.layout.partitions == 1 {
            tables.get(0)?;
        }
        let (columns, mut results) = (self.enforced_columns(), vec![Ok(None); rows.len()]);
        // The writes of each partition, with their positions in `rows`.
        let mut by_partition = BTreeMap::<_, (Vec<_>, Vec<_>)>::new();
        for (index, row) in rows.iter().enumerate() {
            let located = tables.stored_key(&row.key);
            let located = located.and_then(|key| Ok((tables.table_for_key(&key)?, Bytes::copy_from_slice(&key))));
            let ((partition, table), key) = match located {
                Ok(located) => located,
                Err(error) => {
                    results[index] = Err(error);
                    continue;
                }
            };
            let Some(only_if) = write::to_only_if(row.only_if, partition) else {
                let current = self.get(&row.key).await?.map(|row| row.revision);
                results[index] = Err(row.only_if.refusal(&row.key, current));
                continue;
            };
            let mut write = Write::new(key, row.value.clone(), only_if).with_expiry(row.end.ms(table.write_time_ms()));
            let mut valid = self.validate(&row.key, row.value.as_deref(), columns.as_deref());
            if valid.is_ok() {
                valid = table.encode(&mut write).await;
            }
            match valid.and_then(|()| table.check_size(&write)) {
                Ok(()) => {
                    let (indexes, writes) = by_partition.entry(partition).or_default();
                    indexes.push(index);
                    writes.push(write);
                }
                Err(error) => results[index] = Err(error),
            }
        }
        let mut decided = Vec::with_capacity(by_partition.len());
        for (partition, (indexes, writes)) in by_partition {
            let ids = Vec::from_iter(indexes.iter().filter_map(|index| self.ids().get(*index).copied()));
            let (table, mut outcomes) = (tables.get(partition)?, Vec::with_capacity(writes.len()));
            if let Err(error) = table.submit_each(writes, &ids, &mut outcomes).await {
                let rest = indexes[outcomes.len()..].iter();
                rest.for_each(|index| results[*index] = Err(error.clone()));
            }
            decided.push((partition, table, indexes, outcomes));
        }
        for (partition, table, indexes, decided) in decided {
            // In reverse, because waiting for the last write covers all earlier ones.
            for (place, decided) in indexes.into_iter().zip(decided).rev() {
                let revision = |offset| Revision { partition, offset };
                let row = &rows[place];
                results[place] = match table.settled(decided).await {
                    Ok(Outcome::Written(offset)) => Ok(Some(revision(offset))),
                    Ok(Outcome::Unneeded) => Ok(None),
                    Ok(Outcome::Taken(index)) => Err(write::unique_violation(&row.key, &index)),
                    Ok(Outcome::Refused(newest)) => Err(row.only_if.refusal(&row.key, newest.map(revision))),
                    Err(error) => Err(error),
                };
            }
        }
        Ok(results)
    }
}
