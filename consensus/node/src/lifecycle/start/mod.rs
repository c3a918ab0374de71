//! Starts a node: data directory, journal, metadata, then every partition.
//!
//! Order: the metadata group first commits an entry of its own term. Only then are directories created or removed, and
//! other groups opened. If a directory is missing although the journal has a synced mark for it, the partition is
//! corrupt, not new.

mod metadata;
pub(crate) mod seed;
mod stored_members;
mod stray_dirs;

use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use consensus::ReplicaError;
use parking_lot::Mutex;
use storage::disk::Disk;
use storage::journal::{Journal, JournalError, RecoveredJournal};
use storage::log::{LogError, StopKind};
use weir_settings::{PartitionSettings, TopicSettings};

use crate::base::METADATA_TOPIC;
use crate::base::clock::Clock;
use crate::base::clock::cluster::ClusterClock;
use crate::base::metadata_lease::MetadataLease;
use crate::data_dir::{self, DataDirError, ListedRing, Meta};
use crate::maintenance::{Cleaner, DiskSpaces, IdleCleanup, Retention, Schedule, Scrubber, SegmentChanges};
use crate::metadata::decide::seeding;
use crate::metadata::fault::{FaultKind, PartitionFault};
use crate::node::Node;
use crate::node::cluster::{OfflineReplicas, Reassignments, RebuildBackoff, Sessions, SnapshotInstalls};
use crate::node::metadata_log::MetadataReplicaResources;
use crate::node::rounds::Stage;
use crate::reconciler::Reconciler;
use crate::reconciler::metadata_cache::Metadata;
use crate::reconciler::metadata_log::MetadataError;
use crate::store::context::NodeContext;
use crate::store::deferred_removal::Removals;
use crate::store::dirs::{Dirs, SecondaryDirs};
use crate::store::flush::{Flusher, Urgency};
use crate::store::partition::HostedPartitions;
use crate::store::ring::leftovers::{self, RingDataLoss};
use crate::store::tasks::TaskPool;
pub use metadata::RecoverMetadata;
pub use stored_members::StoredMembers;

/// The options for starting a node.
pub struct OpenNode {
    pub disk: Arc<dyn Disk>,
    /// The data directory, locked by the caller.
    pub data_dir: PathBuf,
    pub clock: Arc<dyn Clock>,
    pub node_id: i32,
    /// The cluster id to use if the directory is new.
    pub new_cluster_id: String,
    /// Resolves topic configs into partition settings.
    pub settings: Arc<dyn TopicSettings>,
    /// The settings of the metadata log itself.
    pub metadata_settings: PartitionSettings,
    /// Bytes kept free on the disk for the journal, offsets and deletions.
    pub reserve_bytes: u64,
    /// `log.retention.check.interval.ms`.
    pub retention_interval_ms: i64,
    /// `write.caching.flush.bytes`: the unsynced bytes, across all partitions with write caching, that trigger a flush.
    pub max_cached_bytes: u64,
}

#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    #[error(transparent)]
    Journal(#[from] JournalError),
    #[error("cannot open the cluster metadata: {0}")]
    Replica(#[from] ReplicaError),
    /// The metadata log is temporarily unreadable.
    #[error("cannot open the cluster metadata: {0}; no corruption was found, so fix this error and start again")]
    Unavailable(String),
    #[error("the cluster metadata is corrupt: {}: {}", .0.reason, .0.step())]
    Damaged(PartitionFault),
    #[error(transparent)]
    Metadata(#[from] MetadataError),
    /// Data written by the previous run cannot be synced.
    #[error(
        "the data directory's filesystem reports a failed write: {0}; check the kernel log. If the disk is healthy, start again. \
         Otherwise reboot first, so that cached data that never reached the disk is not read"
    )]
    Sync(std::io::Error),
    /// Essential state of a cluster node is corrupt, so the node must be replaced.
    #[error(
        "{reason}. This node belongs to a cluster, so do not restore or repair it: run `weir cluster replace {node_id}`, then \
         start it with an empty --data-dir. It copies its replicas from the other nodes"
    )]
    ToBeReplaced { node_id: i32, reason: String },
    /// A cluster node was started in standalone mode.
    #[error(
        "{0} belongs to a cluster node and cannot be used standalone: run `weir serve` with --cluster (or \
         controller.quorum.voters) as before. If the other nodes are permanently lost, see docs/operating/cluster-failures.md"
    )]
    NotStandalone(PathBuf),
    #[error(
        "{0} has partitions but no journal, which is needed to recover them: restore the data directory, including its journal, \
         from a backup, or choose an empty --data-dir"
    )]
    JournalLost(PathBuf),
    #[error("cannot read {path}: {source}")]
    Io { path: PathBuf, source: std::io::Error },
}

