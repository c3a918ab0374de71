//! Unclean recovery of the metadata, after a majority of its voters is permanently lost.

use std::path::PathBuf;
use std::sync::Arc;

use storage::disk::Disk;
use storage::journal::Journal;
use storage::leader_epochs::recovery_epoch;
use storage::log::StopKind;
use weir_settings::metadata_partition;

use super::{StartError, stop_kind};
use crate::base::clock::SystemClock;
use crate::base::metadata_lease::MetadataLease;
use crate::data_dir::{Meta, migrate};
use crate::node::metadata_log::MetadataReplicaResources;
use crate::store::context::NodeContext;
use crate::store::dirs::Dirs;

/// Unclean metadata recovery on the data directory of a stopped cluster node.
pub struct RecoverMetadata {
    pub disk: Arc<dyn Disk>,
    /// The directory, locked by the caller.
    pub data_dir: PathBuf,
    pub meta: Meta,
}

impl RecoverMetadata {
    /// Returns the end of this node's metadata log. If `force` is set, that log becomes the cluster's metadata, with
    /// this node as the only voter. The other nodes follow it unless their logs are ahead.
    pub fn run(self, force: bool) -> Result<consensus::LogProgress, StartError> {
        let RecoverMetadata { disk, data_dir, meta } = self;
        if Journal::inspect(&*disk, &data_dir)?.is_none() {
            return Err(StartError::JournalLost(data_dir));
        }
        if force {
            // The peers that the migration would wait for are lost.
            migrate(&*disk, &data_dir)?;
        }
        let (journal, recovered) = Journal::open(disk.clone(), &data_dir)?;
        journal.keep_witness()?;
        let boot_id = super::read_boot_id(&*disk, &data_dir)?;
        let boot_id = crate::data_dir::roster::boot_id_of_stopped(&*disk, &data_dir, boot_id)?;
        let (dirs, clock) = (Dirs::single(disk, data_dir), Arc::new(SystemClock::default()));
        let context = NodeContext::new(dirs, clock, journal, MetadataLease::new(true));
        let shared = MetadataReplicaResources::default();
        let opening = |stop| shared.open_options(&context, &meta, metadata_partition(), stop);
        let (metadata, _) = opening(stop_kind(&recovered, &boot_id)).run();
        if let Some(fault) = metadata.fault() {
            return Err(fault.into());
        }
        let progress = metadata.lock_replica().reach().unwrap_or_default();
        drop(metadata);
        if force {
            opening(StopKind::Killed).recover_unclean(recovery_epoch(progress.term, context.clock.wall_ms()))?;
        }
        Ok(progress)
    }
}
