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

use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use consensus::{FOUNDER, member_of};
use parking_lot::Mutex;
use storage::disk::is_full;
use storage::journal::{CleanedSegment, GroupId, JournalError};
use storage::log::{LogError, LogFiles, StopKind, install_dir};
use storage::planted::{Bug, is_planted};
use uuid::Uuid;

use crate::base::log;
use crate::config::{PartitionSettings, RemoteRules, TopicSettings};
use crate::data_dir::{ClusterIdentity, WITH_LEVEL_2, WITH_SECURITY, WITH_TRANSACTIONS};
use crate::maintenance::DiskSpaces;
use crate::metadata::features::{WEIR_VERSION, has_level_2};
use crate::metadata::image::{Image, Overrides, Partition as ImagePartition, ResourceType, Topic};
use crate::metadata::topic_name::{TRANSACTION_STATE_TOPIC, is_internal_topic};
use crate::store::context::NodeContext;
use crate::store::deferred_removal::Removals;
use crate::store::dirs::LogDir;
use crate::store::fault::{FaultKind, PartitionFault};
use crate::store::flush::{Flusher, Urgency};
use crate::store::partition::open::OpenPartition;
use crate::store::partition::remote_recovery::RemoteRecoveries;
use crate::store::partition::{HostedPartitions, Partition, finish_install};
use crate::store::subscribers::{Errand, Errands, Follower};
use crate::transport::{Manifest, Peers};
use metadata_cache::Metadata;
use metadata_log::MetadataError;
use open_backoff::OpenBackoff;
use placement::{Placer, Preferred};
use recent_partitions::RecentPartitions;

const LOG_TARGET: &str = "broker::node::metadata::reconcile";
/// A released target, which lacks the usual prefix.
const FORMAT_LOG_TARGET: &str = "node::metadata::reconcile";
/// After so many new partitions the filesystem is synced: until then each holds two files open.
const SYNC_AFTER_OPENED: usize = 500;

/// From this many partitions on, one sync of the filesystem at start is cheaper than two for each.
const SYNC_ALL_FROM: usize = 4;

/// Told of what happens to this node's topics; called while the metadata is applied, so it must not wait.
pub trait TopicObserver: Send + Sync {
    /// A partition was opened (at start, or just created).
    fn opened(&self, partition: &Arc<Partition>);
    /// A topic is gone.
    fn removed(&self, topic: &str, id: Uuid);
    /// The configuration of topics or brokers changed.
    fn configured(&self, image: &Image);
}

/// Whether this node has become the controller since the last check.
#[derive(Debug, Default)]
pub(crate) struct NewlyElected(pub(crate) AtomicBool);

/// Keeps the node's partitions as the metadata has them.
pub(crate) struct Reconciler {
    pub(crate) context: Arc<NodeContext>,
    pub(crate) hosted: Arc<HostedPartitions>,
    pub(crate) flusher: Arc<Flusher>,
    pub(crate) metadata: Arc<Metadata>,
    pub(crate) removals: Arc<Removals>,
    pub(crate) space: Arc<DiskSpaces>,
    pub(crate) settings: Arc<dyn TopicSettings>,
    pub(crate) errands: Arc<Errands>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) node_id: i32,
    /// Where it is one of several nodes.
    pub(crate) place: Option<ClusterIdentity>,
    /// How the life before this one ended: what partitions are opened by, also those whose turn comes late.
    pub(crate) stop: StopKind,
    pub(crate) observer: OnceLock<Arc<dyn TopicObserver>>,
    /// Held while committed metadata is applied.
    pub(crate) applying: Mutex<()>,
    pub(crate) tries: Mutex<OpenBackoff>,
    /// Whether some replica, or its directory, may still have to make way for its successor.
    pub(crate) has_predecessors: AtomicBool,
    /// This boot's id, while the journal has an earlier one because some partition could not be read yet.
    pub(crate) boot_to_note: Mutex<Option<String>>,
    pub(crate) preferred: Preferred,
    pub(crate) recent: Mutex<RecentPartitions>,
    pub(crate) remote_recoveries: RemoteRecoveries,
}

/// Applies the metadata whenever more of it is committed.
pub(crate) struct ApplyMetadata(Arc<Errand>, Arc<NewlyElected>);

