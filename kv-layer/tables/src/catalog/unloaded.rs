//! Applies the memory budget to tables that Kafka producers write and that are not loaded.
//!
//! A table has at most one key per offset. Tables stay unloaded as long as the budget has room for one key per offset
//! of all unloaded tables. Beyond that, a table is loaded before its next batch, and then rejects new keys like any
//! other table.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use consensus::AppendError;
use node::Partition;
use node::metadata::decide::{is_table, is_table_config};
use storage::record_batch::BatchHeader;

use super::Tables;
use crate::store::Keydir;

impl Tables {
    /// To be called before a producer's batch is appended. Returns [`AppendError::Held`] while its table has to load first.
    pub fn admit_producer(&self, partition: &Arc<Partition>, batch: &BatchHeader) -> Result<(), AppendError> {
        if self.is_loaded(partition) || !is_table(&self.node.image(), &partition.topic) {
            return Ok(());
        }
        // Admit producers even if the table cannot be loaded, so that they can still delete its rows.
        if partition.leader_epoch().is_none() || self.failures.has_failed(partition) {
            return Ok(());
        }
        let records = batch.next_offset().abs_diff(batch.base_offset) as usize;
        // `unloaded_offsets` may be too low after a restart, and on a new leader.
        let keys = self.unloaded_offsets.load(Relaxed).max(offset_count(partition)) + records;
        if self
            .memory
            .unevictable_bytes()
            .saturating_add(Keydir::memory_for_keys(keys))
            <= self.memory.bound()
        {
            self.unloaded_offsets.fetch_add(records, Relaxed);
            return Ok(());
        }
        let image = self.node.image().clone();
        match self.open(partition, &image) {
            Ok(_) => Err(AppendError::Held),
            Err(error) => Err(AppendError::NotChecked(error.to_string())),
        }
    }

    /// Recounts the offsets of the table partitions on this node that are not loaded.
    pub(super) fn recount_unloaded_offsets(&self) {
        let partitions = self.partitions_with_settings(&self.node.image(), is_table_config);
        let unloaded = partitions.iter().filter(|partition| !self.is_loaded(partition));
        self.unloaded_offsets
            .store(unloaded.map(|it| offset_count(it)).sum(), Relaxed);
    }

    pub(super) fn is_loaded(&self, partition: &Arc<Partition>) -> bool {
        let opened = self.opened.read();
        opened.get(&partition.id).is_some_and(|known| {
            Arc::ptr_eq(&known.partition, partition) && matches!(&*known.table.borrow(), Some(Ok(_)))
        })
    }
}

fn offset_count(partition: &Partition) -> usize {
    let reader = partition.reader();
    reader.end_offset().abs_diff(reader.start_offset()) as usize
}
