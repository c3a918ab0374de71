//! Opens the metadata's own replica: at startup, after it has failed, and after it has received its leader's files.

use std::collections::BTreeSet;
use std::sync::Arc;

use consensus::{FOUNDER, member_of};
use parking_lot::Mutex;
use storage::journal::{CleanedSegment, GroupId};
use storage::log::{LogError, LogFiles, StopKind};
use uuid::Uuid;
use weir_settings::PartitionSettings;

use crate::base::{METADATA_TOPIC, METADATA_TOPIC_ID};
use crate::data_dir::Meta;
use crate::node::Node;
use crate::reconciler::ApplyMetadata;
use crate::store::context::NodeContext;
use crate::store::flush::{FlushCounters, FlushQueue, Urgency};
use crate::store::partition::open::OpenPartition;
use crate::store::partition::{Partition, finish_install};
use crate::transport::{Manifest, Peers};

/// The resources for opening the metadata replica, which the other partitions then share.
#[derive(Default)]
pub(crate) struct MetadataReplicaResources {
    pub(crate) queue: Arc<FlushQueue>,
    pub(crate) counters: Arc<FlushCounters>,
    pub(crate) peers: Arc<Peers>,
    deleted: Mutex<BTreeSet<Uuid>>,
}

impl MetadataReplicaResources {
    pub(crate) fn open_options<'a>(
        &'a self,
        context: &'a NodeContext,
        meta: &Meta,
        settings: PartitionSettings,
        stop: StopKind,
    ) -> OpenPartition<'a> {
        let (id, dir) = (GroupId::new(METADATA_TOPIC_ID, 0), context.dirs.first().clone());
        let standalone = member_of(meta.node_id, FOUNDER);
        let (member, first) = meta
            .place
            .map_or((standalone, standalone), |identity| (identity.own, identity.first));
        OpenPartition {
            topic: METADATA_TOPIC.into(),
            id,
            files: LogFiles::new(context.disk.clone(), dir.partition_path(METADATA_TOPIC, id)),
            dir,
            dirs: context.dirs.all(),
            removals: None,
            is_replicated: meta.place.is_some(),
            settings: Arc::new(settings),
            member,
            initial_voters: vec![first],
            is_in_cluster: meta.place.is_some(),
            unclean_recovery: None,
            remote: None,
            journal: &context.journal,
            flush_queue: &self.queue,
            counters: &self.counters,
            traffic: Arc::default(),
            peers: &self.peers,
            state: context.journal.group(id).unwrap_or_default(),
            stop,
            now_ms: context.clock.wall_ms(),
            is_filesystem_synced: false,
            deleted: &self.deleted,
        }
    }
}

impl Node {
    /// Subscribes the reconciler to committed metadata records.
    pub(crate) fn subscribe_to_metadata(&self) {
        let subscriber = ApplyMetadata::new(&self.reconciler, self.newly_elected.clone());
        self.hosted.metadata().set_follower(Some(Arc::new(subscriber)));
    }

    /// Reopens the metadata replica from disk if it has failed. The image holds only committed records, so it is kept,
    /// and advances again after the replica's commit offset has passed it.
    pub(crate) fn reopen_failed_metadata(&self) {
        let _apply_guard = self.reconciler.applying.lock();
        let failed = self.hosted.metadata();
        if self.reconciler.close_for_reopen(&failed) {
            self.reopen_metadata(&failed);
        }
    }

    /// Replaces the metadata log with the leader's files. Returns `false` if the log has caught up or is busy.
    pub(crate) fn install_metadata(
        &self,
        manifest: &Manifest,
        segments: Vec<CleanedSegment>,
    ) -> Result<bool, LogError> {
        let _apply_guard = self.reconciler.applying.lock();
        let metadata = self.hosted.metadata();
        // Unsubscribe, or the subscriber would report the closing as a failure.
        if !finish_install::close_for_install(&metadata, manifest, || metadata.set_follower(None)) {
            return Ok(false);
        }
        let placed = finish_install::commit(&metadata, &self.context.journal, manifest, segments);
        self.reopen_metadata(&metadata);
        placed.map(|()| true)
    }

    /// Opens a new replica in place of a closed one. The caller must hold the reconciler's `applying` lock.
    fn reopen_metadata(&self, closed: &Partition) {
        let (queue, counters) = self.flusher.queue_and_counters();
        let shared = MetadataReplicaResources {
            queue: queue.clone(),
            counters: counters.clone(),
            peers: self.peers.clone(),
            deleted: Mutex::default(),
        };
        let failures = self.flusher.filesystem_failures();
        let settings = PartitionSettings::clone(&closed.settings());
        let (metadata, _) = shared
            .open_options(&self.context, &self.meta, settings, StopKind::Killed)
            .run();
        let metadata = Arc::new(metadata);
        if self.meta.place.is_some() {
            metadata.start_replication(&self.tasks);
        }
        self.hosted.set_metadata(metadata.clone());
        self.flusher.handle_syncfs_failures(failures);
        if let Some(reason) = metadata.out_of_service() {
            if let Some(repeated) = self.allow_log("opening the metadata", &reason) {
                tracing::error!(reason, repeated, "the metadata log is out of service");
            }
            return;
        }
        self.subscribe_to_metadata();
        self.flusher.push(&metadata, Urgency::Now);
    }
}
