//! A single node's multi-partition transactions: their coordinator, recovery at startup, and the partitions that wait for it.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use consensus::{Append, AppendError};
use model::{Error, Result, Values};
use node::metadata::decide::is_table;
use node::metadata::topic_name::TABLE_COMMITS_TOPIC;
use node::{Gate, Partition};
use storage::journal::GroupId;
use storage::record_batch::ProducedBatch;

use super::{Definition, TableSpec, Tables};
use crate::runtime::block_on;
use crate::table::{DECISION_LOG_PARTITION, Table, await_open};
use crate::transaction::{FindTable, LocalCoordinator};
use crate::write::PartitionGate;

impl Tables {
    /// Writes the rows of committed multi-partition transactions that a crash has interrupted. Call it before any other
    /// read or write. If it fails, all tables are unavailable until a retry by [`Tables::housekeep`] succeeds.
    pub async fn recover(&self) {
        if let Err(error) = self.try_to_recover().await {
            tracing::error!(%error, "tables are unavailable until committed transactions are recovered");
        }
    }

    async fn try_to_recover(&self) -> Result<()> {
        if self.check_recovered().is_ok() {
            return Ok(());
        }
        if self.has_local_decision_log() {
            self.coordinator().await?;
        }
        self.is_recovering.store(false, Ordering::Release);
        self.unblock_partitions();
        self.open_recovered_tables();
        Ok(())
    }

    /// Blocks appends and compaction in a table's partition until recovery knows which rows it lacks.
    pub(super) fn block_if_recovering(&self, partition: &Arc<Partition>) {
        let topic = &*partition.topic;
        if self.check_recovered().is_err() && topic != TABLE_COMMITS_TOPIC && is_table(&self.node.image(), topic) {
            partition.keep_uncleaned(Some(0));
            partition.set_gate(Some(Arc::new(ClosedGate)));
            self.blocked.lock().push(partition.clone());
        }
    }

    fn unblock_partitions(&self) {
        let blocked = std::mem::take(&mut *self.blocked.lock());
        for partition in blocked {
            // The lock keeps the table from being opened meanwhile.
            let opened = self.opened.write();
            let open = self.in_flight.lock();
            partition.keep_uncleaned(open.recovery_offset(partition.id));
            match opened.get(&partition.id).map(|handle| handle.table.borrow().clone()) {
                // Restore the gate of an open table. A table that is loading installs its gate later.
                Some(Some(Ok(table))) => table.install_gate(),
                Some(_) => {}
                None if open.has_unwritten_rows(partition.id) => {}
                None => partition.set_gate(
                    self.participant_of(&partition)
                        .as_ref()
                        .map(PartitionGate::without_table),
                ),
            }
        }
        self.open_validating_tables(&self.node.image().clone());
    }

    /// Makes the tables available that no longer lack rows of committed transactions.
    pub(super) fn open_recovered_tables(&self) {
        let tables = self.serving_tables().into_iter().filter(|table| !table.is_open());
        let tables: Vec<_> = tables.collect();
        let open = self.in_flight.lock();
        let tables = tables
            .iter()
            .filter(|table| !open.has_unwritten_rows(table.partition.id));
        tables.for_each(|table| table.set_open());
    }

    /// Fails until the decision log has been read.
    pub(crate) fn check_recovered(&self) -> Result<()> {
        match self.is_recovering.load(Ordering::Acquire) {
            false => Ok(()),
            true => Err(Error::Unavailable(format!(
                "cannot read {TABLE_COMMITS_TOPIC} to recover committed transactions: see the server log"
            ))),
        }
    }

    /// The coordinator for a new transaction. Fails in a cluster, which uses `transaction::two_phase`.
    pub(crate) async fn local_coordinator(&self) -> Result<Arc<LocalCoordinator>> {
        match self.is_clustered() {
            false => self.coordinator().await,
            true => Err(Error::Elsewhere(
                "the rows now span several partitions: retry".to_owned(),
            )),
        }
    }