impl StartError {
    /// Corruption has another remedy on a cluster node.
    fn with_advice_for(self, meta: &Meta) -> Self {
        match self.corruption().filter(|_| meta.place.is_some()) {
            Some(reason) => StartError::ToBeReplaced {
                node_id: meta.node_id,
                reason,
            },
            None => self,
        }
    }

    /// Describes the corruption, if any, without the repair advice for standalone nodes.
    fn corruption(&self) -> Option<String> {
        match self {
            StartError::Damaged(PartitionFault { reason, .. })
            | StartError::Metadata(MetadataError::Content { reason, .. }) => {
                Some(format!("the cluster metadata on this node is corrupt: {reason}"))
            }
            StartError::Metadata(error @ MetadataError::Log(LogError::Damaged(_))) => Some(error.to_string()),
            StartError::Journal(error @ (JournalError::Damaged { .. } | JournalError::NoWholeGeneration { .. })) => {
                Some(error.to_string())
            }
            StartError::JournalLost(dir) => Some(format!("{} has partitions but no journal", dir.display())),
            StartError::Io { path, source } => {
                let RingDataLoss(reason) = source.get_ref()?.downcast_ref()?;
                Some(format!("cannot read {}: {reason}", path.display()))
            }
            _ => None,
        }
    }
}

impl From<PartitionFault> for StartError {
    fn from(fault: PartitionFault) -> Self {
        match fault.kind {
            FaultKind::Damaged => StartError::Damaged(fault),
            FaultKind::Unavailable | FaultKind::Failed => StartError::Unavailable(fault.reason),
        }
    }
}

/// The maximum number of flush passes until the metadata replica is leader. A sole voter needs one.
const MAX_ELECTION_FLUSH_PASSES: usize = 8;

impl OpenNode {
    /// Starts the node. On return, every partition that is not quarantined is writable.
    pub fn run(self) -> Result<Arc<Node>, StartError> {
        self.run_with(SecondaryDirs::default())
    }

    /// Like [`Self::run`], with secondary log directories. Call [`check_first`](crate::check_first) before any write.
    pub fn run_with(self, further: SecondaryDirs) -> Result<Arc<Node>, StartError> {
        let (meta, format) = data_dir::open(&*self.disk, &self.data_dir, self.node_id, &self.new_cluster_id)?;
        if format.is_outdated() {
            // A node with peers is migrated before this, after it has met them.
            if !StoredMembers::read(&self.disk, &self.data_dir, &meta)?.peers.is_empty() {
                return Err(StartError::NotStandalone(self.data_dir));
            }
            data_dir::migrate(&*self.disk, &self.data_dir)?;
        }
        self.start(meta.clone(), format.rings, further)
            .map_err(|error| error.with_advice_for(&meta))
    }

    fn start(self, meta: Meta, rings: Vec<ListedRing>, further: SecondaryDirs) -> Result<Arc<Node>, StartError> {
        let (journal, recovered) = Journal::open(self.disk.clone(), &self.data_dir)?;
        let boot_id = read_boot_id(&*self.disk, &self.data_dir)?;
        if recovered.is_new {
            self.check_journal_not_lost()?;
        }
        if meta.place.is_some() {
            journal.keep_witness()?;
        }
        let dirs = Dirs::open((&self.disk, &self.data_dir), &meta, further, &recovered)?;
        dirs.online().skip(1).for_each(|dir| dir.probe());
        let boot_id = dirs.boot_id(boot_id);
        let stop = stop_kind(&recovered, &boot_id);
        let path = dirs.first().path.clone();
        leftovers::read_listed_rings(&dirs, &rings, stop).map_err(|source| StartError::Io { path, source })?;
        let cluster_clock = Arc::new(ClusterClock::new(self.clock.clone()));
        let clock = match meta.place {
            Some(_) => cluster_clock.clone(),
            None => self.clock.clone(),
        };
        let lease = MetadataLease::new(meta.place.is_none());
        let context = Arc::new(NodeContext::new(dirs, clock, journal, lease));
        let node = Arc::new(self.assemble(context, cluster_clock, meta, stop)?);
        node.context
            .dirs
            .online()
            .for_each(|dir| node.space.of_dir(dir).measure());
        node.moves.restore(&node.context.dirs, &recovered);
        // A cluster node follows or is elected after it reaches its peers. Until then it uses its local metadata.
        if node.hosted.metadata().is_sole_member() {
            node.become_metadata_leader()?;
        }
        node.load_topics(&recovered, &boot_id)?;
        Ok(node)
    }

