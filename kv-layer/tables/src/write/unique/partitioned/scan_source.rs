//! One partition as the scan for [duplicates](super::duplicates) reads it: a replica on this node, or else its leader.

use std::sync::Arc;

use model::Result;
use model::unavailable::BEING_BUILT;
use storage::journal::GroupId;

use crate::rpc::{DuplicateScanReply, DuplicateScanStep, Request, Response, unexpected_response};
use crate::store::{Blob, Constraint, key_text};
use crate::table::{Cluster, Table};
use crate::write::unique::build::Duplicates;

pub(super) enum ScanSource {
    Local(Arc<Table>),
    Leader(Arc<Cluster>, GroupId),
}

impl ScanSource {
    pub(super) async fn request(&self, constraint: &Constraint, step: DuplicateScanStep) -> Result<DuplicateScanReply> {
        match self {
            ScanSource::Local(table) => table.run_scan_step(constraint, step).await,
            ScanSource::Leader(cluster, id) => {
                let request = Request::Survey((*id).into(), constraint.id.clone(), step);
                match cluster.call_with_retries(*id, &request).await? {
                    Response::Survey(reply) => Ok(reply),
                    _ => Err(unexpected_response()),
                }
            }
        }
    }
}

impl Table {
    /// Whether the scan reads some partitions on other nodes.
    pub(super) fn scans_remotely(&self) -> bool {
        self.partition_ids().any(|id| self.is_remote(id))
    }

    fn is_remote(&self, id: GroupId) -> bool {
        let here = self.node.topics().partition_by_id(id.topic_id, id.partition);
        self.participant.is_some() && here.is_none_or(|it| it.dir().offline_reason().is_some())
    }

    pub(super) async fn scan_source(&self, id: GroupId) -> Result<ScanSource> {
        match self.participant.as_ref().filter(|_| self.is_remote(id)) {
            Some(participant) => Ok(ScanSource::Leader(participant.cluster()?, id)),
            None => self.sibling(id).await.map(ScanSource::Local),
        }
    }

    /// Runs one step of another node's duplicate scan. A leader that enforces the constraint has indexed all rows
    /// written before the enforcement began, so the scan can continue after a change of leader.
    pub(crate) async fn handle_scan_step(
        self: &Arc<Self>,
        index: &str,
        step: DuplicateScanStep,
    ) -> Result<DuplicateScanReply> {
        match self
            .constraint(index)
            .filter(|constraint| self.is_ready_leader() && constraint.is_enforced())
        {
            Some(constraint) => self.run_scan_step(&constraint, step).await,
            None => Err(self.retriable_error(format!("unique index {index} of {}{BEING_BUILT}", self.partition))),
        }
    }

    async fn run_scan_step(
        self: &Arc<Self>,
        constraint: &Constraint,
        step: DuplicateScanStep,
    ) -> Result<DuplicateScanReply> {
        match step {
            DuplicateScanStep::Prepare => {
                let mut unindexable = Duplicates::default();
                self.build_index(&constraint.kind).await?;
                self.apply_acknowledged().await?;
                self.report_unindexable(constraint, &mut unindexable).await?;
                Ok(DuplicateScanReply::Prepared(unindexable.messages))
            }
            DuplicateScanStep::Entries(from) => {
                let (entries, next) = self.next_entries(&constraint.kind, &from);
                let entries = entries
                    .into_iter()
                    .map(|entry| (Blob(entry.value.into()), entry.offset));
                Ok(DuplicateScanReply::Entries(
                    entries.collect(),
                    next.map(|next| Blob(next.into())),
                ))
            }
            DuplicateScanStep::Verify(value, offset) => self.verify_entry(constraint, &value, offset).await,
        }
    }

    async fn verify_entry(&self, constraint: &Constraint, value: &[u8], offset: i64) -> Result<DuplicateScanReply> {
        // The entry is identified by its offset, because key hashes differ between nodes.
        let Some(key) = self.record_at(offset)?.and_then(|record| record.key) else {
            return Ok(DuplicateScanReply::Changed);
        };
        let unchanged = || {
            self.stored_row(self.keydir.hash(&key))
                .map(|row| row.filter(|row| row.offset == offset))
        };
        let Some(row) = unchanged()? else {
            return Ok(DuplicateScanReply::Changed);
        };
        if !constraint.has_value(&row.value, value) {
            return Ok(DuplicateScanReply::NoValue);
        }
        self.apply_acknowledged().await?;
        if unchanged()?.is_none() {
            return Ok(DuplicateScanReply::Changed);
        }
        let row = self.with_display_key(row);
        Ok(DuplicateScanReply::Row(
            key_text(&row.key).to_string(),
            constraint.index.show(&row.value).to_string(),
        ))
    }

    /// Applies every acknowledged write to this replica, including the other rows of its transactions.
    async fn apply_acknowledged(&self) -> Result<()> {
        self.read_barrier(None).await?;
        self.all_released().await?;
        self.apply_committed()
    }
}
