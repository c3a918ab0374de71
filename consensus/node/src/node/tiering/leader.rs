//! The leader's upload, expiry and compaction of a tiered partition, one round at a time.
//!
//! Order of a round: check the store's owner, PUT the segments, PUT the manifest, check the owner again, propose the pointer in the same
//! epoch, wait until it is committed. Only then may replicas remove local segments, and may what the round has dropped be deleted. A
//! failed round is abandoned, and the next has a new counter.

use std::collections::VecDeque;
use std::sync::Arc;

use consensus::{AppendError, Replica};
use parking_lot::Mutex;
use storage::planted::Bug;
use tiered_storage::{
    Compaction, CompactionOptions, Garbage, Kind, Manifest, Pointer, Reader, RemoteError, Round, UploadableRange,
    Writer,
};
use tokio::sync::OwnedSemaphorePermit;
use weir_settings::RemoteRules;

use super::status::UploadProgress;
use super::{POLL_INTERVAL_MS, TaskError, Tiering, leader_epoch_of, owner_of};
use crate::node::Node;
use crate::store::flush::Urgency;
use crate::store::partition::Partition;
use crate::store::partition::tiers::HOLD_SUFFIX;

/// If more rounds than this have pending deletes, a sweep replaces the oldest.
const MAX_WAITING_DELETES: usize = 1_000;
/// The store is claimed shortly after the first topic is tiered. An unclaimed store is not an error for this long.
const STORE_CLAIM_GRACE_MS: u64 = 10_000;

/// The state of one leadership.
pub(super) struct Leader {
    pub(super) partition: Arc<Partition>,
    pub(super) epoch: i32,
    pub(super) progress: Arc<Mutex<UploadProgress>>,
    began_ms: u64,
    pub(super) counter: u64,
    pub(super) is_reconciled: bool,
    /// Objects dropped by committed rounds, each with its deletion time. The delay lets readers finish.
    pub(super) deletes: VecDeque<(u64, Garbage)>,
    pub(super) sweep_ms: u64,
    /// A round failed or was interrupted. Its objects become garbage after the next round commits.
    pub(super) has_orphans: bool,
    pub(super) compaction: Option<(Compaction, OwnedSemaphorePermit)>,
    /// When retention last moved the log start offset, and the log's end then.
    pub(super) expired: Option<(u64, i64)>,
    /// A last stable offset that the remote log has not reached yet, and when it was seen.
    pub(super) pending: Option<(i64, u64)>,
}

/// The context of one run of a leader's tiering work.
pub(super) struct Task<'a> {
    pub(super) node: &'a Node,
    pub(super) tiering: &'a Tiering,
    pub(super) leader: &'a mut Leader,
    pub(super) partition: Arc<Partition>,
    pub(super) rules: RemoteRules,
}

/// What the next round is for.
enum RoundKind {
    Enable,
    Disable(Pointer),
    Update(Pointer),
}

impl Leader {
    pub(super) fn new(tiering: &Tiering, partition: Arc<Partition>, epoch: i32) -> Self {
        let now_ms = tiering.runtime.monotonic_ms();
        Leader {
            partition,
            epoch,
            progress: Arc::default(),
            began_ms: now_ms,
            counter: 0,
            is_reconciled: false,
            deletes: VecDeque::new(),
            // Randomize the first sweep, so that sweeps are spread out, and happen even if leaderships are shorter than
            // the sweep interval.
            sweep_ms: now_ms + tiering.runtime.random() % tiering.settings().sweep_interval_ms.max(1),
            has_orphans: false,
            compaction: None,
            expired: None,
            pending: None,
        }
    }

    /// Runs the work that is due. Returns whether to run again immediately.
    pub(super) async fn run(&mut self, node: &Node, tiering: &Tiering) -> Result<bool, TaskError> {
        if Bug::RemoteUncommittedManifestIgnored.is_planted() {
            self.is_reconciled = true;
        }
        let partition = self.partition.clone();
        let mut task = Task {
            node,
            tiering,
            rules: partition.remote_rules(),
            partition,
            leader: self,
        };
        task.repair_if_requested().await;
        // A failure in one of these steps does not skip the others.
        let expired = task.apply_retention().await;
        let has_more = task.run_next_round().await;
        task.record_divergence_check(has_more.as_ref().err());
        let deleted = task.delete_garbage().await;
        if has_more.is_err() {
            task.leader.compaction = None;
        }
        match (has_more?, expired.and(deleted)) {
            (false, Err(error)) => Err(error),
            (has_more, _) => Ok(has_more),
        }
    }
}

