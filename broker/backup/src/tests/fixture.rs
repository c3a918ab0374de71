//! The test fixture: a simulated cluster, an in-memory backup store, and helpers that read restored logs.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use object_storage::Location;
use object_store::memory::InMemory;
use storage::disk::{Disk, RealDisk};
use storage::record_batch::{Marker, Record, Records};

use super::sim_cluster::{SimCluster, TOMBSTONE_MS, TOPICS};
use crate::batches::{Batch, split};
use crate::{Error, Restore, Restored, Store, Taken, Wanted, restore, take};

pub(super) struct Fixture {
    pub(super) cluster: SimCluster,
    pub(super) store: Store,
    runtime: tokio::runtime::Runtime,
}

/// The batches of each user topic.
pub(super) type Logs = [Vec<Batch>; 4];

impl Fixture {
    pub(super) fn new() -> Self {
        let mut location = Location::named_with("/backups", []).unwrap();
        (location.store, location.local) = (Arc::new(InMemory::new()), None);
        Fixture {
            cluster: SimCluster::default(),
            store: Store::at(location),
            runtime: tokio::runtime::Builder::new_current_thread()
                .enable_time()
                .build()
                .unwrap(),
        }
    }

    pub(super) fn run<T>(&self, work: impl Future<Output = T>) -> T {
        self.runtime.block_on(work)
    }

    /// Advances the clock past the tombstone retention, then takes a backup.
    pub(super) fn backup(&self) -> Result<Taken, Error> {
        self.cluster.0.borrow_mut().now_ms += TOMBSTONE_MS;
        self.run(take(&self.cluster, &self.store, false, &|_, _| ()))
    }

    pub(super) fn restore_into(&self, data_dir: &Path, wanted: Wanted) -> Result<Restored, Error> {
        let how = Restore {
            wanted,
            data_dir,
            node_id: 1,
            nodes: None,
            unseal_users: None,
            disk: &|_| Ok(Arc::new(RealDisk::without_syncs(64)) as Arc<dyn Disk>),
            progress: &|_, _| (),
        };
        self.run(restore(&self.store, how))
    }

    pub(super) fn restore(&self, wanted: Wanted) -> Result<Logs, Error> {
        Ok(self.restore_with_notes(wanted)?.0)
    }

    pub(super) fn restore_with_notes(&self, wanted: Wanted) -> Result<(Logs, Vec<String>), Error> {
        let dir = tempfile::tempdir().unwrap();
        let notes = self.restore_into(dir.path(), wanted)?.notes;
        let logs = std::array::from_fn(|topic| {
            let entries = std::fs::read_dir(dir.path().join(format!("{}-0", TOPICS[topic]))).unwrap();
            let paths: BTreeSet<_> = entries.map(|entry| entry.unwrap().path()).collect();
            let segments = paths
                .iter()
                .filter(|path| path.extension().is_some_and(|it| it == "log"));
            let batches = segments.flat_map(|path| split(std::fs::read(path).unwrap().into()));
            batches.map(Result::unwrap).collect()
        });
        Ok((logs, notes))
    }
}

pub(super) fn record(batch: &Batch) -> Record {
    Records::new(&batch.bytes, 1 << 20).unwrap().next().unwrap().unwrap()
}

/// Replays batches into a table's rows.
pub(super) fn rows<'a>(batches: impl IntoIterator<Item = &'a Batch>) -> BTreeMap<Bytes, Bytes> {
    let latest: BTreeMap<_, _> = batches
        .into_iter()
        .map(record)
        .map(|it| (it.key.unwrap(), it.value))
        .collect();
    latest
        .into_iter()
        .filter_map(|(key, value)| Some((key, value?)))
        .collect()
}

/// Returns the keys of committed transactional records, and asserts that no transaction is open.
pub(super) fn committed(batches: &[Batch]) -> Vec<Bytes> {
    let (mut committed, mut open) = (Vec::new(), BTreeMap::<i64, Vec<Bytes>>::new());
    for batch in batches {
        let producer = batch.header.producer_id;
        match Marker::read(&batch.header, &batch.bytes) {
            Some(marker) => committed.extend(open.remove(&producer).into_iter().flatten().filter(|_| marker.commits)),
            None if batch.header.is_of_transaction() => open.entry(producer).or_default().extend(record(batch).key),
            None => {}
        }
    }
    assert_eq!(open, BTreeMap::new(), "a transaction is open");
    committed
}
