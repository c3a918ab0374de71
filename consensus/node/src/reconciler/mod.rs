//! Reads the metadata log, and opens, closes, removes and configures this node's partitions to match what is committed.

pub(crate) mod locator;
pub(crate) mod metadata_batches;
pub(crate) mod metadata_cache;
pub(crate) mod metadata_log;
pub(crate) mod metadata_repair;
pub(crate) mod metadata_snapshot;
mod open_backoff;
pub(crate) mod placement;
mod recent_partitions;
mod remove;
mod settings;

use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use consensus::{FOUNDER, member_of};
use parking_lot::Mutex;
use storage::disk::is_full;
use storage::journal::{CleanedSegment, GroupId, JournalError};
use storage::log::{LogError, LogFiles, StopKind, install_dir};
use storage::planted::Bug;
use uuid::Uuid;
use weir_settings::TopicSettings;

use crate::data_dir::ClusterIdentity;
use crate::maintenance::DiskSpaces;
use crate::metadata::fault::PartitionFault;
use crate::metadata::image::{Image, Partition as ImagePartition, Topic};
use crate::store::context::NodeContext;
use crate::store::deferred_removal::Removals;
use crate::store::dirs::LogDir;
use crate::store::flush::{Flusher, Urgency};
use crate::store::journal::JournalExt;
use crate::store::partition::open::OpenPartition;
use crate::store::partition::remote_recovery::RemoteRecoveries;
use crate::store::partition::{HostedPartitions, Partition, finish_install};
use crate::store::subscribers::Follower;
use crate::store::tasks::{BackgroundTask, TaskPool};
use crate::transport::{Manifest, Peers};
use metadata_cache::Metadata;
use metadata_log::MetadataError;
use open_backoff::OpenBackoff;
use placement::{PartitionPlacer, PreferredDirs};
use recent_partitions::RecentPartitions;

/// The filesystem is synced after this many new partitions, because each holds two files open until then.
const OPENED_PARTITIONS_PER_SYNC: usize = 500;

/// With at least this many partitions, one `syncfs` at startup is cheaper than two fsyncs per partition.
const MIN_PARTITIONS_FOR_SYNCFS: usize = 4;

/// Notified of changes to this node's topics. Called while metadata is being applied, so it must not block.
pub trait TopicObserver: Send + Sync {
    /// A partition was opened (at start, or just created). The node's image does not have a just created topic yet.
    fn opened(&self, partition: &Arc<Partition>);
    /// A topic was deleted.
    fn removed(&self, topic: &str, id: Uuid);
    /// A replica was closed because it moved away or was superseded. Its disk space is freed only after all references are dropped.
    fn reassigned(&self, _partition: &Partition) {}
    /// The configuration of topics or brokers changed.
    fn configured(&self, image: &Image);
}

/// Keeps the node's partitions in line with the metadata.
pub(crate) struct Reconciler {
    pub(crate) context: Arc<NodeContext>,
    pub(crate) hosted: Arc<HostedPartitions>,
    pub(crate) flusher: Arc<Flusher>,
    pub(crate) metadata: Arc<Metadata>,
    pub(crate) removals: Arc<Removals>,
    pub(crate) space: Arc<DiskSpaces>,
    pub(crate) settings: Arc<dyn TopicSettings>,
    pub(crate) tasks: Arc<TaskPool>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) node_id: i32,
    /// `None` on a standalone node.
    pub(crate) identity: Option<ClusterIdentity>,
    /// How the previous run ended. Determines how partitions are recovered, including those opened after startup.
    pub(crate) stop: StopKind,
    pub(crate) observer: OnceLock<Arc<dyn TopicObserver>>,
    /// Held while committed metadata is applied.
    pub(crate) applying: Mutex<()>,
    pub(crate) backoff: Mutex<OpenBackoff>,
    /// Whether a superseded replica may still have to be closed, or its directory removed.
    pub(crate) has_superseded: AtomicBool,
    /// The current boot id, held back from the journal until all partitions have been recovered.
    pub(crate) pending_boot_id: Mutex<Option<String>>,
    pub(crate) preferred: PreferredDirs,
    pub(crate) recent: Mutex<RecentPartitions>,
    pub(crate) remote_recoveries: RemoteRecoveries,
}

