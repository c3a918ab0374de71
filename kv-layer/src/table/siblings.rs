//! The other partitions of a table's topic on this node, which unique constraints consult.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Weak};

use model::{Error, Result};
use parking_lot::{Mutex, RwLock};
use storage::journal::GroupId;

use super::{Opening, Table, TableHandle, when_open};
use crate::runtime::Worker;
use crate::store::Clearance;

/// What a table needs to reach the other partitions of its topic.
pub(crate) struct Siblings {
    pub(crate) own: Weak<Table>,
    opened: Weak<RwLock<HashMap<GroupId, TableHandle>>>,
    pub(crate) worker: Arc<Worker>,
    /// Producer batches whose values are being looked up, by checksum and size.
    pub(crate) batches: Mutex<BTreeMap<(u32, usize), WaitingBatch>>,
}

impl Table {
    /// Tells it where the other tables of its node are.
    pub(crate) fn meet(self: &Arc<Self>, opened: Weak<RwLock<HashMap<GroupId, TableHandle>>>, worker: Arc<Worker>) {
        self.siblings.get_or_init(|| Siblings {
            own: Arc::downgrade(self),
            opened,
            worker,
            batches: Mutex::default(),
        });
    }

    /// The index of its partition.
    pub(crate) fn number(&self) -> i32 {
        self.partition.id.partition
    }

    /// Whether its topic has other partitions.
    pub(crate) fn is_wide(&self) -> bool {
        self.layout.partitions > 1
    }

    /// All partitions of its topic.
    pub(crate) fn partition_ids(&self) -> impl Iterator<Item = GroupId> + use<> {
        let topic_id = self.partition.id.topic_id;
        (0..self.layout.partitions).map(move |partition| GroupId { topic_id, partition })
    }

    /// The table of one of them at this node. Not under the gate.
    pub(crate) async fn sibling(&self, id: GroupId) -> Result<Arc<Table>> {
        let (opening, partition) = self.opening(id).ok_or_else(|| {
            Error::Unavailable(format!(
                "cannot check unique values: {}-{} is not open on this node; retry",
                self.partition.topic, id.partition
            ))
        })?;
        when_open(opening, &partition).await
    }

    /// Those that are open here by now. Not under the gate.
    pub(crate) fn open_siblings(&self) -> Vec<Arc<Table>> {
        let tables = self.partition_ids().filter_map(|id| self.opening(id));
        tables.filter_map(|(table, _)| table.borrow().clone()?.ok()).collect()
    }

    fn opening(&self, id: GroupId) -> Option<(Opening, Arc<node::Partition>)> {
        let opened = self.siblings.get()?.opened.upgrade()?;
        let opened = opened.read();
        let known = opened.get(&id)?;
        Some((known.table.clone(), known.partition.clone()))
    }

    /// Nothing was done, and another try may do better. In a cluster there is one.
    pub(crate) fn not_yet(&self, reason: String) -> Error {
        match self.participant {
            Some(_) => Error::Elsewhere(reason),
            None => Error::Unavailable(reason),
        }
    }
}

pub(crate) struct WaitingBatch {
    /// When it has begun, or ended, by the monotonic clock.
    pub(crate) since_ms: u64,
    pub(crate) answer: Option<Result<Option<Arc<Clearance>>>>,
}
