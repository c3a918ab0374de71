//! The leader's part of `weir remote repair`: one round that replaces a manifest whose objects are lost, or of another history.
//!
//! Invariant: the remote end never moves back, because replicas have removed local segments up to it. Offsets that the store lacks are
//! uploaded again from the local log. Only if that lacks them too, and the operator accepts it, does the log start after them.

use std::collections::BTreeSet;
use std::ops::Range;

use storage::journal::GroupId;
use storage::leader_epochs::LeaderEpochs;
use tiered_storage::{
    Garbage, Inspector, Kind, LastBatch, Manifest, ObjectId, OpenTransaction, Pointer, Reader, RemoteError, Segment,
    UploadableRange, Writer, gaps,
};

use super::TaskError;
use super::leader::Task;
use super::reconcile::find_log_mismatch;
use super::recovery::first_marker_per_producer;
use crate::metadata::remote_repair::{Options, Report};

/// The maximum number of objects, and of gaps, listed in a report.
const MAX_REPORTED_ITEMS: usize = 20;

/// The plan for rebuilding the remote log.
#[derive(Debug, PartialEq, Eq)]
struct RepairPlan {
    /// The offsets that neither tier has.
    lost: Vec<Range<i64>>,
    /// The offsets that the store keeps. The log starts at the first, and the rest is uploaded again.
    kept: Range<i64>,
}

