//! Unclean recovery of the metadata, after most of its voters are lost for good.

use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::Mutex;
use storage::disk::Disk;
use storage::journal::Journal;
use storage::leader_epochs::recovery_epoch;
use storage::log::StopKind;

use super::{StartError, stop_kind};
use crate::base::clock::SystemClock;
use crate::base::metadata_lease::MetadataLease;
use crate::config::metadata_partition;
use crate::data_dir::Meta;
use crate::node::metadata_log::OpenMetadata;
use crate::store::context::NodeContext;
use crate::store::dirs::Dirs;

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
