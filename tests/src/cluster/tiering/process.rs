//! The per-process state of tiered runs: tasks, object store access and reading clients. All are dropped when the
//! process ends.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use bytes::Bytes;
use node::Clock;
use node::tiering::RemoteStorage;
use storage::disk::encrypted::{Entropy, KEY_LEN, MasterKey};
use tiered_storage::encryption::MasterKeys;
use tiered_storage::simulated::{SimulatedRuntime, SimulatedStore};
use tiered_storage::{Cipher, Keys, Listed, Owner, RemoteError, Reply, Store};

use super::readers::Readers;
use crate::cluster::world::World;
use crate::simulation::SimulatedClock;

pub(in crate::cluster) struct Process {
    pub(super) runtime: Arc<SimulatedRuntime>,
    clock: Arc<SimulatedClock>,
    pub(super) mount: Arc<Mount>,
    pub(super) readers: Readers,
    pub(super) tables: Option<Arc<tables::Tables>>,
}

/// A node's access to the object store, which may point at the wrong bucket.
///
/// A node cannot detect a store that is swapped and restored within one upload round. So the bucket is wrong either
/// from startup until it is fixed, or from some point until the process ends.
pub(super) struct Mount {
    stores: [SimulatedStore; 2],
    pub(super) is_wrong: AtomicBool,
    pub(super) needs_restart: AtomicBool,
}

/// One data key, whose sealed form is the same in each run.
struct FixedKey(Arc<dyn Cipher>);

impl Process {
    /// Runs the tasks that are due. Returns whether any ran.
    pub(super) fn run(&self) -> bool {
        self.runtime.advance_to(self.clock.monotonic_ms())
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.runtime.stop();
    }
}

impl World {
    /// Sets up tiered storage on a node that has just started.
    pub(in crate::cluster) fn start_tiering(&mut self, id: i32) {
        let is_wrong = self.is_faulty && self.random.percent(10) && self.knows_owner(id);
        let runtime = SimulatedRuntime::new(self.random.next());
        let tiering = self.tiering();
        let mount = Arc::new(Mount {
            stores: [tiering.store.clone(), tiering.wrong_store.clone()],
            is_wrong: is_wrong.into(),
            needs_restart: false.into(),
        });
        let storage = RemoteStorage {
            store: mount.clone(),
            runtime: runtime.clone(),
            keys: tiering.keys.clone(),
            settings: tiering.plan.settings,
        };
        if is_wrong {
            self.report.fault("a start with a wrong bucket");
        }
        let is_table = self.plan().is_table;
        let member = self.member_mut(id);
        let node = member.node.as_ref().expect("the node has started");
        node.start_tiering(storage);
        let process = Process {
            tables: is_table.then(|| super::table::start(node, &runtime)),
            runtime,
            clock: member.clock.clone(),
            mount,
            readers: Readers::default(),
        };
        process.run();
        member.tiering = Some(process);
    }

    /// Until the cluster has claimed a store, no bucket counts as wrong.
    pub(super) fn knows_owner(&self, id: i32) -> bool {
        let node = self.member(id).node.as_ref();
        node.is_some_and(|it| it.remote_owner().is_ok())
    }
}

/// The nodes' encryption keys and the resulting cipher.
pub(super) fn keys() -> (Arc<dyn Keys>, Arc<dyn Cipher>) {
    let keys = MasterKeys::new(MasterKey::new(&[1; KEY_LEN]), Vec::new(), Entropy::from_seed(1));
    let cipher = keys.new_data_key().and_then(|sealed| keys.cipher(&sealed));
    let cipher = cipher.expect("a new data key can be unsealed");
    (Arc::new(FixedKey(cipher.clone())), cipher)
}

impl Keys for FixedKey {
    fn new_data_key(&self) -> Result<Vec<u8>, RemoteError> {
        Ok(b"sealed".to_vec())
    }

    fn cipher(&self, _: &[u8]) -> Result<Arc<dyn Cipher>, RemoteError> {
        Ok(self.0.clone())
    }

    fn rotated(&self, _: &[u8]) -> Result<Option<Vec<u8>>, RemoteError> {
        Ok(None)
    }
}

impl Mount {
    fn store(&self) -> &SimulatedStore {
        &self.stores[usize::from(self.is_wrong.load(Relaxed))]
    }
}

impl Store for Mount {
    fn put(&self, name: &str, bytes: Bytes) -> Reply<()> {
        self.store().put(name, bytes)
    }

    fn replace_owner(&self, expected: Option<Owner>, new: Owner) -> Reply<()> {
        self.store().replace_owner(expected, new)
    }

    fn get(&self, name: &str, range: Option<Range<u64>>) -> Reply<Bytes> {
        self.store().get(name, range)
    }

    fn list(&self, directory: &str) -> Reply<Vec<Listed>> {
        self.store().list(directory)
    }

    fn list_root(&self) -> Reply<Vec<String>> {
        self.store().list_root()
    }

    fn delete(&self, names: Vec<String>) -> Reply<()> {
        self.store().delete(names)
    }
}