/// Applies the metadata whenever more of it is committed.
pub(crate) struct ApplyMetadata {
    task: Arc<BackgroundTask>,
    newly_elected: Arc<AtomicBool>,
}

impl ApplyMetadata {
    pub(crate) fn new(reconciler: &Arc<Reconciler>, newly_elected: Arc<AtomicBool>) -> Self {
        let weak = Arc::downgrade(reconciler);
        let run = move || {
            if let Some(reconciler) = weak.upgrade()
                && let Err(error) = reconciler.apply_metadata()
                && let Some(repeated) = reconciler.context.rate_limit_log("applying metadata", &error)
            {
                tracing::error!(%error, repeated, "cannot apply committed metadata");
            }
        };
        let task = reconciler.tasks.background_task(run);
        ApplyMetadata { task, newly_elected }
    }
}

impl Follower for ApplyMetadata {
    fn committed(&self, _: i64) {
        self.task.schedule();
    }

    fn leads(&self, epoch: Option<i32>) {
        self.newly_elected.store(epoch.is_some(), Ordering::Release);
    }

    fn failed(&self) {
        self.newly_elected.store(false, Ordering::Release);
        tracing::error!("the metadata log is out of service; this node applies no topic changes until it recovers");
    }
}

impl Reconciler {
    /// Sets the topic observer, once. It is also notified of the partitions that are already open.
    pub(crate) fn set_observer(&self, observer: Arc<dyn TopicObserver>) {
        let _apply_guard = self.applying.lock();
        for partition in self.hosted.topics.load().partitions() {
            observer.opened(partition);
        }
        observer.configured(&self.metadata.image());
        assert!(self.observer.set(observer).is_ok(), "a node has one observer");
    }

    /// Applies what the metadata log has committed since the last call.
    fn apply_metadata(&self) -> Result<(), MetadataError> {
        let _one_at_a_time = self.applying.lock();
        let before = self.metadata.image_full();
        let after = Arc::new(self.metadata.read_committed()?);
        self.persist_commit_index(&before, &after)?;
        for broker in after.brokers() {
            let known = before.broker(broker.id).and_then(|known| known.directory);
            if known.is_some_and(|known| broker.directory.is_some_and(|now| now.id != known.id)) {
                self.peers.leaders().forget_node(broker.id);
            }
        }
        self.remove_topics(&before, &after);
        self.remove_reassigned_replicas(&after);
        self.close_superseded_replicas(&after);
        self.open_topics(&after, false, Some(&before));
        self.apply_config_changes(&before, &after);
        if before.has_any_tie_breakers() || after.has_any_tie_breakers() {
            self.hosted.for_each(|partition| partition.update_tie_breaker(&after));
        }
        self.recent
            .lock()
            .record(&before, &after, self.context.clock.monotonic_ms());
        self.metadata.publish(after);
        Ok(())
    }

    /// Syncs the metadata commit index to the journal before any replica is created or removed. So after a restart the
    /// image is never older than the state on disk, even without a controller. A standalone node skips this: it commits
    /// its whole log at startup.
    fn persist_commit_index(&self, before: &Image, after: &Image) -> Result<(), MetadataError> {
        let is_new = before.offset() != after.offset();
        let metadata = self.hosted.metadata();
        if !metadata.may_be_replicated() || !is_new || Bug::ReplicaChangesNotJournaled.is_planted() {
            return Ok(());
        }
        let recorded = metadata.with_replica(|replica| {
            let mark = replica.take_mark();
            // A failed replica returns no mark, whatever it has committed.
            replica.check_sound()?;
            let recorded = self.context.journal.commit(metadata.id, mark);
            Ok(recorded.inspect_err(|_| replica.mark_refused()))
        });
        let recorded = recorded.ok_or(MetadataError::OutOfService)?;
        recorded.map_err(MetadataError::Journal)
    }