impl ApplyMetadata {
    pub(crate) fn new(errands: &Arc<Errands>, topics: &Arc<Reconciler>, newly_elected: &Arc<NewlyElected>) -> Self {
        let topics = Arc::downgrade(topics);
        let run = move || {
            if let Some(topics) = topics.upgrade()
                && let Err(error) = topics.apply()
                && let Some(repeated) = topics.context.may_say("applying metadata", &error)
            {
                log::error!(%error, repeated, "cannot apply committed metadata");
            }
        };
        ApplyMetadata(errands.errand(run), newly_elected.clone())
    }
}

impl Follower for ApplyMetadata {
    fn committed(&self, _: i64) {
        self.0.ask();
    }

    fn leads(&self, epoch: Option<i32>) {
        self.1.0.store(epoch.is_some(), Ordering::Release);
    }

    fn failed(&self) {
        self.1.0.store(false, Ordering::Release);
        log::error!("the metadata log is out of service; this node applies no topic changes until it recovers");
    }
}

impl Reconciler {
    /// Who is told of topics. Set once; it is told of every partition that is open already.
    pub(crate) fn set_observer(&self, observer: Arc<dyn TopicObserver>) {
        let _nothing_changes = self.applying.lock();
        for partition in self.hosted.topics.load().partitions() {
            observer.opened(partition);
        }
        observer.configured(&self.metadata.image());
        assert!(self.observer.set(observer).is_ok(), "a node has one observer");
    }

    /// Applies what the metadata log has committed since the last call.
    fn apply(&self) -> Result<(), MetadataError> {
        let _one_at_a_time = self.applying.lock();
        let before = self.metadata.image_full();
        let after = Arc::new(self.metadata.read_on()?);
        self.note_deeds(&before, &after)?;
        for broker in after.brokers() {
            let known = before.broker(broker.id).and_then(|known| known.directory);
            if known.is_some_and(|known| broker.directory.is_some_and(|now| now.id != known.id)) {
                self.peers.leaders().forget_node(broker.id);
            }
        }
        self.remove_topics(&before, &after);
        self.remove_left(&after);
        self.make_way(&after);
        self.open_topics(&after, false, Some(&before));
        self.configure(&before, &after);
        if before.has_any_tie_breakers() || after.has_any_tie_breakers() {
            self.hosted.each(|partition| partition.note_tie_breaker(&after));
        }
        self.recent
            .lock()
            .note(&before, &after, self.context.clock.monotonic_ms());
        self.metadata.publish(after);
        Ok(())
    }

    /// What a node does because of the metadata, its own disk can explain: that this is committed is in the journal, synced,
    /// before a replica is made or removed. So a restarted node's image is never older than its deeds, though nobody leads the
    /// metadata yet. A node that is alone has it committed at its start.
    fn note_deeds(&self, before: &Image, after: &Image) -> Result<(), MetadataError> {
        let is_new = before.offset() != after.offset();
        let metadata = self.hosted.metadata();
        if !metadata.has_company() || !is_new || is_planted(Bug::DeedsNotNoted) {
            return Ok(());
        }
        let noted = metadata.with_replica(|replica| {
            let records: Vec<_> = replica.take_mark().into_iter().map(|it| (metadata.id, it)).collect();
            // One that is out of service has no mark to give, whatever it has committed.
            replica.check_sound()?;
            let noted = self
                .context
                .journal
                .append(&records)
                .and_then(|_| self.context.journal.sync());
            if noted.is_err() {
                replica.mark_refused();
            }
            Ok(noted)
        });
        match noted {
            Some(Err(error)) => Err(MetadataError::Journal(error)),
            Some(Ok(_)) => Ok(()),
            None => Err(MetadataError::OutOfService),
        }
    }

    /// Puts files that a partition's leader has sent in the place of its log. `false`: the log has all that by now, or somebody is
    /// at it.
    pub(crate) fn install(
        &self,
        (group, files): (GroupId, &Path),
        manifest: &Manifest,
        segments: Vec<CleanedSegment>,
    ) -> Result<bool, LogError> {
        let _nothing_changes = self.applying.lock();
        let Some(partition) = self.hosted.topics.partition_by_id(group.topic_id, group.partition) else {
            return Ok(false);
        };
        if partition.is_leaving() || install_dir(&partition.reader().files().dir) != files {
            // It moves to another directory, or has done so since the files came.
            return Ok(false);
        }
        if !finish_install::close_for(&partition, manifest, || ()) {
            return Ok(false);
        }
        self.hosted.topics.update(|topics| topics.remove_partition(group));
        let placed = finish_install::commit(&partition, &self.context.journal, manifest, segments);
        // What was opened in this life is as after a kill.
        self.tries.lock().note_rebuilt(group);
        self.open_topics(&self.metadata.image_full(), false, None);
        placed.map(|()| true)
    }

