//! A node without sockets, its threads, and its tables.

use std::path::Path;
use std::sync::{Arc, Weak};

use model::{Error, Index, Result};
use node::config::{NodeConfig, Settings, metadata_partition};
use node::metadata::image::Image;
use node::{
    Clock, Node, NodeThreads, OpenNode, Partition, RingSettings, StartError, SystemClock, TopicObserver, host_limits,
    read_meta, topic_id,
};
use parking_lot::Mutex;
use rustix::process::{Resource, getrlimit};
use storage::disk::{DirLock, Disk, LockError, RealDisk, SimulatedDisk};
use tables::Tables;
use uuid::Uuid;

use super::maintenance::Maintenance;
use super::topic_settings::EmbeddedSettings;
use crate::declared_indexes::DeclaredIndexes;

/// The id of a new node: a broker's default.
const NODE_ID: i32 = 1;
/// Kept free on the disk, so that deletions have room when it is full.
const RESERVE_BYTES: u64 = 64 << 20;
/// Size of the write-ahead ring. A program's data directory is often small, so it is less than a broker's.
const RING_BYTES: u64 = 16 << 20;
/// Files that are open at once where the system does not say how many may be.
const FEW_DESCRIPTORS: usize = 1024;

/// A database, which stops in order when the last who has it lets it go.
pub(crate) struct Database {
    tables: Arc<Tables>,
    node: Arc<Node>,
    given: DeclaredIndexes<tables::DeclaredIndexes>,
    ending: Option<Shutdown>,
}

impl Database {
    /// Opens the database in a directory, which is made if it is missing. One process at a time can have it.
    pub(crate) fn open(dir: &Path) -> Result<Arc<Self>> {
        let failed = |error: std::io::Error| Error::Unavailable(format!("{}: {error}", dir.display()));
        std::fs::create_dir_all(dir).map_err(failed)?;
        // Errors name files as the user can find them, and a change of the working directory moves nothing.
        let dir = dir.canonicalize().map_err(failed)?;
        let lock = DirLock::acquire(&dir).map_err(|error| match &error {
            LockError::Held { .. } => Error::Locked(error.to_string()),
            LockError::Io { .. } => Error::Unavailable(error.to_string()),
        })?;
        let allowed = getrlimit(Resource::Nofile).current;
        let allowed = allowed.map_or(FEW_DESCRIPTORS, |allowed| {
            usize::try_from(allowed).unwrap_or(usize::MAX)
        });
        let disk = RealDisk::new(host_limits::open_files(allowed));
        Self::start(Arc::new(disk), &dir, Some(lock))
    }

    /// A database in memory, for tests: it goes with the last clone.
    pub(crate) fn memory() -> Result<Arc<Self>> {
        Self::start(Arc::new(SimulatedDisk::new(0)), Path::new("/data"), None)
    }

    fn start(disk: Arc<dyn Disk>, dir: &Path, lock: Option<DirLock>) -> Result<Arc<Self>> {
        let config = NodeConfig::new(Settings::default()).map_err(unavailable)?;
        let meta = read_meta(&*disk, dir).map_err(unavailable)?;
        let open = OpenNode {
            disk,
            data_dir: dir.to_owned(),
            clock: Arc::new(SystemClock::default()) as Arc<dyn Clock>,
            node_id: meta.map_or(NODE_ID, |meta| meta.node_id),
            new_cluster_id: topic_id::encode(Uuid::new_v4()),
            settings: Arc::new(EmbeddedSettings::new(config.clone())),
            metadata_settings: metadata_partition(),
            reserve_bytes: if lock.is_some() { RESERVE_BYTES } else { 0 },
            retention_interval_ms: config.log.retention_check_interval_ms as i64,
            max_cached_bytes: config.log.write_caching_flush_bytes,
        };
        let node = open.run().map_err(|error: StartError| unavailable(error))?;
        node.check_alone().map_err(unavailable)?;
        if lock.is_some() {
            node.use_rings(RingSettings::on_demand(RING_BYTES));
        }
        let mut ending = Shutdown {
            tables: None,
            maintenance: None,
            threads: None,
            node: node.clone(),
            lock,
        };
        ending.threads = Some(NodeThreads::start(&node).map_err(unavailable)?);
        let tables = Arc::new(Tables::new(node.clone(), &config));
        node.set_observer(Arc::new(TableObserver(Arc::downgrade(&tables))));
        tables::register_alone(&node)?;
        tables::block_on(tables.recover());
        ending.tables = Some(tables.clone());
        ending.maintenance = Some(Maintenance::start(&node, &tables, &config).map_err(unavailable)?);
        Ok(Arc::new(Database {
            tables,
            node,
            given: DeclaredIndexes::default(),
            ending: Some(ending),
        }))
    }

    pub(crate) fn tables(&self) -> &Arc<Tables> {
        &self.tables
    }

    /// To which topic of this name these indexes were given from here.
    pub(crate) fn given(&self, topic: &str, indexes: &[Index]) -> Arc<tables::DeclaredIndexes> {
        self.given.of(topic, &Index::text(indexes))
    }
}

/// Forwards topic changes to the tables. They own the node, so it must not keep them alive.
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
        let Some(ending) = self.ending.take() else { return };
        // Whoever is woken by one of the node's own threads may be the last to hold the database. That thread cannot wait for
        // itself.
        let is_own = std::thread::current()
            .name()
            .is_some_and(|name| name.starts_with("weir-"));
        if is_own {
            let end = std::thread::Builder::new().name("weir-end".to_owned());
            let ending = Arc::new(Mutex::new(Some(ending)));
            let to_end = ending.clone();
            if end.spawn(move || drop(to_end.lock().take())).is_err() {
                // Where no thread can be had, the next start finds what a kill would have left.
                std::mem::forget(ending);
            }
        }
    }
}

/// Shuts the database down when it is dropped.
struct Shutdown {
    tables: Option<Arc<Tables>>,
    maintenance: Option<Maintenance>,
    threads: Option<NodeThreads>,
    node: Arc<Node>,
    /// Kept until the end.
    lock: Option<DirLock>,
}

impl Drop for Shutdown {
    fn drop(&mut self) {
        // So that the next start finds nothing to look after.
        if let Some(tables) = &self.tables {
            tables.housekeep();
        }
        self.node.begin_end();
        drop((self.maintenance.take(), self.threads.take()));
        // What is in memory has no next start.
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