    /// Replaces a partition's log with the leader's files. Returns `false` if the log has caught up or is busy.
    pub(crate) fn install_log(
        &self,
        (group, files): (GroupId, &Path),
        manifest: &Manifest,
        segments: Vec<CleanedSegment>,
    ) -> Result<bool, LogError> {
        let _apply_guard = self.applying.lock();
        let Some(partition) = self.hosted.topics.partition_by_id(group.topic_id, group.partition) else {
            return Ok(false);
        };
        if partition.is_moving() || install_dir(&partition.reader().files().dir) != files {
            // The partition is moving to another directory, or has moved since the files arrived.
            return Ok(false);
        }
        if !finish_install::close_for_install(&partition, manifest, || ()) {
            return Ok(false);
        }
        self.hosted.topics.remove(group);
        let placed = finish_install::commit(&partition, &self.context.journal, manifest, segments);
        self.backoff.lock().mark_reopened(group);
        self.open_topics(&self.metadata.image_full(), false, None);
        placed.map(|()| true)
    }

    /// Reopens a partition that was closed for a move, in the directory that the journal names. Lookups return the
    /// closed instance until then. The caller must hold the `applying` lock.
    pub(crate) fn reopen_moved_partition(&self, partition: &Partition) {
        partition.mark_for_reopen();
        self.backoff.lock().mark_reopened(partition.id);
        self.open_topics(&self.metadata.image_full(), false, None);
    }

    /// Retries applying committed metadata after an earlier failure.
    pub(crate) fn retry_apply(&self) {
        if self.metadata.is_behind()
            && let Err(error) = self.apply_metadata()
            && let Some(repeated) = self.context.rate_limit_log("applying metadata", &error)
        {
            tracing::error!(%error, repeated, "cannot apply committed metadata; will retry");
        }
    }

    /// Tries again to open the partitions that could not be opened, say because the disk was full.
    pub(crate) fn open_missing_partitions(&self) {
        let _apply_guard = self.applying.lock();
        let image = self.metadata.image_full();
        self.continue_member_changes(&image);
        let open = self.hosted.topics.load().partitions().count();
        if open < self.assigned_count(&image) || self.backoff.lock().has_unopened() {
            self.open_topics(&image, false, None);
        }
        self.record_pending_boot_id();
    }

    /// Assigned partitions that a fault keeps closed: topic, index and fault. A healthy replica is also missing for a
    /// moment, while it is replaced with the leader's log or removed, and is not listed.
    pub(crate) fn missing_partitions(&self) -> Vec<(Arc<str>, i32, PartitionFault)> {
        let topics = self.hosted.topics.load_full();
        let image = self.metadata.image_full();
        if topics.partitions().count() >= self.assigned_count(&image) {
            return Vec::new();
        }
        let is_open = |id, index| topics.partition(GroupId::new(id, index)).is_some();
        let missing = self
            .assigned_partitions(&image)
            .filter(|(topic, index, _)| !is_open(topic.id, *index));
        let backoff = self.backoff.lock();
        let fault = |topic_id, partition| backoff.open_fault(GroupId { topic_id, partition });
        missing
            .filter_map(|(topic, index, _)| Some((topic.name.clone(), index, fault(topic.id, index)?)))
            .collect()
    }

    /// Records this startup in the journal. The new boot id tells later startups that torn writes of earlier boots have
    /// been checked, so the old id is kept while any partition is unread.
    pub(crate) fn record_startup(
        &self,
        is_verified: bool,
        boot_id: &str,
        last_boot_id: &str,
    ) -> Result<(), JournalError> {
        let id = if is_verified { boot_id } else { last_boot_id };
        let is_recorded = match self.context.journal.started(id) {
            Ok(_) => is_verified,
            // Replaying the write-ahead ring may have filled the disk. That is safe here, because there is no
            // clean-shutdown record to invalidate.
            Err(JournalError::Io { source, .. }) if is_full(&source) && self.stop != StopKind::Clean => false,
            Err(error) => return Err(error),
        };
        *self.pending_boot_id.lock() = (!is_recorded).then(|| boot_id.to_string());
        Ok(())
    }

