//! Startup and shutdown of an embedded database.

use std::fs::DirBuilder;
use std::mem::ManuallyDrop;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;
use std::sync::{Arc, Weak};

use model::{Error, Index, Result};
use node::metadata::image::Image;
use node::{
    Clock, Node, NodeThreads, OpenNode, Partition, RingSettings, StartError, StoredSettings, SystemClock,
    TopicObserver, host_limits, read_meta, topic_id,
};
use rustix::process::{Resource, getrlimit};
use storage::disk::{DirLock, Disk, LockError, RealDisk, SimulatedDisk};
use tables::Tables;
use uuid::Uuid;
use weir_settings::{ConfiguredTopics, NodeConfig, metadata_partition};

use super::maintenance::Maintenance;
use super::topic_settings::EmbeddedSettings;
use crate::declared_indexes::DeclaredIndexes;

/// The id of a new node, the same as a broker's default.
const NODE_ID: i32 = 1;
/// Disk space reserved so that deletes still succeed on a full disk.
const DISK_RESERVE_BYTES: u64 = 64 << 20;
/// Size of the write-ahead ring. Smaller than a broker's, because an embedded database is often small.
const WAL_RING_BYTES: u64 = 16 << 20;
/// Assumed if the system reports no limit on open files.
const DEFAULT_FILE_LIMIT: usize = 1024;
/// The names of the threads that this crate and the engine start, without `weir-` and without a number.
const LIBRARY_THREADS: &[&str] = &[
    "cache",
    "clean",
    "client",
    "commit",
    "dirs",
    "ending",
    "flush",
    "follow",
    "housekeep",
    "index",
    "indexes",
    "open",
    "retry",
    "ring",
    "sync",
    "text",
    "ticks",
    "unique",
    "upgrade",
];

/// An embedded database, which shuts down cleanly when the last reference is dropped.
pub(crate) struct Database {
    tables: Arc<Tables>,
    node: Arc<Node>,
    declared_indexes: DeclaredIndexes<tables::DeclaredIndexes>,
    shutdown: Option<ShutdownGuard>,
}

impl Database {
    /// Opens the database, creating the directory if needed, and locks it against other processes.
    pub(crate) fn open(dir: &Path) -> Result<Arc<Self>> {
        let failed = |error: std::io::Error| Error::Unavailable(format!("{}: {error}", dir.display()));
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(dir)
            .map_err(failed)?;
        // Use an absolute path, for clear error messages and in case the working directory changes.
        let dir = dir.canonicalize().map_err(failed)?;
        let lock = DirLock::acquire(&dir).map_err(|error| match &error {
            LockError::Held { .. } => Error::Locked(error.to_string()),
            LockError::Io { .. } => Error::Unavailable(error.to_string()),
        })?;
        // Files of another owner, or on a filesystem without permissions, stay as they are.
        let _ = node::restrict_permissions(&dir);
        let limit = getrlimit(Resource::Nofile).current;
        let limit = limit.map_or(DEFAULT_FILE_LIMIT, |limit| usize::try_from(limit).unwrap_or(usize::MAX));
        let disk = RealDisk::new(host_limits::open_files(limit));
        Self::start(Arc::new(disk), &dir, Some(lock))
    }

    /// Creates a database on a simulated in-memory disk, for tests.
    pub(crate) fn open_in_memory() -> Result<Arc<Self>> {
        Self::start(Arc::new(SimulatedDisk::new(0)), Path::new("/data"), None)
    }

    fn start(disk: Arc<dyn Disk>, dir: &Path, lock: Option<DirLock>) -> Result<Arc<Self>> {
        // In a broker's directory, keep what that broker would keep.
        let mut stored = StoredSettings::read(&*disk, dir)
            .map_err(unavailable)?
            .unwrap_or_default();
        stored
            .0
            .retain(|name, _| name.starts_with("log.") || name.starts_with("producer."));
        let config = NodeConfig::new(stored.settings()).map_err(unavailable)?;
        let meta = read_meta(&*disk, dir).map_err(unavailable)?;
        let open = OpenNode {
            disk,
            data_dir: dir.to_owned(),
            clock: Arc::new(SystemClock::default()) as Arc<dyn Clock>,
            node_id: meta.map_or(NODE_ID, |meta| meta.node_id),
            new_cluster_id: topic_id::encode(Uuid::new_v4()),
            settings: Arc::new(EmbeddedSettings(ConfiguredTopics::new(config.clone()))),
            metadata_settings: metadata_partition(),
            reserve_bytes: if lock.is_some() { DISK_RESERVE_BYTES } else { 0 },
            retention_interval_ms: config.log.retention_check_interval_ms as i64,
            max_cached_bytes: config.log.write_caching_flush_bytes,
        };
        let node = open.run().map_err(|error: StartError| unavailable(error))?;
        node.check_standalone().map_err(unavailable)?;
        if lock.is_some() {
            node.use_rings(RingSettings::on_demand(WAL_RING_BYTES));
        }
        let mut shutdown = ShutdownGuard {
            tables: None,
            maintenance: None,
            threads: None,
            node: node.clone(),
            lock,
        };
        shutdown.threads = Some(NodeThreads::start(&node).map_err(unavailable)?);
        let tables = Arc::new(Tables::new(node.clone(), &config));
        tables.allow_rows_in_errors();
        node.set_observer(Arc::new(TableObserver(Arc::downgrade(&tables))));
        tables::register_standalone(&node)?;
        tables::block_on(tables.recover());
        shutdown.tables = Some(tables.clone());
        shutdown.maintenance = Some(Maintenance::start(&node, &tables, &config).map_err(unavailable)?);
        Ok(Arc::new(Database {
            tables,
            node,
            declared_indexes: DeclaredIndexes::default(),
            shutdown: Some(shutdown),
        }))
    }