    /// Opens a partition that was closed to be moved, where the journal says. Until then the closed one is found. The caller keeps
    /// the node's partitions from changing.
    pub(crate) fn open_again(&self, partition: &Partition) {
        partition.note_left();
        // What was opened in this life is as after a kill.
        self.tries.lock().note_rebuilt(partition.id);
        self.open_topics(&self.metadata.image_full(), false, None);
    }

    /// Applies the committed metadata that could not be read when it was committed.
    pub(crate) fn apply_behind(&self) {
        if self.metadata.is_behind()
            && let Err(error) = self.apply()
            && let Some(repeated) = self.context.may_say("applying metadata", &error)
        {
            log::error!(%error, repeated, "cannot apply committed metadata; will retry");
        }
    }

    /// Tries again to open the partitions that could not be opened, say because the disk was full.
    pub(crate) fn open_missing(&self) {
        let _nothing_changes = self.applying.lock();
        let image = self.metadata.image_full();
        self.continue_member_changes(&image);
        let open = self.hosted.topics.load().partitions().count();
        if open < self.count_here(&image) || self.tries.lock().has_unopened() {
            self.open_topics(&image, false, None);
        }
        self.note_boot();
    }

    /// The partitions that the metadata has and that could never be opened yet: topic, index, and the trouble.
    pub(crate) fn missing_partitions(&self) -> Vec<(Arc<str>, i32, PartitionFault)> {
        let topics = self.hosted.topics.load_full();
        let image = self.metadata.image_full();
        if topics.partitions().count() >= self.count_here(&image) {
            return Vec::new();
        }
        let is_open = |id, index| topics.partition(GroupId::new(id, index)).is_some();
        let missing = self
            .held_here(&image)
            .filter(|(topic, index, _)| !is_open(topic.id, *index));
        let tries = self.tries.lock();
        let trouble = |topic_id, partition| {
            let known = tries.why_unopened(GroupId { topic_id, partition });
            known.unwrap_or_else(|| PartitionFault {
                kind: FaultKind::Unavailable,
                reason: "it is being opened".to_string(),
            })
        };
        missing
            .map(|(topic, index, _)| (topic.name.clone(), index, trouble(topic.id, index)))
            .collect()
    }

    /// Tells the journal that this boot has read all that an earlier one may have torn: from here on a later start need not look
    /// for that. Unless it is still to be found, in a partition that could not be read.
    pub(crate) fn begin_boot(&self, is_verified: bool, boot_id: &str, last_boot_id: &str) -> Result<(), JournalError> {
        let known = if is_verified { boot_id } else { last_boot_id };
        let is_noted = match self.context.journal.started(known) {
            Ok(_) => is_verified,
            // The replay of a write-ahead ring may have taken the last room. The journal has no orderly stop to take back.
            Err(JournalError::Io { source, .. }) if is_full(&source) && self.stop != StopKind::Clean => false,
            Err(error) => return Err(error),
        };
        *self.boot_to_note.lock() = (!is_noted).then(|| boot_id.to_string());
        Ok(())
    }

    /// The same, once all is read that could not be at the start.
    fn note_boot(&self) {
        let mut waiting = self.boot_to_note.lock();
        if self.tries.lock().has_unopened() {
            return;
        }
        if let Some(boot_id) = waiting.take()
            && let Err(error) = self.context.journal.started(&boot_id)
        {
            log::debug!(%error, "cannot record the completed startup recovery in the journal; will retry");
            *waiting = Some(boot_id);
        }
    }

    /// Opens anew, from disk, the partitions whose replica stopped at a broken invariant of its own, or because the disk
    /// refused something: what is in memory is not to be trusted, what is durable is. Each so often only, lest one that breaks
    /// at once keeps the node busy.
    pub(crate) fn rebuild_failed(&self) {
        let _nothing_changes = self.applying.lock();
        let topics = self.hosted.topics.load_full();
        let mut has_closed = false;
        let may_be_asked = |it: &Partition| !it.is_stand_in() && !it.is_leaving() && !it.dir().is_stalled();
        for partition in topics.partitions().filter(|it| may_be_asked(it)) {
            if self.close_to_rebuild(partition) {
                self.hosted
                    .topics
                    .update(|topics| topics.remove_partition(partition.id));
                has_closed = true;
            }
        }
        if has_closed {
            self.open_topics(&self.metadata.image_full(), false, None);
        }
    }

