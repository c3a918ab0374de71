//! Opens the tables with unique indexes before producers write to them, and activates their constraints.

use std::time::Duration;

use model::Index;
use node::Partition;
use node::metadata::image::Image;

use super::Tables;
use crate::store::{indexes_with_typed_constraints, needs_producer_checks, validates_produced_batches};

/// The delay before a table that failed to open is tried again.
pub(super) const REOPEN_BACKOFF: Duration = Duration::from_secs(5);

fn can_open_table(partition: &Partition) -> bool {
    partition.may_be_replicated() || partition.leader_epoch().is_some()
}

impl Tables {
    /// Opens the tables that validate producers' batches. Producers are rejected until these are open.
    pub(crate) fn open_validating_tables(&self, image: &Image) {
        for partition in self.partitions_with_settings(image, needs_producer_checks) {
            // Maintenance retries after a failure.
            let _ = self.open(&partition, image);
        }
    }

    /// Activates unique indexes, and reopens failed tables. Call it periodically and after adding an index.
    pub(crate) fn maintain_unique_indexes(&self) {
        let image = self.node.image().clone();
        let mut tables = Vec::new();
        let opened = self.opened.read();
        // A table has no handle if its load never started, or if the handle was dropped as stale.
        let mut closed = self.partitions_with_settings(&image, needs_producer_checks);
        closed.retain(|partition| can_open_table(partition) && !opened.contains_key(&partition.id));
        for handle in opened.values() {
            if !validates_produced_batches(&image, &handle.partition.topic) {
                // A writer may still wait for the intent of a batch whose index has since been dropped.
                if let Some(Ok(table)) = &*handle.table.borrow() {
                    table.expire_clearances();
                }
                continue;
            }
            match &*handle.table.borrow() {
                Some(Ok(table)) if table.serves() => tables.push((table.clone(), handle.indexes.clone())),
                // The node itself reopens a partition that is out of service.
                Some(Err(_)) if handle.started.elapsed() > REOPEN_BACKOFF && can_open_table(&handle.partition) => {
                    closed.push(handle.partition.clone());
                }
                _ => {}
            }
        }
        drop(opened);
        for partition in closed {
            let _ = self.open(&partition, &image);
        }
        // Sorted, so that simulations are deterministic.
        tables.sort_by_key(|(table, _)| table.partition.id);
        for (table, listed) in &tables {
            // Read the newest image under the lock: an older one would undo a change of the constraints.
            let _indexes = listed.lock();
            let published = self.node.image().clone();
            let image = self.newer_image(&published).unwrap_or(published);
            table.set_unique_constraints(&indexes_with_typed_constraints(&image, &table.partition().topic));
        }
        let mut tables: Vec<_> = tables.into_iter().map(|(table, _)| table).collect();
        for table in &tables {
            table.expire_clearances();
            table.wake_waiters_if_follower();
            table.start_duplicate_scans();
        }
        tables.retain(|table| table.needs_unique_index_maintenance());
        if let Some(first) = tables.first().cloned() {
            let task = async move {
                for table in tables {
                    table.maintain_unique_indexes().await;
                }
            };
            // If the thread cannot start, the next call retries.
            let _ = first.spawn_long_task("weir-unique", Box::pin(task));
        }
    }

    /// Waits for the builds of these unique indexes in open tables. A table that opens later blocks its writers.
    pub(crate) async fn await_unique_indexes(&self, topic: &str, indexes: &[Index]) {
        if !indexes.iter().any(Index::is_unique) {
            return;
        }
        self.maintain_unique_indexes();
        let tables: Vec<_> = {
            let opened = self.opened.read();
            let of_topic = opened.values().filter(|handle| *handle.partition.topic == *topic);
            let tables = of_topic.filter_map(|handle| handle.loaded());
            // Only a leader activates constraints.
            tables.filter(|table| table.is_ready_leader()).collect()
        };
        for table in tables {
            table.await_unique_indexes(indexes).await;
        }
    }
}
