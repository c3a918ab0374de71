//! Periodic maintenance of the open tables, and the work at a clean shutdown.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use node::Partition;

use super::Tables;
use super::unique::REOPEN_BACKOFF;
use crate::store::{CachePriority, TTL_SETTING};
use crate::table::{Table, TableHandle};
use crate::write::LoadingGate;

/// The time limit for deleting one table's expired rows, so that other tables are not starved.
const EXPIRY_BUDGET: Duration = Duration::from_millis(300);
/// The time limit for writing key lists in one maintenance pass.
const KEY_LIST_BUDGET: Duration = Duration::from_millis(300);
/// The time limit for writing key lists at shutdown. The next start reads the segments that still have none.
const SHUTDOWN_KEY_LIST_BUDGET: Duration = Duration::from_secs(2);
/// The time limit for saving indexes in one maintenance pass.
const INDEX_SAVE_BUDGET: Duration = Duration::from_millis(50);
/// The additional time for indexes that have no file yet.
const NEW_INDEX_SAVE_BUDGET: Duration = Duration::from_millis(600);
/// The time limit for key lists and indexes together. Shutdown must finish before it is aborted.
const SHUTDOWN_BUDGET: Duration = Duration::from_secs(3);

impl Tables {
    /// Deletes the expired rows of open tables and the decisions of durable transactions, writes missing key lists, and
    /// saves indexes that have changed enough. Call it about once a second.
    pub fn housekeep(self: &Arc<Self>) {
        self.memory.make_room(0, CachePriority::Required);
        self.close_trimmed_tables();
        self.open_ttl_tables();
        self.recount_unloaded_offsets();
        self.step_tables_within_budget(KEY_LIST_BUDGET, Table::sync_write_times_step);
        self.maintain_tables();
        self.continue_abandoned_checks();
        self.maintain_commits();
        self.step_tables_within_budget(KEY_LIST_BUDGET, |table| table.write_key_list_step(false));
        self.step_tables_within_budget(INDEX_SAVE_BUDGET, |table| table.save_index_step(false));
        self.step_tables_within_budget(NEW_INDEX_SAVE_BUDGET, |table| {
            table.is_saving_new_index() && table.save_index_step(false)
        });
        self.step_tables_within_budget(KEY_LIST_BUDGET, Table::full_save_step);
    }

    /// Closes the tables that may have rows below the log start offset, so that they are loaded again. Records are deleted
    /// only while a topic is not a table, but a lagging replica or a mirror can learn of that later.
    fn close_trimmed_tables(&self) {
        let is_trimmed = |handle: &TableHandle| handle.start_offset < handle.partition.reader().start_offset();
        if !self.opened.read().values().any(is_trimmed) {
            return;
        }
        self.opened.write().retain(|_, handle| {
            let Some(table) = handle.loaded().filter(|table| is_trimmed(handle) && table.is_open()) else {
                return true;
            };
            // A retired table admits producers unchecked, so replace its gate in the same step.
            let no_writes = table.gate.lock();
            let gate = LoadingGate::new(&self.node, table.participant.as_ref());
            table.partition.set_gate(Some(Arc::new(gate)));
            table.is_retired.store(true, Ordering::Release);
            drop(no_writes);
            handle.keep_or_retire(false)
        });
        self.caches.release_retired_tables();
    }

    fn maintain_tables(&self) {
        self.maintain_unique_indexes();
        for table in self.serving_tables() {
            // Lets requests that wait for a Kafka transaction check their timeout.
            table.transactions.wake();
            table.evict_history_if_stale();
            table.expire_write_ids();
            table.log_skipped();
            table.schedule_full_save();
            let started = Instant::now();
            while !table.end_rows().is_empty() && started.elapsed() < EXPIRY_BUDGET {}
        }
    }

    /// Saves key lists and indexes to speed up the next start. Call it at shutdown, after writes have stopped.
    pub fn stop(&self) {
        let started = Instant::now();
        self.step_tables_within_budget(SHUTDOWN_KEY_LIST_BUDGET, |table| table.write_key_list_step(true));
        self.step_tables_within_budget(SHUTDOWN_BUDGET.saturating_sub(started.elapsed()), |table| {
            table.save_index_step(true)
        });
    }

    /// Repeats `step` on each table until it returns `false` or the time is up. Tables with unique indexes go first,
    /// because their writers wait while they load.
    fn step_tables_within_budget(&self, budget: Duration, step: impl Fn(&Table) -> bool) {
        let started = Instant::now();
        let mut tables = self.serving_tables();
        tables.sort_by_key(|table| !table.has_unique_index());
        for table in tables {
            while step(&table) {
                if started.elapsed() > budget {
                    return;
                }
            }
        }
    }

    /// Opens the tables with expiring rows that this node leads, so that they expire even if only Kafka clients use them.
    pub(crate) fn open_ttl_tables(&self) {
        let image = self.node.image().clone();
        let mut partitions = self.partitions_with_settings(&image, |settings| settings.contains_key(TTL_SETTING));
        partitions.retain(|partition| partition.settings().ttl_ms.is_some());
        partitions.extend(self.unloaded_with_expiring_rows());
        let is_due =
            |partition: &&Arc<Partition>| partition.leader_epoch().is_some() && !self.is_in_reopen_backoff(partition);
        for partition in partitions.iter().filter(is_due) {
            // A later pass retries after a failure.
            let _ = self.open(partition, &image);
        }
    }

    pub(super) fn is_in_reopen_backoff(&self, partition: &Partition) -> bool {
        let opened = self.opened.read();
        opened
            .get(&partition.id)
            .is_some_and(|handle| handle.started.elapsed() < REOPEN_BACKOFF)
    }
}
