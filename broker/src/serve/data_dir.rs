//! Creates and locks the data directories, and opens the node.

use std::net::{IpAddr, ToSocketAddrs, UdpSocket};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use node::dirs::{SecondaryDirs, whole};
use node::{Clock, META, Node, OpenNode, StartError, SystemClock, check_first, host_limits, topic_id};
use storage::disk::{DirLock, Disk, LockError, RealDisk};
use uuid::Uuid;
use weir_config::encryption::{self, KeyError};
use weir_config::{BrokerConfig, KeySource};
use weir_network::peers::Cluster;
use weir_settings::{ConfiguredTopics, SnapshotSettings, configured_metadata_partition};

use super::ServeError;
use super::process::descriptor_limit;

/// Bytes kept free on the disk for the journal, offsets and deletions.
const RESERVE_BYTES: u64 = 64 << 20;

/// Prevents bootstrapping a new cluster by accident. An existing standalone data directory is still accepted.
pub(super) fn reject_accidental_standalone(config: &BrokerConfig) -> Result<(), ServeError> {
    if config.data_dir.join(META).exists() {
        return Ok(());
    }
    let refusal = config.standalone_start_error(&local_addresses);
    refusal.map_or(Ok(()), |refusal| Err(ServeError::NotStandalone(refusal)))
}

/// Returns the addresses of `host` that belong to this machine, found by trying to bind them.
fn local_addresses(host: &str) -> Vec<IpAddr> {
    let addresses = (host, 0).to_socket_addrs().into_iter().flatten();
    let local = addresses.filter(|address| UdpSocket::bind(address).is_ok());
    local.map(|address| address.ip()).collect()
}

pub(super) fn lock(config: &BrokerConfig) -> Result<DirLock, ServeError> {
    let path = config.data_dir.clone();
    check_first(&RealDisk::to_read(1), &path, &config.secondary_dirs).map_err(StartError::from)?;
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

/// Locks the initialized directories in `dirs` until the process exits, and returns the others, so nothing is written
/// to an unmounted disk's mount point. A directory with an I/O error is marked offline later.
fn lock_extra_dirs(dirs: Vec<&PathBuf>) -> Result<Vec<&PathBuf>, ServeError> {
    let (marked, rest): (Vec<_>, Vec<_>) = dirs.into_iter().partition(|dir| dir.join(META).exists());
    for dir in marked {
        match DirLock::acquire(dir) {
            Ok(lock) => std::mem::forget(lock),
            Err(LockError::Io { .. }) => {}
            Err(held) => return Err(held.into()),
        }
    }
    Ok(rest)
}

/// Returns each log directory's filesystem index, from 0. A directory that does not exist yet uses its parent's.
fn filesystem_indexes(config: &BrokerConfig) -> Vec<usize> {
    let mut devices = Vec::new();
    let number = |dir: &PathBuf| {
        let device = whole(dir).ancestors().find_map(|it| Some(it.metadata().ok()?.dev()));
        devices.iter().position(|it| *it == device).unwrap_or_else(|| {
            devices.push(device);
            devices.len() - 1
        })
    };
    std::iter::once(&config.data_dir)
        .chain(&config.secondary_dirs)
        .map(number)
        .collect()
}

/// Rejects a key file inside an additional log directory: a stolen disk would include the key.
fn check_key_location(config: &BrokerConfig) -> Result<(), KeyError> {
    let Some(KeySource::File(file)) = &config.encryption else {
        return Ok(());
    };
    let has_key = |dir: &PathBuf| Some(file.canonicalize().ok()?.starts_with(dir.canonicalize().ok()?));
    match config.secondary_dirs.iter().any(|dir| has_key(dir) == Some(true)) {
        true => Err(KeyError::InsideDataDir(file.clone())),
        false => Ok(()),
    }
}

/// Creates a directory and its parents, and fsyncs the new directory entries.
fn make_dir(path: &Path) -> std::io::Result<()> {
    let missing: Vec<&Path> = path
        .ancestors()
        .take_while(|it| !it.as_os_str().is_empty() && !it.exists())
        .collect();
    std::fs::create_dir_all(path)?;
    for parent in missing.iter().filter_map(|dir| dir.parent()) {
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
    // Each filesystem gets its own descriptors and locks, so one cannot block another.
    let filesystems = filesystem_indexes(config);
    let count = filesystems.iter().max().map_or(1, |last| last + 1);
    let descriptors = host_limits::open_files(allowed) / count;
    if let Some(advice) = host_limits::too_few_descriptors(config.topics.max_partitions, allowed) {
        tracing::warn!("{advice}");
    }
    let real = || match boot_id.clone() {
        _ if !syncs => RealDisk::without_syncs(descriptors),
        Some(path) => RealDisk::with_boot_id_path(descriptors, path),
        None => RealDisk::new(descriptors),
    };
    let clock: Arc<dyn Clock> = Arc::new(SystemClock::default());
    let unmarked = lock_extra_dirs(config.secondary_dirs.iter().collect())?;
    check_key_location(config)?;
    let disks = (0..count).map(|_| Arc::new(real()) as Arc<dyn Disk>).collect();
    let disks = encryption::for_disks(disks, &config.data_dir, config.encryption.as_ref())?;
    let disk = disks[0].clone();
    if let Some(cluster) = cluster {
        cluster.join(&disk, &config.data_dir)?;
    }
    let open = OpenNode {
        disk,
        data_dir: config.data_dir.clone(),
        clock,
        node_id: config.node_id,
        new_cluster_id: topic_id::encode(Uuid::new_v4()),
        settings: Arc::new(ConfiguredTopics::new(config.node.clone())),
        metadata_settings: configured_metadata_partition(config.settings()),
        reserve_bytes: RESERVE_BYTES,
        retention_interval_ms: config.node.log.retention_check_interval_ms as i64,
        max_cached_bytes: config.node.log.write_caching_flush_bytes,
    };
    let extra_disks = filesystems[1..].iter().map(|&number| disks[number].clone());
    let node = open.run_with(SecondaryDirs {
        dirs: config.secondary_dirs.iter().cloned().zip(extra_disks).collect(),
        cordoned: config.cordoned_at_start(),
        timeout_ms: config.settings().long("log.dir.failure.timeout.ms").unsigned_abs(),
    })?;
    lock_extra_dirs(unmarked)?;
    node.set_snapshot_settings(SnapshotSettings::of(config.settings()));
    if cluster.is_none() {
        node.check_standalone()?;
    }
    if syncs {
        const RING_SIZE_SETTING: &str = "weir.log.ring.bytes";
        let mut bytes = config.settings().long(RING_SIZE_SETTING).unsigned_abs();
        if config
            .settings()
            .set_at_start()
            .all(|(name, ..)| name != RING_SIZE_SETTING)
        {
            // Recovery keeps the unsynced part of all rings in memory.
            let share = storage::memory::total().unwrap_or(0) / 16 / node.log_dirs().len();
            bytes = (share as u64).clamp(bytes / 4, bytes);
        }
        node.use_rings(node::RingSettings::on_demand(bytes));
    }
    Ok(node)
}
