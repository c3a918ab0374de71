//! Maintenance of the metadata log: the controller writes snapshots into it, each node trims it up to a snapshot, and a
//! node that is behind the leader's log start installs the leader's files.

mod replica;
mod snapshot;
mod trim;

use parking_lot::Mutex;
use weir_settings::SnapshotSettings;

use crate::node::Node;
pub(crate) use replica::MetadataReplicaResources;
use snapshot::SnapshotWriter;

#[derive(Debug, Default)]
pub(crate) struct MetadataMaintenance {
    settings: Mutex<SnapshotSettings>,
    writer: Mutex<SnapshotWriter>,
}

impl Node {
    /// Replaces the default settings for metadata snapshots.
    pub fn set_snapshot_settings(&self, settings: SnapshotSettings) {
        *self.metadata_maintenance.settings.lock() = settings;
    }
}