    /// Whether the decision log is that of a single broker. A cluster replaces it with its own.
    fn has_local_decision_log(&self) -> bool {
        !self.is_clustered()
            || self
                .topic_id_of(TABLE_COMMITS_TOPIC)
                .is_some_and(|id| id != DECISION_LOG_PARTITION.topic_id)
    }

    /// Returns the coordinator of multi-partition transactions, and starts it if necessary.
    pub(crate) async fn coordinator(&self) -> Result<Arc<LocalCoordinator>> {
        let mut coordinator = self.coordinator.lock().await;
        if let Some(known) = coordinator.as_ref().filter(|known| known.is_available()) {
            return Ok(known.clone());
        }
        let topic = TABLE_COMMITS_TOPIC;
        if self.node.image().topic(topic).is_none() {
            let made = Definition::Define(TableSpec::of(Values::Bytes));
            self.admin.apply_definition(&self.node, topic, &made).await?;
        }
        let partition = self.node.topics().partition(topic, 0);
        let partition = partition.ok_or_else(|| Error::Unavailable(format!("{topic} is not open")))?;
        let log = await_open(self.open(&partition, &self.node.image().clone())?, &partition).await?;
        let made = LocalCoordinator::start(log, self.in_flight.clone(), self).await?;
        Ok(coordinator.insert(made).clone())
    }

    /// Deletes the decisions of durable transactions, and retries rows that could not be written.
    pub(super) fn maintain_commits(&self) {
        if self.check_recovered().is_err() {
            if let Err(error) = block_on(self.try_to_recover()) {
                tracing::debug!(%error, "cannot recover multi-partition transactions yet");
            }
            return;
        }
        let commits = self.coordinator.try_lock().ok().and_then(|commits| commits.clone());
        match commits {
            Some(commits) if commits.is_available() => {
                commits.delete_synced_decisions();
                block_on(commits.recover(self));
                self.open_recovered_tables();
            }
            // The decision log may be back in service. If so, this completes the committed transactions.
            Some(_) if self.has_local_decision_log() => drop(block_on(self.coordinator())),
            _ => {}
        }
    }

    /// Closes a partition that lacks rows of a committed transaction, because those would overwrite newer writes. Also
    /// stops compaction, so that recovery can tell which rows were written.
    pub(super) fn close_if_incomplete(&self, partition: &Arc<Partition>) {
        let mut open = self.in_flight.lock();
        open.hold_compaction_after_reopen(partition);
        if open.has_unwritten_rows(partition.id) {
            partition.set_gate(Some(Arc::new(ClosedGate)));
        }
    }
}

impl FindTable for Tables {
    fn find_partition(&self, id: GroupId) -> Option<Arc<Partition>> {
        self.node.image().topic_by_id(id.topic_id)?;
        self.node.topics().partition_by_id(id.topic_id, id.partition)
    }

    async fn find_table(&self, id: GroupId) -> Result<Option<Arc<Table>>> {
        let topic = self.node.image().topic_by_id(id.topic_id).map(|it| it.name.clone());
        let Some(topic) = topic else { return Ok(None) };
        let partition = self.node.topics().partition_by_id(id.topic_id, id.partition);
        let partition = partition.ok_or_else(|| Error::Unavailable(format!("{topic}-{} is not open", id.partition)))?;
        let table = await_open(self.open(&partition, &self.node.image().clone())?, &partition).await;
        if table.is_err() {
            self.close_if_incomplete(&partition);
        }
        table.map(Some)
    }
}

/// Admits only transaction markers.
struct ClosedGate;

impl Gate for ClosedGate {
    fn append(&self, partition: &Partition, batch: &ProducedBatch, now_ms: i64) -> Result<Append, AppendError> {
        match batch.header.attributes.is_control() {
            true => partition.append_past(self, batch, now_ms),
            false => Err(AppendError::NotReady),
        }
    }
}