    /// Closes a partition if it has failed, and it is time to open it anew; whether it did.
    pub(crate) fn close_to_rebuild(&self, partition: &Partition) -> bool {
        let Some(failure) = partition.to_be_reopened() else {
            return false;
        };
        let now = self.context.clock.monotonic_ms();
        // While the flusher has it, it is not left alone.
        if partition.is_queued() || !self.tries.lock().may_rebuild(partition.id, &failure, now) {
            return false;
        }
        if !partition.is_stand_in() {
            log::warn!(%partition, "reopening the partition from disk");
        }
        partition.close();
        true
    }

    /// How the life before ended, for a partition: what was opened in this one is as after a kill.
    fn stop_of(&self, id: GroupId) -> StopKind {
        match self.tries.lock().was_rebuilt(id) {
            true => StopKind::Killed,
            false => self.stop,
        }
    }

    /// One sync of the filesystem in place of one for each file and directory, where the node did not stop in order.
    /// Whether there was one. After an error no later sync would prove anything.
    pub(crate) fn sync_at_start(&self, image: &Image) -> io::Result<bool> {
        if self.stop == StopKind::Clean || self.count_here(image) < SYNC_ALL_FROM {
            return Ok(false);
        }
        for (topic, index, known) in self.held_here(image) {
            let opening = self.opening(topic, index, known, image, None);
            if !opening.dir.is_offline() && opening.settle_lengths().is_err() {
                // Opening that one will say why.
                return Ok(false);
            }
        }
        let mut is_synced = true;
        for dir in self.context.dirs.online() {
            let Err(error) = dir.disk.sync_filesystem(&dir.path) else {
                continue;
            };
            let is_beside = |it: &&Arc<LogDir>| Arc::ptr_eq(&it.disk, &dir.disk);
            match error.kind() {
                io::ErrorKind::Unsupported => is_synced = false,
                _ if is_beside(&self.context.dirs.first()) => return Err(error),
                _ => self
                    .context
                    .dirs
                    .online()
                    .filter(is_beside)
                    .for_each(|it| it.fail(&error)),
            }
        }
        Ok(is_synced)
    }

    /// How many partitions of the image have a replica on this node.
    fn count_here(&self, image: &Image) -> usize {
        match image.brokers().nth(1) {
            Some(_) => self.held_here(image).count(),
            None => image.partition_count(),
        }
    }

    /// Whether the image is of a time when the cluster knew this node's disk. One from before, when the node had another, says what was
    /// on that: to make it anew would be to vote without its memory.
    fn knows_disk(&self, image: &Image) -> bool {
        is_planted(Bug::EmptyDiskVotes)
            || self.place.is_none_or(|place| {
                let known = image.broker(self.node_id).and_then(|broker| broker.directory);
                // The founder notes its own later.
                known.map_or(place.first == place.own, |known| known.id == place.directory)
            })
    }