    /// Records the new boot id after the partitions that failed to open at startup have been read.
    fn record_pending_boot_id(&self) {
        let mut waiting = self.pending_boot_id.lock();
        if self.backoff.lock().has_unopened() {
            return;
        }
        if let Some(boot_id) = waiting.take()
            && let Err(error) = self.context.journal.started(&boot_id)
        {
            tracing::debug!(%error, "cannot record the completed startup recovery in the journal; will retry");
            *waiting = Some(boot_id);
        }
    }

    /// Reopens partitions that failed on an invariant violation or an I/O error: their in-memory state is untrusted,
    /// but their durable state is valid. Backs off, so that a partition that keeps failing does not keep the node busy.
    pub(crate) fn reopen_failed_partitions(&self) {
        let _apply_guard = self.applying.lock();
        let topics = self.hosted.topics.load_full();
        let mut has_closed = false;
        let is_candidate = |it: &Partition| !it.is_placeholder() && !it.is_moving() && !it.dir().is_stalled();
        for partition in topics.partitions().filter(|it| is_candidate(it)) {
            if self.close_for_reopen(partition) {
                self.hosted.topics.remove(partition.id);
                has_closed = true;
            }
        }
        if has_closed {
            self.open_topics(&self.metadata.image_full(), false, None);
        }
    }

    /// Closes a failed partition if its backoff has elapsed. Returns whether it did.
    pub(crate) fn close_for_reopen(&self, partition: &Partition) -> bool {
        let Some(failure) = partition.recoverable_failure() else {
            return false;
        };
        let now = self.context.clock.monotonic_ms();
        // The flusher may still touch the files while the partition is queued.
        if partition.is_queued() || !self.backoff.lock().try_reopen(partition.id, &failure, now) {
            return false;
        }
        if !partition.is_placeholder() {
            tracing::warn!(%partition, "reopening the partition from disk");
        }
        partition.close();
        true
    }

    /// The kind of stop that a partition's recovery must assume. Reopening within this run counts as a process kill.
    fn stop_kind_for(&self, id: GroupId) -> StopKind {
        match self.backoff.lock().was_reopened(id) {
            true => StopKind::Killed,
            false => self.stop,
        }
    }

    /// After an unclean shutdown, runs one `syncfs` instead of syncing each file and directory. Returns whether it did.
    /// An error is final, because no later sync would prove durability.
    pub(crate) fn sync_at_start(&self, image: &Image) -> io::Result<bool> {
        if self.stop == StopKind::Clean || self.assigned_count(image) < MIN_PARTITIONS_FOR_SYNCFS {
            return Ok(false);
        }
        for (topic, index, assignment) in self.assigned_partitions(image) {
            let opening = self.open_options(topic, index, assignment, image, None);
            if !opening.dir.is_offline() && opening.prepare_for_syncfs().is_err() {
                // Opening that partition will report the error.
                return Ok(false);
            }
        }
        let mut is_synced = true;
        for dir in self.context.dirs.online() {
            let Err(error) = dir.disk.sync_filesystem(&dir.path) else {
                continue;
            };
            let shares_disk = |it: &&Arc<LogDir>| Arc::ptr_eq(&it.disk, &dir.disk);
            match error.kind() {
                io::ErrorKind::Unsupported => is_synced = false,
                _ if shares_disk(&self.context.dirs.first()) => return Err(error),
                _ => self
                    .context
                    .dirs
                    .online()
                    .filter(shares_disk)
                    .for_each(|it| it.mark_offline(&error)),
            }
        }
        Ok(is_synced)
    }

    /// How many partitions of the image have a replica on this node.
    fn assigned_count(&self, image: &Image) -> usize {
        match image.brokers().nth(1) {
            Some(_) => self.assigned_partitions(image).count(),
            None => image.partition_count(),
        }
    }

