//! The metadata's own replica: how it is opened, also after it has failed, and how it begins anew when most of its voters are lost for good.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

use consensus::{FOUNDER, member_of};
use parking_lot::Mutex;
use storage::disk::Disk;
use storage::journal::{GroupId, Journal};
use storage::leader_epochs::recovery_epoch;
use storage::log::{LogFiles, StopKind};
use uuid::Uuid;

use super::{StartError, stop_kind};
use crate::base::clock::SystemClock;
use crate::base::metadata_lease::MetadataLease;
use crate::base::{METADATA_TOPIC, METADATA_TOPIC_ID, log};
use crate::config::{PartitionSettings, metadata_partition};
use crate::data_dir::Meta;
use crate::node::Node;
use crate::reconciler::ApplyMetadata;
use crate::store::context::NodeContext;
use crate::store::dirs::Dirs;
use crate::store::flush::{FlushCounters, FlushQueue, Urgency};
use crate::store::partition::open::OpenPartition;
use crate::transport::Peers;

const LOG_TARGET: &str = "broker::node::start::metadata";

/// What the metadata's replica is opened with, and shares with those that follow.
#[derive(Default)]
pub(super) struct OpenMetadata {
    pub(super) queue: Arc<FlushQueue>,
    pub(super) counters: Arc<FlushCounters>,
    pub(super) peers: Arc<Peers>,
    deleted: Mutex<BTreeSet<Uuid>>,
}

impl OpenMetadata {
    pub(super) fn opening<'a>(
        &'a self,
        context: &'a NodeContext,
        meta: &Meta,
        settings: PartitionSettings,
        stop: StopKind,
    ) -> OpenPartition<'a> {
        let id = GroupId::new(METADATA_TOPIC_ID, 0);
        let alone = member_of(meta.node_id, FOUNDER);
        let (member, first) = meta.place.map_or((alone, alone), |place| (place.own, place.first));
        OpenPartition {
            topic: METADATA_TOPIC.into(),
            id,
            files: LogFiles::new(
                context.disk.clone(),
                context.data_dir.join(format!("{METADATA_TOPIC}-0")),
            ),
            dir: context.dirs.first().clone(),
            dirs: context.dirs.all(),
            removals: None,
            is_shared: meta.place.is_some(),
            settings: Arc::new(settings),
            member,
            founders: vec![first],
            is_in_cluster: meta.place.is_some(),
            refounded: None,
            journal: &context.journal,
            flush_queue: &self.queue,
            counters: &self.counters,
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
    /// From now on what the metadata's replica commits is applied.
    pub(super) fn follow_metadata(&self) {
        let follower = ApplyMetadata::new(&self.errands, &self.reconciler, &self.newly_elected);
        self.hosted.metadata().set_follower(Some(Arc::new(follower)));
    }

    /// Opens the metadata's replica anew from disk if it has failed, as is done for partitions. The image stays: it is of
    /// committed records, and goes on once the replica knows again that there are more.
    pub(crate) fn rebuild_metadata(&self) {
        let _nothing_changes = self.reconciler.applying.lock();
        let failed = self.hosted.metadata();
        if !self.reconciler.close_to_rebuild(&failed) {
            return;
        }
        let (queue, counters) = self.flusher.queue_and_counters();
        let shared = OpenMetadata {
            queue: queue.clone(),
            counters: counters.clone(),
            peers: self.peers.clone(),
            deleted: Mutex::default(),
        };
        let failures = self.flusher.filesystem_failures();
        let settings = PartitionSettings::clone(&failed.settings());
        let (metadata, _) = shared
            .opening(&self.context, &self.meta, settings, StopKind::Killed)
            .run();
        let metadata = Arc::new(metadata);
        if self.meta.place.is_some() {
            metadata.start_replication(&self.errands, &self.flusher);
        }
        self.hosted.set_metadata(metadata.clone());
        self.flusher.doubt_names_after(failures);
        if let Some(reason) = metadata.out_of_service() {
            if let Some(repeated) = self.may_say("opening the metadata", &reason) {
                log::error!(reason, repeated, "the metadata log is out of service");
            }
            return;
        }
        self.follow_metadata();
        self.flusher.push(&metadata, Urgency::Now);
    }
}

/// The data directory of a node among several, which has stopped.
pub struct RecoverMetadata {
    /// The disk.
    pub disk: Arc<dyn Disk>,
    /// The directory, locked by the caller.
    pub data_dir: PathBuf,
    /// Whose it is.
    pub meta: Meta,
}

impl RecoverMetadata {
    /// Says how much of the metadata it has. With `refounds` that is the metadata from now on, and this node its only voter: the
    /// other nodes follow it unless they have more.
    pub fn run(self, refounds: bool) -> Result<consensus::LogProgress, StartError> {
        let RecoverMetadata { disk, data_dir, meta } = self;
        if Journal::inspect(&*disk, &data_dir)?.is_none() {
            return Err(StartError::JournalLost(data_dir));
        }
        let (journal, recovered) = Journal::open(disk.clone(), &data_dir)?;
        journal.keep_witness()?;
        let boot_id = disk.boot_id(&data_dir).map_err(|source| StartError::Io {
            path: "the boot id".into(),
            source,
        })?;
        let boot_id = crate::data_dir::roster::boot_id_of_stopped(&*disk, &data_dir, boot_id)?;
        let context = NodeContext {
            dirs: Dirs::one(disk.clone(), data_dir.clone()),
            disk,
            data_dir,
            clock: Arc::new(SystemClock::default()),
            is_new: recovered.is_new,
            journal: Arc::new(journal),
            lease: MetadataLease::new(true),
            meta_lock: Default::default(),
            repeats: Mutex::default(),
        };
        let shared = OpenMetadata::default();
        let opening = |stop| shared.opening(&context, &meta, metadata_partition(), stop);
        let (metadata, _) = opening(stop_kind(&recovered, &boot_id)).run();
        if let Some(trouble) = metadata.trouble() {
            return Err(trouble.into());
        }
        let reach = metadata.lock_replica().reach().unwrap_or_default();
        drop(metadata);
        if refounds {
            opening(StopKind::Killed).refound(recovery_epoch(reach.term, context.clock.wall_ms()))?;
        }
        Ok(reach)
    }
}