    /// The partitions of the image that have a replica on this node: topic, index, and what the image knows of it.
    pub(crate) fn held_here<'a>(
        &self,
        image: &'a Image,
    ) -> impl Iterator<Item = (&'a Arc<Topic>, i32, &'a ImagePartition)> + use<'a> {
        let own = self.node_id;
        let knows_disk = self.knows_disk(image);
        let of_topic = |topic: &'a Arc<Topic>| topic.partitions.iter().zip(0..).map(move |it| (topic, it));
        image
            .topics()
            .flat_map(of_topic)
            .filter(move |(_, (partition, _))| knows_disk && partition.replicas.contains(&own))
            .map(|(topic, (partition, index))| (topic, index, partition))
    }

    /// Notes in the data directory which releases can still open it. Once there are coordinators of transactions any log may get some.
    /// What the disk refuses is tried again with the next change.
    fn note_format(&self, image: &Image) {
        let format = if has_level_2(image) {
            WITH_LEVEL_2
        } else if image.feature_level(WEIR_VERSION) >= 1 {
            WITH_SECURITY
        } else if image.topic(TRANSACTION_STATE_TOPIC).is_some() {
            WITH_TRANSACTIONS
        } else {
            return;
        };
        if let Err(error) = self.metadata.keep_out_before(format, &self.context) {
            tracing::warn!(target: FORMAT_LOG_TARGET, %error, "cannot raise the data directory format, which keeps older releases from opening it");
        }
    }

    /// Opens every partition of the image that is held here and not open yet. Whether every one of them could be read,
    /// damaged or not. `before`: the image without those that are being made.
    pub(crate) fn open_topics(&self, image: &Image, is_filesystem_synced: bool, before: Option<&Image>) -> bool {
        self.note_format(image);
        let mut opened = Vec::new();
        let mut is_verified = true;
        let failures = self.flusher.all_filesystem_failures();
        let local = self.hosted.topics.load_full();
        let mut placer = Placer {
            dirs: &self.context.dirs,
            space: &self.space,
            preferred: &self.preferred,
            open: &local,
            image,
            node_id: self.node_id,
            sites: Default::default(),
        };
        let mut replaced = Vec::new();
        let now = self.context.clock.monotonic_ms();
        for (topic, index, in_image) in self.held_here(image) {
            let id = GroupId::new(topic.id, index);
            let known = local.partition(id);
            let is_open = known.is_some_and(|known| !known.is_stand_in() || known.to_be_reopened().is_none());
            let is_open = is_open && !known.is_some_and(|known| known.has_left());
            if is_open || !self.tries.lock().may_open(id, now) {
                continue;
            }
            let opening = OpenPartition {
                is_filesystem_synced,
                ..self.opening(topic, index, in_image, image, Some(&mut placer))
            };
            let (partition, was_read) = opening.run();
            partition.set_remote_rules(self.remote_rules_of(&topic.name, &partition.settings(), image));
            is_verified &= was_read;
            if let Some(count) = before.map(|before| partition_count(before, topic)) {
                partition.note_made(count);
                // Its group has no leader yet, and need not wait for one to be missed.
                let place = in_image.founders().iter().position(|node| *node == self.node_id);
                partition.hasten_election(place.unwrap_or(0));
            }
            if partition.is_stand_in() {
                let trouble = partition.trouble().expect("it stands for one that could not be opened");
                if !self.tell_unopened(&partition, id, trouble) && known.is_some() {
                    continue;
                }
            } else if self.tries.lock().note_opened(id) {
                log::info!(%partition, "opened the partition after earlier failures");
            }
            replaced.extend(known.cloned());
            let partition = Arc::new(partition);
            partition.note_tie_breaker(image);
            if in_image.is_shared() {
                partition.start_replication(&self.errands, &self.flusher);
            }
            opened.push(partition);
            if opened.len() % SYNC_AFTER_OPENED == 0 {
                self.sync_opened(&opened);
            }
        }
        if self.tries.lock().has_unopened() {
            let is_there = |id: GroupId| image.topic_by_id(id.topic_id).is_some();
            self.tries.lock().keep(is_there);
        }
        if opened.is_empty() {
            return is_verified;
        }
        self.hosted
            .topics
            .update(|topics| opened.iter().for_each(|partition| topics.insert(partition.clone())));
        // Until here nobody else found them.
        self.flusher.doubt_all_names_after(&failures);
        for partition in &opened {
            if let Some(observer) = self.observer.get() {
                observer.opened(partition);
            }
            partition.note_observed();
            self.flusher.push(partition, Urgency::Later);
        }
        // All in one pass.
        self.flusher.hurry();
        replaced.iter().for_each(|stand_in| stand_in.close());
        is_verified
    }

    /// A partition could not be opened: says so once for each reason. Whether it did.
    fn tell_unopened(&self, partition: &dyn std::fmt::Display, id: GroupId, trouble: PartitionFault) -> bool {
        let now = self.context.clock.monotonic_ms();
        let is_new = self.tries.lock().note_unopened(id, trouble.clone(), now);
        if is_new {
            let (reason, step) = (&trouble.reason, trouble.step());
            log::error!(%partition, reason, "cannot open the partition: {step}");
        }
        is_new
    }

    /// Lets the files of new partitions be closed. Their flushes sync them all the same, and see what failed here.
    fn sync_opened(&self, opened: &[Arc<Partition>]) {
        for dir in self.context.dirs.online().filter(|dir| !dir.is_stalled()) {
            let flusher = self.flusher.of(dir);
            let failures = flusher.filesystem_failures();
            flusher.sync_whole();
            if flusher.filesystem_failures() != failures {
                let there = opened.iter().filter(|it| Arc::ptr_eq(&it.dir().disk, &dir.disk));
                there.for_each(|partition| partition.doubt_names());
                flusher.doubt_names_after(failures);
            }
        }
    }

    /// Without a `placer` a new partition is taken to lie in the first directory.
    fn opening<'a>(
        &'a self,
        topic: &Topic,
        index: i32,
        in_image: &ImagePartition,
        image: &Image,
        placer: Option<&mut Placer<'_>>,
    ) -> OpenPartition<'a> {
        let id = GroupId::new(topic.id, index);
        let state = self.context.journal.group(id).unwrap_or_default();
        let dir = match placer {
            Some(placer) => placer.dir_of(&topic.name, id, &state),
            None => self.context.dirs.by_id(state.home.dir).clone(),
        };
        let (flush_queue, counters) = self.flusher.of(&dir).queue_and_counters();
        let settings = self.settings_of(&topic.name, image);
        let remote = |_| {
            (
                &self.remote_recoveries,
                self.remote_rules_of(&topic.name, &settings, image),
            )
        };
        OpenPartition {
            remote: in_image.refounded().map(remote),
            topic: topic.name.clone(),
            id,
            files: LogFiles::new(dir.disk.clone(), dir.of_partition(&topic.name, id)),
            dir,
            dirs: self.context.dirs.all(),
            removals: Some(&self.removals),
            is_shared: in_image.replicas.len() > 1,
            settings,
            member: member_of(self.node_id, in_image.replica_epoch(self.node_id).unwrap_or(FOUNDER)),
            founders: in_image
                .founders()
                .iter()
                .map(|&node| member_of(node, FOUNDER))
                .collect(),
            is_in_cluster: self.place.is_some(),
            refounded: in_image.refounded(),
            journal: &self.context.journal,
            flush_queue,
            counters,
            peers: &self.peers,
            state,
            stop: self.stop_of(id),
            now_ms: self.context.clock.wall_ms(),
            is_filesystem_synced: false,
            deleted: &self.metadata.deleted,
        }
    }

    fn settings_of(&self, topic: &str, image: &Image) -> Arc<PartitionSettings> {
        let overrides = image.overrides(ResourceType::Topic, topic);
        self.settings
            .partition_settings(topic, overrides, &self.broker_overrides(image))
    }

    fn remote_rules_of(&self, topic: &str, settings: &PartitionSettings, image: &Image) -> RemoteRules {
        let overrides = image.overrides(ResourceType::Topic, topic);
        match overrides.is_empty() || is_internal_topic(topic) {
            true => RemoteRules::DISABLED,
            false => self
                .settings
                .remote_rules(settings, overrides, &self.broker_overrides(image)),
        }
    }

    /// The broker-level overrides in force: this node's own over the cluster's default.
    pub(crate) fn broker_overrides(&self, image: &Image) -> Overrides {
        let mut overrides = image.overrides(ResourceType::Broker, "").clone();
        let own = image.overrides(ResourceType::Broker, &self.node_id.to_string());
        overrides.extend(own.iter().map(|(name, value)| (name.clone(), value.clone())));
        overrides
    }

    fn configure(&self, before: &Image, after: &Image) {
        if before.is_configured_as(after) {
            return;
        }
        let all = self.broker_overrides(before) != self.broker_overrides(after);
        let kind = ResourceType::ClientMetrics;
        let mut any = all || !before.resources(kind).eq(after.resources(kind));
        for topic in self.hosted.topics.load().iter() {
            let changed =
                before.overrides(ResourceType::Topic, &topic.name) != after.overrides(ResourceType::Topic, &topic.name);
            if !all && !changed {
                continue;
            }
            any = true;
            let settings = self.settings_of(&topic.name, after);
            let remote_rules = self.remote_rules_of(&topic.name, &settings, after);
            for partition in topic.partitions.values() {
                partition.set_remote_rules(remote_rules);
                partition.set_settings(settings.clone());
                self.flusher.push(partition, Urgency::Now);
            }
        }
        if let Some(observer) = self.observer.get().filter(|_| any) {
            observer.configured(after);
        }
    }
}

fn partition_count(image: &Image, topic: &Topic) -> usize {
    image.topic_by_id(topic.id).map_or(0, |topic| topic.partitions.len())
}