    /// Whether the image refers to this node's current data directory. An older image describes the replicas of a
    /// replaced disk; recreating those would let them vote without their Raft state.
    fn is_data_dir_registered(&self, image: &Image) -> bool {
        self.identity.is_none_or(|identity| {
            let known = image.broker(self.node_id).and_then(|broker| broker.directory);
            // The bootstrap node registers its directory later.
            known.map_or(identity.first == identity.own, |known| known.id == identity.directory)
        }) || Bug::EmptyDiskVotes.is_planted()
    }

    /// The partitions assigned to this node: topic, index and assignment.
    pub(crate) fn assigned_partitions<'a>(
        &self,
        image: &'a Image,
    ) -> impl Iterator<Item = (&'a Arc<Topic>, i32, &'a ImagePartition)> + use<'a> {
        let own = self.node_id;
        let knows_disk = self.is_data_dir_registered(image);
        let of_topic = |topic: &'a Arc<Topic>| topic.partitions.iter().zip(0..).map(move |it| (topic, it));
        image
            .topics()
            .flat_map(of_topic)
            .filter(move |(_, (partition, _))| knows_disk && partition.replicas.contains(&own))
            .map(|(topic, (partition, index))| (topic, index, partition))
    }

    /// Opens every assigned partition that is not open yet. Returns whether all could be read, corrupt or not. `before`
    /// is the previous image, if the partitions are newly created.
    pub(crate) fn open_topics(&self, image: &Image, is_filesystem_synced: bool, before: Option<&Image>) -> bool {
        let mut opened = Vec::new();
        let mut is_verified = true;
        let failures = self.flusher.all_filesystem_failures();
        let local = self.hosted.topics.load_full();
        let mut placer = PartitionPlacer {
            dirs: &self.context.dirs,
            space: &self.space,
            preferred: &self.preferred,
            open: &local,
            image,
            node_id: self.node_id,
            loads: Default::default(),
        };
        let mut replaced = Vec::new();
        let now = self.context.clock.monotonic_ms();
        for (topic, index, assignment) in self.assigned_partitions(image) {
            let id = GroupId::new(topic.id, index);
            let existing = local.partition(id);
            let is_open =
                existing.is_some_and(|existing| !existing.is_placeholder() || existing.recoverable_failure().is_none());
            let is_open = is_open && !existing.is_some_and(|existing| existing.awaits_reopen());
            if is_open || !self.backoff.lock().may_open(id, now) {
                continue;
            }
            let opening = OpenPartition {
                is_filesystem_synced,
                ..self.open_options(topic, index, assignment, image, Some(&mut placer))
            };
            let (partition, was_read) = opening.run();
            partition.set_remote_rules(self.remote_rules_of(&topic.name, &partition.settings(), image));
            is_verified &= was_read;
            if let Some(count) = before.map(|before| partition_count(before, topic)) {
                partition.mark_created(count);
                // A new group has no leader, so it need not wait for an election timeout.
                let rank = assignment.founders().iter().position(|node| *node == self.node_id);
                partition.expedite_election(rank.unwrap_or(0));
            }
            if partition.is_placeholder() {
                let fault = partition.fault().expect("a placeholder has a fault");
                if !self.report_open_failure(&partition, id, fault) && existing.is_some() {
                    continue;
                }
            } else if self.backoff.lock().record_success(id) {
                tracing::info!(%partition, "opened the partition after earlier failures");
            }
            replaced.extend(existing.cloned());
            let partition = Arc::new(partition);
            partition.update_tie_breaker(image);
            if assignment.is_shared() {
                partition.start_replication(&self.tasks);
            }
            opened.push(partition);
            if opened.len() % OPENED_PARTITIONS_PER_SYNC == 0 {
                self.sync_opened_partitions(&opened);
            }
        }
        if self.backoff.lock().has_unopened() {
            let exists = |id: GroupId| image.topic_by_id(id.topic_id).is_some();
            self.backoff.lock().retain(exists);
        }
        if opened.is_empty() {
            return is_verified;
        }
        self.hosted
            .topics
            .update(|topics| opened.iter().for_each(|partition| topics.insert(partition.clone())));
        // Until now these partitions were not in the topic map, so the handling of a `syncfs` failure missed them.
        self.flusher.handle_all_syncfs_failures(&failures);
        for partition in &opened {
            if let Some(observer) = self.observer.get() {
                observer.opened(partition);
            }
            partition.mark_observer_notified();
            self.flusher.push(partition, Urgency::Later);
        }
        // Flush them all in one pass.
        self.flusher.expedite();
        replaced.iter().for_each(|old| old.close());
        is_verified
    }

    /// Records a failure to open a partition, and logs it if the reason is new. Returns whether it was.
    fn report_open_failure(&self, partition: &dyn std::fmt::Display, id: GroupId, fault: PartitionFault) -> bool {
        let now = self.context.clock.monotonic_ms();
        let is_new = self.backoff.lock().record_failure(id, fault.clone(), now);
        if is_new {
            let (reason, step) = (&fault.reason, fault.step());
            tracing::error!(%partition, reason, "cannot open the partition: {step}");
        }
        is_new
    }

    /// Syncs the filesystem so that the files of new partitions can be closed. Their own flushes still sync them, and
    /// detect any failure here.
    fn sync_opened_partitions(&self, opened: &[Arc<Partition>]) {
        for dir in self.context.dirs.online().filter(|dir| !dir.is_stalled()) {
            let flusher = self.flusher.for_dir(dir);
            let failures = flusher.filesystem_failures();
            flusher.try_syncfs();
            if flusher.filesystem_failures() != failures {
                let on_disk = opened.iter().filter(|it| Arc::ptr_eq(&it.dir().disk, &dir.disk));
                on_disk.for_each(|partition| partition.fail_if_dir_unsynced());
                flusher.handle_syncfs_failures(failures);
            }
        }
    }

    /// Without a `placer`, a new partition is assumed to be in the first directory.
    fn open_options<'a>(
        &'a self,
        topic: &Topic,
        index: i32,
        assignment: &ImagePartition,
        image: &Image,
        placer: Option<&mut PartitionPlacer<'_>>,
    ) -> OpenPartition<'a> {
        let id = GroupId::new(topic.id, index);
        let state = self.context.journal.group(id).unwrap_or_default();
        let dir = match placer {
            Some(placer) => placer.dir_of(&topic.name, id, &state),
            None => self.context.dirs.by_id(state.home.dir).clone(),
        };
        let (flush_queue, counters) = self.flusher.for_dir(&dir).queue_and_counters();
        let settings = self.settings_of(&topic.name, image);
        let remote_rules = || self.remote_rules_of(&topic.name, &settings, image);
        let unclean_recovery = assignment.last_recovery();
        OpenPartition {
            remote: unclean_recovery.map(|_| (&self.remote_recoveries, remote_rules())),
            topic: topic.name.clone(),
            id,
            files: LogFiles::new(dir.disk.clone(), dir.partition_path(&topic.name, id)),
            dir,
            dirs: self.context.dirs.all(),
            removals: Some(&self.removals),
            is_replicated: assignment.replicas.len() > 1,
            settings,
            member: member_of(self.node_id, assignment.replica_epoch(self.node_id).unwrap_or(FOUNDER)),
            initial_voters: assignment
                .founders()
                .iter()
                .map(|&node| member_of(node, FOUNDER))
                .collect(),
            is_in_cluster: self.identity.is_some(),
            unclean_recovery,
            journal: &self.context.journal,
            flush_queue,
            counters,
            traffic: self.hosted.traffic.of(&topic.name, id),
            peers: &self.peers,
            state,
            stop: self.stop_kind_for(id),
            now_ms: self.context.clock.wall_ms(),
            is_filesystem_synced: false,
            deleted: &self.metadata.deleted,
        }
    }
}

fn partition_count(image: &Image, topic: &Topic) -> usize {
    image.topic_by_id(topic.id).map_or(0, |topic| topic.partitions.len())
}
