//! Internal state for the broker's tests, which drive the coordinators through the request handlers.

use std::sync::Arc;

use node::Partition;
use storage::log::LogReader;
use storage::record_batch::BatchError;
use uuid::Uuid;

use super::load::{LoadError, ShardLoader};
use super::{Coordinator, Coordinators};
use crate::group::Shard;

/// The name of the checkpoint file in a partition's directory.
pub const CHECKPOINT_FILE: &str = storage::log::GROUP_CHECKPOINT;

/// The applied offset of the coordinator's last checkpoint, or 0 if it has none.
pub fn checkpoint_offset(coordinator: &Coordinator) -> i64 {
    coordinator.last_checkpoint.lock().applied_offset()
}

/// Writes a checkpoint, as an orderly stop does.
pub fn write_checkpoint(coordinator: &Coordinator) {
    coordinator.checkpoint(true);
}

/// Updates the metrics without waiting for their timer.
pub fn update_metrics(coordinators: &Coordinators) {
    coordinators.take_snapshot();
}

/// The partition that stores the coordinator's state.
pub fn partition(coordinator: &Coordinator) -> Arc<Partition> {
    coordinator.partition.clone()
}

/// Loads a log as a restart would, without changing the coordinators. Panics on any error other than a corrupt batch.
pub fn load(coordinators: &Coordinators, reader: &Arc<LogReader>) -> Result<Shard, BatchError> {
    let mut loading = ShardLoader::new(Shard::new(coordinators.settings.groups.clone(), Box::new(Uuid::nil)));
    match loading.replay_committed(reader, coordinators.shared.now()) {
        Ok(_) => Ok(loading.shard),
        Err(LoadError::Batch { source, .. }) => Err(source),
        Err(error) => panic!("{error}"),
    }
}