impl<'a> Task<'a> {
    async fn run_next_round(&mut self) -> Result<bool, TaskError> {
        let uploadable = self.find_uploadable_range()?;
        let purpose = self.next_round_kind(uploadable.is_some());
        if purpose.is_none() && self.leader.is_reconciled {
            return Ok(false);
        }
        let is_claimed = owner_of(&self.node.image())?.is_some_and(|(_, is_claimed)| is_claimed);
        if !is_claimed && self.now_ms() < self.leader.began_ms + STORE_CLAIM_GRACE_MS {
            return Err(TaskError::Deposed);
        }
        if let Some(RoundKind::Disable(pointer)) = &purpose
            && self.leader.is_reconciled
        {
            self.commit_hold(pointer).await?;
            self.check_backfilled()?;
        }
        let _round = self.tiering.rounds.acquire().await;
        let reader = self.checked_store().await?;
        if !self.leader.is_reconciled {
            self.reconcile(reader).await?;
            return Ok(true);
        }
        let (writer, topic) = (self.new_round_writer(reader), self.partition.topic.clone());
        let empty = Manifest::empty(writer.new_id(Kind::Manifest, 0), &topic, self.partition.start_offset());
        match purpose {
            Some(RoundKind::Update(pointer)) => self.run_update_round(reader, &writer, &pointer, uploadable).await,
            Some(_) if !self.confirm_settings().await => Ok(false),
            Some(RoundKind::Enable) => {
                self.commit_manifest(reader, empty, Garbage::default()).await?;
                tracing::info!(partition = %self.partition, "tiered storage is enabled");
                Ok(true)
            }
            _ => {
                self.check_backfilled()?;
                let manifest = Manifest {
                    is_enabled: false,
                    ..empty
                };
                (self.leader.has_orphans, self.leader.compaction) = (true, None);
                self.commit_manifest(reader, manifest, Garbage::default()).await?;
                tracing::info!(partition = %self.partition, "tiered storage is disabled; deleting the remote log");
                Ok(false)
            }
        }
    }

    /// Commits `pointer` as a [hold](Partition::remote_hold), unless it is one.
    async fn commit_hold(&self, pointer: &Pointer) -> Result<(), TaskError> {
        let (epoch, mut bytes) = (self.leader.epoch, pointer.encode());
        bytes.push(HOLD_SUFFIX);
        let is_pending = || self.partition.remote_state().is_none_or(|it| it.pointer < bytes);
        if is_pending() {
            self.propose(|replica| replica.propose_pointer(epoch, &bytes)).await?;
        }
        while is_pending() {
            self.sleep_and_check_leading().await?;
        }
        Ok(())
    }

    /// Fails while any replica awaits its backfill. The error ends the task, which is soon retried.
    fn check_backfilled(&self) -> Result<(), TaskError> {
        let nodes = self
            .node
            .nodes_awaiting_backfill(&self.partition)
            .ok_or(TaskError::Deposed)?;
        if nodes.is_empty() {
            return Ok(());
        }
        if let Some(repeated) = self.node.allow_log("disabling tiering", &"replicas lack records") {
            tracing::info!(partition = %self.partition, ?nodes, repeated, "keeping the remote log until these nodes confirm that they keep its records on disk");
        }
        Err(TaskError::Deposed)
    }