    /// Builds the node's components. Opens only the metadata partition.
    fn assemble(
        self,
        context: Arc<NodeContext>,
        cluster_clock: Arc<ClusterClock>,
        meta: Meta,
        stop: StopKind,
    ) -> Result<Node, StartError> {
        let shared = MetadataReplicaResources::default();
        let (metadata, _) = shared
            .open_options(&context, &meta, self.metadata_settings.clone(), stop)
            .run();
        let MetadataReplicaResources {
            queue, counters, peers, ..
        } = shared;
        let tasks = Arc::<TaskPool>::default();
        if let Some(fault) = metadata.fault() {
            return Err(fault.into());
        }
        let hosted = Arc::new(HostedPartitions::new(metadata));
        let flusher = Flusher::new(context.clone(), hosted.clone(), queue, counters, self.max_cached_bytes);
        let flusher = Arc::new(flusher.with_secondary_flushers());
        if meta.place.is_some() {
            hosted.metadata().start_replication(&tasks);
        }
        let metadata = Arc::new(Metadata::new(hosted.clone(), &meta.cluster_id));
        let removals = Arc::new(Removals::new(context.clone()));
        let retention_ms = self.retention_interval_ms.max(0) as u64;
        let segments = Arc::new(SegmentChanges::new(context.clone(), retention_ms));
        let space = Arc::new(DiskSpaces::new(&context, self.reserve_bytes));
        let stage = Arc::new(Stage::new(context.clone(), hosted.clone(), space.clone()));
        flusher.set_round_source(stage.clone());
        let idle = Arc::new(IdleCleanup::new(context.clone(), hosted.clone()));
        let reconciler = Reconciler {
            context: context.clone(),
            hosted: hosted.clone(),
            flusher: flusher.clone(),
            metadata: metadata.clone(),
            removals: removals.clone(),
            settings: self.settings,
            tasks: tasks.clone(),
            peers: peers.clone(),
            node_id: meta.node_id,
            identity: meta.place,
            stop,
            observer: OnceLock::new(),
            applying: Mutex::new(()),
            backoff: Mutex::default(),
            has_superseded: meta.place.is_some().into(),
            pending_boot_id: Mutex::default(),
            preferred: Mutex::default(),
            recent: Mutex::default(),
            remote_recoveries: Mutex::default(),
            space: space.clone(),
        };
        Ok(Node {
            tasks,
            peers,
            sessions: Sessions::default(),
            cluster_clock,
            is_stale: Default::default(),
            full_report_due: Default::default(),
            installs: SnapshotInstalls::default(),
            reassignments: Reassignments::default(),
            newly_elected: Arc::default(),
            offline: OfflineReplicas::default(),
            rebuilds: RebuildBackoff::default(),
            moves: Default::default(),
            tiering: OnceLock::new(),
            metadata_maintenance: Default::default(),
            meta,
            reconciler: Arc::new(reconciler),
            retention: Retention::new(flusher.clone(), removals.clone(), segments.clone(), idle.clone()),
            cleaner: Cleaner::new(flusher.clone(), removals.clone(), segments.clone(), space.clone()),
            scrubber: Scrubber::new(context.clone(), hosted.clone(), segments.clone()),
            segments,
            idle,
            schedule: Schedule::new(retention_ms),
            context,
            hosted,
            flusher,
            metadata,
            space,
            stage,
            removals,
        })
    }

    /// The journal is created before any partition, so a new journal next to existing partitions means that it was
    /// lost. Without it, there is no way to tell how much of each log is valid.
    fn check_journal_not_lost(&self) -> Result<(), StartError> {
        let path = self.data_dir.clone();
        let entries = self
            .disk
            .list(&path)
            .map_err(|source| StartError::Io { path, source })?;
        let has_data = entries
            .iter()
            .any(|entry| entry.is_dir && entry.name == format!("{METADATA_TOPIC}-0"));
        match has_data {
            true => Err(StartError::JournalLost(self.data_dir.clone())),
            false => Ok(()),
        }
    }
}

