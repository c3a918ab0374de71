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
use crate::table::{DECISIONS, Table, when_open};
use crate::transaction::{FindTable, LocalCoordinator};
use crate::write::PartitionGate;

const LOG_TARGET: &str = "tables::tables::commits";

impl Tables {
    /// Writes what a commit over several partitions has decided, and a kill has kept from being written. To be called before anybody
    /// else writes or reads. Where it cannot be done now no table serves until it is: [`Tables::housekeep`] tries again.
    pub async fn recover(&self) {
        if let Err(error) = self.try_to_recover().await {
            tracing::error!(target: LOG_TARGET, %error, "tables are unavailable until committed transactions are recovered");
        }
    }

    async fn try_to_recover(&self) -> Result<()> {
        if self.check_sure().is_ok() {
            return Ok(());
        }
        if self.has_own_log() {
            self.commits().await?;
        }
        self.is_unsure.store(false, Ordering::Release);
        self.release_kept();
        self.open_settled();
        Ok(())
    }

    /// Has a table's partition take nothing, and the cleaner leave it as it is, as long as nobody knows what it lacks.
    pub(super) fn keep_if_unsure(&self, partition: &Arc<Partition>) {
        let topic = &*partition.topic;
        if self.check_sure().is_err() && topic != TABLE_COMMITS_TOPIC && is_table(&self.node.image(), topic) {
            partition.keep_uncleaned(Some(0));
            partition.set_gate(Some(Arc::new(ClosedGate)));
            self.kept.lock().push(partition.clone());
        }
    }

    fn release_kept(&self) {
        let kept = std::mem::take(&mut *self.kept.lock());
        for partition in kept {
            // Nobody opens it meanwhile.
            let opened = self.opened.write();
            let open = self.open_commits.lock();
            partition.keep_uncleaned(open.looked_at_from(partition.id));
            match opened.get(&partition.id).map(|known| known.table.borrow().clone()) {
                // An open table has a gate of its own, and gets it back; one that is being opened will have it.
                Some(Some(Ok(table))) => table.guard(),
                Some(_) => {}
                None if open.owes(partition.id) => {}
                None => partition.set_gate(
                    self.participant_of(&partition)
                        .as_ref()
                        .map(PartitionGate::without_table),
                ),
            }
        }
        self.open_unique(&self.node.image().clone());
    }

    /// Lets others into the tables that lack nothing any more.
    pub(super) fn open_settled(&self) {
        let tables = self.open_tables().into_iter().filter(|table| !table.is_open());
        let tables: Vec<_> = tables.collect();
        let open = self.open_commits.lock();
        let tables = tables.iter().filter(|table| !open.owes(table.partition.id));
        tables.for_each(|table| table.open_up());
    }

    /// An error as long as nobody knows what was decided.
    pub(super) fn check_sure(&self) -> Result<()> {
        match self.is_unsure.load(Ordering::Acquire) {
            false => Ok(()),
            true => Err(Error::Unavailable(format!(
                "cannot read {TABLE_COMMITS_TOPIC} to recover committed transactions: see the server log"
            ))),
        }
    }

    /// The same for who begins one. Among several nodes it is `transaction::two_phase`.
    pub(crate) async fn commits_to_begin(&self) -> Result<Arc<LocalCoordinator>> {
        match self.is_clustered() {
            false => self.commits().await,
            true => Err(Error::Elsewhere(
                "the rows now span several partitions: retry".to_owned(),
            )),
        }
    }

    /// Whether the log of decisions is that of a node by itself: a cluster puts its own in its place.
    fn has_own_log(&self) -> bool {
        !self.is_clustered()
            || self
                .id_of(TABLE_COMMITS_TOPIC)
                .is_some_and(|id| id != DECISIONS.topic_id)
    }

    /// The commits over several partitions.
    pub(crate) async fn commits(&self) -> Result<Arc<LocalCoordinator>> {
        let mut commits = self.commits.lock().await;
        if let Some(known) = commits.as_ref().filter(|known| known.serve()) {
            return Ok(known.clone());
        }
        let topic = TABLE_COMMITS_TOPIC;
        if self.node.image().topic(topic).is_none() {
            let made = Definition::Define(TableSpec::of(Values::Bytes));
            self.definer.change(&self.node, topic, &made).await?;
        }
        let partition = self.node.topics().partition(topic, 0);
        let partition = partition.ok_or_else(|| Error::Unavailable(format!("{topic} is not open")))?;
        let log = when_open(self.open(&partition, &self.node.image().clone())?, &partition).await?;
        let made = LocalCoordinator::start(log, self.open_commits.clone(), self).await?;
        Ok(commits.insert(made).clone())
    }

    /// Forgets commits that can no longer be lost, and tries again what could not be written.
    pub(super) fn keep_commits(&self) {
        if self.check_sure().is_err() {
            if let Err(error) = block_on(self.try_to_recover()) {
                tracing::debug!(target: LOG_TARGET, %error, "cannot recover multi-partition transactions yet");
            }
            return;
        }
        let commits = self.commits.try_lock().ok().and_then(|commits| commits.clone());
        match commits {
            Some(commits) if commits.serve() => {
                commits.sweep();
                block_on(commits.finish(self));
                self.open_settled();
            }
            // Their log may be in service again: then what was decided is carried out.
            Some(_) if self.has_own_log() => drop(block_on(self.commits())),
            _ => {}
        }
    }

    /// A partition that lacks rows of a commit takes none from others: they would be older than those that come late. And none is
    /// cleaned away: then nobody could say whether they are there.
    pub(super) fn close_if_owed(&self, partition: &Arc<Partition>) {
        let mut open = self.open_commits.lock();
        open.pin_reopened(partition);
        if open.owes(partition.id) {
            partition.set_gate(Some(Arc::new(ClosedGate)));
        }
    }
}

impl FindTable for Tables {
    fn find_partition(&self, id: GroupId) -> Option<Arc<Partition>> {
        let topic = self.node.image().topic_by_id(id.topic_id)?.name.clone();
        self.node.topics().partition(&topic, id.partition)
    }

    async fn find_table(&self, id: GroupId) -> Result<Option<Arc<Table>>> {
        let topic = self.node.image().topic_by_id(id.topic_id).map(|it| it.name.clone());
        let Some(topic) = topic else { return Ok(None) };
        let partition = self.node.topics().partition(&topic, id.partition);
        let partition = partition.ok_or_else(|| Error::Unavailable(format!("{topic}-{} is not open", id.partition)))?;
        let table = when_open(self.open(&partition, &self.node.image().clone())?, &partition).await;
        if table.is_err() {
            self.close_if_owed(&partition);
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