    fn next_round_kind(&mut self, has_uploadable: bool) -> Option<RoundKind> {
        let (rules, pointer) = (self.rules, self.partition.remote_pointer());
        if pointer.is_none() || self.compaction_options().is_none() {
            self.leader.compaction = None;
        }
        let Some(pointer) = pointer else {
            return rules.is_enabled.then_some(RoundKind::Enable);
        };
        // Require `remote.log.delete.on.disable`, or a metadata rollback to before the topic was tiered would delete
        // its history.
        if !rules.is_enabled && rules.deletes_on_disable {
            return Some(RoundKind::Disable(pointer));
        }
        let is_compaction_due = self.leader.compaction.is_some()
            || (self.tiering.compaction.available_permits() > 0
                && self.compaction_options().is_some_and(|it| it.is_due(&pointer)));
        let is_due = has_uploadable || is_compaction_due || self.committed_start() > pointer.log_start;
        (is_due || self.partition.remote_hold().is_some()).then_some(RoundKind::Update(pointer))
    }

    /// A round that drops what has expired, uploads, and then compacts.
    async fn run_update_round(
        &mut self,
        reader: &Reader,
        writer: &Writer,
        pointer: &Pointer,
        uploadable: Option<UploadableRange>,
    ) -> Result<bool, TaskError> {
        let (id, log_start) = (writer.new_id(Kind::Manifest, 0), self.committed_start());
        let mut garbage = Garbage::default();
        let mut manifest = match reader.manifest(self.partition.id, pointer).await {
            // If DeleteRecords has covered the whole remote log, a lost manifest is not needed.
            Err(RemoteError::Missing(_) | RemoteError::Corrupt { .. }) if log_start >= pointer.end() => {
                garbage.needs_sweep = true;
                Manifest {
                    has_uploaded: pointer.has_uploaded,
                    ..Manifest::empty(id, &self.partition.topic, log_start)
                }
            }
            committed => Manifest {
                id,
                ..Manifest::clone(&*committed?)
            },
        };
        let had_orphans = std::mem::replace(&mut self.leader.has_orphans, true);
        manifest.trim(writer, log_start, &mut garbage).await?;
        let uploaded = match &uploadable {
            Some(uploadable) => self.upload(writer, &mut manifest, uploadable).await,
            None => Ok(()),
        };
        let is_behind = uploadable.is_some_and(|it| manifest.end < it.end);
        let uploaded_end = manifest.end;
        let compacted = match is_behind || uploaded.is_err() {
            true => Ok(false),
            false => self.compact(writer, &mut manifest, &mut garbage).await,
        };
        assert_eq!(manifest.end, uploaded_end, "compaction moved the remote end");
        let is_changed =
            compacted == Ok(true) || (manifest.log_start, manifest.end) != (pointer.log_start, pointer.end());
        let has_failed = uploaded.is_err() || compacted.is_err();
        // Only a new manifest ends a hold: it supersedes any that an abandoned round wrote to disable tiering.
        if is_changed || garbage.needs_sweep || self.partition.remote_hold().is_some() {
            manifest.spill(writer).await?;
            self.leader.has_orphans = had_orphans;
            self.commit_manifest(reader, manifest, garbage).await?;
            self.leader.has_orphans = has_failed;
        } else {
            self.leader.has_orphans = had_orphans || has_failed;
        }
        uploaded?;
        Ok(compacted? || is_behind || self.leader.compaction.is_some())
    }

    fn compaction_options(&self) -> Option<CompactionOptions> {
        let settings = self.partition.settings();
        let now_ms = self.node.segments.expiry_clock_ms()?;
        (settings.log.compact && self.rules.is_enabled).then(|| CompactionOptions {
            config: settings.log.compaction,
            now_ms,
            map_bytes: self.tiering.settings().compaction_map_bytes,
            max_decompressed: settings.rules.max_decompressed_bytes,
        })
    }

    /// Starts or continues a compaction pass. Returns whether the manifest changed.
    async fn compact(
        &mut self,
        writer: &Writer,
        manifest: &mut Manifest,
        garbage: &mut Garbage,
    ) -> Result<bool, RemoteError> {
        let Some(options) = self.compaction_options() else {
            return Ok(false);
        };
        let mut running = self.leader.compaction.take();
        running.take_if(|(pass, _)| pass.options().config != options.config);
        if running.is_none()
            && options.is_due(&manifest.pointer())
            && let Ok(permit) = self.tiering.compaction.clone().try_acquire_owned()
            && self.confirm_settings().await
            && let Some(pass) = Compaction::begin(writer, manifest, options).await?
        {
            let pass = pass.with_clocks(self.partition.tombstone_clock_ms(), self.node.clock().wall_ms());
            running = Some((pass, permit));
        }
        let Some((pass, _)) = &mut running else {
            return Ok(false);
        };
        let is_changed = pass.step(writer, manifest, garbage).await?;
        self.leader.compaction = running.filter(|(pass, _)| !pass.is_done());
        Ok(is_changed)
    }