impl Node {
    /// For standalone use: fails if the node knows of other nodes. It would either lead nothing or diverge from them.
    pub fn check_standalone(&self) -> Result<(), StartError> {
        let knows_others = self.image().brokers().any(|broker| broker.id != self.meta.node_id);
        let awaits_others = !seeding::awaited_brokers(&self.image()).is_empty();
        match awaits_others || self.meta.place.is_some() && (knows_others || !self.hosted.metadata().is_sole_member()) {
            true => Err(StartError::NotStandalone(self.context.data_dir.clone())),
            false => Ok(()),
        }
    }

    fn become_metadata_leader(&self) -> Result<(), StartError> {
        let metadata = self.hosted.metadata();
        for _ in 0..MAX_ELECTION_FLUSH_PASSES {
            self.flusher.push(&metadata, Urgency::Now);
            self.flusher.pass();
            if metadata.is_writable() {
                return Ok(());
            }
        }
        let leaderless = || StartError::Unavailable("the metadata quorum has no leader".to_string());
        Err(metadata.fault().map_or_else(leaderless, StartError::from))
    }

    fn load_topics(&self, recovered: &RecoveredJournal, boot_id: &str) -> Result<(), StartError> {
        let (clock, topics) = (&self.context.clock, &self.reconciler);
        let image = self.metadata.load(&self.context)?;
        let deleted = self.metadata.deleted.lock().clone();
        // A seeded broker has partition directories before it has their metadata, so they would look like strays. Their
        // topics precede the broker's admission in the metadata log, so clean up only after that.
        let is_seeded = (self.meta.place).is_some_and(|place| seeding::fingerprint_of(place.directory).is_some());
        if !is_seeded || image.broker(self.meta.node_id).is_some() {
            stray_dirs::clean_up_unhosted_dirs(
                &self.context,
                &deleted,
                (&image, self.meta.node_id),
                recovered,
                topics.stop,
            )?;
        }
        let began = clock.monotonic_ms();
        let is_filesystem_synced = topics.sync_at_start(&image).map_err(StartError::Sync)?;
        let is_verified = topics.open_topics(&image, is_filesystem_synced, None);
        // Before the partitions' first flush: on a full disk this makes space for it.
        for dir in self.context.dirs.online() {
            dir.remove_leftover_rings(&self.context);
        }
        tracing::info!(
            partitions = self.hosted.topics.load().partitions().count(),
            out_of_service = self.out_of_service().len(),
            last_stop = describe_last_shutdown(topics.stop, recovered),
            ms = clock.monotonic_ms() - began,
            "the partitions are open"
        );
        self.metadata.publish(Arc::new(image));
        self.subscribe_to_metadata();
        while self.flusher.pass() {}
        let last_boot_id = recovered.last_boot_id.as_deref().unwrap_or_default();
        topics.record_startup(is_verified, boot_id, last_boot_id)?;
        self.flusher.all_flushers().for_each(Flusher::write_recovery_points);
        self.context.journal.sync()?;
        if self.meta.place.is_some() {
            self.update_cluster_time();
        }
        // Clock jumps are detected relative to these first samples.
        self.idle.sample_clock();
        self.segments.expiry_clock_ms();
        self.schedule.retention.reset(clock.monotonic_ms());
        Ok(())
    }
}

fn read_boot_id(disk: &dyn Disk, dir: &Path) -> Result<String, StartError> {
    let path = "the boot id".into();
    disk.boot_id(dir).map_err(|source| StartError::Io { path, source })
}

/// Determines how the broker last stopped, from its journal and the machine's boot id.
pub fn stop_kind(journal: &RecoveredJournal, boot_id: &str) -> StopKind {
    match &journal.last_boot_id {
        _ if journal.clean_shutdown => StopKind::Clean,
        Some(last) if last == boot_id => StopKind::Killed,
        // If no startup was recorded, nothing was acknowledged.
        _ => StopKind::Rebooted,
    }
}

/// Describes the previous shutdown for the startup log message.
fn describe_last_shutdown(stop: StopKind, journal: &RecoveredJournal) -> &'static str {
    match stop {
        _ if journal.is_new => "none",
        StopKind::Clean => "in order",
        StopKind::Killed => "killed",
        StopKind::Rebooted if !storage::host::IS_LINUX => "unclean",
        StopKind::Rebooted => "with the machine",
    }
}
