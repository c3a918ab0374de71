//! Before its first round a leader compares the store with its pointer.
//!
//! A newer manifest was written by an earlier leader. It may have been committed by a history that this replica lacks, and then the
//! pointer may name deleted objects. It holds only committed records, so if this log has its last batch, the leader commits a copy of
//! it. Otherwise the store is ahead, and nothing may be uploaded or deleted.

use storage::log::{LogError, LogReader};
use storage::record_batch::BatchHeader;
use tiered_storage::{Garbage, Kind, Manifest, ObjectId, Pointer, Reader};

use super::TaskError;
use super::leader::Task;

impl Task<'_> {
    pub(super) async fn reconcile(&mut self, reader: &Reader) -> Result<(), TaskError> {
        let (group, pointer) = (self.partition.id, self.partition.last_pointer());
        let listed = reader.bucket().list_manifests(group).await?;
        // A deposed leader would find its successor's manifests.
        self.check_leading()?;
        let own = pointer.map(|it| it.manifest);
        // Skip this leader's own earlier copies of a manifest: a PUT that reported failure may still have taken effect.
        let is_failed_copy =
            |id: &ObjectId| id.round.epoch == self.leader.epoch && id.round.counter <= self.leader.counter;
        let newest = listed
            .iter()
            .rfind(|id| !is_failed_copy(id) && own.is_none_or(|own| id.round >= own.round && **id != own));
        match (newest, pointer) {
            (Some(newest), _) if newest.round.epoch >= self.leader.epoch => {
                let (found, epoch) = (newest.round.epoch, self.leader.epoch);
                let reason =
                    format!("another leader wrote it in epoch {found}, not before this leader's epoch {epoch}");
                return self.report_divergence(reason).await;
            }
            (Some(newest), _) => {
                let manifest = reader.bucket().get_manifest(group, *newest).await?;
                let log = self.partition.reader();
                if let Some(reason) = find_log_mismatch(log, log.committed(), &manifest.pointer())? {
                    return self.report_divergence(reason).await;
                }
                tracing::info!(partition = %self.partition, remote_end = manifest.end, "adopting a manifest of an earlier leader");
                let id = self.new_round_writer(reader).new_id(Kind::Manifest, 0);
                self.leader.has_orphans = true;
                self.commit_manifest(reader, Manifest { id, ..manifest }, Garbage::default())
                    .await?;
            }
            (None, Some(pointer)) if pointer.end() > self.partition.reader().committed() => {
                let reason = format!("it ends at offset {}, after the local log", pointer.end());
                return self.report_divergence(reason).await;
            }
            (None, Some(pointer)) if !listed.contains(&pointer.manifest) && self.needs_remote_segments(&pointer) => {
                return self.report_divergence("its manifest is missing".to_owned()).await;
            }
            // The previous leader has not finished its deletes.
            (None, _) if listed.len() > 1 => self.leader.sweep_ms = self.leader.sweep_ms.min(self.deletion_due_ms()),
            (None, _) => {}
        }
        self.leader.is_reconciled = true;
        Ok(())
    }

    /// Publishes for `weir remote verify` whether the remote log has diverged, given how the last round ended.
    pub(super) fn record_divergence_check(&self, error: Option<&TaskError>) {
        let comparison = &mut self.leader.progress.lock().comparison;
        match error {
            _ if self.leader.is_reconciled => *comparison = Some(Ok(())),
            Some(error @ TaskError::Diverged(_)) => *comparison = Some(Err(error.to_string())),
            None | Some(TaskError::Deposed) => {}
            // After any other error, publish a result anyway, so that a failing store does not keep the command
            // waiting.
            Some(_) => _ = comparison.get_or_insert(Ok(())),
        }
    }

    /// A lost manifest does not matter if all remote records are deleted, or tiering is being disabled.
    fn needs_remote_segments(&self, pointer: &Pointer) -> bool {
        self.committed_start() < pointer.end() && (self.rules.is_enabled || !self.rules.deletes_on_disable)
    }

    /// Reports divergence only if a majority confirms that this node is still the leader.
    async fn report_divergence(&self, reason: String) -> Result<(), TaskError> {
        match self.partition.confirm_lead_in(self.leader.epoch).await {
            Ok(()) => Err(TaskError::Diverged(reason)),
            Err(_) => Err(TaskError::Deposed),
        }
    }
}

/// Returns the reason if a remote log does not match the local log up to `log_end`.
pub(super) fn find_log_mismatch(
    reader: &LogReader,
    log_end: i64,
    remote: &Pointer,
) -> Result<Option<String>, LogError> {
    let last = remote.end() - 1;
    if remote.end() > log_end {
        return Ok(Some(format!("it ends at offset {}, after the local log", remote.end())));
    }
    if last < reader.start_offset() || remote.last_batch.epoch < 0 {
        return Ok(None);
    }
    let mut is_same = reader.epoch_of(last) == Some(remote.last_batch.epoch);
    if let Some(crc) = remote.last_batch.crc
        && let Some(batch) = reader.read_for_replica(last)?
    {
        let bytes = batch.read();
        let bytes = bytes.map_err(|error| LogError::plain_io("read", reader.files().dir.clone(), error))?;
        is_same &= BatchHeader::parse(&bytes).is_ok_and(|it| (it.last_offset(), it.crc) == (last, crc));
    }
    Ok((!is_same).then(|| format!("it has another batch at offset {last}")))
}