    /// Writes a manifest whose objects are in the store, and commits its pointer.
    pub(super) async fn commit_manifest(
        &mut self,
        reader: &Reader,
        manifest: Manifest,
        mut garbage: Garbage,
    ) -> Result<(), TaskError> {
        let (group, pointer) = (self.partition.id, manifest.pointer());
        assert_eq!(
            manifest.id.round,
            self.round(),
            "the manifest is not of the current round"
        );
        garbage.needs_sweep |= std::mem::replace(&mut self.leader.has_orphans, true);
        garbage
            .objects
            .extend(self.partition.last_pointer().map(|it| it.manifest));
        self.check_leading()?;
        reader.bucket().put_manifest(group, &manifest).await?;
        // Check the store again: a filesystem store may have been unmounted during the round, and committing the
        // pointer lets replicas remove their local copies.
        self.checked_store().await?;
        reader.remember(group, Arc::new(manifest));
        if Bug::RemoteDeleteBeforeCommit.is_planted() {
            garbage.delete(reader.bucket(), group).await?;
        }
        let (epoch, bytes) = (self.leader.epoch, pointer.encode());
        self.propose(|replica| replica.propose_pointer(epoch, &bytes)).await?;
        if Bug::RemoteRemovalByUncommittedPointer.is_planted()
            && let Some(mut state) = self.partition.remote_state()
        {
            state.pointer = bytes.into();
            self.partition.learn_remote_state(state);
        }
        // No timeout: while this node leads, the pointer may still be committed, and the next round must build on it.
        while self
            .partition
            .last_pointer()
            .is_none_or(|it| it.manifest != pointer.manifest)
        {
            self.sleep_and_check_leading().await?;
        }
        self.leader.has_orphans = false;
        self.leader
            .progress
            .lock()
            .record_uploaded(pointer.end(), self.now_ms());
        self.delete_later(garbage);
        Ok(())
    }

    fn delete_later(&mut self, mut garbage: Garbage) {
        let due_ms = self.deletion_due_ms();
        let leader = &mut *self.leader;
        if leader.deletes.len() >= MAX_WAITING_DELETES {
            leader.deletes.pop_front();
            garbage.needs_sweep = true;
        }
        leader.deletes.push_back((due_ms, garbage));
    }

    /// When readers have had time to finish with objects that are dropped now.
    pub(super) fn deletion_due_ms(&self) -> u64 {
        let delay_ms = self.partition.settings().log.file_delete_delay_ms;
        self.now_ms().saturating_add(delay_ms.max(0) as u64)
    }

    async fn delete_garbage(&mut self) -> Result<(), TaskError> {
        let (now_ms, group) = (self.now_ms(), self.partition.id);
        let due = self
            .leader
            .deletes
            .iter()
            .take_while(|(due_ms, _)| *due_ms <= now_ms)
            .count();
        let pointer = self.partition.last_pointer().filter(|_| self.leader.is_reconciled);
        let Some(pointer) = pointer.filter(|_| due > 0 || now_ms >= self.leader.sweep_ms) else {
            return Ok(());
        };
        // Acquire the sweep permit first, so that partitions waiting for it do not block other uploads.
        let needs_sweep = self.leader.deletes.range(..due).any(|(_, it)| it.needs_sweep);
        let _only_sweep = match needs_sweep || now_ms >= self.leader.sweep_ms {
            true => Some(self.tiering.sweep.acquire().await),
            false => None,
        };
        let _round = self.tiering.rounds.acquire().await;
        let reader = self.checked_store().await?;
        if due > 0 {
            let mut garbage = Garbage::default();
            self.leader.deletes.drain(..due).for_each(|(_, it)| garbage.add(it));
            if garbage.needs_sweep {
                self.leader.sweep_ms = now_ms;
            } else if let Err(error) = garbage.delete(reader.bucket(), group).await {
                self.leader.sweep_ms = now_ms;
                return Err(error.into());
            }
        }
        if now_ms >= self.leader.sweep_ms {
            // Bypass the cache, so that the sweep also detects a lost manifest.
            let manifest = reader.bucket().get_manifest(group, pointer.manifest).await?;
            let mut garbage = Garbage::find(reader.bucket(), group, &manifest).await?;
            let waiting = self.leader.deletes.iter().flat_map(|(_, it)| &it.objects);
            let waiting: std::collections::BTreeSet<_> = waiting.collect();
            garbage.objects.retain(|id| !waiting.contains(id));
            garbage.delete(reader.bucket(), group).await?;
            // Count from the end of the sweep, or slow sweeps would run back to back and starve uploads.
            self.leader.sweep_ms = self.now_ms() + self.tiering.settings().sweep_interval_ms;
        }
        Ok(())
    }