    pub(crate) fn tables(&self) -> &Arc<Tables> {
        &self.tables
    }

    /// Tracks the topic on which this database has already created these indexes.
    pub(crate) fn declared_indexes(&self, topic: &str, indexes: &[Index]) -> Arc<tables::DeclaredIndexes> {
        self.declared_indexes.entry(topic, &Index::text(indexes))
    }
}

/// Forwards the node's topic changes to the tables. The reference is weak because the tables own the node.
struct TableObserver(Weak<Tables>);

impl TopicObserver for TableObserver {
    fn opened(&self, partition: &Arc<Partition>) {
        if let Some(tables) = self.0.upgrade() {
            tables.opened(partition);
        }
    }

    fn removed(&self, topic: &str, id: Uuid) {
        if let Some(tables) = self.0.upgrade() {
            tables.removed(topic, id);
        }
    }

    fn configured(&self, image: &Image) {
        if let Some(tables) = self.0.upgrade() {
            tables.configured(image);
        }
    }
}

impl Drop for Database {
    fn drop(&mut self) {
        // A library thread can drop the last reference when it wakes a task. The shutdown may wait for that thread, so
        // it must run on a new thread.
        if std::thread::current().name().is_some_and(is_library_thread) {
            // If no thread can start, the shutdown is skipped, and the next start recovers as after a crash.
            let shutdown = ManuallyDrop::new(self.shutdown.take());
            let thread = std::thread::Builder::new().name("weir-end".to_owned());
            let _ = thread.spawn(move || drop(ManuallyDrop::into_inner(shutdown)));
        } else {
            drop(self.shutdown.take());
        }
    }
}

fn is_library_thread(name: &str) -> bool {
    let role = name
        .trim_end_matches(|it: char| it.is_ascii_digit() || it == '-')
        .strip_prefix("weir-");
    role.is_some_and(|role| LIBRARY_THREADS.contains(&role))
}

/// Shuts the database down when it is dropped.
struct ShutdownGuard {
    tables: Option<Arc<Tables>>,
    maintenance: Option<Maintenance>,
    threads: Option<NodeThreads>,
    node: Arc<Node>,
    /// Held until the shutdown is complete.
    lock: Option<DirLock>,
}

impl Drop for ShutdownGuard {
    fn drop(&mut self) {
        // Finish pending housekeeping, so that none is left for the next start.
        if let Some(tables) = &self.tables {
            tables.housekeep();
        }
        self.node.begin_end();
        drop((self.maintenance.take(), self.threads.take()));
        // An in-memory database is never reopened, so its tables need not save their state.
        if let Some(tables) = self.tables.take().filter(|_| self.lock.is_some()) {
            tables.stop();
        }
        self.node.stop();
    }
}

impl std::fmt::Debug for Database {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}", self.node.data_dir().display())
    }
}

fn unavailable(error: impl std::fmt::Display) -> Error {
    Error::Unavailable(error.to_string())
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    #[test]
    fn every_running_engine_thread_is_listed() {
        let dir = tempfile::tempdir().unwrap();
        let db = crate::Weir::open(dir.path()).unwrap();
        tables::block_on(db.kv("t").put("a", "1")).unwrap();
        let binary = std::fs::read_to_string("/proc/self/comm").unwrap();
        for task in std::fs::read_dir("/proc/self/task").unwrap().flatten() {
            let name = std::fs::read_to_string(task.path().join("comm")).unwrap_or_default();
            assert!(
                name == binary || !name.starts_with("weir-") || super::is_library_thread(name.trim()),
                "{name}"
            );
        }
    }
}
