//! The other partitions of a table's topic on this node, which unique constraints consult.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Weak};

use model::{Error, Result};
use parking_lot::{Mutex, RwLock};
use storage::journal::GroupId;

use super::{OpeningTable, Table, TableHandle, await_open};
use crate::runtime::Worker;
use crate::store::UniquenessClearance;

/// What a table needs to reach the other partitions of its topic.
pub(crate) struct Siblings {
    pub(crate) this: Weak<Table>,
    opened: Weak<RwLock<HashMap<GroupId, TableHandle>>>,
    pub(crate) worker: Arc<Worker>,
    /// Producer batches whose values are being looked up, by checksum and size.
    pub(crate) batches: Mutex<BTreeMap<(u32, usize), BatchAwaitingClearance>>,
}

impl Table {
    /// Connects the table to the other open tables of its node.
    pub(crate) fn set_siblings(
        self: &Arc<Self>,
        opened: Weak<RwLock<HashMap<GroupId, TableHandle>>>,
        worker: Arc<Worker>,
    ) {
        self.siblings.get_or_init(|| Siblings {
            this: Arc::downgrade(self),
            opened,
            worker,
            batches: Mutex::default(),
        });
    }

    /// The index of the table's partition.
    pub(crate) fn partition_index(&self) -> i32 {
        self.partition.id.partition
    }

    /// Whether the topic has several partitions.
    pub(crate) fn is_partitioned(&self) -> bool {
        self.layout.partitions > 1
    }

    /// All partitions of its topic.
    pub(crate) fn partition_ids(&self) -> impl Iterator<Item = GroupId> + use<> {
        let topic_id = self.partition.id.topic_id;
        (0..self.layout.partitions).map(move |partition| GroupId { topic_id, partition })
    }

    /// The local table of another partition. The caller must not hold the gate.
    pub(crate) async fn sibling(&self, id: GroupId) -> Result<Arc<Table>> {
        let (opening, partition) = self.find_sibling_handle(id).ok_or_else(|| {
            Error::Unavailable(format!(
                "cannot check unique values: {}-{} is not open on this node; retry",
                self.partition.topic, id.partition
            ))
        })?;
        await_open(opening, &partition).await
    }

    /// The topic's tables that are open on this node. The caller must not hold the gate.
    pub(crate) fn opened_siblings(&self) -> Vec<Arc<Table>> {
        let tables = self.partition_ids().filter_map(|id| self.find_sibling_handle(id));
        tables.filter_map(|(table, _)| table.borrow().clone()?.ok()).collect()
    }

    fn find_sibling_handle(&self, id: GroupId) -> Option<(OpeningTable, Arc<node::Partition>)> {
        let opened = self.siblings.get()?.opened.upgrade()?;
        let opened = opened.read();
        let handle = opened.get(&id)?;
        Some((handle.table.clone(), handle.partition.clone()))
    }

    /// The error for a request that had no effect. In a cluster it is retried automatically.
    pub(crate) fn retriable_error(&self, reason: String) -> Error {
        match self.participant {
            Some(_) => Error::Elsewhere(reason),
            None => Error::Unavailable(reason),
        }
    }
}

pub(crate) struct BatchAwaitingClearance {
    /// The monotonic time at which the lookup started or, if it has a result, finished.
    pub(crate) since_ms: u64,
    pub(crate) result: Option<Result<Option<Arc<UniquenessClearance>>>>,
}