    /// The store, if it is this cluster's and may be written.
    pub(super) async fn checked_store(&self) -> Result<&'a Reader, TaskError> {
        self.check_leading()?;
        let (owner, reader) = (self.node.remote_owner()?, self.node.remote_reader()?);
        self.tiering.check_encryption(&owner)?;
        if !Bug::RemoteOwnerUnchecked.is_planted() {
            owner.check(reader.bucket().get_owner().await?.as_ref())?;
        }
        Ok(reader)
    }

    fn round(&self) -> Round {
        let Leader { epoch, counter, .. } = *self.leader;
        Round { epoch, counter }
    }

    /// Starts a new round and returns its writer.
    pub(super) fn new_round_writer(&mut self, reader: &Reader) -> Writer {
        self.leader.counter += 1;
        let settings = self.tiering.settings();
        Writer {
            bucket: reader.bucket().clone(),
            group: self.partition.id,
            round: self.round(),
            runtime: self.tiering.runtime.clone(),
            slots: self.tiering.slots.clone(),
            segment_bytes: settings.segment_bytes,
            block_bytes: settings.block_bytes,
            page_segments: settings.page_segments,
        }
    }

    /// Proposes a Raft entry, retrying until the replica accepts it.
    pub(super) async fn propose(
        &self,
        propose: impl Fn(&mut Replica) -> Result<(), AppendError>,
    ) -> Result<(), TaskError> {
        loop {
            // Under the replica's lock, so that nothing is appended after a clean shutdown has flushed it.
            let proposed = self
                .partition
                .with_replica(|replica| Ok(!self.tiering.is_stopping() && propose(replica).is_ok()));
            if proposed.ok_or(TaskError::Deposed)? {
                self.node.flusher.push(&self.partition, Urgency::Now);
                return Ok(());
            }
            self.sleep_and_check_leading().await?;
        }
    }

    /// Whether the controller confirms that the topic settings used by this task are current.
    pub(super) async fn confirm_settings(&self) -> bool {
        let log = self.partition.settings().log.clone();
        if Bug::RemoteDisabledOnUnconfirmedSettings.is_planted() {
            return true;
        }
        self.tiering.confirm_metadata(self.node).await
            && !super::repair_store::may_have_stale_settings(self.node)
            && self.partition.remote_rules() == self.rules
            && self.partition.settings().log == log
    }

    pub(super) async fn sleep_and_check_leading(&self) -> Result<(), TaskError> {
        self.tiering.runtime.sleep(POLL_INTERVAL_MS).await;
        self.check_leading()
    }

    pub(super) fn check_leading(&self) -> Result<(), TaskError> {
        let is_leading =
            leader_epoch_of(&self.partition) == Some(self.leader.epoch) || Bug::RemotePointerInLaterEpoch.is_planted();
        match is_leading && !self.partition.is_closed() && !self.tiering.is_stopping() {
            true => Ok(()),
            false => Err(TaskError::Deposed),
        }
    }

    pub(super) fn committed_start(&self) -> i64 {
        self.partition.committed_start().map_or(0, |(start, _)| start)
    }

    pub(super) fn now_ms(&self) -> u64 {
        self.tiering.runtime.monotonic_ms()
    }
}
