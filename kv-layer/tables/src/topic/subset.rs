//! A topic that is limited to some partitions: one node's part of a query that is gathered from several.

use std::sync::Arc;

use model::Result;

use super::Topic;
use crate::catalog::PartitionSet;

#[derive(Debug)]
pub(super) struct Subset {
    pub(super) set: PartitionSet,
    table_rows: Option<u64>,
}

impl Topic {
    /// Limits queries, statistics and watches to these partitions. `table_rows` is the size of the whole table, on which the limit for
    /// queries without an index depends.
    pub fn for_partitions(mut self, set: PartitionSet, table_rows: Option<u64>) -> Self {
        self.selected_partitions = Some(Arc::new(Subset { set, table_rows }));
        self
    }

    /// Whether this key is within [`Topic::for_partitions`]. `true` for an invalid key, so that reading it fails.
    pub fn covers(&self, key: &[u8]) -> Result<bool> {
        let Some(set) = self.selected_partitions() else {
            return Ok(true);
        };
        Ok(self.tables.layout_of(&self.name)?.is_none_or(|(_, layout)| {
            let stored = layout.keys.stored(key).ok();
            stored.is_none_or(|key| set.contains(layout.partition(&key)))
        }))
    }

    /// The number of rows in the whole table if it is known, or else in the subset.
    pub(crate) async fn table_row_count(&self) -> Result<u64> {
        match self.selected_partitions.as_ref().and_then(|subset| subset.table_rows) {
            Some(rows) => Ok(rows),
            None => self.len().await,
        }
    }
}