impl Task<'_> {
    /// Runs the repair that was requested, if any.
    pub(super) async fn repair_if_requested(&mut self) {
        let (subject, epoch) = (Some(self.partition.id), self.leader.epoch);
        if let Some(options) = self.tiering.start_repair(subject, epoch) {
            let outcome = self.repair(options).await;
            if let Some(report) = outcome.as_ref().ok().filter(|it| it.repaired) {
                tracing::warn!(partition = %self.partition, problems = ?report.problems, losses = ?report.losses, "repaired the remote log");
                self.leader.progress.lock().error = None;
                self.leader.progress.lock().comparison = None;
                self.record_divergence_check(None);
                self.tiering.read_failures.lock().remove(&self.partition.id);
            }
            self.tiering.end_repair(subject, epoch, outcome);
        }
    }

    async fn repair(&mut self, options: Options) -> Result<Report, TaskError> {
        let _round = self.tiering.rounds.acquire().await;
        let reader = self.checked_store().await?;
        let (group, pointer) = (self.partition.id, self.partition.last_pointer());
        let mut inspector = Inspector::new(reader.bucket(), group, options.is_deep);
        let mut report = Report::default();
        let (base, foreign) = self
            .choose_base_pointer(reader, &inspector, options, &mut report)
            .await?;
        let found = inspector.inspect(base.map(|it| it.manifest)).await?;
        let faults = found.faults.iter().filter(|_| base.is_some()).map(ToString::to_string);
        report.problems.extend(truncate_lines(faults));
        if base.map(|it| it.manifest) != pointer.map(|it| it.manifest) {
            report
                .problems
                .push("the store has a newer manifest than the partition".to_owned());
        }
        if report.problems.is_empty() {
            return Ok(report);
        }
        let offsets = base.map_or(0..0, |it| self.committed_start().max(it.log_start)..it.end());
        if offsets.end > self.partition.reader().committed() {
            let reason = format!(
                "the local log ends before offset {}: use `weir restore --from-remote`",
                offsets.end
            );
            return Err(RemoteError::Misconfigured(reason).into());
        }
        let is_own = |id: &ObjectId| !foreign || base.is_some_and(|it| id.round <= it.manifest.round);
        let mut segments = inspector.salvage(&found, offsets.clone(), is_own).await?;
        // Avoid mixing remote and local segments: they were compacted differently, so the result could keep a value but
        // lack its tombstone.
        let prefers_local = self.partition.settings().log.compact && !found.faults.is_empty();
        let plan = RepairPlan::new(
            &segments,
            offsets.clone(),
            self.partition.first_local_read(),
            prefers_local,
        );
        let describe = |gap| format!("neither the store nor the leader has {}", format_offsets(gap));
        report.problems.extend(truncate_lines(plan.lost.iter().map(describe)));
        if !plan.lost.is_empty() {
            let discarded = format_offsets(&(offsets.start..plan.kept.start));
            report
                .losses
                .push(format!("{discarded}: the log will start at offset {}", plan.kept.start));
        }
        if !report.losses.is_empty() && !options.accepts_loss {
            return Ok(report);
        }

        // Confirm leadership before deleting: a deposed leader would mistake its successor's objects for a diverged
        // log.
        let confirmed = self.partition.confirm_lead_in(self.leader.epoch).await;
        confirmed.map_err(|_| TaskError::Deposed)?;
        segments.retain(|it| it.extent.end > plan.kept.start && it.extent.end <= plan.kept.end);
        let kept: BTreeSet<_> = segments.iter().map(|it| it.id).collect();
        let unnamed = found.unnamed.keys().filter(|id| !is_own(id) && !kept.contains(id));
        delete_in_order(reader, group, unnamed.copied().collect()).await?;
        report.repaired = true;
        let Some(base) = base else { return Ok(report) };

        let writer = self.new_round_writer(reader);
        // The new manifest may refer to objects queued for deletion, so clear the queue. A sweep follows the commit.
        self.leader.deletes.clear();
        (self.leader.has_orphans, self.leader.compaction) = (true, None);
        let mut manifest = match &found.manifest {
            Some(manifest) => manifest.clone(),
            None => self.rebuild_manifest(&base, inspector.epochs(&segments).await?)?,
        };
        self.fill_manifest(&writer, &mut manifest, segments, &plan).await?;
        self.commit_start_offset(plan.kept.start).await?;
        let id = manifest.id;
        self.commit_manifest(reader, manifest, Garbage::default()).await?;
        // Delete old manifests that may sort after the new one. They can exist because a cluster started from an old
        // copy of its data directories reuses leader epochs.
        let mut greater = reader.bucket().list_manifests(group).await?;
        greater
            .retain(|it| *it != id && it.round >= id.round && (found.unnamed.contains_key(it) || *it == base.manifest));
        self.leader.is_reconciled &= greater.is_empty();
        delete_in_order(reader, group, greater).await?;
        self.leader.is_reconciled = true;
        Ok(report)
    }

    /// Returns the newest pointer that matches this log, and whether the store has later manifests that do not.
    async fn choose_base_pointer(
        &self,
        reader: &Reader,
        inspector: &Inspector<'_>,
        options: Options,
        report: &mut Report,
    ) -> Result<(Option<Pointer>, bool), TaskError> {
        let (group, own) = (self.partition.id, self.partition.last_pointer());
        let log = self.partition.reader();
        let mut newer = reader.bucket().list_manifests(group).await?;
        newer.retain(|id| own.is_none_or(|own| id.round >= own.manifest.round && *id != own.manifest));
        let (mut base, mut foreign_end) = (own, None);
        for &id in newer.iter().rev() {
            let (problem, end) = match inspector.manifest(id).await?.map(|it| it.pointer()) {
                Err(fault) => (fault.to_string(), None),
                Ok(pointer) => match find_log_mismatch(log, log.committed(), &pointer)? {
                    Some(reason) => (
                        format!("the remote log does not match this partition's log: {reason}"),
                        Some(pointer.end()),
                    ),
                    None => {
                        base = Some(pointer);
                        break;
                    }
                },
            };
            if foreign_end.is_none() {
                report.problems.push(problem);
            }
            foreign_end = foreign_end.max(Some(end));
        }
        if let Some(end) = foreign_end {
            let from = base.map_or(log.start_offset(), |it| it.end());
            let offsets = end
                .filter(|end| *end > from)
                .map_or(format!("offsets from {from} on"), |end| format_offsets(&(from..end)));
            let alternative = match options.accepts_loss {
                true => "",
                false => "; to keep those instead, use `weir restore --from-remote`",
            };
            report.losses.push(format!(
                "the store's records at {offsets}, where this cluster's log differs or ends{alternative}"
            ));
        }
        Ok((base, foreign_end.is_some()))
    }

    /// Reconstructs the end state of a lost manifest from its pointer and the local log.
    fn rebuild_manifest(&self, base: &Pointer, epochs: LeaderEpochs) -> Result<Manifest, TaskError> {
        // The first marker of each producer may also end a transaction that began later, which is harmless.
        let log = self.partition.reader();
        let open = first_marker_per_producer(log, base.end(), log.committed())?.into_values();
        let open = open.map(|it| OpenTransaction {
            producer_id: it.producer_id,
            producer_epoch: it.producer_epoch,
            commits: it.commits,
        });
        Ok(Manifest {
            is_enabled: base.is_enabled,
            has_uploaded: base.has_uploaded,
            last_batch: base.last_batch,
            open_transactions: open.collect(),
            epochs,
            ..Manifest::empty(base.manifest, &self.partition.topic, base.end())
        })
    }

    /// Fills this round's manifest with the retained segments, and uploads new ones up to its end.
    async fn fill_manifest(
        &self,
        writer: &Writer,
        manifest: &mut Manifest,
        kept: Vec<Segment>,
        plan: &RepairPlan,
    ) -> Result<(), TaskError> {
        let end = manifest.end.max(plan.kept.start);
        if end > manifest.end {
            manifest.last_batch = LastBatch::NONE;
        }
        let open_transactions = std::mem::take(&mut manifest.open_transactions);
        manifest.id = writer.new_id(Kind::Manifest, 0);
        (manifest.log_start, manifest.clean_end, manifest.end) = (plan.kept.start, plan.kept.start, plan.kept.end);
        (manifest.pages, manifest.tail) = (Vec::new(), kept);
        if manifest.end < end {
            let log = self.partition.reader();
            let missing = UploadableRange {
                end,
                committed: log.committed(),
                is_indivisible: true,
                segments: log.segments(),
            };
            self.upload(writer, manifest, &missing).await?;
        }
        assert_eq!(manifest.end, end, "a repair keeps the remote end");
        manifest.epochs.truncate_from_start(manifest.log_start);
        manifest.open_transactions = open_transactions;
        Ok(manifest.spill(writer).await?)
    }
}

