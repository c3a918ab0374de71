//! The data directory: made, locked, and opened as a node.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use node::config::{ConfiguredTopics, metadata_partition};
use node::{Clock, Node, OpenNode, SystemClock, host_limits, topic_id};
use storage::disk::{DirLock, LockError, RealDisk};
use uuid::Uuid;

use super::ServeError;
use super::process::descriptor_limit;
use crate::config::BrokerConfig;
use crate::encryption;
use crate::peers::Cluster;

/// Bytes kept free on the disk for the journal, offsets and deletions.
const RESERVE_BYTES: u64 = 64 << 20;

pub(super) fn lock(config: &BrokerConfig) -> Result<DirLock, ServeError> {
    let path = config.data_dir.clone();
    make_dir(&path).map_err(|source| ServeError::DataDir {
        path: path.clone(),
        source,
    })?;
    match DirLock::acquire(&path) {
        Ok(lock) => Ok(lock),
        Err(LockError::Io { source, .. }) => Err(ServeError::DataDir { path, source }),
        Err(held) => Err(held.into()),
    }
}

/// Makes a directory, its parents as well, and makes the names of all durable.
fn make_dir(path: &Path) -> std::io::Result<()> {
    let missing: Vec<&Path> = path
        .ancestors()
        .take_while(|it| !it.as_os_str().is_empty() && !it.exists())
        .collect();
    std::fs::create_dir_all(path)?;
    for parent in missing.iter().filter_map(|made| made.parent()) {
        let parent = if parent.as_os_str().is_empty() {
            Path::new(".")
        } else {
            parent
        };
        std::fs::File::open(parent)?.sync_all()?;
    }
    Ok(())
}

pub(super) fn open_node(
    config: &Arc<BrokerConfig>,
    syncs: bool,
    cluster: Option<&Cluster>,
) -> Result<Arc<Node>, ServeError> {
    let boot_id = std::env::var_os("WEIR_BOOT_ID_FILE").map(PathBuf::from);
    let allowed = descriptor_limit();
    let descriptors = host_limits::open_files(allowed);
    if let Some(advice) = host_limits::too_few_descriptors(config.topics.max_partitions, allowed) {
        tracing::warn!("{advice}");
    }
    let disk = match boot_id {
        _ if !syncs => RealDisk::without_syncs(descriptors),
        Some(path) => RealDisk::with_boot_id_path(descriptors, path),
        None => RealDisk::new(descriptors),
    };
    let clock: Arc<dyn Clock> = Arc::new(SystemClock::default());
    let disk = encryption::for_node(Arc::new(disk), &config.data_dir, config.encryption.as_ref())?;
    if let Some(cluster) = cluster {
        cluster.join(&*disk, &config.data_dir)?;
    }
    let open = OpenNode {
        disk,
        data_dir: config.data_dir.clone(),
        clock,
        node_id: config.node_id,
        new_cluster_id: topic_id::encode(Uuid::new_v4()),
        settings: Arc::new(ConfiguredTopics::new(config.node.clone())),
        metadata_settings: metadata_partition(),
        reserve_bytes: RESERVE_BYTES,
        retention_interval_ms: config.node.log.retention_check_interval_ms as i64,
        max_cached_bytes: config.node.log.write_caching_flush_bytes,
    };
    let node = open.run()?;
    if cluster.is_none() {
        node.check_alone()?;
    }
    Ok(node)
}