impl RepairPlan {
    /// `local` is the first offset of the local log. With `prefers_local`, no remote segment is kept if the local log
    /// has all retained offsets.
    fn new(segments: &[Segment], offsets: Range<i64>, local: i64, prefers_local: bool) -> Self {
        let gaps = gaps(segments, offsets.clone());
        let lost = gaps.iter().filter(|gap| gap.start < local);
        let lost: Vec<_> = lost.map(|gap| gap.start..gap.end.min(local)).collect();
        let start = lost.last().map_or(offsets.start, |it| it.end);
        let end = match gaps.iter().find(|gap| gap.end > start) {
            _ if prefers_local && local <= start => start,
            Some(gap) => gap.start,
            None => offsets.end,
        };
        RepairPlan {
            lost,
            kept: start..end.max(start),
        }
    }
}

/// Deletes the objects, the newest manifest last: while it exists, no leader adopts an older manifest whose segments
/// are gone.
async fn delete_in_order(reader: &Reader, group: GroupId, mut objects: Vec<ObjectId>) -> Result<(), RemoteError> {
    let newest = objects.iter().rposition(|id| id.kind == Kind::Manifest);
    let newest = Vec::from_iter(newest.map(|index| objects.remove(index)));
    for objects in [objects, newest] {
        let garbage = Garbage {
            objects,
            needs_sweep: false,
        };
        garbage.delete(reader.bucket(), group).await?;
    }
    Ok(())
}

fn format_offsets(offsets: &Range<i64>) -> String {
    format!("offsets {} to {}", offsets.start, offsets.end - 1)
}

fn truncate_lines(all: impl Iterator<Item = String>) -> Vec<String> {
    let mut all = all.fuse();
    let mut lines: Vec<_> = all.by_ref().take(MAX_REPORTED_ITEMS).collect();
    let more = all.count();
    lines.extend((more > 0).then(|| format!("and {more} more")));
    lines
}
